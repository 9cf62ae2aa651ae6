//! A service that is active in three regions always keeps one open.

use failoverd_kernel::model::{EffectKind, HumanDuration, ScenarioSettings, Step, Work};

use crate::harness::Harness;
use crate::settings::{down, scenario, settings_with, small_plan, up};

/// Each region is named after its probe.
const REGIONS: [&str; 3] = ["api", "cache", "db"];

fn three_active_regions() -> Harness {
    Harness::settled(settings_with(|settings| {
        (settings.cool_down, settings.failover_limit) = (HumanDuration::ZERO, 100);
        (settings.scenarios, settings.plans) = (Vec::new(), Vec::new());
        for region in REGIONS {
            let (close, open) = (format!("close-{region}"), format!("open-{region}"));
            let mut restore = small_plan(&open, &open, EffectKind::Route);
            let (work, timeout) = (Work::Wait { duration: HumanDuration::secs(120) }, HumanDuration::secs(600));
            let after = vec![open.as_str().into()];
            restore.steps.push(Step { name: "hold".into(), work, timeout, after, ..restore.steps[0].clone() });
            settings.plans.extend([small_plan(&close, &close, EffectKind::Route), restore]);
            settings.scenarios.push(ScenarioSettings {
                failback: Some(open.as_str().into()),
                failback_after: Some(HumanDuration::secs(300)),
                requires: Vec::new(),
                replication: Vec::new(),
                ..scenario(region, down(region), &close)
            });
        }
        settings.plans.sort_by(|first, second| first.name.cmp(&second.name));
    }))
}

/// Loses a region for a while, and returns the steps of the newest run in the order of their changes.
fn lose(harness: &mut Harness, region: &str) -> Vec<String> {
    harness.applied_steps.clear();
    harness.fail_probes(&[region]);
    harness.run_for(20);
    harness.set_observation(region, up());
    harness.run_for(5);
    let run = harness.engine.ledger().runs.values().next_back().expect("a run");
    run.intended.iter().map(|step| run.plan.steps[*step].name.to_string()).collect()
}

#[test]
fn healthy_regions_are_opened_before_the_last_one_is_drained() {
    let mut harness = three_active_regions();
    assert_eq!(lose(&mut harness, "api"), ["close-api"]);
    assert_eq!(lose(&mut harness, "cache"), ["close-cache"]);
    assert_eq!(lose(&mut harness, "db"), ["undo-cache-open-cache", "undo-api-open-api", "close-db"]);
    // It serves again, although its own return has not run.
    assert_eq!(lose(&mut harness, "api").last().map(String::as_str), Some("close-api"));
}

#[test]
fn gradual_return_gives_way_to_a_drain_and_is_repeated() {
    let mut harness = three_active_regions();
    lose(&mut harness, "api");
    harness.run_for(305);
    assert_eq!(lose(&mut harness, "db"), ["close-db"]);
    harness.run_for(600);
    assert!(harness.engine.status(harness.now).moved.is_empty());
}
