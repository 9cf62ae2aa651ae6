//! An event evaluates only the scenarios that depend on it.

use failoverd_kernel::model::*;
use failoverd_kernel::plan::with_target_scenarios;

use crate::harness::Harness;
use crate::settings::*;

/// Returns the default settings plus `count` services, each with its own probe, scenario and watcher.
fn with_other_services(count: usize) -> Settings {
    with_target_scenarios(settings_with(|settings| {
        for name in (0..count).map(|number| format!("other-{number}")) {
            settings.probes.push(probe(&name));
            let scenario = scenario(&name, down(&name), "regional");
            let (service, replication) = (name.as_str().into(), Vec::new());
            settings.scenarios.push(ScenarioSettings { service, replication, rpo: None, ..scenario });
        }
    }))
}

/// Returns the number of scenario evaluations while `probe` fails and recovers.
fn evaluations_for_failure(probe: &str, other_services: usize) -> u64 {
    let mut harness = Harness::settled(with_other_services(other_services));
    let before = harness.engine.scenario_evaluations();
    harness.set_observation(probe, failing_probe());
    harness.run_for(5);
    harness.set_observation(probe, up());
    harness.run_for(5);
    harness.engine.scenario_evaluations() - before
}

#[test]
fn evaluations_do_not_grow_with_unrelated_scenarios() {
    let evaluations = evaluations_for_failure("cache", 1);
    assert!(evaluations > 0);
    assert_eq!(evaluations_for_failure("cache", 100), evaluations);
}

#[test]
fn changed_verdict_evaluates_its_own_scenario() {
    let mut harness = Harness::settled(with_other_services(3));
    harness.set_observation("other-1", failing_probe());
    harness.run_for(3);
    let open: Vec<_> = harness.engine.ledger().open_incidents().map(|incident| incident.scenario.as_str()).collect();
    assert_eq!(open, ["other-1"]);
}

#[test]
fn expired_vote_evaluates_its_scenario() {
    let mut settings = with_other_services(1);
    let other = settings.scenarios.iter_mut().find(|scenario| scenario.name.as_str() == "other-0").unwrap();
    other.when = probe_is("other-0", Health::Unknown);
    settings.scenarios.retain(|scenario| scenario.watches_after.is_none());
    let mut harness = Harness::settled(settings);
    assert_eq!(harness.engine.ledger().open_incidents().count(), 0);
    harness.set_time(harness.now.mono + std::time::Duration::from_secs(6));
    harness.send_event(failoverd_kernel::Event::Tick);
    assert!(harness.engine.ledger().open_incident(&"other-0".into()).is_some());
}
