//! Data loss predicted from the log positions of the primary and the standby.

use crate::commands::failover_with_loss;
use crate::detection::with_anchors;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

/// Returns the facts of a primary that writes 1000 bytes and completes one transaction each second.
fn primary_facts(second: u64) -> ProbeFacts {
    ProbeFacts {
        role: Some(Role::Primary),
        offset: Some(second * 1000),
        completed: Some(second),
        history: Some("1".into()),
        cluster: Some("7".into()),
        ..ProbeFacts::default()
    }
}

/// Returns the facts of a standby that has received the log up to `second` and reports no lag.
fn standby_facts(second: u64) -> ProbeFacts {
    ProbeFacts {
        role: Some(Role::Replica),
        streaming: Some(true),
        lag: Some(Lag::default()),
        offset: Some(second * 1000),
        history: Some("1".into()),
        cluster: Some("7".into()),
        follower: Some(Follower { name: Some("standby".into()), slot: None }),
        ..ProbeFacts::default()
    }
}

/// Feeds the facts of both servers to the engine, once for each of `seconds`.
fn feed_facts(
    harness: &mut Harness,
    seconds: std::ops::Range<u64>,
    db: impl Fn(u64) -> ProbeFacts,
    standby: impl Fn(u64) -> ProbeFacts,
) {
    for second in seconds {
        harness.set_observation("db", up_with(db(second)));
        harness.set_observation("standby", up_with(standby(second)));
        harness.run_for(1);
    }
}

fn decision_after_outage(mut harness: Harness) -> String {
    harness.start_outage();
    harness.run_for(30);
    harness.decision()
}

/// The RPO is one minute. Neither server notices a broken link until its timeouts expire.
#[test]
fn silent_link_counts_as_loss_from_first_second() {
    for (silent_secs, decision) in [(55, "hold:already_run"), (65, "hold:lag_above_rpo")] {
        let mut harness = Harness::settled(settings());
        feed_facts(&mut harness, 1..10, primary_facts, standby_facts);
        feed_facts(&mut harness, 10..10 + silent_secs, primary_facts, |_| standby_facts(9));
        assert_eq!(decision_after_outage(harness), decision, "silent for {silent_secs} s");
    }
}

#[test]
fn standby_that_follows_an_archive_has_a_known_loss() {
    let mut harness = Harness::settled(settings());
    let from_archive = |second: u64| ProbeFacts { streaming: Some(false), ..standby_facts(second - second % 3) };
    feed_facts(&mut harness, 3..6, primary_facts, from_archive);
    // This process has never seen it stream.
    harness.restart(usize::MAX);
    feed_facts(&mut harness, 6..90, primary_facts, from_archive);
    assert_eq!(decision_after_outage(harness), "hold:already_run");
}

/// Replay that is delayed or blocked by a query makes the promotion slower but loses no data.
#[test]
fn received_but_unreplayed_log_is_not_loss() {
    let mut harness = Harness::settled(settings());
    let replay_lag = Lag { time: std::time::Duration::from_secs(300), bytes: Some(300_000) };
    feed_facts(&mut harness, 1..90, primary_facts, |second| ProbeFacts {
        lag: Some(replay_lag),
        ..standby_facts(second)
    });
    assert_eq!(decision_after_outage(harness), "hold:already_run");
}

/// Synchronous commit protects only the named standby. A standby that another can replace is not protected either, and
/// appears in no list.
#[test]
fn synchronous_commit_protects_only_named_standby() {
    for (name, decision) in [("standby", "hold:already_run"), ("local", "hold:lag_above_rpo")] {
        let mut harness = Harness::settled(settings());
        let synchronous = |second: u64| ProbeFacts {
            synchronous: Some(true),
            waits_for: vec![Follower { name: Some(name.into()), slot: None }],
            // If commits wait for this standby, none completes while it receives nothing.
            completed: Some(if name == "standby" { second.min(9) } else { second }),
            ..primary_facts(second)
        };
        feed_facts(&mut harness, 1..10, synchronous, standby_facts);
        feed_facts(&mut harness, 10..80, synchronous, |_| standby_facts(9));
        assert_eq!(decision_after_outage(harness), decision, "{name}");
    }
}

/// The synchronous standby is gone for a minute. Commits hang, so none is acknowledged to a client.
#[test]
fn hanging_commits_are_not_loss() {
    let mut harness = Harness::settled(settings());
    let synchronous = |second: u64| ProbeFacts {
        synchronous: Some(true),
        streaming: Some(true),
        waits_for: standby_facts(0).follower.into_iter().collect(),
        ..primary_facts(second)
    };
    let hanging =
        |_| ProbeFacts { synchronous: None, streaming: Some(false), waits_for: Vec::new(), ..synchronous(10) };
    feed_facts(&mut harness, 1..10, synchronous, standby_facts);
    feed_facts(&mut harness, 10..80, hanging, |_| standby_facts(9));
    assert_eq!(decision_after_outage(harness), "hold:already_run");
}

/// A client can opt out of synchronous commit regardless of the server's setting.
#[test]
fn asynchronous_commits_are_detected_from_positions() {
    let mut harness = Harness::settled(settings());
    let synchronous = |second: u64| ProbeFacts {
        synchronous: Some(true),
        waits_for: standby_facts(0).follower.into_iter().collect(),
        ..primary_facts(second)
    };
    feed_facts(&mut harness, 1..10, synchronous, standby_facts);
    feed_facts(&mut harness, 10..80, synchronous, |_| standby_facts(9));
    assert_eq!(decision_after_outage(harness), "hold:lag_above_rpo");
}

/// Such a standby has none of the data, so neither an RPO nor an operator can allow its promotion.
#[test]
fn standby_of_another_cluster_is_never_promoted() {
    for rpo in [Some(HumanDuration::secs(60)), None] {
        let mut harness = Harness::settled(settings_with(|s| s.scenarios[0].rpo = rpo));
        feed_facts(&mut harness, 1..10, primary_facts, |second| ProbeFacts {
            cluster: Some("8".into()),
            ..standby_facts(second)
        });
        harness.start_outage();
        harness.run_for(30);
        assert_eq!(harness.decision(), "hold:other_cluster");
        let manual_failover = failover_with_loss(REGIONAL, Some(999));
        let refusal = harness.command(manual_failover).unwrap_err();
        assert!(refusal.message.contains("standby is not a copy of db"), "{refusal}");
        assert!(harness.runs().is_empty());
    }
}

#[test]
fn positions_of_different_history_make_lag_unknown() {
    let mut harness = Harness::settled(settings());
    feed_facts(&mut harness, 1..10, primary_facts, |second| ProbeFacts {
        history: Some("2".into()),
        ..standby_facts(second + 9)
    });
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:lag_unknown");
    let notices = harness.notices_of(NoticeKind::Holding);
    assert!(
        notices[0].subject.contains("its log has the replication ID 2, and that of db has 1"),
        "{}",
        notices[0].subject
    );
}

/// The daemon restarts during the outage and never observes the primary's log again.
#[test]
fn silent_link_is_remembered_across_restart() {
    let mut harness = Harness::settled(settings());
    feed_facts(&mut harness, 1..10, primary_facts, standby_facts);
    feed_facts(&mut harness, 10..75, primary_facts, |_| standby_facts(9));
    harness.start_outage();
    harness.run_for(5);
    harness.restart(harness.durable.len());
    harness.run_for(30);
    assert_eq!((harness.decision().as_str(), harness.runs().len()), ("hold:lag_above_rpo", 0));
    let incident = &harness.engine.ledger().incidents[&harness.incident()];
    let recorded = &incident.replication[0];
    assert_eq!(
        (recorded.written.map(|position| position.1), recorded.received.map(|position| position.1)),
        (Some(74_000), Some(9_000))
    );
}

/// A cache that restarts without its data empties its replicas. Their small lag does not mean a small loss.
#[test]
fn replica_emptied_by_primary_makes_lag_unknown() {
    for (keys, decision) in [(0, "hold:lag_unknown"), (5, "hold:already_run")] {
        let mut harness = Harness::settled(settings());
        let redis = |facts: ProbeFacts, keys, history: &str| ProbeFacts {
            keys: Some(keys),
            history: Some(history.into()),
            cluster: Some(history.into()),
            completed: None,
            ..facts
        };
        feed_facts(
            &mut harness,
            1..5,
            |second| redis(primary_facts(second), 9, "a"),
            |second| redis(standby_facts(second), 9, "a"),
        );
        feed_facts(
            &mut harness,
            1..5,
            |second| redis(primary_facts(second), keys, "b"),
            |second| redis(standby_facts(second), keys, "b"),
        );
        assert_eq!(decision_after_outage(harness), decision, "{keys} keys");
    }
}

/// The anchors and the primary fail with these causes for 90 s, beyond the RPO of one minute.
fn decision_after_isolation(anchors: CauseKind, cause: CauseKind) -> String {
    let mut harness = Harness::settled(with_anchors());
    feed_facts(&mut harness, 1..10, primary_facts, standby_facts);
    for anchor in ["dns1", "dns2"] {
        harness.set_observation(anchor, ProbeObservation::down(anchors, "no connection"));
    }
    harness.start_outage();
    harness.set_observation("db", ProbeObservation::down(cause, "no login"));
    harness.run_for(90);
    for anchor in ["dns1", "dns2"] {
        harness.set_observation(anchor, up());
    }
    harness.run_for(30);
    harness.decision()
}

#[test]
fn isolation_counts_as_loss_unless_only_the_primary_refuses_connections() {
    use CauseKind::{ConnectionRefused, Timeout};
    assert_eq!(decision_after_isolation(Timeout, Timeout), "hold:lag_above_rpo");
    assert_eq!(decision_after_isolation(Timeout, ConnectionRefused), "hold:already_run");
    assert_eq!(decision_after_isolation(ConnectionRefused, ConnectionRefused), "hold:lag_above_rpo", "our firewall");
}

/// The standby is lost 3 s after its primary, and returns 90 s later with the log up to `received`. It still waits for its primary.
fn decision_after_gap(cause: CauseKind, received: u64) -> String {
    let mut harness = Harness::settled(settings());
    feed_facts(&mut harness, 1..10, primary_facts, standby_facts);
    harness.start_outage();
    harness.set_observation("db", ProbeObservation::down(cause, "no login"));
    harness.run_for(3);
    harness.set_observation("standby", ProbeObservation::down(CauseKind::Timeout, "no answer"));
    harness.run_for(90);
    let last_message = Some(std::time::Duration::from_secs(89));
    harness.set_observation("standby", up_with(ProbeFacts { last_message, ..standby_facts(received) }));
    harness.run_for(30);
    harness.decision()
}

#[test]
fn gap_counts_as_loss_only_if_the_primary_may_have_gone_on() {
    assert_eq!(decision_after_gap(CauseKind::Timeout, 40), "hold:lag_above_rpo");
    assert_eq!(decision_after_gap(CauseKind::Timeout, 10), "hold:already_run", "only the writes of its last second");
    assert_eq!(decision_after_gap(CauseKind::ConnectionRefused, 40), "hold:already_run");
}

#[test]
fn primary_that_alone_has_refused_connections_stays_stopped_when_it_vanishes() {
    let mut harness = Harness::settled(settings_with(|settings| {
        for probe in &mut settings.probes {
            probe.region = Some(if probe.name.as_str() == "standby" { "west" } else { "east" }.into());
        }
    }));
    feed_facts(&mut harness, 1..10, primary_facts, standby_facts);
    let silence = || ProbeObservation::down(CauseKind::Timeout, "no answer");
    harness.start_outage();
    harness.set_observation("standby", silence());
    harness.run_for(3);
    harness.set_observation("db", silence());
    harness.run_for(90);
    harness.set_observation("standby", up_with(standby_facts(9)));
    harness.run_for(30);
    assert_eq!(harness.decision(), "hold:already_run");
}

#[derive(Clone, Copy, PartialEq)]
enum Commits {
    Asynchronous,
    Synchronous,
    WaitForSeconds(u64),
}

/// The primary's probe fails with this cause for 90 s, while its standby streams and adds `report` to its facts. Then the
/// primary is lost.
fn decision_after_streaming(cause: CauseKind, commits: Commits, report: impl Fn(u64, &mut ProbeFacts)) -> String {
    let mut harness = Harness::settled(settings());
    let is_synchronous = commits != Commits::Asynchronous;
    let primary = |second| ProbeFacts {
        synchronous: Some(is_synchronous),
        waits_for: standby_facts(0).follower.into_iter().filter(|_| is_synchronous).collect(),
        synchronous_for: match commits {
            Commits::WaitForSeconds(timeout) => Some(std::time::Duration::from_secs(timeout)),
            Commits::Asynchronous | Commits::Synchronous => None,
        },
        ..primary_facts(second)
    };
    feed_facts(&mut harness, 1..10, primary, standby_facts);
    harness.set_observation("db", ProbeObservation::down(cause, "no login"));
    for second in 1..=90 {
        let mut facts = standby_facts(9 + second);
        report(second, &mut facts);
        harness.set_observation("standby", up_with(facts));
        harness.run_for(1);
    }
    harness.set_observation("standby", up_with(ProbeFacts { streaming: Some(false), lag: None, ..standby_facts(100) }));
    harness.start_outage();
    harness.run_for(30);
    harness.decision()
}

#[test]
fn stream_from_an_unreachable_primary_is_trusted_only_if_the_standby_reports_that_it_keeps_up() {
    use CauseKind::{NotServing, Timeout};
    let behind = |second: u64| std::time::Duration::from_secs(second * 9 / 10);
    let keeps_up = |_, facts: &mut ProbeFacts| facts.missing = Some(Lag::default());
    let lags = |second, facts: &mut ProbeFacts| facts.missing = Some(Lag { time: behind(second), bytes: None });
    let hears_late = |second, facts: &mut ProbeFacts| {
        (facts.missing, facts.message_delay) = (Some(Lag::default()), Some(behind(second)));
    };
    for commits in [Commits::Asynchronous, Commits::Synchronous, Commits::WaitForSeconds(10)] {
        assert_eq!(decision_after_streaming(Timeout, commits, keeps_up), "hold:already_run");
        assert_eq!(decision_after_streaming(Timeout, commits, lags), "hold:lag_above_rpo");
        assert_eq!(decision_after_streaming(Timeout, commits, hears_late), "hold:lag_above_rpo");
        assert_eq!(decision_after_streaming(Timeout, commits, |_, _| ()), "hold:lag_above_rpo", "MySQL");
    }
    assert_eq!(decision_after_streaming(Timeout, Commits::WaitForSeconds(3_600), |_, _| ()), "hold:already_run");
    assert_eq!(
        decision_after_streaming(NotServing, Commits::Asynchronous, |_, _| ()),
        "hold:already_run",
        "the pings of Redis"
    );
}

/// The link is so slow that the standby never reaches the primary's last known position.
#[test]
fn standby_that_crawls_behind_an_unreachable_primary_lacks_all_since() {
    let mut harness = Harness::settled(settings());
    let crawling = |second: u64| ProbeFacts {
        offset: Some(8_000 + second),
        missing: Some(Lag { time: std::time::Duration::from_secs(second + 1), bytes: Some(1_000) }),
        ..standby_facts(8)
    };
    feed_facts(&mut harness, 1..10, primary_facts, |second| standby_facts(second - 1));
    harness.set_observation("db", ProbeObservation::down(CauseKind::Timeout, "no answer"));
    for second in 1..=90 {
        harness.set_observation("standby", up_with(crawling(second)));
        harness.run_for(1);
    }
    assert_eq!(decision_after_outage(harness), "hold:lag_above_rpo");
}
