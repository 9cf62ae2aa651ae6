//! The parameters of `kubernetes.suspend` and `kubernetes.resume`.

use super::{check_namespaced_name, in_cluster};
use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::{ObjectSelection, ResourceType};
use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_exactly_one, validate_file};
use model::{EffectKind, HumanDuration, Touch};

in_cluster! {
    /// `kubernetes.suspend` stops Argo CD or Flux from setting back what later steps change, and `kubernetes.resume`
    /// lets it work again. Done when the object has the setting. Each undoes the other.
    ///
    /// They also stop and start a CronJob. Its suspension is done once its Jobs have ended. When it is resumed,
    /// Kubernetes runs the last missed schedule at once, unless that is older than its `startingDeadlineSeconds`.
    ///
    /// Flux gets `spec.suspend`. Argo CD (2.7 or later) gets the annotation `argocd.argoproj.io/skip-reconcile`. A
    /// sync that has begun is not stopped. Kubernetes does not guarantee that the setting stays. An ApplicationSet
    /// removes the annotation, unless its `preservedFields.annotations` lists it. A parent that has `suspend` in Git
    /// resets it, unless it is suspended first. Readiness reports both. After a resume, what is in Git applies again.
    /// <https://argo-cd.readthedocs.io/en/stable/user-guide/skip_reconcile/>
    /// <https://fluxcd.io/flux/components/kustomize/kustomizations/#suspend>
    pub struct KubernetesSuspend {
        /// Argo CD Application: `namespace/name`. Give this, `kustomization`, `helm_release` or `cronjob`.
        pub application: Option<String>,
        /// Flux Kustomization: `namespace/name`.
        pub kustomization: Option<String>,
        /// Flux HelmRelease: `namespace/name`.
        pub helm_release: Option<String>,
        /// CronJob: `namespace/name`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cronjob: Option<String>,
    }
}

/// A kind of object that creates or changes others, and that can be suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Controller {
    /// The configuration key.
    pub key: &'static str,
    /// The product name.
    pub product: &'static str,
    /// The Kubernetes kind.
    pub kind: &'static str,
    /// The API group.
    pub group: &'static str,
    /// The API versions to try, newest first.
    pub versions: &'static [&'static str],
}

impl Controller {
    /// An Application of Argo CD.
    pub const APPLICATION: Self = Self {
        key: "application",
        product: "Argo CD",
        kind: "Application",
        group: "argoproj.io",
        versions: &["v1alpha1"],
    };
    /// A Kustomization of Flux.
    pub const KUSTOMIZATION: Self = Self {
        key: "kustomization",
        product: "Flux",
        kind: "Kustomization",
        group: "kustomize.toolkit.fluxcd.io",
        versions: &["v1", "v1beta2"],
    };
    /// A HelmRelease of Flux.
    pub const HELM_RELEASE: Self = Self {
        key: "helm_release",
        product: "Flux",
        kind: "HelmRelease",
        group: "helm.toolkit.fluxcd.io",
        versions: &["v2", "v2beta2", "v2beta1"],
    };
    pub(crate) const CRON_JOB: Self =
        Self { key: "cronjob", product: "Kubernetes", kind: "CronJob", group: "batch", versions: &["v1", "v1beta1"] };

    fn resource(self) -> String {
        format!("{}s.{}", self.kind.to_lowercase(), self.group)
    }

    /// Describes an object of this kind for operators.
    pub fn describe(self, name: &str) -> String {
        format!("{} {} {name}", self.product, self.kind)
    }
}

impl KubernetesSuspend {
    fn candidates(&self) -> [(Controller, Option<&str>); 4] {
        [
            (Controller::APPLICATION, self.application.as_deref()),
            (Controller::KUSTOMIZATION, self.kustomization.as_deref()),
            (Controller::HELM_RELEASE, self.helm_release.as_deref()),
            (Controller::CRON_JOB, self.cronjob.as_deref()),
        ]
    }

    /// Returns the kind and the `namespace/name` of the configured object.
    pub(crate) fn object(&self) -> (Controller, &str) {
        self.candidates()
            .into_iter()
            .find_map(|(kind, qualified_name)| Some((kind, qualified_name?)))
            .unwrap_or((Controller::APPLICATION, ""))
    }

    /// Returns the scope in which the parent of a Flux object may be found.
    fn parents(&self) -> Vec<ObjectSelection> {
        if self.application.is_some() { Vec::new() } else { vec![self.cluster().all_namespaces()] }
    }

    /// True if a readiness finding with this subject refers to the configured object. Argo CD does not always record
    /// its own namespace.
    pub fn is_subject(&self, subject: &str) -> bool {
        let (kind, qualified_name) = self.object();
        [qualified_name, qualified_name.rsplit('/').next().unwrap_or_default()]
            .iter()
            .any(|name| kind.describe(name) == subject)
    }
}

impl RequiredPermissions for KubernetesSuspend {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes_named(&[Verb::Get, Verb::Patch], |params| {
            let (kind, qualified_name) = params.object();
            (
                ResourceType { resource: kind.resource(), cluster_wide: false, guessed: false },
                params.cluster().object(qualified_name),
            )
        }),
        Requirement::kubernetes(&[Verb::Get], "applicationsets.argoproj.io", |params: &Self| {
            params.application.iter().map(|qualified_name| params.cluster().namespace_of(qualified_name)).collect()
        })
        .optional("for readiness, with `application`"),
        Requirement::kubernetes(&[Verb::Get], "applications.argoproj.io", Self::parents)
            .optional("for readiness, with Flux"),
        Requirement::kubernetes(&[Verb::Get], "kustomizations.kustomize.toolkit.fluxcd.io", Self::parents)
            .optional("likewise"),
        Requirement::kubernetes(&[Verb::Get], "helmreleases.helm.toolkit.fluxcd.io", Self::parents)
            .optional("likewise"),
    ];
}

impl Parameters for KubernetesSuspend {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(2));

    fn target(&self) -> String {
        let (kind, qualified_name) = self.object();
        kind.describe(qualified_name) + &self.cluster().context_suffix()
    }

    fn touches(&self) -> Vec<Touch> {
        let (kind, qualified_name) = self.object();
        self.cluster().object(qualified_name).touches(&kind.resource())
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_exactly_one(
            report,
            at,
            &self.candidates().map(|(kind, qualified_name)| (kind.key, qualified_name.is_some())),
        );
        for (kind, qualified_name) in self.candidates() {
            if let Some(qualified_name) = qualified_name {
                check_namespaced_name(report, &at.key(kind.key), "bad_name", kind.kind, qualified_name);
            }
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
