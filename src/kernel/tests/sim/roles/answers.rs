//! An answer belongs to the outage for which it was given, and a maintenance window means hands off, not silence.

use std::time::Duration;

use failoverd_kernel::Command;
use failoverd_kernel::model::{HumanDuration, Importance, Mode, OnNoAnswer, WallTime};
use failoverd_kernel::report::protection::Reason;

use super::cases::{A, B, SHOP};
use super::commands::start_maintenance;
use super::setup::{Setup, Standby};
use super::simulation::Simulation;

const STORE: usize = 1;

/// Returns a service whose application fails beside a working database.
fn broken_application(mode: Mode) -> Simulation {
    let mut sim = Simulation::new(Setup { mode, standby: Standby::Running, ..Setup::default() });
    sim.world.is_broken[A] = true;
    sim
}

impl Simulation {
    fn deny(&mut self) {
        let incident = self.incident();
        self.command(Command::Deny { incident }).expect("denied");
    }

    fn all_pages(&self) -> usize {
        self.notices.iter().filter(|notice| notice.importance == Importance::Page).count()
    }

    /// Returns the deadline of the newest request.
    pub(super) fn deadline(&self) -> WallTime {
        self.notices.iter().rev().find_map(|notice| notice.approval.as_ref()).expect("a request").until
    }

    pub(super) fn run_until_time(&mut self, time: WallTime) {
        self.run_for(time.since(self.status().at).as_secs());
    }
}

#[test]
fn denial_lapses_when_another_part_fails_even_while_the_daemon_is_away() {
    for is_restarted in [false, true] {
        let mut sim = broken_application(Mode::Approve);
        sim.expect(20, |sim| sim.pages("failoverd approve") == 1);
        sim.deny();
        let denied = sim.incident();
        sim.run_for(1_000);
        assert_eq!((sim.reason(), sim.incident()), (Some(Reason::Vetoed), denied.clone()));
        sim.world.is_up[A] = false;
        if is_restarted {
            sim.crash();
        }
        sim.expect(30, |sim| sim.incident() != denied && sim.pages("Answer by") + sim.pages("lag unknown") == 2);
        let incident = &sim.ledger().incidents[&sim.incident()];
        assert!(sim.status().at.since(incident.outage_start) < Duration::from_secs(30), "it has the whole RTO");
        sim.obey_page();
        sim.expect(20, |sim| sim.world.serves(SHOP, B));
    }
}

#[test]
fn denial_outlasts_a_restart() {
    let mut sim = broken_application(Mode::Approve);
    sim.expect(20, |sim| sim.pages("failoverd approve") == 1);
    sim.deny();
    sim.run_for(5);
    let (denied, pages) = (sim.incident(), sim.all_pages());
    sim.crash();
    sim.run_for(60);
    assert_eq!((sim.incident(), sim.all_pages()), (denied, pages), "{}", sim.trace());
}

#[test]
fn abort_lapses_when_the_region_is_lost() {
    let mut sim = broken_application(Mode::Auto);
    sim.world.unfinished = Some("grow");
    sim.expect(20, |sim| sim.ledger().active_runs().any(|run| run.has_changes()));
    sim.command(Command::Abort { run: None, all: false }).expect("aborted");
    sim.world.unfinished = None;
    sim.run_for(60);
    assert!(sim.world.is_writable(SHOP, A) && !sim.world.is_writable(SHOP, B), "{}", sim.trace());
    sim.world.is_up[A] = false;
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn outage_that_gets_worse_pages_once_more_under_a_new_alert() {
    for is_blocked in [false, true] {
        let mut sim = broken_application(Mode::Approve);
        sim.world.is_broken[B] = is_blocked;
        sim.run_for(30);
        let pages = sim.all_pages();
        sim.world.is_up[A] = false;
        sim.run_for(60);
        assert_eq!((sim.pages("has got worse: shop-db-a down"), sim.all_pages()), (1, pages + 1), "{}", sim.trace());
        let alerts: Vec<_> = sim.notices.iter().map(|notice| notice.alert().key).collect();
        assert_eq!(alerts.iter().filter(|key| key.subject.contains("worse")).count(), 1);
        sim.obey_page();
        sim.expect(20, |sim| sim.world.is_writable(SHOP, B));
    }
}

#[test]
fn region_that_is_lost_at_once_does_not_get_worse() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, ..Setup::default() });
    sim.world.is_up[A] = false;
    sim.run_for(60);
    assert_eq!(sim.pages("worse"), 0, "{}", sim.trace());
}

/// Loses the region of `store`, and of `shop`, which waits for it. Each plan takes 100 s.
fn two_waves(on_no_answer: OnNoAnswer) -> Simulation {
    let mut sim = Simulation::new(Setup { services: 2, mode: Mode::Approve, ..Setup::default() });
    sim.reload(|settings| {
        settings.scenarios.iter_mut().for_each(|scenario| scenario.on_no_answer = on_no_answer);
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        steps.for_each(|step| step.estimate = HumanDuration::secs(25));
    });
    sim.world.is_up[A] = false;
    sim.expect(20, |sim| sim.pages("failoverd approve") == 1);
    sim
}

#[test]
fn deadline_leaves_time_for_the_services_that_wait() {
    let mut sim = two_waves(OnNoAnswer::Failover);
    let began = sim.ledger().open_incidents().map(|incident| incident.outage_start).min().expect("an incident");
    let deadline = sim.deadline();
    assert_eq!(deadline.since(began).as_secs(), 900 - 2 * 120, "{}", sim.trace());
    assert!(
        sim.status().scenarios.iter().all(|view| view.decide_by.is_some_and(|at| at.0.abs_diff(deadline.0) < 1_000))
    );
    sim.run_until_time(deadline.minus(Duration::from_secs(2)));
    assert_eq!(sim.runs_of("failover"), 0);
    sim.expect(30, |sim| sim.world.serves(STORE, B) && sim.world.serves(SHOP, B));
}

#[test]
fn rto_that_no_answer_could_meet_does_not_shorten_the_deadline() {
    let mut sim = two_waves(OnNoAnswer::Failover);
    sim.reload(|settings| {
        let shop = settings.scenarios.iter_mut().filter(|scenario| scenario.service.as_str() == "shop");
        shop.for_each(|scenario| scenario.rto = HumanDuration::secs(200));
    });
    sim.run_for(600);
    assert_eq!(sim.runs_of("failover"), 0, "{}", sim.trace());
}

fn open_window(sim: &mut Simulation) {
    sim.command(start_maintenance(sim.setup.service_name(SHOP), 3_600)).expect("opened");
}

#[test]
fn window_pages_for_two_primaries_only_if_clients_write_to_both() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.is_up[A] = false;
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
    sim.run_for(10);
    open_window(&mut sim);
    let pages = sim.all_pages();
    sim.world.restart(A);
    sim.run_for(40);
    assert_eq!(sim.all_pages(), pages, "{}", sim.trace());
    assert!(!sim.has_notice("`fence` plan stops that"), "{}", sim.trace());
    for write in 0..20 {
        sim.world.server_mut(SHOP, A).log.push(u64::MAX - write);
        sim.run_for(1);
    }
    assert_eq!(sim.pages("A maintenance window is open, so neither is fenced"), 1, "{}", sim.trace());
    assert!(sim.world.is_writable(SHOP, A), "hands off");
    sim.obey_page();
    sim.expect(10, |sim| !sim.world.is_writable(SHOP, A));
}

#[test]
fn hold_of_a_restarted_primary_ends_in_a_window() {
    let mut sim = Simulation::new(Setup::default());
    open_window(&mut sim);
    sim.world.restart_held(A);
    sim.expect(10, |sim| sim.world.serves(SHOP, A));
    assert_eq!(sim.all_pages(), 0, "{}", sim.trace());
}

#[test]
fn hold_that_cannot_be_ended_pages_in_a_window() {
    let mut sim = Simulation::new(Setup::default());
    open_window(&mut sim);
    sim.world.refused = Some("promote");
    sim.world.restart_held(A);
    sim.expect(60, |sim| sim.pages("is fenced and accepts no writes") > 0);
}

#[test]
fn primary_that_restarts_read_only_by_itself_stays_so_in_a_window_and_pages() {
    let mut sim = Simulation::new(Setup::default());
    open_window(&mut sim);
    sim.world.has_agents = false;
    sim.world.restart_held(A);
    sim.run_for(60);
    assert_eq!((sim.runs_of(""), sim.pages("is fenced and accepts no writes")), (0, 1), "{}", sim.trace());
}

#[test]
fn record_that_is_set_to_a_lost_region_is_set_right_although_the_health_check_fails() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, ..Setup::default() });
    sim.world.is_up[B] = false;
    sim.run_for(30);
    sim.world.is_broken[A] = true;
    sim.run_for(120);
    let pages = sim.pages("");
    sim.world.services[SHOP].traffic = B;
    sim.expect(60, |sim| sim.world.services[SHOP].traffic == A);
    assert!(sim.pages("") > pages, "{}", sim.trace());
}

#[test]
fn page_about_an_aborted_failover_offers_its_region_again() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, ..Setup::default() });
    (sim.world.is_up[A], sim.world.unfinished) = (false, Some("fence"));
    sim.expect(20, |sim| sim.ledger().active_runs().next().is_some());
    sim.command(Command::Abort { run: None, all: false }).expect("aborted");
    sim.world.unfinished = None;
    sim.expect(60, |sim| sim.pages("aborted") == 1 && sim.pages("To run in b") == 1);
    sim.obey_page();
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn advice_to_accept_a_loss_is_replaced_when_the_database_returns_before_its_application() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, standby: Standby::Running, ..Setup::default() });
    sim.world.server_mut(SHOP, B).is_cut_off = true;
    sim.run_for(60);
    (sim.world.is_up[A], sim.world.is_broken[A]) = (false, true);
    sim.expect(30, |sim| sim.pages("--allow-data-loss") == 1);
    sim.world.is_up[A] = true;
    sim.expect(5, |sim| sim.pages("To lose nothing, first make b a standby") == 1);
    let pages = sim.all_pages();
    sim.run_for(10);
    assert_eq!(sim.all_pages(), pages, "{}", sim.trace());
}

#[test]
fn late_approval_is_asked_for_again_when_its_switchover_is_given_up() {
    let mut sim = broken_application(Mode::Approve);
    sim.expect(20, |sim| sim.pages("failoverd approve") == 1);
    sim.run_until_time(sim.deadline());
    sim.expect(10, |sim| sim.pages("the approval request expired") == 1);
    sim.world.unfinished = Some("grow");
    sim.world.hanging = Some("fence");
    sim.obey_page();
    sim.world.is_up[A] = false;
    sim.expect(60, |sim| sim.pages("is lost too") == 1);
    (sim.world.unfinished, sim.world.hanging) = (None, None);
    sim.expect(30, |sim| sim.pages("the approval request expired") == 2);
    sim.obey_page();
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
}
