//! Lets equal probes of a database share their attempts. Each service has probes of its own, and with hundreds of
//! services on one server those would use up its connections.
//!
//! The runner knows only the first probe of each group, its lead. The engine knows them all.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::config::load::Loaded;
use kernel::model::{ProbeName, TargetHash};
use providers::scheduler::{AttemptReport, Pace, RunnerHandle, SchedulerEvent};

/// The probes that take the results of another.
#[derive(Default)]
pub(crate) struct Groups {
    leads: HashMap<ProbeName, ProbeName>,
    /// For each lead: the others, with their indexes.
    followers: HashMap<ProbeName, Vec<(ProbeName, usize)>>,
}

impl Groups {
    pub(crate) fn new(loaded: &Loaded) -> Self {
        let pairs = loaded.settings.scenarios.iter().flat_map(|scenario| &scenario.replication);
        let databases: HashSet<&ProbeName> =
            pairs.flat_map(|pair| pair.primary.iter().chain([&pair.standby])).collect();
        let (mut groups, mut by_target) = (Self::default(), HashMap::<&TargetHash, Vec<usize>>::new());
        let time_limits = loaded.time_limits();
        let terms = |index: usize| {
            let (probe, settings) = (&loaded.probes[index], &loaded.probes[index].settings);
            (&probe.role, settings.interval, settings.fast_interval, settings.timeout, time_limits[index])
        };
        for (index, probe) in loaded.probes.iter().enumerate() {
            if !probe.kind.is_active() || !databases.contains(&probe.name) {
                continue;
            }
            let candidates = by_target.entry(&probe.settings.target).or_default();
            match candidates.iter().find(|lead| terms(**lead) == terms(index)) {
                Some(lead) => groups.add(&loaded.probes[*lead].name, &probe.name, index),
                None => candidates.push(index),
            }
        }
        groups
    }

    fn add(&mut self, lead: &ProbeName, follower: &ProbeName, index: usize) {
        self.leads.insert(follower.clone(), lead.clone());
        self.followers.entry(lead.clone()).or_default().push((follower.clone(), index));
    }

    /// Returns the probe that makes the attempts, which may be this one.
    pub(crate) fn lead_of<'a>(&'a self, probe: &'a ProbeName) -> &'a ProbeName {
        self.leads.get(probe).unwrap_or(probe)
    }
}

#[derive(Default)]
struct Sharing {
    groups: Groups,
    /// For each lead: the probes that the engine wants at their fast pace.
    fast: HashMap<ProbeName, HashSet<ProbeName>>,
}

/// The probe runner as the engine sees it.
#[derive(Clone)]
pub(crate) struct Attempts {
    runner: RunnerHandle,
    state: Arc<Mutex<Sharing>>,
}

impl Attempts {
    pub(crate) fn new(runner: RunnerHandle) -> Self {
        Self { runner, state: Arc::default() }
    }

    pub(crate) fn runner(&self) -> &RunnerHandle {
        &self.runner
    }

    fn lock(&self) -> MutexGuard<'_, Sharing> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn lead_of(&self, probe: &ProbeName) -> ProbeName {
        self.lock().groups.lead_of(probe).clone()
    }

    /// Takes the groups of a new configuration. `exists` is true for its probes.
    pub(crate) fn regroup(&self, groups: Groups, exists: impl Fn(&ProbeName) -> bool) {
        let before = std::mem::replace(&mut *self.lock(), Sharing { groups, fast: HashMap::new() });
        before.fast.keys().for_each(|lead| self.runner.set_pace(lead, Pace::Normal));
        before.fast.values().flatten().filter(|probe| exists(probe)).for_each(|probe| self.set_pace(probe, true));
    }

    /// Executes [`kernel::EngineEffect::Pace`]. A group is fast while any of its probes is.
    pub(crate) fn set_pace(&self, probe: &ProbeName, is_fast: bool) {
        let Sharing { groups, fast } = &mut *self.lock();
        let lead = groups.lead_of(probe);
        let members = fast.entry(lead.clone()).or_default();
        if is_fast {
            members.insert(probe.clone());
        } else {
            members.remove(probe);
        }
        if members.is_empty() {
            fast.remove(lead);
        }
        self.runner.set_pace(lead, if fast.contains_key(lead) { Pace::Fast } else { Pace::Normal });
    }

    /// Executes the [`kernel::EngineEffect::ProbeNow`] of one evaluation, with one attempt for each group.
    pub(crate) fn probe_now(&self, probes: &[ProbeName]) {
        let state = self.lock();
        let leads: BTreeSet<&ProbeName> = probes.iter().map(|probe| state.groups.lead_of(probe)).collect();
        leads.into_iter().for_each(|lead| self.runner.probe_now(lead));
    }

    /// Returns a copy of a lead's report for each other probe of its group.
    pub(crate) fn copies_of(&self, event: &SchedulerEvent) -> Vec<SchedulerEvent> {
        let SchedulerEvent::Report(report) = event else { return Vec::new() };
        let copy = |(probe, index): &(ProbeName, usize)| AttemptReport {
            probe: probe.clone(),
            index: *index,
            ..report.clone()
        };
        let state = self.lock();
        state.groups.followers.get(&report.probe).into_iter().flatten().map(copy).map(SchedulerEvent::Report).collect()
    }
}
