use super::advice::offer;
use super::{display, render};
use crate::model::{RunId, StepName};
use crate::wording::advice::{Advice, Goal, Offer, Remedy, Suggestion};
use crate::wording::stops::*;

pub(super) fn refused<'a>(run: &'a RunId, step: &'a StepName) -> Stop<'a> {
    Stop {
        reason: "status 403",
        may_resume: false,
        commands: Some(StepCommands { run, step, can_abort: true }),
        alternatives: Advice::default(),
        reason_to_stay: None,
    }
}

#[test]
fn every_stop() {
    let source = include_str!("../stops.rs");
    let (run, step) = (&"RUN-20261230-001".into(), &"promote".into());
    let commands = Some(StepCommands { run, step, can_abort: false });
    let past_no_return = Stop { reason: "timed out", may_resume: true, commands, ..refused(run, step) };
    let stay =
        Offer { region: "east".into(), goal: Goal::Stay, remedy: Remedy::Failover { allowance: None }, ..offer() };
    let reasons = [
        ReasonToStay::ActiveServes { service: "shop".into(), active: "east".into() },
        ReasonToStay::ActiveHasMore { service: "shop".into(), active: "east".into() },
        ReasonToStay::RouterFails { service: "shop".into(), active: "east".into() },
        ReasonToStay::TargetFails { service: "shop".into(), target: "west".into() },
    ];
    let sections = [
        format!("# Stop\n{}\n{past_no_return}\n", refused(run, step)),
        render(source, "ReasonToStay", &reasons, |reason| {
            let alternatives = Advice(vec![Suggestion::Choose(stay.clone())]);
            Stop { alternatives, reason_to_stay: Some(reason.clone()), ..refused(run, step) }.to_string()
        }),
        display(source, "Resumption", &[Resumption::GuardsPass, Resumption::TargetAnswers]),
    ];
    insta::assert_snapshot!(sections.concat());
}
