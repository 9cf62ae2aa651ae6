//! The pages about an outage that goes on. The RTO of these services is 15 minutes.

use kernel::engine::summaries::Summaries;
use kernel::model::{AlertKey, Importance, Mode, MonoTime, Notice, Now, OnError, WallTime};

use super::*;

const RTO: u64 = 900;

/// Returns the alerts of the pages that have this text.
fn alerts(case: &Case, text: &str) -> Vec<AlertKey> {
    let pages = case.notices().iter().filter(|own| own.importance == Importance::Page && own.subject.contains(text));
    pages.map(|page| page.alert().key).collect()
}

/// Returns the subjects of the pages that the daemon would send.
fn summarized_pages(case: &Case) -> Vec<String> {
    let (mut summaries, engine) = (Summaries::default(), case.engine());
    let sent = case.notices().iter().flat_map(|notice| {
        let now = Now { mono: MonoTime::ZERO + notice.at.since(WallTime(0)), wall: notice.at };
        summaries.filter(engine.settings(), engine.ledger(), now, Notice::clone(notice))
    });
    sent.filter(|own| own.importance == Importance::Page).map(|own| own.subject).collect()
}

/// Returns a case whose steps do not time out before they are late, and whose services do not wait for each other.
pub(super) fn patient_case(setup: Setup) -> Case {
    let mut case = Case::new(setup);
    case.reload(|settings| {
        settings.services.iter_mut().for_each(|service| service.after.clear());
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        let needed = steps.filter(|step| !["fence-postgres", "stop-autoscaling"].contains(&step.name.as_str()));
        needed.for_each(|step| step.timeout = HumanDuration::secs(RTO));
    });
    case
}

fn is_open(case: &Case, key: &AlertKey) -> bool {
    case.engine().open_alerts(case.history.player.now()).contains(key)
}

#[test]
fn each_reminder_has_an_alert_that_ends_with_the_next_or_with_the_outage() {
    let mut case = Case::new(Setup { mode: Mode::AlertOnly, ..Setup::default() });
    case.break_health(A);
    case.expect(2 * RTO + 60, |case| case.pages("shop is still down in a") == 2);
    let [first, second] = &alerts(&case, "is still down")[..] else { panic!("{}", case.trace()) };
    assert!(first != second && !is_open(&case, first) && is_open(&case, second));
    case.repair_health(A);
    case.expect(30, |case| !is_open(case, second));
}

#[test]
fn restarts_do_not_put_off_a_reminder() {
    let mut case = Case::new(Setup { mode: Mode::AlertOnly, ..Setup::default() });
    case.lose(A);
    for _ in 0..3 {
        case.run_for(RTO / 3 - 20);
        case.given("daemon restarts");
    }
    assert_eq!(case.pages("is still down"), 0, "{}", case.trace());
    case.expect(90, |case| case.pages("is still down") == 1);
}

#[test]
fn a_conflict_that_keeps_customers_down_is_paged_again_under_a_new_key() {
    let mut case = Case::new(Setup { mode: Mode::AlertOnly, ..Setup::default() });
    case.given("traffic of shop is set to b");
    case.expect(RTO + 60, |case| case.pages("shop is down in b: traffic goes to b") == 2);
    let keys = alerts(&case, "traffic goes to b, but");
    assert!(keys[0] != keys[1] && keys.iter().all(|key| is_open(&case, key)), "{keys:?}");
}

#[test]
fn conflicts_share_a_reminder_that_restarts_do_not_put_off() {
    let mut case = Case::new(Setup { services: 2, mode: Mode::AlertOnly, ..Setup::default() });
    case.given("traffic of shop is set to b");
    case.given("traffic of store is set to b");
    for _ in 0..3 {
        case.run_for(RTO / 3 - 20);
        case.given("daemon restarts");
    }
    case.run_for(120);
    let reminders = summarized_pages(&case).into_iter().filter(|page| page.contains("Other services may be down"));
    assert_eq!((case.pages("is down in b: traffic goes to b"), reminders.count()), (4, 1), "{}", case.trace());
}

#[test]
fn a_database_that_cannot_write_is_paged_again() {
    let mut case = Case::new(Setup { mode: Mode::AlertOnly, database: "redis", ..Setup::default() });
    case.database(SHOP, A, "has a full disk");
    case.expect(RTO + 60, |case| case.pages("cannot write") + case.pages("is still down") == 2);
}

#[test]
fn a_region_has_one_reminder_that_names_all_and_mutes_no_news() {
    let mut case = Case::new(Setup { services: 2, mode: Mode::AlertOnly, ..Setup::default() });
    case.break_health(A);
    case.expect(RTO + 60, |case| case.pages("is still down") == 2);
    case.lose(A);
    case.expect(20, |case| case.pages("has got worse") > 0);
    let pages = summarized_pages(&case);
    let count = |text| pages.iter().filter(|page| page.contains(text)).count();
    assert_eq!([count("is still down"), count("Also down: shop"), count("has got worse")], [1, 1, 1], "{pages:#?}");
}

#[test]
fn each_step_that_keeps_failing_pages_and_says_what_is_down() {
    let mut case = Case::new(Setup::default());
    case.given("step promote-postgres hangs");
    case.given("step route-route53 hangs");
    case.lose(A);
    case.expect(120, |case| case.pages("shop is down in a: run") == 1);
    case.given("step promote-postgres works");
    case.expect(180, |case| case.pages("shop is down in a: run") > 1 && case.pages("point Route 53 at b") > 0);
}

#[test]
fn a_health_check_that_keeps_failing_pages_long_before_the_rto_is_at_risk() {
    let mut case = patient_case(Setup { standby: Standby::Cold, ..Setup::default() });
    case.break_health(B);
    case.lose(A);
    case.expect(30, |case| case.is_writable(SHOP, B));
    case.run_for(55);
    assert_eq!(case.pages("makes no progress"), 0, "{}", case.trace());
    case.expect(90, |case| case.pages("makes no progress: step \"check the health in b\"") == 1);
}

#[test]
fn runs_that_are_late_at_the_same_step_share_a_page() {
    let mut case = patient_case(Setup { services: 2, ..Setup::default() });
    case.given("step promote-postgres hangs");
    case.lose(A);
    case.expect(120, |case| case.pages("makes no progress") == 2);
    let late: Vec<_> = summarized_pages(&case).into_iter().filter(|page| page.contains("makes no progress")).collect();
    assert!(matches!(&late[..], [only] if only.contains("Other services may be late")), "{late:#?}");
}

/// Two runs are late at one step. `deal_with_first` is what people do about the one that has paged.
fn assert_second_run_pages_after(deal_with_first: impl FnOnce(&mut Case)) {
    let mut case = patient_case(Setup { services: 2, ..Setup::default() });
    let (mut summaries, mut filtered) = (Summaries::default(), 0);
    let mut late_pages_in = |case: &mut Case, seconds| {
        let mut sent = Vec::new();
        for _ in 0..seconds {
            case.run_for(1);
            let (engine, now) = (case.engine(), case.history.player.now());
            for notice in &case.notices()[filtered..] {
                sent.extend(summaries.filter(engine.settings(), engine.ledger(), now, Notice::clone(notice)));
            }
            filtered = case.notices().len();
            sent.extend(summaries.take_due(engine.settings(), engine.ledger(), now));
        }
        sent.retain(|own| own.importance == Importance::Page && own.subject.contains("makes no progress"));
        Vec::from_iter(sent.into_iter().map(|own| own.subject))
    };
    case.given("step route-route53 hangs");
    case.lose(A);
    let late = late_pages_in(&mut case, 120);
    assert!(matches!(&late[..], [only] if only.contains("shop is down")), "{late:#?}");

    deal_with_first(&mut case);
    let late = late_pages_in(&mut case, 240);
    let is_owed = |page: &String| page.contains("store is down") && page.contains("has still not succeeded");
    assert!(matches!(&late[..], [only] if is_owed(only)), "{late:#?}");
}

#[test]
fn a_run_that_is_still_late_gets_its_page_once_the_first_has_got_on() {
    assert_second_run_pages_after(|case| case.given("step route-route53 of shop-failover-a-to-b works"));
}

#[test]
fn a_paused_run_does_not_stand_for_others() {
    assert_second_run_pages_after(|case| {
        let run = case.ledger().active_run_of(&SERVICES[SHOP].into()).expect("a run").id.clone();
        case.command(Command::PauseRun { run }).expect("paused");
    });
}

#[test]
fn a_change_that_never_shows_pages_long_before_the_rto_is_at_risk() {
    let mut case = patient_case(Setup::default());
    case.given("step promote-postgres takes 1h");
    case.lose(A);
    case.expect(120, |case| case.pages("makes no progress: step \"promote") == 1);
}

#[test]
fn an_optional_step_that_keeps_the_clients_waiting_pages() {
    let mut case = Case::new(Setup { standby: Standby::Cold, ..Setup::default() });
    case.reload(|settings| {
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        let checks = steps.filter(|step| step.name.as_str() == "healthy");
        checks.for_each(|step| (step.on_error, step.timeout) = (OnError::Continue, HumanDuration::secs(RTO)));
    });
    case.break_health(B);
    case.lose(A);
    case.expect(180, |case| case.pages("makes no progress") == 1);
}

#[test]
fn a_health_check_that_cannot_tell_pages_too() {
    let mut case = patient_case(Setup { standby: Standby::Cold, ..Setup::default() });
    case.given("shop-health-b is unknown");
    case.lose(A);
    case.expect(180, |case| case.pages("makes no progress: step \"check the health in b\"") == 1);
}

#[test]
fn an_offer_to_stay_says_that_the_application_had_failed_there() {
    let mut case =
        patient_case(Setup { standby: Standby::Cold, mode: Mode::Approve, database: "", ..Setup::default() });
    case.given("step grow-autoscaling hangs");
    case.break_health(A);
    case.expect(30, |case| case.pages("Fail over to b?") > 0);
    case.approve();
    case.expect(180, |case| case.pages("To stay in a although its application had failed") > 0);
}

#[test]
fn a_switchover_that_is_paused_by_itself_after_its_fence_pages() {
    let mut case = patient_case(Setup::default());
    case.given("step promote-postgres hangs");
    let run = case.command(switchover(SHOP, B)).expect("started").run.expect("a run");
    case.expect(10, |case| !case.is_writable(SHOP, A));
    case.command(Command::PauseRun { run }).expect("paused");
    case.expect(180, |case| case.pages("To continue it: `failoverd resume --run") == 1);
}
