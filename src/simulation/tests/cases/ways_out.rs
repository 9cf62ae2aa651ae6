//! Fixed sequences in which a second fault leaves a way to a writable service, and those in which it must not be taken.

use super::*;

/// Returns a switchover whose target was lost just after its promotion.
fn switchover_without_target(setup: Setup) -> Case {
    let mut case = Case::new(setup);
    case.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(10, |case| case.is_writable(SHOP, B));
    case.lose(B);
    case
}

#[test]
fn third_region_takes_over_without_a_cool_down_and_the_abandoned_target_rejoins() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.reload(|settings| (settings.cool_down, settings.failover_limit) = (HumanDuration::secs(3_600), 1));
    case.lose(A);
    case.expect(20, |case| case.is_writable(SHOP, B));
    case.lose(B);
    case.expect(30, |case| case.serves(SHOP, C));
    case.restart(B);
    case.expect(5, |case| !case.is_writable(SHOP, B));
    case.restart(A);
    case.reload(|_| {});
    case.expect_protected(C);
    assert_eq!((case.missing_writes(SHOP), case.ledger().incidents.values().count()), (0, 1));
}

#[test]
fn fence_is_lifted_whenever_the_daemon_crashes() {
    for ticks in (0..70).step_by(3) {
        let mut case = switchover_without_target(Setup::default());
        (0..ticks).for_each(|_| case.tick());
        case.crash();
        case.expect(40, |case| case.serves(SHOP, A));
        case.restart(B);
        case.expect_protected(A);
        assert_eq!(case.missing_writes(SHOP), 0);
    }
}

#[test]
fn services_of_a_shared_database_return_together() {
    let mut case = switchover_without_target(Setup { services: 2, shares_database: true, ..Setup::default() });
    case.expect(40, |case| case.serves(SHOP, A) && case.serves(1, A));
    case.restart(B);
    case.expect_protected(A);
    case.restart_held(A);
    case.expect_protected(A);
    let lifts = case.ledger().runs.values().filter(|run| run.purpose == Purpose::LiftFence && run.has_changes());
    assert_eq!(lifts.count(), 2, "{}", case.trace());
}

#[test]
fn target_that_clients_may_have_found_is_given_up_only_by_an_operator() {
    for advice in [Some("To stay in a, without the writes that only b has"), Some("To run in c"), None] {
        let mut case = switchover_without_target(Setup { regions: 3, has_traffic_probes: false, ..Setup::default() });
        case.run_for(90);
        assert!(!case.is_serving(), "{}", case.trace());
        for scenario in ["shop@a", "shop@c"] {
            let result = case.command(Command::Failover { scenario: scenario.into(), allow_data_loss: None });
            assert!(result.is_err_and(|refusal| refusal.message.contains("b may have writes")));
        }
        if let Some(advice) = advice {
            case.follow_advice(advice);
        } else {
            case.command(Command::Abort { run: None, all: false }).expect("abandoned");
        }
        case.expect(20, Case::is_serving);
        case.restart(B);
        case.expect(90, Case::is_protected);
    }
}

#[test]
fn page_after_a_lost_state_offers_the_region_that_serves() {
    for serving in [B, C] {
        let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
        case.command(switchover(SHOP, serving)).expect("started");
        case.expect_protected(serving);
        case.database(SHOP, A, "is promoted");
        case.given("daemon loses its state");
        case.follow_advice("older than the servers");
        case.expect_protected(serving);
    }
}

#[test]
fn page_after_a_lost_state_offers_to_stay_where_the_clients_are() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    for region in [B, A] {
        case.command(switchover(SHOP, region)).expect("started");
        case.expect_protected(region);
    }
    case.database(SHOP, C, "is promoted");
    case.given("daemon loses its state");
    case.follow_advice("older than the servers");
    case.expect_protected(A);
    assert_eq!(case.missing_writes(SHOP), 0);
}

#[test]
fn hold_ends_while_the_standby_is_away_and_pages_nobody() {
    for mode in [Mode::Auto, Mode::Approve] {
        let mut case = Case::new(Setup { mode, ..Setup::default() });
        case.lose(B);
        for _ in 0..5 {
            case.run_for(10);
            case.restart_held(A);
            case.expect(3, Case::is_serving);
        }
        assert_eq!(case.pages("run "), 0, "{}", case.trace());
    }
}

#[test]
fn hold_stays_if_another_region_may_have_more() {
    let faults: [fn(&mut Case); 3] = [
        |case| case.restore_disk(SHOP, A),
        // Without writes, nothing shows that the clients are still there.
        |case| {
            case.given("service shop is idle");
            case.lose(B);
            case.given("router is silent");
            case.run_for(31);
        },
        |case| {
            case.given("service shop is moved by hand to b");
            case.run_for(1);
            case.lose(B);
        },
    ];
    for (index, fault) in faults.into_iter().enumerate() {
        let mut case = Case::new(Setup { mode: Mode::Approve, traffic_interval_secs: 5, ..Setup::default() });
        fault(&mut case);
        case.restart_held(A);
        assert!(!case.run_until(60, |case| case.is_writable(SHOP, A)), "fault {index}: {}", case.trace());
    }
}

#[test]
fn hold_ends_if_no_other_region_can_have_more() {
    let faults: [fn(&mut Case); 4] = [
        |case| case.given("router is silent"),
        |case| {
            case.lose(B);
            case.given("router is silent");
            case.run_for(6);
        },
        |case| case.given("traffic of shop is set to b"),
        |case| {
            case.database(SHOP, B, "is promoted");
            case.run_for(2);
            case.lose(B);
        },
    ];
    for fault in faults {
        let mut case = Case::new(Setup { traffic_interval_secs: 5, ..Setup::default() });
        fault(&mut case);
        case.restart_held(A);
        case.expect(30, |case| case.serves(SHOP, A));
        assert_eq!(case.missing_writes(SHOP), 0);
    }
}

#[test]
fn hold_stays_if_neither_state_nor_probe_knows_the_other_region() {
    let mut case = Case::new(Setup { has_traffic_probes: false, ..Setup::default() });
    case.lose(B);
    case.restart_held(A);
    case.given("daemon loses its state");
    assert!(!case.run_until(40, Case::is_serving), "{}", case.trace());
    case.follow_advice("To stay in a, without the writes that only b has");
    case.expect(5, Case::is_serving);
}

#[test]
fn operators_fence_is_lifted_only_on_command() {
    let mut case = switchover_without_target(Setup::default());
    case.expect(40, Case::is_serving);
    case.run_for(10);
    case.database(SHOP, A, "is made read-only");
    case.forget_notices();
    assert!(!case.run_until(40, Case::is_serving));
    case.follow_advice("To stay in a, which loses nothing");
    case.expect(5, Case::is_serving);
}

#[test]
fn hold_that_cannot_be_lifted_is_tried_three_times() {
    let mut case = Case::new(Setup::default());
    case.lose(B);
    case.step("promote", "fails");
    case.restart_held(A);
    case.run_for(120);
    assert_eq!(case.runs_of("reinstate"), 3);
    case.repair_calls();
    case.follow_advice("To stay in a");
    case.expect(5, Case::is_serving);
}

#[test]
fn operator_takes_back_traffic_that_was_sent_to_a_standby() {
    let mut case = Case::new(Setup::default());
    case.given("traffic of shop is set to b");
    case.follow_advice("To stay in a");
    case.expect_protected(A);
}

#[test]
fn failover_is_undone_when_the_primary_returns_before_the_promotion() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.step("promote", "hangs");
    case.run_for(12);
    case.restart(A);
    case.expect_protected(A);
    assert!(case.has_notice("superseded, because a serves again"), "{}", case.trace());
}

#[test]
fn old_side_rejoins_and_takes_over_when_the_application_fails_in_the_new_one() {
    let mut case = Case::new(Setup::default());
    case.step("rejoin", "hangs");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(10, |case| case.runs_of("reprotect") == 1);
    case.break_health(B);
    case.run_for(25);
    case.repair_calls();
    case.expect(40, |case| case.serves(SHOP, A));
    assert_eq!(case.missing_writes(SHOP), 0);
}

#[test]
fn operator_reprotects_while_only_the_application_fails_and_loses_nothing() {
    for outage_secs in [20, 900] {
        let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
        case.lose(A);
        case.run_for(30);
        case.approve();
        case.expect(30, |case| case.serves(SHOP, B));
        case.restart(A);
        case.run_for(30);
        let (lost_before, reprotects) = (case.missing_writes(SHOP), case.runs_of("reprotect"));
        case.break_health(B);
        case.run_for(outage_secs);
        // The page names this way before the one that gives up all writes since the failover.
        case.follow_advice("replication lag unknown");
        case.run_for(30);
        case.approve();
        case.expect(40, |case| case.serves(SHOP, A));
        assert_eq!((reprotects, case.runs_of("switchover")), (0, 1), "{}", case.trace());
        assert!(case.missing_writes(SHOP) <= lost_before);
    }
}

#[test]
fn cool_down_asks_in_every_mode_and_silence_does_not_overrule_it() {
    for mode in [Mode::Auto, Mode::Approve] {
        let mut case = Case::new(Setup::default());
        case.lose(A);
        case.run_for(20);
        case.restart(A);
        case.expect_protected(B);
        case.reload(|settings| {
            (settings.mode, settings.cool_down) = (mode, HumanDuration::secs(3_600));
            for scenario in &mut settings.scenarios {
                (scenario.on_no_answer, scenario.rto) = (OnNoAnswer::Failover, HumanDuration::secs(60));
            }
        });
        case.lose(B);
        assert!(!case.run_until(90, Case::is_serving));
        assert_eq!(
            (case.pages("No answer: nothing is done"), case.status().requests.len()),
            (1, 1),
            "{}",
            case.trace()
        );
        case.follow_advice("An approval overrules: cool-down");
        case.expect(20, Case::is_serving);
    }
}

#[test]
fn broken_standby_is_rebuilt_three_times_a_day_and_ever_later() {
    let mut case = Case::new(Setup::default());
    for (rebuilds, wait) in [(1, 30), (2, 60), (3, 120)] {
        case.database(SHOP, B, "falls too far behind");
        assert!(!case.run_until(wait - 3, |case| case.runs_of("reprotect") == rebuilds));
        case.expect_protected(A);
    }
    case.database(SHOP, B, "falls too far behind");
    case.run_for(300);
    assert_eq!(case.runs_of("reprotect"), 3);
}

#[test]
fn standby_that_a_person_stopped_is_not_rebuilt_even_after_a_restart() {
    let mut case = Case::new(Setup::default());
    case.lose(B);
    case.database(SHOP, B, "stops replicating");
    case.run_for(10);
    case.restart(B);
    case.run_for(120);
    assert_eq!(case.runs_of(""), 0);
}

#[test]
fn reprotect_without_progress_pages_once() {
    let mut case = Case::new(Setup::default());
    case.reload(|settings| {
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        steps.for_each(|step| step.timeout = HumanDuration::secs(86_400));
    });
    case.step("rejoin", "hangs");
    case.command(switchover(SHOP, B)).expect("started");
    assert!(!case.run_until(590, |case| case.pages("") > 0));
    case.run_for(60);
    assert_eq!(case.pages("makes no progress"), 1);
    case.follow_advice("To stop it");
}

#[test]
fn third_region_with_stranded_writes_is_no_sign_that_the_new_primary_lost_data() {
    for has_twin_timeline in [false, true] {
        let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
        case.lose(C);
        case.run_for(5);
        case.given("region a is cut off");
        case.expect(30, |case| case.serves(SHOP, B));
        // It gets the stranded writes before the old primary is rebuilt, and then has a longer log than the new one.
        case.server_mut(SHOP, C).log = case.server(SHOP, A).log.clone();
        if has_twin_timeline {
            case.server_mut(SHOP, C).history = case.server(SHOP, B).history;
        }
        case.step("rejoin", "hangs");
        case.bring_back(C);
        case.run_for(20);
        assert_eq!(case.pages("has data that it lacks"), 0, "{}", case.trace());
        case.repair_calls();
        case.reconnect();
        case.expect_protected(B);
        assert_eq!(case.missing_writes(SHOP), 0);
    }
}

#[test]
fn page_about_a_forgotten_switchover_first_offers_the_way_that_loses_nothing() {
    let mut case = Case::new(Setup::default());
    let backup = case.elapsed();
    case.step("promote", "hangs");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(10, |case| !case.is_writable(SHOP, A));
    case.restore_state(backup);
    case.repair_calls();
    case.follow_advice("the state is older than the servers");
    case.expect(30, |case| case.serves(SHOP, A));
}

#[test]
fn active_region_that_returns_as_a_standby_is_promoted_freely_only_if_it_has_everything() {
    for has_old_disk in [true, false] {
        let mut case = Case::new(Setup::default());
        case.run_for(60);
        if has_old_disk {
            case.restore_disk(SHOP, A);
            // A disk from before the promotion has another history, so its lower position shows no loss by itself.
            case.server_mut(SHOP, A).history += 100;
        }
        let other = case.server_id(SHOP, B);
        let server = case.server_mut(SHOP, A);
        (server.source, server.stream, server.access) = (Some(other), Stream::Stopped, Access::ReadOnly);
        case.expect(60, |case| case.has_notice("To stay in a"));
        assert_eq!(case.has_notice("which loses nothing"), !has_old_disk, "{}", case.trace());
        let stay = case.commands_in("`failoverd failover shop@a`").remove(0);
        assert_eq!(case.command(stay).is_err(), has_old_disk);
    }
}

#[test]
fn failover_that_finds_its_promotion_done_continues_on_an_operators_word() {
    let mut case = Case::new(Setup::default());
    case.given("region a is cut off");
    case.step("promote", "hangs");
    case.run_for(20);
    case.database(SHOP, B, "is promoted");
    case.reconnect();
    case.repair_calls();
    case.follow_advice("that the promoted shop-postgres-b lacks");
    case.expect_protected(B);
}

#[test]
fn failed_precheck_ends_a_failover_that_has_found_its_promotion_done() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.step("grow", "hangs");
    case.expect(20, |case| case.runs_of("failover") == 1);
    case.database(SHOP, B, "is promoted");
    case.run_for(12);
    case.repair_calls();
    case.restart(A);
    case.expect(20, |case| case.has_notice("aborted: the primary answered the precheck"));
    case.expect_protected(A);
    assert_eq!(case.missing_writes(SHOP), 0);
}

#[test]
fn page_about_a_stopped_failover_first_offers_the_region_that_serves() {
    let mut case = Case::new(Setup::default());
    case.given("region a is cut off");
    case.step("promote", "is not confirmed");
    case.expect(20, |case| case.is_writable(SHOP, B));
    case.reconnect();
    case.follow_advice("and needs you");
    assert!(case.has_notice("superseded, because ann has chosen a"), "{}", case.trace());
    case.repair_calls();
    case.expect_protected(A);
    assert_eq!(case.missing_writes(SHOP), 0);
}

#[test]
fn page_about_an_unhealthy_standby_names_the_loss_that_an_approval_must_accept() {
    let mut case = Case::new(Setup::default());
    case.break_health(B);
    case.database(SHOP, B, "stops replicating");
    case.run_for(60);
    case.lose(A);
    case.follow_advice("nothing healthy to fail over to");
    case.repair_health(B);
    case.expect(20, |case| case.serves(SHOP, B));
}

#[test]
fn operators_choice_takes_back_traffic_that_no_probe_shows() {
    let mut case = Case::new(Setup { has_traffic_probes: false, ..Setup::default() });
    case.given("service shop is moved by hand to b");
    [A, B].into_iter().for_each(|region| case.restart_held(region));
    case.follow_advice("To stay in a");
    case.expect(10, |case| case.serves(SHOP, A));
}

#[test]
fn page_about_a_full_disk_has_the_command_that_moves_the_service() {
    let mut case = Case::new(Setup::default());
    case.database(SHOP, A, "has a full disk");
    case.expect(3, |case| case.pages("Make room there") == 1);
    case.obey_page();
    case.expect(30, |case| case.serves(SHOP, B));
}
