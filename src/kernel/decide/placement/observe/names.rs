//! Reads where the names of a service lead: those that clients use, and those by which it finds its databases.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::service_state::Traffic;
use crate::decide::regions::stored::{Direction, last_move};
use crate::detect::detector::Detector;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{CauseKind, Health, MonoTime, Now, ProbeName, RegionName, Role};
use crate::model::{ReplicationPair, Symptom};
use crate::plan::longest_ttl;
use crate::plan::parts::{Name, ServiceParts};

/// The time after a move for which a resolver may still return the former region.
const MAX_CACHE_AGE: Duration = Duration::from_secs(600);

/// The observations of a service's names since it last moved.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    inputs: Inputs<'a>,
    direction: Direction<'a>,
    now: Now,
    parts: &'a ServiceParts,
}

impl<'a> Names<'a> {
    pub(super) fn new(inputs: Inputs<'a>, now: Now, direction: Direction<'a>) -> Self {
        Self { inputs, direction, now, parts: inputs.decider.parts().of(direction.service()) }
    }

    fn probe(self, name: &Name, region: &RegionName) -> Option<&'a Detector> {
        if is_caused(Harm::TrafficIgnored) || is_caused(Harm::ServingSideIgnored) {
            return None;
        }
        self.inputs.monitor.detector(name.probes.get(region)?)
    }

    fn probes_in(self, region: &'a RegionName) -> impl Iterator<Item = &'a Detector> {
        self.parts.names.iter().filter_map(move |name| self.probe(name, region))
    }

    /// Returns the probes for both regions of the direction.
    pub(super) fn probes(self) -> impl Iterator<Item = &'a Detector> {
        self.probes_in(&self.direction.pair.from).chain(self.probes_in(&self.direction.pair.to))
    }

    fn moved_at(self) -> Option<MonoTime> {
        let moved_at = self.inputs.ledger.roles.get(self.direction.service())?.moved_at?;
        // A clock that was set back must not put the move into the future.
        Some(self.now.mono_of(moved_at)).filter(|at| *at <= self.now.mono)
    }

    /// Returns whether any name brings the clients' writes to a region. It is without traffic only if all say so.
    pub(super) fn traffic(self, region: &RegionName) -> Traffic {
        let deciding = self.parts.names.iter().filter(|name| !self.is_relayed(name));
        let announced = self.announced_region().map(|at| if at == region { Traffic::Here } else { Traffic::Elsewhere });
        deciding.map(|name| self.read(name, region)).chain(announced).min().unwrap_or(Traffic::Unobserved)
    }

    /// Returns the region to which Sentinel sends the clients of the only database that has no name of its own.
    ///
    /// Of two masters, the one with the higher configuration epoch wins, and Sentinel erases the other within seconds.
    /// A sentinel that is cut off from the majority may have missed a failover, so it counts only for a server that
    /// this daemon has promoted.
    pub(super) fn announced_region(self) -> Option<&'a RegionName> {
        let Self { inputs, now, direction, .. } = self;
        let is_managed = |pair: &ReplicationPair| {
            inputs.monitor.detector(&pair.standby).is_some_and(|server| server.has(Symptom::PromotionIsFinal))
        };
        let pairs = &direction.scenario.replication;
        let mut managed = pairs.iter().enumerate().filter(|(_, pair)| is_managed(pair));
        let (Some((position, _)), None) = (managed.next(), managed.next()) else { return None };
        if self.database_names() + 1 != pairs.len() {
            return None;
        }
        let all = inputs.decider.directions_of(direction.service()).iter();
        let claims = all.filter_map(|index| Direction::at(inputs.settings, *index)).filter_map(|inbound| {
            let server = inputs.monitor.detector(&inbound.scenario.replication.get(position)?.standby)?;
            Some((server.facts.as_ref()?.announcement?, server, &inbound.pair.to))
        });
        let (announcement, server, region) = claims.max_by_key(|(announcement, ..)| announcement.epoch)?;
        let roles = inputs.ledger.roles.get(direction.service());
        let is_own = roles.is_some_and(|roles| roles.active == *region && roles.moved_by.is_some());
        (server.has_current_facts(now.mono) && (announcement.has_majority || is_own)).then_some(region)
    }

    fn database_names(self) -> usize {
        self.parts.names.iter().filter(|name| name.is_of_database).count()
    }

    /// True if the name leads only to applications that work, and that write wherever the databases' names lead.
    fn is_relayed(self, name: &Name) -> bool {
        let named = self.database_names() + usize::from(self.announced_region().is_some());
        if name.is_of_database || named == 0 || named < self.direction.scenario.replication.len() {
            return false;
        }
        let mut destinations =
            name.probes.keys().filter(|region| self.read(name, region) != Traffic::Elsewhere).peekable();
        destinations.peek().is_some()
            && destinations.all(|region| self.application(region) == Health::Up && !self.is_kept_by_pool(region))
    }

    /// True if a region's database goes on taking writes, although the databases' names have left it.
    pub(super) fn is_kept_by_pool(self, region: &RegionName) -> bool {
        let Self { inputs, now, direction, parts } = self;
        let has_left = |name: &Name| name.is_of_database && self.read(name, region) == Traffic::Elsewhere;
        let is_written_to = |server: &Detector| {
            let recently = now.mono.minus(server.settings.max_age.get());
            server.role() == Some(Role::Primary)
                && !server.is_fenced()
                && server.log_history.last_write() > Some(recently)
        };
        let directions = inputs.decider.directions_of(direction.service()).iter();
        let inbound =
            directions.filter_map(|index| Direction::at(inputs.settings, *index)).filter(|own| own.pair.to == *region);
        let pairs = inbound.take(1).flat_map(|own| &own.scenario.replication);
        parts.names.iter().any(has_left)
            && pairs.filter_map(|pair| inputs.monitor.detector(&pair.standby)).any(is_written_to)
    }

    /// Returns the health of a region's application. It is unknown without a health check.
    pub(super) fn application(self, region: &RegionName) -> Health {
        let monitor = self.inputs.monitor;
        let probes = self.parts.applications.get(region).into_iter().flat_map(|application| &application.probes);
        let healths =
            probes.filter_map(|probe| Some(monitor.verdict(monitor.index_of(probe)?, self.now.mono).health()));
        healths.min_by_key(|health| (*health != Health::Down, *health == Health::Up)).unwrap_or(Health::Unknown)
    }

    /// True if no health check of a region gets a connection or an answer.
    pub(super) fn is_application_out_of_reach(self, region: &RegionName) -> bool {
        let probes = self.parts.applications.get(region).into_iter().flat_map(|application| &application.probes);
        probes.filter_map(|probe| self.inputs.monitor.detector(probe)).map(Detector::is_out_of_reach).min()
            == Some(true)
    }

    /// True if a region's application has passed its last check, although it may not count as up yet.
    pub(super) fn has_application_just_passed(self, region: &RegionName) -> bool {
        let probes = self.parts.applications.get(region).into_iter().flat_map(|application| &application.probes);
        probes.filter_map(|probe| self.inputs.monitor.detector(probe)).map(|probe| probe.last_up > probe.last_bad).min()
            == Some(true)
    }

    /// Returns a standby region whose application serves clients from the databases in the direction's `from`.
    pub(super) fn serving_standby(self) -> Option<&'a RegionName> {
        let active = &self.direction.pair.from;
        let standby = self.parts.names.iter().filter(|name| self.is_relayed(name)).find_map(|name| {
            name.probes.keys().find(|region| *region != active && self.read(name, region) == Traffic::Here)
        })?;
        (self.traffic(active) == Traffic::Here && self.traffic(standby) == Traffic::Elsewhere).then_some(standby)
    }

    /// True if standbys serve all clients so, and none needs the application in the direction's `from`.
    pub(super) fn is_drained(self) -> bool {
        let has_left =
            |name: &Name| self.is_relayed(name) && self.read(name, &self.direction.pair.from) == Traffic::Elsewhere;
        self.serving_standby().is_some() && self.parts.names.iter().all(|name| name.is_of_database || has_left(name))
    }

    /// True if the service has left the direction's `to` so recently that resolvers may still send clients there.
    pub(super) fn may_be_cached_at_target(self) -> bool {
        let Self { inputs, now, direction, .. } = self;
        last_move(inputs, direction).zip(self.moved_at()).is_some_and(|(run, at)| {
            let left = Direction::named(inputs.settings, inputs, &run.scenario);
            left.is_some_and(|left| left.pair.from == direction.pair.to)
                && now.mono < at + longest_ttl(&run.plan, inputs.decider.record_ttl)
        })
    }

    /// Returns the last time at which the names that lead to the direction's `to` were all seen to lead elsewhere.
    pub(super) fn led_elsewhere_at(self) -> Option<MonoTime> {
        let here = self.probes_in(&self.direction.pair.to).filter(|probe| probe.role() == Some(Role::Primary));
        here.filter_map(|probe| probe.replica_at).min()
    }

    /// True if a name has led to the direction's `to` since before the service moved away from there.
    pub(super) fn has_never_left(self) -> bool {
        self.probes_in(&self.direction.pair.to).any(|probe| {
            probe.role() == Some(Role::Primary) && probe.replica_at.is_none() && Some(probe.since()) <= self.moved_at()
        })
    }

    /// True if a name sends no client to the direction's `from`.
    pub(super) fn has_any_left(self) -> bool {
        self.parts.names.iter().any(|name| self.read(name, &self.direction.pair.from) == Traffic::Elsewhere)
    }

    /// True if the name of a database leads to the direction's `to`.
    pub(super) fn is_database_name_astray(self) -> bool {
        self.parts
            .names
            .iter()
            .any(|name| name.is_of_database && self.read(name, &self.direction.pair.to) == Traffic::Here)
    }

    /// Returns the probes that show a name at the direction's `to`, if the service has several.
    pub(super) fn astray(self) -> Vec<ProbeName> {
        let (names, to) = (&self.parts.names, &self.direction.pair.to);
        let astray = names.iter().filter(|name| names.len() > 1 && self.read(name, to) == Traffic::Here);
        astray.filter_map(|name| name.probes.get(to).cloned()).collect()
    }

    /// True if a router has fallen silent after it showed a name outside the active region, and no run has changed
    /// it since.
    fn was_left_astray(self, probe: &Detector, region: &RegionName) -> bool {
        let Self { inputs, now, direction, .. } = self;
        let is_astray = has_fallen_silent(probe) && *region != direction.pair.from && probe.facts_at > self.moved_at();
        let Some(read_at) = probe.facts_at.filter(|_| is_astray) else { return false };
        let service = direction.service();
        // The search below visits the runs of all services, and this is the usual case while they fail over together.
        if inputs.ledger.active_run_of(service).is_some_and(|run| run.has_routed()) {
            return false;
        }
        let recent =
            inputs.ledger.runs.newest(None).take_while(|run| now.mono_of(run.started) + MAX_CACHE_AGE >= read_at);
        let mut own =
            recent.filter(|run| run.service == *service || inputs.decider.units().is_same_group(&run.service, service));
        !own.any(|run| run.has_routed() && run.ended.is_none_or(|(_, at)| now.mono_of(at) >= read_at))
    }

    fn read(self, name: &Name, region: &RegionName) -> Traffic {
        let Some(detector) = self.probe(name, region) else { return Traffic::Unobserved };
        let (now, moved_at) = (self.now.mono, self.moved_at());
        if let Some(role) = detector.role() {
            return match role {
                Role::Primary if self.was_left_astray(detector, region) => Traffic::Here,
                _ if !detector.has_current_facts(now) || detector.facts_at < moved_at => Traffic::Unknown,
                Role::Primary => Traffic::Here,
                Role::Replica => Traffic::Elsewhere,
            };
        }
        // A probe without a role may ask a resolver, and is of no use until that has dropped the former region.
        let shows_former_region = |at: MonoTime| match *region == self.direction.pair.from {
            true => detector.last_up < Some(at),
            false => detector.last_bad < Some(at),
        };
        let is_current =
            detector.is_fresh(now) && !detector.in_doubt() && Some(detector.seen()) >= detector.attempted_at();
        if !is_current {
            return Traffic::Unknown;
        }
        match detector.health() {
            None | Some(Health::Unknown) => Traffic::Unknown,
            _ if moved_at.is_some_and(|at| now.since(at) < MAX_CACHE_AGE && shows_former_region(at)) => {
                Traffic::Unobserved
            }
            Some(Health::Up) => Traffic::Here,
            Some(Health::Down) => Traffic::Elsewhere,
        }
    }

    /// True if a router has not answered for as many attempts as it takes a probe to fall. A probe that has never
    /// worked shows that only by its cause, because it may just lack a permission.
    pub(super) fn is_router_silent(self) -> bool {
        self.probes_in(&self.direction.pair.to).any(|probe| {
            let cause = probe.latest.as_ref().and_then(|latest| latest.cause.as_ref());
            probe.health() == Some(Health::Unknown)
                && (has_fallen_silent(probe)
                    || cause
                        .is_some_and(|cause| matches!(cause.kind, CauseKind::ControlPlane | CauseKind::LocalThrottled)))
        })
    }

    /// Returns the time since which the API of a router that has worked gives no answer at all.
    pub(super) fn router_silent_since(self) -> Option<MonoTime> {
        let is_silent = |probe: &&Detector| {
            probe.health() == Some(Health::Unknown) && has_fallen_silent(probe) && probe.is_api_silent()
        };
        self.probes().filter(is_silent).map(Detector::since).min()
    }

    /// True if the probes for both regions have had no answer for as many attempts as it takes them to fall.
    pub(super) fn has_no_answer(self) -> bool {
        self.probes().next().is_some() && self.probes().all(|probe| probe.health() == Some(Health::Unknown))
    }

    /// Returns the target of a record that led to no region when it was last read. All its probes must have read the
    /// same, because they do not read at the same time.
    pub(super) fn undeclared_target(self) -> Option<&'a str> {
        self.parts.names.iter().find_map(|name| {
            let mut targets = self.parts.applications.keys().map(|region| {
                let probe = self.probe(name, region).filter(|probe| probe.facts_at >= self.moved_at())?;
                probe.facts.as_ref()?.source.as_deref().filter(|_| probe.role() == Some(Role::Replica))
            });
            let first = targets.next()??;
            targets.all(|target| target == Some(first)).then_some(first)
        })
    }

    /// Returns the probes for all regions that have had no answer since the daemon started.
    pub(super) fn unanswered_probes(self) -> impl Iterator<Item = &'a Detector> {
        let probes = self.parts.applications.keys().flat_map(move |region| self.probes_in(region));
        probes.filter(|probe| probe.facts_at.is_none() && matches!(probe.health(), None | Some(Health::Unknown)))
    }

    /// True if a router has reported on `to` before, but did not at the last attempt.
    pub(super) fn is_routing_unavailable(self) -> bool {
        self.probes_in(&self.direction.pair.to).any(has_fallen_silent)
    }
}

fn has_fallen_silent(probe: &Detector) -> bool {
    probe.role().is_some() && probe.facts_at < probe.attempted_at()
}
