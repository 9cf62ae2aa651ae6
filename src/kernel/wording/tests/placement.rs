use super::display;
use crate::wording::conflicts::UnsafeSource;
use crate::wording::guards::NotAdmitted;
use crate::wording::placement::*;

#[test]
fn every_fact_about_a_standby() {
    let source = include_str!("../placement.rs");
    let (standby, active) = (&"west".into(), &"east".into());
    let states = [
        StandbyFact::Ready { standby, active },
        StandbyFact::Down { standby },
        StandbyFact::Unknown { standby },
        StandbyFact::Reprotecting { standby, active },
        StandbyFact::NotReplicating { standby, active },
        StandbyFact::NoReprotectPlan { standby, active, scenario: &"outage".into() },
        StandbyFact::NeedsReprotect { standby, active, service: &"shop".into() },
    ];
    let obstacles = [
        SwitchoverObstacle::NoPlan("outage".into()),
        SwitchoverObstacle::WouldFail(vec!["promote: it is denied".to_owned()]),
        SwitchoverObstacle::NotAdmitted(NotAdmitted::AlertOnly),
        SwitchoverObstacle::Source(UnsafeSource::Unhealthy("east".into())),
        SwitchoverObstacle::Conflict("traffic goes to west, but the active region is east".into()),
        SwitchoverObstacle::SharerElsewhere { other: "cart".into(), active: "east".into() },
        SwitchoverObstacle::SharerUnready { other: "cart".into(), standby: StandbyFact::Down { standby }.to_string() },
        SwitchoverObstacle::Record(ForeignRecord { target: "cdn.example.com".into() }),
        SwitchoverObstacle::Standby(StandbyFact::Down { standby }),
        SwitchoverObstacle::Dependency("auth".into(), "west".into()),
        SwitchoverObstacle::RoutingUnavailable,
        SwitchoverObstacle::Expired,
    ];
    let doubts = [
        UnprovenBenefit::DatabaseWorks { active: "east".into(), standby: "west".into() },
        UnprovenBenefit::HasFailedThere { active: "east".into(), standby: "west".into() },
    ];
    let sections = [
        display(source, "UnprovenBenefit", &doubts),
        display(source, "StandbyFact", &states),
        display(source, "SwitchoverObstacle", &obstacles),
    ];
    insta::assert_snapshot!(sections.concat());
}
