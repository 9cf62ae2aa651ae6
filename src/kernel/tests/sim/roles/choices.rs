//! Histories in which a flag, a record or the order of promotions would give the wrong answer to who has the clients'
//! writes. Each fault lasts.

use failoverd_kernel::Command;
use failoverd_kernel::model::{HumanDuration, Importance, Mode};
use failoverd_kernel::report::protection::Reason;

use super::cases::{A, B, C, SHOP};
use super::commands::recommended_commands;
use super::setup::{Setup, Standby};
use super::simulation::Simulation;
use super::switchover;

fn running() -> Setup {
    Setup { standby: Standby::Running, ..Setup::default() }
}

fn choose(region: &str) -> Command {
    Command::Failover { scenario: format!("shop@{region}").as_str().into(), allow_data_loss: None }
}

/// Makes the router silent, or lets it refuse changes.
fn break_router(sim: &mut Simulation, is_silent: bool) {
    if is_silent {
        sim.world.hanging = Some("route");
    } else {
        sim.world.refused = Some("route");
    }
}

impl Simulation {
    /// Carries out the first command of the newest page that has one.
    #[track_caller]
    pub fn obey_page(&mut self) {
        let pages = self.notices.iter().rev().filter(|notice| notice.importance == Importance::Page);
        let command = pages.flat_map(|page| recommended_commands(&page.subject)).next();
        let result = self.command(command.expect("a page with a command"));
        assert!(result.is_ok(), "{result:?}\n{}", self.trace());
    }

    #[track_caller]
    fn expect_unfenced(&mut self, seconds: u64, region: usize) {
        assert!(!self.run_until(seconds, |sim| !sim.world.is_writable(SHOP, region)), "{}", self.trace());
    }
}

#[test]
fn application_outage_fences_nothing_while_the_router_fails() {
    for is_silent in [true, false] {
        let mut sim = Simulation::new(running());
        break_router(&mut sim, is_silent);
        sim.world.is_broken[A] = true;
        sim.expect_unfenced(60, A);
        assert!(sim.pages("traffic cannot be moved") + sim.pages("step check-route") > 0, "{}", sim.trace());
        sim.world.is_broken[A] = false;
        sim.expect_unfenced(60, A);
        assert!(sim.ledger().active_runs().next().is_none(), "{}", sim.trace());
    }
}

#[test]
fn failing_router_does_not_delay_the_promotion_for_a_lost_database() {
    for is_silent in [true, false] {
        let mut sim = Simulation::new(running());
        break_router(&mut sim, is_silent);
        sim.world.is_broken[A] = true;
        sim.run_for(30);
        sim.world.is_up[A] = false;
        sim.expect(25, |sim| sim.world.is_writable(SHOP, B));
    }
}

#[test]
fn service_is_not_protected_while_its_router_is_silent() {
    let mut sim = Simulation::new(running());
    sim.world.hanging = Some("route");
    sim.expect(10, |sim| sim.reason() == Some(Reason::PlanNotReady));
    sim.crash();
    sim.run_for(30);
    assert_eq!(sim.reason(), Some(Reason::PlanNotReady), "{}", sim.trace());
}

#[test]
fn third_region_is_not_offered_while_the_promoted_one_waits_for_the_router() {
    let mut sim = Simulation::new(Setup { regions: 3, ..running() });
    sim.world.server_mut(SHOP, C).is_cut_off = true;
    break_router(&mut sim, true);
    sim.run_for(30);
    sim.world.is_up[A] = false;
    sim.expect(25, |sim| sim.world.is_writable(SHOP, B));
    sim.run_for(300);
    assert!(sim.pages("step route") > 0 && sim.pages("shop@c") == 0, "{}", sim.trace());
}

#[test]
fn switchover_goes_back_if_the_router_fails_after_its_proof() {
    for is_silent in [true, false] {
        let mut sim = Simulation::new(running());
        sim.command(switchover(SHOP, B)).expect("started");
        sim.expect(10, |sim| !sim.world.is_writable(SHOP, A));
        break_router(&mut sim, is_silent);
        sim.expect(20, |sim| sim.world.serves(SHOP, A));
        sim.expect_unfenced(60, A);
        (sim.world.hanging, sim.world.refused) = (None, None);
        sim.expect_protected(A);
        assert_eq!(sim.missing_writes(SHOP), 0);
    }
}

#[test]
fn fence_that_an_operator_has_lifted_is_not_set_again_without_the_router() {
    for is_silent in [true, false] {
        let mut sim = Simulation::new(running());
        sim.command(switchover(SHOP, B)).expect("started");
        sim.expect(10, |sim| sim.world.is_writable(SHOP, B));
        break_router(&mut sim, is_silent);
        sim.world.server_mut(SHOP, A).is_fenced = false;
        sim.expect_unfenced(60, A);
    }
}

#[test]
fn database_that_returns_before_its_application_keeps_its_clients() {
    let mut sim = Simulation::new(running());
    (sim.world.is_up[A], sim.world.is_broken[A], sim.world.hanging) = (false, true, Some("route"));
    sim.expect(25, |sim| sim.world.is_writable(SHOP, B));
    sim.world.restart(A);
    sim.expect_unfenced(10, A);
    sim.world.is_broken[A] = false;
    sim.expect_unfenced(60, A);
    sim.world.hanging = None;
    sim.expect_protected(A);
}

#[test]
fn stale_copy_is_not_adopted_when_the_primary_restarts() {
    for has_traffic_probes in [true, false] {
        let mut sim = Simulation::new(Setup { has_traffic_probes, ..Setup::default() });
        sim.world.promote(SHOP, B);
        sim.run_for(40);
        sim.world.restart_held(A);
        sim.expect(10, |sim| sim.world.serves(SHOP, A));
        sim.expect_unfenced(60, A);
        assert_eq!((sim.active(SHOP), sim.missing_writes(SHOP)), (A, 0));
    }
}

#[test]
fn stale_copy_does_not_hide_a_current_standby() {
    let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
    sim.world.promote(SHOP, B);
    sim.run_for(40);
    sim.world.is_up[A] = false;
    sim.expect(30, |sim| sim.world.serves(SHOP, C));
}

#[test]
fn first_command_for_a_failed_application_beside_a_stale_copy_loses_nothing() {
    let mut sim = Simulation::new(running());
    sim.world.promote(SHOP, B);
    sim.run_for(40);
    sim.world.is_broken[A] = true;
    sim.expect(20, |sim| sim.pages("the failover is blocked") > 0);
    sim.obey_page();
    sim.expect(60, |sim| sim.world.serves(SHOP, B));
    assert_eq!(sim.missing_writes(SHOP), 0);
}

#[test]
fn stale_copy_that_gets_the_traffic_is_not_adopted_and_the_page_leads_back() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.promote(SHOP, B);
    sim.run_for(60);
    sim.world.services[SHOP].traffic = B;
    sim.run_for(15);
    assert_eq!(sim.active(SHOP), A, "{}", sim.trace());
    sim.command(choose("a")).expect_err("it gives up the writes since");
    let stay = Command::Failover { scenario: "shop@a".into(), allow_data_loss: Some(HumanDuration::secs(3_600)) };
    sim.command(stay).expect("started");
    sim.expect_protected(A);
}

#[test]
fn record_that_is_set_back_to_a_lost_region_is_set_right_three_times() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.is_up[A] = false;
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
    for _ in 0..3 {
        sim.run_for(5);
        sim.world.services[SHOP].traffic = A;
        sim.expect(20, |sim| sim.world.serves(SHOP, B));
    }
    assert!(sim.pages("traffic goes to a") >= 3, "{}", sim.trace());
    sim.run_for(5);
    sim.world.services[SHOP].traffic = A;
    assert!(!sim.run_until(60, |sim| sim.world.serves(SHOP, B)), "{}", sim.trace());
    sim.obey_page();
    sim.expect(5, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn first_command_after_a_record_is_set_back_keeps_the_new_writes() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, ..Setup::default() });
    sim.world.is_up[A] = false;
    sim.run_for(15);
    sim.approve();
    sim.expect(20, |sim| sim.world.serves(SHOP, B));
    sim.world.restart(A);
    sim.run_for(30);
    sim.world.services[SHOP].traffic = A;
    sim.expect(20, |sim| sim.pages("traffic goes to a") == 1);
    assert!(sim.has_notice("To stay in b, which loses nothing"), "{}", sim.trace());
    sim.obey_page();
    sim.expect(5, |sim| sim.world.serves(SHOP, B));
}

/// Returns a switchover that has promoted its target, whose application then never comes up.
fn switchover_to_cold_standby() -> Simulation {
    let mut sim = Simulation::new(Setup { standby: Standby::PilotLight, ..Setup::default() });
    sim.reload(|settings| {
        settings.scenarios.iter_mut().for_each(|scenario| scenario.rto = HumanDuration::secs(120));
        for plan in settings.plans.iter_mut().filter(|plan| plan.name.as_str().contains("switchover")) {
            for (name, after) in [("fence", "grow"), ("healthy", "promote"), ("route", "healthy")] {
                let step = plan.steps.iter_mut().find(|step| step.name.as_str() == name).expect("a step");
                (step.after, step.timeout) = (vec![after.into()], HumanDuration::secs(600));
            }
        }
    });
    sim.world.is_broken[B] = true;
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(10, |sim| sim.world.is_writable(SHOP, B));
    sim.run_for(5);
    sim
}

#[test]
fn step_that_waits_is_given_up_before_the_rto_ends() {
    let mut sim = switchover_to_cold_standby();
    assert!(!sim.run_until(60, |sim| sim.world.serves(SHOP, A)), "{}", sim.trace());
    sim.expect(54, |sim| sim.world.serves(SHOP, A));
    assert_eq!(sim.missing_writes(SHOP), 0);
}

#[test]
fn operator_leads_back_from_a_step_that_waits() {
    for command in [choose("a"), Command::Abort { run: None, all: false }] {
        let mut sim = switchover_to_cold_standby();
        sim.command(command).expect("accepted");
        sim.expect(10, |sim| sim.world.serves(SHOP, A));
    }
}

#[test]
fn operators_choice_replaces_a_run_that_is_going_well() {
    let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
    sim.world.unfinished = Some("grow");
    sim.command(switchover(SHOP, B)).expect("started");
    sim.run_for(2);
    while sim.command(choose("c")).is_err_and(|refusal| refusal.message.contains("outcome of a call")) {
        sim.tick();
    }
    sim.world.unfinished = None;
    sim.expect_protected(C);
    assert!(sim.has_notice("superseded, because ann has chosen c"), "{}", sim.trace());
}

#[test]
fn services_of_one_record_move_together() {
    let mut sim = Simulation::new(Setup { services: 2, shares_traffic: true, ..Setup::default() });
    sim.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(20, |sim| sim.world.serves(SHOP, B) && sim.world.serves(1, B));
    sim.expect_protected(B);
    sim.world.is_up[B] = false;
    sim.expect(30, |sim| sim.world.serves(SHOP, A) && sim.world.serves(1, A));
}

#[test]
fn record_that_leads_to_no_region_is_overwritten_only_by_a_person() {
    let mut sim = Simulation::new(running());
    sim.world.record_target = Some("cdn.example");
    sim.run_for(30);
    assert_eq!(sim.reason(), Some(Reason::PlanNotReady), "{}", sim.trace());
    sim.world.is_up[A] = false;
    sim.expect_no_run(120);
    assert!(sim.pages("its record leads to cdn.example") > 0, "{}", sim.trace());
    sim.obey_page();
    sim.expect(20, |sim| sim.world.services[SHOP].traffic == B);
}

#[test]
fn record_that_turns_out_to_lead_to_no_region_stops_a_failover_before_the_traffic() {
    let mut sim = Simulation::new(running());
    (sim.world.is_up[A], sim.world.slow) = (false, vec!["promote"]);
    sim.expect(40, |sim| sim.runs_of("failover") == 1);
    sim.run_for(3);
    sim.world.record_target = Some("cdn.example");
    sim.run_for(15);
    sim.world.slow.clear();
    sim.run_for(60);
    assert_eq!(sim.world.services[SHOP].traffic, A, "{}", sim.trace());
    assert!(sim.pages("leads to cdn.example") > 0, "{}", sim.trace());
}

#[test]
fn record_that_leads_to_no_region_is_respected_after_a_restart() {
    let mut sim = Simulation::new(running());
    (sim.world.record_target, sim.world.is_up[A]) = (Some("cdn.example"), false);
    for _ in 0..3 {
        sim.expect_no_run(45);
        sim.crash();
    }
}

#[test]
fn standby_whose_application_never_passed_its_check_is_told_of_standby_healthy() {
    let reason = |sim: &Simulation| format!("{:?}", sim.status().protection[SHOP].unprotected);
    let mut sim = Simulation::new(running());
    sim.world.is_broken[B] = true;
    sim.expect(30, |sim| sim.reason().is_some());
    assert!(!reason(&sim).contains("standby_healthy"), "it has passed before: {}", reason(&sim));
    sim.crash();
    sim.expect(30, |sim| reason(sim).contains("standby_healthy"));
}
