//! Services that move together: the choices of each count what the others would meet.

use failoverd_kernel::Command;
use failoverd_kernel::model::{Condition, Mode, Settings};

use super::cases::{A, B, C, SHOP};
use super::setup::Setup;
use super::simulation::Simulation;
use super::switchover;

const STORE: usize = 1;

/// Two services with databases of their own, behind one record.
fn one_record(setup: Setup) -> Simulation {
    let mut sim = Simulation::new(Setup { services: 2, shares_traffic: true, ..setup });
    sim.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    sim
}

/// Makes the application of `store` count as healthy, so that only `shop` has an outage.
fn spare_store(settings: &mut Settings) {
    for scenario in settings.scenarios.iter_mut().filter(|scenario| scenario.service.as_str() == "store") {
        let Condition::Any(parts) = &mut scenario.when else { unreachable!() };
        parts.remove(0);
    }
}

#[test]
fn unit_moves_to_the_region_that_has_the_writes_of_every_member() {
    let mut sim = one_record(Setup { regions: 3, ..Setup::default() });
    sim.world.server_mut(STORE, B).is_cut_off = true;
    sim.run_for(30);
    sim.world.is_up[A] = false;
    sim.expect(40, |sim| sim.world.serves(SHOP, C) && sim.world.serves(STORE, C));
}

#[test]
fn loss_of_another_member_is_named_and_the_offered_command_accepts_it() {
    for mode in [Mode::Auto, Mode::Approve] {
        let mut sim = one_record(Setup { mode, ..Setup::default() });
        sim.reload(spare_store);
        sim.world.server_mut(STORE, B).is_cut_off = true;
        sim.run_for(30);
        sim.world.is_broken[A] = true;
        sim.expect(20, |sim| sim.pages("store-db-b") > 0);
        let plain = Command::Failover { scenario: "shop@b".into(), allow_data_loss: None };
        assert!(sim.command(plain).is_err_and(|refusal| refusal.message.contains("store-db-b")), "{}", sim.trace());
        sim.obey_page();
        sim.expect(40, |sim| sim.world.serves(SHOP, B) && sim.world.serves(STORE, B));
    }
}

#[test]
fn region_that_is_vetoed_for_a_member_is_neither_asked_for_nor_offered() {
    let mut sim = one_record(Setup { mode: Mode::Approve, ..Setup::default() });
    sim.reload(|settings| {
        spare_store(settings);
        let scenario = settings.scenarios.iter_mut().find(|scenario| scenario.name.as_str() == "store-a-to-b");
        let scenario = scenario.expect("a scenario");
        scenario.unless = scenario.requires.clone();
    });
    sim.world.is_broken[A] = true;
    sim.expect(20, |sim| sim.pages("store shares the traffic and would move too") == 1);
    assert_eq!(sim.pages("failoverd approve") + sim.pages("failoverd failover"), 0, "{}", sim.trace());
}

#[test]
fn switchover_goes_back_if_the_database_of_another_member_does_not_catch_up() {
    let mut sim = one_record(Setup::default());
    sim.command(switchover(SHOP, B)).expect("started");
    sim.world.server_mut(STORE, B).is_cut_off = true;
    assert!(!sim.run_until(60, |sim| sim.world.services[STORE].traffic == B), "{}", sim.trace());
    assert!(sim.world.serves(SHOP, A) && sim.world.serves(STORE, A), "{}", sim.trace());
    assert_eq!((sim.missing_writes(SHOP), sim.missing_writes(STORE)), (0, 0));
}

#[test]
fn request_for_approval_names_the_other_choices() {
    let mut sim = Simulation::new(Setup { regions: 3, mode: Mode::Approve, ..Setup::default() });
    sim.world.is_up[A] = false;
    sim.expect(20, |sim| sim.notices.iter().any(|notice| notice.body.contains("or else: To run in c")));
}
