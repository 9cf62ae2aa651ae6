use super::{NOW, SOON, display, lag_above_rpo};
use crate::model::{PolicyDecision, RunResult};
use crate::wording::situation::*;

#[test]
fn every_summary_of_an_incident() {
    let run = NamedRun { id: &"RUN-20261230-001".into(), scenario: &"outage".into(), plan: &"failover".into() };
    let responses = [
        Response::RunEnded { run, result: RunResult::Aborted, at: NOW, now: NOW },
        Response::RunStopped { run, step: &"promote".into(), reason: "status 403" },
        Response::Running { run, finished: 2, steps: 5 },
        Response::Closed,
        Response::Decided(&PolicyDecision::Hold(lag_above_rpo())),
        Response::Decided(&PolicyDecision::Alert),
        Response::Decided(&PolicyDecision::AskApproval { until: SOON }),
        Response::Decided(&PolicyDecision::Act),
        Response::Declared,
        Response::Undecided,
    ];
    let open = KnownOutage { description: "shop-db-east is down", extent: None, start: NOW, end: None, now: NOW };
    let over = KnownOutage { end: Some(SOON), ..open };
    let body = StatusBody { known: &open.to_string(), response: "failing over", next_update: Some(SOON), now: NOW };
    let sections = [
        format!("# KnownOutage\n{open}\n{over}\n"),
        display(include_str!("../situation.rs"), "Response", &responses),
        format!("# StatusBody\n{body}\n"),
    ];
    insta::assert_snapshot!(sections.concat());
}
