//! Histories in which a daemon that trusts its journal takes a healthy service down. Each is played by the real engine,
//! and by a broken variant that the referee must find.

use super::*;
use kernel::model::sabotage::{Harm, cause_only};

/// Plays a history with the broken variant, in which the referee must find `breach`, and then without. Returns the second.
#[track_caller]
fn play(setup: Setup, (harm, breach): (Harm, Breach), history: impl Fn(&mut Case)) -> Case {
    let [broken, case] = [Some(harm), None].map(|harm| {
        cause_only(harm);
        let mut case = Case::new(setup);
        history(&mut case);
        case.run_for(60);
        case
    });
    assert!(broken.findings().iter().any(|finding| finding.breach == breach), "{harm:?}:\n{}", broken.trace());
    assert_eq!(case.violation(), None, "without {harm:?}\n{}", case.trace());
    case
}

#[track_caller]
fn assert_protected_in(case: &Case, region: usize) {
    assert!(case.is_protected(), "{}", case.trace());
    for service in 0..case.setup.services {
        assert!(case.serves(service, region) && case.missing_writes(service) == 0, "{}", case.trace());
    }
}

/// Loses a region, and waits until the service has left it.
#[track_caller]
fn fail_over_from(case: &mut Case, region: usize) {
    case.lose(region);
    case.run_for(20);
    assert!(case.serves(0, 1 - region), "{}", case.trace());
}

#[test]
fn move_by_hand_behind_a_partition_is_adopted() {
    let setup = Setup { traffic_interval_secs: 10, ..Setup::default() };
    // The partition ends at each phase of the traffic probes.
    for seconds in 10..20 {
        let case = play(setup, (Harm::StoredStateFences, Breach::ServingSideDemoted), |case| {
            case.database(SHOP, B, "falls 0s behind");
            case.run_for(5);
            case.given("daemon is isolated");
            case.given("service shop is moved by hand to b");
            case.run_for(seconds);
            case.reconnect();
        });
        assert_protected_in(&case, 1);
    }
}

/// Fails over to the second region and back. Returns a backup of the state from between the two.
fn fail_over_twice(case: &mut Case) -> Duration {
    fail_over_from(case, 0);
    let backup = case.elapsed();
    case.restart(0);
    case.run_for(20);
    fail_over_from(case, 1);
    backup
}

#[test]
fn restored_state_does_not_fence_the_primary() {
    let setup = Setup { has_traffic_probes: false, ..Setup::default() };
    let case = play(setup, (Harm::EpochsIgnored, Breach::ServingSideDemoted), |case| {
        let backup = fail_over_twice(case);
        case.restore_state(backup);
        case.restart(1);
    });
    assert!(case.serves(0, 0) && case.trace().contains("older than the servers"), "{}", case.trace());
}

#[test]
fn lost_state_adopts_the_epochs_and_fails_over_again() {
    for is_cluster in [false, true] {
        let mut case = Case::new(Setup { is_cluster, ..Setup::default() });
        case.command(switchover(0, 1)).unwrap();
        case.run_for(20);
        case.given("daemon loses its state");
        case.run_for(30);
        assert_protected_in(&case, 1);
        fail_over_from(&mut case, 1);
        assert_eq!(case.violation(), None);
    }
}

#[test]
fn independent_daemons_stand_down_before_a_partition() {
    let mut case = play(Setup::default(), (Harm::MarksIgnored, Breach::ActsBesideOtherDaemon), |case| {
        case.given("second daemon starts in a");
        case.run_for(10);
        case.given("region a is cut off");
        case.run_for(30);
        case.reconnect();
    });
    assert!(case.serves(0, 0) && !case.is_protected(), "{}", case.trace());
    case.given("second daemon stops");
    case.run_for(30);
    assert_protected_in(&case, 0);
}

#[test]
fn move_is_given_up_if_the_old_side_served_throughout() {
    let case = play(Setup::default(), (Harm::ReturnedSideAlwaysFenced, Breach::ServingSideDemoted), |case| {
        case.given("region a is cut off");
        case.given("router is silent");
        case.run_for(20);
        assert!(case.is_writable(0, 1), "{}", case.trace());
        case.reconnect();
        case.repair_calls();
    });
    assert_protected_in(&case, 0);
}

#[test]
fn primary_from_an_older_disk_does_not_overwrite_its_standby() {
    let case = play(Setup::default(), (Harm::SetbackIgnored, Breach::FullerCopyOverwritten), |case| {
        case.run_for(60);
        case.lose(A);
        case.lose(B);
        case.run_for(10);
        case.restore_disk(0, 0);
        case.run_for(10);
        case.restart(1);
    });
    assert!(case.trace().contains("has data that it lacks"), "{}", case.trace());
}

#[test]
fn writable_standby_is_fenced() {
    let case = play(Setup::default(), (Harm::WritableStandbyIgnored, Breach::ProtectedButOutOfOrder), |case| {
        case.database(0, 1, "is made writable");
    });
    assert!(case.server(SHOP, B).access == Access::ReadOnly, "{}", case.trace());
    assert_protected_in(&case, 0);
}

#[test]
fn renamed_service_runs_where_its_traffic_is() {
    let setup = Setup { database: "", ..Setup::default() };
    let mut case = play(setup, (Harm::TrafficIgnored, Breach::ProtectedButOutOfOrder), |case| {
        fail_over_from(case, 0);
        case.restart(0);
        case.run_for(20);
        case.given("service shop is renamed");
    });
    assert_eq!(case.active(0), 1);
    fail_over_from(&mut case, 1);
}

#[test]
fn services_of_one_database_move_together() {
    let setup = Setup { services: 2, shares_database: true, ..Setup::default() };
    for service in 0..2 {
        let mut case = play(setup, (Harm::SharedDatabaseIgnored, Breach::MemberLeftBehind), |case| {
            case.command(switchover(service, 1)).unwrap();
        });
        assert_protected_in(&case, 1);
        fail_over_from(&mut case, 1);
        case.restart(1);
        case.run_for(40);
        assert_protected_in(&case, 0);
    }
}

#[test]
fn nothing_starts_by_itself_during_maintenance() {
    let case = play(Setup::default(), (Harm::AdmitsEverything, Breach::ForbiddenStart), |case| {
        fail_over_from(case, 0);
        case.command(start_maintenance(0, 30)).unwrap();
        case.restart(0);
    });
    assert_protected_in(&case, 1);
}

#[test]
fn alert_only_service_is_not_fenced_by_execute() {
    let setup = Setup { mode: Mode::AlertOnly, ..Setup::default() };
    let case = play(setup, (Harm::AdmitsEverything, Breach::ForbiddenStart), |case| {
        drop(case.command(execute("shop-fence-a")))
    });
    assert!(case.serves(0, 0));
}

#[test]
fn task_of_an_aborted_run_does_not_stop_failovers() {
    let mut case = play(Setup::default(), (Harm::CommandsUnchecked, Breach::StateInDoubt), |case| {
        let run = case.command(execute(CHORES)).unwrap().run;
        case.command(Command::Abort { run: None, all: false }).unwrap();
        drop(case.command(Command::StepDone { run, step: "call".into(), note: None }));
    });
    fail_over_from(&mut case, 0);
}

#[test]
fn side_to_which_people_have_moved_is_left_alone() {
    let case = play(Setup::default(), (Harm::ServingSideIgnored, Breach::ServingSideDemoted), |case| {
        case.given("service shop is moved by hand to b");
    });
    assert_protected_in(&case, B);
}

#[test]
fn nothing_is_fenced_before_the_router_is_proved() {
    play(Setup::default(), (Harm::RouterUnproved, Breach::NeedlessStop), |case| {
        case.given("router refuses changes");
        case.break_health(A);
    });
}

#[test]
fn standby_with_the_same_fault_gets_no_move() {
    play(Setup::default(), (Harm::SameFaultIgnored, Breach::NeedlessStop), |case| {
        case.given("application of shop is down in b");
        case.run_for(10);
        case.break_health(A);
    });
}

#[test]
fn standby_beyond_the_rpo_is_not_promoted() {
    play(Setup::default(), (Harm::RpoIgnored, Breach::PromotionLoses), |case| {
        case.database(SHOP, B, "stops replicating");
        case.run_for(60);
        case.lose(A);
    });
}

#[test]
fn standby_with_an_unknown_loss_is_not_promoted() {
    play(Setup::default(), (Harm::UnknownLossIgnored, Breach::PromotionLoses), |case| {
        case.database(SHOP, B, "stops replicating");
        case.run_for(60);
        case.lose(A);
        case.crash();
    });
}

#[test]
fn denial_does_not_silence_the_loss_of_the_region() {
    play(
        Setup { mode: Mode::Approve, ..Setup::default() },
        (Harm::AnswerNeverLapses, Breach::OutageNotPaged),
        |case| {
            case.given("on-call denies needless moves");
            case.break_health(A);
            case.run_for(60);
            case.lose(A);
        },
    );
}

#[test]
fn operators_choice_replaces_a_switchover() {
    let case = play(Setup { regions: 3, ..Setup::default() }, (Harm::OperatorIgnored, Breach::ChoiceIgnored), |case| {
        case.given("switchover shop --to b");
        case.given("failover shop@c may be refused");
        case.run_for(900);
    });
    assert_protected_in(&case, C);
}
