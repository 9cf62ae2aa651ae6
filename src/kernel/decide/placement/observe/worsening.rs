//! Notices that an outage has become another one: a part that worked when people were told about it has failed since.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::fault::outage_start;
use crate::decide::regions::stored::{Direction, open_incident};
use crate::detect::detector::Detector;
use crate::journal::queries::has_active_run;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Health, Hold, Now, PolicyDecision, ProbeName, RunResult};

/// A move that has interrupted nothing after this time is held up, as by a router that does not answer.
const MAX_PREPARATION: Duration = Duration::from_secs(10);

/// True if the incident's failover was denied or aborted, so that no run starts for it by itself.
pub(super) fn is_refused(ledger: &Ledger, incident: &Incident) -> bool {
    let is_denied = incident.answered.as_ref().is_some_and(|answer| !answer.approved);
    let mut runs = ledger.runs_of(&incident.id);
    let is_aborted = runs.any(|run| run.counts() && matches!(run.ended, Some((RunResult::Aborted, _))));
    (is_denied || is_aborted) && !has_active_run(ledger, incident)
}

/// True if people have been told about the incident, and nothing more happens without them.
fn awaits_person(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, incident: &Incident) -> bool {
    // A run that advances may stop a part itself. One that has long been preparing has stopped nothing, and customers
    // may have been served until this part failed.
    if let Some(run) = inputs.ledger.active_run_of(direction.service()).filter(|run| !run.is_reprotect()) {
        let age = now.wall.since(run.started);
        let is_held_up = run.counts() && run.interrupted_at().is_none() && age > MAX_PREPARATION;
        return run.is_parked() || run.paused.is_some() || is_held_up || age > run.rto.get();
    }
    is_refused(inputs.ledger, incident)
        || incident.is_asked_despite_restraint()
        || match &incident.policy_decision {
            Some(PolicyDecision::Hold(
                Hold::AlreadyRun { .. } | Hold::LowerLayersFirst { .. } | Hold::StartupGrace { .. },
            )) => true,
            Some(PolicyDecision::Hold(Hold::RunActive { run })) => {
                inputs.ledger.runs.get(run).is_some_and(RunLedger::is_reprotect_by_operator)
            }
            Some(PolicyDecision::Hold(reason)) => reason.pages(),
            Some(PolicyDecision::AskApproval { .. } | PolicyDecision::Alert) => true,
            Some(PolicyDecision::Act) | None => false,
        }
}

/// Keeps the list of the parts that have been seen working during the outage. `directions` are the service's active
/// directions.
pub(crate) fn track_working_parts(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let (Some(first), inputs) = (directions.first(), cx.inputs()) else { return };
    let parts = open_incident(inputs, directions).map(|(owner, incident)| {
        let began = outage_start(inputs, now, incident);
        let is_working = |probe: &ProbeName| {
            let is_up =
                |part: &Detector| part.health() == Some(Health::Up) && !part.in_doubt() && part.last_up > Some(began);
            // Other vantages may outvote this one, and the part would then fail anew at each evaluation.
            (inputs.monitor.detector(probe).is_some_and(is_up) && !is_down(inputs, now, probe))
                || is_still_there(inputs, now, directions, probe)
        };
        let was_down = |probe: &ProbeName| incident.extent.as_ref().is_none_or(|extent| extent.down.contains(probe));
        let mut parts = owner.scenario.when.down_probes();
        match &inputs.decider.state(first.index).working_parts {
            _ if !awaits_person(inputs, now, owner, incident) => parts.retain(is_working),
            // An earlier process has told people.
            None => parts.retain(|probe| !was_down(probe)),
            // Each relapse of a flapping part would page.
            Some(known) if inputs.notifier.scenario(owner.index).is_flapping => {
                parts.retain(|probe| known.contains(probe) || (is_working(probe) && !was_down(probe)));
            }
            Some(known) => parts.retain(|probe| known.contains(probe) || is_working(probe)),
        }
        parts
    });
    if cx.decider.state(first.index).working_parts != parts {
        cx.decider.state_mut(first.index).working_parts = parts;
        cx.decider.invalidate_member(first.service());
    }
}

/// Returns those of the listed parts that are down now.
pub(crate) fn new_faults(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Vec<ProbeName> {
    if is_caused(Harm::AnswerNeverLapses) {
        return Vec::new();
    }
    let known = directions.first().and_then(|first| inputs.decider.state(first.index).working_parts.as_ref());
    let has_failed =
        |probe: &&ProbeName| is_down(inputs, now, probe) && !is_still_there(inputs, now, directions, probe);
    known.into_iter().flatten().filter(has_failed).cloned().collect()
}

/// True if a service has no database, and its only health check has failed throughout the outage but answers. Only its
/// silence will show the loss of the region.
fn is_still_there(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>], probe: &ProbeName) -> bool {
    open_incident(inputs, directions).zip(inputs.monitor.detector(probe)).is_some_and(|((owner, incident), part)| {
        owner.scenario.replication.is_empty()
            && part.fails_with_answer()
            && owner.scenario.when.down_probes().len() == 1
            && inputs.decider.state(owner.index).downtime.last_recovery() <= Some(now.mono_of(incident.opened))
    })
}

/// Returns those of the listed parts whose state has become unknown, as when a provider's API is lost with its region.
pub(crate) fn unobserved_parts(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Vec<ProbeName> {
    let is_unknown = |probe: &&ProbeName| {
        let verdict = inputs.monitor.index_of(probe).map(|at| inputs.monitor.verdict(at, now.mono).health());
        verdict == Some(Health::Unknown) && inputs.monitor.detector(probe).and_then(Detector::health) == verdict
    };
    let known = directions.first().and_then(|first| inputs.decider.state(first.index).working_parts.as_ref());
    known.into_iter().flatten().filter(is_unknown).cloned().collect()
}

fn is_down(inputs: Inputs<'_>, now: Now, probe: &ProbeName) -> bool {
    inputs.monitor.index_of(probe).is_some_and(|at| inputs.monitor.verdict(at, now.mono).health() == Health::Down)
}
