//! The notices that customers, executives and the on-call operator receive in each scenario, from the first failed
//! probe to the end.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use failoverd::config::Loaded;
use kernel::model::{Audience, Importance, Notice, ProbeName, ScenarioSettings, WallTime};
use providers::notify::templating::renderer::Renderer;

use crate::example::{Example, example_dir};
use crate::operator::{Faults, Rehearsal, applies_at_start};

/// Maximum duration of a plan, including its manual tasks.
const MAX_PLAN_DURATION: Duration = Duration::from_secs(36 * 3600);
/// Time for which notices are collected after the run has finished.
const FOLLOW_UP_PERIOD: Duration = Duration::from_secs(3600);

/// Returns the probes that must be down to trigger a scenario.
pub fn trigger_probes(loaded: &Loaded, scenario: &ScenarioSettings) -> BTreeSet<ProbeName> {
    let mut probes: BTreeSet<ProbeName> = scenario.when.down_probes().into_iter().collect();
    // A declared service loses all its own probes in the region, such as the one that asks the API of its database.
    if let Some(pair) = &scenario.regions {
        let in_region = loaded.settings.probes.iter().filter(|probe| probe.region.as_ref() == Some(&pair.from));
        // A scenario within the region may watch the same servers under other names.
        let local = loaded
            .settings
            .scenarios
            .iter()
            .filter(|other| other.regions.is_none())
            .flat_map(|other| &other.replication);
        let servers: Vec<&ProbeName> = local.flat_map(|pair| pair.primary.iter().chain([&pair.standby])).collect();
        let own = in_region.filter(|probe| {
            probe.name.as_str().starts_with(&format!("{}-", scenario.service)) || servers.contains(&&probe.name)
        });
        probes.extend(own.map(|probe| probe.name.clone()));
    }
    probes
}

/// Simulates a scenario from the outage to the recovery.
pub fn run_scenario(mut sim: Rehearsal, scenario: &ScenarioSettings, faults: Faults) -> Rehearsal {
    sim.inject(faults);
    let timeout = scenario.confirm_for.get() + scenario.rto.get() + Duration::from_secs(600);
    let start = sim.now().mono;
    while sim.now().mono.since(start) < timeout && sim.engine().ledger().runs.values().next().is_none() {
        sim.run_for(Duration::from_secs(30));
    }
    sim.run_until_idle(MAX_PLAN_DURATION);
    sim.run_for(FOLLOW_UP_PERIOD);
    sim.clear_faults();
    sim.run_for(Duration::from_secs(600));
    sim
}

/// Formats all notices by audience, with their times since `outage_start`.
fn transcript(loaded: &Loaded, notices: &[Notice], outage_start: WallTime) -> String {
    let mut text = String::new();
    let audiences = [
        ("customers", Audience::Customers),
        ("status page", Audience::StatusPage),
        ("executives", Audience::Executives),
        ("on call", Audience::Internal),
    ];
    for (name, audience) in audiences {
        let routes = loaded.file.notify.iter().filter(|(_, route)| route.audience() == audience);
        let routes: Vec<&str> = routes.map(|(name, _)| name.as_str()).collect();
        if routes.is_empty() {
            continue;
        }
        let formatter = Renderer::new(audience, &loaded.file.templates);
        let _ = writeln!(text, "  {name} ({})", routes.join(", "));
        let is_delivered = |notice: &&Notice| {
            let receivers = notice.routes.as_ref();
            notice.is_for(audience)
                && receivers.is_none_or(|receivers| receivers.iter().any(|route| routes.contains(&route.as_str())))
        };
        for notice in notices.iter().filter(is_delivered) {
            // The on-call operator reads only the pages. Other notices go to the channel.
            if audience == Audience::Internal && notice.importance != Importance::Page {
                continue;
            }
            let message = formatter.render(notice, &loaded.settings.name.to_string());
            let elapsed = notice.at.since(outage_start).as_secs();
            let _ = writeln!(
                text,
                "    {}:{:02}:{:02} {}",
                elapsed / 3600,
                elapsed / 60 % 60,
                elapsed % 60,
                message.subject
            );
            if audience != Audience::Internal {
                for line in message.body.lines() {
                    let _ = writeln!(text, "            {line}");
                }
            }
        }
    }
    text
}

/// Compares the notices of each scenario with a snapshot.
pub fn check(example: &str) {
    let loaded = Example::load(example_dir(example)).loaded;
    let mut text = String::new();
    for scenario in loaded.settings.scenarios.iter().filter(|scenario| applies_at_start(scenario)) {
        let faults = Faults { down: trigger_probes(&loaded, scenario), ..Faults::default() };
        let sim = run_scenario(Rehearsal::new(&loaded), scenario, faults);
        let incidents = sim.engine().incidents();
        assert!(!incidents.is_empty(), "{example}: {} opens no incident", scenario.name);
        assert!(incidents.iter().all(|incident| incident.closed.is_some()), "{example}: {}", scenario.name);
        let _ = writeln!(text, "{} ({})", scenario.name, scenario.severity);
        text.push_str(&transcript(&loaded, &sim.simulator.notices, sim.outage_start));
    }
    insta::with_settings!({ snapshot_path => "snapshots", prepend_module_to_snapshot => false, omit_expression => true }, {
        insta::assert_snapshot!(example, text);
    });
}
