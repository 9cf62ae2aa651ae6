//! A former primary whose region returns while its database is still down.

use failoverd_kernel::model::*;

use crate::commands::failover;
use crate::harness::Harness;
use crate::settings::*;

/// Returns the scenario that moves the service from one region to the other. Each region is named after its database.
fn direction(from: &str, to: &str, mode: Mode) -> ScenarioSettings {
    let regions = RegionPair {
        from: from.into(),
        to: to.into(),
        is_initial: from == "db",
        switchover: None,
        fence: Some("fence".into()),
        reprotect: Some("reprotect".into()),
        reprotect_when: Some(probe_is("api", Health::Up)),
    };
    ScenarioSettings {
        mode,
        requires: Vec::new(),
        replication: vec![ReplicationPair { standby: to.into(), primary: Some(from.into()) }],
        regions: Some(Box::new(regions)),
        ..scenario(&format!("{from}-to-{to}"), down(from), "failover")
    }
}

/// Returns the steps that are applied once `api` shows that the lost region can be reached.
fn steps_after_return(mode: Mode) -> Vec<String> {
    let mut harness = Harness::new(settings_with(|settings| {
        let placement = Placement {
            regions: vec!["db".into(), "standby".into()],
            traffic_probes: Default::default(),
            switchover: None,
        };
        settings.services = vec![ServiceSettings {
            name: "shop".into(),
            slo: None,
            after: Vec::new(),
            placement: Some(Box::new(placement)),
        }];
        settings.scenarios = vec![direction("db", "standby", mode), direction("standby", "db", mode)];
        settings.plans = vec![
            small_plan("failover", "promote", EffectKind::Promote),
            small_plan("fence", "fence", EffectKind::Fence),
            small_plan("reprotect", "rejoin", EffectKind::Call),
        ];
    }));
    let primary = || up_with(ProbeFacts { role: Some(Role::Primary), ..ProbeFacts::default() });
    harness.set_observation("db", primary());
    harness.run_for(10);
    harness.fail_probes(&["db", "api"]);
    harness.run_for(8);
    harness.command(failover("db-to-standby")).expect("the failover starts");
    harness.set_observation("standby", primary());
    harness.run_for(20);
    assert_eq!(harness.result(), Some(RunResult::Done));
    harness.applied_steps.clear();
    harness.run_for(20);
    assert!(harness.applied_steps.is_empty(), "the region is still away");
    harness.set_observation("api", up());
    harness.run_for(20);
    harness.applied_steps.iter().map(ToString::to_string).collect()
}

#[test]
fn former_primary_is_fenced_before_it_starts_unless_it_is_reprotected() {
    assert_eq!(steps_after_return(Mode::Approve), ["fence"]);
    assert_eq!(steps_after_return(Mode::Auto), ["rejoin"]);
}
