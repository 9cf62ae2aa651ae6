//! Members without their store, and with clocks that differ.

use std::time::Duration;

use failoverd_kernel::journal::adopt::{Conflict, adopt};
use failoverd_kernel::journal::peers::{Peers, Standing};
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, Event};

use crate::desk::Desk;
use crate::settings::*;

/// A run takes 20 seconds, and only the journal keeps it from running again.
pub fn slow() -> Settings {
    with(|settings| {
        settings.plans[0].steps.push(step_of("settle", &["promote"], Work::Wait { duration: HumanDuration::secs(20) }));
        (settings.cool_down, settings.scenarios[0].rpo) = (HumanDuration::secs(1), None);
    })
}

pub fn failover() -> Command {
    Command::Failover { scenario: REGIONAL.into(), allow_data_loss: None }
}

fn without_store(settings: Settings) -> Desk {
    let mut desk = Desk::following(settings);
    desk.run_for(20);
    assert_eq!(desk.command(Command::LeadWithoutCluster).unwrap_err().code, "not_now");
    desk.event(Event::StoreReached { trouble: Some("no answer".into()) });
    desk.outage();
    desk
}

fn apart(settings: Settings) -> Desk {
    let mut desk = without_store(settings);
    assert_eq!(desk.command_as("bob", access::Role::Operator, Command::LeadWithoutCluster).unwrap_err().code, "role");
    desk.command(Command::LeadWithoutCluster).unwrap();
    desk.event(Event::LeadsApart { by: "ann".into() });
    desk.run_for(60);
    desk
}

#[test]
fn without_the_cluster_only_people_start_runs_and_as_many_as_ever() {
    let mut two = slow();
    two.scenarios[0].approvals = 2;
    let mut desk = apart(two.clone());
    assert_eq!(desk.decision(), "hold:state_in_doubt");
    assert_eq!(desk.command(failover()).unwrap().run, None);
    assert!(desk.command_of("bob", failover()).unwrap().run.is_some());

    let mut next = without_store(two);
    next.replicate(&desk.durable);
    assert!(next.command(Command::LeadWithoutCluster).unwrap_err().message.contains("1 of 2 persons"));
    next.command_of("bob", Command::LeadWithoutCluster).unwrap();
}

#[test]
fn a_run_without_a_quorum_is_not_repeated_when_the_quorum_is_back() {
    let mut desk = apart(Settings {
        quorum: 2,
        scenarios: vec![ScenarioSettings { requires: vec![], ..slow().scenarios.remove(0) }],
        ..slow()
    });
    assert_eq!(desk.decision(), "none");
    desk.command(failover()).unwrap();
    desk.run_for(30);
    let mut next = without_store(slow());
    next.run_for(30);
    next.replicate(&desk.durable);
    next.event(Event::Leads { term: Term(9) });
    next.run_for(60);
    assert_eq!((next.runs().len(), next.decision().as_str()), (1, "hold:already_run"));
}

#[test]
fn records_are_adopted_once_behind_whatever_the_cluster_wrote_unless_both_have_acted() {
    let mut desk = apart(slow());
    desk.command(failover()).unwrap();
    desk.run_for(30);
    let ours = desk.durable;
    let behind =
        |journal: &[Record]| adopt(failoverd_kernel::journal::ledger::Ledger::replay(journal).unwrap(), journal, &ours);
    for written in 0..=ours.len() {
        assert_eq!(behind(&ours[..written]).unwrap(), ours[written..]);
    }
    assert_eq!(behind(&Desk::in_outage(slow(), 40).durable), Err(Conflict));

    let mut asking = Desk::in_outage(Settings { mode: Mode::Approve, ..slow() }, 40);
    asking.durable.extend(behind(&asking.durable).unwrap());
    asking.restart(usize::MAX);
    asking.run_for(30);
    assert_eq!(asking.decision(), "hold:already_run");
}

#[test]
fn a_wait_goes_on_under_the_next_leader() {
    let mut first = Desk::settled(slow());
    first.command(failover()).unwrap();
    let mut next = Desk::following(slow());
    next.replicate(&first.durable);
    next.run_for(15);
    next.event(Event::Leads { term: Term(2) });
    next.run_for(4);
    assert_eq!(next.result(), None);
    next.run_for(2);
    assert_eq!(next.result(), Some(RunResult::Done));
}

#[test]
fn a_question_keeps_its_time_whatever_the_former_leaders_clock_showed() {
    let settings = Settings { mode: Mode::Approve, ..slow() };
    let first = Desk::in_outage(settings.clone(), 40);
    let mut next = without_store(settings);
    next.clock_set = 86_400_000;
    next.run_for(40);
    next.durable.clone_from(&first.durable);
    next.event(Event::Replicated { records: first.durable, within: Some(Duration::from_secs(1)) });
    for term in [2, 3] {
        next.event(Event::Leads { term: Term(term) });
        next.run_for(5);
        assert_eq!(next.decision(), "ask_approval");
        next.step_down(usize::MAX);
    }
}

#[test]
fn a_clock_is_wrong_against_a_majority_and_still_better_than_no_leader() {
    let now = Desk::new(settings()).now;
    let mut peers = Peers::new("a".into(), &["a", "b", "c"].map(Into::into), [].into());
    let mut hear = |name: &str, ahead: Option<i64>| {
        let standing = |ahead| Standing {
            wall: WallTime(now.wall.0 + ahead),
            records: 0,
            can_lead: true,
            apart: false,
            awaited: [].into(),
        };
        peers.heard(&name.into(), (now.mono, now.mono), ahead.map(standing));
        (peers.yields(now).is_some(), peers.clock_warnings(now).keys().map(ToString::to_string).collect::<String>())
    };
    assert_eq!(hear("b", Some(4_000)), (false, "".into()));
    assert_eq!(hear("b", Some(60_000)), (false, "b".into()));
    assert_eq!(hear("c", Some(-60_000)), (false, "bc".into()));
    assert_eq!(hear("c", Some(61_000)), (true, "a".into()));
    assert_eq!(hear("c", None), (true, "a".into()));
    assert_eq!(hear("b", None), (false, "a".into()));
}
