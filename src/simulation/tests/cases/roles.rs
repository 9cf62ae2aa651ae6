//! Fixed sequences of events for services with several regions.

use std::assert_matches;

use super::*;

fn three_regions() -> Setup {
    Setup { regions: 3, ..Setup::default() }
}

#[test]
fn regions_are_lost_in_turn_and_roles_survive_crashes() {
    for is_cluster in [false, true] {
        let mut case = Case::new(Setup { is_cluster, ..Setup::default() });
        for (from, to) in [(A, B), (B, A), (A, B)] {
            case.fail_over(from, to);
            assert_eq!(case.reason(), Some(Reason::NoStandby));
            case.crash();
            assert_eq!(case.active(SHOP), to);
            case.run_for(5);
            case.restart(from);
            case.expect(2, |case| !case.is_writable(SHOP, from));
            case.expect_protected(to);
        }
        assert_eq!((case.missing_writes(SHOP), case.runs_of("reprotect")), (0, 3));
        // Each loss counts as an outage of the service.
        assert!(case.ledger().incidents.values().all(|incident| incident.left_by.is_none()));
        assert!(case.status().moved.is_empty());
    }
}

#[test]
fn stranded_writes_are_in_the_page_and_the_report() {
    let mut case = Case::new(Setup::default());
    case.fail_over(A, B);
    case.restart(A);
    case.expect_protected(B);
    let sentence = "Writes that only a had: 200 writes, saved to the archive";
    assert_eq!(case.pages(sentence), 1, "{}", case.trace());
    let chain = |record: &JournalRecord| ChainLink::new(record.clone(), String::new());
    let journal: Vec<ChainLink> = case.records().iter().map(chain).collect();
    let report = Report::from_links(&journal, &case.incident()).expect("a valid journal").expect("a report");
    assert!(report.summary.iter().any(|line| line.contains(sentence)), "{:?}", report.summary);
    assert!(report.timeline.iter().any(|(_, line)| line.starts_with("measured: ")), "{:?}", report.timeline);
    case.fail_over(B, A);
    let copies = case.engine().saved_copies();
    assert_matches!(&copies[..], [copy] if copy.place == "the archive" && copy.region.as_str() == "a");
}

#[test]
fn standby_that_restarts_for_a_promotion_by_hand_is_not_fenced() {
    let mut case = Case::new(Setup { mode: Mode::Approve, has_traffic_probes: false, ..Setup::default() });
    case.lose(A);
    case.run_for(10);
    case.lose(B);
    case.run_for(10);
    case.restart(B);
    case.database(SHOP, B, "is promoted");
    case.given("traffic of shop is set to b");
    case.run_for(10);
    case.restart(A);
    case.run_for(60);
    assert!(case.is_writable(SHOP, B), "{}", case.trace());
    assert_eq!(case.reason(), Some(Reason::RoleConflict), "{}", case.trace());
}

#[test]
fn parked_reprotect_gives_way_to_the_third_region() {
    let mut case = Case::new(three_regions());
    case.database(SHOP, A, "cannot be saved");
    case.lose(A);
    case.expect(40, |case| case.is_writable(SHOP, B));
    case.lose(C);
    case.fail_over(A, B);
    case.restart(A);
    case.expect(60, |case| case.pages("is stopped") > 0);
    case.restart(C);
    case.expect(60, |case| case.is_streaming(SHOP, C));
}

#[test]
fn writes_that_cannot_be_saved_wait_for_discard() {
    let mut case = Case::new(Setup::default());
    case.database(SHOP, A, "cannot be saved");
    case.fail_over(A, B);
    case.restart(A);
    case.run_for(60);
    assert_eq!((case.pages("reprotect shop --discard"), case.reason()), (1, Some(Reason::RunStopped)));
    assert!(!case.is_writable(SHOP, A) && !case.only_in(SHOP, A, B).is_empty());
    case.command(reprotect(true)).expect("started");
    case.expect_protected(B);
}

#[test]
fn mode_approve_fences_at_once_and_reprotects_on_command() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.lose(A);
    case.run_for(10);
    case.approve();
    case.fail_over(A, B);
    assert!(case.command(reprotect(false)).is_err_and(|refusal| refusal.message.contains("a is down")));
    case.restart(A);
    case.run_for(60);
    assert!(!case.is_writable(SHOP, A));
    assert_eq!((case.runs_of("reprotect"), case.reason()), (0, Some(Reason::NeedsReprotect)));
    case.command(reprotect(false)).expect("started");
    case.expect_protected(B);
    // A switchover covers the reprotect that follows it.
    case.command(switchover(SHOP, A)).expect("started");
    case.expect_protected(A);
}

#[test]
fn reprotect_is_retried_five_times_and_then_pages() {
    let mut case = Case::new(Setup::default());
    case.fail_over(A, B);
    case.step("rejoin", "hangs");
    case.restart(A);
    case.run_for(30);
    case.crash();
    case.run_for(300);
    assert_eq!((case.runs_of("reprotect"), case.pages("in 5 attempts")), (5, 1), "{}", case.trace());
    assert!(!case.is_writable(SHOP, A));
    case.repair_calls();
    case.command(reprotect(false)).expect("started");
    case.expect_protected(B);
}

#[test]
fn aborted_reprotect_keeps_the_fence_and_does_not_start_again() {
    let mut case = Case::new(Setup::default());
    case.step("rejoin", "hangs");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(20, |case| case.runs_of("reprotect") == 1);
    case.command(Command::Abort { run: None, all: false }).expect("aborted");
    case.run_for(60);
    assert!(case.runs_of("reprotect") == 1 && !case.is_writable(SHOP, A));
}

#[test]
fn reprotect_gives_way_to_a_failover() {
    let mut case = Case::new(Setup::default());
    case.fail_over(A, B);
    case.step("rejoin", "is not confirmed");
    case.restart(A);
    case.expect(10, |case| case.is_streaming(SHOP, A));
    case.run_for(2);
    case.fail_over(B, A);
    assert!(case.has_notice("the active region b is down"), "{}", case.trace());
}

#[test]
fn stale_region_takes_over_only_on_an_operators_word() {
    for is_wiped in [false, true] {
        let mut case = Case::new(Setup { database: "redis", ..Setup::default() });
        case.fail_over(A, B);
        case.run_for(1);
        case.lose(B);
        case.restart(A);
        if is_wiped {
            case.database(SHOP, A, "is recreated empty");
        }
        case.run_for(60);
        assert_eq!(
            (case.active(SHOP), case.runs_of("reprotect"), case.pages("--allow-data-loss")),
            (B, 0, 1),
            "{}",
            case.trace()
        );
        assert!(!case.is_writable(SHOP, A));
        let allow_data_loss = Some(HumanDuration::secs(3_600));
        case.command(Command::Failover { scenario: "shop-b-to-a".into(), allow_data_loss }).expect("started");
        if is_wiped {
            // Traffic moves to an empty database only after a second confirmation.
            case.expect(10, |case| case.reason() == Some(Reason::RunStopped));
            case.command(Command::StepApprove { run: None, step: "promote-redis".into() }).expect("approved");
        }
        case.fail_over(B, A);
    }
}

#[test]
fn abandoned_failover_is_not_adopted() {
    let mut case = Case::new(Setup { has_traffic_probes: false, ..Setup::default() });
    case.step("grow", "hangs");
    case.lose(A);
    case.expect(20, |case| case.is_writable(SHOP, B));
    // The old primary takes more writes than the RPO allows before its fence works.
    case.step("fence", "fails");
    case.restart(A);
    case.run_for(8);
    case.step("grow", "is repaired");
    case.expect(15, |case| case.pages("Stay (`failoverd abort") == 1);
    case.repair_calls();
    case.command(Command::Abort { run: None, all: false }).expect("given up");
    // It would otherwise count as promoted on purpose, and be left writable.
    case.expect(10, |case| !case.is_writable(SHOP, B));
    assert_eq!(case.active(SHOP), A);
}

#[test]
fn standby_that_returns_empty_is_rebuilt() {
    let mut case = Case::new(Setup { database: "redis", ..Setup::default() });
    case.database(SHOP, B, "is recreated empty");
    case.run_for(2);
    case.expect_protected(A);
}

#[test]
fn empty_active_region_does_not_overwrite_the_last_copy() {
    let mut case = Case::new(Setup { database: "redis", ..Setup::default() });
    case.fail_over(A, B);
    // No client writes to it after its restart.
    case.database(SHOP, B, "is recreated empty");
    case.given("traffic of shop is set to a");
    case.reload(|settings| settings.services[SHOP].placement.as_mut().expect("regions").traffic_probes.clear());
    case.database(SHOP, A, "is made read-only");
    case.bring_back(A);
    case.run_for(60);
    assert_eq!(case.runs_of("reprotect"), 0);
    assert!(case.command(reprotect(false)).is_err_and(|refusal| refusal.message.contains("is empty")));
}

#[test]
fn region_that_restarts_during_its_reprotect_is_fenced_again() {
    let mut case = Case::new(Setup::default());
    case.fail_over(A, B);
    case.step("rejoin", "hangs");
    case.restart(A);
    case.expect(10, |case| case.runs_of("reprotect") == 1);
    case.run_for(2);
    case.lose(A);
    case.run_for(2);
    case.restart(A);
    case.expect(3, |case| !case.is_writable(SHOP, A));
    case.repair_calls();
    case.expect_protected(B);
}

#[test]
fn service_without_a_database_shrinks_a_region_once_it_is_back() {
    let mut case = Case::new(Setup { database: "", ..Setup::default() });
    case.fail_over(A, B);
    case.run_for(60);
    assert_eq!((case.runs_of("reprotect"), case.reason()), (0, Some(Reason::NoStandby)));
    case.restart(A);
    case.expect(10, |case| case.runs_of("reprotect") == 1 && case.reason().is_none());
    case.command(switchover(SHOP, A)).expect("started");
    case.expect(10, |case| case.runs_of("reprotect") == 2 && case.reason().is_none());
    case.given("traffic of shop is set to b");
    case.expect(15, |case| case.active(SHOP) == B);
}

#[test]
fn removed_active_region_pages_and_the_first_is_watched() {
    let mut case = Case::new(three_regions());
    case.command(switchover(SHOP, C)).expect("started");
    case.expect_protected(C);
    case.reload(|settings| *settings = Settings { probes: settings.probes.clone(), ..Setup::default().settings() });
    assert_eq!((case.pages("no longer one of its regions"), case.active(SHOP)), (1, A));
}

#[test]
fn switchovers_lose_nothing_and_page_nobody() {
    let mut case = Case::new(three_regions());
    for to in [B, C, A, C] {
        case.command(switchover(SHOP, to)).expect("started");
        case.expect_protected(to);
    }
    assert!(case.has_lost_nothing());
    assert_eq!((case.pages(""), case.ledger().incidents.values().count()), (0, 0), "{}", case.trace());
    assert!(case.command(switchover(SHOP, C)).is_ok_and(|answer| answer.run.is_none()));
}

#[test]
fn switchover_undoes_itself_before_the_promotion() {
    let faults: [fn(&mut Case); 3] = [
        |case| case.step("promote", "hangs"),
        |case| case.lose(B),
        // The standby misses the last write, which is well within the RPO.
        |case| {
            case.database(SHOP, B, "stops replicating");
            let end = case.server(SHOP, A).log.end();
            case.server_mut(SHOP, B).log.truncate(end - 1);
        },
    ];
    for fault in faults {
        let mut case = Case::new(Setup::default());
        case.command(switchover(SHOP, B)).expect("started");
        case.expect(10, |case| !case.is_writable(SHOP, A));
        fault(&mut case);
        case.expect(90, |case| case.pages("aborted") == 1);
        assert!(case.is_writable(SHOP, A) && case.active(SHOP) == A, "{}", case.trace());
    }
}

#[test]
fn switchover_does_not_promote_if_the_source_dies_with_unseen_writes() {
    let mut case = Case::new(Setup::default());
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(10, |case| !case.is_writable(SHOP, A));
    case.tick();
    case.tick();
    case.lose(A);
    case.expect(150, |case| case.traffic(SHOP) == B);
    assert!(case.pages("aborted") == 1 && case.runs_of("failover") == 1, "{}", case.trace());
}

#[test]
fn commands_for_the_wrong_direction_are_refused() {
    let mut case = Case::new(Setup::default());
    let execute = |plan: &str| Command::Execute {
        plan: plan.into(),
        parameters: Arguments::new(),
        kind: RunKind::Graceful,
        allow_data_loss: None,
        incident: None,
        anyway: true,
    };
    for (command, reason) in [
        (Command::Failover { scenario: "shop-b-to-a".into(), allow_data_loss: None }, "does not run in b"),
        (execute("shop-switchover-b-to-a"), "does not run in b"),
        (execute("shop-reprotect-a-from-b"), "overwrites a region"),
        (
            Command::Reprotect { service: "shop".into(), region: Some("a".into()), discard: true },
            "is the active region",
        ),
        (switchover(SHOP, C), "has no region c"),
        (evacuate(B), "no service with `regions` runs in b"),
    ] {
        let result = case.command(command);
        assert!(result.as_ref().is_err_and(|refusal| refusal.message.contains(reason)), "{result:?}");
    }
    case.database(SHOP, B, "stops replicating");
    case.run_for(2);
    assert!(case.command(switchover(SHOP, B)).is_err_and(|refusal| refusal.message.contains("does not replicate")));
    case.given("router is silent");
    case.run_for(2);
    assert!(case.command(switchover(SHOP, B)).is_err_and(|refusal| refusal.message.contains("traffic probe")));
}

#[test]
fn switchover_needs_as_many_approvers_as_a_failover() {
    for command in [switchover(SHOP, B), evacuate(A)] {
        let mut case = Case::new(Setup { approvals: 2, ..Setup::default() });
        for _ in 0..2 {
            assert!(case.command(command.clone()).is_ok_and(|answer| answer.text.contains("failoverd switchover ")));
        }
        assert_eq!(case.runs_of("switchover"), 0);
        case.command_by("bob", command).expect("started");
        case.expect_protected(B);
    }
}

#[test]
fn region_moves_in_dependency_order_across_a_crash() {
    let mut case = Case::new(Setup { services: 2, is_cluster: true, ..Setup::default() });
    case.command(evacuate(A)).expect("accepted");
    case.tick();
    case.crash();
    case.expect(20, |case| case.traffic(1) == B);
    assert_eq!(case.runs_of("shop-switchover"), 0);
    case.expect_protected(B);

    case.step("grow", "fails");
    case.command(evacuate(B)).expect("accepted");
    case.expect(20, |case| case.pages("it waits for store, which did not move") == 1);
    assert_eq!(case.runs_of("shop-switchover"), 1);
}

#[test]
fn schedule_rotates_through_the_regions_once_per_time() {
    let mut case = Case::new(Setup { schedule: Some("1,2,4 * * * *"), ..three_regions() });
    case.expect(35, |case| case.has_notice("will be switched over to b"));
    case.expect_protected(B);
    case.crash();
    case.expect_protected(C);
    assert_eq!(case.runs_of("switchover"), 2);
    case.given("daemon is stopped for 10m");
    case.run_for(610);
    assert!(case.has_notice("was missed") && case.runs_of("switchover") == 2, "{}", case.trace());
}

#[test]
fn target_with_the_least_loss_is_chosen_and_the_others_follow() {
    for (behind, best) in [(B, C), (C, B)] {
        let mut case = Case::new(three_regions());
        case.database(SHOP, behind, "stops replicating");
        case.run_for(2);
        case.fail_over(A, best);
        assert_eq!(case.ledger().incidents.values().count(), 1);
        case.expect(20, |case| case.is_streaming(SHOP, behind) && case.reason().is_none());
        case.restart(A);
        case.expect_protected(best);
    }
}

#[test]
fn incident_passes_to_another_target_if_the_first_is_lost() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..three_regions() });
    case.lose(A);
    case.expect(15, |case| case.pages("Fail over to b?") == 1);
    case.lose(B);
    case.expect(15, |case| case.pages("Fail over to c?") == 1);
    case.approve();
    case.fail_over(A, C);
    assert_eq!(case.ledger().incidents.values().count(), 1);
}

#[test]
fn complete_move_by_hand_is_adopted() {
    let mut case = Case::new(Setup { mode: Mode::AlertOnly, ..Setup::default() });
    case.database(SHOP, B, "is promoted");
    case.database(SHOP, A, "follows shop-postgres-b");
    case.given("traffic of shop is set to b");
    case.expect(15, |case| case.pages("was moved from a to b by hand") == 1);
    case.command(Command::Mode { mode: Some(Mode::Auto) }).expect("set");
    case.expect_protected(B);
    case.fail_over(B, A);
}

#[test]
fn partial_move_by_hand_is_reported_and_left_alone() {
    let mut case = Case::new(Setup::default());
    case.database(SHOP, B, "is promoted");
    case.run_for(20);
    case.crash();
    case.run_for(20);
    assert_eq!((case.pages("the database in b accepts writes"), case.reason()), (1, Some(Reason::RoleConflict)));
    assert_eq!(case.runs_of(""), 0);
    case.command(reprotect(false)).expect("started");
    case.expect_protected(A);

    case.given("traffic of shop is set to b");
    case.expect(15, |case| case.pages("traffic goes to b") == 1);
    case.given("traffic of shop is set to a");
    case.expect_protected(A);
}
