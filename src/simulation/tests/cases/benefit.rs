//! A service moves by itself only where that can help, and loses nothing if its database works (S18).

use super::*;

#[test]
fn fault_in_both_regions_moves_nothing() {
    let mut case = Case::new(Setup::default());
    case.break_health(B);
    case.expect(10, |case| case.reason() == Some(Reason::BackupDown));
    case.break_health(A);
    case.expect_no_run(60);
    assert_eq!(case.pages(&format!("all the same: `failoverd approve {}`", case.incident())), 1, "{}", case.trace());
    // The repair reaches the standby first.
    case.repair_health(B);
    case.run_for(3);
    case.repair_health(A);
    case.expect_no_run(30);
    case.expect_protected(A);
}

#[test]
fn operator_overrules_a_standby_that_fails_its_check() {
    for is_by_approval in [true, false] {
        let mut case = Case::new(Setup::default());
        let failover = || Command::Failover { scenario: "shop-a-to-b".into(), allow_data_loss: None };
        case.break_health(B);
        case.run_for(10);
        assert!(case.command(failover()).is_err(), "there is no outage");
        case.lose(A);
        case.expect_no_run(30);
        match is_by_approval {
            true => case.approve(),
            false => drop(case.command(failover()).expect("a run")),
        }
        case.expect(20, |case| case.is_writable(SHOP, B));
        case.run_for(8);
        assert_eq!(case.traffic(SHOP), A, "traffic waits for the check");
        case.repair_health(B);
        case.expect_moved(10);
        assert_eq!(case.pages("is stopped"), 0, "{}", case.trace());
    }
}

#[test]
fn failed_application_is_switched_over_and_counts_as_a_failover() {
    let mut case = Case::new(Setup::default());
    case.reload(|settings| settings.cool_down = HumanDuration::secs(3_600));
    case.break_health(A);
    case.expect_moved(20);
    case.expect(20, |case| case.is_streaming(SHOP, A));
    assert_eq!((case.runs_of("switchover"), case.runs_of("failover")), (1, 0));
    assert!(case.has_lost_nothing());
    assert_eq!((case.pages("switched over without loss"), case.pages("runs in b now")), (1, 1), "{}", case.trace());
    case.repair_health(A);
    case.break_health(B);
    case.run_for(60);
    assert_eq!(case.traffic(SHOP), B);
    assert!(case.has_notice("cool-down"), "{}", case.trace());
}

#[test]
fn switchover_in_an_outage_waits_for_approval() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.break_health(A);
    case.expect_no_run(30);
    assert!(case.notices().iter().any(|notice| notice.body.contains("a switchover that loses no write")));
    case.approve();
    case.expect_moved(20);
    assert!(case.runs_of("switchover") == 1 && case.has_lost_nothing());
}

#[test]
fn switchover_in_an_outage_does_not_wait_for_growth_before_the_fence() {
    let mut case = Case::new(Setup::default());
    case.break_health(A);
    case.step("grow", "is not confirmed");
    case.expect(15, |case| case.is_writable(SHOP, B));
    assert_eq!((case.runs_of("failover"), case.traffic(SHOP)), (0, A));
    case.repair_calls();
    case.expect_moved(10);
}

#[test]
fn operator_may_switch_a_failed_application_over() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.break_health(A);
    case.run_for(10);
    case.command(switchover(SHOP, B)).expect("a run");
    case.expect_moved(20);
    assert!(case.has_lost_nothing());
}

#[test]
fn region_that_dies_at_any_moment_of_the_switchover_is_still_left() {
    for ticks in 0..25 {
        let mut case = Case::new(Setup::default());
        case.reload(|settings| settings.cool_down = HumanDuration::secs(3_600));
        case.break_health(A);
        case.expect(20, |case| case.runs_of("switchover") == 1);
        (0..ticks).for_each(|_| case.tick());
        case.lose(A);
        // Each attempt to lift the fence of the lost region waits for its connection.
        case.expect_moved(150);
    }
}

#[test]
fn aborted_switchover_is_not_followed_by_a_failover() {
    let mut case = Case::new(Setup::default());
    case.break_health(A);
    case.step("fence", "is not confirmed");
    case.expect(20, |case| !case.is_writable(SHOP, A));
    case.command(Command::Abort { run: None, all: false }).expect("aborted");
    case.run_for(60);
    assert_eq!(case.ledger().runs.values().count(), 1, "{}", case.trace());
    assert!(case.is_writable(SHOP, A));
}

#[test]
fn pilot_light_takes_over_by_itself_only_from_a_lost_region() {
    for on_no_answer in [OnNoAnswer::Hold, OnNoAnswer::Failover] {
        let mut case = Case::new(Setup { standby: Standby::PilotLight, ..Setup::default() });
        case.reload(|settings| settings.scenarios.iter_mut().for_each(|scenario| scenario.on_no_answer = on_no_answer));
        case.break_health(A);
        case.expect_no_run(1_000);
        assert!(case.pages("A move may not help: the database in a works") > 0, "{}", case.trace());
        // The request lapses with its reason, also after a restart.
        case.crash();
        case.run_for(10);
        case.lose(A);
        case.expect_moved(20);
    }
}

#[test]
fn approved_pilot_light_is_grown_and_checked_before_the_fence() {
    let mut case = Case::new(Setup { standby: Standby::PilotLight, ..Setup::default() });
    case.break_health(A);
    case.break_health(B);
    case.expect_no_run(20);
    case.approve();
    case.run_for(60);
    assert!(case.is_writable(SHOP, A) && !case.is_writable(SHOP, B), "{}", case.trace());
    assert_eq!((case.runs_of("switchover"), case.runs_of("failover")), (1, 0));
    case.repair_health(B);
    case.approve();
    case.expect_moved(20);
}

#[test]
fn standby_that_fails_with_the_primary_is_promoted_and_gets_traffic_when_healthy() {
    for database in ["postgres", "redis", "rds"] {
        let mut case = Case::new(Setup { database, ..Setup::default() });
        case.run_for(5);
        case.lose(A);
        case.break_health(B);
        case.expect(90, |case| case.is_writable(SHOP, B));
        case.run_for(3);
        assert_eq!(case.traffic(SHOP), A, "{}", case.trace());
        case.repair_health(B);
        case.expect_moved(20);
    }
}

fn cold_group_after_an_order_to_stay() -> Case {
    let mut case = Case::new(Setup { database: "", standby: Standby::Cold, ..Setup::default() });
    case.given("application of shop is down in b");
    case.break_health(A);
    case.expect(30, |case| case.runs_of("failover") == 1);
    case.expect(600, |case| case.pages("To stay in a") > 0);
    case.obey_page();
    case
}

#[test]
fn group_that_did_not_come_up_is_not_tried_again_without_a_person() {
    let mut case = cold_group_after_an_order_to_stay();
    let automatic = |case: &Case| case.ledger().runs.values().filter(|run| run.purpose == Purpose::Automatic).count();
    assert!(!case.run_until(900, |case| automatic(case) > 1), "{}", case.trace());
    assert!(case.pages("did not come up in b") > 0, "{}", case.trace());
}

#[test]
fn group_that_did_not_come_up_gets_another_try_when_the_region_is_lost() {
    let mut case = cold_group_after_an_order_to_stay();
    case.expect(600, |case| case.pages("did not come up in b") > 0);
    case.given("application of shop is up in b");
    case.lose(A);
    case.expect(120, |case| case.traffic(SHOP) == B);
}
