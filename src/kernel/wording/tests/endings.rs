use super::{NOW, display, probe_is};
use crate::model::{ExpectedState, Hold};
use crate::wording::endings::*;
use crate::wording::hazards::MissingEvidence;

#[test]
fn every_ending() {
    use AbortReason::*;
    let source = include_str!("../endings.rs");
    let (active, target, service, run) = (&"east".into(), &"west".into(), &"shop".into(), &"RUN-20261230-001".into());
    let reasons = [
        ActiveIsDown { active },
        ActiveIsFenced { active },
        ActiveServesAgain { active },
        TrafficIsAstray { active },
        SourceIsLost { active },
        SourceIsBack { active },
        Overtaken { active, target },
        TargetIsLost { target },
        RouterFails { target, error: None },
        RouterFails { target, error: Some("status 403") },
        CannotFinish { target },
        TargetRestarted { target },
        MovedByOthers { to: target },
        OutOfTime,
        UnitMoves,
        SharedMoveAborted { run, service, shared: "database" },
        RegionIsToServe { service, region: target },
        PlacementChanged { service },
        NoEvidence(&MissingEvidence::FreshResults),
        NoEvidence(&MissingEvidence::AlertOnly),
        EpochRaised,
        RestartedWritable { region: target },
        OtherStandbyFirst { region: target },
        RecoveryFirst { service: &"shop".into() },
    ];
    let streams = Hold::ReplicaStreams { standby: "shop-db-west".into(), primary: "shop-db-east".into(), heard: NOW };
    let prechecks = [
        PrecheckFailure::PrimaryAnswered,
        PrecheckFailure::Unconfirmed,
        PrecheckFailure::ReplicaVeto(streams),
        PrecheckFailure::Tilt,
        PrecheckFailure::ScenarioRemoved,
    ];
    let (condition, faults) = (&probe_is("shop-db-east", ExpectedState::Down), &["shop-db-east".into()]);
    let closures = [
        Closure::ConditionOver(condition),
        Closure::Recovered { service: &"shop".into() },
        Closure::Moved { service, to: "west".into() },
        Closure::NewOutage,
        Closure::NewFaults(faults),
        Closure::ScenarioRemoved,
    ];
    let sections = [
        display(source, "AbortReason", &reasons),
        display(source, "PrecheckFailure", &prechecks),
        display(source, "Closure", &closures),
    ];
    insta::assert_snapshot!(sections.concat());
}
