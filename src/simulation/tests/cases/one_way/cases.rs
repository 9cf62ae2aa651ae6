//! One explicit case for each way in which a failover or a failback could lose writes.

use std::assert_matches;
use std::time::Duration;

use super::checker::is_serving;
use super::setup::{SCENARIO, Setup};
use super::simulation::Simulation;
use crate::simulation::script::{StepBehavior, StepRef, StepStatement};
use crate::simulation::tests::cases::setup::{A, B};
use crate::simulation::world::server::Access;
use kernel::OperatorCommand as Command;
use kernel::model::*;
use kernel::report::protection::Reason;

fn settled(setup: Setup) -> Simulation {
    let mut sim = Simulation::new(setup);
    sim.run_for(10);
    sim
}

/// Returns a simulation in which the home region is down and the run has promoted the standby or is about to. The backup is still
/// scaling.
fn during_failover(setup: Setup) -> Simulation {
    let mut sim = settled(setup);
    sim.outside.lose(A);
    sim.run_for(10);
    assert!(sim.latest_run("failover").is_some_and(|run| run.ended.is_none()));
    sim
}

fn failed_over(setup: Setup) -> Simulation {
    let mut sim = during_failover(setup);
    sim.run_for(25);
    assert_eq!((run_result(&sim, "failover"), sim.traffic()), (Some(RunResult::Done), B));
    sim
}

/// Returns a simulation that has failed over, with the old primary as a standby of the new one.
fn rejoined() -> Simulation {
    let mut sim = failed_over(Setup::default());
    sim.outside.bring_back(A);
    sim.execute("a-follows", None).unwrap();
    sim.run_for(10);
    sim
}

fn run_result(sim: &Simulation, plan: &str) -> Option<RunResult> {
    sim.latest_run(plan)?.ended.map(|(result, _)| result)
}

fn stop_reason(sim: &Simulation) -> Option<StopReason> {
    sim.guard_stop().map(|(_, _, reason)| reason)
}

fn pages(sim: &Simulation, kind: NoticeKind) -> Vec<&str> {
    let pages =
        sim.outside.notices.iter().filter(|notice| notice.kind == kind && notice.importance == Importance::Page);
    pages.filter(|notice| notice.is_for(Audience::Internal)).map(|notice| notice.subject.as_str()).collect()
}

fn overrule(sim: &mut Simulation, by: &str) {
    let (run, step, _) = sim.guard_stop().expect("a stop");
    sim.command_by(by, Command::StepApprove { run: Some(run), step }).unwrap();
}

/// Makes the databases refuse a fence, as a managed one refuses `ALTER SYSTEM`.
fn refuse_fence(sim: &mut Simulation) {
    let step = StepRef { plan: None, step: "fence".into() };
    sim.outside.world.steps.behaviors.push(StepStatement { step, side: None, behavior: StepBehavior::Fails });
}

fn role(sim: &Simulation, region: usize) -> Role {
    if sim.outside.server(region).source.is_some() { Role::Replica } else { Role::Primary }
}

fn lost_writes(sim: &Simulation) -> Duration {
    sim.outside.checker.missing_in(&sim.outside.world, sim.traffic()).duration()
}

#[test]
fn returning_primary_stops_run_early_and_pages_both_options() {
    let mut sim = during_failover(Setup { scaling_secs: 60, ..Setup::default() });
    sim.outside.bring_back(A);
    sim.run_for(15);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::StrandedWrites), A));
    assert_eq!(pages(&sim, NoticeKind::TwoPrimaries).len(), 1);
    let page = pages(&sim, NoticeKind::RunParked)[0];
    assert!(
        page.contains("transactions") && page.contains("step approve route") && page.contains("failoverd abort"),
        "{page}"
    );
    sim.restart();
    sim.run_for(90);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::StrandedWrites), A));
    overrule(&mut sim, "ann");
    sim.run_for(5);
    assert_eq!((run_result(&sim, "failover"), sim.traffic(), sim.violation()), (Some(RunResult::Done), B, None));
}

#[test]
fn failed_fence_stops_promotion_while_primary_accepts_writes() {
    let lose_api = |refuses_fence| {
        let mut sim = settled(Setup { fences_first: true, ..Setup::default() });
        if refuses_fence {
            refuse_fence(&mut sim);
        }
        sim.outside.given("application of shop is down in a");
        sim.run_for(45);
        sim
    };
    assert_eq!(run_result(&lose_api(false), "failover"), Some(RunResult::Done));

    let mut sim = lose_api(true);
    sim.restart();
    sim.run_for(30);
    assert_eq!((stop_reason(&sim), role(&sim, B)), (Some(StopReason::StrandedWrites), Role::Replica));
    let page = pages(&sim, NoticeKind::RunParked)[0];
    assert!(page.contains("the fence fence has failed, and db still accepts writes"), "{page}");

    let ends: [fn(&mut Simulation); 3] = [
        |sim| sim.outside.lose(A),
        |sim| sim.outside.given("shop-postgres-a is made read-only"),
        |sim| overrule(sim, "ann"),
    ];
    for (case, end) in ends.into_iter().enumerate() {
        let mut sim = lose_api(true);
        end(&mut sim);
        sim.run_for(30);
        assert_eq!((run_result(&sim, "failover"), sim.traffic()), (Some(RunResult::Done), B), "case {case}");
    }
}

#[test]
fn accepting_a_failed_fence_does_not_accept_later_writes() {
    let mut sim = settled(Setup { fences_first: true, scaling_secs: 60, ..Setup::default() });
    refuse_fence(&mut sim);
    sim.outside.given("application of shop is down in a");
    sim.run_for(30);
    overrule(&mut sim, "ann");
    sim.run_for(5);
    assert_eq!(role(&sim, B), Role::Primary);
    sim.outside.given("application of shop is up in a");
    sim.run_for(60);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::StrandedWrites), A));
}

#[test]
fn restart_remembers_that_primary_returned() {
    for scales_first in [false, true] {
        let mut sim = during_failover(Setup { scales_first, ..Setup::default() });
        sim.outside.set_link_silent(true);
        sim.outside.bring_back(A);
        sim.run_for(7);
        sim.outside.lose(A);
        sim.run_for(1);
        sim.restart();
        sim.run_for(90);
        assert_eq!((sim.traffic(), stop_reason(&sim).is_some()), (A, true), "{scales_first}");
    }
}

#[test]
fn guard_stop_ignores_retry_and_allows_late_abort() {
    let mut sim = during_failover(Setup::default());
    sim.outside.bring_back(A);
    sim.run_for(30);
    sim.command(Command::StepRetry { run: None, all: false, step: "route".into() }).unwrap();
    sim.run_for(15);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::StrandedWrites), A));
    sim.command(Command::Abort { run: None, all: false }).unwrap();
    sim.restart();
    assert_eq!(run_result(&sim, "failover"), Some(RunResult::Aborted));
    assert!(!sim.outside.has_undone_step && sim.status().moved.is_empty());
}

#[test]
fn overriding_guard_needs_scenario_approver_count() {
    let mut sim = during_failover(Setup { approvals: 2, ..Setup::default() });
    sim.outside.bring_back(A);
    sim.run_for(30);
    overrule(&mut sim, "ann");
    sim.run_for(5);
    assert_eq!(sim.traffic(), A);
    overrule(&mut sim, "bob");
    sim.run_for(5);
    assert_eq!(sim.traffic(), B);
}

#[test]
fn returned_primary_is_fenced_and_run_continues_without_new_writes() {
    let mut sim = settled(Setup { fences_returned: true, ..Setup::default() });
    sim.outside.given("service shop is idle");
    sim.run_for(2);
    sim.outside.lose(A);
    sim.run_for(10);
    sim.outside.bring_back(A);
    sim.run_for(4);
    assert!(sim.outside.server(A).access == Access::ReadOnly && run_result(&sim, "failover").is_none());
    sim.outside.given("service shop is busy");
    sim.run_for(25);
    assert_eq!(
        (run_result(&sim, "failover"), sim.traffic(), lost_writes(&sim)),
        (Some(RunResult::Done), B, Duration::ZERO)
    );
}

#[test]
fn primary_returning_before_promotion_stops_run_until_it_fails_again() {
    let mut sim = during_failover(Setup { scales_first: true, ..Setup::default() });
    sim.outside.bring_back(A);
    sim.run_for(40);
    assert_eq!((stop_reason(&sim), role(&sim, B)), (Some(StopReason::ConditionCleared), Role::Replica));
    sim.outside.lose(A);
    sim.run_for(25);
    assert_eq!((run_result(&sim, "failover"), sim.violation()), (Some(RunResult::Done), None));
}

#[test]
fn recovered_region_stops_run_without_replication_probes() {
    let mut sim = during_failover(Setup { is_measured: false, ..Setup::default() });
    sim.outside.bring_back(A);
    sim.run_for(40);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::StrandedWrites), A));
}

#[test]
fn traffic_move_waits_for_failed_backup() {
    let mut sim = during_failover(Setup::default());
    sim.outside.given("application of shop is down in b");
    sim.run_for(40);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::TargetDown), A));
    assert!(pages(&sim, NoticeKind::RunParked)[0].contains("backup-api is down"));
    sim.outside.given("application of shop is up in b");
    sim.run_for(15);
    assert_eq!((run_result(&sim, "failover"), sim.traffic()), (Some(RunResult::Done), B));
}

#[test]
fn promotion_below_received_position_stops_run() {
    let mut sim = settled(Setup::default());
    sim.outside.damage_log(B);
    sim.run_for(15);
    sim.outside.lose(A);
    sim.run_for(60);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::Shortfall), A));
    assert!(pages(&sim, NoticeKind::RunParked)[0].contains("up to 1"), "{:?}", pages(&sim, NoticeKind::RunParked));
}

#[test]
fn standby_on_diverged_timeline_is_not_promoted() {
    let mut sim = Simulation::with_diverged_standby(Setup::default());
    sim.run_for(20);
    assert_eq!(sim.unprotected_reason(), Some(Reason::DataLoss));
    sim.outside.lose(A);
    sim.run_for(30);
    assert!(sim.latest_run("failover").is_none() && pages(&sim, NoticeKind::Holding)[0].contains("diverged"));
}

/// It takes a second observation of the primary to show that the standby is ahead of it.
#[test]
fn diverged_standby_is_not_promoted_just_after_a_restart() {
    let mut sim = Simulation::with_diverged_standby(Setup::default());
    sim.run_for(10);
    sim.restart();
    sim.run_for(1);
    sim.outside.lose(A);
    sim.run_for(30);
    assert!(sim.violation().is_none() && sim.latest_run("failover").is_none());
}

#[test]
fn previously_detached_copy_gets_no_traffic() {
    let mut sim = failed_over(Setup { is_measured: false, ..Setup::default() });
    sim.outside.bring_back(A);
    sim.run_for(10);
    sim.failback(false).unwrap();
    sim.run_for(60);
    sim.outside.lose(A);
    sim.run_for(60);
    // The standby's probe expects a replica, so the run does not start. Without that expectation, the guard stops the
    // run.
    assert_eq!(sim.traffic(), A);
    let mut sim = settled(Setup { is_measured: false, expects_replica: false, ..Setup::default() });
    sim.outside.given("shop-postgres-b is promoted");
    sim.run_for(30);
    sim.outside.lose(A);
    sim.run_for(60);
    assert_eq!((stop_reason(&sim), sim.traffic()), (Some(StopReason::PromotedEarlier), A));
}

#[test]
fn manual_promotion_during_outage_is_adopted() {
    for is_measured in [true, false] {
        let mut sim = settled(Setup { is_measured, expects_replica: false, ..Setup::default() });
        sim.outside.lose(A);
        sim.run_for(3);
        sim.outside.given("shop-postgres-b is promoted");
        sim.run_for(40);
        assert_eq!((run_result(&sim, "failover"), sim.traffic()), (Some(RunResult::Done), B), "{is_measured}");
    }
}

#[test]
fn round_trip_loses_nothing_and_restores_protection() {
    let mut sim = rejoined();
    sim.failback(false).unwrap();
    sim.run_for(10);
    assert_eq!(
        (run_result(&sim, "back"), sim.traffic(), lost_writes(&sim)),
        (Some(RunResult::Done), A, Duration::ZERO)
    );
    assert!(sim.outside.server(A).log.duration() > Duration::from_secs(20));
    sim.execute("b-follows", None).unwrap();
    sim.run_for(30);
    assert_eq!(sim.unprotected_reason(), None, "two repairs and a failback use up nothing");
    sim.outside.lose(A);
    sim.run_for(40);
    assert_eq!((sim.traffic(), sim.violation()), (B, None));
}

#[test]
fn failback_to_stale_server_requires_accepted_loss() {
    let mut sim = failed_over(Setup::default());
    sim.run_for(20);
    sim.outside.bring_back(A);
    sim.run_for(10);
    let refusals = [sim.failback(true), sim.execute("back", Some(5)), sim.execute("promote-a", Some(5))];
    for refusal in refusals.map(Result::unwrap_err) {
        assert!(
            refusal.message.contains("db lacks up to") && refusal.message.contains("--allow-data-loss"),
            "{refusal}"
        );
    }
    sim.execute("back", Some(120)).unwrap();
    sim.run_for(10);
    assert_eq!((sim.traffic(), sim.status().moved.len(), sim.violation()), (A, 0, None));
}

#[test]
fn rpo_does_not_apply_to_leaving_healthy_primary() {
    let mut sim = settled(Setup { scaling_secs: 0, ..Setup::default() });
    sim.outside.lose(A);
    sim.run_until(|sim| sim.traffic() == B);
    sim.run_for(1);
    sim.outside.given("service shop is idle");
    sim.outside.bring_back(A);
    sim.run_for(10);
    assert!(sim.failback(true).unwrap_err().message.contains("db lacks up to"));
}

#[test]
fn silent_link_stops_failback_before_fence() {
    let mut sim = rejoined();
    sim.outside.set_link_silent(true);
    sim.run_for(2);
    sim.failback(false).unwrap();
    sim.run_for(20);
    assert_eq!((stop_reason(&sim), is_serving(&sim.outside.world, B)), (Some(StopReason::DataLoss), true));
    sim.command(Command::Abort { run: None, all: false }).unwrap();
    assert!(sim.failback(false).unwrap_err().message.contains("db lacks up to"));
}

#[test]
fn link_failing_at_fence_delays_promotion() {
    let mut sim = rejoined();
    sim.failback(false).unwrap();
    sim.run_until(|sim| sim.latest_run("back").is_some_and(|run| run.has_changes()));
    sim.outside.set_link_silent(true);
    sim.run_for(20);
    assert_eq!((stop_reason(&sim), role(&sim, A)), (Some(StopReason::DataLoss), Role::Replica));
    sim.outside.set_link_silent(false);
    sim.run_for(20);
    assert_eq!((run_result(&sim, "back"), lost_writes(&sim)), (Some(RunResult::Done), Duration::ZERO));
}

#[test]
fn failback_works_when_active_region_is_down() {
    for restarts in [false, true] {
        let mut sim = rejoined();
        sim.outside.lose(B);
        sim.run_for(100);
        if restarts {
            sim.restart();
            sim.run_for(10);
        }
        sim.failback(false).unwrap();
        sim.run_for(15);
        assert_eq!((run_result(&sim, "back"), sim.traffic()), (Some(RunResult::Done), A), "{restarts}");
        assert_eq!(sim.violation(), None);
    }
}

#[test]
fn new_region_failure_at_traffic_move_is_reported_as_outage() {
    let mut sim = during_failover(Setup::default());
    sim.outside.lose_after = Some(("route", B));
    sim.run_for(40);
    assert!(pages(&sim, NoticeKind::IncidentOpened).iter().any(|page| page.contains("outage@b")));
    let public = sim.outside.notices.iter().rfind(|notice| notice.is_for(Audience::Customers));
    assert_eq!(
        public.and_then(|notice| notice.situation.as_ref()).map(|situation| situation.stage),
        Some(Stage::Investigating)
    );
}

#[test]
fn promoted_database_is_monitored_by_stored_role_after_restart() {
    let mut sim = failed_over(Setup::default());
    sim.restart();
    sim.run_for(10);
    let standby = sim.status().probes.into_iter().find(|probe| probe.name.as_str() == "standby");
    assert_eq!(standby.map(|probe| probe.health), Some(Health::Up));
    sim.outside.given("shop-postgres-b is down");
    sim.restart();
    sim.run_for(10);
    assert!(pages(&sim, NoticeKind::IncidentOpened).iter().any(|page| page.contains("outage@b")));
}

#[test]
fn outage_at_end_of_failback_pages() {
    let mut sim = failed_over(Setup::default());
    sim.outside.bring_back(A);
    sim.execute("a-follows", None).unwrap();
    sim.run_for(60);
    sim.failback(false).unwrap();
    sim.run_until(|sim| sim.traffic() == A);
    sim.outside.lose(A);
    sim.run_for(30);
    let view = sim.status().scenarios.remove(0);
    assert_matches!(view.decision, Some(Decision::Hold(ref hold)) if hold.pages(), "{:?}", view.decision);
}

#[test]
fn broad_scenario_completes_narrow_failover_and_counts_once() {
    let mut sim = settled(Setup { has_narrow_scenario: true, scaling_secs: 0, ..Setup::default() });
    sim.outside.given("shop-postgres-a is down");
    sim.run_for(15);
    assert_eq!(run_result(&sim, "promote"), Some(RunResult::Done));
    sim.restart();
    sim.outside.given("application of shop is down in a");
    sim.run_for(15);
    assert_eq!((run_result(&sim, "failover"), sim.traffic()), (Some(RunResult::Done), B));
    sim.outside.bring_back(A);
    sim.execute("a-follows", None).unwrap();
    sim.run_for(50);
    sim.failback(false).unwrap();
    sim.run_for(10);
    sim.execute("b-follows", None).unwrap();
    sim.run_for(10);
    assert_eq!((sim.status().moved.len(), sim.unprotected_reason()), (0, None));
}

#[test]
fn downtime_stops_once_any_scenario_recovers_service() {
    let mut sim = failed_over(Setup { has_narrow_scenario: true, ..Setup::default() });
    let down = sim.status().services[0].down;
    sim.run_for(30);
    assert_eq!(sim.status().services[0].down, down);
    sim.outside.bring_back(A);
    sim.run_for(30);
    assert_eq!(sim.status().services[0].down, down);
}

#[test]
fn protection_follows_guards_and_lasting_changes_notify_once() {
    let mut sim = settled(Setup::default());
    let announced = |sim: &Simulation| -> Vec<String> {
        let notices = sim.outside.notices.iter().filter(|notice| notice.kind == NoticeKind::Protection);
        notices.map(|notice| notice.subject.clone()).collect()
    };
    assert_eq!(sim.unprotected_reason(), None);
    sim.outside.given("application of shop is down in b");
    sim.run_for(5);
    assert_eq!(sim.unprotected_reason(), Some(Reason::BackupDown));
    sim.outside.given("application of shop is up in b");
    sim.run_for(20);
    assert!(announced(&sim).is_empty(), "a short fault is only shown");
    sim.outside.set_link_silent(true);
    sim.run_for(60);
    assert_eq!(sim.unprotected_reason(), Some(Reason::DataLoss));
    sim.outside.set_link_silent(false);
    sim.run_for(20);
    let subjects = announced(&sim);
    assert!(
        subjects.len() == 2
            && subjects[0].starts_with("shop is unprotected: would lose")
            && subjects[1] == "shop is protected",
        "{subjects:?}"
    );
    sim.command(Command::Pause).unwrap();
    assert_eq!(sim.unprotected_reason(), Some(Reason::Paused));
    let moved = rejoined().status().protection.remove(0).to_string();
    assert!(moved.contains("runs in b") && moved.contains(&format!("failback {SCENARIO}")), "{moved}");
}
