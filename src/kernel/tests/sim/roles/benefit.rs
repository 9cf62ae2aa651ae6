//! A service moves by itself only where that can help, and loses nothing if its database works (S18).

use failoverd_kernel::Command;
use failoverd_kernel::model::*;
use failoverd_kernel::report::protection::Reason;

use super::cases::{A, B, SHOP};
use super::setup::{Setup, Standby};
use super::simulation::Simulation;
use super::switchover;

fn with_standby(standby: Standby) -> Simulation {
    Simulation::new(Setup { standby, ..Setup::default() })
}

impl Simulation {
    #[track_caller]
    pub(super) fn expect_no_run(&mut self, seconds: u64) {
        self.run_for(seconds);
        assert_eq!(self.ledger().runs.values().count(), 0, "{}", self.trace());
    }

    #[track_caller]
    pub(super) fn expect_moved(&mut self, seconds: u64) {
        self.expect(seconds, |sim| sim.world.services[SHOP].traffic == B && sim.world.is_writable(SHOP, B));
    }

    fn has_lost_nothing(&self) -> bool {
        let service = &self.world.services[SHOP];
        service.saved.is_empty() && self.missing_writes(SHOP) == 0
    }
}

#[test]
fn fault_in_both_regions_moves_nothing() {
    let mut sim = with_standby(Standby::Running);
    sim.world.is_broken[B] = true;
    sim.expect(10, |sim| sim.reason() == Some(Reason::BackupDown));
    sim.world.is_broken[A] = true;
    sim.expect_no_run(60);
    assert_eq!(sim.pages(&format!("all the same: `failoverd approve {}`", sim.incident())), 1, "{}", sim.trace());
    // The repair reaches the standby first.
    sim.world.is_broken[B] = false;
    sim.run_for(3);
    sim.world.is_broken[A] = false;
    sim.expect_no_run(30);
    sim.expect_protected(A);
}

#[test]
fn operator_overrules_a_standby_that_fails_its_check() {
    for is_by_approval in [true, false] {
        let mut sim = with_standby(Standby::Running);
        let failover = || Command::Failover { scenario: "shop-a-to-b".into(), allow_data_loss: None };
        sim.world.is_broken[B] = true;
        sim.run_for(10);
        assert!(sim.command(failover()).is_err(), "there is no outage");
        sim.world.is_up[A] = false;
        sim.expect_no_run(30);
        match is_by_approval {
            true => sim.approve(),
            false => drop(sim.command(failover()).expect("a run")),
        }
        sim.expect(20, |sim| sim.world.is_writable(SHOP, B));
        sim.run_for(8);
        assert_eq!(sim.world.services[SHOP].traffic, A, "traffic waits for the check");
        sim.world.is_broken[B] = false;
        sim.expect_moved(10);
        assert_eq!(sim.pages("is stopped"), 0, "{}", sim.trace());
    }
}

#[test]
fn failed_application_is_switched_over_and_counts_as_a_failover() {
    let mut sim = with_standby(Standby::Running);
    sim.reload(|settings| settings.cool_down = HumanDuration::secs(3_600));
    sim.world.is_broken[A] = true;
    sim.expect_moved(20);
    sim.expect(20, |sim| sim.world.is_streaming(SHOP, A));
    assert_eq!((sim.runs_of("switchover"), sim.runs_of("failover")), (1, 0));
    assert!(sim.has_lost_nothing());
    assert_eq!((sim.pages("switched over without loss"), sim.pages("runs in b now")), (1, 1), "{}", sim.trace());
    sim.world.is_broken = vec![false, true];
    sim.run_for(60);
    assert_eq!(sim.world.services[SHOP].traffic, B);
    assert!(sim.has_notice("cool-down"), "{}", sim.trace());
}

#[test]
fn switchover_in_an_outage_waits_for_approval() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, mode: Mode::Approve, ..Setup::default() });
    sim.world.is_broken[A] = true;
    sim.expect_no_run(30);
    assert!(sim.notices.iter().any(|notice| notice.body.contains("a switchover that loses no write")));
    sim.approve();
    sim.expect_moved(20);
    assert!(sim.runs_of("switchover") == 1 && sim.has_lost_nothing());
}

#[test]
fn switchover_in_an_outage_does_not_wait_for_growth_before_the_fence() {
    let mut sim = with_standby(Standby::Running);
    (sim.world.is_broken[A], sim.world.unfinished) = (true, Some("grow"));
    sim.expect(15, |sim| sim.world.is_writable(SHOP, B));
    assert_eq!((sim.runs_of("failover"), sim.world.services[SHOP].traffic), (0, A));
    sim.world.unfinished = None;
    sim.expect_moved(10);
}

#[test]
fn operator_may_switch_a_failed_application_over() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, mode: Mode::Approve, ..Setup::default() });
    sim.world.is_broken[A] = true;
    sim.run_for(10);
    sim.command(switchover(SHOP, B)).expect("a run");
    sim.expect_moved(20);
    assert!(sim.has_lost_nothing());
}

#[test]
fn region_that_dies_at_any_moment_of_the_switchover_is_still_left() {
    for ticks in 0..25 {
        let mut sim = with_standby(Standby::Running);
        sim.reload(|settings| settings.cool_down = HumanDuration::secs(3_600));
        sim.world.is_broken[A] = true;
        sim.expect(20, |sim| sim.runs_of("switchover") == 1);
        (0..ticks).for_each(|_| sim.tick());
        sim.world.is_up[A] = false;
        sim.expect_moved(60);
    }
}

#[test]
fn aborted_switchover_is_not_followed_by_a_failover() {
    let mut sim = with_standby(Standby::Running);
    (sim.world.is_broken[A], sim.world.unfinished) = (true, Some("fence"));
    sim.expect(20, |sim| !sim.world.is_writable(SHOP, A));
    sim.command(Command::Abort { run: None, all: false }).expect("aborted");
    sim.run_for(60);
    assert_eq!(sim.ledger().runs.values().count(), 1, "{}", sim.trace());
    assert!(sim.world.is_writable(SHOP, A));
}

#[test]
fn pilot_light_takes_over_by_itself_only_from_a_lost_region() {
    for on_no_answer in [OnNoAnswer::Hold, OnNoAnswer::Failover] {
        let mut sim = with_standby(Standby::PilotLight);
        sim.reload(|settings| settings.scenarios.iter_mut().for_each(|scenario| scenario.on_no_answer = on_no_answer));
        sim.world.is_broken[A] = true;
        sim.expect_no_run(1_000);
        assert!(sim.pages("A move may not help: the database in a works") > 0, "{}", sim.trace());
        // The request lapses with its reason, also after a restart.
        sim.crash();
        sim.run_for(10);
        sim.world.is_up[A] = false;
        sim.expect_moved(20);
    }
}

#[test]
fn approved_pilot_light_is_grown_and_checked_before_the_fence() {
    let mut sim = with_standby(Standby::PilotLight);
    sim.world.is_broken = vec![true, true];
    sim.expect_no_run(20);
    sim.approve();
    sim.run_for(60);
    assert!(sim.world.is_writable(SHOP, A) && !sim.world.is_writable(SHOP, B), "{}", sim.trace());
    assert_eq!((sim.runs_of("switchover"), sim.runs_of("failover")), (1, 0));
    sim.world.is_broken[B] = false;
    sim.approve();
    sim.expect_moved(20);
}
