//! Tests of the report that is derived from the sample journal.

use super::sample::report;
use kernel::model::HumanDuration;
use kernel::report::incident::Report;

#[test]
fn time_split_and_objectives_match_journal() {
    let report = report("x");
    let split = report.split.expect("a run");
    assert_eq!((split.detect, split.decide), (HumanDuration::secs(6), HumanDuration::secs(42)));
    let [rto, rpo] = &report.objectives[..] else { panic!("{:?}", report.objectives) };
    assert_eq!((rto.actual, rto.met), (Some(HumanDuration::secs(119)), Some(true)));
    assert_eq!((rpo.predicted, rpo.met, rpo.actual), (Some(HumanDuration::millis(1200)), None, None));
    assert_eq!(report.approvals.len(), 2);
    assert!(
        report.approvals[1].shown.contains("1 min 25 s") && report.approvals[1].by.is_some(),
        "{:?}",
        report.approvals
    );
}

#[test]
fn unknown_incident_has_no_report() {
    assert_eq!(Report::from_links(&[], &"INC-20261120-002".into()), Ok(None));
}
