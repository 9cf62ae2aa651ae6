//! An answer belongs to the outage for which it was given, and a maintenance window means hands off, not silence.

use super::*;

/// Returns a service whose application fails beside a working database.
fn broken_application(mode: Mode) -> Case {
    let mut case = Case::new(Setup { mode, ..Setup::default() });
    case.break_health(A);
    case
}

#[test]
fn denial_lapses_when_another_part_fails_even_while_the_daemon_is_away() {
    for is_restarted in [false, true] {
        let mut case = broken_application(Mode::Approve);
        case.expect(20, |case| case.pages("failoverd approve") == 1);
        case.deny();
        let denied = case.incident();
        case.run_for(1_000);
        assert_eq!((case.reason(), case.incident()), (Some(Reason::Vetoed), denied.clone()));
        case.lose(A);
        if is_restarted {
            case.crash();
        }
        case.expect(30, |case| case.incident() != denied && case.pages("Answer by") + case.pages("lag unknown") == 2);
        let incident = &case.ledger().incidents[&case.incident()];
        assert!(case.status().at.since(incident.outage_start) < Duration::from_secs(30), "it has the whole RTO");
        case.obey_page();
        case.expect(20, |case| case.serves(SHOP, B));
    }
}

#[test]
fn denial_outlasts_a_restart() {
    let mut case = broken_application(Mode::Approve);
    case.expect(20, |case| case.pages("failoverd approve") == 1);
    case.deny();
    case.run_for(5);
    let (denied, pages) = (case.incident(), case.pages(""));
    case.crash();
    case.run_for(60);
    assert_eq!((case.incident(), case.pages("")), (denied, pages), "{}", case.trace());
}

#[test]
fn abort_lapses_when_the_region_is_lost() {
    let mut case = broken_application(Mode::Auto);
    case.step("grow", "is not confirmed");
    case.expect(20, |case| case.ledger().active_runs().any(|run| run.has_changes()));
    case.command(Command::Abort { run: None, all: false }).expect("aborted");
    case.repair_calls();
    case.run_for(60);
    assert!(case.is_writable(SHOP, A) && !case.is_writable(SHOP, B), "{}", case.trace());
    case.lose(A);
    case.expect(30, |case| case.serves(SHOP, B));
}

#[test]
fn outage_that_gets_worse_pages_once_more_under_a_new_alert() {
    for is_blocked in [false, true] {
        let mut case = broken_application(Mode::Approve);
        if is_blocked {
            case.break_health(B);
        }
        case.run_for(30);
        let pages = case.pages("");
        case.lose(A);
        case.run_for(60);
        assert_eq!(
            (case.pages("has got worse: shop-postgres-a down"), case.pages("")),
            (1, pages + 1),
            "{}",
            case.trace()
        );
        let alerts: Vec<_> = case.notices().iter().map(|notice| notice.alert().key).collect();
        assert_eq!(alerts.iter().filter(|key| key.subject.contains("worse")).count(), 1);
        case.obey_page();
        case.expect(20, |case| case.is_writable(SHOP, B));
    }
}

#[test]
fn region_that_is_lost_at_once_does_not_get_worse() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.lose(A);
    case.run_for(60);
    assert_eq!(case.pages("worse"), 0, "{}", case.trace());
}

/// Loses the region of `store`, and of `shop`, which waits for it. Each plan takes 100 s.
fn two_waves(on_no_answer: OnNoAnswer) -> Case {
    let mut case = Case::new(Setup { services: 2, mode: Mode::Approve, ..Setup::default() });
    case.reload(|settings| {
        settings.scenarios.iter_mut().for_each(|scenario| scenario.on_no_answer = on_no_answer);
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        steps.for_each(|step| step.estimate = HumanDuration::secs(25));
    });
    case.lose(A);
    case.expect(20, |case| case.pages("failoverd approve") == 1);
    case
}

#[test]
fn deadline_leaves_time_for_the_services_that_wait() {
    let mut case = two_waves(OnNoAnswer::Failover);
    let began = case.ledger().open_incidents().map(|incident| incident.outage_start).min().expect("an incident");
    let deadline = case.deadline();
    assert_eq!(deadline.since(began).as_secs(), 900 - 2 * 120, "{}", case.trace());
    assert!(
        case.status().scenarios.iter().all(|view| view.decide_by.is_some_and(|at| at.0.abs_diff(deadline.0) < 1_000))
    );
    case.run_until_time(deadline.minus(Duration::from_secs(2)));
    assert_eq!(case.runs_of("failover"), 0);
    case.expect(30, |case| case.serves(STORE, B) && case.serves(SHOP, B));
}

#[test]
fn rto_that_no_answer_could_meet_does_not_shorten_the_deadline() {
    let mut case = two_waves(OnNoAnswer::Failover);
    case.reload(|settings| {
        let shop = settings.scenarios.iter_mut().filter(|scenario| scenario.service.as_str() == "shop");
        shop.for_each(|scenario| scenario.rto = HumanDuration::secs(200));
    });
    case.run_for(600);
    assert_eq!(case.runs_of("failover"), 0, "{}", case.trace());
}

fn open_window(case: &mut Case) {
    case.command(start_maintenance(SHOP, 3_600)).expect("opened");
}

#[test]
fn window_pages_for_two_primaries_only_if_clients_write_to_both() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.expect(30, |case| case.serves(SHOP, B));
    case.run_for(10);
    open_window(&mut case);
    let pages = case.pages("");
    case.restart(A);
    case.run_for(40);
    assert_eq!(case.pages(""), pages, "{}", case.trace());
    assert!(!case.has_notice("it is being fenced"), "{}", case.trace());
    case.database(SHOP, A, "takes test writes");
    case.run_for(20);
    assert_eq!(case.pages("A maintenance window is open, so neither is fenced"), 1, "{}", case.trace());
    assert!(case.is_writable(SHOP, A), "hands off");
    case.obey_page();
    case.expect(10, |case| !case.is_writable(SHOP, A));
}

#[test]
fn hold_of_a_restarted_primary_ends_in_a_window() {
    let mut case = Case::new(Setup { has_agents: true, ..Setup::default() });
    // The agent cannot ask its peer.
    case.given("link between a and b is down");
    open_window(&mut case);
    case.restart_held(A);
    case.expect(10, |case| case.serves(SHOP, A));
    assert_eq!(case.pages(""), 0, "{}", case.trace());
}

#[test]
fn hold_that_cannot_be_ended_pages_in_a_window() {
    let mut case = Case::new(Setup { has_agents: true, ..Setup::default() });
    // The agent cannot ask its peer.
    case.given("link between a and b is down");
    open_window(&mut case);
    case.step("promote", "fails");
    case.restart_held(A);
    case.expect(60, |case| case.pages("is fenced and accepts no writes") > 0);
}

#[test]
fn primary_that_was_read_only_before_its_restart_stays_so_in_a_window_and_pages() {
    let mut case = Case::new(Setup { database: "mysql", ..Setup::default() });
    open_window(&mut case);
    case.database(SHOP, A, "is made read-only");
    case.run_for(2);
    case.restart_held(A);
    case.run_for(60);
    assert_eq!((case.runs_of(""), case.pages("is fenced and accepts no writes")), (0, 1), "{}", case.trace());
}

#[test]
fn record_that_is_set_to_a_lost_region_is_set_right_although_the_health_check_fails() {
    let mut case = Case::new(Setup::default());
    case.lose(B);
    case.run_for(30);
    case.break_health(A);
    case.run_for(120);
    let pages = case.pages("");
    case.given("traffic of shop is set to b");
    case.expect(60, |case| case.traffic(SHOP) == A);
    assert!(case.pages("") > pages, "{}", case.trace());
}

#[test]
fn page_about_an_aborted_failover_offers_its_region_again() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.step("fence", "is not confirmed");
    case.expect(20, |case| case.ledger().active_runs().next().is_some());
    case.command(Command::Abort { run: None, all: false }).expect("aborted");
    case.repair_calls();
    case.expect(60, |case| case.pages("aborted") == 1 && case.pages("To run in b") == 1);
    case.obey_page();
    case.expect(30, |case| case.serves(SHOP, B));
}

#[test]
fn advice_to_accept_a_loss_is_replaced_when_the_database_returns_before_its_application() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.database(SHOP, B, "stops replicating");
    case.run_for(60);
    case.lose(A);
    case.break_health(A);
    case.expect(30, |case| case.pages("--allow-data-loss") == 1);
    case.bring_back(A);
    case.expect(5, |case| case.pages("To lose nothing, first make b a standby") == 1);
    let pages = case.pages("");
    case.run_for(10);
    assert_eq!(case.pages(""), pages, "{}", case.trace());
}

#[test]
fn late_approval_is_asked_for_again_when_its_switchover_is_given_up() {
    let mut case = broken_application(Mode::Approve);
    case.expect(20, |case| case.pages("failoverd approve") == 1);
    case.run_until_time(case.deadline());
    case.expect(10, |case| case.pages("for an approval has run out") == 1);
    case.step("grow", "is not confirmed");
    case.step("fence", "hangs");
    case.obey_page();
    case.lose(A);
    case.expect(60, |case| case.pages("is lost too") == 1);
    case.repair_calls();
    case.expect(30, |case| case.pages("for an approval has run out") == 2);
    case.obey_page();
    case.expect(30, |case| case.serves(SHOP, B));
}

#[test]
fn outage_and_question_are_settled_by_the_recovery_and_not_before() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.lose(A);
    case.expect(30, |case| case.pages("failoverd approve") == 1);
    let keys = |id: &str| [AlertCause::Incident, AlertCause::Question].map(|cause| AlertKey::new(cause, id));
    let (own, unknown) = (keys(case.incident().as_str()), keys("INC-19990101-001"));
    let settled = |case: &Case| {
        let now = Now { wall: case.status().at, mono: MonoTime::ZERO };
        case.engine().settled_alerts(now, own.iter().chain(&unknown).cloned().collect())
    };
    assert!(settled(&case).is_empty());
    case.obey_page();
    case.expect(30, |case| settled(case) == own.iter().cloned().collect());
    assert!(case.serves(SHOP, B));
}

#[test]
fn deadline_that_is_shown_leaves_time_for_the_ttl() {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.lose(A);
    case.expect(30, |case| case.pages("failoverd approve") == 1);
    let shown = case.status().requests[0].until.expect("a deadline");
    assert_eq!(case.deadline().since(shown), Duration::from_secs(1), "the link works until `on_no_answer` applies");
    let request = case.notices().iter().find(|notice| notice.subject.contains("failoverd approve"));
    let body = request.expect("a request").body.clone();
    assert!(
        body.contains("decision: waiting for approval\n") && !body.contains("approval until"),
        "one deadline: {body}"
    );
}

#[test]
fn timeline_of_a_notice_has_the_titles_of_the_steps() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.expect(30, |case| case.serves(SHOP, B));
    case.run_for(10);
    let bodies: String = case.notices().iter().map(|notice| notice.body.as_str()).collect();
    assert!(bodies.contains("promote PostgreSQL in b: done") && bodies.contains("has started (automatic)"), "{bodies}");
    assert!(!bodies.contains("step promote-") && !bodies.contains("attempt 1"), "{bodies}");
}
