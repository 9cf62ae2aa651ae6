//! Records what a run did to the roles of its service, and reports the end of a fence, a reprotect or a switchover.

use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::context::Inputs;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fences::{has_fenced_source, is_source_cut_off};
use crate::decide::placement::observe::identity::target_identities;
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::placement::observe::standby::{MAX_ATTEMPTS, may_be_erased, may_reprotect};
use crate::decide::placement::service_state::Database;
use crate::decide::policy::{plan_duration, time_to_decide};
use crate::decide::regions::saved_writes::{SavedWrites, follow_ups, page_about_leftovers, report_saved_writes};
use crate::decide::regions::stored::{
    Direction, active_directions, is_standby_run, open_incident, roles_after_move, store_abandoned, store_pending,
    store_roles,
};
use crate::decide::sizes::differences::{compare_after_move, compare_probed};
use crate::event::EngineEffect;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::response::service_roles::PendingRegion;
use crate::model::{AdjustmentKind, EffectKind, Importance, JournalEntry, Now, RunId, RunResult, Settings, Truth};
use crate::notify::context::Emitter;
use crate::plan::longest_ttl;
use crate::wording::{Headline, ServiceFact};

/// The time in which probes with the default settings find that an application has recovered.
const TIME_TO_SHOW_RECOVERY: Duration = Duration::from_secs(5);

/// Returns the direction that a run belongs to.
fn direction_of<'a>(settings: &'a Settings, inputs: Inputs<'_>, run: &RunLedger) -> Option<Direction<'a>> {
    if run.is_drill() { None } else { Direction::named(settings, inputs, &run.scenario) }
}

/// Makes the target of a move the active region, once the run has recovered the service there.
pub(crate) fn activate_target(cx: &mut DecideContext<'_>, now: Now, id: &RunId) {
    let (inputs, run) = (cx.inputs(), cx.journal.run(id));
    if run.has_moved_roles || !run.is_recovered() {
        return;
    }
    let Some(direction) = direction_of(cx.settings, inputs, run).filter(|direction| direction.is_active(inputs.ledger))
    else {
        return;
    };
    let is_own_plan = run.is_switchover() || direction.scenario.plan.as_ref() == Some(&run.plan.name);
    if !is_standby_run(inputs, run) && (is_own_plan || run.moves()) {
        // A move of ours has also given up what a third region had taken as a primary.
        let mut others = active_directions(cx.settings, inputs, direction.service());
        others.retain(|other| evidence(inputs, now, *other).was_target_primary);
        let former_primaries: Vec<_> = others.iter().map(|other| &other.pair.to).collect();
        let mut roles = roles_after_move(inputs, now, direction, Some(run), &former_primaries);
        roles.identities = target_identities(inputs, now, direction);
        let plan = if is_own_plan { Some(run.plan.name.clone()) } else { direction.pair.switchover.clone() };
        compare_after_move(cx, now, direction, plan.as_ref());
        nothing_depends_on(store_roles(cx, now, direction.service(), roles));
        // A move that was given up may have left pools there.
        for left in active_directions(cx.settings, cx.inputs(), direction.service()) {
            if left.pair.to != direction.pair.from && former_primaries.contains(&&left.pair.to) {
                let disconnect = AdjustmentKind::Disconnect.in_region(&left.pair.to);
                compare_probed(cx, now, left, &disconnect);
            }
        }
    }
}

/// Records the results of a run that is about to end, and requests new observations of what it changed.
pub(crate) fn record_results(cx: &mut DecideContext<'_>, now: Now, id: &RunId, result: RunResult) {
    let run = cx.journal.run(id);
    let Some(direction) = direction_of(cx.settings, cx.inputs(), run) else { return };
    let probes = direction.scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
    cx.effects.extend(probes.cloned().map(EngineEffect::ProbeNow));
    let ledger = cx.journal.ledger();
    if run.is_reinstatement() {
        cx.effects.extend(cx.decider.parts().probes_of(direction.service()).cloned().map(EngineEffect::ProbeNow));
        if result == RunResult::Done {
            // An operator's choice gets the time to show, however late it is.
            let has_database_name =
                cx.decider.parts().of(direction.service()).names.iter().any(|name| name.is_of_database);
            let ttl = (has_database_name && run.has_routed() && !run.is_own_reinstatement())
                .then(|| longest_ttl(&run.plan, cx.decider.record_ttl));
            match ttl {
                Some(ttl) => delay_failover(cx, now, direction, ttl + direction.scenario.confirm_for.get()),
                None => await_application(cx, now, direction, Duration::ZERO),
            }
        }
        return;
    }
    if result == RunResult::Aborted && direction.is_active(ledger) && !is_standby_run(cx.inputs(), run) {
        return record_given_up_move(cx, now, direction, id);
    }
    let Some(pending) = direction.pending(ledger).cloned() else { return };
    if !run.is_reprotect() {
        // Under Sentinel the fence saves the writes, because no reprotect may follow in time.
        if is_standby_run(cx.inputs(), run) && !run.is_resize() && may_be_erased(cx.inputs(), now, direction, &pending)
        {
            let saved = SavedWrites::from_run(direction, run);
            report_saved_writes(cx, now, direction, id, saved.as_ref(), true);
        }
        return;
    }
    let incident = pending.failover.as_ref().and_then(|failover| ledger.runs.get(failover)?.incident.clone());
    let follow_ups = follow_ups(run);
    let saved = SavedWrites::from_run(direction, run);
    let is_only_chance =
        result == RunResult::Done && pending.fences == 0 && may_be_erased(cx.inputs(), now, direction, &pending);
    report_saved_writes(cx, now, direction, id, saved.as_ref(), is_only_chance);
    if let Some((saved, incident)) = saved.zip(incident) {
        let summary = saved.report.of_run(id);
        nothing_depends_on(cx.commit(now, JournalEntry::StrandedWritesChecked { incident, summary }));
    }
    for follow_up in follow_ups {
        page_about_leftovers(cx, now, direction, id, &ServiceFact::FollowUp { run: id, text: &follow_up });
    }
    if result == RunResult::Done {
        nothing_depends_on(store_pending(cx, now, direction, Some(PendingRegion { needs_run: false, ..pending })));
    }
}

/// Records what a move that did not finish has left in both regions.
fn record_given_up_move(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, id: &RunId) {
    let (inputs, run) = (cx.inputs(), cx.journal.run(id));
    if arrived_member(inputs, now, direction).is_some() {
        return;
    }
    let has_source = matches!(evidence(inputs, now, direction).source, Database::Writable | Database::Fenced)
        || is_source_cut_off(inputs, now, &[direction]);
    let has_fenced = has_fenced_source(inputs, now, direction, run);
    let has_stopped = run.has_resized(&AdjustmentKind::Stop.in_region(&direction.pair.from));
    let restart = plan_duration(inputs.ledger, &run.plan);
    let can_restart = has_stopped && evidence(inputs, now, direction).source.can_serve();
    let has_grown = run.steps_with(EffectKind::Scale).any(|step| run.may_have_changed(step));
    let is_recorded = if run.may_have_promoted() {
        // Without a source or another move, an operator may be about to finish this one by hand.
        (has_source || run.is_superseded()) && store_abandoned(cx, now, direction)
    } else if run.is_superseded() && has_grown {
        let pending =
            PendingRegion { needs_run: true, ..direction.pending(inputs.ledger).cloned().unwrap_or_default() };
        store_pending(cx, now, direction, Some(pending))
    } else {
        true
    };
    if is_recorded && has_fenced {
        direction.update_roles(cx, now, |roles| roles.fenced_by = Some(id.clone()));
    }
    if can_restart {
        await_application(cx, now, direction, restart);
    }
}

/// Gives the application the time for its `restart`, and `confirm_for` to recover, as far as the RTO allows. Its probes get the
/// time to show that in any case. Otherwise a late return would be followed at once by a page that offers to leave again.
pub(crate) fn await_application(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, restart: Duration) {
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    let Some((owner, incident)) = open_incident(cx.inputs(), &directions) else {
        return;
    };
    let wait =
        (restart + owner.scenario.confirm_for.get()).min(time_to_decide(cx.inputs(), now, owner.scenario, incident));
    delay_failover(cx, now, direction, wait.max(owner.scenario.confirm_for.get().min(TIME_TO_SHOW_RECOVERY)));
}

/// Delays the failover of the present outage, if there is one.
fn delay_failover(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, wait: Duration) {
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    if open_incident(cx.inputs(), &directions).is_none() {
        return;
    }
    for direction in directions {
        cx.decider.state_mut(direction.index).not_before = Some(now.mono + wait);
    }
}

/// Returns the notice for the end of a fence, a reprotect, a reinstatement or a switchover; `None` for any other run.
pub(crate) fn describe_end(inputs: Inputs<'_>, run: &RunLedger, result: RunResult) -> Option<(Importance, Headline)> {
    let direction = direction_of(inputs.settings, inputs, run)?;
    let (service, from, region) = (direction.service(), &direction.pair.from, &direction.pair.to);
    if run.is_reinstatement() && result == RunResult::Done {
        let has_only_routed = run.steps_with(EffectKind::Route).count() == run.steps.len();
        let fact = match has_only_routed {
            true => ServiceFact::HasClientsAgain { region },
            false => ServiceFact::TakesWritesAgain { region },
        };
        return Some((Importance::Info, fact.after_run(service, &run.id, None)));
    }
    if !run.is_planned_switchover() && !is_standby_run(inputs, run) {
        return None;
    }
    let (cause, pending) = (run.abort_cause(), direction.pending(inputs.ledger));
    let is_exhausted = pending.is_some_and(|pending| pending.attempts >= MAX_ATTEMPTS);
    let fact = match (result, run.is_switchover(), run.is_reprotect()) {
        (RunResult::Done, true, _) => ServiceFact::SwitchedOver { from, to: region },
        // The usual notice lists what was not undone.
        (RunResult::Aborted, true, _) => return None,
        (RunResult::Done, _, true) => ServiceFact::Reprotected { region, active: from },
        (RunResult::Aborted, _, true) if is_exhausted => {
            ServiceFact::ReprotectGivenUp { region, attempts: MAX_ATTEMPTS, cause }
        }
        (RunResult::Aborted, _, true) => ServiceFact::NotReprotected { region, cause },
        (RunResult::Done, ..) => {
            let needs_command = pending.is_some_and(|pending| !may_reprotect(inputs, direction, pending))
                && inputs.decider.state(direction.index).truth == Truth::False;
            ServiceFact::Fenced { region, needs_command }
        }
        // Two primaries, or the loss of the active region, have already paged.
        (RunResult::Aborted, ..) => ServiceFact::NotFenced { region, cause },
    };
    let importance =
        if matches!(fact, ServiceFact::ReprotectGivenUp { .. }) { Importance::Page } else { Importance::Info };
    let saved = SavedWrites::from_run(direction, run).map(|saved| saved.report);
    Some((importance, fact.after_run(service, &run.id, saved.as_ref())))
}
