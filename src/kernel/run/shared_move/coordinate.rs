//! Keeps the runs of a shared database in step: the lead fences only when the others are ready, and all give up
//! together.

use std::collections::BTreeSet;

use crate::decide::regions::shared::lead_of;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{AbortCause, JournalEntry, Now, RunId, StepEnd};
use crate::notify::context::Emitter;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::state::driver::Driver;
use crate::run::steps::end::end_step;

/// What the runs of shared databases wait for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Barriers {
    /// The steps of leads for which another service is still preparing.
    unprepared: BTreeSet<(RunId, StepIndex)>,
    /// The accompanying runs whose lead has not passed its precheck.
    unconfirmed: BTreeSet<RunId>,
}

impl Barriers {
    pub(crate) fn new(ledger: &Ledger, drivers: &[Driver]) -> Self {
        let mut barriers = Self::default();
        let prechecking: BTreeSet<&RunId> =
            drivers.iter().filter(|driver| !driver.precheck.is_open()).map(|driver| &driver.run).collect();
        for driver in drivers.iter().filter(|driver| !driver.delegated.is_empty() && ledger.is_active(&driver.run)) {
            let run = &ledger.runs[&driver.run];
            if driver.delegated.iter().any(|shared| prechecking.contains(&shared.with.0)) {
                barriers.unconfirmed.insert(run.id.clone());
            }
            if can_advance(ledger, driver, run) {
                let unready = driver.delegated.iter().filter(|shared| !run.is_step_ready(shared.step));
                barriers.unprepared.extend(unready.map(|shared| shared.with.clone()));
            }
        }
        barriers
    }

    pub(crate) fn holds(&self, run: &RunId, step: StepIndex) -> bool {
        self.unconfirmed.contains(run) || self.unprepared.contains(&(run.clone(), step))
    }
}

/// True if the run has a step that waits for no other run. Otherwise it and its lead would wait for each other.
fn can_advance(ledger: &Ledger, driver: &Driver, run: &RunLedger) -> bool {
    let is_free = |step: StepIndex| {
        !run.steps[step].is_finished() && run.is_step_ready(step) && driver.waits_for(ledger, step).is_none()
    };
    run.abort.is_none() && run.step_indexes().any(is_free)
}

/// Ends a step with the result that the lead had. Returns false if it has none yet.
pub(crate) fn take_result(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let Some((lead, step)) = driver.delegate_of(index) else { return false };
    let Some(lead) = cx.journal.ledger().runs.get(lead).filter(|lead| lead.abort.is_none()) else { return false };
    let end = match lead.steps[*step].state.clone() {
        StepState::Ended(StepEnd::Done { evidence, outputs, .. }) => {
            StepEnd::Done { evidence: format!("by run {}: {evidence}", lead.id), already: true, outputs }
        }
        StepState::Ended(end) => end,
        _ => return false,
    };
    end_step(cx, now, driver, index, end);
    true
}

/// Aborts an accompanying run whose lead is aborted, and a switchover that one of the services cannot accompany.
/// Returns true if it aborted a run.
pub(crate) fn abort_together(cx: &mut RunContext<'_>, now: Now, id: &RunId) -> bool {
    let run = cx.journal.run(id);
    let Some(lead) = lead_of(cx.journal.ledger(), run) else { return false };
    let is_reversible =
        lead.is_switchover() && !lead.may_have_promoted() && !lead.past_no_return() && lead.ended.is_none();
    let (aborted, affected) = match (&lead.abort, &run.abort) {
        (Some(_), None) if !run.has_routed() => (lead, run),
        (None, Some(_)) if is_reversible => (run, lead),
        _ => return false,
    };
    let is_open = |step: &StepIndex| !affected.steps[*step].is_finished();
    let Some(step) = affected.step_indexes().filter(is_open).last() else { return false };
    let reason = format!("run {} of {}, which shares the database, was aborted", aborted.id, aborted.service);
    let cause = if aborted.is_superseded() {
        AbortCause::Superseded { reason }
    } else if aborted.is_aborted_by_failure() {
        affected.given_up_at(step, reason)
    } else {
        AbortCause::SharedMoveAborted { reason }
    };
    let is_urgent = aborted.is_superseded() && aborted.is_abandoned();
    let run = affected.id.clone();
    if !affected.past_no_return() && !is_urgent && (affected.has_changes() || aborted.counts()) {
        cx.commit(now, JournalEntry::RunAborting { run, cause, compensate: true })
    } else {
        abandon(cx, now, &run, cause)
    }
}
