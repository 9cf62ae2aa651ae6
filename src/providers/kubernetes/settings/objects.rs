//! Parameters of the actions that change objects other than Deployments.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{check_name, check_namespaced_name, check_selector, in_cluster, is_secret_name};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement, Verb};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_exactly_one, validate_file};
use crate::sdk::config::values::secret::SecretText;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch};

in_cluster! {
    /// `kubernetes.secret` writes keys of a Secret. If the Secret does not exist, it is created. Done when the keys
    /// read back with the new values.
    ///
    /// Other keys are left alone. Values are never shown. Pods read a Secret when they start, so restart them
    /// afterwards.
    /// <https://kubernetes.io/docs/concepts/configuration/secret/>
    ///
    /// Not guaranteed: that running pods see the new values, or that an operator that owns the Secret leaves them.
    pub struct KubernetesSecret {
        /// Secret to write: `namespace/name`.
        pub secret: String,
        /// Keys and their values. Use a secret reference (`{ file = "…" }`) for a secret value, and plain text for
        /// others, such as a host.
        pub data: BTreeMap<String, SecretText>,
    }
}

impl KubernetesSecret {
    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().object(&self.secret)]
    }
}

impl RequiredPermissions for KubernetesSecret {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "secrets", Self::objects),
        Requirement::kubernetes(&[Verb::Create], "secrets", |params| {
            vec![params.cluster().namespace_of(&params.secret)]
        }),
    ];
}

impl Parameters for KubernetesSecret {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(2));

    fn target(&self) -> String {
        let keys: Vec<_> = self.data.keys().map(String::as_str).collect();
        format!("Secret {}{}: {}", self.secret, self.cluster().context_suffix(), keys.join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        self.objects().iter().flat_map(|objects| objects.touches("secrets")).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_namespaced_name(report, &at.key("secret"), "bad_secret", "Secret", &self.secret);
        if self.data.is_empty() {
            report.error("empty", &at.key("data"), "no key is written", "write data = { host = \"…\" }");
        }
        for (key, value) in &self.data {
            let at = at.key("data").key(key);
            if key.is_empty() || !key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')) {
                report.error_at_key(
                    "bad_key",
                    &at,
                    format!("{key:?} is not the key of a Secret"),
                    "keys have letters, digits, `-`, `_` and `.`",
                );
            }
            let is_plain_secret = matches!(value, SecretText::Plain(text) if is_secret_name(key) || crate::sdk::sanitize::redact::redact(text, &[]) != *text);
            if is_plain_secret {
                report.error_in_secret(
                    "plain_secret",
                    &at,
                    format!("the secret `{key}` is written plainly into the configuration"),
                    "write { file = \"/path\" }, { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
                );
            }
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.apply` applies rendered manifests: one file, or all `.yaml`, `.yml` and `.json` files of a
    /// directory. Done when a server-side dry run would change nothing.
    ///
    /// It uses server-side apply with the field manager `failoverd`. Namespaces and CustomResourceDefinitions come
    /// first, then the other objects in the order of the file names. Objects that are no longer in the directory are
    /// not deleted. A directory with a `kustomization.yaml` is refused: render it beforehand. The limit is 80 objects
    /// and 4 MiB.
    /// <https://kubernetes.io/docs/reference/using-api/server-side-apply/>
    ///
    /// Not guaranteed: that the objects work, or that other controllers leave them. The objects are applied one by one,
    /// so a failure can leave a part applied.
    pub struct KubernetesApply {
        /// Path of the file or directory.
        pub path: PathBuf,
        /// Namespace of objects that name none (default: `default`).
        pub namespace: Option<String>,
        /// Whether to take over fields that another field manager owns (default: false, which reports the conflict).
        #[serde(default)]
        pub force: bool,
    }
}

impl RequiredPermissions for KubernetesApply {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`get` and `patch` on each of the resources, and `create` where they are missing"),
        Requirement::call(|apply| Endpoint::Kubernetes(apply.cluster())),
    ];
}

impl Parameters for KubernetesApply {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(30));

    fn target(&self) -> String {
        format!("the manifests of {}{}", self.path.display(), self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        // The objects are known only from the files, so assume any in the namespace, or any at all without one.
        vec![self.cluster().touch(self.namespace.as_deref())]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if let Some(namespace) = &self.namespace {
            check_name(report, &at.key("namespace"), "namespace", namespace);
        }
        validate_file(report, &at.key("path"), Some(&self.path));
        let is_rendered = ["kustomization.yaml", "kustomization.yml", "Kustomization"]
            .iter()
            .all(|name| !self.path.join(name).exists());
        if report.inspects() && !is_rendered {
            let dir = self.path.display();
            report.error(
                "not_rendered",
                &at.key("path"),
                format!("{dir} holds a kustomization, which is not rendered here"),
                format!("render it beforehand and name the result: kubectl kustomize {dir} > rendered.yaml"),
            );
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.create_job` creates a Job from the template of a CronJob, once for each run. Done when the Job has
    /// completed. If the Job fails, the step fails, and `failoverd step retry` creates another, up to ten in all.
    ///
    /// The Job is not deleted, because it is the record that the work was done.
    /// <https://kubernetes.io/docs/concepts/workloads/controllers/job/>
    ///
    /// Not guaranteed: that the program runs only once. Kubernetes can start the pod of a Job twice.
    pub struct KubernetesCreateJob {
        /// CronJob with the template: `namespace/name`.
        pub cron_job: String,
    }
}

impl KubernetesCreateJob {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "job", meaning: "the name of the Job", sample: "data-replay-0123456789" }];

    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().object(&self.cron_job)]
    }
}

impl RequiredPermissions for KubernetesCreateJob {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get], "cronjobs.batch", Self::objects),
        Requirement::kubernetes(&[Verb::Get, Verb::Create], "jobs.batch", |params| {
            vec![params.cluster().namespace_of(&params.cron_job)]
        }),
    ];
}

impl Parameters for KubernetesCreateJob {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(300), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("a Job of CronJob {}{}", self.cron_job, self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        self.objects().iter().flat_map(|objects| objects.touches("cronjobs.batch")).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_namespaced_name(report, &at.key("cron_job"), "bad_cron_job", "CronJob", &self.cron_job);
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.cordon` marks nodes as unschedulable, so that no new pods are placed on them. Done when all nodes
    /// are marked.
    ///
    /// Pods that already run there stay. The step fails if no node is found.
    /// <https://kubernetes.io/docs/concepts/nodes/node/#manual-node-administration>
    ///
    /// Not guaranteed: that no pod starts there. Pods of a DaemonSet and pods with a `nodeName` still do. This is not a
    /// fence.
    pub struct KubernetesCordon {
        /// Names of the nodes. Give either this or `selector`.
        #[serde(default)]
        pub nodes: Vec<String>,
        /// Label selector for the nodes: `topology.kubernetes.io/zone=us-east-1a`. Give either this or `nodes`.
        pub selector: Option<String>,
    }
}

impl KubernetesCordon {
    fn objects(&self) -> Vec<ObjectSelection> {
        let (cluster, names, labels) = (self.cluster(), self.nodes.clone(), self.selector.clone());
        vec![ObjectSelection { cluster, namespace: None, names, labels }]
    }
}

impl RequiredPermissions for KubernetesCordon {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "nodes", Self::objects),
        Requirement::kubernetes(&[Verb::List], "nodes", |params: &Self| {
            params.selector.iter().flat_map(|_| params.objects()).collect()
        })
        .conditional("with `selector`"),
    ];
}

impl Parameters for KubernetesCordon {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(2));

    fn target(&self) -> String {
        let selection = self.selector.as_ref().map_or_else(|| self.nodes.join(", "), |labels| format!("with {labels}"));
        format!("nodes {selection}{}", self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        self.objects().iter().flat_map(|objects| objects.touches("nodes")).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_exactly_one(report, at, &[("nodes", !self.nodes.is_empty()), ("selector", self.selector.is_some())]);
        for (index, node) in self.nodes.iter().enumerate() {
            check_name(report, &at.key("nodes").index(index), "node", node);
        }
        check_selector(report, &at.key("selector"), self.selector.as_deref());
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.delete_pods` deletes the pods that exist when the step begins, but not the pods that replace them.
    /// Done when they are gone.
    ///
    /// The step fails if no pod is found. PodDisruptionBudgets are ignored. The names of the pods are first stored in a
    /// ConfigMap `failoverd-…` in the namespace, so that no other pods are deleted after a crash. You can delete it
    /// after the run.
    /// <https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/#pod-termination>
    ///
    /// Not guaranteed: that the processes on an unreachable node have stopped, or that replacements start.
    pub struct KubernetesDeletePods {
        /// Namespace of the pods.
        pub namespace: String,
        /// Label selector for the pods: `app=api`. It must not be empty.
        pub selector: String,
    }
}

impl KubernetesDeletePods {
    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().in_namespace(&self.namespace, Some(&self.selector))]
    }
}

impl RequiredPermissions for KubernetesDeletePods {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::List, Verb::Delete], "pods", Self::objects),
        Requirement::kubernetes(&[Verb::Get, Verb::Create], "configmaps", Self::objects),
    ];
}

impl Parameters for KubernetesDeletePods {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(40));

    fn target(&self) -> String {
        format!("the pods of {} with {}{}", self.namespace, self.selector, self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        self.objects().iter().flat_map(|objects| objects.touches("pods")).collect()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_name(report, &at.key("namespace"), "namespace", &self.namespace);
        check_selector(report, &at.key("selector"), Some(&self.selector));
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
