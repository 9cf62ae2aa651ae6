//! Finds the ECS services and Auto Scaling groups whose size contradicts the role of their region.
//!
//! AWS does not say who has set a size. So the most that an autoscaler may give counts, and not what it has given.

use std::sync::Arc;
use std::time::Instant;

use crate::sdk::action::capacity_mirror::{Scaling, size_when_active};
use crate::sdk::action::count::Count;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::workload::{Activity, Sides, WorkloadCheck, WorkloadRole};
use crate::sdk::readiness::{COMPARED, acceptable_finding};
use model::{Aspect, Finding};

/// What decides the size of a workload, and the most that it may choose.
#[derive(Clone, Copy)]
pub(super) enum Sizer {
    Person { max: i32 },
    Autoscaler { max: i32 },
}

/// The parameters of a step that gives a workload its size in one region.
pub(super) trait Workload: Scaling {
    /// Returns its name, which is the same in each region.
    fn name(&self) -> &str;

    fn count(&self) -> Option<&Count>;

    async fn fetch_sizer(&self, clients: &Arc<Clients>, deadline: Instant) -> Result<Sizer, Failure>;

    /// Returns the command that lets it have this size.
    fn command(&self, size: i32, sizer: Sizer) -> String;
}

async fn fetch_size(workload: &impl Workload, clients: &Arc<Clients>, deadline: Instant) -> Option<i32> {
    workload.wanted_there(&workload.as_source()?, clients, deadline).await.ok()
}

fn finding(workload: &impl Workload, problem: &str, size: i32, sizer: Sizer) -> Option<Finding> {
    let subject = workload.source(&workload.as_source()?);
    let reason = format!("{problem}: `{}`, and have your deploys leave its size alone", workload.command(size, sizer));
    let accept_as = format!("{}:deployed", workload.name());
    Some(acceptable_finding(subject, Aspect::Matches, &accept_as, reason).with_measurement(COMPARED, "its size"))
}

/// Reports a workload that has the size of the other role. It is not set right: its size may be meant.
pub(super) async fn check<W: Workload>(
    Sides { active, standby }: Sides<&W>,
    role: WorkloadRole,
    clients: &Arc<Clients>,
    deadline: Instant,
) -> WorkloadCheck {
    if !role.is_at_rest {
        return WorkloadCheck::default();
    }
    let (own, other) = tokio::join!(fetch_size(active, clients, deadline), fetch_size(standby, clients, deadline));
    let mut check = WorkloadCheck::default();
    if role.is_active_only
        && other.is_some_and(|size| size > 0)
        && let Ok(sizer) = standby.fetch_sizer(clients, deadline).await
    {
        check.findings.extend(finding(standby, "it runs in a standby", 0, sizer));
    }
    let Some(size) = own else { return check };
    let standby_size = other.filter(|_| role.has_moved && !role.is_active_only).unwrap_or(0);
    check.activity = (size > 0).then_some(Activity::Running);
    if size > standby_size {
        return check;
    }
    let expected = match active.count() {
        Some(Count::Fixed(count)) => i32::try_from(*count).ok(),
        _ => size_when_active(active, clients, deadline).await,
    };
    let Some(expected) = expected.filter(|expected| size < *expected) else { return check };
    let Ok(sizer) = active.fetch_sizer(clients, deadline).await else { return check };
    let most = match sizer {
        Sizer::Person { .. } => size,
        Sizer::Autoscaler { max } => max,
    };
    if size == 0 {
        check.activity = Some(if most == 0 { Activity::Stopped } else { Activity::Idle });
    }
    let problem = match most {
        0 => "it is stopped where the service runs",
        most if most <= standby_size && most < expected => "it is set back to the size of a standby",
        _ => return check,
    };
    check.findings.extend(finding(active, problem, expected, sizer));
    check
}
