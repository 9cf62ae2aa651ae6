//! What can happen to a world as it is now, and how often each event is drawn.

use fastrand::Rng;

use crate::simulation::daemons::Setup;
use crate::simulation::player::Player;
use crate::simulation::script::{DAEMON, RouterState};
use crate::simulation::world::World;
use crate::simulation::world::server::{Server, Software, Stream};
use crate::simulation::world::services::Service;

/// An event, as sentences of a test file.
#[derive(Clone, Debug)]
pub(super) struct Lot {
    pub(super) weight: u32,
    pub(super) sentences: Vec<String>,
    /// For a fault that lasts, the sentence that ends it.
    pub(super) repair: Option<String>,
}

/// The events around one service and one of its regions.
pub(super) struct Lots<'l> {
    player: &'l Player<'l>,
    world: &'l World<'l>,
    service: &'l Service,
    /// The region with the traffic.
    active: usize,
    /// Any other region.
    other: usize,
    /// The one of these two that a fault hits.
    hit: usize,
    rng: &'l mut Rng,
    pub(super) all: Vec<Lot>,
}

impl<'l> Lots<'l> {
    pub(super) fn new(player: &'l Player<'l>, service: &'l Service, rng: &'l mut Rng) -> Self {
        let (world, regions) = (&player.world, service.regions().len());
        let active = world.entry(service).unwrap_or_default();
        let other = (active + rng.usize(1..regions)) % regions;
        let hit = if rng.u32(..5) < 3 { active } else { other };
        Self { player, world, service, active, other, hit, rng, all: Vec::new() }
    }

    fn add(&mut self, weight: u32, sentence: impl Into<String>) {
        self.all.push(Lot { weight, sentences: vec![sentence.into()], repair: None });
    }

    fn add_fault(&mut self, weight: u32, sentence: impl Into<String>, repair: impl Into<String>) {
        self.all.push(Lot { weight, sentences: vec![sentence.into()], repair: Some(repair.into()) });
    }

    /// As many people give the command as a move needs.
    fn add_command(&mut self, weight: u32, line: &str) {
        let scenarios = self.player.engine().settings().scenarios.iter().filter(|own| own.service == self.service.name);
        let others = (2..=scenarios.map(|own| own.approvals).max().unwrap_or(1))
            .map(|person| format!("{line} as approver-{person}"));
        let sentences = std::iter::once(line.to_owned()).chain(others).map(|line| format!("{line} may be refused"));
        self.all.push(Lot { weight, sentences: sentences.collect(), repair: None });
    }

    fn name(&self, region: usize) -> &'l str {
        self.service.region_name(region).as_str()
    }

    fn is_idle(&self) -> bool {
        self.world.is_served(self.service) && self.player.engine().ledger().active_runs().next().is_none()
    }

    fn is_other_a_standby(&self) -> bool {
        let is_standby =
            |server: usize| self.world.databases.is_streaming(server) && self.world.databases[server].lag.is_zero();
        !self.world.network.is_lost(self.name(self.other))
            && self.service.databases.iter().all(|own| is_standby(own.servers[self.other]))
    }

    /// Adds the work that customers should not notice.
    pub(super) fn add_ordinary_work(&mut self) {
        let (service, hit, other) = (&self.service.name, self.name(self.hit), self.name(self.other));
        self.add(15, format!("application of {service} is deployed in {hit}"));
        self.add(if self.is_idle() { 10 } else { 35 }, "daemon restarts");
        self.add(5, "daemon reloads");
        if let Setup::Cluster(_) = self.player.daemons.setup {
            self.add(10, "daemon hands over");
        }
        self.add_fault(
            12,
            format!("pause --for 2h --service {service} may be refused"),
            format!("resume --service {service} may be refused"),
        );
        if self.is_idle() && self.is_other_a_standby() {
            self.add_command(50, &format!("switchover {service} --to {other}"));
            self.add_command(5, &format!("switchover --region {}", self.name(self.active)));
            if !self.service.databases.is_empty() {
                self.add(6, format!("service {service} is tested in {other}"));
            }
        }
    }

    /// Adds the faults, and what people do without the daemon. Only the `losable` regions can be lost.
    pub(super) fn add_faults(&mut self, losable: &[&str]) {
        let hit = self.name(self.hit);
        if !self.world.network.is_lost(hit) {
            if losable.contains(&hit) {
                self.add_fault(35, format!("region {hit} is down"), format!("region {hit} reboots"));
                self.add_fault(35, format!("region {hit} is down"), format!("region {hit} is up"));
                self.add_fault(8, format!("region {hit} is cut off"), format!("region {hit} is connected"));
            }
            self.add(10, format!("region {hit} reboots"));
            self.add_application_faults();
            self.add_slow_answers();
            if let Some(database) = self.rng.choice(Vec::from_iter(self.service.all_databases())) {
                self.add_database_faults(&self.world.databases[database.servers[self.hit]]);
            }
        }
        self.add_network_faults();
        self.add_daemon_faults();
        self.add_step_faults();
        self.add_commands();
        if self.is_idle() {
            self.add_changes_by_hand();
        }
    }

    fn add_application_faults(&mut self) {
        let (service, hit) = (&self.service.name, self.name(self.hit));
        // No daemon can see an application fail without a health page, or behind one that is broken already.
        if self.service.applications[self.hit].health.is_some() && self.world.is_fit(self.service, self.hit) {
            for (weight, part) in [(30, "application"), (20, "health page")] {
                self.add_fault(
                    weight,
                    format!("{part} of {service} is down in {hit}"),
                    format!("{part} of {service} is up in {hit}"),
                );
            }
            self.add_process_faults();
        }
    }

    fn add_process_faults(&mut self) {
        let application = &self.service.applications[self.hit];
        let event = |verb: &str| format!("application of {} {verb} in {}", self.service.name, application.region);
        let [crashes, recovers, stops, starts] = ["crashes", "is up", "stops", "starts"].map(event);
        if !self.world.are_processes_watched(self.service) {
            return;
        }
        self.add_fault(15, crashes, recovers);
        if self.hit == self.active {
            self.add_fault(15, stops, starts);
        } else if !application.is_started() {
            self.add(15, starts);
        }
    }

    /// Lets a target that works answer just within its probe's timeout.
    fn add_slow_answers(&mut self) {
        let databases = self.world.servers(self.service, self.hit).filter_map(|server| server.probe.as_ref());
        let probes = Vec::from_iter(databases.chain(&self.service.applications[self.hit].health));
        let probe = self.rng.choice(probes).and_then(|probe| self.player.engine().settings().probe(probe));
        if let Some(probe) = probe.filter(|probe| self.world.is_left_alone(&probe.name)) {
            self.add(15, format!("{} responds in {}ms", probe.name, probe.timeout.get().as_millis() * 3 / 4));
        }
    }

    fn add_database_faults(&mut self, server: &Server) {
        let Some(probe) = server.probe.as_ref().filter(|_| server.answers()) else { return };
        if server.source.is_some() && server.stream == Stream::Running {
            let lag = self.rng.choice(["3s", "1m", "20m"]).unwrap_or_default();
            self.add_fault(15, format!("{probe} stops replicating"), format!("{probe} resumes replicating"));
            self.add_fault(15, format!("{probe} falls {lag} behind"), format!("{probe} resumes replicating"));
            self.add(4, format!("{probe} falls too far behind"));
        }
        if server.provider.is_some() {
            self.add_fault(10, format!("{probe} is rebooting"), format!("{probe} is available"));
            return self.add_fault(10, format!("{probe} has failed"), format!("{probe} is available"));
        }
        self.add_fault(15, format!("{probe} is down"), format!("{probe} restarts"));
        self.add(8, format!("{probe} restarts"));
        self.add(3, format!("{probe} is restored from an older disk"));
        self.add(if server.software.is_redis() { 20 } else { 2 }, format!("{probe} is recreated empty"));
        if server.source.is_none() {
            self.add_fault(4, format!("{probe} has a full disk"), format!("{probe} has room"));
        } else if server.software == Software::Mysql || server.software.is_redis() {
            self.add(4, format!("{probe} is made writable"));
        }
    }

    fn add_network_faults(&mut self) {
        if self.world.network.router == RouterState::Works && !self.service.records.is_empty() {
            self.add_fault(10, "router is silent", "router works");
            self.add_fault(10, "router refuses changes", "router works");
        }
        for (first, second) in [(DAEMON, self.name(self.hit)), (self.name(self.active), self.name(self.other))] {
            let link = format!("link between {} and {}", first.min(second), first.max(second));
            self.add_fault(5, format!("{link} is down"), format!("{link} is up"));
        }
    }

    fn add_daemon_faults(&mut self) {
        self.add_fault(3, "daemon is isolated", "daemon is connected");
        self.add(3, "daemon is frozen for 8s");
        self.add(3, "daemon loses its state");
        let age = self.rng.u64(1..=self.player.elapsed().as_secs() + 1);
        self.add(3, format!("daemon restores its state of {age}s ago"));
        self.add_fault(3, format!("second daemon starts in {}", self.name(self.hit)), "second daemon stops");
        let prefix = format!("{}-", self.service.name);
        if self.is_idle() && !self.world.services.iter().any(|other| other.name.as_str().starts_with(&prefix)) {
            self.add(2, format!("service {} is renamed", self.service.name));
        }
    }

    fn add_step_faults(&mut self) {
        let settings = self.player.engine().settings();
        let scenarios = settings.scenarios.iter().filter(|own| own.service == self.service.name);
        let plans = scenarios.flat_map(|own| own.regions.iter().flat_map(|pair| pair.plans()));
        let steps = plans.filter_map(|plan| settings.plan(plan)).flat_map(|plan| &plan.steps);
        let Some(step) = self.rng.choice(Vec::from_iter(steps.filter(|step| step.work.action().is_some()))) else {
            return;
        };
        let one_sided = ["fails", "hangs"].map(|fault| format!("{fault} in {}", self.name(self.hit)));
        let faults = ["fails", "fails 2 times", "hangs", "has no effect", "takes 90s"].map(str::to_owned);
        for fault in faults.into_iter().chain(one_sided) {
            self.add_fault(3, format!("step {} {fault}", step.name), format!("step {} is repaired", step.name));
        }
    }

    fn add_commands(&mut self) {
        let (service, other) = (&self.service.name, self.name(self.other));
        if self.is_other_a_standby() && self.world.is_fit(self.service, self.other) {
            self.add_command(10, &format!("failover {service}@{other}"));
        }
        if self.player.engine().ledger().open_incidents().next().is_some() {
            self.add(3, "ack may be refused");
        }
        if self.player.engine().ledger().active_runs().next().is_some() {
            self.add(10, "abort may be refused");
        }
        self.add_fault(2, "pause may be refused", "resume may be refused");
    }

    fn add_changes_by_hand(&mut self) {
        let (service, other) = (self.service, self.name(self.other));
        let router_works = self.world.network.router == RouterState::Works;
        if let Some(label) = self.rng.choice(service.records.keys())
            && self.active != 0
            && router_works
        {
            self.add(50, format!("record {label} of {} is set to {}", service.name, self.name(0)));
        }
        if !self.is_other_a_standby() {
            return;
        }
        let probes =
            |region| self.world.servers(service, region).filter_map(|server| server.probe.clone()).collect::<Vec<_>>();
        let (old, new) = (probes(self.active), probes(self.other));
        if let Some(probe) = self.rng.choice(&new) {
            self.add(6, format!("{probe} is promoted"));
        }
        if router_works && self.world.is_fit(service, self.other) {
            let moved = format!("service {} is moved by hand to {other}", service.name);
            self.add(6, moved.clone());
            let follow = old.iter().zip(&new).map(|(old, new)| format!("{old} follows {new}"));
            self.all.push(Lot { weight: 6, sentences: std::iter::once(moved).chain(follow).collect(), repair: None });
        }
    }
}

/// Returns sentences about what the configuration does not say of a service.
pub(super) fn properties(world: &World<'_>, service: &Service, rng: &mut Rng) -> Vec<String> {
    let (mut sentences, model) = (Vec::new(), world.model);
    if service.databases.iter().any(|database| database.record.is_some()) && rng.bool() {
        sentences.push(format!("service {} keeps its connections", service.name));
    }
    if !service.databases.is_empty() && rng.u32(..3) == 0 {
        sentences.push(format!("service {} checks its health by writing", service.name));
    }
    if !service.databases.is_empty() && rng.u32(..6) == 0 {
        sentences.push(format!("service {} hangs without its primary", service.name));
    }
    if !service.databases.is_empty() && rng.u32(..8) == 0 {
        sentences.push(format!("service {} is idle", service.name));
    }
    for probe in world.servers(service, 0).filter_map(|server| server.probe.as_ref()) {
        if model.traits.get(probe).is_some_and(|traits| traits.asks_provider) {
            sentences.push(format!("{probe} is {}", if rng.bool() { "Multi-AZ" } else { "Single-AZ" }));
        }
    }
    // Only synchronous replication can meet an RPO of zero.
    if model
        .initial_scenarios()
        .any(|own| own.service == service.name && own.rpo.is_some_and(|rpo| rpo.get().is_zero()))
    {
        sentences.push(format!("service {} is synchronous", service.name));
    }
    sentences
}
