//! The regions side by side, with their active services and probe results.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::builder::{ViewBuilder, service_name};
use super::elements::{Line, Tone, truncate_lines};
use kernel::model::time_format::format_span;
use kernel::model::{Health, RegionName, Role};
use kernel::report::view::ProbeView;

/// Maximum number of services listed by name.
const MAX_NAMED_SERVICES: usize = 8;

#[derive(Serialize)]
pub(super) struct Region {
    name: String,
    runs: String,
    probes: Vec<Line>,
}

impl ViewBuilder<'_> {
    pub(super) fn regions(&self) -> Vec<Region> {
        let mut active_regions: BTreeMap<&str, Option<&RegionName>> = BTreeMap::new();
        for scenario in self.scenarios() {
            let active = active_regions.entry(service_name(scenario)).or_default();
            *active = active.or(scenario.region.as_ref());
        }
        for moved in &self.status.moved {
            active_regions.entry(moved.service.as_str()).and_modify(|active| *active = moved.region.as_ref());
        }
        let probes = || self.status.probes.iter().filter(|probe| !probe.anchor);
        let regions: BTreeSet<Option<&RegionName>> = probes().map(|probe| probe.region.as_ref()).collect();
        let region = |region: Option<&RegionName>| {
            let services: Vec<&str> =
                active_regions.iter().filter(|(_, active)| **active == region).map(|(name, _)| *name).collect();
            let mut lines: Vec<Line> =
                probes().filter(|probe| probe.region.as_ref() == region).map(probe_line).collect();
            lines.sort_by_key(|line| line.tone);
            Region {
                name: region.map_or("No region given", RegionName::as_str).to_owned(),
                runs: match services.len() {
                    0 => String::new(),
                    1..=MAX_NAMED_SERVICES => services.join(", "),
                    count => format!("{count} services"),
                },
                probes: truncate_lines(lines),
            }
        };
        regions.into_iter().map(region).collect()
    }
}

fn probe_line(probe: &ProbeView) -> Line {
    let (tone, health) = match probe.health {
        Health::Up if probe.degraded => (Tone::Warn, "degraded"),
        Health::Up => (Tone::Good, "up"),
        Health::Down => (Tone::Bad, "DOWN"),
        Health::Unknown => (Tone::Warn, "unknown"),
    };
    let facts = probe.facts.as_ref().filter(|_| probe.health == Health::Up);
    let role =
        facts.and_then(|facts| facts.role).map(|role| if role == Role::Primary { ", primary" } else { ", replica" });
    let lag = facts.and_then(|facts| facts.lag).map(|lag| format!(", lag {}", format_span(lag.time)));
    let reason = if probe.why.is_empty() { String::new() } else { format!(" ({})", probe.why) };
    Line::new(tone, format!("{}: {health}{}{}{reason}", probe.name, role.unwrap_or_default(), lag.unwrap_or_default()))
}
