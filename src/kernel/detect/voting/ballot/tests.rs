use std::sync::Arc;

use super::*;
use crate::detect::monitor::Monitor;
use crate::fixtures;
use crate::model::{CauseKind, HumanDuration, Now, ProbeObservation, WallTime};

const TIMEOUT: Duration = Duration::from_secs(3);

fn settings() -> Settings {
    Settings {
        name: "shop".into(),
        domain: "us-west-2".into(),
        quorum: 2,
        failover_window: HumanDuration::secs(60),
        tilt_for: HumanDuration::secs(1),
        safety_percent: 100,
        probes: ["api", "db"].map(fixtures::probe).into(),
        ..fixtures::settings()
    }
}

fn at(milliseconds: u64) -> MonoTime {
    MonoTime::ZERO + Duration::from_millis(milliseconds)
}

fn validator() -> BallotValidator {
    let mut validator = BallotValidator::new("eu".into(), "eu-central-1".into(), TIMEOUT);
    validator.record_request(at(10_000), "n1".into());
    validator
}

fn vote(probe: &str, health: Health) -> BallotVote {
    BallotVote {
        probe: probe.into(),
        target: "here".into(),
        health,
        degraded: false,
        age_ms: 200,
        first_bad_ms: (health == Health::Down).then_some(2500),
        cause: None,
    }
}

fn ballot(nonce: &str, sequence: u64) -> Ballot {
    Ballot {
        vantage: "eu".into(),
        domain: "eu-central-1".into(),
        asker: "shop".into(),
        nonce: nonce.into(),
        boot: "b1".into(),
        sequence,
        change: 1,
        waited_ms: 500,
        votes: vec![vote("api", Health::Down), vote("db", Health::Up)],
    }
}

fn validate(validator: &mut BallotValidator, ballot: &Ballot) -> Result<CountedBallot, BallotRejection> {
    validator.count(at(11_000), ballot, &settings())
}

fn votes(accepted: CountedBallot) -> Vec<ReceivedVote> {
    match accepted.event {
        EngineEvent::Ballot { votes, .. } => votes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn ages_are_converted_to_local_clock() {
    let accepted = validate(&mut validator(), &ballot("n1", 1)).expect("it counts");
    assert!(accepted.refused.is_empty());
    let votes = votes(accepted);
    // Requested at 10 s with a wait of 0.5 s, so the ballot was cast no earlier than 10.5 s.
    assert_eq!((votes[0].seen, votes[0].first_bad), (at(10_300), Some(at(8_000))));
    assert_eq!((votes[1].health, votes[1].first_bad), (Health::Up, None));
}

#[test]
fn overstated_wait_is_clamped_to_now() {
    let liar = Ballot { waited_ms: u64::MAX, ..ballot("n1", 1) };
    let votes = votes(validate(&mut validator(), &liar).expect("it counts"));
    assert_eq!(votes[0].seen, at(10_800), "no later than when it came");
}

#[test]
fn rejects_wrong_vantage_domain_requester_or_nonce() {
    let cases = [
        (Ballot { vantage: "ap".into(), ..ballot("n1", 1) }, BallotRejection::WrongVantage),
        (Ballot { domain: "us-west-2".into(), ..ballot("n1", 1) }, BallotRejection::WrongDomain),
        (Ballot { asker: "bank".into(), ..ballot("n1", 1) }, BallotRejection::Replayed),
        (ballot("n0", 1), BallotRejection::Replayed),
    ];
    for (ballot, reason) in cases {
        assert_eq!(validate(&mut validator(), &ballot).err(), Some(reason), "{ballot:?}");
    }
}

#[test]
fn rejects_late_duplicate_and_replayed_ballots() {
    let mut validator = validator();
    assert_eq!(validator.count(at(13_001), &ballot("n1", 1), &settings()).err(), Some(BallotRejection::Late));
    assert_eq!(validate(&mut validator, &ballot("n1", 2)).err(), Some(BallotRejection::Duplicate));
    validator.record_request(at(10_000), "n2".into());
    // A reused sequence number: an old ballot with a new nonce, if the signature allowed that.
    assert_eq!(validate(&mut validator, &ballot("n2", 1)).err(), Some(BallotRejection::Replayed));
    validator.record_request(at(10_000), "n3".into());
    assert!(validate(&mut validator, &ballot("n3", 2)).is_ok());
    validator.record_request(at(10_000), "n4".into());
    let restarted = Ballot { boot: "b2".into(), ..ballot("n4", 1) };
    assert!(validate(&mut validator, &restarted).is_ok(), "a new life begins at 1 again");
    validator.record_request(at(10_000), "n5".into());
    assert_eq!(validate(&mut validator, &ballot("n5", 3)).err(), Some(BallotRejection::Replayed), "a former life");
}

#[test]
fn reload_keeps_replay_protection() {
    let mut validator = validator();
    assert!(validate(&mut validator, &ballot("n1", 7)).is_ok());
    validator.reconfigure("eu-west-1".into(), TIMEOUT);
    validator.record_request(at(10_000), "n2".into());
    assert_eq!(validate(&mut validator, &ballot("n2", 8)).err(), Some(BallotRejection::WrongDomain));
    let moved = |nonce: &str, sequence| Ballot { domain: "eu-west-1".into(), ..ballot(nonce, sequence) };
    assert_eq!(validate(&mut validator, &moved("n2", 7)).err(), Some(BallotRejection::Replayed));
    validator.record_request(at(10_000), "n3".into());
    assert!(validate(&mut validator, &moved("n3", 8)).is_ok());
}

#[test]
fn invalid_votes_are_rejected_individually() {
    let mut invalid = ballot("n1", 1);
    invalid.votes = vec![
        BallotVote { target: "elsewhere".into(), ..vote("api", Health::Down) },
        vote("cache", Health::Down),
        vote("db", Health::Up),
        vote("db", Health::Down),
    ];
    let accepted = validate(&mut validator(), &invalid).expect("it counts");
    assert_eq!(
        accepted.refused,
        [BallotRejection::WrongTarget, BallotRejection::UnknownProbe, BallotRejection::Duplicate]
    );
    let votes = votes(accepted);
    assert_eq!(votes.iter().map(|vote| (vote.probe.as_str(), vote.health)).collect::<Vec<_>>(), [("db", Health::Up)]);
}

#[test]
fn down_vote_requires_valid_first_bad() {
    for first_bad_ms in [None, Some(199)] {
        let mut invalid = ballot("n1", 1);
        invalid.votes = vec![BallotVote { first_bad_ms, ..vote("api", Health::Down) }];
        let accepted = validate(&mut validator(), &invalid).expect("it counts");
        assert_eq!(accepted.refused, [BallotRejection::Malformed], "{first_bad_ms:?}");
        assert!(votes(accepted).is_empty());
    }
}

#[test]
fn newer_ballot_replaces_all_votes() {
    let started = Now { mono: at(9_000), wall: WallTime(1_700_000_000_000) };
    let mut monitor = Monitor::new(Arc::new(Settings { quorum: 1, ..settings() }), started);
    let mut health_after = |votes| {
        monitor.record_ballot(at(11_000), &"eu".into(), &"eu-central-1".into(), votes);
        monitor.verdict(0, at(11_500)).health()
    };
    let vote_at = |seen, health: Health| ReceivedVote {
        probe: "api".into(),
        health,
        seen: at(seen),
        first_bad: (health == Health::Down).then(|| at(8_000)),
        degraded: false,
        cause: None,
    };
    assert_eq!(health_after(vec![vote_at(10_900, Health::Up)]), Health::Up);
    assert_eq!(health_after(vec![vote_at(10_800, Health::Down)]), Health::Down);
    assert_eq!(health_after(Vec::new()), Health::Unknown, "an omitted vote no longer counts");
    let seen_up = monitor.last_writes_of(0, at(11_500)).trusted_until;
    assert_eq!(seen_up, Some(at(10_900)), "a primary that responded may have accepted a write, whatever came later");
}

#[test]
fn stall_does_not_move_the_first_failure_of_a_vote() {
    let now = |milliseconds| Now { mono: at(milliseconds), wall: WallTime(1_700_000_000_000) };
    let mut monitor = Monitor::new(Arc::new(settings()), now(0));
    let fail = |monitor: &mut Monitor, seconds: std::ops::Range<u64>| {
        for second in seconds {
            monitor.observe(0, at(second * 1_000), ProbeObservation::down(CauseKind::Timeout, "no answer"));
        }
    };
    fail(&mut monitor, 1..5);
    monitor.tilt(at(5_000));
    fail(&mut monitor, 6..10);
    let vote = monitor.each_local_vote(now(9_000)).next().expect("a vote");
    assert_eq!((vote.health, vote.first_bad_ms), (Health::Down, Some(8_000)));
}
