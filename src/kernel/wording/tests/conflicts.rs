use super::advice::run_in_west;
use super::{display, render};
use crate::model::{Epoch, RegionName};
use crate::wording::advice::Advice;
use crate::wording::conflicts::*;

pub(super) fn report(fact: &ConflictFact) -> ConflictReport {
    let advice = if fact.names_remedy() { Advice::default() } else { run_in_west() };
    ConflictReport { service: "shop".into(), active: "east".into(), other: "west".into(), fact: fact.clone(), advice }
}

#[test]
fn every_conflict() {
    use ConflictFact::*;
    let source = include_str!("../conflicts.rs");
    let east = || RegionName::from("east");
    let facts = [
        OtherDaemon { costly_offer: None, second_primary: None, daemon: "dr-2".into(), label: Some("shop".into()) },
        UnknownEpoch { epoch: Epoch(7) },
        UnknownEpochBeforeUpgrade { epoch: Epoch(7) },
        DamagedEpoch { epoch: Epoch(u64::MAX) },
        OtherPrimaryIsLost,
        ActiveLostData,
        MoveIsStuck,
        MoveIsStuckWithoutWayBack,
        MoveStalls,
        TargetIsLost,
        BothAreLost,
        ActiveIsStandby,
        ActiveIsFenced,
        TwoWritable { with_clients: vec![east(), "west".into()], is_in_window: false },
        TwoWritable { with_clients: Vec::new(), is_in_window: true },
        WritableStandby { can_reprotect: true },
        TestCopy,
        ProcessStopped,
        TrafficAtStandby { probes: Vec::new() },
        TrafficAtStandby { probes: vec!["shop-postgres-record-west".into()] },
        TrafficUnknown,
    ];
    let sources = [
        UnsafeSource::Unhealthy(east()),
        UnsafeSource::NotWritable(east()),
        UnsafeSource::TargetServes("west".into()),
        UnsafeSource::Empty(east()),
        UnsafeSource::LostData(east()),
    ];
    let sections = [
        render(source, "ConflictFact", &facts, |fact| report(fact).to_string()),
        display(source, "UnsafeSource", &sources),
    ];
    insta::assert_snapshot!(sections.concat());
}
