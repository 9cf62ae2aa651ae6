use super::{RTO, display, probe_is};
use crate::model::{BlackoutWindow, ExpectedState, HumanDuration};
use crate::wording::drills::*;

#[test]
fn every_reason_of_a_drill() {
    let source = include_str!("../drills.rs");
    let (incident, run, step) = (&"INC-20261230-001".into(), &"RUN-20261230-001".into(), &"warm-cache".into());
    let (alarm, outcome) = (&probe_is("shop-api", ExpectedState::Down), &probe_is("shop-copy", ExpectedState::Up));
    let window = &BlackoutWindow::parse("Fri 16:00", "Mon 08:00").unwrap();
    let touch = |step: &str| ProductionTouch {
        step: step.into(),
        action_kind: "postgres.promote".into(),
        target: "shop-west".into(),
        real_step: "promote".into(),
    };
    let obstacles = [
        DrillObstacle::TouchesProduction(vec![touch("promote"), touch("promote-copy")]),
        DrillObstacle::Standalone,
        DrillObstacle::IncidentOpen { incident, label: "cart" },
        DrillObstacle::RunActive(run),
        DrillObstacle::DrillSuspended(run),
        DrillObstacle::Blackout(window),
        DrillObstacle::Alarm(alarm),
        DrillObstacle::AlarmUnknown(alarm),
        DrillObstacle::NotStarted,
    ];
    let misses = [
        DrillMiss::NoticedLate(RTO),
        DrillMiss::Refused { message: DrillObstacle::RunActive(run).to_string() },
        DrillMiss::DaemonNotRunning { earlier: 0, is_count_complete: true },
        DrillMiss::DaemonNotRunning { earlier: 1, is_count_complete: true },
        DrillMiss::DaemonNotRunning { earlier: 2, is_count_complete: true },
        DrillMiss::DaemonNotRunning { earlier: 999, is_count_complete: false },
    ];
    let interruptions = [
        DrillInterruption::Alarm(alarm),
        DrillInterruption::IncidentOpened { incident, label: "cart" },
        DrillInterruption::IncidentDeclared(incident),
        DrillInterruption::RunStarts { label: "cart" },
    ];
    let failures = [
        DrillFailure::OptionalStepFailed { step, error: "status 403" },
        DrillFailure::TooSlow { took: HumanDuration::secs(1200), rto: RTO },
        DrillFailure::OutcomeNotMet(outcome),
    ];
    let sections = [
        display(source, "DrillObstacle", &obstacles),
        display(source, "DrillMiss", &misses),
        display(source, "DrillInterruption", &interruptions),
        display(source, "DrillFailure", &failures),
    ];
    insta::assert_snapshot!(sections.concat());
}
