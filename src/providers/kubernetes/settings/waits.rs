//! Parameters of the read-only actions that wait for a condition.

use serde_json::Value;

use super::kinds::plural;
use super::{check_name, check_namespaced_name, check_selector, in_cluster};
use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_at_least_one, validate_exactly_one, validate_file};
use model::{EffectKind, HumanDuration, Touch, UNRESOLVED};

in_cluster! {
    /// `kubernetes.wait` waits until an object has a condition, or a field of it has a value. It changes nothing. If
    /// the object does not exist yet, it waits for it.
    /// <https://kubernetes.io/docs/reference/kubectl/generated/kubectl_wait/>
    ///
    /// Not guaranteed: that the status is current, or that it stays. It is what the object's controller last wrote.
    pub struct KubernetesWait {
        /// Object to wait for: `kind/name`, such as `deployment/api`, `node/n1` or `certificate/shop`.
        pub resource: String,
        /// Namespace of the object, if its kind has namespaces.
        pub namespace: Option<String>,
        /// `apiVersion` of the kind: `cert-manager.io/v1`. Not needed for the kinds of Kubernetes itself.
        pub api_version: Option<String>,
        /// Condition to wait for: `Available` or `Ready=False`. Give either this, or `pointer` and `equals`.
        pub condition: Option<String>,
        /// JSON pointer to the field: `/status/phase`.
        pub pointer: Option<String>,
        /// Value to wait for at `pointer`.
        pub equals: Option<Value>,
    }
}

impl RequiredPermissions for KubernetesWait {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::kubernetes_named(&[Verb::Get], |wait| {
        let (kind, name) = wait.resource.split_once('/').unwrap_or((UNRESOLVED, UNRESOLVED));
        let (cluster, names, labels) = (wait.cluster(), vec![name.to_owned()], None);
        (
            plural(kind, wait.api_version.as_deref()),
            ObjectSelection { cluster, namespace: wait.namespace.clone(), names, labels },
        )
    })];
}

impl Parameters for KubernetesWait {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(30));

    fn target(&self) -> String {
        let prefix = self.namespace.as_ref().map(|namespace| format!("{namespace}/")).unwrap_or_default();
        let (condition, pointer) = (self.condition.as_deref(), self.pointer.as_deref());
        let expectation = condition.or(pointer).unwrap_or_default();
        format!("{prefix}{}{}: {expectation}", self.resource, self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        let parts: Vec<&str> = self.resource.split('/').collect();
        if !matches!(parts[..], [kind, name] if !kind.is_empty() && !name.is_empty()) {
            report.error(
                "bad_resource",
                &at.key("resource"),
                format!("{:?} does not name an object", self.resource),
                "write `kind/name`, for example `deployment/api`",
            );
        }
        validate_exactly_one(
            report,
            at,
            &[("condition", self.condition.is_some()), ("pointer", self.pointer.is_some())],
        );
        if self.pointer.is_some() != self.equals.is_some() {
            report.error("missing_key", at, "`pointer` and `equals` go together", "add the other one");
        }
        if self.pointer.as_ref().is_some_and(|pointer| !pointer.starts_with('/')) {
            report.error("bad_pointer", &at.key("pointer"), "a JSON pointer begins with `/`", "write `/status/phase`");
        }
        if let Some(namespace) = &self.namespace {
            check_name(report, &at.key("namespace"), "namespace", namespace);
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.pods_ready` waits until all pods of a namespace are `Running` and `Ready`, and there are at least
    /// `at_least` of them. It changes nothing. Pods that have succeeded, are being deleted or were evicted do
    /// not count, nor do failed pods of a controller.
    /// <https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/>
    ///
    /// Not guaranteed: that a ready pod serves. A pod on a lost node is reported as ready until Kubernetes notices the
    /// loss.
    pub struct KubernetesPodsReady {
        /// Namespace of the pods.
        pub namespace: String,
        /// Label selector for the pods: `app=api` (default: all pods).
        pub selector: Option<String>,
        /// Minimum number of pods (default: 1).
        pub at_least: Option<u32>,
    }
}

impl RequiredPermissions for KubernetesPodsReady {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::kubernetes(&[Verb::List], "pods", |params| {
        vec![params.cluster().in_namespace(&params.namespace, None)]
    })];
}

impl Parameters for KubernetesPodsReady {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(30));

    fn target(&self) -> String {
        let labels = self.selector.as_ref().map(|selector| format!(" with {selector}")).unwrap_or_default();
        format!("the pods of {}{labels}{}", self.namespace, self.cluster().context_suffix())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_name(report, &at.key("namespace"), "namespace", &self.namespace);
        check_selector(report, &at.key("selector"), self.selector.as_deref());
        validate_at_least_one(report, &at.key("at_least"), self.at_least);
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}

in_cluster! {
    /// `kubernetes.endpoints_ready` waits until a Service has a ready endpoint, or until each Service of a namespace
    /// that selects pods has one. It changes nothing. If there is no such Service, it continues to wait.
    /// <https://kubernetes.io/docs/concepts/services-networking/service/>
    ///
    /// Not guaranteed: that a load balancer or an ingress already sends traffic to these endpoints.
    pub struct KubernetesEndpointsReady {
        /// One Service: `namespace/name`. Give either this or `namespace`.
        pub service: Option<String>,
        /// Namespace whose Services are checked. Give either this or `service`.
        pub namespace: Option<String>,
    }
}

impl KubernetesEndpointsReady {
    fn namespace_objects(&self) -> Vec<ObjectSelection> {
        self.namespace.iter().map(|namespace| self.cluster().in_namespace(namespace, None)).collect()
    }
}

impl RequiredPermissions for KubernetesEndpointsReady {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get], "endpoints", |params: &Self| {
            params.service.iter().map(|service| params.cluster().object(service)).collect()
        })
        .conditional("with `service`"),
        Requirement::kubernetes(&[Verb::List], "endpoints", Self::namespace_objects).conditional("with `namespace`"),
        Requirement::kubernetes(&[Verb::List], "services", Self::namespace_objects).conditional("with `namespace`"),
    ];
}

impl Parameters for KubernetesEndpointsReady {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(30));

    fn target(&self) -> String {
        let cluster = self.cluster().context_suffix();
        match (&self.service, &self.namespace) {
            (Some(service), _) => format!("endpoints of Service {service}{cluster}"),
            (None, namespace) => format!("endpoints of {}{cluster}", namespace.as_deref().unwrap_or_default()),
        }
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_exactly_one(
            report,
            at,
            &[("service", self.service.is_some()), ("namespace", self.namespace.is_some())],
        );
        if let Some(service) = &self.service {
            check_namespaced_name(report, &at.key("service"), "bad_service", "Service", service);
        }
        if let Some(namespace) = &self.namespace {
            check_name(report, &at.key("namespace"), "namespace", namespace);
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
