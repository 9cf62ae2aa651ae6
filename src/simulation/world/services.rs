//! The services with several regions, as their clients find them: names, applications, processes and databases.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::databases::Databases;
use super::server::{ServerId, Software};
use crate::config::expand::{PartOutline, PartRole};
use crate::simulation::model::Model;
use kernel::model::{
    EffectKind, Epoch, ExpectedState, MonoTime, Placement, ProbeName, RegionName, ScenarioSettings, ServiceName,
    Settings, StepName, Touch,
};
use providers::registry::{record_ttl, touches};

/// The index of a record.
pub(in crate::simulation) type RecordId = usize;

/// A name or a switch that sends clients to one region.
#[derive(Clone, Debug)]
pub(in crate::simulation) struct Record {
    pub(in crate::simulation) target: RegionName,
    /// The answer that resolvers give until `cached_until`.
    former: RegionName,
    pub(in crate::simulation) cached_until: MonoTime,
    pub(in crate::simulation) ttl: Duration,
    pub(super) epoch: Epoch,
    /// True for a switch of the daemon, which needs no router.
    pub(super) is_local: bool,
}

impl Record {
    /// Returns the answer of the slowest resolver.
    pub(super) fn cached(&self, now: MonoTime) -> &RegionName {
        if now < self.cached_until { &self.former } else { &self.target }
    }

    pub(super) fn set(&mut self, target: RegionName, now: MonoTime) {
        if target != self.target {
            self.former = std::mem::replace(&mut self.target, target);
            self.cached_until = now + self.ttl;
        }
    }
}

#[derive(Clone, Debug)]
pub(in crate::simulation) struct Database {
    pub(in crate::simulation) label: String,
    /// One for each of the service's regions.
    pub(in crate::simulation) servers: Vec<ServerId>,
    /// The probe of each.
    probes: Vec<ProbeName>,
    /// Without a record, an application uses the server in its own region.
    pub(in crate::simulation) record: Option<RecordId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::simulation) enum Size {
    Stopped,
    Standby,
    Full,
}

/// A compute part in one region.
#[derive(Clone, Debug)]
pub(in crate::simulation) struct Process {
    pub(super) label: String,
    pub(in crate::simulation) size: Size,
    pub(super) standby_size: Size,
    pub(super) serves_clients: bool,
    /// False for a plain process that must not run in a standby.
    pub(super) starts_at_boot: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Connection {
    pub(super) server: ServerId,
    /// The server's count when the connection was made.
    pub(super) disconnects: u32,
}

/// A service in one region.
#[derive(Clone, Debug)]
pub(in crate::simulation) struct Application {
    pub(in crate::simulation) region: RegionName,
    pub(in crate::simulation) health: Option<ProbeName>,
    /// True if the configuration says that the health check passes whatever becomes of the active region.
    pub(in crate::simulation) is_warm: bool,
    pub(in crate::simulation) processes: Vec<Process>,
    pub(in crate::simulation) is_broken: bool,
    /// True if it is broken in such a way that its processes show as stopped.
    pub(in crate::simulation) crashes: bool,
    /// True while the script has the whole service down. Unlike a bad release, that ends when its probe is up again.
    pub(super) is_out: bool,
    pub(in crate::simulation) is_page_broken: bool,
    pub(super) booting_until: MonoTime,
    pub(super) deploying_until: MonoTime,
    /// One for each database that the service needs.
    pub(super) connections: Vec<Connection>,
}

impl Application {
    /// Returns the size that a process is seen to have. Its service manager keeps restarting one that crashes.
    pub(super) fn observed_size(&self, process: usize) -> Size {
        if self.crashes { Size::Stopped } else { self.processes[process].size }
    }

    pub(in crate::simulation) fn is_started(&self) -> bool {
        self.processes.iter().all(|process| !process.serves_clients || process.size != Size::Stopped)
    }
}

#[derive(Clone, Debug)]
pub(in crate::simulation) struct Service {
    pub(in crate::simulation) name: ServiceName,
    pub(in crate::simulation) is_declared: bool,
    /// One for each region. Its index stands for the region.
    pub(in crate::simulation) applications: Vec<Application>,
    pub(in crate::simulation) databases: Vec<Database>,
    pub(in crate::simulation) optional_databases: Vec<Database>,
    /// The records by which customers come.
    pub(in crate::simulation) traffic: Vec<RecordId>,
    /// The one among them that no part declares. It moves with the user's own steps, or else at the end of a move.
    pub(super) implied_traffic: Option<RecordId>,
    /// The declared records by label, with those of the databases.
    pub(in crate::simulation) records: BTreeMap<String, RecordId>,
    /// The record that the traffic probes read.
    pub(in crate::simulation) probed_record: Option<RecordId>,
    pub(in crate::simulation) keeps_connections: bool,
    pub(in crate::simulation) checks_by_writing: bool,
    pub(in crate::simulation) hangs_without_primary: bool,
    pub(in crate::simulation) is_idle: bool,
}

impl Service {
    pub(in crate::simulation) fn region(&self, name: &RegionName) -> Option<usize> {
        self.applications.iter().position(|application| application.region == *name)
    }

    pub(in crate::simulation) fn regions(&self) -> std::ops::Range<usize> {
        0..self.applications.len()
    }

    pub(in crate::simulation) fn region_name(&self, region: usize) -> &RegionName {
        &self.applications[region].region
    }

    pub(in crate::simulation) fn all_databases(&self) -> impl Iterator<Item = &Database> {
        self.databases.iter().chain(&self.optional_databases)
    }

    /// Takes the servers that the probes watch, after a run has given a target another one.
    pub(super) fn follow_probes(&mut self, servers: &mut Databases) {
        for database in self.databases.iter_mut().chain(&mut self.optional_databases) {
            for (old, probe) in database.servers.iter_mut().zip(&database.probes) {
                if let Some(new) = servers.behind(probe) {
                    (servers[new].software, servers[new].region) =
                        (servers[*old].software, servers[*old].region.clone());
                    *old = new;
                }
            }
        }
    }

    /// True if they share a record or a database, even an optional one.
    pub(in crate::simulation) fn shares_a_part_with(&self, other: &Self) -> bool {
        let is_shared = |own: &Database| other.all_databases().any(|theirs| theirs.servers.contains(&own.servers[0]));
        self.is_tied_to(other) || self.all_databases().any(is_shared)
    }

    /// True if neither can move without the other.
    pub(super) fn is_tied_to(&self, other: &Self) -> bool {
        let is_shared = |own: &Database| other.databases.iter().any(|theirs| theirs.servers.contains(&own.servers[0]));
        self.databases.iter().any(is_shared) || self.traffic.iter().any(|record| other.traffic.contains(record))
    }
}

/// True if the expansion has named this step after the part with this label.
pub(super) fn is_step_of(step: &StepName, label: &str) -> bool {
    step.as_str().strip_suffix(label).is_some_and(|verb| verb.ends_with('-'))
}

/// Creates the services that have regions, sorted by name, and their records.
pub(super) fn create(model: &Model, settings: &Settings, databases: &mut Databases) -> (Vec<Service>, Vec<Record>) {
    let mut builder = Builder {
        model,
        settings,
        databases,
        scenarios: BTreeMap::new(),
        records: Vec::new(),
        shared: BTreeMap::new(),
    };
    for scenario in settings.scenarios.iter().filter(|scenario| scenario.regions.is_some()) {
        builder.scenarios.entry(&scenario.service).or_default().push(scenario);
    }
    let placed = settings.services.iter().filter_map(|service| Some((&service.name, service.placement.as_deref()?)));
    let mut services: Vec<Service> = placed.map(|(name, placement)| builder.service(name, placement)).collect();
    services.sort_by(|first, second| first.name.cmp(&second.name));
    (services, builder.records)
}

struct Builder<'a> {
    model: &'a Model,
    settings: &'a Settings,
    databases: &'a mut Databases,
    scenarios: BTreeMap<&'a ServiceName, Vec<&'a ScenarioSettings>>,
    records: Vec<Record>,
    /// The records by what their steps change.
    shared: BTreeMap<BTreeSet<Touch>, RecordId>,
}

impl Builder<'_> {
    fn service(&mut self, name: &ServiceName, placement: &Placement) -> Service {
        let parts = self.model.outlines.get(name);
        let mut service = Service {
            name: name.clone(),
            is_declared: parts.is_some(),
            applications: placement.regions.iter().map(|region| self.application(name, region, placement)).collect(),
            databases: Vec::new(),
            optional_databases: Vec::new(),
            traffic: Vec::new(),
            implied_traffic: None,
            records: BTreeMap::new(),
            probed_record: None,
            keeps_connections: false,
            checks_by_writing: false,
            hangs_without_primary: false,
            is_idle: false,
        };
        for part in parts.into_iter().flatten() {
            match &part.role {
                PartRole::Database { is_optional, record } => {
                    let record = record.as_ref().map(|label| self.record(&mut service, label));
                    let probes = placement.regions.iter().map(|region| part.probe(name, region)).collect();
                    let database =
                        Database { label: part.label.clone(), probes, servers: self.servers(&service, part), record };
                    if *is_optional {
                        service.optional_databases.push(database)
                    } else {
                        service.databases.push(database)
                    }
                }
                PartRole::Traffic => {
                    let record = self.record(&mut service, &part.label);
                    self.records[record].is_local = part.kind == "health_switch";
                    service.traffic.push(record);
                    if placement.traffic_probes.iter().any(|(region, probe)| *probe == part.probe(name, region)) {
                        service.probed_record = Some(record);
                    }
                }
                PartRole::Health | PartRole::Compute { .. } => {}
            }
        }
        let is_probed = !placement.traffic_probes.is_empty();
        let named_database = service.databases.iter().find_map(|database| database.record);
        if service.traffic.is_empty() && named_database.is_none() && (is_probed || service.databases.is_empty()) {
            let record = self.add_record(&service, Duration::ZERO);
            (service.traffic, service.implied_traffic) = (vec![record], Some(record));
        }
        if is_probed {
            service.probed_record = service.probed_record.or(service.traffic.first().copied()).or(named_database);
        }
        service
    }

    fn application(&self, service: &ServiceName, region: &RegionName, placement: &Placement) -> Application {
        let (mut health, mut processes) = (None, Vec::new());
        for part in self.model.outlines.get(service).into_iter().flatten() {
            match &part.role {
                PartRole::Health => health = Some(part.probe(service, region)),
                PartRole::Compute { serves_clients, idle_in } => {
                    let standby_size = if idle_in.contains(region) { Size::Stopped } else { Size::Standby };
                    processes.push(Process {
                        label: part.label.clone(),
                        size: if placement.regions.first() == Some(region) { Size::Full } else { standby_size },
                        standby_size,
                        serves_clients: *serves_clients,
                        starts_at_boot: part.kind != "process" || standby_size != Size::Stopped,
                    });
                }
                PartRole::Database { .. } | PartRole::Traffic => {}
            }
        }
        let conditions = self.scenarios.get(service).into_iter().flatten().flat_map(|scenario| &scenario.requires);
        let mut required = conditions.flat_map(|condition| condition.subjects());
        let is_warm =
            required.any(|subject| Some(&subject.probe) == health.as_ref() && subject.is == ExpectedState::Up);
        // What is idle beside an application that runs is a worker.
        let runs_as_standby = is_warm
            || processes.iter().find(|own| own.serves_clients).is_some_and(|main| main.standby_size != Size::Stopped);
        for process in processes.iter_mut().filter(|process| process.standby_size == Size::Stopped) {
            process.serves_clients &= !runs_as_standby;
        }
        Application {
            region: region.clone(),
            health,
            is_warm,
            processes,
            is_broken: false,
            crashes: false,
            is_out: false,
            is_page_broken: false,
            booting_until: MonoTime::ZERO,
            deploying_until: MonoTime::ZERO,
            connections: Vec::new(),
        }
    }

    fn servers(&mut self, service: &Service, part: &PartOutline) -> Vec<ServerId> {
        let mut servers: Vec<ServerId> = Vec::new();
        for Application { region, .. } in &service.applications {
            let server = self.databases.add(self.model, &part.probe(&service.name, region));
            let has_agent = self.model.traits.contains_key(&part.return_probe(&service.name, region));
            self.databases[server].software = match part.kind {
                // One service names the agent for all that share the server.
                "postgres" if has_agent || self.databases[server].software == Software::PostgresWithAgent => {
                    Software::PostgresWithAgent
                }
                "mysql" => Software::Mysql,
                "redis" => Software::Redis,
                "sentinel" => Software::Sentinel,
                _ => Software::Other,
            };
            if let Some(primary) = servers.first() {
                self.databases.connect(server, Some(*primary));
            }
            servers.push(server);
        }
        servers
    }

    fn record(&mut self, service: &mut Service, label: &str) -> RecordId {
        let scenarios = self.scenarios.get(&service.name).into_iter().flatten();
        let plans = scenarios.filter_map(|scenario| self.settings.plan(scenario.plan.as_ref()?));
        let steps = plans.flat_map(|plan| &plan.steps).filter(|step| is_step_of(&step.name, label));
        let routes: Vec<_> =
            steps.filter_map(|step| step.work.action()).filter(|spec| spec.effect == EffectKind::Route).collect();
        let changed: BTreeSet<Touch> = routes.iter().flat_map(|spec| touches(spec, &[])).collect();
        let record = match self.shared.get(&changed) {
            Some(record) if !changed.is_empty() => *record,
            _ => self.add_record(service, routes.first().and_then(|spec| record_ttl(spec, &[])).unwrap_or_default()),
        };
        self.shared.insert(changed, record);
        service.records.insert(label.to_owned(), record);
        record
    }

    fn add_record(&mut self, service: &Service, ttl: Duration) -> RecordId {
        let (target, former) = (service.region_name(0).clone(), service.region_name(0).clone());
        self.records.push(Record {
            target,
            former,
            cached_until: MonoTime::ZERO,
            ttl,
            epoch: Epoch(0),
            is_local: false,
        });
        self.records.len() - 1
    }
}
