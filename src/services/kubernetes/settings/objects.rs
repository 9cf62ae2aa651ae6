//! What changes objects other than a Deployment.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{in_cluster, looks_secret, name, placed, selector};
use crate::services::action::needs::{Endpoint, Need, Needing, Verb};
use crate::services::action::objects::Objects;
use crate::services::{Output, Parameters};
use crate::settings::common::{file_is_there, one_of};
use crate::settings::path::Path;
use crate::settings::report::Report;
use crate::settings::secret::SecretText;
use kernel::model::{EffectKind, HumanDuration, Touch};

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
    fn on(&self) -> Vec<Objects> {
        vec![self.cluster().object(&self.secret)]
    }
}

impl Needing for KubernetesSecret {
    const NEEDS: &'static [Need<Self>] = &[
        Need::kubernetes(&[Verb::Get, Verb::Patch], "secrets", Self::on),
        Need::kubernetes(&[Verb::Create], "secrets", |it| vec![it.cluster().around(&it.secret)]),
    ];
}

impl Parameters for KubernetesSecret {
    fn makes(&self) -> bool {
        true
    }

    fn effect(&self) -> EffectKind {
        EffectKind::Call
    }

    fn target(&self) -> String {
        let keys: Vec<_> = self.data.keys().map(String::as_str).collect();
        format!("Secret {}{}: {}", self.secret, self.cluster().shown(), keys.join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        self.on().iter().flat_map(|on| on.touches("secrets")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(2)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        placed(report, &at.key("secret"), "bad_secret", "Secret", &self.secret);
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
            let plain = matches!(value, SecretText::Plain(text) if looks_secret(key) || crate::outside::redact::redact(text, &[]) != *text);
            if plain {
                report.error_in_secret(
                    "plain_secret",
                    &at,
                    format!("the secret `{key}` is written plainly into the configuration"),
                    "write { file = \"/path\" }, { env = \"NAME\" } or { credential = \"name\" }; then change the secret: it was readable",
                );
            }
        }
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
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
        #[serde(default)]
        pub namespace: Option<String>,
        /// Whether to take over fields that another field manager owns (default: false, which reports the conflict).
        #[serde(default)]
        pub force: bool,
    }
}

impl Needing for KubernetesApply {
    const NEEDS: &'static [Need<Self>] = &[
        Need::words("`get` and `patch` on each of the resources, and `create` where they are missing"),
        Need::call(|apply| Endpoint::Kubernetes(apply.cluster())),
    ];
}

impl Parameters for KubernetesApply {
    fn makes(&self) -> bool {
        true
    }

    fn effect(&self) -> EffectKind {
        EffectKind::Call
    }

    fn target(&self) -> String {
        format!("the manifests of {}{}", self.path.display(), self.cluster().shown())
    }

    fn touches(&self) -> Vec<Touch> {
        // Which objects they are stands in the files: any of the namespace, or without one any at all.
        vec![self.cluster().touch(self.namespace.as_deref())]
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(30)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if let Some(namespace) = &self.namespace {
            name(report, &at.key("namespace"), "namespace", namespace);
        }
        file_is_there(report, &at.key("path"), Some(&self.path));
        let rendered = ["kustomization.yaml", "kustomization.yml", "Kustomization"]
            .iter()
            .all(|name| !self.path.join(name).exists());
        if report.inspects() && !rendered {
            let folder = self.path.display();
            report.error(
                "not_rendered",
                &at.key("path"),
                format!("{folder} holds a kustomization, which is not rendered here"),
                format!("render it beforehand and name the result: kubectl kustomize {folder} > rendered.yaml"),
            );
        }
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.create_job` creates a Job from the template of a CronJob, once for each run. Done when the Job has
    /// completed. If the Job fails, the step fails.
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
    /// What it hands on.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "job", meaning: "the name of the Job", sample: "data-replay-0123456789" }];
}

impl KubernetesCreateJob {
    fn on(&self) -> Vec<Objects> {
        vec![self.cluster().object(&self.cron_job)]
    }
}

impl Needing for KubernetesCreateJob {
    const NEEDS: &'static [Need<Self>] = &[
        Need::kubernetes(&[Verb::Get], "cronjobs.batch", Self::on),
        Need::kubernetes(&[Verb::Get, Verb::Create], "jobs.batch", |it| vec![it.cluster().around(&it.cron_job)]),
    ];
}

impl Parameters for KubernetesCreateJob {
    fn effect(&self) -> EffectKind {
        EffectKind::Call
    }

    fn target(&self) -> String {
        format!("a Job of CronJob {}{}", self.cron_job, self.cluster().shown())
    }

    fn touches(&self) -> Vec<Touch> {
        self.on().iter().flat_map(|on| on.touches("cronjobs.batch")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(300)
    }

    fn outputs(&self) -> &'static [Output] {
        Self::OUTPUTS
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        placed(report, &at.key("cron_job"), "bad_cron_job", "CronJob", &self.cron_job);
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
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
        #[serde(default)]
        pub selector: Option<String>,
    }
}

impl KubernetesCordon {
    fn on(&self) -> Vec<Objects> {
        let (cluster, names, labels) = (self.cluster(), self.nodes.clone(), self.selector.clone());
        vec![Objects { cluster, namespace: None, names, labels }]
    }
}

impl Needing for KubernetesCordon {
    const NEEDS: &'static [Need<Self>] = &[
        Need::kubernetes(&[Verb::Get, Verb::Patch], "nodes", Self::on),
        Need::kubernetes(&[Verb::List], "nodes", |it: &Self| it.selector.iter().flat_map(|_| it.on()).collect())
            .only("with `selector`"),
    ];
}

impl Parameters for KubernetesCordon {
    fn effect(&self) -> EffectKind {
        EffectKind::Call
    }

    fn target(&self) -> String {
        let which = self.selector.as_ref().map_or_else(|| self.nodes.join(", "), |labels| format!("with {labels}"));
        format!("nodes {which}{}", self.cluster().shown())
    }

    fn touches(&self) -> Vec<Touch> {
        self.on().iter().flat_map(|on| on.touches("nodes")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(2)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        one_of(report, at, &[("nodes", !self.nodes.is_empty()), ("selector", self.selector.is_some())]);
        for (index, node) in self.nodes.iter().enumerate() {
            name(report, &at.key("nodes").index(index), "node", node);
        }
        selector(report, &at.key("selector"), self.selector.as_deref());
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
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
    fn on(&self) -> Vec<Objects> {
        vec![self.cluster().all_of(&self.namespace, Some(&self.selector))]
    }
}

impl Needing for KubernetesDeletePods {
    const NEEDS: &'static [Need<Self>] = &[
        Need::kubernetes(&[Verb::List, Verb::Delete], "pods", Self::on),
        Need::kubernetes(&[Verb::Get, Verb::Create], "configmaps", Self::on),
    ];
}

impl Parameters for KubernetesDeletePods {
    fn effect(&self) -> EffectKind {
        EffectKind::Call
    }

    fn target(&self) -> String {
        format!("the pods of {} with {}{}", self.namespace, self.selector, self.cluster().shown())
    }

    fn touches(&self) -> Vec<Touch> {
        self.on().iter().flat_map(|on| on.touches("pods")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(40)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        name(report, &at.key("namespace"), "namespace", &self.namespace);
        selector(report, &at.key("selector"), Some(&self.selector));
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
