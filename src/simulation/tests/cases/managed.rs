//! Databases that the daemon sees only through their provider's API, with the times of RDS.

use super::*;

/// The time from the first failure until only a failover can meet the RTO: 900 s less 1.2 times the plan's 405 s.
const DECIDE_BY: u64 = 414;

fn managed(mode: Mode, is_multi_az: bool) -> Case {
    let mut case = Case::new(Setup { database: "rds", mode, ..Setup::default() });
    if is_multi_az {
        case.database(SHOP, A, "is Multi-AZ");
    }
    case.run_for(2);
    case
}

#[test]
fn routine_events_move_nothing() {
    for (is_multi_az, status, seconds) in [
        (true, "is rebooting", 120),
        (true, "has failed unnoticed", 120),
        (true, "has failed behind a throttled API", 120),
        (false, "is rebooting", 300),
    ] {
        let mut case = managed(Mode::Auto, is_multi_az);
        case.database(SHOP, A, status);
        case.break_health(A);
        case.run_for(seconds / 2);
        case.crash();
        case.run_for(seconds / 2);
        // The application reconnects later.
        case.database(SHOP, A, "is available");
        case.run_for(45);
        case.repair_health(A);
        case.expect_no_run(300);
    }
}

#[test]
fn failover_waits_as_long_as_the_report_calls_for() {
    for (is_multi_az, status, seconds) in [
        (true, "has failed", 30),
        (false, "has failed unnoticed", 30),
        (true, "has failed unnoticed", 180),
        (true, "is rebooting", DECIDE_BY),
    ] {
        let mut case = managed(Mode::Auto, is_multi_az);
        case.database(SHOP, A, status);
        case.expect_start_after(seconds);
    }
}

#[test]
fn silent_region_is_not_waited_for() {
    let mut case = managed(Mode::Auto, true);
    case.lose(A);
    case.expect_start_after(30);
    case.expect(14, |case| case.is_writable(SHOP, B));

    let mut case = managed(Mode::Auto, true);
    case.database(SHOP, A, "is rebooting");
    case.expect_no_run(100);
    case.lose(A);
    case.expect_moved(25);
}

#[test]
fn approvers_keep_half_of_the_time() {
    let mut case = managed(Mode::Approve, true);
    case.database(SHOP, A, "is rebooting");
    let is_asked = |case: &Case| case.notices().iter().any(|notice| notice.kind == NoticeKind::ApprovalAsked);
    assert!(!case.run_until(DECIDE_BY / 2 - 1, is_asked));
    case.expect(8, is_asked);
}

#[test]
fn configured_grace_replaces_the_reports() {
    let mut case = managed(Mode::Auto, true);
    let local = LocalFailover { grace: HumanDuration::secs(60), layer: "RDS".into() };
    case.reload(|settings| settings.scenarios[0].local_failover_first = Some(local));
    case.database(SHOP, A, "is rebooting");
    case.expect_start_after(60);
}

/// Loses the region with so much lag that the predicted loss passes the RPO during the promotion.
fn slow_promotion() -> Case {
    let mut case = managed(Mode::Auto, false);
    case.report_lag(500);
    case.run_for(2);
    case.lose(A);
    case.step("promote", "is not confirmed");
    case.expect(60, |case| case.is_writable(SHOP, B));
    case
}

#[test]
fn time_alone_does_not_stop_a_run_after_its_promotion_has_begun() {
    for has_restarted in [false, true] {
        let mut case = slow_promotion();
        case.run_for(150);
        if has_restarted {
            case.crash();
        }
        case.run_for(150);
        case.repair_calls();
        case.expect_moved(20);
        assert_eq!(case.pages("is stopped"), 0, "{}", case.trace());
    }
}

#[test]
fn old_side_that_serves_again_still_stops_the_run() {
    let mut case = slow_promotion();
    case.run_for(200);
    case.bring_back(A);
    case.step("fence", "fails");
    case.run_for(100);
    case.step("promote", "is repaired");
    case.expect(30, |case| case.pages("is stopped") == 1);
    assert_eq!(case.traffic(SHOP), A);
}

#[test]
fn fence_that_never_ends_holds_the_promotion_for_its_estimate() {
    let mut case = managed(Mode::Auto, false);
    case.break_health(A);
    case.step("fence", "is not confirmed");
    case.expect_start_after(30);
    assert_eq!(case.runs_of("failover"), 1, "no datapoint shows yet that the replica is fed");
    case.expect(44, |case| case.is_writable(SHOP, B));
}

#[test]
fn fence_goes_on_after_the_promotion_has_stopped_waiting_for_it() {
    let mut case = managed(Mode::Auto, false);
    case.break_health(A);
    case.step("fence", "has no effect");
    case.step("promote", "has no effect");
    case.expect_start_after(30);
    case.run_for(35);
    case.step("fence", "is repaired");
    case.expect(20, |case| !case.is_writable(SHOP, A));
    assert!(!case.is_writable(SHOP, B), "the promotion still takes its time");
}

#[test]
fn fence_that_goes_on_ends_when_its_side_is_chosen() {
    let mut case = managed(Mode::Auto, false);
    case.break_health(A);
    case.step("fence", "has no effect");
    case.expect(120, |case| case.serves(SHOP, B));
    let is_fencing = |case: &Case| {
        case.ledger().runs.values().any(|run| run.plan.name.as_str().contains("fence-") && run.ended.is_none())
    };
    case.expect(20, is_fencing);
    case.repair_health(A);
    case.lose(B);
    case.run_for(20);
    let allow_data_loss = Some(HumanDuration::secs(3_600));
    case.command(Command::Failover { scenario: "shop@a".into(), allow_data_loss }).expect("accepted");
    case.expect(20, |case| !is_fencing(case));
    case.repair_calls();
    case.expect(60, |case| case.serves(SHOP, A));
    assert!(!case.run_until(120, |case| !case.is_writable(SHOP, A)), "{}", case.trace());
}

#[test]
fn best_effort_fence_does_not_cost_the_rto_whatever_its_timeout() {
    let mut case = managed(Mode::Auto, false);
    case.reload(|settings| {
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        steps.for_each(|step| step.timeout = HumanDuration::secs(3_600));
    });
    case.break_health(A);
    case.step("fence", "is not confirmed");
    case.expect(DECIDE_BY, |case| case.is_writable(SHOP, B));
}

#[test]
fn slow_switchover_gives_way_when_only_a_failover_meets_the_rto() {
    let mut case = managed(Mode::Auto, true);
    // By its usual estimates, the switchover would not even be tried.
    case.reload(|settings| {
        let waits = settings
            .plans
            .iter_mut()
            .flat_map(|plan| &mut plan.steps)
            .filter(|step| ["catch-up-rds", "last-write-rds"].contains(&step.name.as_str()));
        waits.for_each(|step| step.estimate = HumanDuration::secs(1));
    });
    case.break_health(A);
    case.step("fence", "is not confirmed");
    case.expect_start_after(180);
    assert_eq!(case.runs_of("switchover"), 1, "by now a datapoint shows that the replica is fed");
    case.expect(DECIDE_BY - 180 + 10, |case| case.has_notice("aborted"));
    assert!(!case.run_until(28, |case| case.runs_of("failover") == 1), "both sides are observed again first");
    assert!(case.is_writable(SHOP, A));
    case.expect_moved(60);
    assert_eq!(case.pages("only a failover can still meet the RTO"), 1, "{}", case.trace());
}

#[test]
fn traffic_moves_to_what_is_healthy_when_growth_stalls() {
    let mut case = managed(Mode::Auto, false);
    case.lose(A);
    case.step("grow", "stalls");
    case.expect_moved(55);
    assert_eq!(case.pages("less capacity than planned: stalled: no capacity"), 1, "{}", case.trace());

    let mut case = managed(Mode::Auto, false);
    case.lose(A);
    case.step("grow", "fails");
    case.expect_moved(55);
    assert_eq!(case.pages("less capacity than planned: the test makes it fail"), 1, "{}", case.trace());
}

#[test]
fn growth_that_gives_nothing_healthy_can_be_retried() {
    let mut case = Case::new(Setup { database: "rds", standby: Standby::PilotLight, ..Setup::default() });
    case.lose(A);
    case.step("grow", "fails");
    case.run_for(120);
    assert_eq!((case.traffic(SHOP), case.pages("less capacity")), (A, 0));
    case.repair_calls();
    case.command(Command::StepRetry { run: None, all: false, step: "grow-autoscaling".into() }).expect("retried");
    case.expect_moved(20);
}

#[test]
fn lag_behind_the_former_primary_does_not_justify_a_failover_to_a_third_region() {
    let setup = Setup { database: "rds", regions: 3, ..Setup::default() };
    let mut case = Case::new(setup);
    case.step("rejoin", "hangs");
    case.lose(A);
    case.expect(120, |case| case.serves(SHOP, B));
    case.reload(|settings| settings.cool_down = HumanDuration::ZERO);
    case.run_for(10);
    case.lose(B);
    case.expect(120, |case| case.pages("since the last move") > 0);
    assert!(!case.is_writable(SHOP, C), "{}", case.trace());
}

/// Loses the region and its API, with a predicted loss that begins at `lag` and grows with the clock.
fn silent_region(mode: Mode, lag: u64) -> Case {
    let mut case = managed(mode, false);
    case.report_lag(lag);
    case.run_for(2);
    case.lose(A);
    case
}

#[test]
fn approval_just_before_the_deadline_is_within_the_rpo() {
    let mut case = silent_region(Mode::Approve, 400);
    case.expect(60, |case| case.pages("Answer by") == 1);
    let deadline = case.deadline();
    assert!(deadline.since(case.status().at) > Duration::from_secs(90), "{}", case.trace());
    case.run_until_time(deadline.minus(Duration::from_secs(1)));
    case.approve();
    case.expect_moved(90);
}

#[test]
fn printed_command_works_ten_minutes_later() {
    // The loss is above the RPO at once, or passes it after the request has expired.
    for (mode, lag, page) in [(Mode::Auto, 700, "above the RPO"), (Mode::Approve, 400, "has run out")] {
        let mut case = silent_region(mode, lag);
        case.expect(300, |case| case.pages(page) == 1);
        let newest = case.notices().iter().rfind(|notice| notice.subject.contains(page)).expect("the page");
        let command = case.commands_in(&newest.subject).into_iter().next().expect("a command");
        case.run_for(600);
        case.command(command).expect("accepted");
        case.expect_moved(90);
    }
}

#[test]
fn wait_for_multi_az_ends_within_the_rpo_and_is_announced_if_it_cannot() {
    // An idle PostgreSQL source reports five minutes, in a datapoint that is three minutes old.
    for (rpo, start) in [(720, Some(178..186)), (630, Some(90..110)), (530, None)] {
        let mut case = managed(Mode::Auto, true);
        case.reload(|settings| settings.scenarios.iter_mut().for_each(|own| own.rpo = Some(HumanDuration::secs(rpo))));
        case.report_lag(480);
        case.run_for(2);
        assert_eq!(case.reason() == Some(Reason::DataLoss), start.is_none(), "{}", case.trace());
        case.database(SHOP, A, "has failed unnoticed");
        case.break_health(A);
        let started = (0..200).find(|second| {
            case.report_lag(480 + second);
            case.run_for(1);
            case.runs_of("failover") > 0
        });
        assert_eq!(case.pages("it would lose more than the RPO"), usize::from(start.is_none()), "{}", case.trace());
        match start {
            Some(range) => assert!(range.contains(&started.unwrap()), "{started:?}\n{}", case.trace()),
            None => assert_eq!(started, None),
        }
    }
}

#[test]
fn switchover_does_not_hide_the_loss_of_its_region() {
    let mut case = managed(Mode::Auto, false);
    case.step("fence", "is not confirmed");
    case.command(Command::Switchover { service: Some("shop".into()), region: None, except: Vec::new(), to: None })
        .expect("accepted");
    case.expect(30, |case| !case.is_writable(SHOP, A));
    case.run_for(10);
    assert_eq!(case.ledger().open_incidents().count(), 0, "its own fence is no outage");
    case.lose(A);
    case.expect(15, |case| case.ledger().open_incidents().count() == 1);
}

#[test]
fn region_that_is_lost_after_a_denial_pages_although_its_database_is_only_unknown() {
    let mut case = managed(Mode::Approve, false);
    case.break_health(A);
    case.expect(120, |case| case.pages("failoverd approve") == 1);
    let incident = case.incident();
    case.command(Command::Deny { incident: incident.clone() }).expect("denied");
    case.run_for(30);
    case.lose(A);
    case.run_for(120);
    assert_eq!(case.pages("may have got worse: shop-rds-a cannot be observed"), 1, "{}", case.trace());
    assert_eq!((case.incident(), case.ledger().runs.values().count()), (incident, 0));
}
