//! The precheck: a last probe of the primary before a run makes its first change.

use std::time::Duration;

use crate::commands::failover;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

/// Returns a harness whose run has just started and is waiting for the test to supply the precheck results.
fn start_precheck(settings: Settings) -> Harness {
    let mut harness = Harness::settled(settings);
    harness.serves_probe_now = false;
    harness.start_outage();
    while harness.runs().is_empty() {
        harness.advance();
    }
    harness
}

fn abort_reason(harness: &Harness) -> String {
    harness.latest_run().abort.as_ref().map(|abort| abort.cause.to_string()).unwrap_or_default()
}

#[test]
fn recovered_primary_aborts_run_without_changes() {
    let mut harness = start_precheck(settings());
    assert!(harness.engine.status(harness.now).run.unwrap().last_look);
    assert_eq!(harness.changes(), "");
    harness.end_outage();
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert!(abort_reason(&harness).contains("answered"), "{}", abort_reason(&harness));
    assert_eq!(harness.changes(), "");
    // The aborted run was not a failover, so neither the cool-down nor `already_run` blocks the next one.
    harness.run_for(10);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.runs().len(), 2);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn single_healthy_response_fails_precheck() {
    let mut harness = start_precheck(settings());
    harness.end_outage();
    harness.run_for(1);
    harness.start_outage();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    let ended = harness.now.mono;
    harness.run_for(8);
    assert_eq!(harness.decision(), "hold:confirming");
    assert_eq!(harness.runs().len(), 1, "confirmed again for as long as at first");
    harness.run_for(5);
    assert_eq!(harness.runs().len(), 2, "{:?}", harness.now.mono.since(ended));
}

#[test]
fn attempts_started_before_precheck_are_ignored() {
    let mut harness = start_precheck(settings());
    for probe in PRIMARY_PROBES {
        let started = harness.now.mono.minus(Duration::from_millis(1));
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started, observation: failing_probe() });
    }
    assert_eq!(harness.changes(), "");
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn inconclusive_precheck_aborts_run() {
    let mut harness = start_precheck(settings());
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, ProbeObservation::unknown(CauseKind::LocalSettings, "no certificate"));
    }
    harness.run_for(4);
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    assert!(abort_reason(&harness).contains("could not confirm"), "{}", abort_reason(&harness));
    assert_eq!(harness.changes(), "");
}

#[test]
fn precheck_waits_for_attempts_that_a_busy_daemon_makes_late() {
    let mut harness = start_precheck(settings());
    for _ in 0..8 {
        harness.set_time(harness.now.mono + Duration::from_millis(400));
        harness.send_event(EngineEvent::Tick);
    }
    assert_eq!((harness.result(), harness.changes().as_str()), (None, ""));
    harness.run_for(4);
    assert_eq!((harness.result(), harness.runs().len()), (Some(RunResult::Done), 1));
}

#[test]
fn precheck_waits_for_a_daemon_that_is_out_of_sockets() {
    let mut harness = start_precheck(settings());
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, ProbeObservation::unknown(CauseKind::LocalResource, "too many open files"));
    }
    harness.run_for(4);
    assert_eq!((harness.result(), harness.changes().as_str()), (None, ""));
    harness.start_outage();
    harness.run_for(8);
    assert_eq!((harness.result(), harness.runs().len()), (Some(RunResult::Done), 1));
}

#[test]
fn precheck_without_observations_aborts_run() {
    let mut harness = start_precheck(settings());
    for _ in 0..160 {
        harness.set_time(harness.now.mono + Duration::from_millis(400));
        harness.send_event(EngineEvent::Tick);
    }
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

#[test]
fn precheck_fails_while_anchors_are_down() {
    let mut harness = start_precheck(settings_with(|s| {
        s.probes.push(probe("dns"));
        s.anchors = vec!["dns".into()];
        s.anchors_at_least = 1;
    }));
    harness.set_observation("dns", failing_probe());
    harness.run_for(4);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

#[test]
fn precheck_waits_for_the_end_of_a_tilt() {
    for (has_recovered, result) in [(false, RunResult::Done), (true, RunResult::Aborted)] {
        let mut harness = start_precheck(settings());
        harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(30) });
        harness.run_for(8);
        assert_eq!((harness.result(), harness.changes().as_str()), (None, ""));
        if has_recovered {
            harness.end_outage();
        }
        harness.run_for(8);
        assert_eq!((harness.result(), harness.runs().len()), (Some(result), 1));
    }
}

#[test]
fn stalls_without_end_abort_the_precheck() {
    let mut harness = start_precheck(settings());
    for _ in 0..14 {
        harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(1) });
        harness.run_for(5);
    }
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

#[test]
fn manual_run_skips_precheck() {
    let mut harness = Harness::settled(settings());
    harness.command(failover(REGIONAL)).unwrap();
    assert_eq!(harness.result(), Some(RunResult::Done), "although everything is up");
}

#[test]
fn pause_before_first_change_expires_precheck() {
    let mut harness = Harness::settled(settings_with(long_timeouts));
    for step in ["fence", "scale"] {
        harness.script_replies(step, Phase::Observe, [Reply::Hang]);
    }
    harness.start_outage();
    harness.run_for(14);
    harness.command(Command::Pause).unwrap();
    harness.run_for(70);
    harness.end_outage();
    harness.run_for(3);
    harness.command(Command::Resume).unwrap();
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

#[test]
fn approval_step_before_first_change_expires_precheck() {
    let approval = step_with_work("ask", &[], Work::Approval { message: "really?".into() });
    let steps = vec![approval, step("promote", &["ask"], EffectKind::Promote)];
    for (recovered, changes) in [(true, ""), (false, "promote")] {
        let mut harness = Harness::in_outage(with_steps(steps.clone()), 45);
        if recovered {
            harness.end_outage();
        }
        harness.run_for(3);
        harness.command(Command::StepApprove { run: None, step: "ask".into() }).unwrap();
        harness.run_for(5);
        assert_eq!(harness.changes(), changes, "the primary is back: {recovered}");
    }
}

#[test]
fn notify_step_is_not_a_change() {
    let approval = step_with_work("ask", &["tell"], Work::Approval { message: "really?".into() });
    let notify = step("tell", &[], EffectKind::Notify);
    let mut harness =
        Harness::in_outage(with_steps(vec![notify, approval, step("promote", &["ask"], EffectKind::Promote)]), 45);
    harness.end_outage();
    harness.run_for(3);
    harness.command(Command::StepApprove { run: None, step: "ask".into() }).unwrap();
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), "tell"));
    // The aborted run was not a failover, so neither the cool-down nor `already_run` blocks the next one.
    harness.run_for(10);
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.runs().len(), 2, "{}", harness.decision());
}

#[test]
fn reload_during_precheck_does_not_mix_up_probes() {
    let mut harness = start_precheck(settings());
    let mut reversed = settings();
    reversed.probes.reverse();
    harness.reload(reversed);
    harness.run_for(2);
    assert_eq!(harness.result(), Some(RunResult::Done));

    // The reload removes the scenario, the plan and their probes. The run is pinned, but its precheck cannot pass.
    let mut harness = start_precheck(settings());
    harness.reload(settings_with(|s| {
        s.scenarios.clear();
        s.plans.clear();
        s.probes.retain(|probe| probe.name.as_str() == "standby");
    }));
    harness.run_for(5);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

/// Waits for the next run and fails its precheck with a brief recovery of the primary. Returns the seconds waited.
fn fail_next_precheck(harness: &mut Harness) -> u64 {
    let (start, runs) = (harness.now.mono, harness.runs().len());
    while harness.runs().len() == runs {
        harness.advance();
        assert!(harness.now.mono.since(start) < Duration::from_secs(200), "{}", harness.decision());
    }
    let waited = harness.now.mono.since(start).as_secs();
    harness.end_outage();
    harness.run_for(1);
    harness.start_outage();
    assert_eq!(harness.result(), Some(RunResult::Aborted));
    waited
}

fn page_count(harness: &Harness, kind: NoticeKind) -> usize {
    harness.notices_of(kind).iter().filter(|notice| notice.importance == Importance::Page).count()
}

#[test]
fn failed_prechecks_back_off_and_stop_paging() {
    let mut harness = Harness::settled(settings());
    harness.serves_probe_now = false;
    harness.start_outage();
    let waits: Vec<u64> = (0..7).map(|_| fail_next_precheck(&mut harness)).collect();
    assert!(waits[0] <= 13 && waits[1] <= 11, "{waits:?}");
    assert!((18..=20).contains(&waits[2]) && (38..=40).contains(&waits[3]), "each one doubles the wait: {waits:?}");
    assert!(waits[4..].iter().all(|waits| (58..=60).contains(waits)), "at most a minute: {waits:?}");
    assert_eq!((page_count(&harness, NoticeKind::RunStarted), page_count(&harness, NoticeKind::RunEnded)), (1, 1));
    assert_eq!(harness.notices_of(NoticeKind::RunEnded).len(), 7, "who wants to know is told");
    harness.run_for(1);
    assert_eq!((harness.decision().as_str(), page_count(&harness, NoticeKind::Holding)), ("hold:looks_in_vain", 1));

    // When the precheck finally passes, operators are paged that the run continues.
    harness.serves_probe_now = true;
    harness.run_for(62);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!((page_count(&harness, NoticeKind::RunStarted), page_count(&harness, NoticeKind::RunEnded)), (2, 2));
}

#[test]
fn recovery_resets_precheck_backoff() {
    let mut harness = Harness::settled(settings());
    harness.serves_probe_now = false;
    harness.start_outage();
    let _: Vec<u64> = (0..4).map(|_| fail_next_precheck(&mut harness)).collect();
    harness.end_outage();
    harness.run_for(5);
    assert_eq!(harness.decision(), "none");
    harness.start_outage();
    assert!(fail_next_precheck(&mut harness) <= 13);
    assert_eq!(page_count(&harness, NoticeKind::RunStarted), 2);
}

/// With an RTO of 110 s and a plan of 30 s × 120 %, the decision deadline is 74 s regardless of earlier prechecks.
#[test]
fn precheck_backoff_ends_at_decision_deadline() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.scenarios[0].rto = HumanDuration::secs(110);
        s.plans[0].steps = vec![step("promote", &[], EffectKind::Promote)];
        s.plans[0].steps[0].estimate = HumanDuration::secs(30);
    }));
    harness.serves_probe_now = false;
    let start = harness.now.mono;
    harness.start_outage();
    let _: Vec<u64> = (0..4).map(|_| fail_next_precheck(&mut harness)).collect();
    assert!(harness.now.mono.since(start) < Duration::from_secs(78), "{:?}", harness.now.mono.since(start));
}

/// The journal may be slow, so observations between the precheck and the first change still count.
#[test]
fn recovery_between_precheck_and_change_aborts_run() {
    let mut harness = Harness::settled(settings());
    let steps: Vec<StepName> = settings().plans[0].steps.iter().map(|step| step.name.clone()).collect();
    for step in &steps {
        harness.script_always(step.as_str(), Phase::Observe, &Reply::Hang);
    }
    harness.start_outage();
    while harness.runs().is_empty() {
        harness.advance();
    }
    // The precheck passes. The primary recovers while the first steps' observations are still in flight.
    harness.run_for(1);
    assert!(!harness.calls.is_empty() && harness.result().is_none(), "{:?}", harness.latest_run());
    harness.end_outage();
    harness.run_for(2);
    let pending: Vec<CallId> = harness.calls.iter().map(|call| call.call).collect();
    for step in &steps {
        harness.clear_script(step.as_str(), Phase::Observe);
    }
    for call in pending {
        harness.send_event(EngineEvent::Outcome { call, outcome: not_done(), blocker: None });
    }
    harness.run_for(40);
    assert_eq!(harness.changes(), "", "it is back: nothing is changed");
    assert_eq!(harness.result(), Some(RunResult::Aborted));
}

/// Returns a harness whose precheck has passed, and the pending calls of its first steps. Complete them with
/// [`complete_calls`].
fn pass_precheck(settings: Settings, drive_precheck: impl FnOnce(&mut Harness)) -> (Harness, Vec<CallId>) {
    let steps: Vec<StepName> = settings.plans[0].steps.iter().map(|step| step.name.clone()).collect();
    let mut harness = Harness::settled(settings);
    harness.serves_probe_now = false;
    for step in &steps {
        harness.script_always(step.as_str(), Phase::Observe, &Reply::Hang);
    }
    drive_precheck(&mut harness);
    assert!(!harness.engine.status(harness.now).run.expect("a run").last_look, "{:?}", harness.latest_run());
    steps.iter().for_each(|step| harness.clear_script(step.as_str(), Phase::Observe));
    let pending = harness.calls.iter().map(|call| call.call).collect();
    (harness, pending)
}

fn complete_calls(harness: &mut Harness, pending: Vec<CallId>) {
    for call in pending {
        harness.send_event(EngineEvent::Outcome { call, outcome: not_done(), blocker: None });
    }
}

#[test]
fn late_response_to_earlier_attempt_repeats_precheck() {
    let observe = |harness: &mut Harness, probe: &str, start: MonoTime, observation: ProbeObservation| {
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started: start, observation });
    };
    let mut up_started = MonoTime::ZERO;
    let (mut harness, pending) = pass_precheck(settings(), |harness| {
        harness.start_outage();
        while harness.runs().is_empty() {
            harness.advance();
        }
        let start = harness.now.mono;
        let after = |milliseconds| start + Duration::from_millis(milliseconds);
        up_started = after(20);
        harness.set_time(after(30));
        PRIMARY_PROBES.iter().for_each(|probe| observe(harness, probe, after(10), failing_probe()));
    });
    PRIMARY_PROBES.iter().for_each(|probe| observe(&mut harness, probe, up_started, up()));
    complete_calls(&mut harness, pending);
    assert_eq!(harness.changes(), "", "it is looked again first");
    harness.end_outage();
    harness.run_for(20);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

/// Sends votes from two other failure domains that the primary is down.
fn send_peer_votes(harness: &mut Harness) {
    for (vantage, domain) in [("w1", "b"), ("w2", "c")] {
        PRIMARY_PROBES.iter().for_each(|probe| harness.vote(vantage, domain, probe, Health::Down));
        harness.vote(vantage, domain, "standby", Health::Up);
    }
}

/// Peers probe on their own interval, not in response to this daemon's precheck.
#[test]
fn peer_votes_just_before_precheck_can_pass_it() {
    let mut harness = Harness::settled(settings_with(|s| s.quorum = 2));
    harness.serves_probe_now = false;
    harness.start_outage();
    while harness.runs().is_empty() {
        send_peer_votes(&mut harness);
        assert!(harness.runs().is_empty(), "else their word is of the look");
        harness.advance();
    }
    PRIMARY_PROBES.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
    harness.run_for(3);
    assert!(!harness.changes().is_empty(), "{:?}", harness.latest_run());
}

#[test]
fn local_response_repeats_precheck_passed_by_peers() {
    let (mut harness, pending) = pass_precheck(settings_with(|s| s.quorum = 2), |harness| {
        harness.start_outage();
        for _ in 0..60 {
            send_peer_votes(harness);
            harness.advance();
            // The local probes lose visibility as soon as the precheck starts.
            if !harness.runs().is_empty() {
                PRIMARY_PROBES.iter().for_each(|probe| harness.set_observation(probe, unknown_probe()));
            }
            if harness.engine.status(harness.now).run.is_some_and(|run| !run.last_look) {
                break;
            }
        }
    });
    let now = harness.now.mono;
    for probe in PRIMARY_PROBES {
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started: now, observation: up() });
    }
    complete_calls(&mut harness, pending);
    assert_eq!(harness.changes(), "", "it is looked again first");
    harness.end_outage();
    harness.run_for(20);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

/// The probe tasks hang, so only the engine's scheduled wake-up ends the precheck.
#[test]
fn precheck_times_out_by_scheduled_wake_up() {
    let mut harness = start_precheck(settings());
    let start = harness.now.mono;
    while harness.result().is_none() {
        let wake = harness.engine.next_wake().expect("the look has an end");
        harness.set_time(wake.max(harness.now.mono));
        harness.send_event(EngineEvent::Tick);
        assert!(harness.now.mono.since(start) < Duration::from_secs(70), "{:?}", harness.latest_run());
    }
    assert_eq!(harness.now.mono.since(start), Duration::from_secs(60), "the longest wait for a busy daemon");
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
}

/// Only a healthy response invalidates the precheck. If each Down repeated it, a run with a slow journal would never
/// reach its first change.
#[test]
fn further_down_observations_do_not_repeat_precheck() {
    let (mut harness, pending) = pass_precheck(settings(), confirm_primary_down);
    let now = harness.now.mono + Duration::from_millis(1);
    harness.set_time(now);
    for probe in PRIMARY_PROBES {
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started: now, observation: failing_probe() });
    }
    complete_calls(&mut harness, pending);
    assert!(!harness.changes().is_empty(), "{:?}", harness.latest_run());
}

fn is_in_precheck(harness: &Harness) -> bool {
    harness.engine.status(harness.now).run.is_some_and(|run| run.last_look)
}

fn confirm_primary_down(harness: &mut Harness) {
    harness.start_outage();
    while harness.runs().is_empty() {
        harness.advance();
    }
    let now = harness.now.mono;
    for probe in PRIMARY_PROBES {
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started: now, observation: failing_probe() });
    }
}

/// The precheck expires whatever delayed the first change, even if no observation contradicts it.
#[test]
fn precheck_expires_after_ten_seconds() {
    for (milliseconds, is_repeated) in [(10_000, false), (10_001, true)] {
        let (mut harness, pending) = pass_precheck(settings(), confirm_primary_down);
        harness.set_time(harness.now.mono + Duration::from_millis(milliseconds));
        complete_calls(&mut harness, pending);
        assert_eq!(harness.changes().is_empty(), is_repeated, "{milliseconds}: {:?}", harness.latest_run());
        assert_eq!(is_in_precheck(&harness), is_repeated, "{milliseconds}");
    }
}

#[test]
fn healthy_response_repeats_precheck_immediately() {
    let (mut harness, pending) = pass_precheck(settings(), confirm_primary_down);
    let now = harness.now.mono + Duration::from_millis(1);
    harness.set_time(now);
    harness.send_event(EngineEvent::Probed { probe: "api".into(), started: now, observation: up() });
    complete_calls(&mut harness, pending);
    assert!(is_in_precheck(&harness), "{:?}", harness.latest_run());
}

#[test]
fn passing_first_precheck_sends_no_extra_page() {
    let harness = Harness::in_outage(settings(), 30);
    assert_eq!((harness.result(), page_count(&harness, NoticeKind::RunStarted)), (Some(RunResult::Done), 1));
}

/// A daemon that becomes isolated between the precheck and the change would not see the primary recover.
#[test]
fn anchor_failure_after_precheck_repeats_it() {
    let anchored = |quorum| {
        settings_with(|s| {
            s.probes.push(probe("dns"));
            s.anchors = vec!["dns".into()];
            s.anchors_at_least = 1;
            s.quorum = quorum;
        })
    };
    let fail_anchor = |harness: &mut Harness| {
        for _ in 0..3 {
            let now = harness.now.mono + Duration::from_millis(1);
            harness.set_time(now);
            harness.send_event(EngineEvent::Probed { probe: "dns".into(), started: now, observation: failing_probe() });
        }
    };
    for (anchor_fails, changes) in [(false, true), (true, false)] {
        let (mut harness, pending) = pass_precheck(anchored(1), |harness| {
            confirm_primary_down(harness);
            let now = harness.now.mono + Duration::from_millis(1);
            harness.set_time(now);
            harness.send_event(EngineEvent::Probed { probe: "dns".into(), started: now, observation: up() });
        });
        if anchor_fails {
            fail_anchor(&mut harness);
        }
        complete_calls(&mut harness, pending);
        assert_eq!((!harness.changes().is_empty(), is_in_precheck(&harness)), (changes, !changes));
    }
    // If peer votes passed the precheck, the daemon's own isolation changes nothing.
    let mut harness = Harness::settled(anchored(2));
    harness.serves_probe_now = false;
    harness.start_outage();
    while harness.runs().is_empty() {
        send_peer_votes(&mut harness);
        harness.advance();
    }
    harness.set_observation("dns", failing_probe());
    for _ in 0..20 {
        send_peer_votes(&mut harness);
        harness.advance();
    }
    assert!(!harness.changes().is_empty(), "{:?}", harness.latest_run());
}
