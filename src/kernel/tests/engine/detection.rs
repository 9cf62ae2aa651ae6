//! Detection edge cases: Unknown verdicts, vote expiry, isolation and late observations.

use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::{EngineEffect, EngineEvent};

use crate::harness::Harness;
use crate::settings::*;

/// Returns settings with two anchors, of which one must respond.
pub(crate) fn with_anchors() -> Settings {
    settings_with(|s| {
        s.probes.extend([probe("dns1"), probe("dns2")]);
        s.anchors = vec!["dns1".into(), "dns2".into()];
        s.anchors_at_least = 1;
    })
}

#[test]
fn everything_unknown_holds_and_pages_once() {
    let mut harness = Harness::settled(settings());
    for probe in ["api", "db", "cache", "standby"] {
        harness.set_observation(probe, unknown_probe());
    }
    harness.run_for(300);
    assert!(harness.runs().is_empty() && harness.calls.is_empty());
    let pages = harness.notices_of(NoticeKind::Blind);
    assert_eq!((pages.len(), pages[0].importance), (1, Importance::Page));
    let subject = &pages[0].subject;
    for part in ["api (", "db (", "cache (", "(local_resource: no socket)"] {
        assert!(subject.contains(part), "{subject}");
    }
    // The status reports the same cause, once.
    let reason = &harness.engine.status(harness.now).probes[0].why;
    assert_eq!(reason.matches("no socket").count(), 1, "{reason}");
    harness.end_outage();
    harness.run_for(10);
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, unknown_probe());
    }
    harness.run_for(60);
    let statuses: Vec<_> = harness.notices_of(NoticeKind::Blind).iter().map(|notice| notice.alert().status).collect();
    assert_eq!(statuses, [AlertStatus::Firing, AlertStatus::Resolved, AlertStatus::Firing]);
}

/// A condition may test for the Degraded or Unknown state.
#[test]
fn degraded_or_unknown_condition_is_met_only_in_that_state() {
    let degraded = ProbeObservation::degraded(Duration::from_millis(5), CauseKind::Slow, "slow");
    for (expected, observation) in [(ExpectedState::Degraded, degraded), (ExpectedState::Unknown, unknown_probe())] {
        let mut harness = Harness::settled(settings_with(|s| {
            s.scenarios[0].when = Condition::Probe(Subject { probe: "api".into(), is: expected });
        }));
        assert_eq!(harness.decision(), "none", "{expected:?}");
        harness.set_observation("api", observation);
        harness.run_for(8);
        assert_eq!(harness.decision(), "hold:confirming", "{expected:?}");
        harness.set_observation("api", up());
        // A probe is also unknown at the start, so this can be a relapse.
        harness.run_for(60);
        assert_eq!(harness.decision(), "none", "{expected:?}");
    }
}

#[test]
fn stale_votes_expire() {
    let mut harness = Harness::in_outage(settings(), 8);
    assert_eq!(harness.decision(), "hold:confirming");
    // No observation arrives for longer than `max_age`.
    harness.set_time(harness.now.mono + Duration::from_secs(6));
    harness.send_event(EngineEvent::Tick);
    assert_eq!(harness.decision(), "hold:inconclusive");
    harness.set_time(harness.now.mono + Duration::from_secs(20));
    harness.send_event(EngineEvent::Tick);
    assert!(harness.runs().is_empty(), "what was seen half a minute ago trips nothing");
    harness.run_for(1);
    assert_eq!(harness.decision(), "hold:confirming", "renewed by the first look, without a tick");
}

#[test]
fn isolated_daemon_does_not_fail_over() {
    let mut harness = Harness::settled(with_anchors());
    harness.fail_probes(&["dns1", "dns2"]);
    harness.start_outage();
    harness.run_for(120);
    assert!(harness.runs().is_empty() && harness.calls.is_empty());
    assert_eq!(harness.decision(), "none");
    assert!(harness.engine.status(harness.now).isolated);
    assert_eq!(harness.notices_of(NoticeKind::Blind).len(), 1);
    harness.end_outage();
    for probe in ["dns1", "dns2"] {
        harness.set_observation(probe, up());
    }
    harness.run_for(5);
    assert!(!harness.engine.status(harness.now).isolated);
}

#[test]
fn one_responding_anchor_meets_minimum() {
    let mut harness = Harness::settled(with_anchors());
    harness.set_observation("dns1", failing_probe());
    harness.start_outage();
    harness.run_for(20);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn anchors_are_probed_on_first_failure() {
    let mut harness = Harness::settled(with_anchors());
    harness.serves_probe_now = false;
    harness.effects.clear();
    harness.start_outage();
    harness.run_for(1);
    let was_requested = |name: &str| harness.effects.iter().any(|e| *e == EngineEffect::ProbeNow(name.into()));
    assert!(was_requested("dns1") && was_requested("dns2"));
    assert!(harness.effects.contains(&EngineEffect::Pace { probe: "api".into(), fast: true }));
}

/// The target fails once while the anchors still respond, and then the daemon's own link breaks. The series of failures
/// started before the isolation, but no other vantage confirms the verdict.
#[test]
fn isolation_after_first_failure_is_detected() {
    let mut harness = Harness::settled(with_anchors());
    harness.start_outage();
    harness.run_for(1);
    harness.fail_probes(&["dns1", "dns2"]);
    harness.run_for(120);
    assert!(harness.runs().is_empty(), "{}", harness.changes());
}

#[test]
fn late_anchor_response_settles_verdict_immediately() {
    let mut settings = with_anchors();
    settings.probes[4..].iter_mut().for_each(|anchor| anchor.fall = 10);
    let mut harness = Harness::settled(settings);
    for probe in ["dns1", "dns2"] {
        harness.set_observation(probe, unknown_probe());
    }
    harness.start_outage();
    harness.run_for(3);
    assert_eq!(harness.decision(), "none", "down, but are we isolated?");
    let started = harness.now.mono + Duration::from_millis(1);
    harness.set_time(started + Duration::from_millis(1));
    harness.send_event(EngineEvent::Probed { probe: "dns1".into(), started, observation: up() });
    assert_eq!(harness.decision(), "hold:confirming");
}

#[test]
fn late_and_repeated_observations_change_nothing() {
    let mut harness = Harness::settled(settings());
    let now = harness.now.mono;
    for _ in 0..10 {
        for probe in PRIMARY_PROBES {
            harness.send_event(EngineEvent::Probed { probe: probe.into(), started: now, observation: failing_probe() });
            let before = now.minus(Duration::from_secs(3));
            harness.send_event(EngineEvent::Probed {
                probe: probe.into(),
                started: before,
                observation: failing_probe(),
            });
        }
    }
    harness.run_for(30);
    assert_eq!(harness.decision(), "none");
}

#[test]
fn observation_of_unconfigured_probe_is_dropped() {
    let mut harness = Harness::settled(settings());
    harness.send_event(EngineEvent::Probed {
        probe: "gone".into(),
        started: harness.now.mono,
        observation: failing_probe(),
    });
    harness.vote("w", "b", "gone", Health::Down);
    assert_eq!(harness.decision(), "none");
}
