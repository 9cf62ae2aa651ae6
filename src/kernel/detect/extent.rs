//! Determines the extent of an outage: individual services, one zone, or the region.
//!
//! A region or zone is entirely down if at least two of its probes are Down, none is Up, and more are Down than have no
//! verdict. Probes without a verdict do not count as down and are listed separately. If all probes of a region are in
//! one zone, the two cannot be distinguished and the zone is reported.

use crate::detect::monitor::Monitor;
use crate::model::detection::extent::MAX_STORED_NAMES;
use crate::model::{Condition, Extent, MonoTime, ProbeName, Reach, RegionName, Verdict, ZoneName};

impl Monitor {
    /// Returns the extent of the outage that `condition` covers, or `None` if none of its probes is down.
    pub(crate) fn extent(&self, condition: &Condition, now: MonoTime) -> Option<Extent> {
        let extent = self.down_extent(condition, now)?;
        Some(self.with_unclear(extent, now))
    }

    /// Returns the extent without the inconclusive probes. Cheap enough to call on each observation.
    pub(crate) fn down_extent(&self, condition: &Condition, now: MonoTime) -> Option<Extent> {
        let down_probes = condition.down_probes();
        let indices: Vec<usize> = down_probes.iter().filter_map(|probe| self.index.get(probe).copied()).collect();
        let indices: Vec<usize> = indices.into_iter().filter(|index| self.is_down(*index, now)).collect();
        if indices.is_empty() {
            return None;
        }
        let reach = self.reach(&indices, now);
        let others =
            self.members(&reach).into_iter().filter(|index| !indices.contains(index) && self.is_down(*index, now));
        let others: Vec<usize> = others.collect();
        let omitted = others.len().saturating_sub(MAX_STORED_NAMES);
        let down = indices.iter().copied().chain(others.into_iter().take(MAX_STORED_NAMES)).collect();
        Some(Extent { reach, down: self.probe_names(down), more: omitted, ..Extent::default() })
    }

    /// Adds the probes that currently have no verdict.
    pub(crate) fn with_unclear(&self, mut extent: Extent, now: MonoTime) -> Extent {
        let mut candidates = self.members(&extent.reach);
        if extent.reach == Reach::Services {
            let mut regions: Vec<&Option<RegionName>> =
                extent.down.iter().filter_map(|probe| self.index.get(probe)).map(|index| self.region(*index)).collect();
            regions.sort_unstable();
            regions.dedup();
            let regions = regions.into_iter().filter(|region| region.is_some());
            candidates = regions.filter_map(|region| self.probes_by_region.get(region)).flatten().copied().collect();
        }
        let unclear =
            candidates.into_iter().filter(|index| matches!(self.verdict(*index, now), Verdict::Inconclusive(_)));
        let unclear: Vec<usize> = unclear.collect();
        extent.more_unclear = unclear.len().saturating_sub(MAX_STORED_NAMES);
        extent.unclear = self.probe_names(unclear.into_iter().take(MAX_STORED_NAMES).collect());
        extent
    }

    fn reach(&self, down: &[usize], now: MonoTime) -> Reach {
        // Probes without a region label give no location.
        let mut regions: Vec<&RegionName> = down.iter().filter_map(|index| self.region(*index).as_ref()).collect();
        regions.dedup();
        if let [region] = regions[..] {
            let reach = Reach::Region { region: region.clone() };
            let members = self.members(&reach);
            let first = members.first().and_then(|index| self.zone(*index));
            let one_zone = first.is_some() && members.iter().all(|index| self.zone(*index) == first);
            if !one_zone && self.is_entirely_down(&reach, &members, now) {
                return reach;
            }
        }
        let zoned = down.iter().filter_map(|index| Some((self.region(*index), self.zone(*index)?)));
        let mut zones: Vec<(&Option<RegionName>, &ZoneName)> = zoned.collect();
        zones.dedup();
        if let [(region, zone)] = zones[..] {
            let reach = Reach::Zone { zone: zone.clone(), region: region.clone() };
            if self.is_entirely_down(&reach, &self.members(&reach), now) {
                return reach;
            }
        }
        Reach::Services
    }

    /// Returns true if the zone or region is entirely down. The result is cached, because every scenario of a region
    /// needs it.
    fn is_entirely_down(&self, reach: &Reach, members: &[usize], now: MonoTime) -> bool {
        if let Some(cached) = self.outage_cache.borrow().get(reach) {
            return *cached;
        }
        let is_down = self.are_down(members, now);
        self.outage_cache.borrow_mut().insert(reach.clone(), is_down);
        is_down
    }

    /// Stops at the first probe that is Up.
    fn are_down(&self, members: &[usize], now: MonoTime) -> bool {
        let (mut down, mut unclear) = (0, 0);
        for index in members {
            match self.verdict(*index, now) {
                Verdict::Up => return false,
                Verdict::Down { .. } => down += 1,
                Verdict::Inconclusive(_) => unclear += 1,
            }
        }
        down >= 2 && down > unclear
    }

    fn members(&self, reach: &Reach) -> Vec<usize> {
        let probes_in = |region: &Option<RegionName>| self.probes_by_region.get(region).into_iter().flatten().copied();
        match reach {
            Reach::Services => Vec::new(),
            Reach::Zone { zone, region } => probes_in(region).filter(|index| self.zone(*index) == Some(zone)).collect(),
            Reach::Region { region } => probes_in(&Some(region.clone())).collect(),
        }
    }

    pub(crate) fn is_down(&self, index: usize, now: MonoTime) -> bool {
        matches!(self.verdict(index, now), Verdict::Down { .. })
    }

    fn region(&self, index: usize) -> &Option<RegionName> {
        &self.settings.probes[index].region
    }

    fn zone(&self, index: usize) -> Option<&ZoneName> {
        self.settings.probes[index].zone.as_ref()
    }

    pub(crate) fn probe_names(&self, mut probes: Vec<usize>) -> Vec<ProbeName> {
        probes.sort_unstable();
        probes.dedup();
        probes.into_iter().map(|index| self.settings.probes[index].name.clone()).collect()
    }

    pub(crate) fn any_in_reach(&self, probes: &[usize], reach: &Reach) -> bool {
        probes.iter().map(|index| &self.settings.probes[*index]).any(|probe| match reach {
            Reach::Services => false,
            Reach::Zone { zone, region } => probe.zone.as_ref() == Some(zone) && probe.region == *region,
            Reach::Region { region } => probe.region.as_ref() == Some(region),
        })
    }
}
