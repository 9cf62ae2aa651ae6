//! Compares the workloads that two steps scale in two regions.

use std::sync::Arc;
use std::time::Instant;

use crate::ActionConfig;
use crate::kubernetes::KubernetesAction;
use crate::kubernetes::gitops::deploys::{Side, check_last_deploy};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::description::{Comparison, Description, Harm};
use model::{ActionSpec, Aspect, Finding};

/// Returns no findings for a kind of workload that does not show its release.
#[doc(hidden)]
pub async fn compare_workloads(
    subject: &str,
    (active, standby): (&ActionSpec, &ActionSpec),
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    let (Some(own), Some(other)) =
        tokio::join!(describe(active, clients, deadline), describe(standby, clients, deadline))
    else {
        return Vec::new();
    };
    Comparison { subject, aspect: Aspect::Matches, harm_of: |_| Some(Harm::RELEASE) }.findings(own, other)
}

/// Reports a workload whose move a deploy has undone. Each side is a step that grows it, with the region of that step.
#[doc(hidden)]
pub async fn check_deploys(
    sides: [(&ActionSpec, &str); 2],
    is_active_only: bool,
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    let [Ok(ActionConfig::Kubernetes(active)), Ok(ActionConfig::Kubernetes(standby))] =
        sides.map(|(spec, _)| ActionConfig::from_spec(spec))
    else {
        return Vec::new();
    };
    let clients = Arc::new(clients.acting_as(sides[0].0.role.as_deref()));
    let sides = (Side { region: sides[0].1, action: &active }, Side { region: sides[1].1, action: &standby });
    check_last_deploy(sides, is_active_only, &clients, deadline).await
}

async fn describe(spec: &ActionSpec, clients: &Clients, deadline: Instant) -> Option<Result<Description, Failure>> {
    let clients = Arc::new(clients.acting_as(spec.role.as_deref()));
    match ActionConfig::from_spec(spec).ok()? {
        ActionConfig::Kubernetes(KubernetesAction::Scale(params)) => {
            Some(crate::kubernetes::scaling::description::describe(&params, &clients, deadline).await)
        }
        #[cfg(feature = "ecs")]
        ActionConfig::Ecs(crate::aws::ecs::EcsAction::UpdateService(params)) => {
            Some(crate::aws::ecs::description::describe(&params, &clients, deadline).await)
        }
        _ => None,
    }
}
