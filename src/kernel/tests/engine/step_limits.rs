//! Exact limits on a step's attempts and time, and the handling of late outcomes.

use std::time::Duration;

use crate::commands::failover;
use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

fn start_manual_failover(harness: &mut Harness) {
    harness.command(failover(REGIONAL)).unwrap();
}

/// Returns the reason that a step of the latest run stopped.
#[track_caller]
fn stop_reason<'a>(harness: &'a Harness, step: &str) -> &'a str {
    let StepState::Parked { reason } = harness.step_state(step) else { panic!("{:?}", harness.step_state(step)) };
    reason
}

#[test]
fn step_stops_after_max_attempts() {
    let unobservable = Reply::Return(CallOutcome::Observed(Observed::Unobservable));
    for (observe_reply, outcome, reason) in [
        (None, unknown(), "not done after 3 attempts: timeout after send"),
        (None, refused(true), "refused 3 times: throttled"),
        (Some(unobservable), unknown(), "out of attempts: timeout after send"),
    ] {
        let mut harness = Harness::settled(settings());
        if let Some(observe_reply) = observe_reply {
            harness.script_always("fence", Phase::Observe, &observe_reply);
        }
        harness.script_always("fence", Phase::Apply, &Reply::Return(outcome));
        harness.start_outage();
        harness.run_for(40);
        assert_eq!(stop_reason(&harness, "fence"), reason);
        assert_eq!(harness.changes().matches("fence").count(), 3, "{reason}");
    }
}

/// The last observation happens at the step's deadline, not at the next backoff interval.
#[test]
fn inconclusive_observation_stops_at_step_timeout() {
    let mut harness = Harness::settled(settings());
    let unknown = CallOutcome::Observed(Observed::Unknown { reason: "5xx".into() });
    harness.script_always("fence", Phase::Observe, &Reply::Return(unknown));
    start_manual_failover(&mut harness);
    let started = harness.latest_run().started;
    harness.run_for(70);
    stop_reason(&harness, "fence");
    let ended = harness.latest_run().steps[0].changed.unwrap();
    assert_eq!(ended.since(started), Duration::from_secs(60));
}

/// An apply outcome that arrives after an abort is journaled, and no further phase of the step starts.
#[test]
fn outcome_after_abort_is_only_journaled() {
    for outcome in [refused(false), refused(true), unknown(), not_done()] {
        for on_error in [OnError::Park, OnError::Compensate] {
            let mut harness = Harness::settled(settings_with(|s| s.plans[0].steps[0].on_error = on_error));
            harness.script_replies("fence", Phase::Apply, [Reply::Hang]);
            start_manual_failover(&mut harness);
            let call = harness.calls.iter().find(|call| call.phase == Phase::Apply && call.step.as_str() == "fence");
            let call = call.unwrap().call;
            harness.command(Command::Abort { run: None, all: false }).unwrap();
            assert_eq!(harness.result(), None, "the apply is waited for");
            let calls = harness.calls.len();
            harness.send_event(EngineEvent::Outcome { call, outcome: outcome.clone(), blocker: None });
            assert!(harness.calls[calls..].iter().all(|call| call.phase != Phase::Verify), "{outcome:?}");
            harness.run_for(10);
            assert_eq!(harness.engine.status(harness.now).in_doubt, None, "{outcome:?}");
            assert_eq!(harness.result(), Some(RunResult::Aborted), "{outcome:?}");
        }
    }
    let mut harness = Harness::settled(settings());
    harness.script_replies("fence", Phase::Apply, [Reply::Hang]);
    start_manual_failover(&mut harness);
    let call =
        harness.calls.iter().find(|call| call.phase == Phase::Apply && call.step.as_str() == "fence").unwrap().call;
    harness.command(Command::Abort { run: None, all: false }).unwrap();
    let outcome = CallOutcome::Applied(Applied::Accepted { evidence: "late".into() });
    harness.send_event(EngineEvent::Outcome { call, outcome, blocker: None });
    harness.run_for(10);
    assert_eq!(harness.phases("fence"), "observe apply compensate");
}

/// A plan may list its steps in any order. Every step that can proceed does so without waiting for another event.
#[test]
fn steps_without_calls_finish_in_one_evaluation() {
    let gather = |name: &str, after: &[&str]| step_with_work(name, after, Work::Gather { of: vec![], minimum: 0 });
    let mut steps = vec![gather("d", &["c"]), gather("c", &["b"]), gather("b", &["a"]), gather("a", &[])];
    steps.push(step("tell", &["d"], EffectKind::Notify));
    let mut harness = Harness::settled(with_steps(steps));
    harness.script_replies("tell", Phase::Observe, [Reply::Hang]);
    start_manual_failover(&mut harness);
    assert_eq!(harness.phases("tell"), "observe");
}

/// A skipped step does not count as missing.
#[test]
fn gather_step_ignores_skipped_members() {
    let mut harness = Harness::settled(settings_with(|s| {
        let members = vec!["a".into(), "b".into()];
        s.plans[0] = small_plan("regional", "a", EffectKind::Scale);
        s.plans[0].steps.push(step("b", &[], EffectKind::Scale));
        s.plans[0].steps.push(step_with_work("all", &["a", "b"], Work::Gather { of: members, minimum: 2 }));
    }));
    harness.script_replies("b", Phase::Apply, [Reply::Return(refused(false))]);
    start_manual_failover(&mut harness);
    harness.run_for(1);
    stop_reason(&harness, "b");
    harness.command(Command::StepSkip { run: None, step: "b".into() }).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done), "{:?}", harness.step_state("all"));
}

#[test]
fn recovery_is_notified_once_if_steps_remain() {
    let mut harness = Harness::settled(settings_with(|s| {
        let mut audit = step("audit", &["route"], EffectKind::Call);
        audit.terms.post_recovery = true;
        s.plans[0].steps.push(audit);
        long_timeouts(s);
    }));
    harness.script_replies("route", Phase::Observe, [Reply::Hang]);
    start_manual_failover(&mut harness);
    harness.run_for(1);
    assert!(harness.notices_of(NoticeKind::RunRecovered).is_empty());
    harness.run_for(80);
    assert_eq!(harness.result(), Some(RunResult::Done), "{:?}", harness.step_state("route"));
    let notices = harness.notices_of(NoticeKind::RunRecovered);
    assert!(notices.len() == 1 && notices[0].subject.contains("; 1 step follows"), "{notices:?}");
    let harness = Harness::in_outage(settings(), 40);
    assert_eq!((harness.result(), harness.notices_of(NoticeKind::RunRecovered).len()), (Some(RunResult::Done), 0));
}

/// A manual run may start while the primary is up, so no probe result ends it, even after a restart.
#[test]
fn manual_run_resumes_after_restart_with_healthy_primary() {
    let mut harness = Harness::settled(settings());
    for step in ["fence", "scale"] {
        harness.script_replies(step, Phase::Observe, [Reply::Hang]);
    }
    start_manual_failover(&mut harness);
    assert_eq!(harness.changes(), "");
    harness.restart(harness.durable.len());
    harness.run_for(20);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// Down is not treated as Up even when the hold time is zero.
#[test]
fn steadily_down_probe_never_passes_verification() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("backup"));
        let work = Work::VerifyProbe { probe: "backup".into(), hold: HumanDuration::ZERO };
        s.plans[0].point_of_no_return = None;
        s.plans[0].steps = vec![step_with_work("verify", &[], work)];
    }));
    harness.set_observation("backup", failing_probe());
    harness.run_for(10);
    start_manual_failover(&mut harness);
    harness.run_for(10);
    assert_eq!(harness.result(), None, "{:?}", harness.step_state("verify"));
    harness.set_observation("backup", up());
    harness.run_for(5);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn task_notice_shows_due_time_and_marks_reminders() {
    let subjects_for = |work| {
        let mut harness = Harness::settled(with_steps(vec![step_with_work("people", &[], work)]));
        start_manual_failover(&mut harness);
        harness.run_for(25);
        harness
            .notices_of(NoticeKind::ApprovalAsked)
            .iter()
            .map(|subjects_for| subjects_for.subject.clone())
            .collect::<Vec<_>>()
    };
    let tasks = subjects_for(Work::Task { message: "call them".into(), remind: Some(HumanDuration::secs(20)) });
    assert_eq!(tasks.len(), 2, "{tasks:?}");
    assert!(tasks[0].contains(" has a task for you: call them, due ") && !tasks[0].contains("still"), "{tasks:?}");
    assert!(tasks[1].contains(" still has a task for you: call them, due "), "{tasks:?}");
    let approval_subjects = subjects_for(Work::Approval { message: "go on?".into() });
    assert!(
        approval_subjects.len() == 1 && approval_subjects[0].contains(" asks: go on? (failoverd step approve people"),
        "{approval_subjects:?}"
    );
}

/// The step waits for the precheck of the primary, which does not finish within the step's timeout.
#[test]
fn timed_out_step_is_not_applied() {
    let mut harness = Harness::settled(settings_with(|s| s.plans[0].steps[0].timeout = HumanDuration::millis(100)));
    harness.serves_probe_now = false;
    harness.start_outage();
    while harness.count_entries(|entry| matches!(entry, JournalEntry::StepParked { .. })) == 0 {
        harness.advance();
    }
    assert_eq!(stop_reason(&harness, "fence"), "timed out");
    assert!(!harness.changes().contains("fence"), "{}", harness.changes());
}

#[test]
fn outcome_of_wrong_phase_is_not_retried_immediately() {
    let mut harness = Harness::settled(settings_with(|s| s.plans[0].steps[0].timeout = HumanDuration::secs(2)));
    harness.script_replies("fence", Phase::Observe, [Reply::Hang]);
    start_manual_failover(&mut harness);
    let call = harness.calls.iter().find(|call| call.step.as_str() == "fence").unwrap().call;
    harness.set_time(harness.now.mono + Duration::from_secs(2));
    harness.send_event(EngineEvent::Outcome {
        call,
        outcome: CallOutcome::Verified(Verified::yes("it works")),
        blocker: None,
    });
    assert_eq!(harness.phases("fence"), "observe");
    harness.run_for(1);
    assert_eq!(harness.phases("fence"), "observe observe");
}

#[test]
fn observation_that_has_used_up_the_timeout_is_the_last() {
    for (took_ms, phases) in [(1_950, "observe"), (1_500, "observe observe")] {
        let mut harness = Harness::settled(settings_with(|s| s.plans[0].steps[0].timeout = HumanDuration::secs(2)));
        harness.script_always("fence", Phase::Observe, &Reply::Hang);
        start_manual_failover(&mut harness);
        let call = harness.calls.iter().find(|call| call.step.as_str() == "fence").unwrap().call;
        harness.set_time(harness.now.mono + Duration::from_millis(took_ms));
        let outcome = CallOutcome::Observed(Observed::Unknown { reason: "no connection in time".into() });
        harness.send_event(EngineEvent::Outcome { call, outcome, blocker: None });
        harness.run_for(1);
        assert_eq!(harness.phases("fence"), phases);
    }
}
