//! Simulated database servers: their roles, their writes and the replication between them.

use std::collections::HashMap;
use std::ops::{Index, IndexMut};
use std::time::Duration;

use super::network::Network;
use super::server::{Access, Server, ServerId, Software, Stream};
use super::writes::{Span, Writes};
use crate::simulation::model::{Model, ServerAddress, is_initial};
use crate::simulation::script::Replication;
use kernel::model::{MonoTime, ProbeName, Role, ScenarioSettings, Settings};

/// The age of the disk from which a server is restored.
const OLDER_DISK_AGE: Duration = Duration::from_secs(10 * 60);

/// A primary and its copies.
#[derive(Clone, Debug, Default)]
pub(in crate::simulation) struct Cluster {
    /// The server that was last promoted in order to serve.
    primary: ServerId,
    /// The writes that clients were promised.
    pub(in crate::simulation) acknowledged: Writes,
    /// The writes that were saved before a server was overwritten.
    pub(in crate::simulation) saved: Writes,
    /// The writes of which a disk or a person has destroyed a copy.
    pub(in crate::simulation) destroyed: Writes,
}

/// All database servers.
#[derive(Clone, Debug, Default)]
pub(in crate::simulation) struct Databases {
    pub(in crate::simulation) servers: Vec<Server>,
    /// Each is at the index of its first primary.
    clusters: Vec<Cluster>,
    by_probe: HashMap<ProbeName, ServerId>,
    by_address: HashMap<ServerAddress, ServerId>,
    by_identity: HashMap<String, ServerId>,
    histories: u64,
    /// The time up to which the writes are made.
    now: MonoTime,
}

impl Index<ServerId> for Databases {
    type Output = Server;

    fn index(&self, server: ServerId) -> &Server {
        &self.servers[server]
    }
}

impl IndexMut<ServerId> for Databases {
    fn index_mut(&mut self, server: ServerId) -> &mut Server {
        &mut self.servers[server]
    }
}

fn millis(time: MonoTime) -> u64 {
    time.0 / 1_000_000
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

    /// Returns the server of a probe, which is created if it is new.
    pub(super) fn add(&mut self, model: &Model, probe: &ProbeName) -> ServerId {
        let traits = model.traits.get(probe);
        let address = traits.and_then(|traits| traits.address.as_ref());
        let known = self.behind(probe).or_else(|| self.at(address?));
        let known = known.or_else(|| self.by_identity.get(&traits?.identity).copied());
        let server = known.unwrap_or_else(|| self.add_unwatched());
        if known.is_none() {
            self[server].probe = Some(probe.clone());
            self[server].region = model.region_of(probe).cloned();
            self.by_address.extend(address.map(|address| (address.clone(), server)));
            self.by_identity.extend(traits.map(|traits| (traits.identity.clone(), server)));
        }
        self.by_probe.insert(probe.clone(), server);
        server
    }

    fn add_unwatched(&mut self) -> ServerId {
        let server = self.servers.len();
        self.servers.push(Server { cluster: server, ..Server::default() });
        self.clusters.push(Cluster { primary: server, ..Cluster::default() });
        server
    }

    /// Makes a server a standby at the start. A primary that no probe watches never fails.
    pub(super) fn connect(&mut self, standby: ServerId, primary: Option<ServerId>) {
        if self[standby].source.is_some() || primary.is_some_and(|primary| self.serving(primary) == standby) {
            return;
        }
        let primary = primary.unwrap_or_else(|| self.add_unwatched());
        (self[standby].source, self[standby].access) = (Some(primary), Access::ReadOnly);
        let cluster = self[primary].cluster;
        self.servers.iter_mut().filter(|own| own.cluster == standby).for_each(|own| own.cluster = cluster);
    }

    pub(in crate::simulation) fn behind(&self, probe: &ProbeName) -> Option<ServerId> {
        self.by_probe.get(probe).copied()
    }

    pub(super) fn at(&self, address: &ServerAddress) -> Option<ServerId> {
        self.by_address.get(address).copied()
    }

    pub(super) fn probe_of(&self, server: ServerId) -> Option<&ProbeName> {
        self[server].probe.as_ref()
    }

    pub(in crate::simulation) fn cluster(&self, server: ServerId) -> &Cluster {
        &self.clusters[self[server].cluster]
    }

    fn cluster_mut(&mut self, server: ServerId) -> &mut Cluster {
        &mut self.clusters[self.servers[server].cluster]
    }

    /// Returns the other servers of a server's cluster.
    pub(super) fn peers(&self, server: ServerId) -> Vec<ServerId> {
        (0..self.servers.len())
            .filter(|other| *other != server && self[*other].cluster == self[server].cluster)
            .collect()
    }

    /// Returns the primary that is meant to get the writes of the server's cluster.
    pub(in crate::simulation) fn serving(&self, server: ServerId) -> ServerId {
        self.cluster(server).primary
    }

    /// Returns the source of a standby that is connected to it.
    pub(super) fn connected_source(&self, server: ServerId) -> Option<&Server> {
        let own = &self[server];
        let source = &self[own.source?];
        let is_connected = !own.is_down && !source.is_down && !own.is_cut_from_source;
        (is_connected && own.stream == Stream::Running && !own.is_disk_full).then_some(source)
    }

    pub(in crate::simulation) fn is_streaming(&self, server: ServerId) -> bool {
        let own = &self[server];
        self.connected_source(server)
            .is_some_and(|source| source.history == own.history && own.log.is_prefix_of(&source.log))
    }

    /// Makes the writes up to `now`, and replicates them. It must precede every change.
    pub(super) fn advance(&mut self, now: MonoTime) {
        if now <= self.now {
            return;
        }
        let (from, to) = (millis(self.now), millis(now));
        self.now = now;
        for (server, own) in self.servers.iter_mut().enumerate() {
            let cluster = &mut self.clusters[own.cluster];
            let has_clients = own.has_clients || (own.software == Software::Undeclared && cluster.primary == server);
            if own.takes_writes() && (has_clients || own.has_testers) {
                own.log.push(Span { server, from, to });
                if has_clients {
                    cluster.acknowledged.push(Span { server, from, to });
                }
            }
        }
        (0..self.servers.len()).for_each(|server| self.replicate(server));
    }

    fn replicate(&mut self, server: ServerId) {
        let Some(source) = self[server].source.filter(|_| self.is_streaming(server)) else { return };
        self.replicate(source);
        let mut log = self[source].log.clone();
        log.truncate(millis(self.now.minus(self[server].lag)).max(self[server].log.end()));
        self[server].log = log;
        if self[server].software != Software::Undeclared {
            self[server].epoch = self[server].epoch.max(self[source].epoch);
        }
    }

    /// Does what the servers and their agents do by themselves after a change.
    pub(super) fn react(&mut self, network: &Network) {
        for server in 0..self.servers.len() {
            let own = &self[server];
            let reaches = |other: ServerId| network.are_linked(own.place(), self[other].place());
            if let Some(source) = own.source {
                self[server].is_cut_from_source = !reaches(source);
                let is_connected = self.connected_source(server).is_some();
                if self[server].software.is_redis() && is_connected && !self.is_streaming(server) {
                    self.follow_without_saving(server, source);
                }
            } else if own.access == Access::Held && own.software == Software::PostgresWithAgent && own.answers() {
                let confirms = |peer: ServerId| {
                    let other = &self[peer];
                    reaches(peer) && other.answers() && other.source.is_some() && other.log.is_prefix_of(&own.log)
                };
                if self.peers(server).into_iter().all(confirms) {
                    self[server].access = Access::Writable;
                }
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
        let (now, is_streaming) = (self.now, self.is_streaming(server));
        let own = &mut self[server];
        (own.stream, own.lag) = match state {
            _ if own.stream == Stream::Broken => return,
            Replication::Lag(lag) | Replication::FallsBehind(lag) => (Stream::Running, lag),
            Replication::Stopped => (Stream::Stopped, Duration::ZERO),
            Replication::Broken => (Stream::Broken, Duration::ZERO),
            Replication::Synchronous => (Stream::Running, Duration::ZERO),
        };
        if let (Replication::Lag(lag), true) = (state, is_streaming) {
            own.log.truncate(millis(now.minus(lag)));
        }
        self.replicate(server);
    }

    /// Makes a server a primary of its own.
    pub(super) fn detach(&mut self, server: ServerId) {
        self.histories += 1;
        let own = &mut self.servers[server];
        if own.source.take().is_some() {
            (own.history, own.promoted_at) = (self.histories, Some(own.log.count()));
        }
        (own.access, own.stream, own.lag) = (Access::Writable, Stream::Running, Duration::ZERO);
    }

    /// Makes a server the one that is meant to get the writes.
    pub(super) fn promote(&mut self, server: ServerId) {
        let loss = (self.now, self[self.serving(server)].log.without(&self[server].log).duration());
        self[server].losses.push(loss);
        self.detach(server);
        self.cluster_mut(server).primary = server;
    }

    /// Makes a server a standby, and saves the writes that its source lacks.
    pub(super) fn follow(&mut self, server: ServerId, source: ServerId) {
        let stranded = self.overwrite(server, source);
        self[server].stranded = stranded.count();
        self.cluster_mut(server).saved.add(&stranded);
    }

    pub(super) fn follow_without_saving(&mut self, server: ServerId, source: ServerId) {
        let stranded = self.overwrite(server, source);
        self.cluster_mut(server).destroyed.add(&stranded);
    }

    /// Returns the writes that the server no longer has.
    fn overwrite(&mut self, server: ServerId, source: ServerId) -> Writes {
        if std::iter::successors(Some(source), |own| self[*own].source).any(|upstream| upstream == server) {
            return Writes::default();
        }
        if self.serving(server) == server {
            self.cluster_mut(server).primary = source;
        }
        let (old, primary) = (std::mem::take(&mut self[server]), &self[source]);
        let stranded = old.log.without(&primary.log);
        self[server] = Server {
            access: Access::ReadOnly,
            has_testers: false,
            log: primary.log.clone(),
            history: primary.history,
            system: primary.system,
            promoted_at: None,
            epoch: if old.software == Software::Undeclared { old.epoch } else { primary.epoch },
            source: Some(source),
            stream: Stream::Running,
            lag: Duration::ZERO,
            waits_for: Vec::new(),
            stranded: 0,
            disconnects: old.disconnects + u32::from(old.software == Software::PostgresWithAgent),
            ..old
        };
        stranded
    }

    /// Replaces a server with a primary that has no data.
    pub(super) fn recreate_empty(&mut self, server: ServerId) {
        // The probe of MySQL remembers a server's last source, and reports how much the server has of it.
        let has_had_source = self[server].source.is_some() || self[server].promoted_at.is_some();
        let has_known_source = has_had_source && self[server].software == Software::Mysql;
        self.destroy_from(server, 0);
        self.detach(server);
        let own = &mut self.servers[server];
        (own.history, own.system) = (self.histories, self.histories);
        (own.promoted_at, own.epoch) = (has_known_source.then_some(0), Default::default());
    }

    /// Restarts a server from a disk that lacks its newest writes, but knows of its promotion.
    pub(super) fn restore_older_disk(&mut self, server: ServerId) {
        let own = &self[server];
        let since_promotion = Duration::from_millis(own.log.count().saturating_sub(own.promoted_at.unwrap_or(0)));
        let age = millis(MonoTime::ZERO + OLDER_DISK_AGE.min(since_promotion));
        self.destroy_from(server, own.log.end().saturating_sub(age));
    }

    fn destroy_from(&mut self, server: ServerId, time: u64) {
        let before = self[server].log.clone();
        self[server].log.truncate(time);
        self[server].restart();
        let destroyed = before.without(&self[server].log);
        self.cluster_mut(server).destroyed.add(&destroyed);
    }

    /// Adds a healthy server and returns it. It replaces or follows the primary of `former`.
    pub(super) fn create(&mut self, former: ServerId, is_primary: bool) -> ServerId {
        let server = self.add_unwatched();
        self[server].cluster = self[former].cluster;
        self.follow(server, self.serving(former));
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
}

/// Returns the only probe of the condition that watches a server of the same kind as the standby.
fn implied_primary(model: &Model, scenario: &ScenarioSettings, standby: &ProbeName) -> Option<ProbeName> {
    let kind_of = |probe: &ProbeName| model.traits.get(probe)?.address.as_ref().map(|(kind, _)| *kind);
    let kind = kind_of(standby)?;
    let mut probes = scenario.when.down_probes();
    probes.retain(|probe| kind_of(probe) == Some(kind));
    if probes.len() == 1 { probes.pop() } else { None }
}
