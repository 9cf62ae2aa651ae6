//! Says of a service that is down where, since when, and what is being done.

use crate::model::response::hold_wording::describe_hold;
use crate::model::time_format::{format_clock, format_deadline, format_whole_seconds};
use crate::model::{Decision, WallTime};
use crate::report::run_schedule::Suspension;
use crate::report::service_status::{Activity, ServiceStatus};
use crate::report::view::{RunView, StepView};

/// Returns one sentence, unless the customers of the service are served.
#[doc(hidden)]
pub fn describe_outage(service: &ServiceStatus<'_>, now: WallTime) -> Option<String> {
    let outage = service.outage?;
    let (since, length) = (format_clock(now, outage.since), format_whole_seconds(now.since(outage.since)));
    let (name, place) = (service.name, outage.region.map(|region| format!(" in {region}")).unwrap_or_default());
    Some(format!("{name} is DOWN{place} since {since} ({length}): {}", describe_activity(service, now)))
}

/// Says why a step holds a move up.
#[doc(hidden)]
pub fn describe_holdup(step: &StepView, now: WallTime) -> String {
    let length = format_whole_seconds(now.since(step.started.unwrap_or(now)));
    let reason = step.reason_for_holdup().unwrap_or_default();
    let separator = if reason.is_empty() { "" } else { ": " };
    format!("step {} has not succeeded in {length}{separator}{reason}", step.name)
}

/// Says why a move starts no step, as the predicate of a sentence.
#[doc(hidden)]
pub fn describe_suspension(run: &RunView, suspension: Suspension) -> String {
    match suspension {
        Suspension::RunPaused => format!("is paused: `failoverd resume --run {}`", run.id),
        Suspension::DaemonPaused => "is paused: `failoverd resume`".to_owned(),
        Suspension::StateInDoubt => "waits while the daemon's state is in doubt: `failoverd status`".to_owned(),
    }
}

/// Names the move of a service that is down.
#[doc(hidden)]
pub fn kind_of_move(service: &ServiceStatus<'_>) -> &'static str {
    let is_planned = service.scenario.incident.is_none() && service.activity.run().is_some_and(|run| run.planned);
    if is_planned { "switchover" } else { "failover" }
}

fn describe_activity(service: &ServiceStatus<'_>, now: WallTime) -> String {
    if let Some(conflict) = service.conflict_of_outage() {
        return conflict.to_owned();
    }
    let target = service.destination().or(service.scenario.fails_over_to.as_ref().map(|region| region.as_str()));
    let kind = kind_of_move(service);
    let failover = target.map_or_else(|| format!("the {kind}"), |region| format!("the {kind} to {region}"));
    match (service.activity, &service.scenario.decision) {
        (Activity::Running(run), _) if service.is_reprotect(run) => {
            format!("{failover} waits for a reprotect: `failoverd runs {}`", run.id)
        }
        (Activity::Moving(run) | Activity::Running(run), _) => format!("{failover} is running as {}", run.id),
        (Activity::HeldUp(_, step), _) => format!("{failover} is held up: {}", describe_holdup(step, now)),
        (Activity::Suspended(run, suspension), _) => format!("{failover} {}", describe_suspension(run, suspension)),
        (Activity::Stopped(run), _) => format!("{failover} waits for an operator: `failoverd runs {}`", run.id),
        (_, Some(Decision::AskApproval { until })) => {
            format!("{failover} waits for an approval until {}", format_deadline(now, *until))
        }
        (_, Some(Decision::Hold(reason))) => {
            format!("{failover} is {}: {}", reason.label(), describe_hold(reason, now))
        }
        (_, Some(Decision::Alert)) => "in mode alert-only, nothing is done".to_owned(),
        (_, Some(Decision::Act) | None) => format!("{failover} has not started yet"),
    }
}
