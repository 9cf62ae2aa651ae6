//! Records what a run did to the roles of its service, and reports the end of a fence, a reprotect or a switchover.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fences::{has_fenced_source, is_source_cut_off};
use crate::decide::placement::observe::identity::target_identities;
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::placement::observe::standby::may_be_erased;
use crate::decide::placement::observe::standby::{MAX_ATTEMPTS, may_reprotect};
use crate::decide::placement::service_state::Database;
use crate::decide::policy::{plan_duration, time_to_decide};
use crate::decide::regions::stored::{
    Direction, active_directions, is_standby_run, open_incident, roles_after_move, store_abandoned, store_pending,
    store_roles,
};
use crate::decide::sizes::differences::{compare_after_move, compare_probed};
use crate::event::EngineEffect;
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::nothing_depends_on;
use crate::model::response::saved_copy::SavedCopy;
use crate::model::response::service_roles::PendingRegion;
use crate::model::{
    AdjustmentKind, EffectKind, Importance, JournalEntry, Notice, NoticeKind, Now, RunId, RunResult, Settings, StepEnd,
    Truth,
};
use crate::notify::context::Emitter;
use crate::plan::longest_ttl;
use crate::run::context::RunContext;
use crate::wording::loss::{OwnWrites, WritesFinding, WritesReport};
use crate::wording::{Headline, ServiceFact};

/// The step output that says how many writes only the former primary had.
const STRANDED_OUTPUT: &str = "stranded";
/// The step output that says where those writes were saved.
const SAVED_TO_OUTPUT: &str = "saved_to";
/// The step outputs with the size of that copy, and the daemon's host if it is there.
const SAVED_BYTES_OUTPUT: &str = "saved_bytes";
const SAVED_ON_OUTPUT: &str = "saved_on";
/// The number of copies that are listed for a service. Reports name the older ones.
const MAX_SAVED_COPIES: usize = 20;
/// The step output with a further sentence about them, such as the command that opens the saved copy.
const NOTE_OUTPUT: &str = "note";
/// The step output that says what a reprotect has left for an operator, such as a server to remove.
const FOLLOW_UP_OUTPUT: &str = "follow_up";
/// The time in which probes with the default settings find that an application has recovered.
const TIME_TO_SHOW_RECOVERY: Duration = Duration::from_secs(5);

/// Returns the direction that a run belongs to.
fn direction_of<'a>(settings: &'a Settings, inputs: Inputs<'_>, run: &RunLedger) -> Option<Direction<'a>> {
    if run.is_drill() { None } else { Direction::named(settings, inputs, &run.scenario) }
}

/// Makes the target of a move the active region, once the run has recovered the service there.
pub(crate) fn activate_target(cx: &mut RunContext<'_>, now: Now, id: &RunId) {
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
        compare_after_move(&mut cx.decide_context(), now, direction, plan.as_ref());
        nothing_depends_on(store_roles(&mut cx.decide_context(), now, direction.service(), roles));
        // A move that was given up may have left pools there.
        for left in active_directions(cx.settings, cx.inputs(), direction.service()) {
            if left.pair.to != direction.pair.from && former_primaries.contains(&&left.pair.to) {
                let disconnect = AdjustmentKind::Disconnect.in_region(&left.pair.to);
                compare_probed(&mut cx.decide_context(), now, left, &disconnect);
            }
        }
    }
}

/// Records the results of a run that is about to end, and requests new observations of what it changed.
pub(crate) fn record_results(cx: &mut RunContext<'_>, now: Now, id: &RunId, result: RunResult) {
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
        nothing_depends_on(store_pending(
            &mut cx.decide_context(),
            now,
            direction,
            Some(PendingRegion { needs_run: false, ..pending }),
        ));
    }
}

/// Lists the copies that a run has saved, and pages about their writes. With `must_have_saved`, it also pages if the run
/// could not tell whether there were any.
fn report_saved_writes(
    cx: &mut RunContext<'_>,
    now: Now,
    direction: Direction<'_>,
    run: &RunId,
    saved: Option<&SavedWrites>,
    must_have_saved: bool,
) {
    let Some(SavedWrites { report, has_writes, copies }) = saved else {
        if must_have_saved {
            page_about_leftovers(cx, now, direction, run, &ServiceFact::WritesErased { region: &direction.pair.to });
        }
        return;
    };
    // A fence since the last move has paged about the same writes.
    let roles = direction.roles(cx.journal.ledger());
    let has_paged = roles.saved_copies.iter().any(|copy| {
        let is_fence = cx.journal.ledger().runs.get(&copy.run).is_some_and(|run| !run.is_reprotect());
        is_fence && copy.region == direction.pair.to && Some(copy.saved_at) >= roles.moved_at
    });
    list_copies(cx, now, direction, copies.clone());
    if *has_writes && !has_paged {
        page_about_leftovers(cx, now, direction, run, &ServiceFact::WritesSaved { report, run });
    }
}

/// Pages about what a reprotect has left for an operator.
fn page_about_leftovers(
    cx: &mut RunContext<'_>,
    now: Now,
    direction: Direction<'_>,
    run: &RunId,
    fact: &ServiceFact<'_>,
) {
    let subject = fact.of(direction.service().as_str());
    let (kind, scenario) = (NoticeKind::Protection, direction.scenario);
    let is_silenced = cx.notifier.maintenance.silences(kind, &scenario.name);
    let importance = if is_silenced { Importance::Info } else { Importance::Page };
    let notice = cx.notice(now, kind, importance, None, subject).about_scenario(&scenario.name, &scenario.severity);
    // This page has an alert of its own, because that of the run ends with it.
    let alert = notice.alert();
    cx.effects.notify(Notice { run: Some(run.clone()), ..notice }.with_alert(alert));
}

/// Adds copies to the list of the service. A later step may report the same one again.
fn list_copies(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, copies: Vec<SavedCopy>) {
    for copy in copies {
        let listed = direction.roles(cx.journal.ledger()).saved_copies;
        if listed.iter().any(|other| other.place == copy.place && other.region == copy.region) {
            continue;
        }
        direction.update_roles(&mut cx.decide_context(), now, |roles| {
            roles.saved_copies.push(copy);
            let excess = roles.saved_copies.len().saturating_sub(MAX_SAVED_COPIES);
            roles.saved_copies.drain(..excess);
        });
    }
}

/// Records what a move that did not finish has left in both regions.
fn record_given_up_move(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, id: &RunId) {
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
        (has_source || run.is_superseded()) && store_abandoned(&mut cx.decide_context(), now, direction)
    } else if run.is_superseded() && has_grown {
        let pending =
            PendingRegion { needs_run: true, ..direction.pending(inputs.ledger).cloned().unwrap_or_default() };
        store_pending(&mut cx.decide_context(), now, direction, Some(pending))
    } else {
        true
    };
    if is_recorded && has_fenced {
        direction.update_roles(&mut cx.decide_context(), now, |roles| roles.fenced_by = Some(id.clone()));
    }
    if can_restart {
        await_application(cx, now, direction, restart);
    }
}

/// Gives the application the time for its `restart`, and `confirm_for` to recover, as far as the RTO allows. Its probes get the
/// time to show that in any case. Otherwise a late return would be followed at once by a page that offers to leave again.
pub(crate) fn await_application(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, restart: Duration) {
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    let Some((owner, incident)) = open_incident(cx.inputs(), &directions) else {
        return;
    };
    let wait =
        (restart + owner.scenario.confirm_for.get()).min(time_to_decide(cx.inputs(), now, owner.scenario, incident));
    delay_failover(cx, now, direction, wait.max(owner.scenario.confirm_for.get().min(TIME_TO_SHOW_RECOVERY)));
}

/// Delays the failover of the present outage, if there is one.
fn delay_failover(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, wait: Duration) {
    let directions = active_directions(cx.settings, cx.inputs(), direction.service());
    if open_incident(cx.inputs(), &directions).is_none() {
        return;
    }
    for direction in directions {
        cx.decider.state_mut(direction.index).not_before = Some(now.mono + wait);
    }
}

fn follow_ups(run: &RunLedger) -> Vec<String> {
    let outputs = run.steps.iter().filter_map(|step| match &step.state {
        StepState::Ended(StepEnd::Done { outputs, .. }) => outputs.get(FOLLOW_UP_OUTPUT).cloned(),
        _ => None,
    });
    let mut follow_ups: Vec<String> = outputs.collect();
    // A step that gathers others repeats their outputs.
    follow_ups.dedup();
    follow_ups
}

/// The writes that a reprotect found only in the region that it overwrote.
struct SavedWrites {
    report: WritesReport,
    /// True if a step counted any.
    has_writes: bool,
    copies: Vec<SavedCopy>,
}

impl SavedWrites {
    /// Returns `None` if no step reported a count or a location.
    fn from_run(direction: Direction<'_>, run: &RunLedger) -> Option<Self> {
        let to = &direction.pair.to;
        let (mut findings, mut has_writes, mut copies) = (Vec::new(), false, Vec::<SavedCopy>::new());
        for step in &run.steps {
            let StepState::Ended(StepEnd::Done { outputs, .. }) = &step.state else { continue };
            let output = |name: &str| outputs.get(name).filter(|value| !value.is_empty());
            let count = output(STRANDED_OUTPUT).filter(|count| count.split_whitespace().next() != Some("0"));
            has_writes |= count.is_some();
            let copy = output(SAVED_TO_OUTPUT).map(|place| {
                let (service, saved_at) = (direction.service().clone(), step.changed.unwrap_or(run.started));
                let mut copy = SavedCopy::new(service, to.clone(), place.clone(), saved_at, run.id.clone());
                copy.host = output(SAVED_ON_OUTPUT).cloned();
                copy.bytes = output(SAVED_BYTES_OUTPUT).and_then(|bytes| bytes.parse().ok());
                copy
            });
            if copies.iter().any(|other| Some(&other.place) == output(SAVED_TO_OUTPUT)) {
                continue;
            }
            copies.extend(copy.clone());
            let writes = match (count.cloned(), copy) {
                (Some(count), Some(copy)) => OwnWrites::Saved { count, copy },
                (Some(count), None) => OwnWrites::NotSaved { count },
                (None, Some(copy)) => OwnWrites::DataSaved(copy),
                (None, None) if output(STRANDED_OUTPUT).is_some() => OwnWrites::Nothing,
                (None, None) if outputs.contains_key(STRANDED_OUTPUT) && output(NOTE_OUTPUT).is_some() => {
                    OwnWrites::NotCounted
                }
                (None, None) => continue,
            };
            let note = output(NOTE_OUTPUT).map(|note| note.trim_end_matches('.').to_owned());
            findings.push(WritesFinding { writes, note });
        }
        // A step that gathers others repeats their outputs.
        findings.dedup();
        // Beside what another database had, it would read as a contradiction.
        if findings.len() > 1 {
            findings.retain(|finding| finding.writes != OwnWrites::Nothing || finding.note.is_some());
        }
        (!findings.is_empty()).then(|| Self {
            report: WritesReport { region: to.clone(), findings },
            has_writes,
            copies,
        })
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
