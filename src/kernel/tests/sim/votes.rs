//! A second, simple implementation of votes, quorum and confirmation, computed from the observations that the engine
//! received.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use failoverd_kernel::model::*;

#[derive(Clone, Debug, Default)]
struct LocalProbe {
    newest: Option<MonoTime>,
    health: Option<Health>,
    good: u32,
    bad: u32,
    unknown: u32,
    first_bad: Option<MonoTime>,
    supported_at: MonoTime,
    last_up: Option<MonoTime>,
    /// The start of the current series of failures. A tilt does not reset it.
    failing_since: Option<MonoTime>,
}

#[derive(Clone, Debug)]
struct WitnessVote {
    domain: FailureDomain,
    health: Health,
    observed_at: MonoTime,
    first_bad: Option<MonoTime>,
}

#[derive(Debug, Default)]
pub struct Votes {
    local: BTreeMap<ProbeName, LocalProbe>,
    witness_votes: BTreeMap<(ProbeName, VantageId), WitnessVote>,
    /// The time at which each witness domain last saw the database up, regardless of its later votes.
    witness_last_up: BTreeMap<FailureDomain, MonoTime>,
    tilt_until: Option<MonoTime>,
    /// The start time of this incarnation.
    pub started: MonoTime,
    /// The time since which each scenario's condition has been met by quorum.
    met_since: BTreeMap<ScenarioName, MonoTime>,
    /// The earlier periods in which each scenario's condition was met by quorum.
    bursts: BTreeMap<ScenarioName, Vec<(MonoTime, MonoTime)>>,
    /// Like `met_since`, but by the remaining vantages if the only witness may have failed with the region.
    met_without_quorum_since: BTreeMap<ScenarioName, MonoTime>,
    /// The start time and result of each probe's last conclusive local attempt.
    last_attempts: BTreeMap<ProbeName, (MonoTime, Health)>,
    /// The lags that the standby reported.
    lags: Vec<(MonoTime, Duration)>,
    /// The primary's last report of synchronous commit.
    synchronous: Option<(MonoTime, bool)>,
    /// The primary's log offset at each observation.
    primary_offsets: Vec<(MonoTime, u64)>,
    /// The standby's received log offset at its last observation.
    standby_offset: Option<(MonoTime, u64)>,
}

impl Votes {
    pub fn reset(&mut self) {
        *self = Self::default();
    }

    /// Restores the replication state that the journal passes to a new incarnation.
    pub fn restore_evidence(&mut self, now: Now, evidence: &ReplicationEvidence) {
        let mono = |at: WallTime| now.mono_of(at).min(now.mono);
        let db = self.local.entry("db".into()).or_default();
        db.last_up = db.last_up.or(evidence.primary_up.map(mono));
        if evidence.synchronous && evidence.down_since.is_some() && self.synchronous.is_none() {
            self.synchronous = Some((now.mono, true));
        }
        if let Some((at, lag)) = evidence.lag.filter(|_| self.lags.is_empty()) {
            self.lags.push((mono(at), lag.time));
        }
    }

    pub fn record_observation(&mut self, settings: &ProbeSettings, started: MonoTime, observation: &ProbeObservation) {
        let local = self.local.entry(settings.name.clone()).or_default();
        if local.newest.is_some_and(|newest| started <= newest) {
            return;
        }
        local.newest = Some(started);
        let health = observation.health();
        // An Unknown observation does not replace an earlier result.
        if health != Health::Unknown {
            self.last_attempts.insert(settings.name.clone(), (started, health));
        }
        if let Some(lag) = observation.facts().and_then(|facts| facts.lag) {
            self.lags.push((started, lag.time));
        }
        if let Some(is_synchronous) = observation.facts().and_then(|facts| facts.synchronous) {
            self.synchronous = Some((started, is_synchronous));
        }
        match observation.facts().map(|facts| (facts.role, facts.offset)) {
            Some((Some(Role::Primary), Some(offset))) => self.primary_offsets.push((started, offset)),
            Some((Some(Role::Replica), Some(offset))) => self.standby_offset = Some((started, offset)),
            _ => {}
        }
        let is_unchanged = local.health == Some(health);
        let concluded = match health {
            Health::Up => {
                (local.bad, local.unknown, local.good, local.last_up) = (0, 0, local.good + 1, Some(started));
                local.failing_since = None;
                local.good >= settings.rise || local.health.is_none() || is_unchanged
            }
            Health::Down => {
                if local.bad == 0 && !is_unchanged {
                    local.first_bad = Some(started);
                }
                local.failing_since.get_or_insert(started);
                (local.good, local.unknown, local.bad) = (0, 0, local.bad + 1);
                local.bad >= settings.fall || is_unchanged
            }
            Health::Unknown => {
                local.unknown += 1;
                local.unknown >= settings.fall && !is_unchanged
            }
        };
        if concluded {
            (local.health, local.supported_at) = (Some(health), started);
            match health {
                Health::Up => local.first_bad = None,
                Health::Down => {}
                Health::Unknown => (local.good, local.bad, local.first_bad, local.failing_since) = (0, 0, None, None),
            }
        }
    }

    pub fn record_vote(&mut self, event: &failoverd_kernel::EngineEvent, now: MonoTime) {
        let failoverd_kernel::EngineEvent::PeerVote { vantage, domain, probe, health, seen, first_bad, .. } = event
        else {
            return;
        };
        let vote = WitnessVote {
            domain: domain.clone(),
            health: *health,
            observed_at: *seen.min(&now),
            first_bad: *first_bad,
        };
        if vote.health == Health::Up && probe.as_str() == "db" {
            let last_up = self.witness_last_up.entry(vote.domain.clone()).or_insert(vote.observed_at);
            *last_up = vote.observed_at.max(*last_up);
        }
        let key = (probe.clone(), vantage.clone());
        if self.witness_votes.get(&key).is_none_or(|previous| previous.observed_at < vote.observed_at) {
            self.witness_votes.insert(key, vote);
        }
    }

    pub fn record_stall(&mut self, until: MonoTime) {
        for local in self.local.values_mut() {
            let retained = LocalProbe {
                newest: local.newest,
                last_up: local.last_up,
                failing_since: local.failing_since,
                ..LocalProbe::default()
            };
            *local = retained;
        }
        self.witness_votes.clear();
        self.met_since.clear();
        self.met_without_quorum_since.clear();
        self.tilt_until = Some(until);
    }

    pub fn in_tilt(&self, now: MonoTime) -> bool {
        self.tilt_until.is_some_and(|until| now < until)
    }

    /// Returns true if a quorum of failure domains, each with one vote, agrees that the probe is down.
    fn is_down(&self, settings: &Settings, probe: &str, now: MonoTime) -> bool {
        let name = ProbeName::from(probe);
        let Some(max_age) = settings.probe(&name).map(|probe| probe.max_age.get()) else { return false };
        let mut domains: BTreeMap<FailureDomain, Vec<Health>> = BTreeMap::new();
        if let Some((local, health)) = self.local.get(&name).and_then(|local| Some((local, local.health?)))
            && now.since(local.supported_at) <= max_age
        {
            let is_isolated = health == Health::Down && !self.anchors_are_up(settings, local.first_bad.unwrap_or(now));
            domains.entry(settings.domain.clone()).or_default().push(if is_isolated {
                Health::Unknown
            } else {
                health
            });
        }
        for ((_, _), vote) in self.witness_votes.iter().filter(|((voted_probe, _), _)| *voted_probe == name) {
            if now.since(vote.observed_at) <= max_age {
                domains.entry(vote.domain.clone()).or_default().push(vote.health);
            }
        }
        let agree = |wanted| {
            domains.values().filter(|healths| healths.iter().all(|domain_vote| *domain_vote == wanted)).count()
        };
        let quorum = settings.quorum as usize;
        !self.in_tilt(now) && agree(Health::Down) >= quorum && agree(Health::Up) < quorum
    }

    /// Returns true if the local vote is Down and the only witness is silent and in the probe's region.
    fn is_presumed_down(&self, settings: &Settings, probe: &str, now: MonoTime) -> bool {
        let name = ProbeName::from(probe);
        let Some(probe_settings) = settings.probe(&name).filter(|_| !self.in_tilt(now) && !settings.anchors.is_empty())
        else {
            return false;
        };
        let max_age = probe_settings.max_age.get();
        let local = self.local.get(&name).filter(|local| local.health == Some(Health::Down));
        let is_locally_down = local.is_some_and(|local| {
            now.since(local.supported_at) <= max_age && self.anchors_are_up(settings, local.first_bad.unwrap_or(now))
        });
        let silent = |witness: &WitnessSettings| {
            let votes = self.witness_votes.iter().filter(|((_, vantage), _)| *vantage == witness.name);
            let last = votes.map(|(_, vote)| vote.observed_at).max().unwrap_or(self.started);
            now.since(last) > max_age
        };
        let in_failed_region = |witness: &WitnessSettings| {
            probe_settings.region.as_ref().is_some_and(|r| r.as_str() == witness.domain.as_str())
        };
        is_locally_down
            && settings.quorum == 2
            && settings.witnesses.len() == 1
            && settings.witnesses.iter().all(|w| silent(w) && in_failed_region(w))
    }

    fn has_failed(&self, settings: &Settings, probe: &str, now: MonoTime) -> bool {
        self.is_down(settings, probe, now) || self.is_presumed_down(settings, probe, now)
    }

    fn anchors_are_up(&self, settings: &Settings, since: MonoTime) -> bool {
        let responding = settings.anchors.iter().filter_map(|anchor| self.local.get(anchor));
        let responding = responding.filter(|local| local.health == Some(Health::Up) && local.last_up >= Some(since));
        responding.count() >= settings.anchors_at_least as usize
    }

    /// Returns the probes of the scenario's condition that are down by quorum.
    pub fn explained_probes(
        &self,
        settings: &Settings,
        scenario: &ScenarioSettings,
        now: MonoTime,
    ) -> BTreeSet<ProbeName> {
        let wanted = scenario.when.down_probes().into_iter();
        wanted.filter(|probe| self.is_down(settings, probe.as_str(), now)).collect()
    }

    /// Updates the time since which each scenario's condition has been met. Must be called for every event.
    pub fn update_confirmation(&mut self, settings: &Settings, now: MonoTime) {
        let before = self.met_since.clone();
        self.update_met_since(settings, now);
        for (scenario, since) in before.into_iter().filter(|(scenario, _)| !self.met_since.contains_key(scenario)) {
            self.bursts.entry(scenario).or_default().push((since, now));
        }
    }

    /// True if at least two earlier bursts and the present one add up to `confirm_for` within the longest window.
    pub fn is_confirmed_by_bursts(&self, scenario: &ScenarioSettings, met_for: Duration, now: MonoTime) -> bool {
        let window = scenario.rto.get().max(scenario.confirm_for.get() * 8) + met_for;
        let bursts = self.bursts.get(&scenario.name).into_iter().flatten().filter(|(_, end)| now.since(*end) <= window);
        let bursts: Vec<Duration> = bursts.map(|(start, end)| end.since(*start)).collect();
        bursts.len() >= 2 && bursts.iter().sum::<Duration>() + met_for >= scenario.confirm_for.get()
    }

    fn update_met_since(&mut self, settings: &Settings, now: MonoTime) {
        let any_down = self.local.values().any(|local| local.health == Some(Health::Down))
            || self.witness_votes.values().any(|vote| vote.health == Health::Down);
        if !any_down {
            self.met_without_quorum_since.clear();
            return self.met_since.clear();
        }
        for scenario in &settings.scenarios {
            let wanted = scenario.when.down_probes();
            let count = |is_down: &dyn Fn(&str) -> bool| wanted.iter().filter(|probe| is_down(probe.as_str())).count();
            let by_quorum = count(&|probe| self.is_down(settings, probe, now));
            let without_quorum = count(&|probe| self.has_failed(settings, probe, now));
            let required = required_weight(&scenario.when) as usize;
            for (met_since, down) in
                [(&mut self.met_since, by_quorum), (&mut self.met_without_quorum_since, without_quorum)]
            {
                if down >= required {
                    met_since.entry(scenario.name.clone()).or_insert(now);
                } else {
                    met_since.remove(&scenario.name);
                }
            }
        }
    }

    /// Returns how long the scenario's condition has been met without interruption, or `None` if it is not met. If
    /// `without_quorum` is true, the remaining vantages are enough.
    pub fn met_for(&self, scenario: &ScenarioName, without_quorum: bool, now: MonoTime) -> Option<Duration> {
        let met_since = if without_quorum { &self.met_without_quorum_since } else { &self.met_since };
        met_since.get(scenario).map(|since| now.since(*since))
    }

    /// Returns the start of the current series of local failures of a probe that is not down by quorum.
    pub fn doubted_since(&self, settings: &Settings, probe: &ProbeName, now: MonoTime) -> Option<MonoTime> {
        let local = self.local.get(probe)?;
        local.first_bad.filter(|_| !self.is_down(settings, probe.as_str(), now))
    }

    /// Returns true if enough probes were seen down since `since`, locally or, without a local result, by a quorum of
    /// witnesses.
    pub fn precheck_saw_down(
        &self,
        settings: &Settings,
        minimum: (&[&str], usize),
        since: MonoTime,
        now: MonoTime,
    ) -> bool {
        let confirmed = |probe: &str| {
            let name = ProbeName::from(probe);
            match self.last_attempts.get(&name).filter(|(started, _)| *started >= since) {
                Some((_, Health::Up)) => return false,
                Some((_, Health::Down)) if self.anchors_are_up(settings, since) => return true,
                _ => {}
            }
            let others = self.witness_votes.iter().filter(|((voted_probe, _), vote)| {
                *voted_probe == name && vote.health == Health::Down && vote.domain != settings.domain
            });
            let max_age = settings.probes[0].max_age.get();
            let mut domains: Vec<_> =
                others.filter(|(_, v)| now.since(v.observed_at) <= max_age).map(|(_, v)| &v.domain).collect();
            domains.sort_unstable();
            domains.dedup();
            domains.len() >= settings.quorum as usize
        };
        let (probes, weight) = minimum;
        probes.iter().filter(|probe| confirmed(probe)).count() >= weight
    }

    /// Returns the time since which every vantage that votes the database Down has seen it down, or `None` if it is not
    /// down.
    pub fn database_failed_at(&self, settings: &Settings, now: MonoTime) -> Option<MonoTime> {
        if !self.has_failed(settings, "db", now) {
            return None;
        }
        let db = self.local.get(&"db".into());
        let max_age = settings.probe(&"db".into())?.max_age.get();
        let local = db.filter(|db| db.health == Some(Health::Down) && now.since(db.supported_at) <= max_age);
        let witnesses = self.database_votes().filter(|vote| now.since(vote.observed_at) <= max_age);
        let bad = local.and_then(|db| db.failing_since).max(witnesses.filter_map(|vote| vote.first_bad).max())?;
        // A database that responded to any vantage after that may have accepted writes.
        let last_up = self.last_up_times(settings, now).into_iter().max();
        Some(last_up.map_or(bad, |last_up| last_up.max(bad)))
    }

    /// Returns the times at which the database was last seen up, locally and by each witness domain.
    fn last_up_times(&self, settings: &Settings, now: MonoTime) -> Vec<MonoTime> {
        self.local_last_up().into_iter().chain(self.witness_last_up_times(settings, now)).collect()
    }

    fn local_last_up(&self) -> Option<MonoTime> {
        self.local.get(&"db".into()).and_then(|db| db.last_up)
    }

    fn witness_last_up_times(&self, settings: &Settings, now: MonoTime) -> Vec<MonoTime> {
        let Some(probe) = settings.probe(&"db".into()) else { return Vec::new() };
        let mut by_domain = self.witness_last_up.clone();
        for vote in self.database_votes().filter(|vote| now.since(vote.observed_at) <= probe.max_age.get()) {
            // A witness that saw it down saw it up at the attempt before.
            let Some(up) = vote.first_bad.map(|bad| bad.minus(probe.interval.get())) else { continue };
            let last_up = by_domain.entry(vote.domain.clone()).or_insert(up);
            *last_up = up.max(*last_up);
        }
        let mut by_domain: Vec<MonoTime> = by_domain.into_values().collect();
        by_domain.sort_unstable();
        by_domain
    }

    /// Returns the last time at which the database was certainly up: seen locally, or by a quorum of witnesses, since
    /// one witness may lie.
    fn certainly_up_until(&self, settings: &Settings, now: MonoTime) -> Option<MonoTime> {
        let witnesses = self.witness_last_up_times(settings, now);
        let quorum_index = witnesses.len().checked_sub(settings.quorum.max(1) as usize);
        self.local_last_up().max(quorum_index.map(|index| witnesses[index]))
    }

    fn database_votes(&self) -> impl Iterator<Item = &WitnessVote> {
        self.witness_votes.iter().filter(|((voted_probe, _), _)| voted_probe.as_str() == "db").map(|(_, vote)| vote)
    }

    /// Returns the loss that a promotion would cause, based on observations and restored state. This is the standby's
    /// lag at its last observation before the database failed, plus the time since then.
    pub fn predicted_loss(&self, settings: &Settings, now: MonoTime) -> Option<Duration> {
        let until = self.database_failed_at(settings, now).unwrap_or(now);
        if self.was_synchronous(settings, until) {
            return Some(Duration::ZERO);
        }
        if let (Some((_, received)), false) = (self.standby_offset, self.primary_offsets.is_empty()) {
            return self.primary_offsets.iter().rev().find(|(_, end)| *end <= received).map(|(at, _)| until.since(*at));
        }
        let last_up = self.certainly_up_until(settings, now)?;
        let (at, lag) = self.lags.iter().rev().find(|(at, _)| *at <= last_up)?;
        Some(*lag + until.since(*at))
    }

    /// Returns true if the primary's last report before `until` showed synchronous commit.
    pub fn was_synchronous(&self, settings: &Settings, until: MonoTime) -> bool {
        let max_age = settings.probe(&"db".into()).map_or(Duration::ZERO, |probe| probe.max_age.get());
        // Writes that the standby still lacked at a later observation were not synchronous.
        let timeout = settings.probe(&"db".into()).map_or(Duration::ZERO, |probe| probe.timeout.get());
        // The first offset beyond the standby's may belong to commits that are still waiting.
        let ran_ahead = self.standby_offset.is_some_and(|(observed_at, received)| {
            let mut beyond = self.primary_offsets.iter().filter(|(_, end)| *end > received);
            let first = beyond.next().map(|(_, end)| *end);
            beyond.find(|(_, end)| Some(*end) != first).is_some_and(|(at, _)| *at <= observed_at.minus(timeout))
        });
        self.synchronous.is_some_and(|(at, is_synchronous)| is_synchronous && at >= until.minus(max_age)) && !ran_ahead
    }

    /// Returns true if this lag was measured at `at`.
    pub fn was_measured(&self, at: MonoTime, lag: Duration) -> bool {
        // The journal stores times in milliseconds.
        let near = |sample: MonoTime| sample.since(at).max(at.since(sample)) <= Duration::from_millis(2);
        let derived = self.primary_offsets.iter().any(|(sample, _)| {
            let (lag, sample) = (lag.as_millis(), at.since(*sample).as_millis());
            lag.abs_diff(sample) <= 2
        });
        derived || self.lags.iter().any(|(sample, value)| near(*sample) && *value == lag)
    }
}

/// Returns the number of a condition's probes that must be down.
fn required_weight(when: &Condition) -> u32 {
    match when {
        Condition::AtLeast { weight, .. } => *weight,
        _ => 1,
    }
}
