//! Databases that the daemon sees only through their provider's API, with the times of RDS.

use std::time::Duration;

use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use super::cases::{A, B, C, SHOP};
use super::commands::recommended_commands;
use super::setup::{Setup, Standby};
use super::simulation::Simulation;
use super::world::{Provider, Status};

/// The time from the first failure until only a failover can meet the RTO: 900 s less 1.2 times the plan's 400 s.
const DECIDE_BY: u64 = 420;

fn managed(mode: Mode, is_multi_az: bool) -> Simulation {
    let mut sim = Simulation::new(Setup { is_managed: true, standby: Standby::Running, mode, ..Setup::default() });
    sim.provider().is_multi_az = is_multi_az;
    sim.run_for(2);
    sim
}

impl Simulation {
    fn provider(&mut self) -> &mut Provider {
        self.world.provider.as_mut().expect("a managed database")
    }

    /// Expects that the first run starts after this many seconds, within the time of the detection.
    #[track_caller]
    fn expect_start_after(&mut self, seconds: u64) {
        self.expect_no_run(seconds - 1);
        self.expect(8, |sim| sim.ledger().runs.values().count() == 1);
    }
}

#[test]
fn routine_events_move_nothing() {
    for (is_multi_az, status, seconds) in [
        (true, Status::Rebooting, 120),
        (true, Status::Unnoticed, 120),
        (true, Status::Throttled, 120),
        (false, Status::Rebooting, 300),
    ] {
        let mut sim = managed(Mode::Auto, is_multi_az);
        (sim.provider().status, sim.world.is_broken[A]) = (status, true);
        sim.run_for(seconds / 2);
        sim.crash();
        sim.run_for(seconds / 2);
        // The application reconnects later.
        sim.provider().status = Status::Available;
        sim.run_for(45);
        sim.world.is_broken[A] = false;
        sim.expect_no_run(300);
    }
}

#[test]
fn failover_waits_as_long_as_the_report_calls_for() {
    for (is_multi_az, status, seconds) in [
        (true, Status::Failed, 30),
        (false, Status::Unnoticed, 30),
        (true, Status::Unnoticed, 180),
        (true, Status::Rebooting, DECIDE_BY),
    ] {
        let mut sim = managed(Mode::Auto, is_multi_az);
        sim.provider().status = status;
        sim.expect_start_after(seconds);
    }
}

#[test]
fn silent_region_is_not_waited_for() {
    let mut sim = managed(Mode::Auto, true);
    sim.world.is_up[A] = false;
    sim.expect_start_after(30);
    sim.expect(14, |sim| sim.world.is_writable(SHOP, B));

    let mut sim = managed(Mode::Auto, true);
    sim.provider().status = Status::Rebooting;
    sim.expect_no_run(100);
    sim.world.is_up[A] = false;
    sim.expect_moved(25);
}

#[test]
fn approvers_keep_half_of_the_time() {
    let mut sim = managed(Mode::Approve, true);
    sim.provider().status = Status::Rebooting;
    let is_asked = |sim: &Simulation| sim.notices.iter().any(|notice| notice.kind == NoticeKind::ApprovalAsked);
    assert!(!sim.run_until(DECIDE_BY / 2 - 1, is_asked));
    sim.expect(8, is_asked);
}

#[test]
fn configured_grace_replaces_the_reports() {
    let mut sim = managed(Mode::Auto, true);
    let local = LocalFailover { grace: HumanDuration::secs(60), layer: "RDS".into() };
    sim.reload(|settings| settings.scenarios[0].local_failover_first = Some(local));
    sim.provider().status = Status::Rebooting;
    sim.expect_start_after(60);
}

/// Loses the region with so much lag that the predicted loss passes the RPO during the promotion.
fn slow_promotion() -> Simulation {
    let mut sim = managed(Mode::Auto, false);
    sim.provider().lag = Duration::from_secs(500);
    sim.run_for(2);
    (sim.world.is_up[A], sim.world.unfinished) = (false, Some("promote"));
    sim.expect(60, |sim| sim.world.is_writable(SHOP, B));
    sim
}

#[test]
fn time_alone_does_not_stop_a_run_after_its_promotion_has_begun() {
    for has_restarted in [false, true] {
        let mut sim = slow_promotion();
        sim.run_for(150);
        if has_restarted {
            sim.crash();
        }
        sim.run_for(150);
        sim.world.unfinished = None;
        sim.expect_moved(20);
        assert_eq!(sim.pages("is stopped"), 0, "{}", sim.trace());
    }
}

#[test]
fn old_side_that_serves_again_still_stops_the_run() {
    let mut sim = slow_promotion();
    sim.run_for(200);
    (sim.world.is_up[A], sim.world.refused) = (true, Some("fence"));
    sim.run_for(100);
    sim.world.unfinished = None;
    sim.expect(30, |sim| sim.pages("is stopped") == 1);
    assert_eq!(sim.world.services[SHOP].traffic, A);
}

#[test]
fn fence_that_never_ends_holds_the_promotion_for_its_estimate() {
    let mut sim = managed(Mode::Auto, false);
    (sim.world.is_broken[A], sim.world.unfinished) = (true, Some("fence"));
    sim.expect_start_after(30);
    assert_eq!(sim.runs_of("failover"), 1, "no datapoint shows yet that the replica is fed");
    sim.expect(44, |sim| sim.world.is_writable(SHOP, B));
}

#[test]
fn fence_goes_on_after_the_promotion_has_stopped_waiting_for_it() {
    let mut sim = managed(Mode::Auto, false);
    (sim.world.is_broken[A], sim.world.slow) = (true, vec!["fence", "promote"]);
    sim.expect_start_after(30);
    sim.run_for(35);
    sim.world.slow = vec!["promote"];
    sim.expect(20, |sim| !sim.world.is_writable(SHOP, A));
    assert!(!sim.world.is_writable(SHOP, B), "the promotion still takes its time");
}

#[test]
fn fence_that_goes_on_ends_when_its_side_is_chosen() {
    let mut sim = managed(Mode::Auto, false);
    (sim.world.is_broken[A], sim.world.slow) = (true, vec!["fence"]);
    sim.expect(120, |sim| sim.world.serves(SHOP, B));
    let is_fencing = |sim: &Simulation| {
        sim.ledger().runs.values().any(|run| run.plan.name.as_str().contains("fence-") && run.ended.is_none())
    };
    sim.expect(20, is_fencing);
    (sim.world.is_broken[A], sim.world.is_up[B]) = (false, false);
    sim.run_for(20);
    let allow_data_loss = Some(HumanDuration::secs(3_600));
    sim.command(Command::Failover { scenario: "shop@a".into(), allow_data_loss }).expect("accepted");
    sim.expect(20, |sim| !is_fencing(sim));
    sim.world.slow.clear();
    sim.expect(60, |sim| sim.world.serves(SHOP, A));
    assert!(!sim.run_until(120, |sim| !sim.world.is_writable(SHOP, A)), "{}", sim.trace());
}

#[test]
fn best_effort_fence_does_not_cost_the_rto_whatever_its_timeout() {
    let mut sim = managed(Mode::Auto, false);
    sim.reload(|settings| {
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        steps.for_each(|step| step.timeout = HumanDuration::secs(3_600));
    });
    (sim.world.is_broken[A], sim.world.unfinished) = (true, Some("fence"));
    sim.expect(DECIDE_BY, |sim| sim.world.is_writable(SHOP, B));
}

#[test]
fn slow_switchover_gives_way_when_only_a_failover_meets_the_rto() {
    let mut sim = managed(Mode::Auto, true);
    (sim.world.is_broken[A], sim.world.unfinished) = (true, Some("fence"));
    sim.expect_start_after(180);
    assert_eq!(sim.runs_of("switchover"), 1, "by now a datapoint shows that the replica is fed");
    sim.expect(DECIDE_BY - 180 + 10, |sim| sim.has_notice("aborted"));
    assert!(!sim.run_until(28, |sim| sim.runs_of("failover") == 1), "both sides are observed again first");
    assert!(sim.world.is_writable(SHOP, A));
    sim.expect_moved(60);
    assert_eq!(sim.pages("only a failover can still meet the RTO"), 1, "{}", sim.trace());
}

#[test]
fn traffic_moves_to_what_is_healthy_when_growth_stalls() {
    let mut sim = managed(Mode::Auto, false);
    (sim.world.is_up[A], sim.world.is_short_of_capacity) = (false, true);
    sim.expect_moved(55);
    assert_eq!(sim.pages("less capacity than planned: stalled: no capacity (9 of 10)"), 1, "{}", sim.trace());

    let mut sim = managed(Mode::Auto, false);
    (sim.world.is_up[A], sim.world.refused) = (false, Some("grow"));
    sim.expect_moved(55);
    assert_eq!(sim.pages("less capacity than planned: it is not possible"), 1, "{}", sim.trace());
}

#[test]
fn growth_that_gives_nothing_healthy_can_be_retried() {
    let mut sim = Simulation::new(Setup { is_managed: true, standby: Standby::PilotLight, ..Setup::default() });
    (sim.world.is_up[A], sim.world.refused) = (false, Some("grow"));
    sim.run_for(120);
    assert_eq!((sim.world.services[SHOP].traffic, sim.pages("less capacity")), (A, 0));
    sim.world.refused = None;
    sim.command(failoverd_kernel::Command::StepRetry { run: None, all: false, step: "grow".into() }).expect("retried");
    sim.expect_moved(20);
}

#[test]
fn lag_behind_the_former_primary_does_not_justify_a_failover_to_a_third_region() {
    let setup = Setup { is_managed: true, standby: Standby::Running, regions: 3, ..Setup::default() };
    let mut sim = Simulation::new(setup);
    sim.world.hanging = Some("follow");
    sim.world.is_up[A] = false;
    sim.expect(120, |sim| sim.world.serves(SHOP, B));
    sim.reload(|settings| settings.cool_down = HumanDuration::ZERO);
    sim.run_for(10);
    sim.world.is_up[B] = false;
    sim.expect(120, |sim| sim.pages("since the last move") > 0);
    assert!(!sim.world.is_writable(SHOP, C), "{}", sim.trace());
}

/// Loses the region and its API, with a predicted loss that begins at `lag` and grows with the clock.
fn silent_region(mode: Mode, lag: u64) -> Simulation {
    let mut sim = managed(mode, false);
    sim.provider().lag = Duration::from_secs(lag);
    sim.run_for(2);
    sim.world.is_up[A] = false;
    sim
}

#[test]
fn approval_just_before_the_deadline_is_within_the_rpo() {
    let mut sim = silent_region(Mode::Approve, 400);
    sim.expect(60, |sim| sim.pages("Answer by") == 1);
    let deadline = sim.deadline();
    assert!(deadline.since(sim.status().at) > Duration::from_secs(90), "{}", sim.trace());
    sim.run_until_time(deadline.minus(Duration::from_secs(1)));
    sim.approve();
    sim.expect_moved(90);
}

#[test]
fn printed_command_works_ten_minutes_later() {
    // The loss is above the RPO at once, or passes it after the request has expired.
    for (mode, lag, page) in [(Mode::Auto, 700, "above the RPO"), (Mode::Approve, 400, "request expired")] {
        let mut sim = silent_region(mode, lag);
        sim.expect(300, |sim| sim.pages(page) == 1);
        let newest = sim.notices.iter().rfind(|notice| notice.subject.contains(page)).expect("the page");
        let command = recommended_commands(&newest.subject).into_iter().next().expect("a command");
        sim.run_for(600);
        sim.command(command).expect("accepted");
        sim.expect_moved(90);
    }
}

#[test]
fn wait_for_multi_az_fits_the_advised_rpo_and_is_announced_if_it_does_not() {
    // An idle PostgreSQL source reports five minutes, in a datapoint that is three minutes old.
    for (rpo, moves) in [(720, true), (600, false)] {
        let mut sim = managed(Mode::Auto, true);
        sim.reload(|settings| settings.scenarios.iter_mut().for_each(|own| own.rpo = Some(HumanDuration::secs(rpo))));
        (sim.provider().status, sim.world.is_broken[A]) = (Status::Unnoticed, true);
        for second in 0..170 {
            sim.provider().lag = Duration::from_secs(480 + second);
            sim.run_for(1);
        }
        assert_eq!(
            (sim.runs_of(""), sim.pages("it would lose more than the RPO")),
            (0, usize::from(!moves)),
            "{}",
            sim.trace()
        );
        sim.provider().lag = Duration::from_secs(660);
        assert_eq!(sim.run_until(90, |sim| sim.world.is_writable(SHOP, B)), moves, "{}", sim.trace());
    }
}

#[test]
fn region_that_is_lost_after_a_denial_pages_although_its_database_is_only_unknown() {
    let mut sim = managed(Mode::Approve, false);
    sim.world.is_broken[A] = true;
    sim.expect(120, |sim| sim.pages("failoverd approve") == 1);
    let incident = sim.incident();
    sim.command(Command::Deny { incident: incident.clone() }).expect("denied");
    sim.run_for(30);
    sim.world.is_up[A] = false;
    sim.run_for(120);
    assert_eq!(sim.pages("may have got worse: shop-db-a cannot be observed"), 1, "{}", sim.trace());
    assert_eq!((sim.incident(), sim.ledger().runs.values().count()), (incident, 0));
}
