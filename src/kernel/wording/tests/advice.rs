use super::{MINUTES, RTO, SOON, display, lag_above_rpo, render};
use crate::model::{Hold, IncidentId, PolicyDecision};
use crate::wording::advice::*;

pub(super) fn offer() -> Offer {
    Offer {
        service: "shop".into(),
        region: "west".into(),
        goal: Goal::Move,
        caveat: None,
        cost: Cost::Nothing,
        remedy: Remedy::Failover { allowance: None },
    }
}

pub(super) fn run_in_west() -> Advice {
    Advice(vec![Suggestion::Choose(offer())])
}

#[test]
fn every_advice() {
    let source = include_str!("../advice.rs");
    let incident = || IncidentId::from("INC-20261230-001");
    let reprotect_first = |cost| Suggestion::ReprotectFirst {
        service: "shop".into(),
        active: "east".into(),
        standby: "west".into(),
        takes: MINUTES,
        cost,
    };
    let suggestions = [
        Suggestion::Choose(offer()),
        Suggestion::EndHold { hold: Hold::NoAnswer, incident: incident() },
        Suggestion::AcceptGrowingLoss { incident: incident(), loss: RTO },
        Suggestion::ApproveAnyway { incident: incident() },
        Suggestion::FailOverAnyway { scenario: "outage".into() },
        Suggestion::MindFurtherHold(lag_above_rpo()),
        reprotect_first(None),
        reprotect_first(Some(Cost::UpTo { holders: vec!["west".into()], span: MINUTES })),
        Suggestion::RaiseMode,
        Suggestion::EndPause,
        Suggestion::ResumeRun("RUN-20261230-001".into()),
        Suggestion::EndReadOnly,
        Suggestion::LookFirst { service: "shop".into() },
        Suggestion::Compare { service: "shop".into() },
        Suggestion::ServedMemberLosesWrites { service: "billing".into(), served: "shop".into() },
        Suggestion::Explain { label: "shop".into() },
    ];
    let goals = [Goal::Stay, Goal::Move, Goal::MoveAndOverwriteRecord];
    let caveats = [
        Caveat::DatabasesDown(vec!["shop-cache-west".into()]),
        Caveat::DatabasesDown(vec!["shop-cache-west".into(), "shop-queue-west".into()]),
        Caveat::ApplicationNotUp,
        Caveat::ApplicationHadFailed,
        Caveat::OldSideGoesOn("east".into()),
    ];
    let costs = [
        Cost::Nothing,
        Cost::NothingYet { holders: vec!["west".into()] },
        Cost::UpTo { holders: vec!["east".into()], span: MINUTES },
        Cost::Unknown { holders: vec!["east".into(), "north".into()] },
        Cost::ByDatabase {
            holders: vec!["east".into()],
            spans: vec![("shop-postgres-east".into(), Some(super::MINUTES)), ("shop-redis-east".into(), None)],
        },
    ];
    let remedies = [
        Remedy::Failover { allowance: Some(MINUTES / 30) },
        Remedy::Failover { allowance: Some(MINUTES) },
        Remedy::Failover { allowance: Some(MINUTES * 4) },
        Remedy::Reprotect { discard: false },
        Remedy::Reprotect { discard: true },
    ];
    let (service, region) = (&"shop".into(), &"west".into());
    let decision = &PolicyDecision::AskApproval { until: SOON };
    let sections = [
        display(source, "Suggestion", &suggestions),
        render(source, "Goal", &goals, |&goal| Offer { goal, ..offer() }.to_string()),
        render(source, "Caveat", &caveats, |caveat| Offer { caveat: Some(caveat.clone()), ..offer() }.to_string()),
        display(source, "Cost", &costs),
        render(source, "Remedy", &remedies, |&remedy| CommandLine { service, region, remedy }.to_string()),
        display(
            source,
            "NextStep",
            &[
                NextStep::Waits { decision: std::borrow::Cow::Borrowed(decision), advice: run_in_west() },
                NextStep::AlertOnly,
            ],
        ),
    ];
    insta::assert_snapshot!(sections.concat());
}
