//! Mode `alert-only` decides as `auto` does, and only its last gate refuses.

use super::*;

fn watching(setup: Setup) -> Case {
    let mut case = Case::new(setup);
    case.command(Command::Mode { mode: Some(Mode::AlertOnly) }).expect("set");
    case.expect(5, |case| case.reason() == Some(Reason::AlertOnly));
    case
}

#[test]
fn mode_hides_no_other_obstacle() {
    let mut case = watching(Setup::default());
    case.given("router is silent");
    case.expect(60, |case| case.reason() == Some(Reason::PlanNotReady));
}

#[test]
fn scorecard_names_the_switchover_that_auto_would_make() {
    let mut case = watching(Setup::default());
    case.break_health(A);
    case.expect(30, |case| case.pages("shop is down in a: alert-only, it would act now") == 1);
    let row = kernel::report::scorecard::scorecard(case.engine().ledger(), &Default::default()).rows.remove(0);
    assert_eq!((row.plan, row.loss), (Some("shop-switchover-a-to-b".into()), Some(HumanDuration::ZERO)));
}

#[test]
fn page_about_a_restart_has_a_remedy_that_needs_no_daemon() {
    let mut case = watching(Setup { database: "mysql", has_agents: false, ..Setup::default() });
    case.database(SHOP, A, "restarts");
    case.expect(60, |case| case.pages("`SET GLOBAL read_only = 0`") == 1);
    assert_eq!(case.pages("need `failoverd mode approve` first"), 1);

    let advises_mode =
        |case: &Case| case.status().placements[0].conflict.as_ref().map(|text| text.contains("alert-only"));
    assert_eq!(advises_mode(&case), Some(true));
    case.command(Command::Mode { mode: Some(Mode::Approve) }).expect("set");
    assert_eq!(advises_mode(&case), Some(false), "the views do not repeat advice that is out of date");
}
