//! The placement with a second fault, and the commands that its pages recommend.

use failoverd_kernel::Command;
use failoverd_kernel::model::{Epoch, HumanDuration, Mode};
use failoverd_kernel::report::protection::Reason;

use super::cases::{A, B, SHOP};
use super::commands::{execute, start_maintenance};
use super::setup::Setup;
use super::simulation::Simulation;
use super::switchover;
use super::world::Partition;

pub(super) fn fail_over_to_b() -> Command {
    Command::Failover { scenario: "shop-a-to-b".into(), allow_data_loss: Some(HumanDuration::secs(3_600)) }
}

fn reprotect(discard: bool) -> Command {
    Command::Reprotect { service: "shop".into(), region: None, discard }
}

/// Returns two services of one database, of which neither waits for the other.
fn shared_database() -> Simulation {
    let mut sim = Simulation::new(Setup { services: 2, shares_database: true, ..Setup::default() });
    sim.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    sim
}

#[test]
fn fence_that_has_started_spares_a_side_that_got_the_traffic() {
    let mut sim = Simulation::new(Setup { traffic_interval_secs: 10, ..Setup::default() });
    sim.world.is_up[A] = false;
    sim.run_for(25);
    sim.world.restart(A);
    sim.expect(5, |sim| sim.runs_of("fence") == 1);
    sim.world.services[SHOP].traffic = A;
    sim.expect(60, |sim| sim.has_notice("nothing was changed"));
    assert!(sim.world.serves(SHOP, A), "{}", sim.trace());
}

#[test]
fn returned_primary_is_fenced_only_once_the_traffic_is_known() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.is_up[A] = false;
    sim.run_for(20);
    sim.world.hanging = Some("route");
    sim.world.restart(A);
    sim.expect(20, |sim| sim.pages("neither is fenced") == 1);
    assert!(sim.world.is_writable(SHOP, A));
    sim.world.hanging = None;
    sim.expect_protected(B);
}

#[test]
fn both_choices_between_two_primaries_work() {
    for (command, region) in [(fail_over_to_b(), B), (reprotect(false), A)] {
        let mut sim = Simulation::new(Setup::default());
        sim.world.promote(SHOP, B);
        sim.expect(20, |sim| sim.pages("neither is fenced") == 1);
        sim.command(command).expect("started");
        sim.expect_protected(region);
    }
}

#[test]
fn fuller_copy_outlasts_a_restart_and_both_choices_work() {
    for (command, region) in [(fail_over_to_b(), B), (reprotect(true), A)] {
        let mut sim = Simulation::new(Setup::default());
        sim.run_for(60);
        sim.world.restore_disk(SHOP, A);
        sim.expect(20, |sim| sim.pages("has data that it lacks") == 1);
        sim.run_for(120);
        sim.crash();
        sim.run_for(10);
        assert!(sim.command(reprotect(false)).is_err_and(|refusal| refusal.message.contains("--discard")));
        sim.command(command).expect("started");
        sim.expect_protected(region);
    }
}

#[test]
fn standby_that_streams_past_lost_writes_is_no_protection() {
    for (command, region) in [(fail_over_to_b(), B), (reprotect(true), A)] {
        let mut sim = Simulation::new(Setup::default());
        (sim.world.compares_only_positions, sim.world.counts_keys) = (true, false);
        // The primary catches up with its standby before the daemon looks again.
        sim.world.restore_disk(SHOP, A);
        for _ in 0..50 {
            sim.time += super::world::TICK_MS;
            sim.world.advance(sim.time);
        }
        assert!(sim.world.is_streaming(SHOP, B));
        sim.restore_state(&[]);
        sim.expect(20, |sim| sim.pages("has data that it lacks") == 1);
        assert!(!sim.is_protected());
        sim.command(command).expect("started");
        sim.expect_protected(region);
        assert_eq!(sim.missing_writes(SHOP), 1, "only the write that was never replicated");
    }
}

#[test]
fn operator_fails_over_although_state_and_region_are_lost_together() {
    let mut sim = Simulation::new(Setup::default());
    for region in [B, A] {
        sim.command(switchover(SHOP, region)).expect("started");
        sim.expect_protected(region);
    }
    sim.world.is_up[A] = false;
    sim.restore_state(&[]);
    sim.run_for(30);
    assert!(sim.runs_of("") == 0 && sim.pages("failoverd failover shop@b") > 0, "{}", sim.trace());
    sim.command(fail_over_to_b()).expect("started");
    sim.expect(20, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn mark_of_a_lost_daemon_outlasts_a_restart_and_yields_to_an_operator() {
    let mut sim = Simulation::new(Setup::default());
    sim.start_second_daemon();
    sim.run_for(10);
    assert!(sim.command(fail_over_to_b()).is_err_and(|refusal| refusal.message.contains("another daemon")));
    sim.world.is_up[A] = false;
    sim.stop_second_daemon();
    sim.crash();
    sim.run_for(40);
    assert_eq!((sim.runs_of(""), sim.reason()), (0, Some(Reason::RoleConflict)));
    sim.command(fail_over_to_b()).expect("started");
    sim.expect(20, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn alert_only_stops_a_failover_before_its_promotion() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.is_up[A] = false;
    sim.expect(20, |sim| sim.runs_of("failover") == 1);
    sim.command(Command::Mode { mode: Some(Mode::AlertOnly) }).expect("set");
    sim.expect(20, |sim| sim.pages("the mode is alert-only now") == 1);
    assert!(!sim.world.is_writable(SHOP, B));
    sim.command(Command::Mode { mode: None }).expect("set");
    sim.expect(20, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn execute_does_not_fence_the_region_that_serves() {
    let refusal = Simulation::new(Setup::default()).command(execute("shop-fence-b-to-a")).expect_err("refused");
    assert!(refusal.message.contains("does not serve in its place"), "{refusal}");
}

#[test]
fn shared_database_stays_if_one_service_cannot_accompany_it() {
    let mut sim = shared_database();
    sim.command(switchover(SHOP, B)).expect("started");
    let run = sim.ledger().active_run_of(&"store".into()).expect("it accompanies").id.clone();
    sim.command(Command::Abort { run: Some(run), all: false }).expect("aborted");
    sim.expect_protected(A);
    assert!(sim.has_notice("which shares the database, was aborted"), "{}", sim.trace());
}

#[test]
fn services_of_a_shared_database_give_a_move_up_together() {
    let mut sim = shared_database();
    (sim.world.partition, sim.world.hanging) = (Some(Partition::Region(A)), Some("route"));
    sim.run_for(20);
    assert_eq!(sim.runs_of("failover"), 2);
    (sim.world.partition, sim.world.hanging) = (None, None);
    sim.expect_protected(A);
}

#[test]
fn window_of_one_service_holds_its_shared_database() {
    let mut sim = shared_database();
    sim.command(start_maintenance(sim.setup.service_name(1), 60)).expect("opened");
    sim.world.is_up[A] = false;
    sim.run_for(50);
    assert_eq!(sim.runs_of(""), 0);
    sim.expect(40, |sim| sim.world.serves(SHOP, B) && sim.world.serves(1, B));
}

#[test]
fn damaged_epoch_is_never_adopted_and_blocks_until_it_is_removed() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.server_mut(SHOP, B).epoch = Epoch(u64::MAX);
    sim.run_for(30);
    assert_eq!((sim.ledger().epoch, sim.reason()), (Epoch(0), Some(Reason::RoleConflict)));
    sim.world.server_mut(SHOP, B).epoch = Epoch(0);
    sim.expect_protected(A);
}

/// Plays a failover whose old side restarts empty behind a partition, and serves until after the promotion.
fn old_side_returns_with_other_data(has_manager: bool) -> Simulation {
    let mut sim = Simulation::new(Setup::default());
    sim.world.has_manager = has_manager;
    (sim.world.partition, sim.world.hanging) = (Some(Partition::Region(A)), Some("route"));
    sim.world.wipe(0, A);
    sim.run_for(20);
    assert!(sim.world.is_writable(0, B), "{}", sim.trace());
    (sim.world.partition, sim.world.hanging) = (None, None);
    sim
}

#[test]
fn promoted_target_is_not_given_up_for_a_primary_that_returns_with_less() {
    let mut sim = old_side_returns_with_other_data(false);
    sim.run_for(90);
    assert!(sim.world.is_writable(0, B) && sim.pages("has lost in its restart") > 0, "{}", sim.trace());
}

#[test]
fn staying_with_a_primary_that_returns_with_less_needs_an_accepted_loss() {
    let mut sim = Simulation::new(Setup::default());
    // No step follows the promotion, so nobody can have written to the target.
    (sim.world.is_up[A], sim.world.unfinished) = (false, Some("promote"));
    sim.expect(20, |sim| sim.world.is_writable(SHOP, B));
    sim.world.restore_disk(SHOP, A);
    sim.expect(60, |sim| sim.has_notice("To stay in a"));
    assert!(!sim.has_notice("which loses nothing"), "{}", sim.trace());
    let result = sim.command(Command::Failover { scenario: "shop@a".into(), allow_data_loss: None });
    assert!(result.is_err_and(|refusal| refusal.message.contains("b may have writes")));
}

#[test]
fn promotion_that_a_manager_enforces_is_finished() {
    old_side_returns_with_other_data(true).expect_protected(B);
}

#[test]
fn third_region_that_still_receives_vetoes_the_failover_and_then_takes_over() {
    const THIRD: usize = 2;
    for is_third_fit in [true, false] {
        let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
        sim.world.reports_messages = true;
        sim.world.is_broken[THIRD] = !is_third_fit;
        sim.world.unreachable = Some(A);
        // The preferred standby gets all that the daemon knows of or expects.
        sim.run_for(2);
        sim.world.server_mut(SHOP, B).is_cut_off = true;
        sim.run_for(40);
        assert!(sim.world.serves(SHOP, A) && sim.pages("received data") > 0, "{}", sim.trace());
        sim.world.is_broken[THIRD] = false;
        sim.run_for(10);
        sim.world.is_up[A] = false;
        sim.expect(30, |sim| sim.world.serves(SHOP, THIRD));
    }
}

#[test]
fn standbys_that_overtake_each_other_do_not_change_the_target_during_a_veto() {
    const THIRD: usize = 2;
    let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
    sim.world.reports_messages = true;
    sim.world.unreachable = Some(A);
    sim.expect(30, |sim| sim.pages("received data") > 0);
    let target = |sim: &Simulation| sim.ledger().open_incidents().next().expect("an incident").scenario.clone();
    let first = target(&sim);
    for slower in [B, THIRD] {
        sim.world.server_mut(SHOP, slower).is_cut_off = true;
        sim.run_for(3);
        assert_eq!(target(&sim), first, "{}", sim.trace());
        sim.world.server_mut(SHOP, slower).is_cut_off = false;
    }
}

#[test]
fn writes_that_only_a_third_region_has_received_count_as_the_loss_of_the_target() {
    const THIRD: usize = 2;
    for is_target_cut_off in [true, false] {
        let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
        sim.world.reports_messages = true;
        sim.world.unreachable = Some(A);
        sim.run_for(2);
        sim.world.server_mut(SHOP, B).is_cut_off = is_target_cut_off;
        sim.run_for(40);
        (sim.world.is_up[A], sim.world.is_up[THIRD]) = (false, false);
        if is_target_cut_off {
            sim.run_for(60);
            assert!(!sim.world.is_writable(SHOP, B) && sim.pages("--allow-data-loss") > 0, "{}", sim.trace());
        } else {
            sim.expect(30, |sim| sim.world.serves(SHOP, B));
        }
    }
}

#[test]
fn switchover_does_not_leave_a_renamed_service_without_its_database() {
    let mut sim = Simulation::new(Setup { services: 2, shares_database: true, ..Setup::default() });
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect_protected(B);
    sim.rename_service();
    let result = sim.command(switchover(1, A));
    assert!(result.is_err_and(|refusal| refusal.message.contains("shop2 shares its database")));
    sim.expect_protected(B);
    sim.command(switchover(1, A)).expect("started");
    sim.expect(30, |sim| sim.world.serves(SHOP, A) && sim.world.serves(1, A));
}

#[test]
fn third_region_does_not_protect_beside_a_standby_that_was_promoted_by_hand() {
    let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
    sim.world.promote(SHOP, B);
    sim.expect(2, |sim| sim.reason() == Some(Reason::NeedsReprotect));
}

#[test]
fn old_side_that_serves_again_is_not_fenced_while_its_switchover_is_paused() {
    let mut sim = Simulation::new(Setup::default());
    let run = sim.command(switchover(SHOP, B)).expect("started").run.expect("a run");
    sim.expect(10, |sim| sim.world.is_writable(SHOP, B));
    sim.command(Command::PauseRun { run }).expect("paused");
    sim.run_for(2);
    sim.world.restart(A);
    assert!(!sim.run_until(30, |sim| !sim.world.serves(SHOP, A)), "{}", sim.trace());
    assert_eq!(sim.pages("two primaries"), 1);
}
