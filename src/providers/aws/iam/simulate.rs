//! Checks permissions with the IAM policy simulator. The policies of the daemon's role or user are evaluated for each
//! permission that a step requires, on each resource.
//!
//! The simulator covers identity policies, permissions boundaries and the organization's service control policies, but
//! knows only the context and the resource policies that it is given. So a denial refuses a planned move, and never
//! holds a failover. <https://docs.aws.amazon.com/IAM/latest/APIReference/API_SimulatePrincipalPolicy.html>

use std::time::Instant;

use super::settings::CONTROL_PLANE_REGION;
#[cfg(feature = "iam")]
use super::simulator::simulate;
use crate::AwsPermission;
use crate::sdk::clients::{Clients, FailureKind};
use model::{ActionSpec, Aspect, Finding};

/// Simulates every AWS permission that a step requires. Returns no findings if it requires none.
pub async fn check_permissions(
    spec: &ActionSpec,
    needs: Vec<AwsPermission>,
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    let region = spec.region.as_ref().map_or(CONTROL_PLANE_REGION, |region| region.as_str());
    check_in_region(region, needs, &clients.acting_as(spec.role.as_deref()), deadline).await
}

/// Simulates the permissions for the identity of `clients`.
pub(crate) async fn check_in_region(
    region: &str,
    mut needs: Vec<AwsPermission>,
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    needs.retain(|need| !need.dispensable);
    if needs.is_empty() {
        return Vec::new();
    }
    match simulate(&needs, region, clients, deadline).await {
        Ok(findings) => findings,
        Err(failure) if failure.kind == FailureKind::Denied && failure.reason.contains("SimulatePrincipalPolicy") => {
            let reason =
                format!("{}; grant it to failoverd's role, or set readiness.iam_simulation = false", failure.reason);
            vec![Finding::unknown("IAM", Aspect::Permitted, reason)]
        }
        Err(failure) if failure.kind == FailureKind::Denied => {
            vec![Finding::not_ready("credentials", Aspect::Permitted, failure.reason)]
        }
        Err(failure) => vec![Finding::unknown("IAM", Aspect::Permitted, failure.reason)],
    }
}

#[cfg(not(feature = "iam"))]
async fn simulate(
    _: &[AwsPermission],
    _: &str,
    _: &Clients,
    _: Instant,
) -> Result<Vec<Finding>, crate::sdk::clients::Failure> {
    Err(crate::sdk::clients::Failure::refused(crate::sdk::features::MissingFeature("iam").to_string()))
}
