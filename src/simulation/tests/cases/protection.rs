//! The word "protected".

use super::*;
use crate::simulation::rules::Finding;

fn try_protection(case: &mut Case) -> Option<Finding> {
    case.given("protection is tried");
    case.run_for(1);
    case.violation().cloned()
}

#[test]
fn referee_finds_a_failover_that_would_be_too_slow() {
    let mut case = Case::new(Setup::default());
    assert_eq!((case.reason(), try_protection(&mut case)), (None, None));
    case.given("every step takes 20m");
    assert_eq!(try_protection(&mut case).map(|finding| finding.breach), Some(Breach::ProtectedButNotBack));
}

#[test]
fn daemon_protects_only_from_outside_the_active_region() {
    for (domain, is_protected) in [("a", false), ("b", true)] {
        let mut case = Case::new(Setup::default());
        case.reload(|settings| settings.domain = domain.into());
        assert_eq!((case.reason().is_none(), try_protection(&mut case)), (is_protected, None));
    }
}

#[test]
fn outage_is_not_blamed_on_the_standby() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    // The RPO must be longer than the detection.
    case.reload(|settings| settings.scenarios.iter_mut().for_each(|own| own.rpo = Some(HumanDuration::secs(5))));
    case.lose(A);
    // The standby reports its broken stream before the first attempt on the primary has timed out.
    case.run_for(2);
    assert!(!case.run_until(20, |case| case.reason().is_some()), "{}", case.trace());
}

#[test]
fn service_is_no_better_protected_than_its_dependency() {
    let mut case = Case::new(Setup { services: 2, ..Setup::default() });
    case.database(STORE, B, "stops replicating");
    case.run_for(10);
    assert!(case.status().protection[SHOP].to_string().contains("would wait for store"), "{}", case.trace());
}

#[test]
fn running_reprotect_is_announced_as_unprotected() {
    let mut case = Case::new(Setup::default());
    case.fail_over(A, B);
    case.step("rejoin", "hangs");
    case.bring_back(A);
    case.expect(30, |case| case.runs_of("reprotect") == 1);
    let (protection, mut announcer) = (case.status().protection, kernel::report::protection::Announcer::default());
    assert_eq!(protection[SHOP].reason(), Some(Reason::NoStandby));
    let times = [0, 11].map(|seconds| Now { mono: MonoTime(seconds * 1_000_000_000), wall: WallTime(0) });
    let notices = times.map(|now| announcer.update(now, &protection, Importance::Info)).concat();
    assert_eq!(notices[0].subject, "shop is unprotected: a is being made a standby of b");
}

#[test]
fn standby_is_kept_when_a_restored_primary_has_overtaken_it_unseen() {
    let mut case = Case::new(Setup::default());
    case.run_for(60);
    case.given("daemon is isolated");
    case.run_for(10);
    case.restore_disk(SHOP, A);
    case.run_for(800);
    case.given("daemon is connected");
    case.expect_no_run(300);
    assert!(case.reason().is_some(), "{}", case.trace());
}

#[test]
fn service_that_would_not_notice_the_loss_of_its_region_is_unprotected() {
    use kernel::model::Condition;

    let mut case = Case::new(Setup { database: "rds", ..Setup::default() });
    let layout = &case.history.player.model.layout;
    let reason = |case: &Case| case.engine().status_in(layout, case.history.player.now()).protection[SHOP].reason();
    assert_eq!(reason(&case), None);
    case.reload(|settings| {
        for scenario in &mut settings.scenarios {
            let Condition::Any(parts) = &scenario.when else { continue };
            scenario.when = Condition::All(parts.clone());
        }
    });
    assert_eq!(reason(&case), Some(Reason::Blind));
}

#[test]
fn standby_that_would_fail_clients_comes_last_and_is_no_obstacle() {
    for (unlike, target) in [(&[][..], B), (&[B], C), (&[B, C], B)] {
        let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
        case.report_unlike(unlike);
        case.fail_over(A, target);
    }
    let mut case = Case::new(Setup { regions: 3, ..Setup::default() });
    case.report_unlike(&[B]);
    case.lose(C);
    case.run_for(30);
    case.fail_over(A, B);
}

#[test]
fn cool_down_takes_no_protection_in_a_mode_that_asks_anyway() {
    for (mode, reason) in [(Mode::Auto, Some(Reason::CoolDown)), (Mode::Approve, None)] {
        let mut case = Case::new(Setup::default());
        case.lose(A);
        case.run_for(20);
        case.restart(A);
        case.expect_protected(B);
        case.reload(|settings| (settings.mode, settings.cool_down) = (mode, HumanDuration::secs(3_600)));
        case.run_for(5);
        assert_eq!(case.reason(), reason, "{}", case.trace());
    }
}
