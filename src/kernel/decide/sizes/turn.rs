//! Decides whether a pending resize may run, and when.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::policy::plan_duration;
use crate::decide::regions::stored::{Direction, last_move};
use crate::decide::sizes::region::{RegionRole, RegionState};
use crate::model::AdjustmentKind::{Disconnect, Grow, Promote, Rejoin, Release, Shrink, Start, Stop};
use crate::model::{Adjustment, MonoTime, Now, PendingResize, ServiceName, Truth};
use crate::plan::longest_ttl;

/// The time after the TTL for open connections to end, and for a provider's health checks to see a switch.
const DRAIN_TIME: Duration = Duration::from_mins(2);
/// The time after the TTL for an autoscaler to see the load. CloudWatch's basic metrics come every five minutes.
const WARM_UP_TIME: Duration = Duration::from_mins(10);
/// The time after the TTL for the last client with the old answer to connect.
const CONNECT_TIME: Duration = Duration::from_secs(2);
/// The wait after the first failure. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);
/// The longest wait for a change that the service needs, and for one that only saves money or looks for stray clients.
const MAX_URGENT_BACKOFF: Duration = Duration::from_mins(5);
const MAX_BACKOFF: Duration = Duration::from_hours(1);

/// Whether a resize may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    Allowed,
    /// A probe has yet to answer.
    Unknown,
    Held,
    /// The region has another role now.
    Obsolete,
}

pub(crate) fn turn(
    inputs: Inputs<'_>,
    now: Now,
    service: &ServiceName,
    sizing: &Adjustment,
    region: &RegionState,
) -> Turn {
    let routed_return = inputs
        .ledger
        .active_run_of(service)
        .filter(|run| sizing.change == Disconnect && run.is_reinstatement() && run.has_routed());
    let return_due = routed_return.map(|run| {
        now.mono_of(run.started)
            + plan_duration(inputs.ledger, &run.plan)
            + longest_ttl(&run.plan, inputs.decider.record_ttl)
    });
    match by_placement(sizing, region) {
        Turn::Obsolete => Turn::Obsolete,
        // A silent router keeps a return from ending, although the name has long been set right.
        Turn::Allowed if return_due.is_some() => {
            if Some(now.mono) < return_due {
                Turn::Unknown
            } else {
                Turn::Allowed
            }
        }
        _ if awaits_run(inputs, service, sizing, region) || awaits_other_resize(inputs, service, sizing) => Turn::Held,
        turn => turn,
    }
}

/// The table of resizes. Capacity is added unless the evidence disagrees, and removed only if it agrees.
#[rustfmt::skip]
fn by_placement(sizing: &Adjustment, region: &RegionState) -> Turn {
    use RegionRole::{Active, Returning, Sharing, Standby};

    let given = |facts: &[Truth]| match facts {
        _ if facts.contains(&Truth::False) => Turn::Held,
        _ if facts.contains(&Truth::Unknown) => Turn::Unknown,
        _ => Turn::Allowed,
    };
    let has_moved = given(&[region.is_routed, region.is_writable]);
    let carries_load = if region.is_service_healthy { has_moved } else { Turn::Held };
    match (sizing.change, region.role) {
        (Grow,    Sharing) if region.up_since.is_none() => Turn::Held,
        (Grow,    Active | Sharing)    => Turn::Allowed,
        (Start,   Active) if region.is_routed == Truth::False => Turn::Held,
        (Start,   Active)              => given(&[region.is_writable]),
        // The active region starts only after this, and may be down until then.
        (Stop,    Standby | Returning) if region.is_idle_behind_silent_router => given(&[region.is_writable]),
        (Stop,    Standby | Returning) => has_moved,
        (Shrink,  Returning)           => Turn::Held,
        (Shrink,  Standby | Sharing)   => carries_load,
        (Release, Active | Sharing)    => carries_load,
        (Promote, Active)              => given(&[region.is_writable]),
        (Rejoin,  Standby | Returning) => has_moved,
        (Disconnect, Standby | Returning) if !region.refuses_writes || region.is_routed == Truth::False => Turn::Held,
        // Its clients cannot write where they are, so a silent router is no reason to wait.
        (Disconnect, Standby | Returning) => given(&[region.is_writable]),
        _ => Turn::Obsolete,
    }
}

/// True if the service's own run is about to change the placement, or makes this change itself.
fn awaits_run(inputs: Inputs<'_>, service: &ServiceName, sizing: &Adjustment, region: &RegionState) -> bool {
    let Some(run) = inputs.ledger.active_run_of(service) else { return false };
    let steps = run.sizing_steps(sizing);
    let has_failed = steps.iter().any(|step| run.steps[*step].is_finished() && !run.is_done(*step));
    let is_moving = !run.is_reprotect() && !run.has_moved_roles;
    // A rejoin may restart the former primary. Clients that are seen to fail do not wait for that.
    let is_in_the_way = sizing.change == Disconnect
        && run.is_reprotect()
        && run.scenario == inputs.settings.scenarios[region.scenario].name
        && !run.is_failing()
        && region.is_service_healthy;
    is_moving || is_in_the_way || (!steps.is_empty() && !has_failed)
}

fn awaits_other_resize(inputs: Inputs<'_>, service: &ServiceName, sizing: &Adjustment) -> bool {
    inputs.ledger.resizes.get(service).into_iter().flatten().any(|other| match (sizing.change, other.sizing.change) {
        // The old region may never answer, so it gets one attempt.
        (Start, Stop) => other.failed_at.is_none(),
        (Shrink, Grow) | (Rejoin, Promote) => true,
        (Release, Grow | Start | Shrink) => other.sizing.region == sizing.region,
        _ => false,
    })
}

/// True if the region has come up since the last attempt failed.
pub(crate) fn has_returned_since_failure(now: Now, resize: &PendingResize, region: &RegionState) -> bool {
    resize.failed_at.is_some_and(|failed| region.up_since > Some(now.mono_of(failed)))
}

/// Returns the time at which an allowed resize starts.
pub(crate) fn due_at(inputs: Inputs<'_>, now: Now, resize: &PendingResize, region: &RegionState) -> MonoTime {
    let change = resize.sizing.change;
    let retry_at = match resize.failed_at {
        Some(failed) if resize.failures > 0 => {
            let longest =
                if change.only_saves_money() || change == Disconnect { MAX_BACKOFF } else { MAX_URGENT_BACKOFF };
            now.mono_of(failed) + (FIRST_BACKOFF * (1 << (resize.failures - 1).min(10))).min(longest)
        }
        _ => MonoTime::ZERO,
    };
    let margin = match change {
        Shrink => DRAIN_TIME,
        Release => WARM_UP_TIME,
        Disconnect | Rejoin => CONNECT_TIME,
        Grow | Start | Stop | Promote => return retry_at,
    };
    // This plan routes to the region, so it has the TTL of the region's record.
    let plan = inputs.settings.scenarios[region.scenario].plan.as_ref();
    let mut ttl = plan.map(|plan| inputs.decider.declared_ttl(plan));
    if change == Shrink {
        let direction = Direction::at(inputs.settings, region.scenario);
        ttl = ttl.max(direction.and_then(|direction| last_move(inputs, direction)?.replaced_ttl()));
    }
    // The cool-down is the time that the owner gives a move to settle.
    let wait = ttl.unwrap_or_default() + margin.min(inputs.settings.cool_down.get());
    let waited = resize.routed_since.map(|since| now.wall.since(since)).unwrap_or_default();
    retry_at.max(now.mono + wait.saturating_sub(waited))
}
