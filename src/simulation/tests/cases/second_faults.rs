//! The placement with a second fault, and the commands that its pages recommend.

use super::*;

/// Returns two services of one database, of which neither waits for the other.
fn shared_database() -> Case {
    let mut case = Case::new(Setup { services: 2, shares_database: true, ..Setup::default() });
    case.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    case
}

#[test]
fn fence_that_has_started_spares_a_side_that_got_the_traffic() {
    let mut case = Case::new(Setup { traffic_interval_secs: 10, ..Setup::default() });
    case.lose(A);
    case.run_for(25);
    case.restart(A);
    case.expect(5, |case| case.runs_of("fence") == 1);
    case.given("traffic of shop is set to a");
    case.expect(60, |case| case.has_notice("nothing was changed"));
    assert!(case.serves(SHOP, A), "{}", case.trace());
}

#[test]
fn returned_primary_is_fenced_only_once_the_traffic_is_known() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.run_for(20);
    case.given("router is silent");
    case.restart(A);
    case.expect(20, |case| case.pages("neither is fenced") == 1);
    assert!(case.is_writable(SHOP, A));
    case.repair_calls();
    case.expect_protected(B);
}

#[test]
fn both_choices_between_two_primaries_work() {
    for (command, region) in [(fail_over_to_b(), B), (reprotect(false), A)] {
        let mut case = Case::new(Setup::default());
        case.database(SHOP, B, "is promoted");
        case.expect(20, |case| case.pages("neither is fenced") == 1);
        case.command(command).expect("started");
        case.expect_protected(region);
    }
}

#[test]
fn fuller_copy_outlasts_a_restart_and_both_choices_work() {
    for (command, region) in [(fail_over_to_b(), B), (reprotect(true), A)] {
        let mut case = Case::new(Setup::default());
        case.run_for(60);
        case.restore_disk(SHOP, A);
        case.expect(20, |case| case.pages("has data that it lacks") == 1);
        case.run_for(120);
        case.crash();
        case.run_for(10);
        assert!(case.command(reprotect(false)).is_err_and(|refusal| refusal.message.contains("--discard")));
        case.command(command).expect("started");
        case.expect_protected(region);
    }
}

#[test]
fn standby_that_streams_past_lost_writes_is_no_protection() {
    for (command, region) in [(fail_over_to_b(), B), (reprotect(true), A)] {
        let mut case = Case::new(Setup { database: "mysql", ..Setup::default() });
        // The primary catches up with its standby before the daemon looks again.
        case.restore_disk(SHOP, A);
        case.given("daemon is stopped for 11m");
        case.run_for(610);
        case.given("daemon loses its state");
        case.expect(20, |case| case.pages("has data that it lacks") == 1);
        assert!(!case.is_protected());
        case.command(command).expect("started");
        case.expect_protected(region);
        assert_eq!(case.missing_writes(SHOP), 200, "only the writes that were never replicated");
    }
}

#[test]
fn operator_fails_over_although_state_and_region_are_lost_together() {
    let mut case = Case::new(Setup::default());
    for region in [B, A] {
        case.command(switchover(SHOP, region)).expect("started");
        case.expect_protected(region);
    }
    case.lose(A);
    case.given("daemon loses its state");
    case.run_for(30);
    assert!(case.runs_of("") == 0 && case.pages("failoverd failover shop@b") > 0, "{}", case.trace());
    case.command(fail_over_to_b()).expect("started");
    case.expect(20, |case| case.serves(SHOP, B));
}

#[test]
fn mark_of_a_lost_daemon_outlasts_a_restart_and_yields_to_an_operator() {
    let mut case = Case::new(Setup::default());
    case.given("second daemon starts in a");
    case.run_for(10);
    assert!(case.command(fail_over_to_b()).is_err_and(|refusal| refusal.message.contains("another daemon")));
    case.lose(A);
    case.given("second daemon stops");
    case.crash();
    case.run_for(40);
    assert_eq!((case.runs_of(""), case.reason()), (0, Some(Reason::RoleConflict)));
    case.command(fail_over_to_b()).expect("started");
    case.expect(20, |case| case.serves(SHOP, B));
}

#[test]
fn alert_only_stops_a_failover_before_its_promotion() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.expect(20, |case| case.runs_of("failover") == 1);
    case.command(Command::Mode { mode: Some(Mode::AlertOnly) }).expect("set");
    case.expect(20, |case| case.pages("the mode is alert-only now") == 1);
    assert!(!case.is_writable(SHOP, B));
    case.command(Command::Mode { mode: None }).expect("set");
    case.expect(20, |case| case.serves(SHOP, B));
}

#[test]
fn execute_does_not_fence_the_region_that_serves() {
    let refusal = Case::new(Setup::default()).command(execute("shop-fence-a")).expect_err("refused");
    assert!(refusal.message.contains("does not serve in its place"), "{refusal}");
}

#[test]
fn shared_database_stays_if_one_service_cannot_accompany_it() {
    let mut case = shared_database();
    case.command(switchover(SHOP, B)).expect("started");
    let run = case.ledger().active_run_of(&"store".into()).expect("it accompanies").id.clone();
    case.command(Command::Abort { run: Some(run), all: false }).expect("aborted");
    case.expect_protected(A);
    assert!(case.has_notice("which shares the database, was aborted"), "{}", case.trace());
}

#[test]
fn services_of_a_shared_database_give_a_move_up_together() {
    let mut case = shared_database();
    case.given("region a is cut off");
    case.given("router is silent");
    case.run_for(20);
    assert_eq!(case.runs_of("failover"), 2);
    case.reconnect();
    case.repair_calls();
    case.expect_protected(A);
}

#[test]
fn window_of_one_service_holds_its_shared_database() {
    let mut case = shared_database();
    case.command(start_maintenance(1, 60)).expect("opened");
    case.lose(A);
    case.run_for(50);
    assert_eq!(case.runs_of(""), 0);
    case.expect(40, |case| case.serves(SHOP, B) && case.serves(1, B));
}

#[test]
fn damaged_epoch_is_never_adopted_and_blocks_until_it_is_removed() {
    let mut case = Case::new(Setup::default());
    case.server_mut(SHOP, B).epoch = Epoch(u64::MAX);
    case.run_for(30);
    assert_eq!((case.ledger().epoch, case.reason()), (Epoch(0), Some(Reason::RoleConflict)));
    case.server_mut(SHOP, B).epoch = Epoch(0);
    case.expect_protected(A);
}

/// Plays a failover whose old side restarts empty behind a partition, and serves until after the promotion.
fn old_side_returns_with_other_data(has_manager: bool) -> Case {
    let mut case = Case::new(Setup { database: if has_manager { "sentinel" } else { "redis" }, ..Setup::default() });
    case.given("region a is cut off");
    case.given("router is silent");
    case.database(0, A, "is recreated empty");
    // Its new log becomes longer than the one that it has lost.
    case.run_for(3_700);
    assert!(case.is_writable(0, B), "{}", case.trace());
    case.reconnect();
    case.run_for(1);
    case.repair_calls();
    case
}

#[test]
fn promoted_target_is_not_given_up_for_a_primary_that_returns_with_less() {
    let mut case = old_side_returns_with_other_data(false);
    case.run_for(90);
    assert!(case.is_writable(0, B) && case.pages("has lost in its restart") > 0, "{}", case.trace());
}

#[test]
fn staying_with_a_primary_that_returns_with_less_needs_an_accepted_loss() {
    let mut case = Case::new(Setup::default());
    // No step follows the promotion, so nobody can have written to the target.
    case.lose(A);
    case.step("promote", "is not confirmed");
    case.expect(20, |case| case.is_writable(SHOP, B));
    case.restore_disk(SHOP, A);
    case.expect(60, |case| case.has_notice("To stay in a"));
    assert!(!case.has_notice("which loses nothing"), "{}", case.trace());
    let result = case.command(Command::Failover { scenario: "shop@a".into(), allow_data_loss: None });
    assert!(result.is_err_and(|refusal| refusal.message.contains("b may have writes")));
}

#[test]
fn promotion_that_a_manager_enforces_is_finished() {
    old_side_returns_with_other_data(true).expect_protected(B);
}

#[test]
fn third_region_that_still_receives_vetoes_the_failover_and_then_takes_over() {
    for is_third_fit in [true, false] {
        let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
        if !is_third_fit {
            case.break_health(C);
        }
        case.given("link between daemon and a is down");
        // The preferred standby gets all that the daemon knows of or expects.
        case.run_for(2);
        case.database(SHOP, B, "stops replicating");
        case.run_for(40);
        assert!(case.serves(SHOP, A) && case.pages("received data") > 0, "{}", case.trace());
        case.repair_health(C);
        case.run_for(10);
        case.lose(A);
        case.expect(30, |case| case.serves(SHOP, C));
    }
}

#[test]
fn standbys_that_overtake_each_other_do_not_change_the_target_during_a_veto() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.given("link between daemon and a is down");
    case.expect(30, |case| case.pages("received data") > 0);
    let target = |case: &Case| case.ledger().open_incidents().next().expect("an incident").scenario.clone();
    let first = target(&case);
    for slower in [B, C] {
        case.database(SHOP, slower, "stops replicating");
        case.run_for(3);
        assert_eq!(target(&case), first, "{}", case.trace());
        case.database(SHOP, slower, "resumes replicating");
    }
}

#[test]
fn writes_that_only_a_third_region_has_received_count_as_the_loss_of_the_target() {
    for is_target_cut_off in [true, false] {
        let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
        case.given("link between daemon and a is down");
        case.run_for(2);
        if is_target_cut_off {
            case.database(SHOP, B, "stops replicating");
        }
        case.run_for(40);
        case.lose(A);
        case.lose(C);
        if is_target_cut_off {
            case.run_for(60);
            assert!(!case.is_writable(SHOP, B) && case.pages("--allow-data-loss") > 0, "{}", case.trace());
        } else {
            case.expect(30, |case| case.serves(SHOP, B));
        }
    }
}

#[test]
fn switchover_does_not_leave_a_renamed_service_without_its_database() {
    let mut case = Case::new(Setup { services: 2, shares_database: true, ..Setup::default() });
    case.command(switchover(SHOP, B)).expect("started");
    case.expect_protected(B);
    case.given("service shop is renamed");
    let result = case.command(switchover(1, A));
    assert!(result.is_err_and(|refusal| refusal.message.contains("shop shares its database")));
    case.expect_protected(B);
    case.command(switchover(1, A)).expect("started");
    case.expect(30, |case| case.serves(SHOP, A) && case.serves(1, A));
}

#[test]
fn third_region_does_not_protect_beside_a_standby_that_was_promoted_by_hand() {
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.database(SHOP, B, "is promoted");
    case.expect(2, |case| case.reason() == Some(Reason::NeedsReprotect));
}

#[test]
fn old_side_that_serves_again_is_not_fenced_while_its_switchover_is_paused() {
    let mut case = Case::new(Setup::default());
    let run = case.command(switchover(SHOP, B)).expect("started").run.expect("a run");
    case.expect(10, |case| case.is_writable(SHOP, B));
    case.command(Command::PauseRun { run }).expect("paused");
    case.run_for(2);
    case.restart(A);
    assert!(!case.run_until(30, |case| !case.serves(SHOP, A)), "{}", case.trace());
    assert_eq!(case.pages("two primaries"), 1);
}

#[test]
fn standby_that_an_old_journal_calls_active_is_not_overwritten_by_an_older_primary() {
    let mut case = Case::new(Setup::default());
    case.command(switchover(SHOP, B)).expect("started");
    case.expect_protected(B);
    case.run_for(120);
    case.lose(B);
    case.given("daemon loses its state");
    case.run_for(10);
    case.restore_disk(SHOP, B);
    case.run_for(200);
    case.expect(0, |case| case.has_notice("after this state was saved") && !case.only_in(SHOP, A, B).is_empty());
}

/// Without probes of the traffic, only a write to the router shows that the clients could leave.
#[test]
fn switchover_that_cannot_route_leaves_its_restarted_old_side_serving() {
    let mut case = Case::new(Setup { has_traffic_probes: false, ..Setup::default() });
    case.run_for(10);
    case.command(switchover(SHOP, B)).unwrap();
    case.expect(20, |case| case.is_writable(SHOP, B));
    case.given("router is silent");
    case.run_for(5);
    case.restart(A);
    assert!(case.serves(SHOP, A) && !case.run_until(60, |case| !case.serves(SHOP, A)), "{}", case.trace());
}

#[test]
fn database_that_is_lost_while_a_move_waits_for_the_router_pages() {
    let mut case = Case::new(Setup { traffic_interval_secs: 60, ..Setup::default() });
    case.given("router is silent");
    case.break_health(A);
    case.expect(30, |case| case.ledger().active_runs().next().is_some());
    case.run_for(12);
    case.forget_notices();
    case.lose(A);
    case.expect(10, |case| case.pages("the database in a is lost too") == 1);
}

/// A job writes to the target of a stalled failover for a while, between two events. The old region then returns.
fn assert_writes_on_target_outlast(before: Option<&str>, afterwards: Option<&str>) {
    let mut case = Case::new(Setup::default());
    case.given("router refuses changes");
    case.lose(A);
    case.expect(60, |case| case.is_writable(SHOP, B));
    case.run_for(10);
    before.into_iter().for_each(|event| case.given(event));
    case.database(SHOP, B, "takes test writes");
    case.run_for(15);
    let target = case.server_id(SHOP, B);
    case.history.player.world.databases[target].has_testers = false;
    case.run_for(10);
    afterwards.into_iter().for_each(|event| case.given(event));
    case.given("region a is up");
    assert!(!case.run_until(180, |case| case.is_streaming(SHOP, B)), "{}", case.trace());
}

#[test]
fn writes_on_the_target_of_a_stalled_move_outlast_a_restart() {
    assert_writes_on_target_outlast(None, Some("daemon restarts"));
}

#[test]
fn writes_on_the_target_of_a_stalled_move_count_although_no_daemon_saw_them() {
    assert_writes_on_target_outlast(Some("daemon is stopped for 20s"), None);
}
