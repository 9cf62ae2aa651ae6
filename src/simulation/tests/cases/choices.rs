//! Histories in which a flag, a record or the order of promotions would give the wrong answer to who has the clients'
//! writes. Each fault lasts.

use super::*;

fn choose(region: &str) -> Command {
    Command::Failover { scenario: format!("shop@{region}").as_str().into(), allow_data_loss: None }
}

/// Makes the router silent, or lets it refuse changes.
fn break_router(case: &mut Case, is_silent: bool) {
    if is_silent {
        case.given("router is silent");
    } else {
        case.given("router refuses changes");
    }
}

#[test]
fn application_outage_fences_nothing_while_the_router_fails() {
    for is_silent in [true, false] {
        let mut case = Case::new(Setup::default());
        break_router(&mut case, is_silent);
        case.break_health(A);
        case.expect_unfenced(60, A);
        assert!(case.pages("traffic cannot be moved") + case.pages("test Route 53") > 0, "{}", case.trace());
        case.repair_health(A);
        case.expect_unfenced(60, A);
        assert!(case.ledger().active_runs().next().is_none(), "{}", case.trace());
    }
}

#[test]
fn failing_router_does_not_delay_the_promotion_for_a_lost_database() {
    for is_silent in [true, false] {
        let mut case = Case::new(Setup::default());
        break_router(&mut case, is_silent);
        case.break_health(A);
        case.run_for(30);
        case.lose(A);
        case.expect(25, |case| case.is_writable(SHOP, B));
    }
}

#[test]
fn service_is_not_protected_while_its_router_is_silent() {
    let mut case = Case::new(Setup::default());
    case.given("router is silent");
    case.expect(10, |case| case.reason() == Some(Reason::PlanNotReady));
    case.crash();
    case.run_for(30);
    assert_eq!(case.reason(), Some(Reason::PlanNotReady), "{}", case.trace());
}

#[test]
fn third_region_is_not_offered_while_the_promoted_one_waits_for_the_router() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.database(SHOP, C, "stops replicating");
    break_router(&mut case, true);
    case.run_for(30);
    case.lose(A);
    case.expect(25, |case| case.is_writable(SHOP, B));
    case.run_for(300);
    assert!(case.pages("point Route 53") > 0 && case.pages("shop@c") == 0, "{}", case.trace());
}

#[test]
fn switchover_goes_back_if_the_router_fails_after_its_proof() {
    for is_silent in [true, false] {
        let mut case = Case::new(Setup::default());
        case.command(switchover(SHOP, B)).expect("started");
        case.expect(10, |case| !case.is_writable(SHOP, A));
        break_router(&mut case, is_silent);
        case.expect(20, |case| case.serves(SHOP, A));
        case.expect_unfenced(60, A);
        case.repair_calls();
        case.expect_protected(A);
        assert_eq!(case.missing_writes(SHOP), 0);
    }
}

#[test]
fn fence_that_an_operator_has_lifted_is_not_set_again_without_the_router() {
    for is_silent in [true, false] {
        let mut case = Case::new(Setup::default());
        case.command(switchover(SHOP, B)).expect("started");
        case.expect(10, |case| case.is_writable(SHOP, B));
        break_router(&mut case, is_silent);
        case.database(SHOP, A, "is made writable");
        case.expect_unfenced(60, A);
    }
}

#[test]
fn database_that_returns_before_its_application_keeps_its_clients() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.break_health(A);
    case.given("router is silent");
    case.expect(25, |case| case.is_writable(SHOP, B));
    case.restart(A);
    case.expect_unfenced(10, A);
    case.repair_health(A);
    case.expect_unfenced(60, A);
    case.repair_calls();
    case.expect_protected(A);
}

#[test]
fn stale_copy_is_not_adopted_when_the_primary_restarts() {
    for has_traffic_probes in [true, false] {
        let mut case = Case::new(Setup { has_traffic_probes, ..Setup::default() });
        case.database(SHOP, B, "is promoted");
        case.run_for(40);
        case.restart_held(A);
        case.expect(10, |case| case.serves(SHOP, A));
        case.expect_unfenced(60, A);
        assert_eq!((case.active(SHOP), case.missing_writes(SHOP)), (A, 0));
    }
}

#[test]
fn stale_copy_does_not_hide_a_current_standby() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.database(SHOP, B, "is promoted");
    case.run_for(40);
    case.lose(A);
    case.expect(30, |case| case.serves(SHOP, C));
}

#[test]
fn first_command_for_a_failed_application_beside_a_stale_copy_loses_nothing() {
    let mut case = Case::new(Setup::default());
    case.database(SHOP, B, "is promoted");
    case.run_for(40);
    case.break_health(A);
    case.expect(20, |case| case.pages("shop is down in a: the failover is blocked") > 0);
    case.obey_page();
    case.expect(60, |case| case.serves(SHOP, B));
    assert_eq!(case.missing_writes(SHOP), 0);
}

#[test]
fn stale_copy_that_gets_the_traffic_is_not_adopted_and_the_page_leads_back() {
    let mut case = Case::new(Setup::default());
    case.database(SHOP, B, "is promoted");
    case.run_for(60);
    case.given("traffic of shop is set to b");
    case.run_for(15);
    assert_eq!(case.active(SHOP), A, "{}", case.trace());
    case.command(choose("a")).expect_err("it gives up the writes since");
    let stay = Command::Failover { scenario: "shop@a".into(), allow_data_loss: Some(HumanDuration::secs(3_600)) };
    case.command(stay).expect("started");
    case.expect_protected(A);
}

#[test]
fn record_that_is_set_back_to_a_lost_region_is_set_right_three_times() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.expect(30, |case| case.serves(SHOP, B));
    for _ in 0..3 {
        case.run_for(5);
        case.given("traffic of shop is set to a");
        case.expect(20, |case| case.serves(SHOP, B));
    }
    assert!(case.pages("traffic goes to a") >= 3, "{}", case.trace());
    case.run_for(5);
    case.given("traffic of shop is set to a");
    assert!(!case.run_until(60, |case| case.serves(SHOP, B)), "{}", case.trace());
    case.obey_page();
    case.expect(5, |case| case.serves(SHOP, B));
}

#[test]
fn first_command_after_a_record_is_set_back_keeps_the_new_writes() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.lose(A);
    case.run_for(15);
    case.approve();
    case.expect(20, |case| case.serves(SHOP, B));
    case.restart(A);
    case.run_for(30);
    case.given("traffic of shop is set to a");
    case.expect(20, |case| case.pages("traffic goes to a") == 1);
    assert!(case.has_notice("To stay in b, which loses nothing"), "{}", case.trace());
    case.obey_page();
    case.expect(5, |case| case.serves(SHOP, B));
}

/// Returns a switchover that has promoted its target, whose application then never comes up.
fn switchover_to_cold_standby() -> Case {
    let mut case = Case::new(Setup { standby: Standby::Cold, ..Setup::default() });
    case.reload(|settings| {
        settings.scenarios.iter_mut().for_each(|scenario| scenario.rto = HumanDuration::secs(120));
        settings
            .plans
            .iter_mut()
            .flat_map(|plan| &mut plan.steps)
            .for_each(|step| step.timeout = HumanDuration::secs(600));
    });
    case.break_health(B);
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(10, |case| case.is_writable(SHOP, B));
    case.run_for(5);
    case
}

#[test]
fn step_that_waits_is_given_up_at_half_of_the_rto() {
    let mut case = switchover_to_cold_standby();
    assert!(!case.run_until(50, |case| case.serves(SHOP, A)), "{}", case.trace());
    case.expect(20, |case| case.serves(SHOP, A));
    assert_eq!(case.missing_writes(SHOP), 0);
}

#[test]
fn operator_leads_back_from_a_step_that_waits() {
    for command in [choose("a"), Command::Abort { run: None, all: false }] {
        let mut case = switchover_to_cold_standby();
        case.command(command).expect("accepted");
        case.expect(10, |case| case.serves(SHOP, A));
    }
}

#[test]
fn operators_choice_replaces_a_run_that_is_going_well() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.step("grow", "is not confirmed");
    case.command(switchover(SHOP, B)).expect("started");
    case.run_for(2);
    while case.command(choose("c")).is_err_and(|refusal| refusal.message.contains("outcome of a call")) {
        case.tick();
    }
    case.repair_calls();
    case.expect_protected(C);
    assert!(case.has_notice("superseded, because ann has chosen c"), "{}", case.trace());
}

#[test]
fn services_of_one_record_move_together() {
    let mut case = Case::new(Setup { services: 2, shares_traffic: true, ..Setup::default() });
    case.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(20, |case| case.serves(SHOP, B) && case.serves(1, B));
    case.expect_protected(B);
    case.lose(B);
    case.expect(30, |case| case.serves(SHOP, A) && case.serves(1, A));
}

#[test]
fn record_that_leads_to_no_region_is_overwritten_only_by_a_person() {
    let mut case = Case::new(Setup::default());
    case.given("traffic of shop is set to cdn.example");
    case.run_for(30);
    assert_eq!(case.reason(), Some(Reason::PlanNotReady), "{}", case.trace());
    case.lose(A);
    case.expect_no_run(120);
    assert!(case.pages("its record leads to cdn.example") > 0, "{}", case.trace());
    case.obey_page();
    case.expect(20, |case| case.traffic(SHOP) == B);
}

#[test]
fn record_that_turns_out_to_lead_to_no_region_stops_a_failover_before_the_traffic() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.step("promote", "has no effect");
    case.expect(40, |case| case.runs_of("failover") == 1);
    case.run_for(3);
    case.given("traffic of shop is set to cdn.example");
    case.run_for(15);
    case.repair_calls();
    case.run_for(60);
    assert_ne!(case.traffic(SHOP), B, "{}", case.trace());
    assert!(case.pages("leads to cdn.example") > 0, "{}", case.trace());
}

#[test]
fn record_that_leads_to_no_region_is_respected_after_a_restart() {
    let mut case = Case::new(Setup::default());
    case.given("traffic of shop is set to cdn.example");
    case.lose(A);
    for _ in 0..3 {
        case.expect_no_run(45);
        case.crash();
    }
}

#[test]
fn standby_whose_application_never_passed_its_check_is_told_of_standby_healthy() {
    let reason = |case: &Case| format!("{:?}", case.status().protection[SHOP].unprotected);
    let mut case = Case::new(Setup::default());
    case.break_health(B);
    case.expect(30, |case| case.reason().is_some());
    assert!(!reason(&case).contains("standby_healthy"), "it has passed before: {}", reason(&case));
    case.crash();
    case.expect(30, |case| reason(case).contains("standby_healthy"));
}

#[test]
fn old_primary_that_is_emptied_behind_the_promotion_is_no_way_back() {
    for database in ["redis", "mysql", "postgres"] {
        for has_restarted in [false, true] {
            let mut case = Case::new(Setup { database, standby: Standby::Cold, ..Setup::default() });
            case.expect_protected(A);
            case.break_health(B);
            case.command(switchover(SHOP, B)).expect("started");
            case.expect(30, |case| case.is_writable(SHOP, B));
            case.database(SHOP, A, "is recreated empty");
            if has_restarted {
                case.crash();
            }
            case.run_for(600);
            assert_eq!(case.pages("To stay in a"), 0, "{database} {has_restarted}\n{}", case.trace());
            case.repair_health(B);
            case.expect(120, |case| case.serves(SHOP, B));
            assert_eq!(case.missing_writes(SHOP), 0, "{database} {has_restarted}\n{}", case.trace());
        }
    }
}

#[test]
fn clients_that_write_to_an_emptied_primary_do_not_make_it_the_way_back() {
    for database in ["redis", "mysql", "postgres"] {
        for fault in ["is recreated empty", "is restored from an older disk"] {
            let mut case = Case::new(Setup { database, standby: Standby::Cold, ..Setup::default() });
            case.expect_protected(A);
            case.break_health(B);
            case.lose(A);
            case.expect(30, |case| case.is_writable(SHOP, B));
            case.crash();
            case.run_for(3);
            case.database(SHOP, A, fault);
            case.restart(A);
            case.run_for(900);
            assert_eq!(case.pages("To stay in a, which loses nothing"), 0, "{database} {fault}\n{}", case.trace());
            assert!(!case.is_streaming(SHOP, B), "{database} {fault}: it is overwritten\n{}", case.trace());
        }
    }
}

#[test]
fn new_writes_are_not_data_that_an_emptied_primary_has_kept() {
    let mut case = Case::new(Setup { database: "mysql", standby: Standby::Cold, ..Setup::default() });
    case.expect_protected(A);
    case.break_health(B);
    case.lose(A);
    case.expect(30, |case| case.is_writable(SHOP, B));
    case.database(SHOP, A, "is recreated empty");
    case.restart(A);
    case.database(SHOP, A, "takes test writes");
    // It had an hour of writes.
    case.run_for(3_000);
    assert_eq!(case.pages("To stay in a"), 0, "{}", case.trace());
}

#[test]
fn older_redis_is_no_way_back_after_a_restart_either() {
    let mut case = Case::new(Setup { database: "redis", ..Setup::default() });
    case.expect_protected(A);
    case.given("router refuses changes");
    case.lose(A);
    case.expect(30, |case| case.is_writable(SHOP, B));
    case.bring_back(A);
    case.database(SHOP, A, "is restored from an older disk");
    case.run_for(60);
    case.crash();
    // Its clients take it past its former position in ten minutes.
    assert!(!case.run_until(900, |case| case.is_streaming(SHOP, B)), "{}", case.trace());
}
