//! Simulated database servers: their roles, their log positions and the replication between them.
//!
//! The primary that serves accepts writes all the time, so a log position is the time of the newest write in
//! milliseconds.

use std::collections::HashMap;
use std::time::Duration;

use crate::simulation::model::{Model, ServerAddress, is_initial};
use crate::simulation::script::Replication;
use kernel::model::{Epoch, Follower, Lag, MonoTime, ProbeFacts, ProbeName, Role, ScenarioSettings, Settings};

/// The index of a server.
pub(super) type ServerId = usize;

#[derive(Debug, Default)]
struct Server {
    /// The probe whose state is that of the server. Other probes of the same address may check something else.
    probe: Option<ProbeName>,
    is_down: bool,
    is_fenced: bool,
    /// The highest epoch under which a step has changed it.
    epoch: u64,
    /// The server that it replicates from; `None` for a primary.
    source: Option<ServerId>,
    /// The server that was promoted in its place, which gets the writes.
    successor: Option<ServerId>,
    offset: u64,
    /// The history of its log. A promotion starts a new one.
    history: u64,
    promoted_at: Option<u64>,
    lag: Duration,
    is_stopped: bool,
    /// The standbys that its commits wait for.
    waits_for: Vec<ServerId>,
    /// The time of each of its promotions, and the span of the writes that it lacked.
    losses: Vec<(MonoTime, Duration)>,
}

/// All database servers.
#[derive(Debug, Default)]
pub(super) struct Databases {
    servers: Vec<Server>,
    by_probe: HashMap<ProbeName, ServerId>,
    by_address: HashMap<ServerAddress, ServerId>,
    histories: u64,
    /// The time to which the log positions have advanced.
    now: MonoTime,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Databases {
    /// Derives the servers from the replication pairs of the scenarios, and from the probes that expect a role.
    pub(super) fn new(model: &Model, settings: &Settings) -> Self {
        let mut databases = Self::default();
        for scenario in settings.scenarios.iter().filter(|scenario| is_initial(scenario)) {
            for pair in &scenario.replication {
                let standby = databases.add(model, &pair.standby);
                let primary = pair.primary.clone().or_else(|| implied_primary(model, scenario, &pair.standby));
                let primary = primary.map(|probe| databases.add(model, &probe));
                databases.connect(standby, primary);
            }
        }
        let traits = || settings.probes.iter().filter_map(|probe| Some((&probe.name, model.traits.get(&probe.name)?)));
        for (probe, traits) in traits().filter(|(_, traits)| traits.expect.is_some()) {
            let known = databases.servers.len();
            let server = databases.add(model, probe);
            if server >= known && traits.expect == Some(Role::Replica) {
                databases.connect(server, None);
            }
        }
        for (probe, traits) in traits() {
            if let Some(server) = traits.address.as_ref().and_then(|address| databases.at(address)) {
                databases.by_probe.entry(probe.clone()).or_insert(server);
            }
        }
        databases
    }

    fn add(&mut self, model: &Model, probe: &ProbeName) -> ServerId {
        let address = model.traits.get(probe).and_then(|traits| traits.address.as_ref());
        let known = self.behind(probe).or_else(|| address.and_then(|address| self.at(address)));
        let server = known.unwrap_or(self.servers.len());
        if known.is_none() {
            self.servers.push(Server { probe: Some(probe.clone()), ..Server::default() });
            self.by_address.extend(address.map(|address| (address.clone(), server)));
        }
        self.by_probe.insert(probe.clone(), server);
        server
    }

    /// Makes a server a standby at the start. A primary that no probe watches never fails.
    fn connect(&mut self, standby: ServerId, primary: Option<ServerId>) {
        if self.servers[standby].source.is_some() || primary.is_some_and(|primary| self.serving(primary) == standby) {
            return;
        }
        self.servers[standby].source = Some(primary.unwrap_or(self.servers.len()));
        if primary.is_none() {
            self.servers.push(Server::default());
        }
    }

    pub(super) fn behind(&self, probe: &ProbeName) -> Option<ServerId> {
        self.by_probe.get(probe).copied()
    }

    pub(super) fn at(&self, address: &ServerAddress) -> Option<ServerId> {
        self.by_address.get(address).copied()
    }

    pub(super) fn probe_of(&self, server: ServerId) -> Option<&ProbeName> {
        self.servers[server].probe.as_ref()
    }

    pub(super) fn losses(&self, server: ServerId) -> &[(MonoTime, Duration)] {
        &self.servers[server].losses
    }

    pub(super) fn is_down(&self, server: ServerId) -> bool {
        self.servers[server].is_down
    }

    /// Returns the primary that gets the writes of the server's cluster.
    pub(super) fn serving(&self, mut server: ServerId) -> ServerId {
        while let Some(next) = self.servers[server].source.or(self.servers[server].successor) {
            server = next;
        }
        server
    }

    fn is_streaming(&self, server: ServerId) -> bool {
        let own = &self.servers[server];
        let source = own.source.map(|source| &self.servers[source]);
        !own.is_down && !own.is_stopped && source.is_some_and(|source| !source.is_down && source.history == own.history)
    }

    /// Returns a server's log position at `now`, provided that nothing has changed since the last advance.
    fn offset(&self, server: ServerId, now: MonoTime) -> u64 {
        let (own, clock) = (&self.servers[server], millis(now.since(MonoTime::ZERO)));
        match own.source {
            Some(source) if self.is_streaming(server) => {
                self.offset(source, now).min(clock.saturating_sub(millis(own.lag)))
            }
            None if !own.is_down && !own.is_fenced && own.successor.is_none() => clock,
            _ => own.offset,
        }
    }

    /// Stores the log positions at `now`. It must precede every change.
    pub(super) fn advance(&mut self, now: MonoTime) {
        if now > self.now {
            self.now = now;
            for server in 0..self.servers.len() {
                self.servers[server].offset = self.offset(server, now);
            }
        }
    }

    /// Takes the server down or up, if this probe is the one that watches it.
    pub(super) fn set_down(&mut self, probe: &ProbeName, is_down: bool) {
        if let Some(server) = self.behind(probe).filter(|server| self.probe_of(*server) == Some(probe)) {
            self.servers[server].is_down = is_down;
        }
    }

    /// Lets a probe stand for its server, if the probe that did so has moved to another.
    pub(super) fn take_over_unwatched(&mut self, probe: &ProbeName) {
        let Some(server) = self.behind(probe) else { return };
        if self.probe_of(server).and_then(|main| self.behind(main)) != Some(server) {
            self.servers[server].probe = Some(probe.clone());
        }
    }

    pub(super) fn set_replication(&mut self, server: ServerId, state: Replication) {
        let Some(source) = self.servers[server].source else { return };
        self.servers[source].waits_for.retain(|standby| *standby != server);
        if state == Replication::Synchronous {
            self.servers[source].waits_for.push(server);
        }
        self.servers[server].is_stopped = state == Replication::Stopped;
        self.servers[server].lag = if let Replication::Lag(lag) = state { lag } else { Duration::ZERO };
        self.servers[server].offset = self.offset(server, self.now);
    }

    pub(super) fn set_fenced(&mut self, server: ServerId, is_fenced: bool) {
        self.servers[server].is_fenced = is_fenced && self.servers[server].source.is_none();
    }

    pub(super) fn store_epoch(&mut self, server: ServerId, epoch: Epoch) {
        self.servers[server].epoch = self.servers[server].epoch.max(epoch.0);
    }

    /// Makes a server the one that gets the writes. Returns the primary that it replaces.
    pub(super) fn promote(&mut self, server: ServerId) -> Option<ServerId> {
        let former = Some(self.serving(server)).filter(|former| *former != server);
        self.histories += 1;
        let newest = self.servers[former.unwrap_or(server)].offset;
        let own = &mut self.servers[server];
        own.losses.push((self.now, Duration::from_millis(newest.saturating_sub(own.offset))));
        if own.source.take().is_some() {
            (own.history, own.promoted_at) = (self.histories, Some(own.offset));
        }
        (own.successor, own.is_fenced) = (None, false);
        self.servers[former?].successor = Some(server);
        former
    }

    /// Makes a server a standby of the primary that gets the writes.
    pub(super) fn follow(&mut self, server: ServerId) {
        let primary = self.serving(server);
        if primary != server {
            let (offset, history) = (self.servers[primary].offset, self.servers[primary].history);
            let own = &mut self.servers[server];
            let (probe, is_down, losses) = (own.probe.take(), own.is_down, std::mem::take(&mut own.losses));
            *own = Server { probe, losses, is_down, source: Some(primary), offset, history, ..Server::default() };
        }
    }

    /// Adds a healthy server and returns it. It replaces or follows the primary of `former`.
    pub(super) fn create(&mut self, former: ServerId, is_primary: bool) -> ServerId {
        let (server, primary) = (self.servers.len(), self.serving(former));
        self.servers.push(Server { source: Some(primary), ..Server::default() });
        self.follow(server);
        if is_primary {
            self.promote(server);
        }
        server
    }

    /// Points a probe to another server. With `is_main`, its state becomes that of the server.
    pub(super) fn point(&mut self, probe: &ProbeName, server: ServerId, address: Option<ServerAddress>, is_main: bool) {
        self.by_probe.insert(probe.clone(), server);
        self.by_address.extend(address.map(|address| (address, server)));
        if is_main {
            self.servers[server].probe = Some(probe.clone());
        }
    }

    /// Returns the state that a server reports.
    pub(super) fn facts(&self, server: ServerId, now: MonoTime) -> ProbeFacts {
        let (own, offset) = (&self.servers[server], self.offset(server, now));
        let identity = |server: ServerId| Follower { name: Some(server.to_string()), slot: None };
        let mut common =
            ProbeFacts { offset: Some(offset), history: Some(own.history.to_string()), ..ProbeFacts::default() };
        common.epoch = Some(Epoch(own.epoch));
        let Some(source) = own.source else {
            return ProbeFacts {
                role: Some(Role::Primary),
                read_only: Some(own.is_fenced),
                promoted_at: own.promoted_at,
                synchronous: Some(!own.waits_for.is_empty()),
                waits_for: own.waits_for.iter().copied().map(identity).collect(),
                ..common
            };
        };
        let is_streaming = self.is_streaming(server);
        let time = Duration::from_millis(self.offset(source, now).saturating_sub(offset));
        ProbeFacts {
            role: Some(Role::Replica),
            streaming: Some(is_streaming),
            lag: is_streaming.then_some(Lag { time, bytes: None }),
            last_message: is_streaming.then_some(Duration::ZERO),
            follower: Some(identity(server)),
            ..common
        }
    }
}

/// Returns the only probe of the condition that watches a server of the same kind as the standby.
fn implied_primary(model: &Model, scenario: &ScenarioSettings, standby: &ProbeName) -> Option<ProbeName> {
    let kind_of = |probe: &ProbeName| model.traits.get(probe)?.address.as_ref().map(|(kind, _)| *kind);
    let kind = kind_of(standby)?;
    let mut probes = scenario.when.down_probes();
    probes.retain(|probe| kind_of(probe) == Some(kind));
    if probes.len() == 1 { probes.pop() } else { None }
}
