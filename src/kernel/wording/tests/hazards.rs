use super::conflicts::report;
use super::{MINUTES, NOW, display, probe_is, render};
use crate::model::{Condition, ExpectedState, Hold, ProbeName, Writes};
use crate::wording::conflicts::{ConflictFact, UnsafeSource};
use crate::wording::hazards::*;
use crate::wording::placement;

#[test]
fn every_hazard() {
    use Hazard::*;
    let file = include_str!("../hazards.rs");
    let target = || ProbeName::from("shop-db-west");
    let source = || Source(Some("shop-db-east".into()));
    let known = ExcessLoss { up_to: Some(MINUTES), accepted: MINUTES / 15 };
    let unknown = ExcessLoss { up_to: None, ..known };
    let writes = Some(Writes { transactions: Some(40), ..Writes::default() });
    let unmeasured = Hold::LagUnknown { probe: target(), why: String::new() };
    let lags = |target: &str, loss| TargetLags {
        target: target.into(),
        source: Source(None),
        loss: Ok(loss),
        is_source_fenced: false,
    };
    let hazards = [
        AlertOnly,
        Held(Hold::Paused { by: "ann".into() }),
        ForeignRecord(placement::ForeignRecord { target: "cdn.example.com".into() }),
        Vetoed(probe_is("shop-api", ExpectedState::Up)),
        OutageOver(probe_is("shop-db-east", ExpectedState::Down)),
        TargetFails(probe_is("shop-db-west", ExpectedState::Up)),
        TargetFails(Condition::Any(["api-1", "api-2"].map(|probe| probe_is(probe, ExpectedState::Up)).into())),
        TargetNotPromoted { target: target() },
        TargetUnread { target: target() },
        TargetLags { target: target(), source: source(), loss: Ok(MINUTES), is_source_fenced: true },
        TargetLags { target: target(), source: source(), loss: Err(unmeasured), is_source_fenced: false },
        Shortfall { target: target(), source: source(), loss: known, backup: Some(NOW) },
        Shortfall { target: target(), source: Source(None), loss: unknown, backup: None },
        StrandedWrites { target: target(), source: source(), loss: known, writes, may_have_lost_in_restart: false },
        StrandedWrites {
            target: target(),
            source: source(),
            loss: unknown,
            writes: None,
            may_have_lost_in_restart: true,
        },
        InSeveralDatabases {
            largest: Box::new(lags("shop-cache-west", MINUTES * 2)),
            others: vec![lags("shop-db-west", MINUTES)],
        },
        UnmeasuredReturn,
        PromotedEarlier { target: Some("shop-west".into()) },
        FenceFailed { fence: "fence".into(), source: "shop-db-east".into() },
    ];
    let (run, step, west) = (&"RUN-20261230-001".into(), &"promote".into(), &"west".into());
    let written =
        Dilemma { hazard: &TargetUnread { target: target() }, run, step, written_target: Some(west), is_served: false };
    let missing = [
        MissingEvidence::FreshResults,
        MissingEvidence::ScenarioRemoved,
        MissingEvidence::AlertOnly,
        MissingEvidence::NoSuccessor { serving: "west".into(), former: "east".into() },
        MissingEvidence::MayNotBePrimary("east".into()),
        MissingEvidence::UnsafeSource(UnsafeSource::TargetServes("west".into())),
        MissingEvidence::Conflict(Box::new(report(&ConflictFact::TrafficAtStandby { probes: Vec::new() }))),
    ];
    let sections = [
        render(file, "Hazard", &hazards, |hazard| {
            Dilemma { hazard, run, step, written_target: None, is_served: false }.to_string()
        }),
        format!("{written}\n"),
        display(file, "MissingEvidence", &missing),
    ];
    insta::assert_snapshot!(sections.concat());
}
