//! Commands that wait for another approver or for their turn.

use super::*;
use kernel::{OrderedMove, Refusal};

fn guarded(setup: Setup) -> Case {
    let mut case = Case::new(Setup { mode: Mode::Approve, approvals: 2, ..setup });
    case.expect_protected(A);
    case
}

fn in_outage() -> Case {
    let mut case = guarded(Setup::default());
    case.lose(A);
    case.expect(20, |case| case.pages("answer by") == 1);
    case
}

fn failover(name: &str) -> Command {
    Command::Failover { scenario: name.into(), allow_data_loss: None }
}

fn switchover(service: &str, to: Option<&str>) -> Command {
    Command::Switchover { service: Some(service.into()), region: None, except: Vec::new(), to: to.map(Into::into) }
}

fn starts(case: &mut Case, by: &str, command: Command) -> bool {
    case.command_by(by, command).expect("accepted").run.is_some()
}

#[test]
fn any_two_ways_to_agree_move_the_service() {
    for (first, second) in (0..3).flat_map(|first| (0..3).map(move |second| (first, second))) {
        let mut case = in_outage();
        let approval =
            Command::Approve { incident: case.incident(), plan_hash: None, epoch: None, allow_data_loss: None };
        let ways = [failover("shop-a-to-b"), failover("shop@b"), approval];
        assert!(!starts(&mut case, "ann", ways[first].clone()));
        assert!(!starts(&mut case, "ann", ways[first].clone()));
        assert!(starts(&mut case, "bob", ways[second].clone()), "{first} {second}\n{}", case.trace());
        case.expect_moved(30);
    }
}

#[test]
fn printed_command_is_accepted_after_a_restart() {
    let of_region = Command::Switchover { service: None, region: Some("a".into()), except: Vec::new(), to: None };
    for command in [failover("shop-a-to-b"), switchover("shop", None), of_region] {
        let mut case = guarded(Setup::default());
        let answer = case.command_by("ann", command).expect("accepted");
        case.crash();
        case.run_for(10);
        assert_eq!(case.engine().open_orders(case.history.player.now())[0].approved_by, ["ann"]);
        case.command_by("bob", case.commands_in(&answer.text).remove(0)).expect("accepted");
        case.expect(30, |case| case.serves(SHOP, B));
    }
}

#[test]
fn first_approval_outlasts_a_call_in_flight() {
    let mut case = guarded(Setup { regions: 3, ..Setup::default() });
    case.step("promote", "takes 5s");
    case.lose(A);
    case.expect(20, |case| case.pages("answer by") == 1);
    assert!(!starts(&mut case, "ann", failover("shop@b")));
    assert!(starts(&mut case, "bob", failover("shop@b")));
    case.expect(20, |case| case.ledger().runs.values().any(|run| run.may_have_promoted()));

    assert!(!starts(&mut case, "ann", failover("shop@c")));
    let refusal = case.command_by("bob", failover("shop@c")).expect_err("the promotion is under way");
    assert_eq!(refusal.code, Refusal::CALL_IN_FLIGHT);
    case.run_for(8);
    assert!(starts(&mut case, "bob", failover("shop@c")), "{}", case.trace());
}

#[test]
fn members_of_a_unit_share_one_order() {
    let mut case = guarded(Setup { services: 2, shares_database: true, ..Setup::default() });
    assert!(!starts(&mut case, "ann", switchover("shop", None)));
    assert!(!starts(&mut case, "bob", failover("shop@b")), "that is another decision");
    assert!(starts(&mut case, "bob", switchover("store", Some("b"))));
}

#[test]
fn denial_ends_an_order() {
    let mut case = in_outage();
    assert!(!starts(&mut case, "ann", failover("shop@b")));
    case.deny();
    assert!(!starts(&mut case, "bob", failover("shop@b")));
    case.expect_no_run(10);

    let mut case = guarded(Setup::default());
    assert!(!starts(&mut case, "ann", switchover("shop", None)));
    case.command_by("cid", Command::DenyOrders { service: Some("shop".into()) }).expect("accepted");
    assert!(!starts(&mut case, "bob", switchover("shop", None)));
}

fn move_after(case: &Case, service: &str, after: &[&str], except: &[&str]) -> Command {
    let names = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
    Command::MoveAfter {
        scenario: format!("{service}-a-to-b").as_str().into(),
        kind: OrderedMove::Failover,
        allow_data_loss: None,
        after: names(after),
        since: case.status().epoch,
        except: names(except),
    }
}

#[test]
fn daemon_starts_a_later_wave_by_itself_also_after_a_restart() {
    let mut case = guarded(Setup { services: 2, ..Setup::default() });
    case.lose(A);
    case.run_for(10);
    case.step("promote", "takes 5s");
    let waves = [move_after(&case, "store", &[], &[]), move_after(&case, "shop", &["store"], &[])];
    for (by, command) in ["ann", "bob"].into_iter().flat_map(|by| waves.clone().map(|command| (by, command))) {
        case.command_by(by, command).expect("accepted");
    }
    case.run_for(2);
    case.crash();
    case.expect(60, |case| case.runs_of("shop-failover") == 1);
    assert!(case.serves(STORE, B), "{}", case.trace());
    case.expect(60, |case| case.serves(SHOP, B));
}

#[test]
fn later_wave_waits_for_the_first_results_after_a_restart() {
    let mut case = Case::new(Setup { services: 2, database: "", ..Setup::default() });
    case.reload(|settings| {
        let slow = settings.probes.iter_mut().find(|probe| probe.name.as_str() == "shop-health-b").expect("a probe");
        (slow.interval, slow.fast_interval, slow.max_age) =
            (HumanDuration::secs(60), HumanDuration::secs(60), HumanDuration::secs(200));
    });
    case.run_for(130);
    for command in [move_after(&case, "store", &[], &[]), move_after(&case, "shop", &["store"], &[])] {
        case.command(command).expect("accepted");
    }
    case.crash();
    case.expect(200, |case| case.runs_of("shop-failover") == 1);
}

#[test]
fn later_wave_is_cancelled_with_a_page_if_the_earlier_one_does_not_move() {
    let mut case = Case::new(Setup { services: 2, ..Setup::default() });
    case.expect_protected(A);
    case.command(move_after(&case, "shop", &["store"], &[])).expect("accepted");
    case.expect_no_run(5);
    assert_eq!(case.pages("it depends on store, which has not moved"), 1, "{}", case.trace());
}

#[test]
fn no_selection_splits_a_unit() {
    let mut case = guarded(Setup { services: 2, shares_database: true, ..Setup::default() });
    case.lose(A);
    case.run_for(10);
    let (event, except) = (case.status().requests[0].event.clone(), vec![ServiceName::from("shop")]);
    for command in [
        move_after(&case, "store", &[], &["shop"]),
        Command::DenyEvent { event: event.clone(), except: except.clone() },
        Command::ApproveEvent {
            event,
            version: None,
            except,
            allow_data_loss: None,
            allow_unknown_loss: false,
            overrule_denial: false,
        },
    ] {
        assert!(case.command(command).unwrap_err().message.contains("store cannot move without shop"));
    }
}

#[test]
fn queued_failover_ends_with_its_outage() {
    let mut case = Case::new(Setup { mode: Mode::Approve, services: 2, ..Setup::default() });
    case.expect_protected(A);
    case.given("application of shop is down in a");
    case.run_for(10);
    case.step("promote", "takes 1m");
    case.command(failover("store@b")).expect("accepted");
    let mut order = move_after(&case, "shop", &["store"], &[]);
    if let Command::MoveAfter { since, .. } = &mut order {
        since.0 -= 1;
    }
    case.command(order).expect("accepted");
    case.given("application of shop is up in a");
    case.expect(20, |case| case.pages("the service has recovered") == 1);
    case.run_for(120);
    assert_eq!((case.active(STORE), case.active(SHOP)), (B, A), "{}", case.trace());
}

#[test]
fn first_approval_ends_with_its_outage_but_not_for_a_healthy_service() {
    let mut case = in_outage();
    assert!(!starts(&mut case, "ann", failover("shop@b")));
    case.bring_back(A);
    case.expect(60, |case| case.pages("the service has recovered") == 1);
    case.expect_protected(A);
    assert!(!starts(&mut case, "bob", failover("shop@b")), "{}", case.trace());
    case.run_for(30);
    assert!(starts(&mut case, "ann", failover("shop@b")), "{}", case.trace());
}

#[test]
fn allowance_below_a_measured_loss_is_refused_after_a_restart() {
    let allowing = |seconds| Command::Failover {
        scenario: "shop@b".into(),
        allow_data_loss: Some(kernel::model::HumanDuration::secs(seconds)),
    };
    // The region is lost after the restart, or while no daemon runs.
    for is_seen_again in [true, false] {
        let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
        case.expect_protected(A);
        case.given("link between a and b is down");
        case.run_for(40);
        case.given("daemon is stopped for 2m");
        case.run_for(if is_seen_again { 125 } else { 5 });
        case.lose(A);
        case.run_for(140);
        let refusal = case.command(allowing(10)).expect_err("far more is missing");
        assert!(refusal.message.contains("it lacks at least"), "{refusal}\n{}", case.trace());
        assert!(case.command(allowing(600)).expect("accepted").run.is_some());
    }
}

#[test]
fn repeated_signal_does_not_move_the_service_back() {
    let mut case = Case::new(Setup::default());
    case.expect_protected(A);
    let signal = |case: &mut Case| case.command_by("signal SIGUSR1", failover("shop"));
    signal(&mut case).expect("accepted");
    signal(&mut case).expect_err("its run is under way");
    case.expect_protected(B);
    let refusal = signal(&mut case).expect_err("its run has just ended");
    assert!(refusal.message.contains("`failoverd failover shop@a`"), "{refusal}");
    assert!(case.has_notice("SIGUSR1 was refused"));
    case.run_for(120);
    signal(&mut case).expect("accepted");
    case.expect_protected(A);
}

#[test]
fn aborted_member_goes_along_again_once_enough_people_order_it() {
    let mut case = guarded(Setup { services: 2, shares_database: true, ..Setup::default() });
    case.step("promote", "takes 40s");
    case.lose(A);
    case.expect(20, |case| case.pages("Answer by") > 0);
    assert!(!starts(&mut case, "ann", failover("store@b")));
    assert!(starts(&mut case, "bob", failover("store@b")));
    let run_of_shop = |case: &Case| case.ledger().active_run_of(&"shop".into()).map(|run| run.id.clone());
    case.expect(10, |case| run_of_shop(case).is_some());
    case.command(Command::Abort { run: run_of_shop(&case), all: false }).expect("aborted");
    case.expect(10, |case| run_of_shop(case).is_none());

    let answer = case.command_by("ann", failover("shop@b")).expect("accepted");
    assert!(answer.text.contains("1 of 2"), "{}", answer.text);
    assert!(!case.run_until(5, |case| run_of_shop(case).is_some()), "{}", case.trace());
    let answer = case.command_by("bob", failover("shop@b")).expect("accepted");
    assert!(answer.text.contains("shop goes along again"), "{}", answer.text);
    case.expect(5, |case| run_of_shop(case).is_some());
    case.expect(90, |case| case.serves(SHOP, B) && case.serves(STORE, B));
}
