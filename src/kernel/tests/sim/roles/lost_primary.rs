//! A failover from a lost primary: it neither waits for that server, nor gives up its writes once it is back.

use failoverd_kernel::Command;
use failoverd_kernel::model::{HumanDuration, Mode};

use super::cases::{A, B, SHOP};
use super::second_faults::fail_over_to_b;
use super::setup::{Setup, Standby};
use super::simulation::Simulation;

const ENDING: &str = "the database in a is back";

/// Returns a service whose active region is lost, with a minute of writes that its standby lacks.
fn lost_with_stale_standby() -> Simulation {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, standby: Standby::Running, ..Setup::default() });
    sim.world.server_mut(SHOP, B).is_cut_off = true;
    sim.run_for(60);
    sim.world.is_up[A] = false;
    sim.expect(30, |sim| sim.pages("--allow-data-loss") == 1);
    sim
}

#[test]
fn accepted_loss_is_not_carried_out_once_the_database_is_back() {
    for (is_promoted, is_fenced, is_application_back) in
        [(false, false, false), (false, true, false), (false, true, true), (true, true, true)]
    {
        println!("promoted: {is_promoted}, fenced: {is_fenced}, application: {is_application_back}");
        let mut sim = lost_with_stale_standby();
        (sim.world.hanging, sim.world.slow) = ((!is_promoted).then_some("promote"), vec!["grow"]);
        sim.obey_page();
        sim.run_for(2);
        assert_eq!(sim.world.is_writable(SHOP, B), is_promoted);
        (sim.world.is_up[A], sim.world.is_broken[A]) = (true, !is_application_back);
        // Its agent keeps it read-only.
        if is_fenced {
            sim.world.restart_held(A);
        }
        sim.expect(5, |sim| sim.has_notice(ENDING));
        (sim.world.hanging, sim.world.slow, sim.world.is_broken[A]) = (None, Vec::new(), false);
        sim.expect(15, |sim| sim.world.serves(SHOP, A));
        sim.run_for(60);
        assert!(sim.world.serves(SHOP, A) && sim.missing_writes(SHOP) == 0, "{}", sim.trace());
    }
}

#[test]
fn loss_that_is_accepted_again_is_carried_out() {
    let mut sim = lost_with_stale_standby();
    sim.world.hanging = Some("promote");
    sim.obey_page();
    sim.run_for(2);
    (sim.world.is_up[A], sim.world.is_broken[A]) = (true, true);
    sim.expect(5, |sim| sim.has_notice(ENDING));
    sim.world.hanging = None;
    sim.run_for(10);
    sim.command(fail_over_to_b()).expect("started");
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn approval_that_waits_accepts_its_loss_only_while_the_database_is_lost() {
    let mut sim = lost_with_stale_standby();
    sim.command(Command::Pause).expect("paused");
    let (incident, allow_data_loss) = (sim.incident(), Some(HumanDuration::secs(3_600)));
    sim.command(Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss }).expect("approved");
    sim.run_for(2);
    (sim.world.is_up[A], sim.world.is_broken[A]) = (true, true);
    sim.run_for(5);
    sim.command(Command::Resume).expect("resumed");
    sim.run_for(30);
    assert!(sim.world.is_writable(SHOP, A) && sim.runs_of("") == 0, "{}", sim.trace());
    sim.world.is_up[A] = false;
    sim.expect(40, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn promotion_does_not_wait_for_a_fence_that_cannot_arrive() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.is_up[A] = false;
    sim.expect(20, |sim| sim.runs_of("failover") == 1);
    sim.expect(2, |sim| sim.world.is_writable(SHOP, B));
}
