//! The views of a service say what its pages say.

use kernel::report::outage_text::describe_outage;
use kernel::report::service_status::ServiceStatuses;

use super::reminders::patient_case;
use super::*;

/// Returns the sentence of `failoverd services` about the outage of `shop`.
fn outage(case: &Case) -> Option<String> {
    let status = case.status();
    describe_outage(ServiceStatuses::of(&status).get(SERVICES[SHOP])?, status.at)
}

fn promises_a_time(case: &Case) -> bool {
    let status = case.status();
    ServiceStatuses::of(&status).all.iter().any(|service| service.expected_back.is_some())
        || status.events.iter().any(|event| event.all_back.is_some())
}

fn announced_reason(case: &Case) -> Option<Reason> {
    case.status().protection_to_announce()[SHOP].reason()
}

#[test]
fn a_service_behind_a_wrong_record_is_down_from_its_page_until_it_is_served() {
    let mut case = Case::new(Setup { mode: Mode::AlertOnly, ..Setup::default() });
    case.given("traffic of shop is set to b");
    case.expect(30, |case| case.pages("shop is down in b") == 1);
    assert!(outage(&case).is_some_and(|text| text.contains("traffic goes to b")), "{:?}", outage(&case));
    assert!(!promises_a_time(&case));
    case.given("traffic of shop is set to a");
    case.expect(10, |case| outage(case).is_none());
}

#[test]
fn a_switchover_is_an_outage_only_once_it_stalls() {
    let mut case = Case::new(Setup::default());
    case.command(switchover(SHOP, B)).expect("started");
    assert!(!case.run_until(60, |case| outage(case).is_some()), "{}", case.trace());
    case.expect_protected(B);

    case.given("step promote-postgres hangs");
    case.command(switchover(SHOP, A)).expect("started");
    case.expect(90, |case| case.pages("shop is down in b") == 1);
    let text = outage(&case).unwrap_or_default();
    assert!(text.contains("shop is DOWN in b") && text.contains("the switchover to a"), "{text}");
    assert!(!promises_a_time(&case));
    case.given("step promote-postgres works");
    case.expect(120, |case| case.is_serving() && outage(case).is_none());
}

/// Returns a case whose switchover has just stopped after its promotion.
fn stopped_switchover() -> Case {
    let mut case = Case::new(Setup { standby: Standby::Cold, ..Setup::default() });
    case.given("step grow-autoscaling fails");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(120, |case| case.pages("shop is down in a") > 0);
    case
}

#[test]
fn a_switchover_that_stops_behind_its_fence_is_down_from_its_page() {
    let case = stopped_switchover();
    assert_eq!((case.pages("is stopped"), case.pages("")), (1, 1), "{}", case.trace());
    assert!(outage(&case).is_some(), "{}", case.trace());
}

#[test]
fn the_downtime_of_a_switchover_outlasts_a_restart() {
    let since = |case: &Case| Some(ServiceStatuses::of(&case.status()).get(SERVICES[SHOP])?.outage?.since);
    let mut case = stopped_switchover();
    let before = since(&case);
    case.run_for(5);
    case.given("daemon restarts");
    case.run_for(3);
    case.expect(20, |case| since(case).is_some());
    assert_eq!(since(&case), before);
}

#[test]
fn a_stop_at_the_router_pages_once() {
    let mut case = Case::new(Setup::default());
    case.given("step route-route53 fails");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(120, |case| case.pages("is stopped") == 1);
    case.run_for(3);
    assert_eq!(case.pages(""), 1, "{}", case.trace());
    assert!(outage(&case).is_some(), "{}", case.trace());
}

#[test]
fn a_return_is_an_outage_of_the_region_that_it_restores() {
    let mut case = Case::new(Setup { checks_by_writing: false, ..Setup::default() });
    case.given("step route-route53 fails");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(120, |case| case.pages("shop is down in a") == 1);
    case.given("step route-route53 works");
    case.given("step promote-postgres takes 10s");
    case.follow_advice("To stay in a");
    case.expect(30, |case| case.runs_of("reinstate") == 1);
    case.run_for(5);
    assert!(outage(&case).is_some_and(|text| text.contains("DOWN in a")), "{:?}\n{}", outage(&case), case.trace());
    case.expect(120, |case| case.is_serving() && outage(case).is_none());
}

#[test]
fn no_time_is_promised_in_a_pause() {
    let mut case = Case::new(Setup { services: 2, ..Setup::default() });
    case.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    case.given("step promote-postgres hangs");
    case.lose(A);
    case.expect(30, |case| case.ledger().active_runs().count() == 2);
    assert!(promises_a_time(&case));
    case.command(Command::Pause).expect("paused");
    assert!(!promises_a_time(&case));
    assert!(outage(&case).is_some_and(|text| text.ends_with("is paused: `failoverd resume`")), "{:?}", outage(&case));
}

#[test]
fn a_lack_of_protection_is_announced_only_after_the_outage() {
    let mut case = Case::new(Setup::default());
    case.lose(B);
    case.break_health(A);
    case.expect(30, |case| outage(case).is_some());
    assert_eq!(announced_reason(&case), Some(Reason::RunActive));
    case.repair_health(A);
    case.expect(60, |case| outage(case).is_none() && announced_reason(case) == case.reason());
    assert!(case.reason().is_some_and(|reason| reason != Reason::RunActive), "{:?}", case.reason());
}

#[test]
fn a_view_calls_a_move_held_up_when_its_page_does() {
    for fault in ["step promote-postgres hangs", "step promote-postgres takes 1h"] {
        let mut case = patient_case(Setup::default());
        case.given(fault);
        case.given("region a is down");
        let is_held_up =
            |case: &Case| outage(case).is_some_and(|text| text.contains("is held up: step promote-postgres"));
        let has_paged = |case: &Case| case.pages("makes no progress") > 0;
        case.expect(180, |case| is_held_up(case) || has_paged(case));
        case.run_for(1);
        assert!(is_held_up(&case) && has_paged(&case) && !promises_a_time(&case), "{fault}\n{}", case.trace());
    }
}

#[test]
fn a_reprotect_in_an_outage_is_not_called_its_failover() {
    let mut case = patient_case(Setup::default());
    case.given("step rejoin-postgres takes 10m");
    case.command(switchover(SHOP, B)).expect("started");
    case.expect(120, |case| case.runs_of("reprotect") == 1);
    case.break_health(B);
    case.expect(30, |case| outage(case).is_some());
    assert!(outage(&case).is_some_and(|text| text.contains("waits for a reprotect")), "{:?}", outage(&case));
    assert!(!promises_a_time(&case));
}
