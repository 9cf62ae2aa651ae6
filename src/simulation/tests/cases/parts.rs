//! The parts of a service, in the cases that a test file cannot state. The others are in right.toml.

use std::assert_matches;

use super::*;

#[test]
fn health_check_of_a_cold_standby_is_a_failure_only_if_its_region_is_lost() {
    let mut case = Case::new(Setup { standby: Standby::Cold, ..Setup::default() });
    let shown = |case: &Case| {
        let probe = case.status().probes.into_iter().find(|probe| probe.name.as_str() == "shop-health-b").unwrap();
        (probe.health, probe.health_for_its_role())
    };
    assert_eq!(shown(&case), (Health::Down, Health::Up));
    case.lose(B);
    case.expect(10, |case| shown(case) == (Health::Down, Health::Down));
}

#[test]
fn order_replaces_a_move_to_the_same_region_once_its_steps_are_corrected() {
    let mut case = Case::new(Setup::default());
    case.given("step route-route53 takes 10s");
    case.lose(A);
    case.expect(30, |case| case.is_writable(SHOP, B));
    case.run_for(3);
    let first = case.ledger().active_runs().next().map(|run| run.id.clone());
    assert_eq!(case.command(fail_over_to_b()).unwrap().run, first);
    case.reload(|settings| {
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        for step in steps.filter(|step| step.name.as_str() == "route-route53") {
            let Work::Action(spec) = &mut step.work else { unreachable!() };
            spec.service = Some("corrected".into());
        }
    });
    assert_ne!(case.command(fail_over_to_b()).unwrap().run, first);
    case.expect(30, |case| case.serves(SHOP, B) && case.active(SHOP) == B);
    assert_eq!(case.runs_of("fence"), 0, "{}", case.trace());
}

#[test]
fn outage_of_one_service_does_not_evaluate_another_on_each_event() {
    let evaluations = |failing: &[&str]| {
        let mut case = Case::new(Setup { services: 2, mode: Mode::Approve, ..Setup::default() });
        failing.iter().for_each(|service| case.given(&format!("health page of {service} is down in a")));
        case.run_for(20);
        let before = case.engine().scenario_evaluations();
        case.run_for(20);
        case.engine().scenario_evaluations() - before
    };
    let (one, both) = (evaluations(&["shop"]), evaluations(&SERVICES));
    assert!(one * 3 < both * 2, "{one} and {both}");
}

#[test]
fn one_page_speaks_about_two_primaries() {
    let mut case = Case::new(Setup::default());
    case.given("service shop is tested in b");
    case.run_for(40);
    let pages = case.notices().iter().filter(|notice| notice.kind == NoticeKind::TwoPrimaries);
    let subjects = Vec::from_iter(pages.filter(|page| page.importance == Importance::Page).map(|page| &page.subject));
    assert_matches!(subjects[..], [only] if only.contains("To stay in a"));
}
