//! Parameters of the actions on Deployments.

use std::collections::BTreeMap;

use super::{check_name, check_namespaced_name, check_selector, in_cluster, is_secret_name};
use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_at_least_one, validate_exactly_one, validate_file};
use model::{EffectKind, HumanDuration, Touch};

fn yes() -> bool {
    true
}

in_cluster! {
    /// `kubernetes.set_env` sets and removes environment variables of one container of a Deployment. Done when the pod
    /// template has these variables and the rollout has finished.
    ///
    /// Other variables are left alone. A variable that came from a Secret or ConfigMap gets the plain value. Do not
    /// write secrets here, because everybody who can read the Deployment can read them: use `kubernetes.secret`.
    /// <https://kubernetes.io/docs/tasks/inject-data-application/define-environment-variable-container/>
    ///
    /// Not guaranteed: that the variables stay. Argo CD, Flux or Helm can set them back. Pods on an unreachable node
    /// can keep running with the old values.
    pub struct KubernetesSetEnv {
        /// Deployment to change: `namespace/name`.
        pub deployment: String,
        /// Name of the container (default: the only one).
        pub container: Option<String>,
        /// Variables to set, and their values.
        #[serde(default)]
        pub env: BTreeMap<String, String>,
        /// Names of the variables to remove.
        #[serde(default)]
        pub unset: Vec<String>,
        /// Whether to wait until the rollout has finished (default: true).
        #[serde(default = "yes")]
        pub wait: bool,
    }
}

impl KubernetesSetEnv {
    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().object(&self.deployment)]
    }
}

impl RequiredPermissions for KubernetesSetEnv {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::kubernetes(&[Verb::Get, Verb::Patch], "deployments.apps", Self::objects)];
}

impl Parameters for KubernetesSetEnv {
    metadata!(effect = EffectKind::Call);

    /// Lists only the variable names, because the values may be sensitive.
    fn target(&self) -> String {
        let set = self.env.keys().map(String::as_str);
        let unset = self.unset.iter().map(|name| format!("-{name}"));
        let names: Vec<_> = set.map(str::to_owned).chain(unset).collect();
        format!(
            "environment of Deployment {}{}: {}",
            self.deployment,
            self.cluster().context_suffix(),
            names.join(", ")
        )
    }

    fn touches(&self) -> Vec<Touch> {
        self.objects().iter().flat_map(|objects| objects.touches("deployments.apps")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(if self.wait { 60 } else { 2 })
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_namespaced_name(report, &at.key("deployment"), "bad_deployment", "Deployment", &self.deployment);
        if self.env.is_empty() && self.unset.is_empty() {
            report.error(
                "nothing_to_do",
                at,
                "neither `env` nor `unset` names a variable",
                "write env = { NAME = \"value\" }",
            );
        }
        for (index, variable) in self.unset.iter().enumerate() {
            if self.env.contains_key(variable) {
                report.error(
                    "set_and_unset",
                    &at.key("unset").index(index),
                    format!("`{variable}` is both set and removed"),
                    "leave it out of one of them",
                );
            }
        }
        for variable in self.env.keys() {
            let at = at.key("env").key(variable);
            if variable.is_empty() || variable.contains(['=', '\0']) {
                report.error("bad_variable", &at, format!("{variable:?} does not name a variable"), "leave `=` out");
            }
            if is_secret_name(variable) {
                report.error_in_secret(
                    "plain_secret",
                    &at,
                    format!("`{variable}` looks like a secret, and whoever may see the Deployment would see it"),
                    "write it into a Secret with `kubernetes.secret`, refer to that in the Deployment, and restart it",
                );
            }
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.rollout_restart` replaces the pods of one or more Deployments, like `kubectl rollout restart`. Done
    /// when all rollouts have finished.
    ///
    /// The step fails if no Deployment is found. A paused Deployment is refused. The pod template gets an annotation
    /// with the run and the step, so that a crash of failoverd does not cause a second restart.
    /// <https://kubernetes.io/docs/reference/kubectl/generated/kubectl_rollout/kubectl_rollout_restart/>
    ///
    /// Not guaranteed: that the old pods have stopped, or that the new ones serve more than their readiness probe
    /// checks.
    pub struct KubernetesRolloutRestart {
        /// One Deployment: `namespace/name`. Give this, `deployments` or `namespace`.
        pub deployment: Option<String>,
        /// Several Deployments: a list of `namespace/name`.
        #[serde(default)]
        pub deployments: Vec<String>,
        /// Namespace whose Deployments are selected: all of them, or those that match `selector`.
        pub namespace: Option<String>,
        /// Label selector, for `namespace`: `app=api,tier!=batch`.
        pub selector: Option<String>,
        /// Whether to wait until the rollouts have finished (default: true).
        #[serde(default = "yes")]
        pub wait: bool,
    }
}

in_cluster! {
    /// `kubernetes.rollout_status` waits until the rollouts of one or more Deployments have finished. It changes
    /// nothing. The step fails if no Deployment is found.
    /// <https://kubernetes.io/docs/reference/kubectl/generated/kubectl_rollout/kubectl_rollout_status/>
    ///
    /// Not guaranteed: that the pods stay available, or that they serve more than their readiness probe checks.
    pub struct KubernetesRolloutStatus {
        /// One Deployment: `namespace/name`. Give this, `deployments` or `namespace`.
        pub deployment: Option<String>,
        /// Several Deployments: a list of `namespace/name`.
        #[serde(default)]
        pub deployments: Vec<String>,
        /// Namespace whose Deployments are selected: all of them, or those that match `selector`.
        pub namespace: Option<String>,
        /// Label selector, for `namespace`: `app=api,tier!=batch`.
        pub selector: Option<String>,
    }
}

/// The keys with which `kubernetes.rollout_restart` and `kubernetes.rollout_status` select Deployments.
struct Selection<'a> {
    cluster: KubernetesCluster,
    deployment: Option<&'a String>,
    deployments: &'a [String],
    namespace: Option<&'a String>,
    selector: Option<&'a str>,
}

impl Selection<'_> {
    fn objects(&self) -> Vec<ObjectSelection> {
        let names = self.deployment.into_iter().chain(self.deployments);
        names.map(|qualified_name| self.cluster.object(qualified_name)).chain(self.namespace_objects()).collect()
    }

    fn namespace_objects(&self) -> Vec<ObjectSelection> {
        self.namespace.iter().map(|namespace| self.cluster.in_namespace(namespace, self.selector)).collect()
    }

    /// Describes the selected Deployments for operators.
    fn describe(&self) -> String {
        let deployments = match (self.deployment, self.namespace) {
            (Some(qualified_name), _) => format!("Deployment {qualified_name}"),
            (None, Some(namespace)) => {
                let labels = self.selector.map(|selector| format!(" with {selector}")).unwrap_or_default();
                format!("all Deployments of {namespace}{labels}")
            }
            (None, None) => format!("Deployments {}", self.deployments.join(", ")),
        };
        deployments + &self.cluster.context_suffix()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        let keys = [
            ("deployment", self.deployment.is_some()),
            ("deployments", !self.deployments.is_empty()),
            ("namespace", self.namespace.is_some()),
        ];
        validate_exactly_one(report, at, &keys);
        let single = self.deployment.map(|name| (at.key("deployment"), name));
        let listed =
            self.deployments.iter().enumerate().map(|(index, name)| (at.key("deployments").index(index), name));
        for (at, qualified_name) in single.into_iter().chain(listed) {
            check_namespaced_name(report, &at, "bad_deployment", "Deployment", qualified_name);
        }
        if let Some(namespace) = self.namespace {
            check_name(report, &at.key("namespace"), "namespace", namespace);
        }
        check_selector(report, &at.key("selector"), self.selector);
        if self.selector.is_some() && self.namespace.is_none() {
            report.error("missing_key", &at.key("selector"), "`selector` goes with `namespace`", "add `namespace`");
        }
        validate_file(report, &at.key("kubeconfig"), self.cluster.kubeconfig.as_deref());
    }
}

impl KubernetesRolloutRestart {
    fn selection(&self) -> Selection<'_> {
        Selection {
            cluster: self.cluster(),
            deployment: self.deployment.as_ref(),
            deployments: &self.deployments,
            namespace: self.namespace.as_ref(),
            selector: self.selector.as_deref(),
        }
    }
}

impl KubernetesRolloutStatus {
    fn selection(&self) -> Selection<'_> {
        Selection {
            cluster: self.cluster(),
            deployment: self.deployment.as_ref(),
            deployments: &self.deployments,
            namespace: self.namespace.as_ref(),
            selector: self.selector.as_deref(),
        }
    }
}

impl RequiredPermissions for KubernetesRolloutRestart {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "deployments.apps", |params: &Self| {
            params.selection().objects()
        }),
        Requirement::kubernetes(&[Verb::List], "deployments.apps", |params: &Self| {
            params.selection().namespace_objects()
        })
        .conditional("with `namespace`"),
    ];
}

impl Parameters for KubernetesRolloutRestart {
    metadata!(effect = EffectKind::Call);

    fn target(&self) -> String {
        format!("restart of {}", self.selection().describe())
    }

    fn touches(&self) -> Vec<Touch> {
        self.selection().objects().iter().flat_map(|objects| objects.touches("deployments.apps")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(if self.wait { 90 } else { 5 })
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.selection().check(at, report);
    }
}

impl RequiredPermissions for KubernetesRolloutStatus {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get], "deployments.apps", |params: &Self| params.selection().objects()),
        Requirement::kubernetes(&[Verb::List], "deployments.apps", |params: &Self| {
            params.selection().namespace_objects()
        })
        .conditional("with `namespace`"),
    ];
}

impl Parameters for KubernetesRolloutStatus {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(60));

    fn target(&self) -> String {
        format!("rollout of {}", self.selection().describe())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.selection().check(at, report);
    }
}

in_cluster! {
    /// `kubernetes.rollout_undo` rolls a Deployment back to the previous version, or to `to_revision`. Done when the
    /// rollout has finished.
    ///
    /// Unlike `kubectl rollout undo`, it skips revisions that differ from the current one only by a restart, or by
    /// `kubernetes.set_env` in an earlier run, and it keeps the variables that were set in that way. It also skips the
    /// versions that it has rolled back from. With `to_revision`, the pod template becomes exactly that revision's.
    ///
    /// The same change adds an annotation with the run and the step, so that a crash of failoverd does not cause a
    /// second rollback.
    /// <https://kubernetes.io/docs/reference/kubectl/generated/kubectl_rollout/kubectl_rollout_undo/>
    ///
    /// Not guaranteed: that the revision is still kept (`revisionHistoryLimit`), or that Argo CD or Flux leave it. Only
    /// the pod template goes back, not Secrets, ConfigMaps or data.
    pub struct KubernetesRolloutUndo {
        /// Deployment to change: `namespace/name`.
        pub deployment: String,
        /// Revision to roll back to, as shown by `kubectl rollout history` (default: the previous version).
        pub to_revision: Option<u32>,
        /// Whether to wait until the rollout has finished (default: true).
        #[serde(default = "yes")]
        pub wait: bool,
    }
}

impl KubernetesRolloutUndo {
    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().object(&self.deployment)]
    }
}

impl RequiredPermissions for KubernetesRolloutUndo {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "deployments.apps", Self::objects),
        Requirement::kubernetes(&[Verb::List], "replicasets.apps", |params| {
            vec![params.cluster().namespace_of(&params.deployment)]
        }),
    ];
}

impl Parameters for KubernetesRolloutUndo {
    metadata!(effect = EffectKind::Call);

    fn target(&self) -> String {
        let revision =
            self.to_revision.map_or_else(|| "the revision before".to_owned(), |number| format!("revision {number}"));
        format!("Deployment {}{} back to {revision}", self.deployment, self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        self.objects().iter().flat_map(|objects| objects.touches("deployments.apps")).collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(if self.wait { 60 } else { 2 })
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_namespaced_name(report, &at.key("deployment"), "bad_deployment", "Deployment", &self.deployment);
        validate_at_least_one(report, &at.key("to_revision"), self.to_revision);
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
