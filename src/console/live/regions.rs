//! The regions side by side: what runs there, and what its probes say.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{Line, Scene, Tone, few, service};
use kernel::model::said::span;
use kernel::model::{Health, RegionName, Role};
use kernel::report::view::ProbeView;

/// So many services are named.
const NAMED: usize = 8;

#[derive(Serialize)]
pub(super) struct Region {
    name: String,
    runs: String,
    probes: Vec<Line>,
}

impl Scene<'_> {
    pub(super) fn regions(&self) -> Vec<Region> {
        let mut homes: BTreeMap<&str, Option<&RegionName>> = BTreeMap::new();
        for scenario in self.scenarios() {
            let home = homes.entry(service(scenario)).or_default();
            *home = home.or(scenario.region.as_ref());
        }
        for moved in &self.status.moved {
            homes.entry(moved.service.as_str()).and_modify(|home| *home = moved.region.as_ref());
        }
        let probes = || self.status.probes.iter().filter(|probe| !probe.anchor);
        let regions: BTreeSet<Option<&RegionName>> = probes().map(|probe| probe.region.as_ref()).collect();
        let region = |region: Option<&RegionName>| {
            let here: Vec<&str> = homes.iter().filter(|(_, home)| **home == region).map(|(name, _)| *name).collect();
            let mut lines: Vec<Line> = probes().filter(|probe| probe.region.as_ref() == region).map(probe).collect();
            lines.sort_by_key(|line| line.tone);
            Region {
                name: region.map_or("No region given", RegionName::as_str).to_owned(),
                runs: match here.len() {
                    0 => String::new(),
                    1..=NAMED => here.join(", "),
                    many => format!("{many} services"),
                },
                probes: few(lines),
            }
        };
        regions.into_iter().map(region).collect()
    }
}

fn probe(probe: &ProbeView) -> Line {
    let (tone, health) = match probe.health {
        Health::Up if probe.degraded => (Tone::Warn, "degraded"),
        Health::Up => (Tone::Good, "up"),
        Health::Down => (Tone::Bad, "DOWN"),
        Health::Unknown => (Tone::Warn, "unknown"),
    };
    let facts = probe.facts.as_ref().filter(|_| probe.health == Health::Up);
    let role =
        facts.and_then(|facts| facts.role).map(|role| if role == Role::Primary { ", primary" } else { ", replica" });
    let lag = facts.and_then(|facts| facts.lag).map(|lag| format!(", lag {}", span(lag.time)));
    let why = if probe.why.is_empty() { String::new() } else { format!(" ({})", probe.why) };
    Line::new(tone, format!("{}: {health}{}{}{why}", probe.name, role.unwrap_or_default(), lag.unwrap_or_default()))
}
