//! The alert-only scorecard, operators' grades, and an outage's cost in error budget.

use failoverd_kernel::Command;
use failoverd_kernel::model::*;
use failoverd_kernel::report::scorecard::scorecard;
use failoverd_kernel::report::view::Page;

use crate::harness::Harness;
use crate::settings::*;

fn grade(harness: &mut Harness, grade: Grade, note: Option<&str>) -> Result<String, String> {
    let incident = harness.engine.ledger().incidents.values().next_back().unwrap().id.clone();
    let result = harness.command(Command::Grade { incident, grade, note: note.map(Into::into) });
    result.map(|answer| answer.text).map_err(|refusal| refusal.code)
}

#[test]
fn alert_only_decision_is_graded_after_incident_closes() {
    let mut harness = Harness::in_outage(settings_with(|s| s.scenarios[0].mode = Mode::AlertOnly), 20);
    let card = scorecard(harness.engine.ledger(), &Page::default());
    let row = &card.rows[0];
    assert_eq!((row.plan.as_ref().map(PlanName::as_str), row.rto), (Some("regional"), Some(HumanDuration::secs(900))));
    assert!(
        row.would_act > row.outage_start
            && row.total.is_some_and(|total| total.get() > row.would_act.since(row.outage_start))
    );
    assert_eq!((row.rpo, row.loss.is_some()), (Some(HumanDuration::secs(60)), true), "{row:?}");
    assert_eq!((card.graded, card.precision), (0, None));
    let text = grade(&mut harness, Grade::Right, None);
    assert_eq!(text, Err("not_now".into()), "the incident is open");

    harness.end_outage();
    harness.run_for(10);
    assert!(grade(&mut harness, Grade::Right, None).unwrap().ends_with("is graded right"));
    assert!(grade(&mut harness, Grade::Wrong, Some("a deploy")).unwrap().contains("graded wrong in place of right"));
    let card = scorecard(harness.engine.ledger(), &Page::default());
    let recorded = card.rows[0].grade.clone().unwrap();
    assert_eq!((recorded.grade, recorded.note.as_deref()), (Grade::Wrong, Some("a deploy")), "the later one holds");
    assert_eq!((card.graded, card.right, card.precision), (1, 0, Some(0.0)));
    assert_eq!(
        harness.count_entries(|entry| matches!(entry, JournalEntry::IncidentGraded { .. })),
        2,
        "both are in the audit"
    );
    assert_eq!(harness.count_entries(|entry| matches!(entry, JournalEntry::Command { .. })), 3);
}

#[test]
fn only_alert_only_incidents_can_be_graded() {
    let mut harness = Harness::in_outage(settings(), 20);
    assert_eq!(grade(&mut harness, Grade::Right, None), Err("not_now".into()));
    assert!(scorecard(harness.engine.ledger(), &Page::default()).rows.is_empty());
    let missing = Command::Grade { incident: "INC-0".into(), grade: Grade::Right, note: None };
    assert_eq!(harness.command(missing).unwrap_err().code, "not_found");
}

#[test]
fn approval_stakes_include_error_budget_cost() {
    let slo = Slo { target: "99.9%".parse().unwrap(), window: HumanDuration::secs(86_400) };
    let stakes_for = |services: Vec<ServiceSettings>| {
        let mut harness = Harness::in_outage(
            settings_with(|s| {
                s.mode = Mode::Approve;
                s.services = services;
            }),
            60,
        );
        harness.run_for(1);
        harness.engine.status(harness.now).scenarios[0].stakes[0].clone()
    };
    let service = settings().scenarios[0].service.clone();
    let stakes = stakes_for(vec![ServiceSettings { placement: None, name: service, slo: Some(slo), after: vec![] }]);
    // A target of 99.9% over one day allows 86.4 s.
    assert!(stakes.contains("% of the error budget of 1 d is spent, each minute costs 69%"), "{stakes}");
    assert!(!stakes.contains("; 0% of the error budget"), "{stakes}");
    let unrelated =
        stakes_for(vec![ServiceSettings { placement: None, name: "another".into(), slo: Some(slo), after: vec![] }]);
    assert!(!unrelated.contains("error budget"), "{unrelated}");
}
