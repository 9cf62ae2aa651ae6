//! Gives up a move that the facts have overtaken.

use std::time::Duration;

use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::target_guards;
use crate::decide::placement::state::Database;
use crate::decide::policy::{effective_mode, time_to_decide};
use crate::decide::regions::fault::MIN_SWITCHOVER_TIME;
use crate::decide::regions::observed::Observed;
use crate::decide::regions::shared::lead_of;
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::StepIndex;
use crate::model::{AbortCause, EffectKind, Health, JournalEntry, Mode, Now, Purpose, Truth};
use crate::notify::context::Emitter;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;

/// Minimum time that a fence gets although its server has stopped answering, which may be the fence's own effect.
const MIN_FENCE_TIME: Duration = Duration::from_secs(10);

/// Aborts the direction's switchover before its promotion, if the database is lost too or the RTO leaves no more time.
pub(crate) fn give_up_switchover(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let Some(run) = direction.active_run(cx.journal.ledger()).filter(|run| run.is_outage_switchover()) else { return };
    let observed = Observed::new(cx.inputs(), now, direction);
    let is_reversible = !run.may_have_promoted() && !run.past_no_return() && observed.target() != Database::Writable;
    if !is_reversible || run.abort.is_some() || cx.is_suspended(&run.id) || lead_of(cx.journal.ledger(), run).is_some()
    {
        return;
    }
    let is_lost = observed.sources().any(|source| matches!(source.health(), Some(Health::Down | Health::Unknown)));
    let is_hopeless = is_lost && (!run.has_begun_move() || has_overdue_fence(cx, now, run));
    let reason = if is_hopeless {
        format!("the database in {} is lost too", direction.pair.from)
    } else if is_out_of_time(cx, now, direction, run) {
        "only a failover can still meet the RTO".to_owned()
    } else {
        return;
    };
    let Some(step) = run.step_indexes().filter(|step| is_open(run, *step)).last() else { return };
    // A fence is lifted, in case the failover is blocked. Growth alone stays, because the failover needs it.
    let (cause, compensate) = (run.given_up_at(step, reason), run.has_begun_move());
    nothing_depends_on(cx.commit(now, JournalEntry::RunAborting { run: run.id.clone(), cause, compensate }));
}

/// Ends the direction's move after its promotion, because the old side serves again and has too many writes to leave
/// behind.
pub(crate) fn give_up_promoted_target(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let Some(run) = direction.active_move(cx.journal.ledger()).filter(|run| !cx.is_suspended(&run.id)) else { return };
    let (from, to) = (&direction.pair.from, &direction.pair.to);
    let reason = format!(
        "{from} serves again, still has the traffic, and has more new writes than may be lost; {to} is given up"
    );
    nothing_depends_on(abandon(cx, now, &run.id.clone(), AbortCause::GaveWay { reason }));
}

/// Ends the direction's move because it cannot finish. It does not count, so the next move starts at once.
pub(crate) fn supersede(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let Some(run) = direction.active_move(cx.journal.ledger()).filter(|run| !cx.is_suspended(&run.id)) else { return };
    if effective_mode(cx.settings, cx.journal.ledger(), direction.scenario) == Mode::AlertOnly {
        return;
    }
    let (observed, from, to) = (Observed::new(cx.inputs(), now, direction), &direction.pair.from, &direction.pair.to);
    let is_lost = observed.target() == Database::Down;
    let is_back = observed.source().can_serve() && cx.monitor.truth(&direction.scenario.when, now.mono) == Truth::False;
    let reason = match (is_lost, is_back) {
        (true, _) => format!("its target {to} is lost"),
        (false, true) => format!("{from} serves again"),
        (false, false) => format!("the move to {to} cannot finish"),
    };
    let (id, cause) = (run.id.clone(), AbortCause::Superseded { reason });
    // Undoing a step in a lost region takes minutes, which only a service that serves can afford. A switchover
    // undoes its fence first.
    let will_serve = is_back || (run.is_planned() && observed.source().answers());
    if will_serve && !run.past_no_return() && !run.may_have_promoted() {
        nothing_depends_on(cx.commit(now, JournalEntry::RunAborting { run: id, cause, compensate: true }));
    } else {
        nothing_depends_on(abandon(cx, now, &id, cause));
    }
}

fn is_open(run: &RunLedger, step: StepIndex) -> bool {
    run.is_step_ready(step) && !run.steps[step].is_finished()
}

/// True if a fence has taken twice its estimate.
fn has_overdue_fence(cx: &RunContext<'_>, now: Now, run: &RunLedger) -> bool {
    let Some(driver) = cx.runs.driver(&run.id) else { return false };
    run.steps_with(EffectKind::Fence).filter(|step| is_open(run, *step)).any(|step| {
        let allowed = run.plan.steps[step].estimate.get().saturating_mul(2).max(MIN_FENCE_TIME);
        driver.steps[step].started.is_some_and(|started| now.mono >= started + allowed)
    })
}

/// True at the last moment for a failover that would start by itself. One that needs a new approval would be later
/// than this run.
fn is_out_of_time(cx: &RunContext<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    let (inputs, scenario) = (cx.inputs(), direction.scenario);
    let Some(incident) = inputs.ledger.open_incident(&scenario.name) else { return false };
    let is_unblocked = || {
        let guards = target_guards(GuardContext { inputs, now, scenario, incident: None }, false);
        guards.iter().all(|guard| guard.hold_reason.is_none())
    };
    run.purpose == Purpose::Automatic
        && inputs.times.since_start(&run.id, now.mono) >= Some(MIN_SWITCHOVER_TIME)
        && time_to_decide(inputs, now, scenario, incident).is_zero()
        && is_unblocked()
}
