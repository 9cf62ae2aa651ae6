//! Progress that is driven only by the engine's scheduled wake-ups.

use crate::commands::failover;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEffect, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

/// A hanging apply times out and is observed even if no other event arrives.
#[test]
fn timer_times_out_hanging_apply() {
    let mut harness = Harness::settled(settings_with(|settings| {
        long_timeouts(settings);
        // No probe reports meanwhile, so the predicted loss grows with the clock.
        settings
            .scenarios
            .iter_mut()
            .for_each(|scenario| scenario.rpo = Some(failoverd_kernel::model::HumanDuration::secs(600)));
    }));
    harness.script_replies("fence", Phase::Apply, [Reply::Hang]);
    harness.command(failover(REGIONAL)).unwrap();
    assert_eq!(harness.phases("fence"), "observe apply");
    let start = harness.now.mono;
    while harness.phases("fence") == "observe apply" {
        let wake = harness.engine.next_wake().expect("somebody has to give it up");
        harness.set_time(wake);
        harness.send_event(EngineEvent::Tick);
        assert!(harness.now.mono.since(start).as_secs() < 150, "{}", harness.phases("fence"));
    }
    assert_eq!(harness.now.mono.since(start).as_secs(), 125, "120 s for the call, and 5 s more");
    // The backoff before the second attempt.
    while harness.result().is_none() {
        harness.set_time(harness.engine.next_wake().expect("the run goes on"));
        harness.send_event(EngineEvent::Tick);
        assert!(harness.now.mono.since(start).as_secs() < 130, "{}", harness.phases("fence"));
    }
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert!(harness.phases("fence").starts_with("observe apply observe"), "{}", harness.phases("fence"));
}

/// A witness's vote, and any confirmation based on it, expires on time. If it expired only at the next event, the
/// witness might have voted again by then.
#[test]
fn timer_expires_witness_vote() {
    let mut harness = Harness::settled(settings_with(|s| s.quorum = 2));
    harness.start_outage();
    harness.run_for(3);
    for probe in PRIMARY_PROBES {
        harness.vote("w", "b", probe, Health::Down);
    }
    let voted_at = harness.now.mono;
    assert_eq!(harness.decision(), "hold:confirming");
    harness.run_for(2);
    let expires = voted_at + settings().probes[0].max_age.get();
    while harness.now.mono <= expires {
        let wake = harness.engine.next_wake().expect("an expiry").min(expires + std::time::Duration::from_nanos(1));
        harness.set_time(wake);
        if harness.engine.next_wake() == Some(wake) {
            harness.send_event(EngineEvent::Tick);
        }
    }
    assert_eq!(harness.decision(), "hold:inconclusive");
}

/// A timer alone is enough to report that the condition cannot be evaluated.
#[test]
fn timer_reports_missing_verdicts() {
    let mut harness = Harness::settled(settings());
    for wakes in 0.. {
        if !harness.notices_of(NoticeKind::Blind).is_empty() {
            break;
        }
        let wake = harness.engine.next_wake().expect("it has to be told");
        harness.set_time(wake.max(harness.now.mono));
        harness.send_event(EngineEvent::Tick);
        assert!(wakes < 100, "{wake:?}");
    }
}

/// The probe tasks hang. The leader is woken when its last vote expires, and again after five seconds without a
/// verdict.
#[test]
fn timer_hands_over_leadership_when_probes_hang() {
    for last_observation in [up(), failing_probe()] {
        let mut harness = Harness::follower(settings());
        harness.send_event(EngineEvent::Leads { term: Term(1) });
        harness.command(Command::Pause).unwrap();
        for probe in ["api", "db", "cache", "standby"] {
            harness.set_observation(probe, last_observation.clone());
        }
        harness.run_for(20);
        let (start, mut gaps) = (harness.now.mono, Vec::new());
        let handed_over =
            |harness: &Harness| harness.effects.iter().any(|effect| matches!(effect, EngineEffect::HandOver { .. }));
        while !handed_over(&harness) {
            let wake = harness.engine.next_wake().expect("it has to be looked at again");
            gaps.push(wake.since(harness.now.mono).as_millis());
            harness.set_time(wake);
            harness.send_event(EngineEvent::Tick);
            assert!(gaps.len() < 100 && harness.now.mono.since(start).as_secs() < 120, "{gaps:?}");
        }
        let gaps: Vec<u128> = gaps.into_iter().filter(|gap| *gap > 0).collect();
        assert_eq!(gaps.last(), Some(&5000), "{gaps:?}");
    }
}

#[test]
fn resume_never_grants_more_than_one_timeout() {
    let mut harness = Harness::settled(settings_with(|settings| {
        let step = &mut settings.plans[0].steps[0];
        step.work = Work::Task { message: "Call the provider.".into(), remind: None };
        (step.timeout, step.on_error) = (HumanDuration::secs(12), OnError::Park);
    }));
    let settings = harness.engine.settings().clone();
    harness.command(crate::commands::failover(settings.scenarios[0].name.as_str())).unwrap();
    for _ in 0..3 {
        harness.run_for(5);
        harness.command(failoverd_kernel::Command::Pause).unwrap();
        harness.command(failoverd_kernel::Command::Resume).unwrap();
    }
    harness.run_for(11);
    assert!(!harness.is_stopped(settings.plans[0].steps[0].name.as_str()));
    harness.run_for(2);
    assert!(harness.is_stopped(settings.plans[0].steps[0].name.as_str()));
}
