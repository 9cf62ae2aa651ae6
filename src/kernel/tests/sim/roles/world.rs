//! A double of replicated databases and their traffic. It knows every acknowledged write.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::plan::checked_route;
use serde_json::json;

/// A write, identified by the time of its acknowledgement in milliseconds.
pub type Write = u64;

/// The step that the engine adds before it fences the side that has the clients.
pub const ROUTER_CHECK: &str = "check-route";
/// The step of virtual time, in milliseconds.
pub const TICK_MS: u64 = 200;
/// The time for which a daemon's mark counts as alive, in milliseconds.
pub const MARK_TTL_MS: u64 = 10_000;

/// One of two daemons that do not share a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemon {
    /// It runs outside the regions.
    First,
    /// It runs in the first region.
    Second,
}

/// A failure of the network. Clients still reach every region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partition {
    /// The first daemon reaches nothing.
    Daemon,
    /// A region is cut off from the other regions, and from a daemon outside it.
    Region(usize),
}

#[derive(Clone, Debug, Default)]
pub struct Server {
    /// The region that it replicates from; `None` for a primary.
    pub source: Option<usize>,
    pub is_fenced: bool,
    pub log: Vec<Write>,
    /// The history of its log. A promotion starts a new one. As in PostgreSQL, two may have the same number.
    pub history: u64,
    /// The length of its log when it was promoted.
    promoted_at: Option<usize>,
    /// The number of writes that were saved when it last became a standby.
    saved: usize,
    is_large: bool,
    /// True if a person has stopped its replication.
    pub is_cut_off: bool,
    /// True if its source no longer has the log that it needs.
    pub is_too_far_behind: bool,
    /// True if it is fenced only because it has restarted.
    is_held: bool,
    /// True for a standby that is not read-only.
    pub accepts_writes: bool,
    /// The highest epoch under which it was changed. Standbys replicate it.
    pub epoch: Epoch,
    /// The writes that it lost when its disk was restored.
    pub forgotten: Vec<Write>,
    /// The time at which each daemon last left its mark.
    marks: [Option<u64>; 2],
}

#[derive(Clone, Debug)]
pub struct Service {
    pub servers: Vec<Server>,
    /// The region that clients write to.
    pub traffic: usize,
    /// The highest epoch under which the traffic was moved.
    traffic_epoch: Epoch,
    pub acknowledged: Vec<Write>,
    /// The writes that were saved before a server was overwritten.
    pub saved: BTreeSet<Write>,
}

/// The state of a managed primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Available,
    /// It does not serve, and the provider has not noticed yet.
    Unnoticed,
    Rebooting,
    Failed,
    /// It does not serve, and the provider's API refuses our calls.
    Throttled,
}

/// A provider whose API is all that the daemon sees of the databases.
#[derive(Clone, Copy, Debug)]
pub struct Provider {
    pub is_multi_az: bool,
    /// The state of the first region's server.
    pub status: Status,
    /// The lag that it reports, with the age of the measurement.
    pub lag: Duration,
}

#[derive(Clone, Debug)]
pub struct World {
    pub is_up: Vec<bool>,
    pub services: Vec<Service>,
    /// False if stranded writes cannot be saved.
    pub can_save: bool,
    /// A verb whose target refuses it.
    pub refused: Option<&'static str>,
    /// A verb whose target does not respond to it.
    pub hanging: Option<&'static str>,
    /// A verb whose change is accepted, and does not finish.
    pub unfinished: Option<&'static str>,
    /// The verbs whose changes are accepted, and have no effect yet.
    pub slow: Vec<&'static str>,
    /// The target of the record, if that is no region's.
    pub record_target: Option<&'static str>,
    /// The region whose database reports commits that wait for room.
    pub full_disk: Option<usize>,
    /// For each region, true if its application fails although its database may work.
    pub is_broken: Vec<bool>,
    /// True if a region's application runs only once it has grown.
    pub has_pilot_lights: bool,
    /// True if a growth is reported as stalled.
    pub is_short_of_capacity: bool,
    /// What the last call has found in its way.
    pub blocker: Option<Blocker>,
    pub provider: Option<Provider>,
    pub partition: Option<Partition>,
    /// True if all services use the first one's servers. Each keeps its own traffic and compute.
    pub shares_database: bool,
    /// True if one record sends the clients of all services.
    pub shares_traffic: bool,
    /// True if the servers report that a promotion is final, as under Sentinel.
    pub has_manager: bool,
    /// False if a server restarts read-only by its own configuration, as MariaDB does.
    pub has_agents: bool,
    /// True if the servers report how many keys they have, as only Redis does.
    pub counts_keys: bool,
    /// True if a standby checks only that its source has as many writes, as in MySQL.
    pub compares_only_positions: bool,
    /// A region that the first daemon cannot reach, although the other regions can.
    pub unreachable: Option<usize>,
    /// True if a standby reports the age of its last message.
    pub reports_messages: bool,
    now: u64,
    histories: u64,
}

/// Returns the service, the region and the source that a call names.
pub fn addressed(call: &StepCall) -> [usize; 3] {
    let spec = checked_route(&call.spec).unwrap_or_else(|| call.spec.clone());
    ["service", "region", "source"].map(|key| spec.params[key].as_u64().expect("an index") as usize)
}

impl World {
    pub fn new(regions: usize, services: usize) -> Self {
        let server = |region| Server { source: (region > 0).then_some(0), is_large: region == 0, ..Server::default() };
        let servers = (0..regions).map(server).collect();
        let service =
            Service { servers, traffic: 0, traffic_epoch: Epoch(0), acknowledged: Vec::new(), saved: BTreeSet::new() };
        let (is_up, services) = (vec![true; regions], vec![service; services]);
        Self {
            is_up,
            services,
            can_save: true,
            refused: None,
            hanging: None,
            unfinished: None,
            slow: Vec::new(),
            record_target: None,
            full_disk: None,
            is_broken: vec![false; regions],
            has_pilot_lights: false,
            is_short_of_capacity: false,
            blocker: None,
            provider: None,
            partition: None,
            shares_database: false,
            shares_traffic: false,
            has_manager: false,
            has_agents: true,
            counts_keys: true,
            unreachable: None,
            reports_messages: false,
            compares_only_positions: false,
            now: 0,
            histories: 0,
        }
    }

    /// Returns the service whose servers hold the data of `service`.
    pub fn database_of(&self, service: usize) -> usize {
        if self.shares_database { 0 } else { service }
    }

    /// Returns the services that use the same database as `service`, including itself.
    pub fn users(&self, service: usize) -> Range<usize> {
        if self.shares_database { 0..self.services.len() } else { service..service + 1 }
    }

    pub fn server(&self, service: usize, region: usize) -> &Server {
        &self.services[self.database_of(service)].servers[region]
    }

    pub fn server_mut(&mut self, service: usize, region: usize) -> &mut Server {
        let database = self.database_of(service);
        &mut self.services[database].servers[region]
    }

    fn are_linked(&self, region: usize, other: usize) -> bool {
        !matches!(self.partition, Some(Partition::Region(cut)) if (region == cut) != (other == cut))
    }

    pub fn reaches(&self, daemon: Daemon, region: usize) -> bool {
        match daemon {
            Daemon::First if self.unreachable == Some(region) => false,
            Daemon::First => self.reaches_traffic(daemon) && self.partition != Some(Partition::Region(region)),
            Daemon::Second => self.are_linked(0, region),
        }
    }

    fn reaches_traffic(&self, daemon: Daemon) -> bool {
        daemon == Daemon::Second || self.partition != Some(Partition::Daemon)
    }

    /// True if the service's clients write to this region.
    pub fn serves(&self, service: usize, region: usize) -> bool {
        self.services[service].traffic == region && self.is_writable(service, region)
    }

    pub fn is_writable(&self, service: usize, region: usize) -> bool {
        let server = self.server(service, region);
        self.is_up[region] && server.source.is_none() && !server.is_fenced && self.status(region) == Status::Available
    }

    fn status(&self, region: usize) -> Status {
        self.provider.filter(|_| region == 0).map_or(Status::Available, |provider| provider.status)
    }

    pub fn is_streaming(&self, service: usize, region: usize) -> bool {
        let servers = &self.services[self.database_of(service)].servers;
        let server = &servers[region];
        let is_connected = |source: usize| {
            let continues_log = server.log.is_empty()
                || servers[source].log.get(server.log.len() - 1) == server.log.last()
                || (self.compares_only_positions && servers[source].log.len() >= server.log.len());
            self.is_up[source]
                && self.are_linked(region, source)
                && servers[source].history == server.history
                && continues_log
        };
        self.is_up[region] && !server.is_cut_off && !server.is_too_far_behind && server.source.is_some_and(is_connected)
    }

    /// True for a standby that holds other writes than its source at the same positions, and may stream all the same.
    fn has_diverged(&self, service: usize, region: usize) -> bool {
        let server = self.server(service, region);
        let differs =
            |source| server.log.iter().zip(&self.server(service, source).log).any(|(own, other)| own != other);
        self.compares_only_positions && server.source.is_some_and(differs)
    }

    /// Replicates the earlier writes, then lets the client make one.
    pub fn advance(&mut self, now: u64) {
        self.now = now;
        for service in 0..self.services.len() {
            if self.database_of(service) == service {
                self.replicate(service);
            }
            let region = self.services[service].traffic;
            if self.is_writable(service, region) {
                // Services that share a log must not make the same write.
                let write = now + service as u64;
                self.server_mut(service, region).log.push(write);
                self.services[service].acknowledged.push(write);
            }
        }
    }

    fn replicate(&mut self, service: usize) {
        for region in (0..self.is_up.len()).filter(|region| self.is_streaming(service, *region)).collect::<Vec<_>>() {
            let servers = &mut self.services[service].servers;
            let source = &servers[servers[region].source.expect("a standby")];
            let (missing, epoch) = (source.log[servers[region].log.len()..].to_vec(), source.epoch);
            servers[region].log.extend(missing);
            servers[region].epoch = servers[region].epoch.max(epoch);
        }
    }

    /// Brings a server back from a disk that has only the first half of its log.
    pub fn restore_disk(&mut self, service: usize, region: usize) {
        let server = self.server_mut(service, region);
        let kept = (server.log.len() / 2).max(server.promoted_at.unwrap_or(0));
        server.forgotten.extend(server.log.split_off(kept));
        self.restart(region);
    }

    /// Promotes a region and sends the clients there, as people do without the daemon. They leave no epoch.
    pub fn move_by_hand(&mut self, service: usize, region: usize) {
        self.promote(self.database_of(service), region);
        self.users(service).for_each(|user| self.services[user].traffic = region);
    }

    /// Brings a region back after a restart, which lifts its fences.
    pub fn restart(&mut self, region: usize) {
        self.is_up[region] = true;
        self.services.iter_mut().for_each(|service| service.servers[region].is_fenced = false);
    }

    /// Like [`Self::restart`], but its primaries refuse writes until their role is confirmed.
    pub fn restart_held(&mut self, region: usize) {
        self.is_up[region] = true;
        for server in self.services.iter_mut().map(|service| &mut service.servers[region]) {
            (server.is_fenced, server.is_held) = (server.source.is_none(), server.source.is_none());
        }
    }

    /// True if only its agent keeps a primary of the service read-only.
    pub fn is_held_by_agent(&self, service: usize) -> bool {
        let servers = &self.services[self.database_of(service)].servers;
        self.has_agents && servers.iter().any(|server| server.is_fenced && server.is_held)
    }

    /// Makes a server a primary without data, as after a restart without storage.
    pub fn wipe(&mut self, service: usize, region: usize) {
        self.histories += 1;
        self.services[service].servers[region] = Server { history: self.histories, ..Server::default() };
    }

    pub fn promote(&mut self, service: usize, region: usize) {
        self.histories += 1;
        let server = &mut self.services[service].servers[region];
        if server.source.take().is_some() {
            (server.history, server.promoted_at) = (self.histories, Some(server.log.len()));
        }
        (server.is_fenced, server.is_held, server.accepts_writes) = (false, false, false);
    }

    /// Returns the writes that `region` has and `other` lacks.
    pub fn only_in(&self, service: usize, region: usize, other: usize) -> Vec<Write> {
        let servers = &self.services[self.database_of(service)].servers;
        servers[region].log.iter().copied().filter(|write| servers[other].log.binary_search(write).is_err()).collect()
    }

    pub fn follow(&mut self, service: usize, region: usize, source: usize) {
        let stranded = if self.can_save { self.only_in(service, region, source) } else { Vec::new() };
        let service = &mut self.services[service];
        let (log, history) = (service.servers[source].log.clone(), service.servers[source].history);
        let Server { is_large, marks, .. } = service.servers[region];
        let epoch = service.servers[source].epoch;
        service.servers[region] = Server {
            source: Some(source),
            log,
            history,
            saved: stranded.len(),
            is_large,
            epoch,
            marks,
            ..Server::default()
        };
        service.saved.extend(stranded);
    }

    /// Probes a target as `daemon` sees it. A database probe also leaves that daemon's mark.
    pub fn probe(&mut self, daemon: Daemon, kind: &str, service: usize, region: usize) -> ProbeObservation {
        if kind == "traffic" && !self.reaches_traffic(daemon) {
            return ProbeObservation::unknown(CauseKind::QueryFailed, "no response");
        }
        if kind != "traffic" && !self.reaches(daemon, region) {
            return ProbeObservation::down(CauseKind::ConnectionRefused, "no route");
        }
        let (mut observation, now) = (self.observe(kind, service, region), self.now);
        let ProbeObservation::Up { facts: Some(facts), .. } = &mut observation else { return observation };
        if kind == "traffic" {
            facts.epoch = Some(self.services[service].traffic_epoch);
        } else if self.provider.is_none() {
            if !self.counts_keys {
                facts.keys = None;
            }
            if self.has_diverged(service, region) {
                facts.set(Symptom::Diverged);
            }
            if self.reports_messages && facts.streaming == Some(true) {
                facts.last_message = Some(Duration::ZERO);
            }
            if self.has_manager {
                facts.set(Symptom::PromotionIsFinal);
            }
            let has_agents = self.has_agents;
            let server = self.server_mut(service, region);
            facts.epoch = Some(server.epoch);
            if server.is_fenced && server.is_held {
                facts.set(Symptom::Held);
                if has_agents {
                    facts.set(Symptom::HeldByAgent);
                }
            }
            if facts.streaming == Some(false) && !server.is_cut_off {
                facts.set(Symptom::ReplicationBroken);
            }
            server.marks[daemon as usize] = Some(now);
            if server.marks[1 - daemon as usize].is_some_and(|at| now < at + MARK_TTL_MS) {
                facts.other_daemons.push("other".into());
            }
        }
        observation
    }

    fn observe(&self, kind: &str, service: usize, region: usize) -> ProbeObservation {
        let is_large = self.services[service].servers[region].is_large;
        let (server, has_traffic) = (self.server(service, region), self.services[service].traffic == region);
        let role = |is_primary| Some(if is_primary { Role::Primary } else { Role::Replica });
        if let Some(provider) = self.provider.filter(|_| kind == "db") {
            return self.ask_provider(provider, service, region);
        }
        let mut facts = match kind {
            "traffic" if self.hanging == Some("route") => {
                return ProbeObservation::Unknown { cause: Cause::new(CauseKind::ControlPlane, "no response") };
            }
            "traffic" if self.record_target.is_some() => {
                ProbeFacts { role: role(false), source: self.record_target.map(str::to_owned), ..ProbeFacts::default() }
            }
            "traffic" => ProbeFacts { role: role(has_traffic), ..ProbeFacts::default() },
            _ if !self.is_up[region] => return ProbeObservation::down(CauseKind::ConnectionRefused, "refused"),
            "health" if has_traffic && !self.is_writable(service, region) => {
                return ProbeObservation::down(CauseKind::HttpStatus, "503");
            }
            "health" if self.is_broken[region] || (self.has_pilot_lights && !is_large) => {
                return ProbeObservation::down(CauseKind::HttpStatus, "503");
            }
            "health" => return ProbeObservation::up(Duration::from_millis(5)),
            _ => ProbeFacts {
                role: role(server.source.is_none()),
                offset: Some(server.log.len() as u64),
                keys: Some(server.log.len() as u64),
                history: Some(server.history.to_string()),
                read_only: match server.source {
                    None => Some(server.is_fenced),
                    Some(_) => server.accepts_writes.then_some(false),
                },
                promoted_at: server.promoted_at.map(|length| length as u64),
                streaming: server.source.map(|_| self.is_streaming(service, region)),
                lag: self.is_streaming(service, region).then(Lag::default),
                ..ProbeFacts::default()
            },
        };
        if kind == "db" && self.full_disk == Some(region) {
            facts.commits_hang = Some(Duration::from_secs(5));
            facts.set(Symptom::StorageFull);
        }
        ProbeObservation::Up { latency: Duration::from_millis(5), facts: Some(Box::new(facts)), degraded: None }
    }

    fn ask_provider(&self, provider: Provider, service: usize, region: usize) -> ProbeObservation {
        let server = &self.services[service].servers[region];
        let local_failover = Some(Duration::from_secs(if provider.is_multi_az { 180 } else { 0 }));
        let facts = match (self.status(region), server.source) {
            _ if !self.is_up[region] => return ProbeObservation::unknown(CauseKind::ControlPlane, "no response"),
            (Status::Throttled, _) => return ProbeObservation::unknown(CauseKind::LocalThrottled, "rate exceeded"),
            (Status::Failed, _) => return ProbeObservation::down(CauseKind::Unhealthy, "failed"),
            (Status::Rebooting, _) => {
                let facts =
                    ProbeFacts { local_failover, symptoms: [Symptom::Repairing].into(), ..ProbeFacts::default() };
                let cause = Cause::new(CauseKind::Unhealthy, "rebooting");
                return ProbeObservation::Down { cause, facts: Some(Box::new(facts)) };
            }
            (_, None) => {
                let read_only = server.is_fenced.then_some(true);
                ProbeFacts { role: Some(Role::Primary), read_only, local_failover, ..ProbeFacts::default() }
            }
            (_, Some(_)) => {
                let lag = Some(Lag { time: provider.lag, bytes: None });
                ProbeFacts { role: Some(Role::Replica), streaming: Some(true), lag, ..ProbeFacts::default() }
            }
        };
        ProbeObservation::Up { latency: Duration::from_millis(5), facts: Some(Box::new(facts)), degraded: None }
    }

    /// True if the call reaches its target.
    pub fn is_delivered(&self, daemon: Daemon, call: &StepCall) -> bool {
        let (verb, [_, region, source]) = (call.step.as_str(), addressed(call));
        match verb {
            _ if self.hanging == Some(verb) => false,
            ROUTER_CHECK => self.hanging != Some("route") && self.reaches_traffic(daemon),
            "route" => self.reaches_traffic(daemon),
            "follow" if !self.is_up[source] || !self.are_linked(region, source) => false,
            _ => self.is_up[region] && self.reaches(daemon, region),
        }
    }

    /// Returns the epoch that the call's target holds. Compute holds none.
    fn epoch_mut(&mut self, call: &StepCall) -> Option<&mut Epoch> {
        let [service, region, _] = addressed(call);
        match call.step.as_str() {
            "route" => Some(&mut self.services[service].traffic_epoch),
            "fence" | "promote" | "follow" => Some(&mut self.server_mut(service, region).epoch),
            _ => None,
        }
    }

    /// Writes to the router without changing anything.
    fn check_router(&self, daemon: Daemon, call: &StepCall) -> CallOutcome {
        let (evidence, reason) = ("as requested".to_owned(), "no response".to_owned());
        match (call.phase, self.is_delivered(daemon, call)) {
            (Phase::Observe, false) => CallOutcome::Observed(Observed::Unknown { reason }),
            (Phase::Observe, true) => CallOutcome::Observed(Observed::NotDone { evidence, before: json!(null) }),
            (Phase::Verify, _) => CallOutcome::Verified(Verified::yes(evidence)),
            (_, false) => CallOutcome::Applied(Applied::Unknown { reason }),
            _ if self.refused == Some("route") => {
                CallOutcome::Applied(Applied::Refused { reason: "it is not possible".into(), again: false })
            }
            _ => CallOutcome::Applied(Applied::Accepted { evidence }),
        }
    }

    /// Performs one phase of a step, whose name is its verb.
    pub fn perform(&mut self, daemon: Daemon, call: &StepCall) -> CallOutcome {
        if call.step.as_str() == ROUTER_CHECK {
            return self.check_router(daemon, call);
        }
        let held = self.epoch_mut(call).map_or(Epoch(0), |held| *held);
        let (verb, [service, region, source]) = (call.step.as_str(), addressed(call));
        let server = &self.services[service].servers[region];
        let is_done = match verb {
            "fence" => server.is_fenced || (server.source.is_some() && !server.accepts_writes),
            "promote" => server.source.is_none() && !server.is_fenced,
            "route" => self.services[service].traffic == region,
            "follow" => {
                server.source == Some(source)
                    && self.is_streaming(service, region)
                    && !self.has_diverged(service, region)
            }
            _ => server.is_large == (verb == "grow"),
        };
        let (evidence, reason) = ("as requested".to_owned(), "no response".to_owned());
        let would_destroy = || verb == "follow" && !self.can_save && !self.only_in(service, region, source).is_empty();
        match (call.phase, self.is_delivered(daemon, call)) {
            (Phase::Observe, false) => CallOutcome::Observed(Observed::Unknown { reason }),
            (Phase::Observe, _) if is_done => CallOutcome::Observed(Observed::Done { evidence }),
            (Phase::Observe, _) => CallOutcome::Observed(Observed::NotDone { evidence, before: json!("before") }),
            (Phase::Verify, _) if verb == "grow" && self.is_short_of_capacity => {
                let Verified::NotYet { evidence } = Verified::stalled("no capacity", "9 of 10") else { unreachable!() };
                self.blocker = Some(Blocker::Stalled);
                CallOutcome::Progress { evidence }
            }
            (Phase::Apply, true) if self.slow.contains(&verb) => CallOutcome::Applied(Applied::Accepted { evidence }),
            (Phase::Verify, _) if self.slow.contains(&verb) => CallOutcome::Progress { evidence },
            (Phase::Verify, _) if self.unfinished == Some(verb) => CallOutcome::Verified(Verified::Lost { reason }),
            (Phase::Verify, true) if is_done && verb == "follow" => {
                let stranded = ("stranded".to_owned(), format!("{} writes", server.saved));
                let saved_to = (server.saved > 0).then(|| ("saved_to".to_owned(), "the archive".to_owned()));
                CallOutcome::Verified(Verified::Yes {
                    evidence,
                    outputs: saved_to.into_iter().chain([stranded]).collect(),
                })
            }
            (Phase::Verify, true) if is_done => CallOutcome::Verified(Verified::yes(evidence)),
            (Phase::Verify, _) => CallOutcome::Verified(Verified::Lost { reason }),
            (_, false) => CallOutcome::Applied(Applied::Unknown { reason }),
            _ if call.epoch < held => {
                let reason =
                    format!("fenced by epoch {held}: it was written under it, and this run has epoch {}", call.epoch);
                self.blocker = Some(Blocker::NewerEpoch(held));
                CallOutcome::Applied(Applied::Refused { reason, again: false })
            }
            (Phase::Apply, _)
                if self.refused == Some(verb) || (would_destroy() && call.spec.params["discard"] != true) =>
            {
                let reason = if would_destroy() { "it needs `reprotect shop --discard`" } else { "it is not possible" };
                CallOutcome::Applied(Applied::Refused { reason: reason.into(), again: false })
            }
            (phase, _) => {
                let is_apply = phase == Phase::Apply;
                match verb {
                    "fence" if server.source.is_some() => self.server_mut(service, region).accepts_writes = false,
                    "fence" => self.services[service].servers[region].is_fenced = is_apply,
                    "promote" => self.promote(service, region),
                    "route" if self.shares_traffic => self.services.iter_mut().for_each(|user| user.traffic = region),
                    "route" => self.services[service].traffic = region,
                    "follow" => self.follow(service, region, source),
                    _ => self.services[service].servers[region].is_large = (verb == "grow") == is_apply,
                }
                if let Some(held) = self.epoch_mut(call) {
                    *held = call.epoch.max(*held);
                }
                CallOutcome::Applied(Applied::Accepted { evidence })
            }
        }
    }
}
