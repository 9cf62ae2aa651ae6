//! The replica veto: a replica that still receives messages from its primary vetoes the verdict that the primary is
//! down.

use std::time::Duration;

use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

/// Returns an observation of a standby that reports `streaming` and whose last message from the primary is `age` old.
fn streaming_standby(age: Duration) -> ProbeObservation {
    up_with(ProbeFacts {
        role: Some(Role::Replica),
        lag: Some(Lag { time: Duration::ZERO, bytes: None }),
        streaming: Some(true),
        last_message: Some(age),
        ..ProbeFacts::default()
    })
}

/// Returns a harness whose probes cannot reach the primary.
fn primary_unreachable() -> Harness {
    let mut harness = Harness::settled(settings());
    harness.fail_probes(&PRIMARY_PROBES);
    harness
}

/// Runs for `seconds`. In each second, `age` gives the age of the standby's last message.
fn run_with_message_age(harness: &mut Harness, seconds: u64, age: impl Fn(u64) -> Duration) {
    for second in 0..seconds {
        harness.set_observation("standby", streaming_standby(age(second)));
        harness.run_for(1);
    }
}

#[test]
fn replica_receiving_from_primary_vetoes_failover() {
    let mut harness = primary_unreachable();
    run_with_message_age(&mut harness, 60, |_| Duration::from_millis(200));
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:replica_streams", 0));
    let pages = harness.notices_of(NoticeKind::Holding);
    assert!(pages.len() == 1 && pages[0].subject.contains("replica standby received data"), "{pages:?}");
    assert_eq!(pages[0].importance, Importance::Page);
    let view = harness.engine.status(harness.now).scenarios.remove(0);
    let guard = view.guards.iter().find(|guard| guard.name == "replicas").unwrap();
    assert!(!guard.passes && guard.detail.contains("db is down from here"), "{guard:?}");
    // The primary then fails. The replica receives nothing more but still reports that it is streaming.
    run_with_message_age(&mut harness, 40, Duration::from_secs);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// A full disk fails every login, and the sender of the log goes on.
#[test]
fn primary_that_says_it_cannot_serve_is_not_vetoed() {
    for (cause, runs) in [(CauseKind::NotServing, 1), (CauseKind::QueryFailed, 0)] {
        let mut harness = primary_unreachable();
        harness.set_observation("db", ProbeObservation::down(cause, "could not write init file"));
        run_with_message_age(&mut harness, 20, |_| Duration::from_millis(200));
        assert_eq!(harness.runs().len(), runs, "{cause}");
    }
}

/// A walreceiver reports `streaming` for a minute after the primary's host is gone.
#[test]
fn streaming_status_alone_does_not_veto() {
    let mut harness = primary_unreachable();
    run_with_message_age(&mut harness, 14, Duration::from_secs);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// An idle primary sends a message every 30 s. A message from before the outage does not prove that it is alive.
#[test]
fn message_before_outage_does_not_veto() {
    let mut harness = primary_unreachable();
    run_with_message_age(&mut harness, 14, |second| Duration::from_secs(second + 1));
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// The primary may have died during the first failed attempt, so a message from within that attempt proves nothing.
#[test]
fn message_during_first_failed_attempt_does_not_veto() {
    for (delay_ms, acts) in [(900, true), (1_000, true), (1_001, false)] {
        let mut harness = primary_unreachable();
        run_with_message_age(&mut harness, 14, |second| {
            Duration::from_secs(second).saturating_sub(Duration::from_millis(delay_ms))
        });
        assert_eq!(!harness.runs().is_empty(), acts, "{delay_ms} ms after it began, of a timeout of 1 s");
    }
}

#[test]
fn veto_expires_without_fresh_observation() {
    let mut harness = primary_unreachable();
    run_with_message_age(&mut harness, 20, |_| Duration::ZERO);
    assert_eq!(harness.decision(), "hold:replica_streams");
    // The standby becomes unobservable, so the scenario's `requires` cannot be evaluated either.
    harness.set_observation("standby", unknown_probe());
    harness.run_for(20);
    assert_ne!(harness.decision(), "hold:replica_streams");
}

#[test]
fn veto_applies_only_if_enabled_and_primary_is_in_condition() {
    let mut veto_disabled = settings();
    veto_disabled.scenarios[0].replica_veto = false;
    let mut db_not_required = settings();
    db_not_required.scenarios[0].when = at_least(2, &["api", "cache"]);
    for settings in [veto_disabled, db_not_required] {
        let mut harness = Harness::settled(settings);
        harness.fail_probes(&PRIMARY_PROBES);
        run_with_message_age(&mut harness, 14, |_| Duration::ZERO);
        assert_eq!(harness.result(), Some(RunResult::Done));
    }
}

/// The replica receives a message between the decision and the first change.
#[test]
fn precheck_applies_replica_veto() {
    let mut harness = primary_unreachable();
    harness.serves_probe_now = false;
    run_with_message_age(&mut harness, 13, Duration::from_secs);
    assert_eq!((harness.runs().len(), harness.changes().as_str()), (1, ""), "it looks");
    harness.set_observation("standby", streaming_standby(Duration::ZERO));
    let started = harness.now.mono + Duration::from_millis(1);
    harness.set_time(started + Duration::from_millis(1));
    for probe in ["standby", "api", "db", "cache"] {
        let observation = if probe == "standby" { streaming_standby(Duration::ZERO) } else { failing_probe() };
        harness.send_event(failoverd_kernel::EngineEvent::Probed { probe: probe.into(), started, observation });
    }
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
    assert!(
        harness
            .latest_run()
            .abort
            .as_ref()
            .is_some_and(|abort| abort.cause.to_string().contains("standby received data"))
    );
}

/// A link that loses most packets lets an attempt through now and then.
#[test]
fn single_answer_of_the_primary_does_not_end_the_veto() {
    let mut harness = primary_unreachable();
    run_with_message_age(&mut harness, 20, |_| Duration::from_millis(900));
    harness.end_outage();
    run_with_message_age(&mut harness, 1, |_| Duration::from_millis(900));
    harness.fail_probes(&PRIMARY_PROBES);
    run_with_message_age(&mut harness, 20, |_| Duration::from_millis(900));
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:replica_streams", 0));
}

#[test]
fn outvoted_vantage_that_reaches_the_primary_does_not_end_the_veto() {
    let mut harness = Harness::settled(settings_with(|settings| settings.quorum = 2));
    harness.fail_probes(&PRIMARY_PROBES);
    let run = |harness: &mut Harness, nearby: Health, age: Duration| {
        harness.vote("far", "north", "standby", Health::Up);
        for probe in PRIMARY_PROBES {
            harness.vote("near", "east", probe, nearby);
            harness.vote("far", "north", probe, Health::Down);
        }
        run_with_message_age(harness, 1, |_| age);
    };
    (0..30).for_each(|_| run(&mut harness, Health::Up, Duration::from_millis(200)));
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:replica_streams", 0));
    // Once all have lost it, the older messages do not hold the failover for their whole 35 s.
    (0..10).for_each(|second| run(&mut harness, Health::Down, Duration::from_secs(second)));
    assert_ne!(harness.decision(), "hold:replica_streams");
}
