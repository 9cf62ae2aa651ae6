//! Correlation: chooses which scenario may act when the conditions of several are met.
//!
//! A scenario *explains* those probes that its condition requires to be down and that are down. Scenarios of one
//! service that explain the same outage must not act on it one after the other:
//!
//! - The scenario that explains more ranks first. Ties go to the more specific one (it requires fewer
//!   probes down), then the more severe, then the first. So the most specific scenario that explains
//!   everything is chosen or, if there is none, the one that explains the most.
//! - Two scenarios explain the same outage if their explained probes overlap, or if a whole region or
//!   zone is down and both cover part of it; in that case only explaining more ranks higher. Unrelated
//!   failures are separate, and neither suppresses the other.
//! - An alert-only scenario does not suppress one that may act, and one whose `unless` is met suppresses
//!   none. Any other does, even if it is blocked or has already run: it pages with the reason or has done
//!   its job, and running a lesser plan instead is up to an operator (`failoverd failover`).
//! - While a probe of a broader scenario is in doubt, the narrower scenario waits: at most that probe's
//!   fall time, and after its own confirmation at most the fall time of the slowest such probe.

use std::cmp::Reverse;

use crate::decide::condition::is_dormant;
use crate::decide::context::Inputs;
use crate::decide::decider::Decider;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::placement::observe::local_failover::local_failover_wait;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::guard_name::GuardName;
use crate::model::{Choice, Hold, MonoTime, Now, Preference, ProbeName, Reach, ScenarioSettings, Truth};
use crate::plan::fall_budget;

/// Returns the correlation and lower-layer guards, in evaluation order.
pub(crate) fn correlation_guards(cx: GuardContext<'_>, index: ScenarioIndex) -> Vec<Guard> {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let wait = local_failover_wait(cx, index);
    let grace = wait.as_ref().map(|wait| wait.until);
    let lower = Guard::timed(GuardName::LowerLayersFirst, now.mono, grace, || Hold::LowerLayersFirst {
        layer: wait.map(|wait| wait.layer).unwrap_or_default(),
        until: grace.map_or(now.wall, |at| now.wall_of(at)),
    });
    let better = incident.and_then(|incident| better_scenario(inputs, now, index, incident));
    let explained = better.map(|(other, reason)| Hold::ExplainedBy {
        scenario: inputs.settings.scenarios[other].name.clone(),
        why: reason,
        down: inputs.monitor.probe_names(explained_probes(inputs.monitor, inputs.decider, other, now.mono)),
    });
    let pending = incident.and_then(|_| pending_probe(inputs, now, index, scenario, grace));
    let until = pending.as_ref().map(|(until, _)| *until);
    let correlating = Guard::timed(GuardName::Correlating, now.mono, until, || Hold::Correlating {
        probe: pending.map_or_else(|| "".into(), |(_, probe)| probe),
        until: until.map_or(now.wall, |at| now.wall_of(at)),
    });
    vec![lower, Guard::new(GuardName::ExplainedBy, explained), correlating]
}

/// Returns the probes that the scenario requires to be down and that are down.
fn explained_probes(monitor: &Monitor, decider: &Decider, index: ScenarioIndex, now: MonoTime) -> Vec<usize> {
    let wanted = decider.related[index].down_probes.iter().copied();
    wanted.filter(|probe| monitor.is_down(*probe, now)).collect()
}

/// A scenario, and the probes whose failure it explains.
struct Candidate {
    index: ScenarioIndex,
    explained: Vec<usize>,
}

/// The sort key of a candidate. The smaller key ranks first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    explained_probes: Reverse<usize>,
    watched_probes: usize,
    index: ScenarioIndex,
}

impl Candidate {
    fn new(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Self {
        Self { index, explained: explained_probes(inputs.monitor, inputs.decider, index, now.mono) }
    }

    fn rank(&self, decider: &Decider) -> Rank {
        Rank {
            explained_probes: Reverse(self.explained.len()),
            watched_probes: decider.related[self.index].down_probes.len(),
            index: self.index,
        }
    }
}

/// Returns the scenario's rivals whose conditions are met.
fn active_rivals(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Vec<Candidate> {
    let rivals = inputs.decider.related[index].rivals.iter().copied().map(ScenarioIndex);
    let active = rivals.filter(|rival| {
        let other = &inputs.settings.scenarios[*rival];
        !is_dormant(inputs.ledger, other)
            && inputs.monitor.truth(&other.when, now.mono) == Truth::True
            && !inputs.monitor.is_ruled_out(other, now.mono)
    });
    active.map(|rival| Candidate::new(inputs, now, rival)).collect()
}

/// Returns the reason that `other` ranks before `candidate`, if it does.
fn preference(inputs: Inputs<'_>, candidate: &Candidate, other: &Candidate, reach: &Reach) -> Option<Preference> {
    let explains_more = other.explained.len() > candidate.explained.len();
    let overlaps = other.explained.iter().any(|probe| candidate.explained.contains(probe));
    let is_in_reach = |scenario: &Candidate| inputs.monitor.any_in_reach(&scenario.explained, reach);
    let is_related = overlaps || (explains_more && is_in_reach(candidate) && is_in_reach(other));
    let (candidate_rank, other_rank) = (candidate.rank(inputs.decider), other.rank(inputs.decider));
    if !is_related || other_rank >= candidate_rank {
        None
    } else if explains_more {
        Some(Preference::ExplainsMore)
    } else if other_rank.watched_probes < candidate_rank.watched_probes {
        Some(Preference::MoreSpecific)
    } else {
        Some(Preference::ComesFirst)
    }
}

/// Returns the scenario that explains the outage better, and the reason.
pub(crate) fn better_scenario(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    incident: &Incident,
) -> Option<(ScenarioIndex, Preference)> {
    if inputs.decider.related[index].rivals.is_empty() {
        return None;
    }
    let own = Candidate::new(inputs, now, index);
    let reach = incident.extent.as_ref().map_or(&Reach::Services, |extent| &extent.reach);
    let rivals = active_rivals(inputs, now, index);
    let better = rivals.iter().filter_map(|rival| Some((rival, preference(inputs, &own, rival, reach)?)));
    let (best, reason) = better.min_by_key(|(rival, _)| rival.rank(inputs.decider))?;
    Some((best.index, reason))
}

/// Returns the reason that this scenario may act, or `None` if it had no competitor.
pub(crate) fn explain_choice(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    incident: &Incident,
) -> Option<Choice> {
    let own = Candidate::new(inputs, now, index);
    let reach = incident.extent.as_ref().map_or(&Reach::Services, |extent| &extent.reach);
    let rivals = active_rivals(inputs, now, index);
    let over = rivals.iter().filter_map(|rival| {
        let reason = preference(inputs, rival, &own, reach)?;
        Some((inputs.settings.scenarios[rival.index].name.clone(), reason))
    });
    let over: Vec<_> = over.collect();
    if over.is_empty() {
        return None;
    }
    let explains_all = rivals.iter().flat_map(|rival| &rival.explained).all(|probe| own.explained.contains(probe));
    Some(Choice { explains: inputs.monitor.probe_names(own.explained), all: explains_all, over })
}

/// Returns the in-doubt probe of a broader scenario, and the time until which to wait for it.
fn pending_probe(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    grace: Option<MonoTime>,
) -> Option<(MonoTime, ProbeName)> {
    let related = &inputs.decider.related[index];
    if related.broader.is_empty() {
        return None;
    }
    let met_since = inputs.decider.scenarios[index].met_since?;
    let start = inputs.monitor.outage_start(&scenario.when, now.mono)?;
    let confirmed = (met_since + scenario.confirm_for.get()).max(grace.unwrap_or(MonoTime::ZERO));
    let possible = related.broader.iter().filter(|other| {
        let other = &inputs.settings.scenarios[**other];
        !inputs.monitor.is_ruled_out(other, now.mono)
    });
    let probes = possible
        .flat_map(|other| &inputs.decider.related[*other].down_probes)
        .filter(|probe| !related.down_probes.contains(probe));
    let pending = probes.filter_map(|probe| {
        let fall_time = fall_budget(&inputs.monitor.detector_at(*probe).settings);
        let since = inputs.monitor.in_doubt_since(*probe, start, now.mono)?;
        Some(((since + fall_time).min(confirmed + fall_time), *probe))
    });
    let (until, probe) = pending.max()?;
    Some((until, inputs.monitor.detector_at(probe).settings.name.clone()))
}
