//! Abort before the point of no return, and compensation.

use std::assert_matches;

use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEffect, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

const ABORT: Command = Command::Abort { run: None, all: false };

/// Returns settings with the plan a → b → c → promote.
fn chain_settings() -> Settings {
    let chain = [("a", vec![]), ("b", vec!["a"]), ("c", vec!["b"])];
    let mut steps: Vec<Step> = chain.iter().map(|(name, after)| step(name, after, EffectKind::Call)).collect();
    steps.push(step("promote", &["c"], EffectKind::Promote));
    let mut settings = with_steps(steps);
    settings.plans[0].point_of_no_return = Some("promote".into());
    settings
}

fn stopped_at_c(script: impl FnOnce(&mut Harness)) -> Harness {
    let mut harness = Harness::settled(chain_settings());
    harness.script_replies("c", Phase::Apply, [Reply::Return(refused(false))]);
    script(&mut harness);
    harness.start_outage();
    harness.run_for(20);
    harness
}

#[test]
fn abort_undoes_in_the_reverse_order() {
    let mut harness = stopped_at_c(|_| {});
    assert!(harness.is_stopped("c"));
    harness.command(ABORT).unwrap();
    harness.run_for(5);
    assert_eq!(harness.changes(), "a b c -b -a", "c was refused, and is as it was before");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert!(harness.applied_steps.is_empty());
}

#[test]
fn compensation_intent_is_journaled_first() {
    let mut harness = stopped_at_c(|_| {});
    harness.command(ABORT).unwrap();
    harness.run_for(5);
    for step in ["a", "b"] {
        let intent = harness.effects.iter().position(|effect| {
            let EngineEffect::Journal(records) = effect else { return false };
            records.iter().any(
                |r| matches!(&r.entry, JournalEntry::CompensationIntent { step: named, .. } if named.as_str() == step),
            )
        });
        let call = harness.effects.iter().position(
            |effect| matches!(effect, EngineEffect::Call(c) if c.phase == Phase::Compensate && c.step.as_str() == step),
        );
        assert!(intent.is_some() && intent < call, "{step}: intent at {intent:?}, call at {call:?}");
    }
}

#[test]
fn on_error_compensate_rolls_back_automatically() {
    let mut settings = chain_settings();
    settings.plans[0].steps[2].on_error = OnError::Compensate;
    let mut harness = Harness::settled(settings);
    harness.script_replies("c", Phase::Apply, [Reply::Return(refused(false))]);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.changes(), "a b c -b -a", "what was refused did not change anything");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}

#[test]
fn no_compensation_after_point_of_no_return() {
    let mut settings = settings();
    settings.plans[0].steps[3].on_error = OnError::Compensate;
    let mut harness = Harness::settled(settings);
    harness.script_replies("route", Phase::Apply, [Reply::Return(refused(false))]);
    harness.start_outage();
    harness.run_for(30);
    assert!(harness.is_stopped("route"), "{:?}", harness.step_state("route"));
    assert_eq!(harness.command(ABORT).unwrap_err().code, "point_of_no_return");
    assert!(!harness.changes().contains('-'));
}

/// The ledger enforces the point of no return even against a journal record.
#[test]
fn the_ledger_refuses_an_abort_past_the_point_of_no_return() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("promote", Phase::Verify, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    let mut ledger = harness.engine.ledger().clone();
    let run = harness.latest_run().id.clone();
    let entry = JournalEntry::RunAborting { run, cause: AbortCause::Operator { by: "ann".into() }, compensate: true };
    let error = ledger.apply_record(&JournalRecord::new(ledger.seq + 1, harness.now.wall, entry)).unwrap_err();
    assert!(error.reason.contains("point of no return"), "{error}");
    assert_eq!(ledger, *harness.engine.ledger());
}

#[test]
fn point_of_no_return_is_passed_at_intent() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("promote", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    assert_eq!(harness.command(ABORT).unwrap_err().code, "point_of_no_return");
}

#[test]
fn external_promotion_is_point_of_no_return() {
    let mut harness = Harness::settled(settings());
    harness.applied_steps.insert("promote".into());
    harness.script_replies("route", Phase::Apply, [Reply::Return(refused(false))]);
    harness.start_outage();
    harness.set_observation("standby", up_with(ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() }));
    harness.run_for(30);
    assert_eq!(harness.command(ABORT).unwrap_err().code, "point_of_no_return");
}

#[test]
fn in_flight_apply_finishes_before_compensation() {
    let mut harness = Harness::settled(chain_settings());
    harness.script_replies("b", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    harness.command(ABORT).unwrap();
    harness.run_for(5);
    assert_eq!(harness.changes(), "a b");
    let apply = harness.calls.last().unwrap().call;
    harness.applied_steps.insert("b".into());
    let outcome = CallOutcome::Applied(Applied::Accepted { evidence: "at last".into() });
    harness.send_event(EngineEvent::Outcome { call: apply, outcome, blocker: None });
    harness.run_for(5);
    assert_eq!(harness.changes(), "a b -b -a");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}

/// S8: an unknown outcome is not resolved by compensation either.
#[test]
fn unknown_apply_is_observed_before_compensation() {
    for (is_applied, changes) in [(true, "a b -b -a"), (false, "a b -a")] {
        let mut harness = Harness::settled(chain_settings());
        harness.script_replies("b", Phase::Apply, [Reply::Hang]);
        harness.start_outage();
        harness.run_for(15);
        harness.command(ABORT).unwrap();
        if is_applied {
            harness.applied_steps.insert("b".into());
        }
        harness.run_for(90);
        assert_eq!(harness.changes(), changes, "it stands: {is_applied}");
        assert!(harness.phases("b").starts_with("observe apply observe"), "{}", harness.phases("b"));
        assert_eq!(harness.result(), Some(RunResult::Aborted));
        assert_matches!(
            harness.step_state("b"),
            StepState::Undone(Applied::Accepted { .. }),
            "{:?}",
            harness.step_state("b")
        );
    }
}

#[test]
fn unknown_compensation_is_observed_and_retried() {
    let mut harness =
        stopped_at_c(|harness| harness.script_replies("b", Phase::Compensate, [Reply::Return(unknown())]));
    harness.calls.clear();
    harness.command(ABORT).unwrap();
    harness.run_for(10);
    assert_eq!(harness.phases("b"), "compensate observe compensate");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}

#[test]
fn failed_compensation_is_reported_and_others_continue() {
    let always_unknown = |harness: &mut Harness| {
        harness.script_always("b", Phase::Compensate, &Reply::Return(unknown()));
    };
    let permanent_refusal = |harness: &mut Harness| {
        harness.script_replies("b", Phase::Compensate, [Reply::Return(refused(false))]);
    };
    for script in [&always_unknown as &dyn Fn(&mut Harness), &permanent_refusal] {
        let mut harness = stopped_at_c(script);
        harness.command(ABORT).unwrap();
        harness.run_for(60);
        assert_eq!(harness.result(), Some(RunResult::Aborted));
        assert!(harness.changes().ends_with("-a"), "{}", harness.changes());
        let notices = harness.notices_of(NoticeKind::RunEnded);
        assert!(notices[0].subject.contains("NOT undone: b"), "{}", notices[0].subject);
    }
}

#[test]
fn step_without_prior_state_is_not_compensated() {
    let mut harness = stopped_at_c(|harness| {
        let no_prior_state = Observed::NotDone { evidence: "as before".into(), before: serde_json::Value::Null };
        harness.script_replies("a", Phase::Observe, [Reply::Return(CallOutcome::Observed(no_prior_state))]);
    });
    harness.command(ABORT).unwrap();
    harness.run_for(10);
    assert_eq!(harness.changes(), "a b c -b");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}

#[test]
fn retried_step_is_compensated() {
    let mut harness = Harness::settled(chain_settings());
    let failed = CallOutcome::Verified(Verified::Failed { reason: "half".into() });
    harness.script_replies("c", Phase::Verify, [Reply::Return(failed)]);
    harness.script_replies("c", Phase::Observe, [Reply::Return(not_done()), Reply::Hang]);
    harness.start_outage();
    harness.run_for(20);
    assert!(harness.is_stopped("c"));
    harness.command(Command::StepRetry { run: None, all: false, step: "c".into() }).unwrap();
    harness.command(ABORT).unwrap();
    harness.run_for(5);
    assert_eq!(harness.changes(), "a b c -c -b -a");
}

#[test]
fn compensation_resumes_after_crash() {
    let mut harness = stopped_at_c(|harness| harness.script_replies("b", Phase::Compensate, [Reply::Hang]));
    harness.command(ABORT).unwrap();
    harness.run_for(5);
    assert_matches!(harness.step_state("b"), StepState::Undoing, "{:?}", harness.step_state("b"));
    harness.restart(harness.durable.len());
    harness.run_for(10);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert!(harness.applied_steps.is_empty(), "{:?}", harness.applied_steps);
}

#[test]
fn operator_abort_without_changes_prevents_new_run() {
    let pause = step_with_work("pause", &[], Work::Wait { duration: HumanDuration::secs(30) });
    let mut settings = with_steps(vec![pause, step("promote", &["pause"], EffectKind::Promote)]);
    settings.cool_down = HumanDuration::ZERO;
    let mut harness = Harness::settled(settings);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.runs().len(), 1);
    harness.command(ABORT).unwrap();
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert_eq!(harness.runs().len(), 1, "it must not begin again by itself");
    assert!(harness.changes().is_empty());
}

/// Fails step c permanently after `suspend` has paused the daemon or started its shutdown. Earlier changes stay applied
/// meanwhile.
fn failed_at_c(suspend: &dyn Fn(&mut Harness)) -> Harness {
    let mut settings = chain_settings();
    settings.plans[0].steps[2].on_error = OnError::Compensate;
    let mut harness = Harness::settled(settings);
    harness.script_replies("c", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    let call = harness.calls.last().unwrap().call;
    suspend(&mut harness);
    harness.send_event(EngineEvent::Outcome { call, outcome: refused(false), blocker: None });
    harness.run_for(60);
    harness
}

#[test]
fn automatic_compensation_waits_for_resume() {
    let mut harness = failed_at_c(&|harness| {
        harness.command(Command::Pause).unwrap();
    });
    assert!(harness.latest_run().abort.is_some());
    assert_eq!((harness.result(), harness.changes().as_str()), (None, "a b c"));
    harness.command(Command::Resume).unwrap();
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), "a b c -b -a"));
}

/// An operator who aborts during a pause wants the compensation, and would otherwise wait indefinitely.
#[test]
fn operator_abort_compensates_while_paused() {
    let mut harness = stopped_at_c(|_| {});
    harness.command(Command::Pause).unwrap();
    harness.command(ABORT).unwrap();
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), "a b c -b -a"));
}

#[test]
fn shutdown_defers_compensation_until_restart() {
    let mut harness = failed_at_c(&|harness| harness.send_event(EngineEvent::Ending));
    assert_eq!((harness.result(), harness.changes().as_str()), (None, "a b c"));
    harness.restart(harness.durable.len());
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), "a b c -b -a"));
}

/// Aborts while the apply of `a` is in flight, then reports an unknown outcome for it.
fn abort_with_unknown_outcome(script: impl FnOnce(&mut Harness)) -> Harness {
    let mut harness = Harness::settled(chain_settings());
    harness.script_replies("a", Phase::Apply, [Reply::Hang]);
    script(&mut harness);
    harness.start_outage();
    harness.run_for(13);
    let call = harness.calls.iter().rfind(|call| call.phase == Phase::Apply).expect("an apply").call;
    harness.command(ABORT).unwrap();
    harness.send_event(EngineEvent::Outcome { call, outcome: unknown(), blocker: None });
    harness
}

fn compensations(harness: &Harness) -> usize {
    harness.changes().matches("-a").count()
}

#[test]
fn partially_applied_change_is_compensated() {
    let as_before = Reply::Return(not_done());
    let partial = Observed::NotDone { evidence: "half".into(), before: serde_json::json!("something else") };
    for (reply, expected_compensations) in [(as_before, 0), (Reply::Return(CallOutcome::Observed(partial)), 1)] {
        let mut harness = abort_with_unknown_outcome(|harness| {
            harness.script_replies("a", Phase::Observe, [Reply::Return(not_done()), reply])
        });
        harness.run_for(5);
        assert_eq!((harness.result(), compensations(&harness)), (Some(RunResult::Aborted), expected_compensations));
    }
}

#[test]
fn compensation_gives_up_after_six_attempts() {
    let refusing = |harness: &mut Harness| harness.script_always("a", Phase::Compensate, &Reply::Return(refused(true)));
    let mut harness = Harness::settled(chain_settings());
    harness.script_replies("c", Phase::Apply, [Reply::Return(refused(false))]);
    refusing(&mut harness);
    harness.start_outage();
    harness.run_for(20);
    harness.command(ABORT).unwrap();
    harness.run_for(30);
    assert_eq!((harness.result(), compensations(&harness)), (Some(RunResult::Aborted), 6));
    // After an unknown outcome, attempts alternate between observing and, since the change is still applied,
    // compensating.
    let mut harness = abort_with_unknown_outcome(|harness| {
        let still_applied = CallOutcome::Observed(Observed::Done { evidence: "still there".into() });
        harness.script_replies("a", Phase::Observe, [Reply::Return(not_done())]);
        harness.script_always("a", Phase::Observe, &Reply::Return(still_applied));
        harness.script_always("a", Phase::Compensate, &Reply::Return(unknown()));
    });
    harness.run_for(60);
    assert_eq!((harness.result(), compensations(&harness)), (Some(RunResult::Aborted), 3));
    let ended = harness.notices_of(NoticeKind::RunEnded);
    assert!(ended[0].subject.contains("NOT undone: a"), "{}", ended[0].subject);
    // If the first attempt is a compensation, the last one is an observation.
    let mut harness = stopped_at_c(|harness| {
        let still_applied = CallOutcome::Observed(Observed::Done { evidence: "still there".into() });
        harness.script_replies("a", Phase::Observe, [Reply::Return(not_done())]);
        harness.script_always("a", Phase::Observe, &Reply::Return(still_applied));
        harness.script_always("a", Phase::Compensate, &Reply::Return(unknown()));
    });
    harness.command(ABORT).unwrap();
    harness.run_for(60);
    assert_eq!((harness.result(), compensations(&harness)), (Some(RunResult::Aborted), 3));
    let StepState::Undone(Applied::Refused { reason, .. }) = harness.step_state("a") else {
        panic!("{:?}", harness.step_state("a"))
    };
    assert_eq!(reason, "it is still in effect: still there");
}

/// Without probe results or other events, the engine's scheduled wake-ups are enough to make progress.
#[test]
fn hanging_compensation_times_out_by_scheduled_wake_up() {
    let mut harness = abort_with_unknown_outcome(|harness| {
        harness.script_replies("a", Phase::Observe, [Reply::Return(not_done()), Reply::Hang]);
        harness.script_replies("a", Phase::Compensate, [Reply::Hang]);
    });
    let observe_call = harness.calls.last().unwrap().clone();
    assert_eq!(observe_call.phase, Phase::Observe);
    let end = harness.now.mono + std::time::Duration::from_secs(120);
    while harness.result().is_none() {
        let wake = harness.engine.next_wake().filter(|wake| *wake <= end).expect("a wake-up");
        harness.set_time(wake);
        harness.send_event(EngineEvent::Tick);
    }
    let cancelled = |call: &StepCall| harness.effects.contains(&EngineEffect::Cancel(call.call));
    assert!(cancelled(&observe_call), "a look is cut off");
    let compensation = harness.calls.iter().find(|call| call.phase == Phase::Compensate);
    assert!(compensation.is_none_or(|call| !cancelled(call)), "what changes something is not");
}

#[test]
fn abort_cancels_observation_and_lets_apply_time_out() {
    let mut harness = Harness::settled(chain_settings());
    harness.script_replies("a", Phase::Observe, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(13);
    let observe_call = harness.calls.last().unwrap().call;
    harness.command(ABORT).unwrap();
    assert!(harness.effects.contains(&EngineEffect::Cancel(observe_call)));
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    let mut harness = Harness::settled(chain_settings());
    harness.script_replies("a", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(13);
    let apply = harness.calls.last().unwrap().clone();
    let sent =
        harness.durable.iter().rfind(|record| matches!(record.entry, JournalEntry::StepIntent { .. })).unwrap().at;
    harness.command(ABORT).unwrap();
    let timed_out_after = |harness: &Harness| {
        let applied = harness.durable.iter().find(|record| matches!(record.entry, JournalEntry::StepApplied { .. }));
        applied.map(|record| record.at.since(sent))
    };
    for _ in 0..100 {
        if timed_out_after(&harness).is_some() {
            break;
        }
        let wake = harness.engine.next_wake().expect("a wake-up");
        harness.set_time(wake);
        harness.send_event(EngineEvent::Tick);
    }
    assert_eq!(timed_out_after(&harness), Some(apply.timeout + std::time::Duration::from_secs(5)));
}

/// An action such as a download or a restore does the work itself and may take hours.
#[test]
fn long_running_action_gets_step_timeout_and_is_cancelled_by_abort() {
    let mut settings = chain_settings();
    let step = &mut settings.plans[0].steps[0];
    step.timeout = HumanDuration::secs(7200);
    let Work::Action(spec) = &mut step.work else { panic!("an action") };
    spec.works = true;
    let mut harness = Harness::settled(settings);
    harness.script_replies("a", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(13);
    let apply = harness.calls.last().unwrap().clone();
    assert_eq!(apply.phase, Phase::Apply);
    assert!(apply.timeout > std::time::Duration::from_secs(7000), "{:?}", apply.timeout);
    harness.command(ABORT).unwrap();
    assert!(harness.effects.contains(&EngineEffect::Cancel(apply.call)), "it goes on after the abort");
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}
