//! The parameters of `kubernetes.scale`.

use super::{in_cluster, placed};
use crate::services::Parameters;
use crate::services::action::count::{Count, Like};
use crate::services::action::needs::{Need, Needing, Verb};
use crate::services::action::objects::Objects;
use crate::settings::common::{file_is_there, one_of};
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{EffectKind, HumanDuration, Touch};

in_cluster! {
    /// `kubernetes.scale` scales a Deployment or a StatefulSet. Done when at least `replicas` pods are ready.
    ///
    /// More replicas are left alone, unless `exact = true`. The action then also scales down, and waits until the
    /// surplus pods are gone. With `exact`, `replicas = 0` stops an application.
    ///
    /// The minimum and maximum of its HorizontalPodAutoscaler are raised where needed. An undo, or a later step with
    /// `exact = true`, restores them.
    ///
    /// Kubernetes does not guarantee that the number stays. Argo CD and Flux set it back, unless `kubernetes.suspend`
    /// comes first; readiness reports that. Pods on an unreachable node can keep running after `replicas = 0`.
    /// <https://kubernetes.io/docs/reference/kubernetes-api/workload-resources/deployment-v1/>
    pub struct KubernetesScale {
        /// Deployment to change: `namespace/name`. Give either this or `statefulset`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub deployment: Option<String>,
        /// StatefulSet to change: `namespace/name`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub statefulset: Option<String>,
        /// Number of replicas, or `{ like = "us-east-1", percent = 100 }` for as many as that context had.
        pub replicas: Count,
        /// Whether to scale down if there are more replicas (default: false, because somebody may have had a reason for
        /// more).
        #[serde(default)]
        pub exact: bool,
        /// Whether to leave the minimum and maximum of its HorizontalPodAutoscaler as they are (default: false).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub keep_limits: bool,
    }
}

impl KubernetesScale {
    /// The kind of what it scales, its resource, and `namespace/name`.
    pub(crate) fn workload(&self) -> (&'static str, &'static str, &str) {
        match &self.statefulset {
            Some(place) => ("StatefulSet", "statefulsets", place),
            None => ("Deployment", "deployments", self.deployment.as_deref().unwrap_or_default()),
        }
    }

    /// The workload whose capacity it follows.
    pub(crate) fn there(&self, like: &Like) -> Self {
        let named = |own: &Option<String>| own.as_ref().map(|own| like.name.as_ref().unwrap_or(own).clone());
        Self {
            context: Some(like.like.clone()),
            deployment: named(&self.deployment),
            statefulset: named(&self.statefulset),
            ..self.clone()
        }
    }

    fn deployments(&self) -> Vec<Objects> {
        self.deployment.iter().map(|place| self.cluster().object(place)).collect()
    }

    fn statefulsets(&self) -> Vec<Objects> {
        self.statefulset.iter().map(|place| self.cluster().object(place)).collect()
    }

    fn measured(&self, of: fn(&Self) -> Vec<Objects>) -> Vec<Objects> {
        self.replicas.like().map(|like| of(&self.there(like))).unwrap_or_default()
    }

    fn namespace(&self) -> Vec<Objects> {
        vec![self.cluster().around(self.workload().2)]
    }
}

impl Needing for KubernetesScale {
    const NEEDS: &'static [Need<Self>] = &[
        Need::kubernetes(&[Verb::Get, Verb::Patch], "deployments.apps", Self::deployments),
        Need::kubernetes(&[Verb::Get, Verb::Patch], "statefulsets.apps", Self::statefulsets).only("with `statefulset`"),
        Need::kubernetes(&[Verb::List], "resourcequotas", Self::namespace).dispensable("for readiness"),
        Need::kubernetes(&[Verb::List, Verb::Patch], "horizontalpodautoscalers.autoscaling", |it: &Self| {
            if it.keep_limits { Vec::new() } else { it.namespace() }
        })
        .dispensable("for the limits"),
        Need::kubernetes(&[Verb::Get], "deployments.apps", |it: &Self| it.measured(Self::deployments))
            .dispensable("in the cluster of `like`"),
        Need::kubernetes(&[Verb::Get], "statefulsets.apps", |it: &Self| it.measured(Self::statefulsets))
            .dispensable("likewise"),
    ];
}

impl Parameters for KubernetesScale {
    fn effect(&self) -> EffectKind {
        EffectKind::Scale
    }

    fn target(&self) -> String {
        let (kind, _, place) = self.workload();
        format!("{kind} {place}{} to {} replicas", self.cluster().shown(), self.replicas)
    }

    fn touches(&self) -> Vec<Touch> {
        let (_, resource, place) = self.workload();
        self.cluster().object(place).touches(&format!("{resource}.apps"))
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(60)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        let (kind, _, place) = self.workload();
        one_of(report, at, &[("deployment", self.deployment.is_some()), ("statefulset", self.statefulset.is_some())]);
        if self.deployment.is_some() || self.statefulset.is_some() {
            placed(report, &at.key(&kind.to_lowercase()), "bad_deployment", kind, place);
        }
        self.replicas.check(&at.key("replicas"), report);
        if let Some(name) = self.replicas.like().and_then(|like| like.name.as_ref()) {
            placed(report, &at.key("replicas").key("name"), "bad_deployment", kind, name);
        }
        if self.replicas == Count::Fixed(0) && !self.exact {
            report.warn(
                "nothing_to_do",
                &at.key("replicas"),
                "more than 0 replicas are left alone, so this does nothing",
                "write how many are needed to serve, or add `exact = true` to stop it",
            );
        }
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
