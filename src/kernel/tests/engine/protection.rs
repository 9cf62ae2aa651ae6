//! What is left after the loss of a region, and a primary that cannot commit.

use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::plan::layout::{Layout, Shortfall, Site};

use crate::harness::Harness;
use crate::settings::*;

#[test]
fn cluster_needs_a_majority_and_a_quorum_outside_the_region() {
    let names: [VantageId; 3] = ["first".into(), "second".into(), "third".into()];
    for (domains, silent, expected) in [
        (["east", "west", "north"], None, &[][..]),
        (["east", "west", "north"], Some(&names[2]), &[Shortfall::Store, Shortfall::Votes]),
        (["east", "east", "west"], None, &[Shortfall::Store, Shortfall::OneVote]),
        (["east", "west", "west"], None, &[Shortfall::OneVote]),
        (["easta", "eastb", "eastc"], None, &[Shortfall::Daemon, Shortfall::Store, Shortfall::Votes]),
    ] {
        let members = || names.iter().cloned().zip(domains.map(FailureDomain::from));
        let settings = settings_with(|settings| {
            (settings.name, settings.domain, settings.quorum) = (names[0].clone(), domains[0].into(), 2);
            settings.anchors = vec!["anchor".into()];
            settings.witnesses = members().skip(1).map(|(name, domain)| WitnessSettings { name, domain }).collect();
        });
        let mut layout = Layout::default();
        layout.members = names.iter().cloned().collect();
        layout.stores = members().map(|(name, domain)| Site { name: name.to_string(), domain: Some(domain) }).collect();
        assert_eq!(layout.shortfalls(&settings, "east", silent.as_slice()), expected, "{domains:?}");
    }
}

#[test]
fn hanging_commits_page_once_and_move_nothing() {
    let mut harness = Harness::settled(settings_with(|_| {}));
    let mut observe = |waited: Option<u64>, seconds| {
        let commits_hang = waited.map(Duration::from_secs);
        harness.set_observation(
            "db",
            up_with(ProbeFacts { role: Some(Role::Primary), commits_hang, ..ProbeFacts::default() }),
        );
        harness.run_for(seconds);
        let is_open = harness.engine.open_alerts(harness.now).iter().any(|key| key.subject == "db/commits");
        let notices = harness.notices_of(NoticeKind::ProbeDown);
        (notices.iter().map(|notice| notice.importance).collect::<Vec<_>>(), is_open)
    };
    observe(Some(4), 5);
    assert_eq!(observe(None, 15), (vec![], false), "the standby has restarted");
    for _ in 0..5 {
        observe(Some(4), 3);
        observe(None, 4);
    }
    assert_eq!(observe(Some(4), 30), (vec![Importance::Page], true));
    assert_eq!(observe(None, 15), (vec![Importance::Page, Importance::Info], false));
    assert!(harness.runs().is_empty());
}

#[test]
fn backlog_counts_in_the_prediction_and_holds_no_failover() {
    let mut harness = Harness::settled(settings());
    let mut predict = |seconds| {
        let (lag, replay_time) = (Some(Lag { time: Duration::ZERO, bytes: None }), Some(Duration::from_secs(seconds)));
        let facts =
            ProbeFacts { role: Some(Role::Replica), streaming: Some(true), lag, replay_time, ..ProbeFacts::default() };
        harness.set_observation("standby", up_with(facts));
        harness.run_for(3);
        let status = harness.engine.status(harness.now);
        (status.budgets[0].total.get(), status.protection[0].unprotected.clone().map(|gap| gap.detail))
    };
    let (plain, _) = predict(0);
    assert_eq!(predict(10), (plain + Duration::from_secs(10), None));
    assert!(predict(3600).1.unwrap().contains("standby needs 1 h to replay"));
    harness.start_outage();
    harness.run_for(30);
    assert_eq!(harness.result(), Some(RunResult::Done));
}
