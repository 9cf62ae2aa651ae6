//! Cluster members that have lost their store or whose clocks differ.

use std::time::Duration;

use crate::commands::failover;
use failoverd_kernel::journal::cluster::adopt::{Conflict, merge};
use failoverd_kernel::journal::cluster::peers::{PeerStatus, Peers};
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::Harness;
use crate::settings::*;

fn without_store(settings: Settings) -> Harness {
    let mut harness = Harness::follower(settings);
    harness.run_for(20);
    assert_eq!(harness.command(Command::LeadWithoutCluster).unwrap_err().code, "not_now");
    harness.send_event(EngineEvent::StoreReached { trouble: Some("no answer".into()) });
    harness.start_outage();
    harness
}

fn standalone(settings: Settings) -> Harness {
    let mut harness = without_store(settings);
    assert_eq!(
        harness.command_as("bob", access::Role::Operator, Command::LeadWithoutCluster).unwrap_err().code,
        "role"
    );
    harness.command(Command::LeadWithoutCluster).unwrap();
    harness.send_event(EngineEvent::LeadsApart { by: "ann".into() });
    harness.run_for(60);
    harness
}

#[test]
fn standalone_runs_are_manual_and_need_all_approvals() {
    let mut two_approvals = slow_plan_settings();
    two_approvals.scenarios[0].approvals = 2;
    let mut harness = standalone(two_approvals.clone());
    assert_eq!(harness.decision(), "hold:state_in_doubt");
    assert_eq!(harness.command(failover(REGIONAL)).unwrap().run, None);
    assert!(harness.command_by("bob", failover(REGIONAL)).unwrap().run.is_some());

    let mut next = without_store(two_approvals);
    next.replicate(&harness.durable);
    assert!(next.command(Command::LeadWithoutCluster).unwrap_err().message.contains("1 of 2 approvers"));
    next.command_by("bob", Command::LeadWithoutCluster).unwrap();
}

#[test]
fn run_without_quorum_is_not_repeated_when_quorum_returns() {
    let mut harness = standalone(Settings {
        quorum: 2,
        scenarios: vec![ScenarioSettings { requires: vec![], ..slow_plan_settings().scenarios.remove(0) }],
        ..slow_plan_settings()
    });
    assert_eq!(harness.decision(), "none");
    harness.command(failover(REGIONAL)).unwrap();
    harness.run_for(30);
    let mut next = without_store(slow_plan_settings());
    next.run_for(30);
    next.replicate(&harness.durable);
    next.send_event(EngineEvent::Leads { term: Term(9) });
    next.run_for(60);
    assert_eq!((next.runs().len(), next.decision().as_str()), (1, "hold:already_run"));
}

#[test]
fn standalone_records_are_adopted_once_unless_both_sides_acted() {
    let mut harness = standalone(slow_plan_settings());
    harness.command(failover(REGIONAL)).unwrap();
    harness.run_for(30);
    let standalone_records = harness.durable;
    let adopt_after = |journal: &[JournalRecord]| {
        merge(
            failoverd_kernel::journal::state::ledger::Ledger::from_records(journal).unwrap(),
            journal,
            &standalone_records,
        )
    };
    for prefix_len in 0..=standalone_records.len() {
        assert_eq!(adopt_after(&standalone_records[..prefix_len]).unwrap(), standalone_records[prefix_len..]);
    }
    assert_eq!(adopt_after(&Harness::in_outage(slow_plan_settings(), 40).durable), Err(Conflict));

    let mut awaiting_approval = Harness::in_outage(Settings { mode: Mode::Approve, ..slow_plan_settings() }, 40);
    awaiting_approval.durable.extend(adopt_after(&awaiting_approval.durable).unwrap());
    awaiting_approval.restart(usize::MAX);
    awaiting_approval.run_for(30);
    assert_eq!(awaiting_approval.decision(), "hold:already_run");
}

#[test]
fn wait_step_continues_under_next_leader() {
    let mut first = Harness::settled(slow_plan_settings());
    first.command(failover(REGIONAL)).unwrap();
    let mut next = Harness::follower(slow_plan_settings());
    next.replicate(&first.durable);
    next.run_for(15);
    next.send_event(EngineEvent::Leads { term: Term(2) });
    next.run_for(4);
    assert_eq!(next.result(), None);
    next.run_for(2);
    assert_eq!(next.result(), Some(RunResult::Done));
}

#[test]
fn approval_deadline_survives_clock_skew_between_leaders() {
    let settings = Settings { mode: Mode::Approve, ..slow_plan_settings() };
    let first = Harness::in_outage(settings.clone(), 40);
    let mut next = without_store(settings);
    next.clock_offset_ms = 86_400_000;
    next.run_for(40);
    next.durable.clone_from(&first.durable);
    next.send_event(EngineEvent::Replicated { records: first.durable, within: Some(Duration::from_secs(1)) });
    for term in [2, 3] {
        next.send_event(EngineEvent::Leads { term: Term(term) });
        next.run_for(5);
        assert_eq!(next.decision(), "ask_approval");
        next.step_down(usize::MAX);
    }
}

#[test]
fn member_yields_only_if_majority_disagrees_with_its_clock() {
    let now = Harness::new(settings()).now;
    let mut peers = Peers::new("a".into(), &["a", "b", "c"].map(Into::into), [].into());
    let mut receive_status = |name: &str, ahead: Option<i64>| {
        let peer_status = |ahead| PeerStatus {
            wall: WallTime(now.wall.0 + ahead),
            records: 0,
            can_lead: true,
            apart: false,
            awaited: [].into(),
        };
        peers.record_response(&name.into(), (now.mono, now.mono), ahead.map(peer_status));
        (
            peers.yield_reason(now).is_some(),
            peers.clock_warnings(now).keys().map(ToString::to_string).collect::<String>(),
        )
    };
    assert_eq!(receive_status("b", Some(4_000)), (false, "".into()));
    assert_eq!(receive_status("b", Some(60_000)), (false, "b".into()));
    assert_eq!(receive_status("c", Some(-60_000)), (false, "bc".into()));
    assert_eq!(receive_status("c", Some(61_000)), (true, "a".into()));
    assert_eq!(receive_status("c", None), (true, "a".into()));
    assert_eq!(receive_status("b", None), (false, "a".into()));
}
