//! Ends a run and reports its result.

use crate::decide::context::Inputs;
use crate::decide::one_way::new_side::new_side_incident;
use crate::decide::placement::advice::{alternatives, outage_of};
use crate::decide::regions::outcome::{describe_end, record_results};
use crate::decide::regions::stored::{active_directions, only_lost_standby, open_incident};
use crate::decide::sizes::differences::compare_after_run;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{Applied, EffectKind, Importance, JournalEntry, NoticeKind, Now, RunResult};
use crate::notify::context::Emitter;
use crate::plan::backup::BackupPlan;
use crate::run::context::RunContext;
use crate::run::resize::outcome::record_resize;
use crate::run::state::driver::Driver;
use crate::run::steps::end::run_time;
use crate::wording::RunFact;
use crate::wording::advice::Advice;
use crate::wording::endings::left_copy;

pub(crate) fn end_run(cx: &mut RunContext<'_>, now: Now, driver: &Driver, result: RunResult) {
    let is_resize = cx.journal.run(&driver.run).is_resize();
    if is_resize {
        record_resize(cx, now, &driver.run);
    } else {
        record_results(&mut cx.decide_context(), now, &driver.run, result);
    }
    // Once the run has ended, nothing is known about the databases until they are probed again.
    let (advice, outage) = match result {
        RunResult::Aborted if !is_resize => {
            let (inputs, run) = (cx.inputs(), cx.journal.run(&driver.run));
            // A planned move that has undone its fence shows it until the next probe, and is no outage.
            let has_outage = inputs.ledger.open_incident(&run.scenario).is_some();
            (alternatives(inputs, now, run), has_outage.then(|| outage_of(cx.settings, inputs, now, run)).flatten())
        }
        _ => (Advice::default(), None),
    };
    if !cx.commit(now, JournalEntry::RunEnded { run: driver.run.clone(), result }) || is_resize {
        return;
    }
    compare_after_run(&mut cx.decide_context(), now, &driver.run, result);
    let Some(run) = cx.journal.ledger().runs.get(&driver.run) else { return };
    let recovered = run.recovered_at().unwrap_or(now.wall);
    let (cause, remaining) = (run.abort_cause(), with_left_copies(run, &not_undone(run)));
    let remaining: Vec<&str> = remaining.iter().map(String::as_str).collect();
    let subject = match result {
        _ if run.is_scheduled() => RunFact::ScheduledEnded { cause }.of(&run.id),
        RunResult::Done => {
            let roles = if run.has_moved_roles { cx.journal.ledger().roles.get(&run.service) } else { None };
            let (time, moved) = (run_time(run, recovered), roles.map(|roles| (&run.service, &roles.active)));
            match !run.is_failback() && new_side_incident(cx.inputs(), &run.scenario).is_some() {
                true => RunFact::DoneButDown { time, moved }.of(&run.id),
                false => {
                    let lost = roles.and_then(|_| only_lost_standby(cx.settings, cx.journal.ledger(), &run.service));
                    RunFact::Done { time, moved, lost }.of(&run.id)
                }
            }
        }
        RunResult::Aborted => {
            let subject = RunFact::Aborted { cause, remaining: &remaining, advice: &advice }.of(&run.id);
            match outage {
                Some((about, region)) => subject.of_outage(about, region),
                None => subject,
            }
        }
    };
    let is_routine = result == RunResult::Done && (run.purpose.is_automatic_failback() || run.is_scheduled());
    // Somebody is watching a restore of rows, and may try several times.
    let is_routine = is_routine || (BackupPlan::of(&run.plan).is_some() && run.failed_compensations().is_empty());
    // A page without a command would only bury the one that has.
    let is_routine = is_routine || (advice.is_empty() && is_replacement_paged(cx.inputs(), run));
    let importance = if is_routine { Importance::Info } else { Importance::Page };
    let (importance, subject) = describe_end(cx.inputs(), run, result).unwrap_or((importance, subject));
    let id = run.id.clone();
    // The answer to a hold is used up with the run that it has started, so the same hold must page again.
    if (run.is_given_up_switchover() || run.is_superseded())
        && let Some(index) = cx.decider.scenario_index(&run.scenario)
    {
        cx.notifier.scenario_mut(index).reasons.clear();
    }
    cx.runs.invalidate_plan_budget(&run.plan.name);
    cx.notify_run(now, NoticeKind::RunEnded, importance, &id, subject);
}

/// True for a move that was replaced, if other pages say what follows: those of its outage, or that of its unit's lead.
fn is_replacement_paged(inputs: Inputs<'_>, run: &RunLedger) -> bool {
    let has_outage = || open_incident(inputs, &active_directions(inputs.settings, inputs, &run.service)).is_some();
    run.is_superseded() && (has_outage() || inputs.ledger.lead_of(run).is_some_and(RunLedger::is_superseded))
}

/// Returns the steps whose changes remain if the run was aborted.
fn not_undone(run: &RunLedger) -> Vec<&str> {
    run.intended
        .iter()
        .filter(|index| !matches!(run.steps[**index].state, StepState::Undone(Applied::Accepted { .. })))
        .filter(|index| run.plan.steps[**index].work.action().is_none_or(|spec| spec.effect != EffectKind::Verify))
        .map(|index| run.plan.steps[*index].name.as_str())
        .collect()
}

/// Returns the names of these steps. One that could not remove its copy comes with the reason, which names the copy.
pub(crate) fn with_left_copies(run: &RunLedger, steps: &[&str]) -> Vec<String> {
    let failed = run.failed_compensations();
    let describe = |name: &&str| {
        let is_own =
            |(index, _): &&(_, String)| run.makes_copy(*index) && run.plan.steps[*index].name.as_str() == *name;
        failed.iter().find(is_own).map_or_else(|| (*name).to_owned(), |(_, reason)| left_copy(name, reason))
    };
    steps.iter().map(describe).collect()
}
