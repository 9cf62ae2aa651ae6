//! Predicted data loss, compared with the RPO (S5).

use std::time::Duration;

use crate::commands::approve_with_loss;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::Harness;
use crate::settings::*;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Sends each witness's vote on the primary region once a second. Every witness votes the standby Up.
fn run_with_votes(harness: &mut Harness, seconds: u64, witnesses: &[(&str, Health)]) {
    for _ in 0..seconds {
        for (witness, health) in witnesses {
            for probe in PRIMARY_PROBES {
                harness.vote(witness, witness, probe, *health);
            }
            harness.vote(witness, witness, "standby", Health::Up);
        }
        harness.run_for(1);
    }
}

#[test]
fn last_lag_before_outage_decides() {
    for (lag, decision) in [(58, "hold:already_run"), (62, "hold:lag_above_rpo")] {
        let mut harness = Harness::settled(settings());
        harness.set_observation("standby", lagging(secs(lag)));
        harness.run_for(5);
        harness.start_outage();
        harness.run_for(30);
        assert_eq!(harness.decision(), decision, "lag {lag} s, RPO 60 s");
    }
}

#[test]
fn lag_reported_after_disconnect_is_ignored() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("standby", lagging(secs(300)));
    harness.run_for(5);
    harness.start_outage();
    harness.set_observation("standby", lagging(Duration::ZERO));
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
}

#[test]
fn stale_measurement_predicts_large_loss() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("standby", disconnected_standby());
    harness.run_for(65);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo", "the replication had been broken for 65 s");
}

#[test]
fn unmeasured_lag_is_unknown() {
    let mut harness = Harness::new(settings());
    harness.set_observation("standby", disconnected_standby());
    harness.run_for(20);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_unknown");
    assert_eq!(harness.notices_of(NoticeKind::Holding).len(), 1);
}

/// The API fails first. The database fails much later, when replication is far behind.
#[test]
fn loss_counts_from_last_write_not_first_symptom() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("api", failing_probe());
    harness.run_for(600);
    harness.set_observation("standby", lagging(secs(400)));
    harness.run_for(10);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
}

/// Returns the predicted loss if the first failed attempt of the database's probe takes `duration`.
fn loss_after_failed_attempt(cause: CauseKind, duration: Duration) -> Duration {
    let latency = Duration::from_millis(30);
    let mut harness = Harness::settled(settings());
    harness.set_observation("db", ProbeObservation::up(latency));
    harness.run_for(5);
    let started = harness.now.mono + Duration::from_millis(1);
    harness.set_time(started + duration);
    harness.send_event(EngineEvent::Probed {
        probe: "db".into(),
        started,
        observation: ProbeObservation::down(cause, ""),
    });
    harness.start_outage();
    harness.run_for(30);
    harness.latest_run().predicted_loss.expect("a prediction").get()
}

#[test]
fn writes_during_first_failed_attempt_count_as_lost() {
    let ms = Duration::from_millis;
    let base = loss_after_failed_attempt(CauseKind::ConnectionReset, Duration::ZERO);
    assert_eq!(loss_after_failed_attempt(CauseKind::ConnectionReset, ms(400)), base + ms(400));
    assert_eq!(loss_after_failed_attempt(CauseKind::Timeout, ms(400)), base + ms(30), "the last latency");
    let timeout = settings().probe(&"db".into()).expect("the probe").timeout.get();
    let late = loss_after_failed_attempt(CauseKind::ConnectionReset, timeout + ms(300));
    assert_eq!(late, base + timeout, "the attempt had ended before its result was read");
}

#[test]
fn primary_not_down_may_still_accept_writes() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("api", failing_probe());
    harness.set_observation("cache", failing_probe());
    harness.run_for(5);
    harness.set_observation("standby", lagging(secs(400)));
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
}

#[test]
fn a_synchronous_primary_loses_nothing() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("db", synchronous_primary());
    harness.set_observation("standby", lagging(secs(300)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.result(), Some(RunResult::Done));
    assert_eq!(harness.latest_run().predicted_loss, Some(HumanDuration::ZERO));
}

#[test]
fn formerly_synchronous_primary_can_lose_data() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("db", synchronous_primary());
    harness.set_observation("standby", lagging(secs(300)));
    harness.run_for(5);
    harness.set_observation("db", up_with(ProbeFacts { synchronous: Some(false), ..ProbeFacts::default() }));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
}

#[test]
fn approver_can_accept_loss_in_seconds() {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].mode = Mode::Approve));
    harness.set_observation("standby", lagging(secs(100)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
    for too_little in [None, Some(90)] {
        let answer = harness.command(approve_with_loss(&harness, too_little)).unwrap();
        assert!(answer.run.is_none() && answer.text.contains("RPO"), "{}", answer.text);
    }
    harness.command(approve_with_loss(&harness, Some(110))).unwrap();
    assert_eq!(harness.result(), Some(RunResult::Done));
    let Purpose::Approved { allow_data_loss, .. } = &harness.latest_run().purpose else {
        panic!("{:?}", harness.latest_run().purpose)
    };
    assert_eq!(*allow_data_loss, Some(secs(110)));
}

#[test]
fn the_worst_of_several_standbys_counts() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("orders"));
        s.scenarios[0].replication.push(ReplicationPair { standby: "orders".into(), primary: None });
    }));
    harness.set_observation("orders", lagging(secs(90)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
}

#[test]
fn manual_failover_applies_rpo_guard_and_names_override() {
    let mut harness = Harness::settled(settings());
    harness.set_observation("standby", lagging(secs(100)));
    harness.run_for(5);
    let failover = |loss| Command::Failover { scenario: REGIONAL.into(), allow_data_loss: loss };
    let refusal = harness.command(failover(None)).unwrap_err();
    assert!(refusal.code == "guard" && refusal.message.contains("--allow-data-loss"), "{refusal}");
    assert!(harness.command(failover(Some(HumanDuration::secs(50)))).is_err());
    harness.command(failover(Some(HumanDuration::secs(120)))).unwrap();
    assert_eq!(harness.result(), Some(RunResult::Done));
}

/// Accepting a known loss does not authorize an unknown one.
#[test]
fn accepting_known_loss_does_not_cover_unknown_loss() {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].mode = Mode::Approve));
    harness.set_observation("standby", lagging(secs(100)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(30);
    harness.command(approve_with_loss(&harness, Some(90))).unwrap();
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
    // After a restart the daemon still has the approval but no longer knows the lag.
    harness.run_for(70);
    harness.restart(harness.durable.len());
    harness.run_for(30);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_unknown", 0));
    harness.command(approve_with_loss(&harness, Some(90))).unwrap();
    assert_eq!(harness.runs().len(), 0, "100 s were measured");
    harness.command(approve_with_loss(&harness, Some(110))).unwrap();
    assert_eq!(harness.result(), Some(RunResult::Done), "now it was allowed although nobody knows it");
}

/// A disconnected standby reports zero lag for longer than samples are retained.
#[test]
fn pre_outage_measurement_is_retained_during_outage() {
    for (lag, decision) in [(30, "hold:already_run"), (90, "hold:lag_above_rpo")] {
        let mut harness = Harness::settled(settings());
        harness.set_observation("standby", lagging(secs(lag)));
        harness.run_for(5);
        harness.command(Command::Pause).unwrap();
        harness.start_outage();
        harness.set_observation("standby", lagging(Duration::ZERO));
        harness.run_for(900);
        assert_eq!(harness.decision(), "hold:paused");
        harness.command(Command::Resume).unwrap();
        harness.run_for(1);
        assert_eq!(harness.decision(), decision, "lag {lag} s, RPO 60 s");
    }
}

/// A database that no vantage can observe may still accept writes, whatever the standby reports.
#[test]
fn unobservable_primary_is_not_assumed_replicated() {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].rpo = Some(HumanDuration::secs(5))));
    harness.start_outage();
    harness.set_observation("db", unknown_probe());
    harness.set_observation("standby", lagging(Duration::ZERO));
    harness.run_for(60);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_above_rpo", 0));
}

/// One successful probe does not make the primary Up, but a primary that responds may accept writes.
#[test]
fn primary_that_responded_once_may_have_new_writes() {
    let mut harness = Harness::settled(settings_with(|s| s.probes[1].rise = 9));
    harness.set_observation("standby", disconnected_standby());
    harness.run_for(50);
    harness.start_outage();
    harness.run_for(10);
    harness.set_observation("db", up());
    harness.run_for(1);
    harness.set_observation("db", failing_probe());
    harness.run_for(1);
    assert_eq!(harness.engine.status(harness.now).probes[1].health, Health::Down, "nine good ones make it Up");
    harness.run_for(20);
    assert_eq!(
        (harness.decision().as_str(), harness.runs().len()),
        ("hold:lag_above_rpo", 0),
        "60 s of writes are lost"
    );
}

/// If no primary is named, the condition's probe that went down last is assumed to hold the data.
#[test]
fn post_outage_lag_is_ignored_without_named_primary() {
    let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].replication[0].primary = None));
    harness.set_observation("standby", lagging(secs(300)));
    harness.run_for(5);
    harness.start_outage();
    harness.set_observation("standby", lagging(Duration::ZERO));
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_above_rpo");
}

#[test]
fn first_of_equally_lagging_standbys_is_reported() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.probes.push(probe("orders"));
        s.scenarios[0].replication.push(ReplicationPair { standby: "orders".into(), primary: Some("db".into()) });
    }));
    harness.set_observation("standby", lagging(secs(90)));
    harness.set_observation("orders", lagging(secs(90)));
    harness.run_for(5);
    harness.start_outage();
    harness.set_observation("orders", disconnected_standby());
    harness.run_for(30);
    let view = harness.engine.status(harness.now).scenarios.remove(0);
    let Some(Decision::Hold(HoldReason::LagAboveRpo { probe, .. })) = view.decision else { panic!("{view:?}") };
    assert_eq!(probe.as_str(), "standby");
}

/// The daemon loses its own path to the database, while a witness sees it up, and so accepting writes, for another
/// minute. Those writes still count if the witness later falls silent.
#[test]
fn last_vantage_to_see_primary_sets_last_write_time() {
    for silent in [false, true] {
        let mut harness = Harness::settled(settings_with(|s| s.quorum = 2));
        run_with_votes(&mut harness, 5, &[("b", Health::Up), ("c", Health::Up)]);
        harness.start_outage();
        harness.command(Command::Pause).unwrap();
        run_with_votes(&mut harness, 70, &[("b", Health::Down), ("c", Health::Up)]);
        run_with_votes(&mut harness, 5, &[("b", Health::Down), ("c", Health::Down)]);
        let both_down = [("b", Health::Down), ("c", Health::Down)];
        run_with_votes(&mut harness, 20, if silent { &both_down[..1] } else { &both_down });
        harness.command(Command::Resume).unwrap();
        run_with_votes(&mut harness, 5, if silent { &both_down[..1] } else { &both_down });
        assert_eq!(harness.decision(), "hold:lag_above_rpo", "silent: {silent}");
    }
}

/// A witness starts during the outage, never sees the database up, and falls silent. Its first Down vote does not show
/// when the outage began.
#[test]
fn expired_peer_vote_does_not_delay_last_write_time() {
    for (silent, decision) in [(false, "hold:lag_above_rpo"), (true, "hold:already_run")] {
        let mut harness = Harness::settled(settings_with(|s| s.quorum = 2));
        run_with_votes(&mut harness, 5, &[("b", Health::Up)]);
        harness.start_outage();
        harness.command(Command::Pause).unwrap();
        run_with_votes(&mut harness, 70, &[("b", Health::Down)]);
        let both_down = [("b", Health::Down), ("c", Health::Down)];
        run_with_votes(&mut harness, 5, &both_down);
        run_with_votes(&mut harness, 20, if silent { &both_down[..1] } else { &both_down });
        harness.command(Command::Resume).unwrap();
        run_with_votes(&mut harness, 5, if silent { &both_down[..1] } else { &both_down });
        assert_eq!(harness.decision(), decision, "silent: {silent}");
    }
}

/// An expired local Down vote does not affect the time of the last write, which peers saw earlier.
#[test]
fn expired_local_vote_does_not_delay_last_write_time() {
    let mut harness = Harness::settled(settings_with(|s| (s.quorum, s.probes[1].fall) = (2, 10)));
    let both_down = [("b", Health::Down), ("c", Health::Down)];
    run_with_votes(&mut harness, 1, &both_down);
    harness.command(Command::Pause).unwrap();
    harness.start_outage();
    harness.set_observation("db", unknown_probe());
    run_with_votes(&mut harness, 80, &both_down);
    harness.set_observation("db", failing_probe());
    run_with_votes(&mut harness, 10, &both_down);
    harness.set_observation("db", unknown_probe());
    run_with_votes(&mut harness, 7, &both_down);
    harness.command(Command::Resume).unwrap();
    assert_eq!(harness.runs().len(), 1, "{}", harness.decision());
}
