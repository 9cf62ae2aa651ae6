//! The parameters of `kubernetes.scale`.

use kube::core::ApiResource;

use super::{check_namespaced_name, in_cluster};
use crate::Parameters;
use crate::kubernetes::api::object::{deployments, resource};
use crate::sdk::action::count::{Count, Like};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_exactly_one, validate_file};
use model::{EffectKind, HumanDuration, Touch};

in_cluster! {
    /// `kubernetes.scale` scales a Deployment, a StatefulSet or an Argo Rollout. Done when its controller has seen the
    /// change and at least `replicas` pods are ready. While it waits, it reports the reason that Kubernetes gives.
    ///
    /// More replicas are left alone, unless `exact = true`. The action then also scales down, and waits until the
    /// surplus pods have terminated. With `exact`, `replicas = 0` stops an application.
    ///
    /// The minimum and maximum of its HorizontalPodAutoscaler or KEDA ScaledObject are raised where needed. An undo, or
    /// a later step with `exact = true`, restores them. A stop pauses the ScaledObject at 0 until the next scale.
    ///
    /// Kubernetes does not guarantee that the number stays. Argo CD and Flux set it back, unless `kubernetes.suspend`
    /// comes first; readiness reports that. A stop does not complete while a pod is on an unreachable node.
    /// <https://kubernetes.io/docs/reference/kubernetes-api/workload-resources/deployment-v1/>
    pub struct KubernetesScale {
        /// Deployment to change: `namespace/name`. Give this, `statefulset` or `rollout`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub deployment: Option<String>,
        /// StatefulSet to change: `namespace/name`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub statefulset: Option<String>,
        /// Argo Rollout to change: `namespace/name`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub rollout: Option<String>,
        /// Number of replicas, or `{ like = "us-east-1", percent = 100 }` for as many as that context had.
        pub replicas: Count,
        /// Whether to scale down if there are more replicas (default: false, because somebody may have had a reason for
        /// more).
        #[serde(default)]
        pub exact: bool,
        /// Whether to leave its HorizontalPodAutoscaler or ScaledObject as it is (default: false).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub keep_limits: bool,
    }
}

impl KubernetesScale {
    /// Returns the resource and the `namespace/name` of the workload to scale.
    pub(crate) fn workload(&self) -> (ApiResource, &str) {
        match (&self.statefulset, &self.rollout) {
            (Some(name), _) => (resource("apps", "v1", "StatefulSet", "statefulsets"), name),
            (None, Some(name)) => (resource("argoproj.io", "v1alpha1", "Rollout", "rollouts"), name),
            (None, None) => (deployments(), self.deployment.as_deref().unwrap_or_default()),
        }
    }

    /// Returns the parameters of the workload whose capacity is mirrored.
    pub(crate) fn source_workload(&self, like: &Like) -> Self {
        let source_name = |name: &Option<String>| name.as_ref().map(|name| like.name.as_ref().unwrap_or(name).clone());
        let kubeconfig = like.kubeconfig.as_ref().or(self.kubeconfig.as_ref());
        Self {
            kubeconfig: kubeconfig.filter(|path| !path.as_os_str().is_empty()).cloned(),
            context: Some(like.like.clone()).filter(|context| !context.is_empty()),
            deployment: source_name(&self.deployment),
            statefulset: source_name(&self.statefulset),
            rollout: source_name(&self.rollout),
            ..self.clone()
        }
    }

    fn deployments(&self) -> Vec<ObjectSelection> {
        self.deployment.iter().map(|name| self.cluster().object(name)).collect()
    }

    fn statefulsets(&self) -> Vec<ObjectSelection> {
        self.statefulset.iter().map(|name| self.cluster().object(name)).collect()
    }

    fn rollouts(&self) -> Vec<ObjectSelection> {
        self.rollout.iter().map(|name| self.cluster().object(name)).collect()
    }

    fn source_objects(&self, select: fn(&Self) -> Vec<ObjectSelection>) -> Vec<ObjectSelection> {
        self.replicas.like().map(|like| select(&self.source_workload(like))).unwrap_or_default()
    }

    fn namespace(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().namespace_of(self.workload().1)]
    }

    fn autoscalers(&self) -> Vec<ObjectSelection> {
        if self.keep_limits { Vec::new() } else { self.namespace() }
    }

    fn all_namespaces(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().all_namespaces()]
    }
}

impl RequiredPermissions for KubernetesScale {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "deployments.apps", Self::deployments),
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "statefulsets.apps", Self::statefulsets)
            .conditional("with `statefulset`"),
        Requirement::kubernetes(&[Verb::Get, Verb::Patch], "rollouts.argoproj.io", Self::rollouts)
            .conditional("with `rollout`"),
        Requirement::kubernetes(&[Verb::List], "pods", Self::namespace)
            .optional("to see them end, or why they do not start"),
        Requirement::kubernetes(&[Verb::List], "events", Self::namespace).optional("for pods that are refused"),
        Requirement::kubernetes(&[Verb::List], "horizontalpodautoscalers.autoscaling", Self::namespace)
            .optional("for the limits"),
        Requirement::kubernetes(&[Verb::List], "scaledobjects.keda.sh", Self::namespace).optional("likewise"),
        Requirement::kubernetes(&[Verb::Patch], "horizontalpodautoscalers.autoscaling", Self::autoscalers)
            .optional("without `keep_limits`"),
        Requirement::kubernetes(&[Verb::Patch], "scaledobjects.keda.sh", Self::autoscalers).optional("likewise"),
        Requirement::kubernetes(&[Verb::List], "resourcequotas", Self::namespace).optional("for readiness"),
        Requirement::kubernetes(&[Verb::List], "limitranges", Self::namespace).optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], "applications.argoproj.io", Self::all_namespaces).optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], "kustomizations.kustomize.toolkit.fluxcd.io", Self::all_namespaces)
            .optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], "helmreleases.helm.toolkit.fluxcd.io", Self::all_namespaces)
            .optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], "deployments.apps", |params: &Self| {
            params.rollout.iter().flat_map(|_| params.namespace()).collect()
        })
        .optional("for the `workloadRef` of a Rollout"),
        Requirement::kubernetes(&[Verb::Get], "deployments.apps", |params: &Self| {
            params.source_objects(Self::deployments)
        })
        .optional("in the cluster of `like`"),
        Requirement::kubernetes(&[Verb::Get], "statefulsets.apps", |params: &Self| {
            params.source_objects(Self::statefulsets)
        })
        .optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], "rollouts.argoproj.io", |params: &Self| {
            params.source_objects(Self::rollouts)
        })
        .optional("likewise"),
    ];
}

impl Parameters for KubernetesScale {
    metadata!(effect = EffectKind::Scale, estimate = HumanDuration::secs(60));

    fn target(&self) -> String {
        let (kind, name) = self.workload();
        format!("{} {name}{} to {} replicas", kind.kind, self.cluster().context_suffix(), self.replicas)
    }

    fn touches(&self) -> Vec<Touch> {
        let (kind, name) = self.workload();
        self.cluster().object(name).touches(&format!("{}.{}", kind.plural, kind.group))
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        let (resource, workload_name) = self.workload();
        let kind = resource.kind.as_str();
        let keys = [("deployment", &self.deployment), ("statefulset", &self.statefulset), ("rollout", &self.rollout)];
        let keys = keys.map(|(key, workload_name)| (key, workload_name.is_some()));
        validate_exactly_one(report, at, &keys);
        if keys.iter().any(|(_, is_given)| *is_given) {
            check_namespaced_name(report, &at.key(&kind.to_lowercase()), "bad_deployment", kind, workload_name);
        }
        self.replicas.validate(&at.key("replicas"), report);
        if let Some(name) = self.replicas.like().and_then(|like| like.name.as_ref()) {
            check_namespaced_name(report, &at.key("replicas").key("name"), "bad_deployment", kind, name);
        }
        if self.replicas == Count::Fixed(0) && !self.exact {
            report.warn(
                "nothing_to_do",
                &at.key("replicas"),
                "more than 0 replicas are left alone, so this does nothing",
                "write how many are needed to serve, or add `exact = true` to stop it",
            );
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
