//! The runs on a declared backup take turns, follow the service, and hold no move.

use super::*;

#[test]
fn tests_that_are_due_together_all_run_in_the_active_region() {
    let mut case = Case::new(Setup { services: 2, has_backup: true, ..Setup::default() });
    // A model has no schedules.
    let schedule = Schedule::parse("*/10 * * * * UTC").ok();
    case.reload(|settings| settings.drills.all.iter_mut().for_each(|drill| drill.schedule = schedule.clone()));
    case.expect(700, |case| case.runs_of("shop-backup-test-a") == 1 && case.runs_of("store-backup-test-a") == 1);
    case.expect(60, Case::is_protected);
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(700, |case| case.runs_of("shop-backup-test-b") == 1);
    assert_eq!(case.runs_of("shop-backup-test-a"), 1);
    assert!(case.ledger().missed_drills.is_empty());
}

#[test]
fn restore_that_waits_for_its_answer_gives_way_to_a_failover() {
    let mut case = Case::new(Setup { has_backup: true, ..Setup::default() });
    case.expect(60, Case::is_protected);
    let mut restore = execute("shop-backup-rows-a");
    if let Command::Execute { parameters, .. } = &mut restore {
        parameters.insert("time".into(), "2020-01-01T00:00:00Z".into());
        parameters.insert("tables".into(), "orders".into());
    }
    case.command(restore.clone()).expect("started");
    case.expect(60, |case| case.has_notice("Bring back"));
    case.lose(A);
    case.expect(120, |case| case.serves(SHOP, B) && case.has_notice("the placement of shop has changed"));
    assert!(case.command(restore).is_err(), "rows would go to the former primary");
}
