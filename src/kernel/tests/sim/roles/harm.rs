//! Histories in which a daemon that trusts its journal takes a healthy service down. Each is played by the real engine,
//! and by a broken variant that the referee must find.

use failoverd_kernel::Command;
use failoverd_kernel::model::sabotage::Harm;
use failoverd_kernel::model::{JournalRecord, Mode};

use super::commands::{execute, start_maintenance};
use super::setup::{CHORES, Setup};
use super::simulation::Simulation;
use super::switchover;
use super::world::Partition;

/// Plays a history with the broken variant, which must violate `promise`, and then without. Returns the second.
#[track_caller]
fn play(setup: Setup, (harm, promise): (Harm, &str), history: impl Fn(&mut Simulation)) -> Simulation {
    let run = || {
        let mut sim = Simulation::new(setup);
        history(&mut sim);
        sim.run_for(60);
        sim
    };
    #[cfg(feature = "sabotage")]
    {
        use failoverd_kernel::model::sabotage::cause_only;
        cause_only(Some(harm));
        let broken = run();
        cause_only(None);
        let found = broken.violation.as_ref().map(|violation| violation.promise);
        assert_eq!(found, Some(promise), "{harm:?}: {:?}\n{}", broken.violation, broken.trace());
    }
    let sim = run();
    assert_eq!(sim.violation, None, "without {harm:?}, which violates {promise}\n{}", sim.trace());
    sim
}

#[track_caller]
fn assert_protected_in(sim: &Simulation, region: usize) {
    assert!(sim.is_protected(), "{}", sim.trace());
    for service in 0..sim.setup.services {
        assert!(sim.world.serves(service, region) && sim.missing_writes(service) == 0, "{}", sim.trace());
    }
}

/// Loses a region, and waits until the service has left it.
#[track_caller]
fn fail_over_from(sim: &mut Simulation, region: usize) {
    sim.world.is_up[region] = false;
    sim.run_for(20);
    assert!(sim.world.serves(0, 1 - region), "{}", sim.trace());
}

#[test]
fn move_by_hand_behind_a_partition_is_adopted() {
    let setup = Setup { traffic_interval_secs: 10, ..Setup::default() };
    // The partition ends at each phase of the traffic probes.
    for seconds in 10..20 {
        let sim = play(setup, (Harm::StoredStateFences, "S19"), |sim| {
            sim.run_for(5);
            sim.world.partition = Some(Partition::Daemon);
            sim.world.move_by_hand(0, 1);
            sim.run_for(seconds);
            sim.world.partition = None;
        });
        assert_protected_in(&sim, 1);
    }
}

/// Fails over to the second region and back. Returns a backup of the state from between the two.
fn fail_over_twice(sim: &mut Simulation) -> Vec<JournalRecord> {
    fail_over_from(sim, 0);
    let backup = sim.records.clone();
    sim.world.restart(0);
    sim.run_for(20);
    fail_over_from(sim, 1);
    backup
}

#[test]
fn restored_state_does_not_fence_the_primary() {
    let setup = Setup { has_traffic_probes: false, ..Setup::default() };
    let sim = play(setup, (Harm::EpochsIgnored, "S19"), |sim| {
        let backup = fail_over_twice(sim);
        sim.restore_state(&backup);
        sim.world.restart(1);
    });
    assert!(sim.world.serves(0, 0) && sim.trace().contains("older than the servers"), "{}", sim.trace());
}

#[test]
fn lost_state_adopts_the_epochs_and_fails_over_again() {
    for is_cluster in [false, true] {
        let mut sim = Simulation::new(Setup { is_cluster, ..Setup::default() });
        sim.command(switchover(0, 1)).unwrap();
        sim.run_for(20);
        sim.restore_state(&[]);
        sim.run_for(30);
        assert_protected_in(&sim, 1);
        fail_over_from(&mut sim, 1);
        assert_eq!(sim.violation, None);
    }
}

#[test]
fn independent_daemons_stand_down_before_a_partition() {
    let mut sim = play(Setup::default(), (Harm::MarksIgnored, "marks"), |sim| {
        sim.start_second_daemon();
        sim.run_for(10);
        sim.world.partition = Some(Partition::Region(0));
        sim.run_for(30);
        sim.world.partition = None;
    });
    assert!(sim.world.serves(0, 0) && !sim.is_protected(), "{}", sim.trace());
    sim.stop_second_daemon();
    sim.run_for(30);
    assert_protected_in(&sim, 0);
}

#[test]
fn move_is_given_up_if_the_old_side_served_throughout() {
    let sim = play(Setup::default(), (Harm::ReturnedSideAlwaysFenced, "S19"), |sim| {
        (sim.world.partition, sim.world.hanging) = (Some(Partition::Region(0)), Some("route"));
        sim.run_for(20);
        assert!(sim.world.is_writable(0, 1), "{}", sim.trace());
        (sim.world.partition, sim.world.hanging) = (None, None);
    });
    assert_protected_in(&sim, 0);
}

#[test]
fn primary_from_an_older_disk_does_not_overwrite_its_standby() {
    let sim = play(Setup::default(), (Harm::SetbackIgnored, "S17"), |sim| {
        sim.run_for(60);
        sim.world.is_up.fill(false);
        sim.run_for(10);
        sim.world.restore_disk(0, 0);
        sim.run_for(10);
        sim.world.restart(1);
    });
    assert!(sim.trace().contains("has data that it lacks"), "{}", sim.trace());
}

#[test]
fn writable_standby_is_fenced() {
    let sim = play(Setup::default(), (Harm::WritableStandbyIgnored, "L4"), |sim| {
        sim.world.server_mut(0, 1).accepts_writes = true;
    });
    assert!(!sim.world.server(0, 1).accepts_writes, "{}", sim.trace());
    assert_protected_in(&sim, 0);
}

#[test]
fn renamed_service_runs_where_its_traffic_is() {
    let setup = Setup { has_database: false, ..Setup::default() };
    let mut sim = play(setup, (Harm::TrafficIgnored, "L4"), |sim| {
        fail_over_from(sim, 0);
        sim.world.restart(0);
        sim.run_for(20);
        sim.rename_service();
    });
    assert_eq!(sim.active(0), 1);
    fail_over_from(&mut sim, 1);
}

#[test]
fn services_of_one_database_move_together() {
    let setup = Setup { services: 2, shares_database: true, ..Setup::default() };
    for service in 0..2 {
        let mut sim = play(setup, (Harm::SharedDatabaseIgnored, "shared"), |sim| {
            sim.command(switchover(service, 1)).unwrap();
        });
        assert_protected_in(&sim, 1);
        fail_over_from(&mut sim, 1);
        sim.world.restart(1);
        sim.run_for(40);
        assert_protected_in(&sim, 0);
    }
}

#[test]
fn nothing_starts_by_itself_during_maintenance() {
    let sim = play(Setup::default(), (Harm::AdmitsEverything, "admit"), |sim| {
        fail_over_from(sim, 0);
        sim.command(start_maintenance(sim.setup.service_name(0), 30)).unwrap();
        sim.world.restart(0);
    });
    assert_protected_in(&sim, 1);
}

#[test]
fn alert_only_service_is_not_fenced_by_execute() {
    let setup = Setup { mode: Mode::AlertOnly, ..Setup::default() };
    let sim = play(setup, (Harm::AdmitsEverything, "admit"), |sim| drop(sim.command(execute("shop-fence-b-to-a"))));
    assert!(sim.world.serves(0, 0));
}

#[test]
fn task_of_an_aborted_run_does_not_stop_failovers() {
    let mut sim = play(Setup::default(), (Harm::CommandsUnchecked, "S12"), |sim| {
        let run = sim.command(execute(CHORES)).unwrap().run;
        sim.command(Command::Abort { run: None, all: false }).unwrap();
        drop(sim.command(Command::StepDone { run, step: "call".into(), note: None }));
    });
    fail_over_from(&mut sim, 0);
}
