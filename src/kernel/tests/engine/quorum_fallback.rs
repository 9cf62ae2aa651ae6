//! Two regions without a third vantage: the witness fails with its region, and an operator's approval replaces its
//! vote.

use std::time::Duration;

use crate::commands::{approve, failover};
use failoverd_kernel::EngineEvent;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

/// Returns settings for a daemon in the backup region and a witness in the primary region. The quorum needs both.
fn two_regions(change: impl FnOnce(&mut Settings)) -> Settings {
    settings_with(|s| {
        s.quorum = 2;
        s.witnesses = vec![WitnessSettings { name: "east".into(), domain: "us-east-1".into() }];
        s.probes[..3].iter_mut().for_each(|probe| probe.region = Some("us-east-1".into()));
        s.probes[3].region = Some("here".into());
        s.probes.push(probe("dns"));
        s.anchors = vec!["dns".into()];
        s.anchors_at_least = 1;
        s.scenarios[0].rto = HumanDuration::secs(200);
        s.scenarios[0].unless = vec![down("standby")];
        change(s);
    })
}

fn run_with_witness(harness: &mut Harness, seconds: u64, witness: &str, domain: &str, health: Health) {
    for _ in 0..seconds {
        for probe in PRIMARY_PROBES {
            harness.vote(witness, domain, probe, health);
        }
        harness.vote(witness, domain, "standby", Health::Up);
        harness.run_for(1);
    }
}

/// Takes down the primary region and its witness for `seconds`.
fn region_lost(settings: Settings, seconds: u64) -> Harness {
    let mut harness = Harness::settled(settings);
    run_with_witness(&mut harness, 5, "east", "us-east-1", Health::Up);
    harness.notices.clear();
    harness.start_outage();
    harness.run_for(seconds);
    harness
}

#[test]
fn lost_witness_requires_explicit_approval() {
    for (mode, on_no_answer) in [(Mode::Auto, OnNoAnswer::Failover), (Mode::Approve, OnNoAnswer::Failover)] {
        let mut harness = region_lost(
            two_regions(|s| {
                s.mode = mode;
                s.scenarios[0].on_no_answer = on_no_answer;
            }),
            40,
        );
        assert_eq!(harness.decision(), "ask_approval", "{mode}");
        let requests = harness.notices_of(NoticeKind::ApprovalAsked);
        assert_eq!((requests.len(), requests[0].importance), (1, Importance::Page));
        assert!(
            requests[0].subject.contains("east in us-east-1 does not answer")
                && requests[0].subject.contains("No answer: nothing is done")
        );
        let guards = harness.engine.status(harness.now).scenarios.remove(0).guards;
        assert!(guards.iter().any(|guard| guard.name == "quorum" && !guard.passes), "{guards:?}");
        harness.run_for(600);
        assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:no_quorum", 0), "{mode}");
        harness.command(approve(&harness)).unwrap();
        harness.run_for(2);
        assert_eq!(harness.result(), Some(RunResult::Done), "{mode}");
        let Purpose::Approved { without_quorum: Some(reason), .. } = &harness.latest_run().purpose else {
            panic!("{:?}", harness.latest_run().purpose)
        };
        assert!(reason.contains("may have gone down with it"));
    }
}

#[test]
fn predicted_loss_is_taken_at_outage_start() {
    let harness = region_lost(two_regions(|_| {}), 100);
    let view = harness.engine.status(harness.now).scenarios.remove(0);
    assert!(view.predicted_loss.is_some_and(|loss| loss < HumanDuration::secs(5)), "{:?}", view.predicted_loss);
}

/// Each case removes one condition of the fallback rule.
#[test]
fn no_approval_request_unless_all_fallback_conditions_are_met() {
    let cases: [(&str, Settings); 6] = [
        ("no anchors", two_regions(|s| (s.anchors, s.anchors_at_least) = (vec![], 0))),
        ("hold", two_regions(|s| s.on_silent_witnesses = OnSilentWitnesses::Hold)),
        ("another domain", two_regions(|s| s.witnesses[0].domain = "eu".into())),
        ("a target elsewhere", two_regions(|s| s.probes[..3].iter_mut().for_each(|p| p.region = Some("eu".into())))),
        (
            "a second witness is silent too",
            two_regions(|s| {
                s.witnesses.push(WitnessSettings { name: "eu".into(), domain: "eu".into() });
            }),
        ),
        ("one more would be no quorum either", two_regions(|s| s.quorum = 3)),
    ];
    for (case, settings) in cases {
        let harness = region_lost(settings, 60);
        assert_eq!(harness.decision(), "none", "{case}");
    }
    // The daemon itself is isolated.
    let mut harness = Harness::settled(two_regions(|_| {}));
    harness.start_outage();
    harness.set_observation("dns", failing_probe());
    harness.run_for(60);
    assert_eq!(harness.decision(), "none");
}

#[test]
fn disagreeing_witness_makes_verdict_inconclusive() {
    for health in [Health::Up, Health::Unknown] {
        let mut harness = region_lost(two_regions(|_| {}), 30);
        assert_eq!(harness.decision(), "ask_approval");
        run_with_witness(&mut harness, 3, "east", "us-east-1", health);
        assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:inconclusive", 0), "{health}");
        // An approval of the earlier request no longer applies.
        harness.command(approve(&harness)).unwrap();
        run_with_witness(&mut harness, 3, "east", "us-east-1", health);
        assert!(harness.runs().is_empty(), "{health}");
    }
    // A third vantage that abstains does not count as silent.
    let mut settings = two_regions(|_| {});
    settings.witnesses.push(WitnessSettings { name: "eu".into(), domain: "eu".into() });
    let mut harness = Harness::settled(settings);
    harness.start_outage();
    run_with_witness(&mut harness, 40, "eu", "eu", Health::Unknown);
    assert_eq!(harness.decision(), "none");
}

#[test]
fn later_isolation_withdraws_approval_request() {
    let mut harness = region_lost(two_regions(|_| {}), 30);
    assert_eq!(harness.decision(), "ask_approval");
    harness.set_observation("dns", failing_probe());
    harness.run_for(5);
    assert_eq!(harness.decision(), "hold:inconclusive");
    harness.command(approve(&harness)).unwrap();
    harness.run_for(30);
    assert!(harness.runs().is_empty());
}

/// The witness reappears between the approval and the first change.
#[test]
fn precheck_applies_fallback_rule() {
    let mut harness = region_lost(two_regions(|_| {}), 30);
    harness.serves_probe_now = false;
    harness.command(approve(&harness)).unwrap();
    assert_eq!((harness.runs().len(), harness.changes().as_str()), (1, ""), "it looks");
    for probe in PRIMARY_PROBES {
        harness.vote("east", "us-east-1", probe, Health::Up);
    }
    let started = harness.now.mono + Duration::from_millis(1);
    harness.set_time(started + Duration::from_millis(1));
    for (probe, observation) in
        [("dns", up()), ("api", failing_probe()), ("db", failing_probe()), ("cache", failing_probe())]
    {
        harness.send_event(EngineEvent::Probed { probe: probe.into(), started, observation });
    }
    assert_eq!(harness.changes(), "");
    harness.run_for(5);
    assert_eq!(
        (harness.latest_run().ended.map(|(result, _)| result), harness.changes().as_str()),
        (Some(RunResult::Aborted), "")
    );
}

/// Confirmation time accrued without a quorum does not carry over to the quorum.
#[test]
fn restored_quorum_reconfirms_and_acts_automatically() {
    let mut harness = region_lost(two_regions(|_| {}), 40);
    run_with_witness(&mut harness, 5, "east", "us-east-1", Health::Down);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:confirming", 0));
    run_with_witness(&mut harness, 10, "east", "us-east-1", Health::Down);
    assert_eq!((harness.result(), &harness.latest_run().purpose), (Some(RunResult::Done), &Purpose::Automatic));
}

#[test]
fn alert_only_requests_no_approval() {
    let harness = region_lost(two_regions(|s| s.mode = Mode::AlertOnly), 40);
    assert_eq!(
        (harness.decision().as_str(), harness.notices_of(NoticeKind::ApprovalAsked).len()),
        ("hold:no_quorum", 0)
    );
}

/// For a manual failover too, the remaining vantages decide if the backup is healthy.
#[test]
fn manual_failover_checks_backup_with_remaining_vantages() {
    let manual_failover = || failover(REGIONAL);
    let mut harness = region_lost(two_regions(|s| s.witnesses[0].domain = "us-east-1".into()), 30);
    harness.command(manual_failover()).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let mut harness = region_lost(two_regions(|_| {}), 30);
    harness.set_observation("standby", failing_probe());
    harness.run_for(5);
    assert_eq!(harness.command(manual_failover()).unwrap_err().code, "guard");
    assert_eq!(harness.decision(), "hold:vetoed");
}

#[test]
fn status_lists_vantages_and_marks_silent_ones() {
    let mut harness = Harness::settled(two_regions(|s| (s.anchors, s.anchors_at_least) = (vec![], 0)));
    run_with_witness(&mut harness, 5, "east", "us-east-1", Health::Up);
    let view = harness.engine.status(harness.now);
    let vantages: Vec<_> = view.vantages.iter().map(|v| (v.name.as_str(), v.silent, v.up, v.down, v.unknown)).collect();
    assert_eq!(vantages, [("here", false, 5, 0, 0), ("east", false, 4, 0, 0)]);
    assert!(view.vantages[0].own && view.vantages[1].domain.as_str() == "us-east-1");
    harness.start_outage();
    harness.run_for(10);
    let view = harness.engine.status(harness.now);
    assert!(view.vantages[1].silent && view.vantages[1].heard.is_some_and(|at| at < harness.now.wall));
    assert_eq!(view.vantages[0].down, 0, "without anchors a vote that no witness answers does not count");
    assert!(view.probes[0].why.starts_with("no witness answers; no response from east"), "{}", view.probes[0].why);
    assert!(view.probes[3].why.contains("too few votes; no response from east"), "{}", view.probes[3].why);
}

fn witness(name: &str, domain: &str) -> WitnessSettings {
    WitnessSettings { name: name.into(), domain: domain.into() }
}

/// Most vantages are lost, in different domains. The remaining one can still execute a manual failover, but nothing
/// else.
#[test]
fn manual_failover_works_with_one_vantage_left() {
    let two_lost_witnesses = || two_regions(|s| s.witnesses.push(witness("eu", "eu")));
    let manual_failover = || failover(REGIONAL);
    let mut harness = region_lost(two_lost_witnesses(), 40);
    assert_eq!((harness.decision().as_str(), harness.notices_of(NoticeKind::ApprovalAsked).len()), ("none", 0));
    harness.command(manual_failover()).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));
    let mut harness = region_lost(two_lost_witnesses(), 40);
    harness.set_observation("standby", failing_probe());
    harness.run_for(5);
    assert_eq!(harness.command(manual_failover()).unwrap_err().code, "guard", "the backup is down");
}

/// Only silent vantages are excluded. One that responds without voting Up still counts.
#[test]
fn manual_failover_counts_every_responding_vantage() {
    let cases = [
        ("half of it", two_regions(|s| s.witnesses.push(witness("east2", "us-east-1"))), Some("east2")),
        ("nobody fell", two_regions(|_| {}), Some("east")),
    ];
    for (case, settings, responder) in cases {
        let mut harness = region_lost(settings, 10);
        for _ in 0..10 {
            if let Some(vantage) = responder {
                harness.vote(vantage, "us-east-1", "standby", Health::Unknown);
            }
            harness.run_for(1);
        }
        let manual_failover = failover(REGIONAL);
        assert_eq!(harness.command(manual_failover).unwrap_err().code, "guard", "{case}");
    }
}

/// Only the failed region's witness may be missing, even if the other votes are just one short of the quorum.
#[test]
fn all_remaining_vantages_must_vote() {
    for (all_vote, quorum, decision) in [(true, 5, "ask_approval"), (false, 4, "none")] {
        let mut harness = Harness::settled(two_regions(|s| {
            s.quorum = quorum;
            s.witnesses.extend([witness("eu", "eu"), witness("sa", "sa"), witness("ap", "ap")]);
        }));
        run_with_witness(&mut harness, 5, "east", "us-east-1", Health::Up);
        harness.start_outage();
        for _ in 0..40 {
            let ap_probes = if all_vote { &PRIMARY_PROBES[..] } else { &[] };
            for (vantage, probes) in [("eu", &PRIMARY_PROBES[..]), ("sa", &PRIMARY_PROBES[..]), ("ap", ap_probes)] {
                probes.iter().for_each(|probe| harness.vote(vantage, vantage, probe, Health::Down));
                harness.vote(vantage, vantage, "standby", Health::Up);
            }
            harness.run_for(1);
        }
        assert_eq!(harness.decision(), decision, "all vote: {all_vote}");
    }
}

/// Neither too few failed observations nor stale ones count as a Down vote.
#[test]
fn remaining_vantages_need_fresh_down_votes() {
    let mut harness = Harness::settled(two_regions(|_| {}));
    run_with_witness(&mut harness, 5, "east", "us-east-1", Health::Up);
    harness.run_for(10);
    harness.start_outage();
    harness.run_for(2);
    assert_eq!(harness.decision(), "none", "two bad answers of three");
    harness.run_for(20);
    assert_eq!(harness.decision(), "ask_approval");
    for _ in 0..8 {
        harness.set_time(harness.now.mono + Duration::from_secs(1));
        let started = harness.now.mono;
        harness.send_event(EngineEvent::Probed { probe: "dns".into(), started, observation: up() });
    }
    assert_eq!(harness.decision(), "hold:inconclusive");
}

#[test]
fn no_approval_request_during_tilt() {
    let mut harness = region_lost(two_regions(|_| {}), 30);
    assert_eq!(harness.decision(), "ask_approval");
    harness.send_event(EngineEvent::Stalled { by: Duration::from_secs(30) });
    let tilt_end = harness.engine.status(harness.now).tilt_until.expect("a tilt");
    while harness.now.wall < tilt_end {
        assert_eq!(harness.decision(), "hold:tilt");
        harness.advance();
    }
    harness.run_for(30);
    assert_eq!(harness.decision(), "ask_approval");
}

/// The scenario's condition may itself refer to the backup.
#[test]
fn backup_condition_uses_remaining_vantages() {
    let harness = region_lost(
        two_regions(|s| {
            let when = s.scenarios[0].when.clone();
            s.scenarios[0].when = Condition::All(vec![when, probe_is("standby", Health::Up)]);
        }),
        40,
    );
    assert_eq!(harness.decision(), "ask_approval");
}

#[test]
fn witness_is_silent_after_max_vote_age() {
    let mut harness = Harness::settled(two_regions(|_| {}));
    harness.vote("east", "us-east-1", "standby", Health::Up);
    let silent = |harness: &Harness| harness.engine.status(harness.now).vantages[1].silent;
    harness.set_time(harness.now.mono + settings().probes[0].max_age.get());
    assert!(!silent(&harness));
    harness.set_time(harness.now.mono + Duration::from_millis(1));
    assert!(silent(&harness));
}
