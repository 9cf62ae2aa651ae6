use super::{display, render};
use crate::model::{Hold, Inconclusive, ProbeName};
use crate::wording::detection::*;

#[test]
fn every_reason_for_an_unknown() {
    use HistoryMismatch::*;
    let source = include_str!("../detection.rs");
    let primary = || ProbeName::from("shop-db-east");
    let mismatches = [
        Emptied,
        PrimaryLostWrites { primary: primary() },
        OtherReplicationId { primary: primary(), of_standby: "5f2c".into(), of_primary: "91ab".into() },
        SeparateTimelines { primary: primary(), timeline: "2".into() },
        AheadOfPrimary { primary: primary() },
        FormerPrimary,
        FollowsFormerPrimary,
        PrimaryReplaced,
        RestoredFromDump,
        DetachedAtUnknownTime,
    ];
    let quorums = [
        MissingQuorum::WitnessesSilent,
        MissingQuorum::DomainFailed { domain: &"east".into(), witnesses: &["east-1"] },
    ];
    let verdict = NoVerdict {
        reason: Inconclusive::TooFewVotes,
        silent: &["east-1", "north-1"],
        without_probe: &[],
        cause: None,
    };
    let probe = &ProbeName::from("shop-api");
    let sources = [UnusableSource::NotChecked(probe), UnusableSource::Unknown(probe), UnusableSource::Stale(probe)];
    let sections = [
        render(source, "HistoryMismatch", &mismatches, |mismatch| {
            Hold::LagUnknown { probe: "shop-db-west".into(), why: mismatch.to_string() }.to_string()
        }),
        display(source, "MissingQuorum", &quorums),
        format!("# NoVerdict\n{verdict}\n{}\n", NoVerdict { silent: &[], without_probe: &["east-1"], ..verdict }),
        display(source, "UnusableSource", &sources),
    ];
    insta::assert_snapshot!(sections.concat());
}
