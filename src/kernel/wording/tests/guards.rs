use super::{NOW, SOON, display, lag_above_rpo, render};
use crate::model::{Hold, MaintenanceScope, MaintenanceWindow, RunId};
use crate::wording::guards::*;

#[test]
fn every_reason_not_to_start() {
    let source = include_str!("../guards.rs");
    let (east, north, standby, member) = (&"east".into(), &"north".into(), &"shop-db-west".into(), &"cart".into());
    let run = &RunId::from("RUN-20261230-001");
    let window = &MaintenanceWindow {
        scope: MaintenanceScope::default(),
        start: NOW,
        end: SOON,
        by: "ann".into(),
        reason: None,
    };
    let refusals = [
        NotAdmitted::AlertOnly,
        NotAdmitted::AlertOnlyFlag,
        NotAdmitted::NotAuto,
        NotAdmitted::Hold(lag_above_rpo()),
        NotAdmitted::Hold(Hold::Inconclusive { why: String::new() }),
    ];
    let inactivities = [Inactivity::ShuttingDown, Inactivity::Standalone { label: "shop" }];
    let unhealthy = Hold::StandbyUnhealthy { condition: "cart-app-west is down".into() };
    let unfit = [Unfitness::CannotRunIn("west".into()), Unfitness::RunsIn("west".into()), Unfitness::Held(unhealthy)];
    let obstacles = [
        MemberObstacle::Unfit(&unfit[0]),
        MemberObstacle::RunActive(run),
        MemberObstacle::Maintenance(window),
        MemberObstacle::Denied { by: "ann" },
    ];
    let vetoes = [
        Veto::RouterFails { active: east },
        Veto::TargetIsSilent { active: east, target: north },
        Veto::OtherServes { region: north },
        Veto::Member { member, shared: "database", obstacle: obstacles[0] },
    ];
    let elsewhere = |is_certain| Hold::from(WritesElsewhere { standby, region: north, is_certain });
    let progress = [
        DependencyProgress::InDoubt("auth-api".into()),
        DependencyProgress::Down,
        DependencyProgress::AwaitsApproval,
        DependencyProgress::AwaitsService("dns".into()),
        DependencyProgress::Running(run.clone()),
    ];
    let stuck = [
        DependencyObstacle::AlertOnly,
        DependencyObstacle::Held(lag_above_rpo()),
        DependencyObstacle::RunStopped(run.clone()),
        DependencyObstacle::RunAborted(run.clone()),
    ];
    let sections = [
        display(source, "NotAdmitted", &refusals),
        render(source, "Inactivity", &inactivities, |&inactivity| Hold::from(inactivity).to_string()),
        render(source, "Veto", &vetoes, |&veto| Hold::from(veto).to_string()),
        display(source, "MemberObstacle", &obstacles),
        display(source, "Unfitness", &unfit),
        format!("# WritesElsewhere\n{}\n{}\n", elsewhere(true), elsewhere(false)),
        display(source, "DependencyProgress", &progress),
        render(source, "DependencyObstacle", &stuck, |obstacle| {
            Hold::ServiceStuck { service: "auth".into(), what: obstacle.to_string() }.to_string()
        }),
    ];
    insta::assert_snapshot!(sections.concat());
}
