//! The phases of one step (observe, intent, apply, verify) and the failures that can interrupt them.

use std::assert_matches;
use std::time::Duration;

use crate::commands::failover;
use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEffect, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

fn observed(observed: Observed) -> Reply {
    Reply::Return(CallOutcome::Observed(observed))
}

fn verified(verified: Verified) -> Reply {
    Reply::Return(CallOutcome::Verified(verified))
}

/// Runs the standard plan after `script` has set up the targets' replies.
fn run_plan(script: impl FnOnce(&mut Harness)) -> Harness {
    run_plan_with(settings(), script)
}

fn run_plan_with(settings: Settings, script: impl FnOnce(&mut Harness)) -> Harness {
    let mut harness = Harness::settled(settings);
    script(&mut harness);
    harness.start_outage();
    harness.run_for(30);
    harness
}

#[test]
fn completed_change_is_not_applied_again() {
    let harness = run_plan(|harness| {
        harness.applied_steps.insert("fence".into());
    });
    assert_eq!(harness.phases("fence"), "observe verify");
    assert_matches!(harness.step_state("fence"), StepState::Ended(StepEnd::Done { already: true, .. }));
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// S6: a promoted database may be unable to accept writes, for example if each commit waits for a standby.
#[test]
fn existing_promotion_is_verified_before_routing() {
    let no_writes = || verified(Verified::NotYet { evidence: "a commit did not end".into() });
    let promoted_externally = run_plan(|harness| {
        harness.applied_steps.insert("promote".into());
        harness.script_always("promote", Phase::Verify, &no_writes());
    });
    let response_lost = run_plan(|harness| {
        harness.script_replies("promote", Phase::Apply, [Reply::PerformAndReturn(unknown())]);
        harness.script_always("promote", Phase::Verify, &no_writes());
    });
    for harness in [promoted_externally, response_lost] {
        assert!(harness.phases("promote").contains("observe verify"), "{}", harness.phases("promote"));
        assert!(harness.is_stopped("promote"), "{:?}", harness.step_state("promote"));
        assert_eq!(harness.phases("route"), "");
    }
}

/// A promotion made outside the daemon is a point of no return, even while it is still being verified.
#[test]
fn existing_promotion_is_point_of_no_return() {
    let evidence = || "by hand".to_owned();
    for observation in [Observed::Done { evidence: evidence() }, Observed::InProgress { evidence: evidence() }] {
        let settings = settings_with(|s| s.plans[0].steps[1].on_error = OnError::Compensate);
        let mut harness = run_plan_with(settings, |harness| {
            harness.script_replies("promote", Phase::Observe, [observed(observation)]);
            harness.script_replies(
                "promote",
                Phase::Verify,
                [verified(Verified::Failed { reason: "read-only".into() })],
            );
        });
        assert!(harness.is_stopped("promote"), "{:?}", harness.step_state("promote"));
        let abort = harness.command(Command::Abort { run: None, all: false });
        assert_eq!(abort.unwrap_err().code, "point_of_no_return");
        assert!(!harness.changes().contains('-'), "{}", harness.changes());
    }
}

#[test]
fn the_intent_comes_before_the_call_in_the_effects() {
    let harness = run_plan(|_| {});
    let position_of =
        |predicate: &dyn Fn(&EngineEffect) -> bool| harness.effects.iter().position(predicate).expect("an effect");
    for step in ["fence", "promote", "scale", "route", "tell"] {
        let intent = position_of(&|effect| {
            let EngineEffect::Journal(records) = effect else { return false };
            records
                .iter()
                .any(|r| matches!(&r.entry, JournalEntry::StepIntent { step: named, .. } if named.as_str() == step))
        });
        let call = position_of(
            &|effect| matches!(effect, EngineEffect::Call(call) if call.phase == Phase::Apply && call.step.as_str() == step),
        );
        assert!(intent < call, "{step}");
    }
}

#[test]
fn unknown_outcome_observed_as_done_is_not_retried() {
    let harness =
        run_plan(|harness| harness.script_replies("promote", Phase::Apply, [Reply::PerformAndReturn(unknown())]));
    assert_eq!(harness.phases("promote"), "observe apply observe verify");
    let StepState::Ended(StepEnd::Done { already, .. }) = harness.step_state("promote") else {
        panic!("{:?}", harness.latest_run())
    };
    assert!(!already, "it was us");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn unknown_outcome_observed_as_not_done_is_retried() {
    let harness = run_plan(|harness| harness.script_replies("promote", Phase::Apply, [Reply::Return(unknown())]));
    assert_eq!(harness.phases("promote"), "observe apply observe observe apply verify");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn unknown_outcome_in_progress_is_awaited() {
    let harness = run_plan(|harness| {
        harness.script_replies("promote", Phase::Apply, [Reply::Return(unknown())]);
        let in_progress = observed(Observed::InProgress { evidence: "modifying".into() });
        harness.script_replies("promote", Phase::Observe, [Reply::Return(not_done()), in_progress]);
    });
    assert_eq!(harness.phases("promote"), "observe apply observe verify");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// The target is busy and does not report if this change or another one is the cause.
#[test]
fn unknown_outcome_is_not_retried_while_state_is_unknown() {
    let harness = run_plan(|harness| {
        harness.script_replies("promote", Phase::Apply, [Reply::PerformAndReturn(unknown())]);
        let busy = || observed(Observed::Unknown { reason: "modifying".into() });
        harness.script_replies("promote", Phase::Observe, [Reply::Return(not_done()), busy(), busy()]);
    });
    assert_eq!(harness.phases("promote"), "observe apply observe observe observe verify");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn hanging_apply_becomes_unknown_outcome() {
    let mut harness = run_plan_with(settings_with(long_timeouts), |harness| {
        harness.script_replies("promote", Phase::Apply, [Reply::Hang])
    });
    let call =
        harness.calls.iter().rfind(|call| call.phase == Phase::Apply && call.step.as_str() == "promote").unwrap();
    let (hung_call, timeout) = (call.call, call.timeout);
    harness.run_for(timeout.as_secs() + 6);
    assert_eq!(harness.phases("promote"), "observe apply observe observe apply verify");
    assert!(!harness.effects.contains(&EngineEffect::Cancel(hung_call)), "what changes something is not cut off");
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// Without probe results or other events, the engine's scheduled wake-ups are enough to make progress (L2).
#[test]
fn hanging_apply_times_out_by_scheduled_wake_up() {
    let mut harness = run_plan_with(settings_with(long_timeouts), |harness| {
        harness.script_replies("promote", Phase::Apply, [Reply::Hang])
    });
    let call =
        harness.calls.iter().rfind(|call| call.phase == Phase::Apply && call.step.as_str() == "promote").unwrap();
    let end = harness.now.mono + call.timeout + Duration::from_secs(6);
    while let Some(wake) = harness.engine.next_wake().filter(|wake| *wake <= end) {
        harness.set_time(wake);
        harness.send_event(EngineEvent::Tick);
    }
    assert_eq!(harness.phases("promote"), "observe apply observe observe apply verify");
}

#[test]
fn late_and_repeated_outcomes_are_dropped() {
    let mut harness =
        run_plan(|harness| harness.script_replies("promote", Phase::Observe, [Reply::Return(not_done())]));
    let (calls, records) = (harness.calls.len(), harness.durable.len());
    for call in harness.calls.clone() {
        harness.send_event(EngineEvent::Outcome { call: call.call, outcome: unknown(), blocker: None });
        harness.send_event(EngineEvent::Outcome { call: CallId(999_999), outcome: refused(false), blocker: None });
    }
    harness.run_for(5);
    assert_eq!((harness.calls.len(), harness.durable.len()), (calls, records));
}

#[test]
fn a_duplicate_in_the_middle_of_the_step_is_dropped() {
    let mut harness = run_plan(|harness| harness.script_replies("promote", Phase::Verify, [Reply::Hang]));
    let apply =
        harness.calls.iter().rfind(|call| call.phase == Phase::Apply && call.step.as_str() == "promote").unwrap();
    let (call, records) = (apply.call, harness.durable.len());
    harness.send_event(EngineEvent::Outcome { call, outcome: refused(false), blocker: None });
    assert_eq!(harness.durable.len(), records);
}

#[test]
fn refusals_retry_with_bounded_jittered_backoff() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.plans[0].steps[0].retry =
            Retry { attempts: 6, backoff: HumanDuration::secs(1), max_backoff: HumanDuration::secs(4) };
    }));
    harness.script_always("fence", Phase::Apply, &Reply::Return(refused(true)));
    harness.start_outage();
    harness.run_for(60);
    assert!(harness.is_stopped("fence"));
    let times: Vec<WallTime> = harness
        .durable
        .iter()
        .filter(|record| matches!(&record.entry, JournalEntry::StepIntent { step, .. } if step.as_str() == "fence"))
        .map(|record| record.at)
        .collect();
    assert_eq!(times.len(), 6, "as many attempts as were allowed");
    let waits: Vec<u128> = times.windows(2).map(|pair| pair[1].since(pair[0]).as_millis()).collect();
    for (wait, bound) in waits.iter().zip([1000, 2000, 4000, 4000, 4000]) {
        assert!((bound / 2..=bound + 10).contains(wait), "{waits:?}");
    }
    assert!(waits[2] != waits[3] || waits[3] != waits[4], "without jitter: {waits:?}");
}

#[test]
fn impossible_step_is_not_applied() {
    let harness = run_plan(|harness| {
        harness.script_replies(
            "promote",
            Phase::Observe,
            [observed(Observed::Impossible { reason: "no such instance".into() })],
        );
    });
    assert_eq!(harness.phases("promote"), "observe");
    assert!(harness.is_stopped("promote"));
}

#[test]
fn inconclusive_observation_repeats_until_timeout() {
    let unknown = observed(Observed::Unknown { reason: "5xx".into() });
    let mut harness = run_plan(|harness| harness.script_always("promote", Phase::Observe, &unknown));
    harness.run_for(60);
    assert!(harness.is_stopped("promote"), "{:?}", harness.step_state("promote"));
    let observations = harness.phases("promote").matches("observe").count();
    assert!((10..40).contains(&observations), "{observations} looks in 60 s");

    let harness = run_plan(|harness| harness.script_replies("promote", Phase::Observe, vec![unknown.clone(); 3]));
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn failed_verification_stops_run() {
    for end in [Verified::NotYet { evidence: "old".into() }, Verified::Failed { reason: "gone".into() }] {
        let harness = run_plan(|harness| harness.script_always("route", Phase::Verify, &verified(end)));
        assert!(harness.is_stopped("route"));
    }
}

#[test]
fn refused_permit_stops_run() {
    let not_permitted = CallOutcome::NotPermitted { reason: "epoch overtaken".into() };
    let harness = run_plan(|harness| harness.script_replies("promote", Phase::Apply, [Reply::Return(not_permitted)]));
    assert!(harness.is_stopped("promote"));
    assert_eq!(harness.phases("promote"), "observe apply");
}

#[test]
fn on_error_continue_never_skips_promotion_or_routing() {
    for (step, result) in
        [("fence", Some(RunResult::Done)), ("scale", Some(RunResult::Done)), ("promote", None), ("route", None)]
    {
        let settings =
            settings_with(|s| s.plans[0].steps.iter_mut().for_each(|step| step.on_error = OnError::Continue));
        let harness = run_plan_with(settings, |harness| {
            harness.script_replies(step, Phase::Apply, [Reply::Return(refused(false))])
        });
        assert_eq!(harness.result(), result, "{step}");
        assert_eq!(harness.is_stopped(step), result.is_none(), "{step}");
    }
}

#[test]
fn failed_notification_never_fails_run() {
    for on_error in [OnError::Park, OnError::Compensate] {
        let settings = settings_with(|s| s.plans[0].steps[4].on_error = on_error);
        let harness = run_plan_with(settings, |harness| {
            harness.script_always("tell", Phase::Apply, &Reply::Return(refused(false)))
        });
        assert_eq!(harness.result(), Some(RunResult::Done));
        assert_matches!(harness.step_state("tell"), StepState::Ended(StepEnd::Failed { .. }));
    }
}

#[test]
fn wait_step_delays_next_step() {
    let wait = step_with_work("wait", &[], Work::Wait { duration: HumanDuration::secs(30) });
    let mut harness = Harness::in_outage(with_steps(vec![wait, step("scale", &["wait"], EffectKind::Scale)]), 14);
    let started = harness.latest_run().started;
    harness.run_for(20);
    assert_eq!(harness.changes(), "");
    harness.run_for(20);
    assert_eq!(harness.changes(), "scale");
    let StepState::Ended(_) = harness.step_state("wait") else { panic!("{:?}", harness.step_state("wait")) };
    let ended = harness.latest_run().steps[0].changed.unwrap();
    assert_eq!(ended.since(started).as_secs(), 30);
}

fn with_probe_verification(hold: u64) -> Settings {
    settings_with(|s| {
        s.probes.push(probe("backup"));
        let work = Work::VerifyProbe { probe: "backup".into(), hold: HumanDuration::secs(hold) };
        s.plans[0].point_of_no_return = None;
        s.plans[0].steps = vec![step("route", &[], EffectKind::Route), step_with_work("verify", &["route"], work)];
    })
}

#[test]
fn verify_probe_requires_uninterrupted_hold_within_step() {
    let mut harness = Harness::in_outage(with_probe_verification(10), 14);
    let is_verified = |harness: &Harness| matches!(harness.step_state("verify"), StepState::Ended(_));
    harness.run_for(8);
    assert!(!is_verified(&harness), "it has been up for long, but what counts is from here on");
    harness.set_observation("backup", failing_probe());
    harness.run_for(1);
    harness.set_observation("backup", up());
    harness.run_for(9);
    assert!(!is_verified(&harness), "one bad answer begins the hold afresh");
    harness.run_for(4);
    assert!(is_verified(&harness));
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn verify_probe_runs_probe_at_end_of_hold() {
    let harness = Harness::in_outage(with_probe_verification(10), 40);
    let hold_ms = |harness: &Harness| {
        let [route, verify] = [0, 1].map(|step| harness.latest_run().steps[step].changed.expect("it has ended"));
        verify.since(route).as_millis()
    };
    // The probe runs once a second, and the hold starts between two attempts.
    assert!((10_000..10_100).contains(&hold_ms(&harness)), "{} ms", hold_ms(&harness));
    assert_eq!(harness.result(), Some(RunResult::Done));
    let probe_requests =
        harness.effects.iter().filter(|effect| **effect == EngineEffect::ProbeNow("backup".into())).count();
    assert_eq!(probe_requests, 2, "at its beginning and at its end");
}

#[test]
fn call_carries_step_estimate() {
    let mut settings = with_probe_verification(0);
    settings.plans[0].steps[0].estimate = HumanDuration::secs(7);
    let harness = Harness::in_outage(settings, 30);
    let estimates: Vec<Duration> = harness.calls.iter().map(|call| call.estimate).collect();
    assert!(
        !estimates.is_empty() && estimates.iter().all(|estimate| *estimate == Duration::from_secs(7)),
        "{estimates:?}"
    );
}

#[test]
fn verify_probe_timeout_stops_run() {
    let mut harness = Harness::settled(with_probe_verification(10));
    harness.set_observation("backup", failing_probe());
    harness.start_outage();
    harness.run_for(80);
    assert!(harness.is_stopped("verify"));
}

#[test]
fn probe_returns_to_normal_interval_when_step_ends() {
    let paces = |harness: &Harness| -> Vec<bool> {
        let backup_pace = |effect: &EngineEffect| match effect {
            EngineEffect::Pace { probe, fast } if probe.as_str() == "backup" => Some(*fast),
            _ => None,
        };
        harness.effects.iter().filter_map(backup_pace).collect()
    };
    let completed = Harness::in_outage(with_probe_verification(10), 30);
    assert_eq!((completed.result(), paces(&completed)), (Some(RunResult::Done), vec![true, false]));

    for on_error in [OnError::Park, OnError::Compensate, OnError::Continue] {
        let mut settings = with_probe_verification(10);
        settings.plans[0].steps[1].on_error = on_error;
        let mut harness = Harness::settled(settings);
        harness.set_observation("backup", unknown_probe());
        harness.start_outage();
        harness.run_for(90);
        assert_eq!(paces(&harness), [true, false], "{on_error:?}");
    }

    let mut aborted = Harness::in_outage(with_probe_verification(30), 14);
    aborted.command(Command::Abort { run: None, all: false }).unwrap();
    assert_eq!(paces(&aborted), [true, false], "aborted");
}

/// Two steps time out at the same instant, and one of them starts an abort.
#[test]
fn simultaneous_step_failure_does_not_disturb_abort() {
    let verify_step = |name: &str| {
        let work = Work::VerifyProbe { probe: "backup".into(), hold: HumanDuration::secs(10) };
        step_with_work(name, &["scale"], work)
    };
    for (first, second) in [(OnError::Compensate, OnError::Park), (OnError::Compensate, OnError::Compensate)] {
        let mut harness = Harness::settled(settings_with(|s| {
            s.probes.push(probe("backup"));
            s.plans[0].point_of_no_return = None;
            s.plans[0].steps = vec![step("scale", &[], EffectKind::Scale), verify_step("one"), verify_step("two")];
            (s.plans[0].steps[1].on_error, s.plans[0].steps[2].on_error) = (first, second);
        }));
        harness.set_observation("backup", failing_probe());
        harness.start_outage();
        harness.run_for(100);
        assert_eq!(harness.result(), Some(RunResult::Aborted), "{:?}", harness.latest_run());
        assert_eq!(harness.changes(), "scale -scale");
        assert_eq!(harness.notices_of(NoticeKind::Daemon), Vec::<&Notice>::new(), "the state is in doubt");
    }
}

/// Returns a plan whose action cannot be observed, so only the journal records that it ran.
fn with_unobservable_step(repeat: Repeat) -> Settings {
    with_steps(vec![step_with_work("hook", &[], Work::Action(action("http.request", EffectKind::Call, repeat)))])
}

#[test]
fn unknown_outcome_of_unrepeatable_unobservable_step_stops_run() {
    let unobservable = observed(Observed::Unobservable);
    for (repeat, stops, phases) in [
        (Repeat::Never, true, "observe apply observe"),
        (Repeat::AtLeastOnce, false, "observe apply observe observe apply verify"),
    ] {
        let harness = run_plan_with(with_unobservable_step(repeat), |harness| {
            harness.script_always("hook", Phase::Observe, &unobservable);
            harness.script_replies("hook", Phase::Apply, [Reply::PerformAndReturn(unknown())]);
        });
        assert_eq!(harness.is_stopped("hook"), stops, "{repeat:?}");
        assert_eq!(harness.phases("hook"), phases, "{repeat:?}");
    }
}

#[test]
fn accepted_unobservable_step_is_not_repeated_after_crash() {
    let mut harness = run_plan_with(with_unobservable_step(Repeat::Never), |harness| {
        harness.script_always("hook", Phase::Observe, &observed(Observed::Unobservable));
        harness.script_replies("hook", Phase::Verify, [Reply::Hang]);
    });
    assert_matches!(harness.step_state("hook"), StepState::Applied(Applied::Accepted { .. }));
    harness.restart(harness.durable.len());
    harness.run_for(5);
    assert_eq!(harness.phases("hook").matches("apply").count(), 1);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn a_second_promotion_of_one_service_is_refused_by_the_ledger() {
    let steps = vec![step("one", &[], EffectKind::Promote), step("two", &["one"], EffectKind::Promote)];
    let mut harness = Harness::in_outage(with_steps(steps), 60);
    assert_eq!(harness.changes(), "one");
    assert_eq!(harness.notices_of(NoticeKind::Daemon).len(), 1, "and somebody is told");
    assert!(harness.command(failover(REGIONAL)).is_err());
}

#[test]
fn independent_steps_run_concurrently() {
    let mut harness = Harness::settled(settings());
    harness.script_replies("fence", Phase::Apply, [Reply::Hang]);
    harness.script_replies("scale", Phase::Apply, [Reply::Hang]);
    harness.start_outage();
    harness.run_for(15);
    assert_eq!(harness.changes(), "fence scale");
    harness.run_for(5);
    assert_eq!(harness.phases("promote"), "");
}

#[test]
fn every_call_has_a_bounded_timeout_and_the_epoch_of_its_run() {
    let harness = run_plan(|_| {});
    for call in &harness.calls {
        assert!(call.timeout > Duration::ZERO && call.timeout <= Duration::from_secs(60), "{call:?}");
        assert_eq!(call.epoch, harness.latest_run().epoch);
    }
    assert_eq!(harness.latest_run().epoch, Epoch(1));
}

/// After the preceding step, nothing remains that the run must wait for.
#[test]
fn final_task_is_notified_before_run_ends() {
    let mut settings = settings_with(|_| {});
    let task = Work::Task { message: "Make a new replica.".into(), remind: None };
    let mut last = step_with_work("replica", &["tell"], task);
    last.terms.post_recovery = true;
    settings.plans[0].steps.push(last);
    let harness = Harness::in_outage(settings, 60);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let requests = harness.notices_of(NoticeKind::ApprovalAsked);
    assert_eq!(requests.len(), 1, "{:?}", harness.notices);
    assert!(requests[0].subject.contains("has a task for you: Make a new replica."), "{}", requests[0].subject);
}
