//! Finds the deploy tool that owns a field.
//! <https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>

use kube::ResourceExt as _;
use kube::api::DynamicObject;

use crate::kubernetes::api::object::ObjectRef;
use crate::sdk::readiness::{NOT_PROVED, OUTLASTS_DEPLOY, SERVICE_RULE};
use model::{Aspect, Finding};

/// A tool that writes what Git says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tool {
    Kubectl,
    /// Up to version 3, Helm also owns the defaults of what it has created, so the field may not be in the chart.
    Helm {
        is_in_chart: bool,
    },
    ArgoCd,
    Flux,
}

impl Tool {
    /// Returns the tool that owns a field of `spec`. An autoscaler is none, and neither is `kubectl scale`.
    pub(super) fn owning(object: &DynamicObject, field: &str) -> Option<Self> {
        object.managed_fields().iter().find_map(|entry| {
            entry.fields_v1.as_ref()?.0["f:spec"].get(format!("f:{field}"))?;
            let is_applied = entry.operation.as_deref() == Some("Apply");
            match entry.manager.as_deref()? {
                "kubectl-client-side-apply" => Some(Self::Kubectl),
                "kubectl" if is_applied => Some(Self::Kubectl),
                "helm" => Some(Self::Helm { is_in_chart: is_applied }),
                "helm-controller" | "kustomize-controller" => Some(Self::Flux),
                manager => manager.starts_with("argocd").then_some(Self::ArgoCd),
            }
        })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Kubectl => "kubectl apply",
            Self::Helm { .. } => "Helm",
            Self::ArgoCd => "Argo CD",
            Self::Flux => "Flux",
        }
    }
}

/// True if KEDA has set the replicas. Unlike a HorizontalPodAutoscaler, it scales an idle workload to zero.
pub(super) fn is_scaled_by_keda(object: &DynamicObject) -> bool {
    object.managed_fields().iter().any(|entry| entry.manager.as_deref().is_some_and(|name| name.starts_with("keda")))
}

/// Says that the next deploy would set a field back, of an object that no controller reconciles.
pub(super) fn check_next_deploy(object: &DynamicObject, fields: &[&str]) -> Option<Finding> {
    let (tool, field) = fields.iter().find_map(|field| Some((Tool::owning(object, field)?, field)))?;
    let finding = Finding::ready(format!("deploys of {}", ObjectRef::from_object(object)), Aspect::Serves);
    let (name, text) = match tool {
        Tool::Helm { is_in_chart: true } => {
            (NOT_PROVED, format!("Helm would fail to upgrade it after a move: take `spec.{field}` out of the chart"))
        }
        _ => ("remark", format!("{} may undo a move: keep `spec.{field}` out of the manifest", tool.name())),
    };
    Some(finding.with_measurement(name, text).with(SERVICE_RULE, OUTLASTS_DEPLOY))
}
