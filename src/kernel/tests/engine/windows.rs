//! Gray failure: window probes over the observations of other probes.

use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::report::view::ProbeView;
use failoverd_kernel::{EngineEffect, EngineEvent};

use crate::harness::Harness;
use crate::settings::*;

const WINDOW_PROBE: &str = "shop";

fn window(sources: &[&str]) -> ProbeSettings {
    let settings = WindowSettings {
        of: sources.iter().map(|&name| name.into()).collect(),
        over: HumanDuration::secs(60),
        at_least: 20,
        latency: vec![LatencyLimit { percentile: 90, at_most: HumanDuration::millis(500) }],
        error_ratio: Some(0.2),
        burn_rate: None,
    };
    ProbeSettings { window: Some(Box::new(settings)), fall: 2, rise: 1, ..probe(WINDOW_PROBE) }
}

fn window_settings() -> Settings {
    settings_with(|s| s.probes.push(window(&["api", "cache"])))
}

fn slow() -> ProbeObservation {
    ProbeObservation::up(Duration::from_millis(900))
}

fn window_view(harness: &Harness) -> ProbeView {
    let status = harness.engine.status(harness.now);
    status.probes.into_iter().find(|view| view.name.as_str() == WINDOW_PROBE).expect("the window")
}

fn window_state(harness: &Harness) -> (Health, bool, String) {
    let view = window_view(harness);
    (view.health, view.degraded, view.why)
}

#[test]
fn sustained_latency_degrades_window_until_it_recovers() {
    let mut harness = Harness::settled(window_settings());
    assert_eq!(window_state(&harness), (Health::Up, false, String::new()));
    harness.set_observation("api", slow());
    harness.run_for(5);
    assert!(!window_view(&harness).degraded, "five of fifty answers");
    harness.run_for(20);
    let (health, degraded, reason) = window_state(&harness);
    assert!((health, degraded) == (Health::Up, true) && reason.starts_with("slow_window: p90 of "), "{reason}");
    assert!(window_view(&harness).latency_ms.is_some_and(|latency| (855.0..945.0).contains(&latency)));
    assert!(harness.runs().is_empty(), "gray failure is no outage");
    harness.set_observation("api", up());
    harness.run_for(70);
    assert_eq!(window_state(&harness), (Health::Up, false, String::new()));
}

/// `shop is degraded` is an ordinary condition and can trigger a plan.
#[test]
fn degraded_window_can_trigger_scenario() {
    let mut settings = window_settings();
    settings.scenarios[0].when = Condition::Probe(Subject { probe: WINDOW_PROBE.into(), is: ExpectedState::Degraded });
    let mut harness = Harness::settled(settings);
    harness.set_observation("api", slow());
    harness.set_observation("cache", slow());
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// If the cause is configured as Down, the precheck runs the window's source probes.
#[test]
fn window_cause_can_be_configured_as_down() {
    let mut settings = window_settings();
    settings.probes.last_mut().unwrap().causes = [(CauseKind::SlowWindow, Meaning::Down)].into();
    settings.scenarios[0].when = down(WINDOW_PROBE);
    let mut harness = Harness::settled(settings);
    harness.set_observation("api", slow());
    harness.run_for(60);
    assert_eq!(harness.result(), Some(RunResult::Done), "{:?}", window_state(&harness));
    let was_requested = |name: &str| {
        harness.effects.iter().any(|e| matches!(e, EngineEffect::ProbeNow(probe) if probe.as_str() == name))
    };
    assert!(was_requested("api") && was_requested("cache") && !was_requested(WINDOW_PROBE), "nobody can ask a window");
    assert!(
        !harness
            .effects
            .iter()
            .any(|e| matches!(e, EngineEffect::Pace { probe, .. } if probe.as_str() == WINDOW_PROBE))
    );
}

#[test]
fn window_with_unknown_source_is_unknown() {
    let mut settings = window_settings();
    settings.probes.last_mut().unwrap().causes = [(CauseKind::ErrorRatio, Meaning::Down)].into();
    settings.scenarios[0].when = down(WINDOW_PROBE);
    let mut harness = Harness::settled(settings);
    harness.set_observation("api", failing_probe());
    harness.set_observation("cache", unknown_probe());
    harness.run_for(120);
    let (health, _, reason) = window_state(&harness);
    assert!(health == Health::Unknown && reason.contains("no_data: cache is unknown"), "{health} {reason}");
    assert!(harness.runs().is_empty());
}

/// Attempts that failed while the daemon was isolated are not counted in any window.
#[test]
fn failures_during_isolation_are_not_counted() {
    let mut settings = window_settings();
    settings.probes.push(probe("dns"));
    settings.anchors = vec!["dns".into()];
    settings.anchors_at_least = 1;
    let mut harness = Harness::settled(settings.clone());
    harness.run_for(40);
    harness.fail_probes(&["dns", "api", "cache"]);
    harness.run_for(30);
    assert!(!window_view(&harness).degraded);
    // The anchor recovers just before the other probes. The earlier failures were caused by the isolation.
    harness.set_observation("dns", up());
    harness.run_for(1);
    for probe in ["api", "cache"] {
        harness.set_observation(probe, up());
    }
    for _ in 0..60 {
        harness.run_for(1);
        let (_, _, reason) = window_state(&harness);
        let measurements = window_view(&harness).facts.map(|facts| facts.figures).unwrap_or_default();
        let errors = measurements
            .iter()
            .find(|measurement| measurement.name == "error_ratio")
            .map(|measurement| measurement.value);
        assert!(!window_view(&harness).degraded && errors == Some(0.0), "{errors:?} {reason}");
    }
    // The same failures do count if the anchor stays up.
    let mut harness = Harness::settled(settings);
    harness.run_for(40);
    harness.set_observation("api", failing_probe());
    harness.run_for(30);
    assert!(
        window_view(&harness).degraded && window_view(&harness).why.starts_with("error_ratio: "),
        "{:?}",
        window_state(&harness)
    );
}

#[test]
fn stall_resets_window() {
    let mut harness = Harness::settled(window_settings());
    harness.set_observation("api", slow());
    harness.run_for(40);
    assert!(window_view(&harness).degraded);
    harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(3) });
    let stall_time = harness.now.mono.minus(Duration::from_secs(1));
    harness.set_observation("api", up());
    // These attempts were in flight during the stall, which caused their latency.
    for step in 0..30 {
        let started = stall_time + Duration::from_millis(step);
        harness.send_event(EngineEvent::Probed { probe: "api".into(), started, observation: slow() });
    }
    harness.run_for(9);
    assert!(window_view(&harness).why.contains("stalled: restarted"), "{:?}", window_state(&harness));
    harness.run_for(10);
    assert_eq!(window_state(&harness), (Health::Up, false, String::new()));
}

/// A window has no timer of its own. Its vote expires when its source probes stop reporting.
#[test]
fn window_vote_expires_when_sources_stop() {
    let mut harness = Harness::settled(window_settings());
    let last = harness.now.mono;
    let wake = harness.engine.next_wake().expect("an expiry");
    assert!(wake > last + Duration::from_secs(2), "{wake:?}: nothing is due sooner than a vote expires");
    harness.set_time(last + Duration::from_secs(6));
    harness.send_event(EngineEvent::Tick);
    assert_eq!((window_view(&harness).health, window_view(&harness).why.as_str()), (Health::Unknown, "votes expired"));
}

#[test]
fn reload_keeps_samples_only_of_unchanged_window() {
    let mut harness = Harness::settled(window_settings());
    harness.set_observation("api", slow());
    harness.run_for(40);
    let mut changed = window_settings();
    changed.probes.last_mut().unwrap().rise = 2;
    harness.reload(changed.clone());
    harness.run_for(2);
    assert!(window_view(&harness).degraded, "{:?}", window_state(&harness));
    let last = changed.probes.last_mut().unwrap();
    last.target = "another".into();
    last.window.as_mut().unwrap().error_ratio = Some(0.3);
    harness.reload(changed);
    harness.run_for(5);
    assert!(window_view(&harness).why.contains("no_data: 9 checks within 1 min"), "{:?}", window_state(&harness));
    // Remove the window, then add it again.
    harness.reload(settings());
    harness.run_for(5);
    harness.reload(window_settings());
    harness.run_for(30);
    assert!(window_view(&harness).degraded);
}

/// A slow attempt that a later one overtakes is too late for its own probe but still counts in the window.
#[test]
fn overtaken_attempt_counts_in_window() {
    let mut harness = Harness::settled(window_settings());
    for second in 0..30 {
        harness.run_for(1);
        let started = harness.now.mono.minus(Duration::from_millis(400 + second));
        harness.send_event(EngineEvent::Probed { probe: "api".into(), started, observation: slow() });
    }
    assert!(window_view(&harness).degraded, "{:?}", window_state(&harness));
}

#[test]
fn window_verdict_requires_quorum() {
    let mut settings = window_settings();
    settings.quorum = 2;
    let mut harness = Harness::settled(settings);
    harness.set_observation("api", slow());
    harness.run_for(40);
    let vote = |harness: &Harness, degraded| EngineEvent::PeerVote {
        vantage: "eu".into(),
        domain: "eu".into(),
        probe: WINDOW_PROBE.into(),
        health: Health::Up,
        seen: harness.now.mono,
        first_bad: None,
        degraded,
        cause: None,
    };
    harness.send_event(vote(&harness, false));
    assert!(!window_view(&harness).degraded, "only one of two sees it");
    harness.set_time(harness.now.mono + Duration::from_millis(1));
    harness.send_event(vote(&harness, true));
    assert!(window_view(&harness).degraded);
    let own_votes = harness.engine.own_votes(harness.now);
    assert!(own_votes.iter().any(|vote| vote.probe.as_str() == WINDOW_PROBE && vote.degraded), "{own_votes:?}");
}
