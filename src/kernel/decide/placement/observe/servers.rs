//! Reads the roles that the databases and the traffic of a service report.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::alert_state::MIN_DURATION;
use crate::decide::placement::observe::names::Names;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::regions::parts::promotions;
use crate::decide::regions::stored::{Direction, active_directions, last_run_end};
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::check_lineage;
use crate::model::indexes::ScenarioIndex;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    CauseKind, Condition, Epoch, Health, MonoTime, Now, ProbeName, RegionName, Role, ServiceName, Symptom, Verdict,
};
use crate::wording::placement::ForeignRecord;

/// Returns the state that a database's probe has reported since `since`.
fn database_state(detector: &Detector, since: Option<MonoTime>, now: MonoTime) -> Database {
    let is_reported = detector.has_current_facts(now) && detector.facts_at >= since;
    let is_writable_replica = detector.is_writable_replica() && !is_caused(Harm::WritableStandbyIgnored);
    let role = if is_reported { detector.role() } else { None };
    match (role, detector.health()) {
        (Some(Role::Primary), _) if detector.is_fenced() => Database::Fenced,
        (Some(Role::Primary), _) => Database::Writable,
        (Some(Role::Replica), _) if is_writable_replica => Database::WritableStandby,
        (Some(Role::Replica), _) => Database::Standby,
        (None, Some(Health::Down)) => Database::Down,
        (None, Some(Health::Up)) if detector.role().is_none() && detector.is_fresh(now) => Database::Unspecified,
        (None, _) => Database::Unknown,
    }
}

/// How recent the evidence about a direction is.
#[derive(Default)]
pub(crate) struct Freshness {
    /// The probes that have made no attempt since the given time.
    pub(crate) outdated: Vec<ProbeName>,
    /// The longest time that any of the probes may take to give a new result.
    pub(crate) max_age: Duration,
}

/// The observations of a direction's two regions since the service's last run.
#[derive(Clone, Copy)]
pub(super) struct Observed<'a> {
    inputs: Inputs<'a>,
    direction: Direction<'a>,
    now: Now,
    since: Option<MonoTime>,
}

impl<'a> Observed<'a> {
    pub(super) fn new(inputs: Inputs<'a>, now: Now, direction: Direction<'a>) -> Self {
        let fenced = direction.pending(inputs.ledger).and_then(|_| last_run_end(inputs, now, &direction.fence_lane()));
        Self { inputs, direction, now, since: last_run_end(inputs, now, direction.service()).max(fenced) }
    }

    /// Returns the probes of the databases in `from`.
    pub(super) fn sources(self) -> impl Iterator<Item = &'a Detector> {
        let probes = self.direction.scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
        probes.filter_map(move |probe| self.inputs.monitor.detector(probe))
    }

    /// Returns the probes of the databases in `to`.
    pub(super) fn targets(self) -> impl Iterator<Item = &'a Detector> {
        self.direction.scenario.replication.iter().filter_map(move |pair| self.inputs.monitor.detector(&pair.standby))
    }

    /// Returns each database in `from` with its counterpart in `to`.
    pub(super) fn pairs(self) -> impl Iterator<Item = (&'a Detector, &'a Detector)> {
        self.sources().zip(self.targets())
    }

    /// True if agents keep the databases from taking writes after a restart.
    pub(super) fn has_agents(self) -> bool {
        self.direction.pair.reprotect_when.is_some()
    }

    pub(super) fn names(self) -> Names<'a> {
        Names::new(self.inputs, self.now, self.direction)
    }

    /// Returns the probes of the databases and the traffic of both regions.
    pub(super) fn evidence(self) -> impl Iterator<Item = &'a Detector> {
        self.sources().chain(self.targets()).chain(self.names().probes())
    }

    fn states(self, detectors: impl Iterator<Item = &'a Detector>) -> impl Iterator<Item = Database> {
        detectors.map(move |detector| database_state(detector, self.since, self.now.mono))
    }

    /// Returns the state of the active region. It is writable only if all of its databases are.
    pub(super) fn source(self) -> Database {
        let others = self.states(self.sources()).filter(|state| *state != Database::Writable).min();
        others.or_else(|| self.sources().next().map(|_| Database::Writable)).unwrap_or(Database::Absent)
    }

    /// True if a quorum of vantages reaches every database in `from`.
    pub(super) fn is_source_up_for_quorum(self) -> bool {
        let monitor = self.inputs.monitor;
        let verdict =
            |source: &Detector| Some(monitor.verdict(monitor.index_of(&source.settings.name)?, self.now.mono));
        self.sources().all(|source| verdict(source) == Some(Verdict::Up))
    }

    /// Returns the state of `to`. It is writable if any of its databases is.
    pub(super) fn target(self) -> Database {
        self.states(self.targets()).min().unwrap_or(Database::Absent)
    }

    pub(super) fn writable_target(self) -> Option<&'a Detector> {
        self.targets().find(|target| database_state(target, self.since, self.now.mono).takes_writes())
    }

    pub(super) fn is_target_all_writable(self) -> bool {
        self.targets().next().is_some() && self.states(self.targets()).all(|state| state == Database::Writable)
    }

    /// True if every database in `to` replicates from its counterpart in `from`.
    pub(super) fn target_replicates(self) -> bool {
        self.states(self.targets()).all(may_be_standby)
            && self.pairs().all(|(source, target)| streams_from(source, target))
    }

    /// True if `to` replicates from `from`, and takes no writes of its own.
    pub(super) fn target_follows(self) -> bool {
        self.target_replicates() && !self.target().takes_writes()
    }

    /// True if every database in `from` replicates from its counterpart in `to`.
    pub(super) fn source_follows(self) -> bool {
        matches!(self.source(), Database::Standby | Database::WritableStandby)
            && self.states(self.sources()).all(may_be_standby)
            && self.pairs().all(|(source, target)| streams_from(target, source))
    }

    /// True if a database in `from` has no data, and its counterpart in `to` has. That may be the last copy (S17).
    pub(super) fn is_source_emptied(self) -> bool {
        self.pairs().any(|(source, target)| is_empty(source) && !is_empty(target))
    }

    /// True if a database has not been probed since the last run, although it will be soon.
    pub(super) fn awaits_results(self) -> bool {
        let is_due = |detector: &Detector| {
            let is_recent = self.since.is_some_and(|since| self.now.mono < since + detector.settings.max_age.get());
            is_recent && detector.attempted_at() < self.since
        };
        self.sources().chain(self.targets()).any(is_due)
    }

    /// Returns the state of the active region when it was last probed, while its first result since the last run is on its
    /// way.
    pub(super) fn source_before_run(self) -> Option<Database> {
        self.awaits_results().then(|| Self { since: None, ..self }.source())
    }

    /// Returns whether traffic has been seen to go to a region since the service last moved.
    pub(super) fn traffic(self, region: &RegionName) -> Traffic {
        self.names().traffic(region)
    }

    /// True if a database in `from` has failed its latest attempts, although it may not count as down yet.
    pub(super) fn is_source_failing(self) -> bool {
        self.sources().any(|source| source.first_bad().is_some())
    }

    /// True if a database in `from` has last reported that it cannot store a commit.
    pub(super) fn is_source_full(self) -> bool {
        self.sources().any(|source| source.has(Symptom::StorageFull))
    }

    /// True if every part whose failure is an outage of `from` has been tried, and none has ever been seen working.
    pub(super) fn has_source_never_answered(self) -> bool {
        let probes = self.direction.scenario.when.down_probes();
        let mut parts = probes.iter().filter_map(|probe| self.inputs.monitor.detector(probe)).chain(self.sources());
        parts.all(|part| part.attempted_at().is_some() && part.last_up.is_none())
    }

    /// True if a database in `from` did not report its state at the last attempt.
    pub(super) fn is_source_unanswered(self) -> bool {
        self.sources().any(|source| source.facts_at < source.attempted_at())
    }

    /// True if a database in `to` was a primary at its last answer.
    pub(super) fn was_target_primary(self) -> bool {
        self.targets().any(|target| target.role() == Some(Role::Primary))
    }

    /// True if every database in `to` was a primary at its last answer.
    pub(super) fn were_all_targets_primaries(self) -> bool {
        self.targets().all(|target| target.role() == Some(Role::Primary))
    }

    /// True if every database in `to` has answered its last attempt, although it may not count as up yet.
    pub(super) fn is_target_responding(self) -> bool {
        self.targets().all(Detector::is_responding)
    }

    /// Returns the time of the last failed attempt on a database in `to`.
    pub(super) fn target_failed_at(self) -> Option<MonoTime> {
        self.targets().filter_map(|target| target.last_bad).max()
    }

    /// Returns the time since which no database in `to` has changed its health.
    pub(super) fn target_steady_since(self) -> Option<MonoTime> {
        self.targets().map(Detector::since).max()
    }

    /// Returns the highest epoch that a database in `to` holds.
    pub(super) fn target_epoch(self) -> Option<Epoch> {
        self.targets().filter_map(Detector::epoch).max()
    }

    /// Returns what must be probed again before it is certain that `to` does not serve.
    pub(super) fn freshness(self, since: MonoTime) -> Freshness {
        let Self { inputs, direction, .. } = self;
        let mut probes: Vec<&Detector> = self.sources().chain(self.targets()).collect();
        // Nothing is concluded from a server that is down, and its timeout would delay the fence.
        probes.retain(|database| database.health() != Some(Health::Down) || database.in_doubt());
        probes.extend(self.names().probes());
        if let Some(leaving) = direction.reversed(inputs.settings, inputs)
            && leaving.is_active(inputs.ledger)
        {
            let of_outage = leaving.scenario.when.down_probes();
            probes.extend(of_outage.iter().filter_map(|probe| inputs.monitor.detector(probe)));
        }
        let outdated = probes.iter().filter(|probe| probe.attempted_at() < Some(since));
        Freshness {
            outdated: outdated.map(|probe| probe.settings.name.clone()).collect(),
            max_age: probes.iter().map(|probe| probe.settings.max_age.get()).max().unwrap_or_default(),
        }
    }

    /// True if a database in `from` was seen to return with less than it had.
    pub(super) fn has_source_gone_back(self) -> bool {
        self.sources().any(|source| source.setback.is_some())
    }

    /// True if a database in `from` is down, or cannot be observed any more.
    pub(super) fn is_source_lost(self) -> bool {
        self.sources().any(|source| matches!(source.health(), Some(Health::Down | Health::Unknown)))
    }

    /// True if a database in `from` is down by its silence alone. One that refuses connections is not cut off.
    pub(super) fn may_source_be_cut_off(self) -> bool {
        self.sources().any(|source| {
            source.is_out_of_reach()
                && matches!(source.latest_cause(), Some(CauseKind::Timeout | CauseKind::Unreachable))
        })
    }

    /// True if no probe gets a connection to the databases in `from`, or to their agents and providers.
    pub(super) fn is_source_out_of_reach(self) -> bool {
        let back = self.direction.reversed(self.inputs.settings, self.inputs);
        let managers = back.iter().flat_map(|back| &back.pair.reprotect_when).flat_map(Condition::subjects);
        let managers = managers.filter_map(|subject| self.inputs.monitor.detector(&subject.probe));
        self.sources().next().is_some() && self.sources().chain(managers).all(Detector::is_out_of_reach)
    }
}

/// True until the databases of all regions have been probed since the service's last run. A page would lack choices.
pub(crate) fn awaits_any_result(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> bool {
    let mut directions = active_directions(inputs.settings, inputs, service).into_iter();
    directions.any(|direction| Observed::new(inputs, now, direction).awaits_results())
}

/// True if a database that the scenario leaves answers again, and has not done so for long enough to count.
pub(crate) fn has_source_just_returned(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> bool {
    let has_returned = |source: &Detector| {
        source.last_up > source.last_bad && source.last_bad.is_some_and(|at| now.mono.since(at) < MIN_DURATION)
    };
    Direction::at(inputs.settings, index)
        .is_some_and(|direction| Observed::new(inputs, now, direction).sources().any(has_returned))
}

/// Returns the service's record if it leads to none of its regions.
pub(crate) fn foreign_record(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<ForeignRecord> {
    let target = Observed::new(inputs, now, direction).names().undeclared_target()?;
    Some(ForeignRecord { target: target.to_owned() })
}

/// Returns the probes of the databases that are down in the direction's `to`, if another one there is up.
pub(crate) fn missing_databases(inputs: Inputs<'_>, direction: Direction<'_>) -> Vec<ProbeName> {
    let probes = promotions(inputs.settings, direction.scenario).into_iter().map(|(probe, _)| probe);
    let health = |probe: &ProbeName| inputs.monitor.detector(probe)?.health();
    let (up, others): (Vec<_>, Vec<_>) = probes.partition(|probe| health(probe) == Some(Health::Up));
    let is_clear = !up.is_empty() && others.iter().all(|probe| health(probe) == Some(Health::Down));
    if is_clear { others.into_iter().cloned().collect() } else { Vec::new() }
}

fn may_be_standby(state: Database) -> bool {
    matches!(state, Database::Standby | Database::WritableStandby | Database::Unspecified)
}

pub(super) fn streams_from(source: &Detector, standby: &Detector) -> bool {
    // A provider's API has no log positions. There, only the primary's list of replicas shows that it was replaced.
    let has_no_replica = source.facts.as_ref().is_some_and(|facts| {
        facts.role == Some(Role::Primary) && facts.streaming == Some(false) && facts.offset.is_none()
    });
    !has_no_replica
        && standby.facts.as_ref().is_none_or(|facts| facts.streaming != Some(false))
        && check_lineage(source, standby).is_ok()
}

/// True if the database reports that it holds no data.
pub(super) fn is_empty(detector: &Detector) -> bool {
    detector.facts.as_ref().is_some_and(|facts| facts.keys == Some(0))
}
