//! Correlation: which of several scenarios that hold at the same time may act.
//!
//! A scenario *explains* what is down of the probes that it wants down. Scenarios of one service that
//! explain the same outage must not act for it one after the other:
//!
//! - What explains more comes first; of those that explain as much, the more specific (it wants fewer
//!   probes down), then the more severe, then the first. So the most specific that explains all is
//!   chosen, and where none explains all, the one that explains the most.
//! - Two explain the same outage where what they explain overlaps, or where the region or zone is down
//!   as a whole and both want down a part of it: there only what explains more comes first. Two faults
//!   that have nothing in common are two, and neither hides the other.
//! - One that may only alert hides none that may act, and one whose `unless` holds hides none. Every
//!   other one does, also where it cannot act itself now, or has had its run: it pages why, or has
//!   done what was to be done, and a lesser plan in its place is for a person (`failoverd failover`).
//! - While a probe that a broader scenario wants down is in doubt, the narrow one waits; no longer than
//!   that probe needs to fall, and beyond its own confirmation never longer than the slowest of them.

use std::cmp::Reverse;

use crate::decide::decider::Decider;
use crate::decide::policy::Guard;
use crate::detect::monitor::Monitor;
use crate::journal::book::Journal;
use crate::journal::incident::Incident;
use crate::model::{
    Choice, Health, HoldReason, MonoTime, Now, Preference, ProbeName, Reach, ScenarioSettings, Truth, Verdict,
};
use crate::plan::fall_budget;

impl Decider {
    /// The guards of correlation and of the lower layers, in the order in which they are asked.
    pub(crate) fn correlation_guards(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
    ) -> Vec<Guard> {
        let grace = incident.and_then(|incident| self.journal.grace_of_lower_layers(now, scenario, incident));
        let layer = scenario.local_failover_first.as_ref();
        let lower = Guard::timed("lower_layers_first", now.mono, grace, || HoldReason::LowerLayersFirst {
            layer: layer.map(|lower| lower.layer.clone()).unwrap_or_default(),
            until: grace.map_or(now.wall, |at| now.wall_of(at)),
        });
        let better = incident.and_then(|incident| self.better(now, index, incident));
        let explained = better.map(|(other, why)| HoldReason::ExplainedBy {
            scenario: self.monitor.settings.scenarios[other].name.clone(),
            why,
            down: self.monitor.named(self.explained(other, now.mono)),
        });
        let doubt = incident.and_then(|_| self.doubt(now, index, scenario, grace));
        let until = doubt.as_ref().map(|(until, _)| *until);
        let correlating = Guard::timed("correlating", now.mono, until, || HoldReason::Correlating {
            probe: doubt.map_or_else(|| "".into(), |(_, probe)| probe),
            until: until.map_or(now.wall, |at| now.wall_of(at)),
        });
        vec![lower, Guard::new("explained_by", explained), correlating]
    }

    /// What is down of what the scenario wants down.
    fn explained(&self, index: usize, now: MonoTime) -> Vec<usize> {
        let wanted = self.related[index].wanted.iter().copied();
        wanted.filter(|probe| self.monitor.is_down(*probe, now)).collect()
    }

    /// The rivals of a scenario that hold now, with what they explain.
    fn holding_rivals(&self, now: Now, index: usize) -> Vec<(usize, Vec<usize>)> {
        let rivals = self.related[index].rivals.iter().copied();
        let holding = rivals.filter(|rival| {
            let other = &self.monitor.settings.scenarios[*rival];
            self.monitor.truth(&other.when, now.mono) == Truth::True && !self.monitor.is_ruled_out(other, now.mono)
        });
        holding.map(|rival| (rival, self.explained(rival, now.mono))).collect()
    }

    /// What comes first of two that explain something: the lesser key.
    fn rank(&self, index: usize, explained: &[usize]) -> (Reverse<usize>, usize, usize) {
        (Reverse(explained.len()), self.related[index].wanted.len(), index)
    }

    /// Does the second come before the first, and in which way?
    fn preference(&self, own: (usize, &[usize]), other: (usize, &[usize]), reach: &Reach) -> Option<Preference> {
        let more = other.1.len() > own.1.len();
        let overlap = other.1.iter().any(|probe| own.1.contains(probe));
        let related =
            overlap || (more && self.monitor.has_part_in(own.1, reach) && self.monitor.has_part_in(other.1, reach));
        let (mine, theirs) = (self.rank(own.0, own.1), self.rank(other.0, other.1));
        (related && theirs < mine).then_some(match () {
            () if more => Preference::ExplainsMore,
            () if theirs.1 < mine.1 => Preference::MoreSpecific,
            () => Preference::ComesFirst,
        })
    }

    /// The scenario that explains better what is down, and in which way.
    pub(crate) fn better(&self, now: Now, index: usize, incident: &Incident) -> Option<(usize, Preference)> {
        if self.related[index].rivals.is_empty() {
            return None;
        }
        let own = self.explained(index, now.mono);
        let reach = incident.extent.as_ref().map_or(&Reach::Services, |extent| &extent.reach);
        let rivals = self.holding_rivals(now, index);
        let better = rivals.iter().filter_map(|(rival, theirs)| {
            let why = self.preference((index, &own), (*rival, theirs), reach)?;
            Some((self.rank(*rival, theirs), *rival, why))
        });
        better.min_by_key(|(rank, ..)| *rank).map(|(_, rival, why)| (rival, why))
    }

    /// Why it is this one that may act; `None` where there was nothing to choose from.
    pub(crate) fn choice(&self, now: Now, index: usize, incident: &Incident) -> Option<Choice> {
        let own = self.explained(index, now.mono);
        let reach = incident.extent.as_ref().map_or(&Reach::Services, |extent| &extent.reach);
        let rivals = self.holding_rivals(now, index);
        let over = rivals.iter().filter_map(|(rival, theirs)| {
            let why = self.preference((*rival, theirs), (index, &own), reach)?;
            Some((self.monitor.settings.scenarios[*rival].name.clone(), why))
        });
        let over: Vec<_> = over.collect();
        let all = rivals.iter().flat_map(|(_, theirs)| theirs).all(|probe| own.contains(probe));
        (!over.is_empty()).then(|| Choice { explains: self.monitor.named(own), all, over })
    }

    /// Until when a probe that a broader scenario wants down is in doubt, and which.
    fn doubt(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        grace: Option<MonoTime>,
    ) -> Option<(MonoTime, ProbeName)> {
        let related = &self.related[index];
        let held = self.scenarios[index].held_since.filter(|_| !related.broader.is_empty())?;
        let start = self.monitor.outage_start(&scenario.when, now.mono)?;
        let confirmed = (held + scenario.confirm_for.get()).max(grace.unwrap_or(MonoTime::ZERO));
        let possible = related.broader.iter().filter(|other| {
            let other = &self.monitor.settings.scenarios[**other];
            !self.monitor.is_ruled_out(other, now.mono)
        });
        let probes =
            possible.flat_map(|other| &self.related[*other].wanted).filter(|probe| !related.wanted.contains(probe));
        let doubts = probes.filter_map(|probe| {
            let falls = fall_budget(&self.monitor.detectors[*probe].settings);
            let since = self.monitor.doubted_since(*probe, start, now.mono)?;
            Some(((since + falls).min(confirmed + falls), *probe))
        });
        let (until, probe) = doubts.max()?;
        Some((until, self.monitor.detectors[probe].settings.name.clone()))
    }
}

impl Journal {
    /// When the grace of the lower layers ends: from the first bad observation on, by the monotonic clock.
    fn grace_of_lower_layers(&self, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> Option<MonoTime> {
        let lower = scenario.local_failover_first.as_ref()?;
        let passed = self.times.since_outage(&incident.id, now.mono).unwrap_or_default();
        Some(now.mono + lower.grace.get().saturating_sub(passed))
    }
}

impl Monitor {
    /// Its owner says that in this case it is not meant. Where that cannot be told it may be.
    fn is_ruled_out(&self, scenario: &ScenarioSettings, now: MonoTime) -> bool {
        scenario.unless.iter().any(|veto| self.truth(veto, now) == Truth::True)
    }

    fn has_part_in(&self, probes: &[usize], reach: &Reach) -> bool {
        probes.iter().map(|index| &self.settings.probes[*index]).any(|probe| match reach {
            Reach::Services => false,
            Reach::Zone { zone, region } => probe.zone.as_ref() == Some(zone) && probe.region == *region,
            Reach::Region { region } => probe.region.as_ref() == Some(region),
        })
    }

    /// Since when it is in doubt whether a probe is part of an outage that began at `start`: since the bad
    /// observation that has made it Down for nobody or too few yet, by the vantage that saw one last; or since
    /// `start`, where it was not seen well since.
    pub(super) fn doubted_since(&self, index: usize, start: MonoTime, now: MonoTime) -> Option<MonoTime> {
        let verdict = self.verdict(index, now);
        if let Verdict::Down { .. } = verdict {
            return None;
        }
        let own = &self.detectors[index];
        let peers = self.peers[index].iter().filter(|peer| peer.is_fresh(now, own.settings.max_age));
        let bad = peers.clone().filter_map(|peer| peer.first_bad).chain(own.first_bad()).max();
        let well = peers.filter(|peer| peer.health == Health::Up).map(|peer| peer.seen).chain(own.last_up);
        let well = well.max().filter(|_| verdict == Verdict::Up);
        bad.or_else(|| (well < Some(start)).then_some(start))
    }
}
