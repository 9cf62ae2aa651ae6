use super::display;
use crate::wording::cluster::*;

#[test]
fn every_finding_about_a_member() {
    let (member, other) = (&"north".into(), &"south".into());
    let better =
        [BetterMember::LeadsAlready(member), BetterMember::CanUseStore(member), BetterMember::HasNewerJournal(member)];
    let ahead = ClockSkew { member, ahead_ms: 7_600, reference: None };
    let behind = ClockSkew { member, ahead_ms: -90_000, reference: Some(other) };
    let sections =
        [display(include_str!("../cluster.rs"), "BetterMember", &better), format!("# ClockSkew\n{ahead}\n{behind}\n")];
    insta::assert_snapshot!(sections.concat());
}
