//! Starts a step once it is ready: decides whether it runs, makes its first call, and handles steps that wait for a
//! verdict, an operator or a probe.

use crate::EngineEffect;
use crate::decide::context::Inputs;
use crate::decide::regions::following::wrong_region;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{
    Alert, AlertCause, AlertKey, Health, HumanDuration, MonoTime, NoticeKind, Now, Phase, ProbeName, Reference,
    StepEnd, StepGuard, StepName, WallTime, Work,
};
use crate::notify::context::Emitter;
use crate::plan::ancestors_by_distance;
use crate::run::context::RunContext;
use crate::run::state::activity::ActivityState;
use crate::run::state::driver::Driver;
use crate::run::steps::call::dispatch_call;
use crate::run::steps::conditions::{StepDisposition, step_disposition};
use crate::run::steps::end::{done, end_step, fail_step, stop_step, time_out};
use crate::run::steps::retry::time_limit;
use crate::wording::steps::{Restore, Skip, StepEvidence, StepFailure, WrongServer, unrendered_message, with_sources};
use crate::wording::{Due, Prompt, RunFact};

/// Starts a ready step, or re-evaluates whether it has to run.
pub(crate) fn begin_step(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let run = cx.journal.run(&driver.run);
    let step = &run.plan.steps[index];
    let activity = &mut driver.steps[index];
    activity.started.get_or_insert(now.mono);
    activity.deadline.get_or_insert_with(|| now.mono + time_limit(run, index));
    // A step that has made an attempt continues, because its conditions were met at that time.
    if run.steps[index].attempts == 0 {
        match step_disposition(cx, now, run, index) {
            StepDisposition::Run => {}
            StepDisposition::Skip(skip) => {
                let by = skip.to_string();
                end_step(cx, now, driver, index, StepEnd::Skipped { by });
                return true;
            }
            StepDisposition::Unknown(guard) => return await_conditions(cx, now, driver, index, &guard),
        }
    }
    if matches!(activity.state, ActivityState::Unclear { .. }) {
        // Time spent waiting for its conditions does not count against the step's timeout.
        (activity.started, activity.deadline) = (Some(now.mono), Some(now.mono + time_limit(run, index)));
    }
    if run.steps[index].attempts == 0
        && let Some(wrong) = wrong_server(cx.inputs(), run, index)
    {
        if run.is_cleanup(index) {
            end_step(cx, now, driver, index, StepEnd::Skipped { by: Skip::CleanupOfWrongServer(&wrong).to_string() });
        } else {
            stop_step(cx, now, driver, index, StepFailure::StaleServer(&wrong).to_string());
        }
        return true;
    }
    let roles = &step.terms.roles;
    match &step.work {
        Work::Gather { of: members, .. } if !roles.assigns.is_empty() => {
            let servers: Option<Vec<_>> = (roles.assigns.iter())
                .map(|assign| Some((&assign.role, run.resolved_assignment(assign)?.address)))
                .collect();
            match (servers, run.gather(members, 0)) {
                (Some(servers), StepEnd::Done { outputs, .. }) => {
                    let evidence = StepEvidence::RolesAssigned(&servers).to_string();
                    end_step(cx, now, driver, index, StepEnd::Done { evidence, already: false, outputs });
                }
                _ => {
                    let reason = StepFailure::InvalidAddress(roles).to_string();
                    fail_step(cx, now, driver, index, reason);
                }
            }
        }
        Work::Action(_) => match run.resolved_action(index) {
            Ok(_) => dispatch_call(cx, now, driver, index, Phase::Observe),
            Err(reason) => fail_step(cx, now, driver, index, reason),
        },
        Work::Wait { duration } => {
            activity.state = ActivityState::Waiting { until: activity.started.unwrap_or(now.mono) + duration.get() }
        }
        Work::Approval { .. } | Work::Task { .. } => return prompt_operator(cx, now, driver, index),
        Work::Gather { of: members, minimum } => match run.gather(members, *minimum) {
            StepEnd::Failed { reason } => fail_step(cx, now, driver, index, reason),
            end => end_step(cx, now, driver, index, end),
        },
        Work::VerifyProbe { probe, .. } => {
            activity.state = ActivityState::Holding { from: now.mono, probe_at: None };
            cx.effects.push(EngineEffect::ProbeNow(probe.clone()));
        }
    }
    true
}

/// Returns why a role that the step names has another server than its parameters say.
fn wrong_server(inputs: Inputs<'_>, run: &RunLedger, index: StepIndex) -> Option<WrongServer> {
    let step = &run.plan.steps[index];
    if let Some(wrong) = wrong_region(inputs, step) {
        return Some(wrong);
    }
    if let Some((role, stored)) = inputs.ledger.targets.changed_by_other(run, step) {
        let (address, run) = (stored.server.address.clone(), stored.run.clone());
        return Some(WrongServer::RoleChanged { role: role.clone(), address, run });
    }
    let mut assumed = step.terms.roles.assumes.iter();
    let missing = assumed.find(|name| run.step_index(name).is_some_and(|earlier| !run.is_done(earlier)))?;
    Some(WrongServer::NotTakenOver { step: missing.clone() })
}

/// Waits for a missing verdict that decides whether the step runs. It requests probe attempts and waits until the
/// step's timeout; only then does the step fail. Neither running nor skipping it could be undone.
fn await_conditions(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    guard: &StepGuard,
) -> bool {
    let step = &cx.journal.run(&driver.run).plan.steps[index];
    let activity = &mut driver.steps[index];
    if activity.deadline.is_some_and(|deadline| now.mono >= deadline) {
        let reason = StepFailure::ConditionUnknown { guard, timeout: Some(step.timeout) }.to_string();
        fail_step(cx, now, driver, index, reason);
        return true;
    }
    if !matches!(activity.state, ActivityState::Unclear { .. }) {
        cx.effects.extend(step.terms.probes().into_iter().map(EngineEffect::ProbeNow));
    }
    activity.state = ActivityState::Unclear { why: StepFailure::ConditionUnknown { guard, timeout: None }.to_string() };
    false
}

/// Returns the restores of dumps that wait for an approval, each with the finished steps that have found its input.
fn approved_restores(run: &RunLedger, approval: StepIndex) -> Vec<Restore<'_>> {
    let evidence = |name: &StepName| match &run.steps[run.step_index(name)?].state {
        StepState::Ended(StepEnd::Done { evidence, .. }) => Some(evidence.as_str()),
        _ => None,
    };
    let waiting = run.plan.steps.iter().filter_map(|step| {
        let spec = step.work.action().filter(|spec| spec.kind.as_str() == "postgres.restore")?;
        let mut earlier =
            ancestors_by_distance(&run.plan, &step.name).into_iter().filter_map(|name| run.plan.step(name));
        let nearest = earlier.find(|step| matches!(step.work, Work::Approval { .. }))?;
        if nearest.name != run.plan.steps[approval].name {
            return None;
        }
        let target = run.resolved_target(spec).ok()?;
        let references = Reference::find_all(&spec.params);
        let sources = references.iter().flat_map(|(_, reference)| match reference {
            Reference::Output { steps, .. } => steps.as_slice(),
            _ => &[],
        });
        Some(Restore { target, sources: sources.filter_map(evidence).collect() })
    });
    waiting.collect()
}

/// Sends an operator the step's approval request or task, or a reminder of it.
pub(crate) fn prompt_operator(cx: &mut RunContext<'_>, now: Now, driver: &mut Driver, index: StepIndex) -> bool {
    let run = cx.journal.run(&driver.run);
    let step = &run.plan.steps[index];
    let is_reminder = matches!(driver.steps[index].state, ActivityState::Asking { .. });
    let (message, prompt, remind) = match &step.work {
        Work::Approval { message } => (message, Prompt::Approval, None),
        Work::Task { message, remind } => {
            (message, if is_reminder { Prompt::TaskReminder } else { Prompt::Task }, *remind)
        }
        _ => return false,
    };
    // The request is sent even if one of its values is missing.
    let message = run.render_message(index, message).unwrap_or_else(|error| unrendered_message(message, &error));
    let message = match prompt {
        Prompt::Approval => with_sources(&message, &approved_restores(run, index)),
        Prompt::Task | Prompt::TaskReminder => message,
    };
    let deadline = driver.steps[index].deadline.filter(|_| matches!(step.work, Work::Task { .. }));
    let due = deadline.map(|at| Due { now: now.wall, at: Some(now.wall_of(at)) });
    let subject = RunFact::Asks { prompt, step: &step.name, message: &message, due }.of(&run.id);
    let alert = Alert::firing(AlertKey::of_step(AlertCause::Question, &run.id, &step.name));
    let remind = remind.filter(|interval| !interval.get().is_zero()).map(|interval| now.mono + interval.get());
    driver.steps[index].state = ActivityState::Asking { remind };
    let run = driver.run.clone();
    cx.page_for_step(now, NoticeKind::ApprovalAsked, &run, alert, subject);
    true
}

/// Drives a `verify.probe` step: the probe must be Up without interruption for the hold time, in attempts started
/// during the step.
pub(crate) fn drive_verify_probe(
    cx: &mut RunContext<'_>,
    now: Now,
    driver: &mut Driver,
    index: StepIndex,
    from: MonoTime,
    is_expired: bool,
) -> bool {
    let Work::VerifyProbe { probe, hold } = cx.journal.run(&driver.run).plan.steps[index].work.clone() else {
        return false;
    };
    let Some(detector) = cx.monitor.detector(&probe) else {
        fail_step(cx, now, driver, index, StepFailure::ProbeRemoved(&probe).to_string());
        return true;
    };
    let up = detector.health() == Some(Health::Up) && detector.seen() >= from && !detector.in_doubt();
    // One failed attempt is an interruption, even if the probe does not fall.
    let held_from = detector.since().max(from).max(detector.last_bad.unwrap_or_default());
    let hold_ends_at = held_from + hold.get();
    let outcome = if up && detector.seen() >= hold_ends_at {
        let up_for = HumanDuration(detector.seen().since(held_from));
        Some(done(StepEvidence::ProbeHeld { probe: &probe, up_for }.to_string(), false))
    } else {
        None
    };
    let cause = detector.latest.as_ref().and_then(|latest| latest.cause.as_ref());
    if let ActivityState::Holding { probe_at, .. } = &mut driver.steps[index].state {
        let due = up && now.mono >= hold_ends_at && probe_at.is_some();
        *probe_at = (up && now.mono < hold_ends_at).then_some(hold_ends_at);
        if due {
            cx.effects.push(EngineEffect::ProbeNow(probe.clone()));
        }
    }
    match outcome {
        Some(end) => {
            end_step(cx, now, driver, index, end);
            true
        }
        None if is_expired => {
            let reason = StepFailure::ProbeNotHeld { probe: &probe, cause }.to_string();
            // While customers wait for this probe, an application that comes up late lets the move go on.
            let run = cx.journal.run(&driver.run);
            let is_declared = cx.settings.scenario(&run.scenario).is_some_and(|scenario| scenario.regions.is_some());
            if is_declared && run.counts() && !run.is_recovered() && (run.has_outage() || run.has_begun_move()) {
                time_out(cx, now, driver, index, Phase::Verify, reason);
            } else {
                fail_step(cx, now, driver, index, reason);
            }
            true
        }
        None => false,
    }
}

/// True if the probe of a stopped step has been seen up since the stop.
pub(crate) fn has_come_up(cx: &RunContext<'_>, now: Now, probe: &ProbeName, stopped_at: Option<WallTime>) -> bool {
    cx.monitor.detector(probe).is_some_and(|probe| {
        probe.health() == Some(Health::Up)
            && !probe.in_doubt()
            && Some(probe.seen()) > stopped_at.map(|at| now.mono_of(at))
    })
}
