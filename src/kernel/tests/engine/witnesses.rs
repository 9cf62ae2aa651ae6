//! Witness votes: quorum, expiry, and their role in the precheck.

use std::time::Duration;

use failoverd_kernel::EngineEvent;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

fn quorum_of_two() -> Settings {
    settings_with(|s| s.quorum = 2)
}

/// Runs for `seconds` while the witnesses vote at the local probe interval.
fn run_with_votes(harness: &mut Harness, seconds: u64, votes: &[(&str, &str, Health)]) {
    for _ in 0..seconds {
        for (vantage, domain, health) in votes {
            for probe in PRIMARY_PROBES {
                harness.vote(vantage, domain, probe, *health);
            }
            harness.vote(vantage, domain, "standby", Health::Up);
        }
        harness.run_for(1);
    }
}

#[test]
fn local_vote_alone_is_not_quorum_of_two() {
    let mut harness = Harness::settled(quorum_of_two());
    run_with_votes(&mut harness, 10, &[("w1", "b", Health::Up)]);
    // Only the daemon's own path to the primary is broken. The primary works and the standby replicates from it.
    PRIMARY_PROBES.iter().for_each(|probe| harness.set_observation(probe, failing_probe()));
    run_with_votes(&mut harness, 60, &[("w1", "b", Health::Up), ("w2", "c", Health::Up)]);
    assert_eq!(harness.decision(), "none");
    harness.start_outage();
    run_with_votes(&mut harness, 30, &[("w1", "b", Health::Down), ("w2", "c", Health::Down)]);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let down_votes: Vec<_> = harness.latest_run().votes.iter().filter(|vote| vote.health == Health::Down).collect();
    assert!(
        down_votes.iter().any(|vote| vote.domain.as_str() == "b")
            && down_votes.iter().any(|vote| vote.domain.as_str() == "here")
    );
}

/// A single domain that votes Up may be wrong, so the standby's reports in that period may refer to a dead primary.
#[test]
fn one_domain_cannot_vouch_for_standby_lag() {
    for witnesses in [&["w1"][..], &["w1", "w2"]] {
        let votes = |health| witnesses.iter().map(|name| (*name, "b", health)).collect::<Vec<_>>();
        let mut harness = Harness::settled(quorum_of_two());
        run_with_votes(&mut harness, 10, &votes(Health::Up));
        PRIMARY_PROBES.iter().for_each(|probe| harness.set_observation(probe, failing_probe()));
        run_with_votes(&mut harness, 60, &votes(Health::Up));
        harness.start_outage();
        run_with_votes(&mut harness, 30, &votes(Health::Down));
        assert_eq!((harness.decision(), harness.runs().len()), ("hold:lag_above_rpo".to_owned(), 0), "{witnesses:?}");
    }
}

#[test]
fn status_separates_local_vote_from_verdict() {
    let mut harness = Harness::settled(quorum_of_two());
    run_with_votes(&mut harness, 10, &[("w1", "b", Health::Up)]);
    let vote_and_verdict = |harness: &Harness| {
        harness
            .engine
            .probe_status(harness.now, &"api".into())
            .map(|vote_and_verdict| (vote_and_verdict.vote, vote_and_verdict.verdict))
    };
    assert_eq!(vote_and_verdict(&harness), Some((Some(Health::Up), Health::Up)));
    harness.start_outage();
    run_with_votes(&mut harness, 5, &[("w1", "b", Health::Up)]);
    assert_eq!(vote_and_verdict(&harness), Some((Some(Health::Down), Health::Unknown)));
    run_with_votes(&mut harness, 2, &[("w1", "b", Health::Down)]);
    assert_eq!(vote_and_verdict(&harness), Some((Some(Health::Down), Health::Down)));
    assert_eq!(harness.engine.probe_status(harness.now, &"nobody".into()), None);
}

#[test]
fn witness_in_local_domain_adds_no_vote() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    run_with_votes(&mut harness, 60, &[("w1", "here", Health::Down)]);
    assert!(harness.runs().is_empty());
}

#[test]
fn votes_of_witnesses_expire() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    run_with_votes(&mut harness, 8, &[("w1", "b", Health::Down)]);
    assert_eq!(harness.decision(), "hold:confirming");
    harness.run_for(7);
    assert_eq!(harness.decision(), "hold:inconclusive");
    assert!(harness.runs().is_empty());
}

#[test]
fn a_vote_from_the_future_expires_like_any_other() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    for probe in PRIMARY_PROBES {
        harness.send_event(EngineEvent::PeerVote {
            vantage: "w1".into(),
            domain: "b".into(),
            probe: probe.into(),
            health: Health::Down,
            seen: harness.now.mono + Duration::from_secs(3600),
            first_bad: Some(harness.now.mono),
            degraded: false,
            cause: None,
        });
    }
    harness.run_for(60);
    assert!(harness.runs().is_empty());
}

#[test]
fn late_votes_do_not_replace_newer_ones() {
    let mut harness = Harness::settled(quorum_of_two());
    run_with_votes(&mut harness, 5, &[("w1", "b", Health::Up)]);
    let stale_time = harness.now.mono.minus(Duration::from_secs(3));
    harness.start_outage();
    run_with_votes(&mut harness, 1, &[("w1", "b", Health::Up)]);
    for probe in PRIMARY_PROBES {
        harness.send_event(EngineEvent::PeerVote {
            vantage: "w1".into(),
            domain: "b".into(),
            probe: probe.into(),
            health: Health::Down,
            seen: stale_time,
            first_bad: Some(stale_time),
            degraded: false,
            cause: None,
        });
    }
    harness.run_for(3);
    assert_eq!(harness.decision(), "none");
}

#[test]
fn a_tilt_drops_the_witnesses_votes_too() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    run_with_votes(&mut harness, 8, &[("w1", "b", Health::Down)]);
    harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(3) });
    harness.run_for(14);
    assert_eq!(harness.decision(), "hold:inconclusive", "ours is back, theirs is not");
}

/// The daemon cannot observe the primary at all, but two witnesses vote it Down.
#[test]
fn witness_quorum_can_pass_precheck() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, unknown_probe());
    }
    harness.set_observation("standby", lagging(Duration::ZERO));
    run_with_votes(&mut harness, 40, &[("w1", "b", Health::Down), ("w2", "c", Health::Down)]);
    assert_eq!(harness.result(), Some(RunResult::Done), "{:?}", harness.latest_run().abort);
}

/// Their votes still count for a verdict but are too old for the precheck.
#[test]
fn silent_witnesses_cannot_pass_precheck() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.quorum = 2;
        s.probes.iter_mut().for_each(|probe| probe.max_age = HumanDuration::secs(9));
    }));
    harness.start_outage();
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, ProbeObservation::unknown(CauseKind::LocalSettings, "no certificate"));
    }
    harness.set_observation("standby", lagging(Duration::ZERO));
    let both_down = [("w1", "b", Health::Down), ("w2", "c", Health::Down)];
    run_with_votes(&mut harness, 8, &both_down);
    harness.run_for(6);
    assert_eq!((harness.result(), harness.changes().as_str()), (Some(RunResult::Aborted), ""));
    run_with_votes(&mut harness, 40, &both_down);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn single_witness_cannot_pass_precheck() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    run_with_votes(&mut harness, 12, &[("w1", "b", Health::Down)]);
    for probe in PRIMARY_PROBES {
        harness.set_observation(probe, unknown_probe());
    }
    run_with_votes(&mut harness, 60, &[("w1", "b", Health::Down)]);
    assert_eq!(harness.changes(), "");
}

#[test]
fn local_response_at_precheck_overrides_witnesses() {
    let mut harness = Harness::settled(quorum_of_two());
    run_with_votes(&mut harness, 60, &[("w1", "b", Health::Down), ("w2", "c", Health::Down)]);
    assert!(!harness.runs().is_empty());
    assert_eq!(harness.changes(), "");
}

/// With a quorum of two, two domains voting Down and two voting Up give an Unknown verdict.
#[test]
fn opposing_quorums_give_no_verdict() {
    let mut harness = Harness::settled(quorum_of_two());
    harness.start_outage();
    // A primary that some vantages see Up may accept writes, so the standby must keep replicating to lose none.
    harness.set_observation("standby", lagging(Duration::ZERO));
    let split = [("w1", "b", Health::Down), ("w2", "c", Health::Up), ("w3", "d", Health::Up)];
    run_with_votes(&mut harness, 60, &split);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("none", 0));
    let view = harness.engine.status(harness.now);
    let api = view.probes.iter().find(|probe| probe.name.as_str() == "api").unwrap();
    assert!(api.health == Health::Unknown && api.why.contains("disagree"), "{api:?}");
    run_with_votes(
        &mut harness,
        30,
        &[("w1", "b", Health::Down), ("w2", "c", Health::Up), ("w3", "d", Health::Unknown)],
    );
    assert_eq!(harness.runs().len(), 1, "one of them against two");
}

/// Votes from before a tilt are dropped even if the tilt ends before they would expire.
#[test]
fn votes_of_witnesses_do_not_outlive_a_short_tilt() {
    let mut harness = Harness::settled(settings_with(|s| {
        s.quorum = 2;
        s.tilt_for = HumanDuration::secs(1);
        s.probes.iter_mut().for_each(|probe| probe.max_age = HumanDuration::secs(9));
    }));
    harness.start_outage();
    run_with_votes(&mut harness, 8, &[("w1", "b", Health::Down)]);
    assert_eq!(harness.decision(), "hold:confirming");
    harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(3) });
    harness.run_for(5);
    assert_eq!(harness.decision(), "hold:inconclusive", "ours is back, theirs is from before the stall");
}

/// The witness sees the database fail while it still responds to the daemon. It may accept writes until it stops
/// responding.
#[test]
fn last_write_time_is_last_up_observation() {
    let mut settings = quorum_of_two();
    settings.probes[1].rise = 90;
    let mut harness = Harness::settled(settings);
    harness.set_observation("standby", disconnected_standby());
    run_with_votes(&mut harness, 52, &[("w1", "b", Health::Up)]);
    harness.start_outage();
    run_with_votes(&mut harness, 10, &[("w1", "b", Health::Down)]);
    harness.set_observation("db", up());
    // The local vote is still Down, and fresh, when the outage is confirmed.
    run_with_votes(&mut harness, 4, &[("w1", "b", Health::Down)]);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_above_rpo", 0));
}
