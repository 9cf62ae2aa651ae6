//! A configuration, prepared for simulations.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;

use crate::config::Loaded;
use crate::config::expand::Outlines;
use crate::config::load::RoleSource;
use crate::daemon::AddressBook;
use crate::readiness::locations::Locator;
use kernel::model::{
    Drills, EffectKind, ExpectedState, FailureDomain, HumanDuration, Importance, ProbeName, ProbeSettings, RegionName,
    ResourceKind, Role, ScenarioName, ScenarioSettings, ServiceName, Settings, Step, Touch, WitnessSettings, Work,
};
use kernel::plan::layout::{Layout, Shortfall, is_in};
use kernel::plan::{home_region, with_target_scenarios};
use providers::notify::NotifyFrom;
use providers::registry::ProbeConfig;
use providers::sdk::action::touches;

/// The kind and the address of a database server.
pub(super) type ServerAddress = (ResourceKind, String);

/// Returns the address of the database server that a step changes, if it changes one.
pub(super) fn server_address(touch: &Touch) -> Option<ServerAddress> {
    let (kind, name) = touch.bucket();
    let is_database = matches!(kind, ResourceKind::Postgres | ResourceKind::Redis | ResourceKind::Mysql);
    if is_database { name.map(|name| (kind, name.to_owned())) } else { None }
}

/// The parameters of a probe that decide how it reports on its target.
#[derive(Debug, Default)]
pub(super) struct ProbeTraits {
    pub(super) address: Option<ServerAddress>,
    /// The role without which the probe is down.
    pub(super) expect: Option<Role>,
    pub(super) max_lag: Option<Duration>,
    /// True if it asks the routing system where traffic goes.
    pub(super) is_route: bool,
    /// True if it asks a cloud's API about a database.
    pub(super) asks_provider: bool,
    /// Its kind and parameters. Probes that agree in them watch the same server.
    pub(super) identity: String,
}

impl ProbeTraits {
    pub(super) fn new(probe: &ProbeConfig<'_>) -> Self {
        let kind = probe.name();
        let parameters = probe.to_json();
        let parameters = &parameters[kind];
        let server_kind = match kind {
            "postgres" => Some(ResourceKind::Postgres),
            "redis" => Some(ResourceKind::Redis),
            "mysql" => Some(ResourceKind::Mysql),
            _ => None,
        };
        let server = server_kind.zip(probe.url()).map(|(kind, url)| touches::server(kind, url));
        Self {
            address: server.as_ref().and_then(server_address),
            expect: if kind == "tcp" { None } else { Role::deserialize(&parameters["expect"]).ok() },
            max_lag: HumanDuration::deserialize(&parameters["max_lag"]).ok().map(HumanDuration::get),
            is_route: kind == "route",
            asks_provider: matches!(kind, "rds" | "elasticache"),
            identity: format!("{kind} {parameters}"),
        }
    }
}

/// The daemon would be lost in the outage that is to be played.
#[derive(Debug, thiserror::Error)]
pub(super) enum DaemonLost {
    #[error("this daemon runs in {0} and would be lost with it, and no other daemon takes over")]
    NoSuccessor(FailureDomain),
    #[error("{}", Shortfall::Store)]
    NoMajority,
}

/// The parts of a configuration that a simulation needs.
pub(crate) struct Model {
    /// The settings of a daemon that has been running for a while, and starts no drill.
    pub(super) settings: Settings,
    /// The grace of a daemon that restarts.
    pub(super) startup_grace: HumanDuration,
    pub(super) traits: HashMap<ProbeName, ProbeTraits>,
    pub(super) outlines: Arc<Outlines>,
    pub(super) receivers: AddressBook,
    /// The importance of the notice that a service is unprotected.
    pub(super) protection_importance: Importance,
    pub(super) role_source: Option<Arc<RoleSource>>,
    pub(super) layout: Layout,
    pub(super) has_heartbeat: bool,
    /// The scenarios whose plan sends the clients to the lost region, each with a description.
    pub(super) misrouted: HashMap<ScenarioName, String>,
    /// The same for those whose plan leaves them there.
    pub(super) unrouted: HashMap<ScenarioName, String>,
}

impl Model {
    pub(crate) fn new(loaded: &Loaded) -> Self {
        let mut settings = with_target_scenarios(loaded.settings.clone());
        settings.startup_grace = HumanDuration::ZERO;
        let mut all = std::mem::take(&mut settings.drills.all);
        all.iter_mut().for_each(|drill| drill.schedule = None);
        settings.drills = Drills { all, ..Drills::default() };
        let (locator, scenarios) = (Locator::new(loaded), || loaded.settings.scenarios.iter());
        Self {
            settings,
            startup_grace: loaded.settings.startup_grace,
            traits: loaded
                .probes
                .iter()
                .map(|probe| (probe.name.clone(), ProbeTraits::new(&probe.config(&loaded.additions))))
                .collect(),
            outlines: Arc::clone(&loaded.outlines),
            receivers: AddressBook::new(&loaded.file),
            protection_importance: match loaded.file.readiness.tell {
                NotifyFrom::Info => Importance::Info,
                NotifyFrom::Page => Importance::Page,
            },
            role_source: loaded.role_source.clone(),
            layout: locator.layout(),
            has_heartbeat: loaded.file.heartbeat.is_some(),
            misrouted: scenarios()
                .filter_map(|own| Some((own.name.clone(), locator.misrouted_traffic(own)?)))
                .collect(),
            unrouted: scenarios().filter_map(|own| Some((own.name.clone(), unmoved_traffic(loaded, own)?))).collect(),
        }
    }

    /// Returns the model with the targets of another region, or `None` if no target follows a service.
    pub(super) fn with_targets_in(&self, region: &RegionName) -> Option<Self> {
        let source = self.role_source.as_ref().filter(|source| !source.roles.followed.is_empty())?;
        let loaded = source.load(&source.roles.with_regions(Default::default(), |_| Some(region))).ok()?;
        Some(Self { role_source: None, ..Self::new(&loaded) })
    }

    /// Returns the settings of the daemon that acts if these regions and zones are lost: this one, or another member.
    pub(super) fn surviving_daemon(&self, settings: &Settings, lost: &[&str]) -> Result<Settings, DaemonLost> {
        let mut settings = settings.clone();
        let domain = self.layout.daemon_domain(&settings).clone();
        let mut shortfalls = lost.iter().flat_map(|place| self.layout.shortfalls(&settings, place, &[]));
        match shortfalls.find(|shortfall| matches!(shortfall, Shortfall::Daemon | Shortfall::Store)) {
            Some(Shortfall::Daemon) => return Err(DaemonLost::NoSuccessor(domain)),
            Some(_) => return Err(DaemonLost::NoMajority),
            None => {}
        }
        let survives = |domain: &FailureDomain| !lost.iter().any(|place| is_in(domain, place));
        if !survives(&domain) {
            let own = WitnessSettings { name: settings.name.clone(), domain };
            let mut others = settings.witnesses.iter_mut();
            let successor = others.find(|other| self.layout.members.contains(&other.name) && survives(&other.domain));
            // Each of several places may leave a member, and all of them together none.
            let successor = successor.ok_or_else(|| DaemonLost::NoSuccessor(own.domain.clone()))?;
            let WitnessSettings { name, domain } = std::mem::replace(successor, own);
            (settings.name, settings.domain) = (name, domain);
        }
        Ok(settings)
    }

    /// Returns the probes that contact a target in a region or a zone.
    pub(super) fn probes_in(&self, place: &str) -> Vec<ProbeName> {
        let is_route = |probe: &ProbeSettings| self.traits.get(&probe.name).is_some_and(|traits| traits.is_route);
        let is_there = |probe: &&ProbeSettings| {
            probe.region.as_ref().is_some_and(|region| region.as_str() == place)
                || probe.zone.as_ref().is_some_and(|zone| zone.as_str() == place)
                || self.layout.anchors.iter().any(|anchor| anchor.name == probe.name.as_str() && anchor.is_in(place))
        };
        let probes = self.settings.probes.iter().filter(is_there);
        probes.filter(|probe| probe.window.is_none() && !is_route(probe)).map(|probe| probe.name.clone()).collect()
    }

    pub(super) fn regions(&self) -> BTreeSet<&str> {
        self.settings.probes.iter().filter_map(|probe| probe.region.as_ref()).map(RegionName::as_str).collect()
    }

    pub(super) fn zones(&self) -> BTreeSet<&str> {
        self.settings.probes.iter().filter_map(|probe| Some(probe.zone.as_ref()?.as_str())).collect()
    }

    /// Returns the probes behind a probe: the sources of a window, or else the probe itself.
    pub(super) fn sources(&self, probe: &ProbeName) -> Vec<ProbeName> {
        let window = self.settings.probe(probe).and_then(|probe| probe.window.as_ref());
        window.map_or_else(|| vec![probe.clone()], |window| window.of.clone())
    }

    /// Returns the probes whose failure is part of a scenario's condition.
    pub(super) fn failing_probes(&self, scenario: &ScenarioSettings) -> Vec<ProbeName> {
        let subjects = scenario.when.subjects().into_iter();
        let failing = subjects.filter(|subject| matches!(subject.is, ExpectedState::Down | ExpectedState::Degraded));
        let probes: BTreeSet<ProbeName> = failing.flat_map(|subject| self.sources(&subject.probe)).collect();
        probes.into_iter().collect()
    }

    /// Returns the scenarios that watch the services before any of them has moved.
    pub(super) fn initial_scenarios(&self) -> impl Iterator<Item = &ScenarioSettings> {
        self.settings.scenarios.iter().filter(|scenario| is_initial(scenario))
    }

    pub(super) fn region_of(&self, probe: &ProbeName) -> Option<&RegionName> {
        self.settings.probe(probe)?.region.as_ref()
    }

    /// Returns the region that a scenario moves its service away from.
    pub(super) fn home_of(&self, scenario: &ScenarioSettings) -> Option<RegionName> {
        let mut primaries = scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
        home_region(&self.settings, scenario).or_else(|| primaries.find_map(|probe| self.region_of(probe)).cloned())
    }

    /// Returns the region in which a service starts.
    pub(super) fn home_of_service(&self, service: &ServiceName) -> Option<RegionName> {
        self.initial_scenarios().filter(|scenario| scenario.service == *service).find_map(|own| self.home_of(own))
    }
}

/// True if the scenario is awake before its service has moved.
pub(super) fn is_initial(scenario: &ScenarioSettings) -> bool {
    scenario.watches_after.is_none() && scenario.regions.as_ref().is_none_or(|pair| pair.is_initial)
}

/// Describes a failover that starts an application in the other region, and sends no client there. The clients of a
/// bare database may find its primary by themselves.
fn unmoved_traffic(loaded: &Loaded, scenario: &ScenarioSettings) -> Option<String> {
    let (pair, plan) = (scenario.regions.as_ref()?, loaded.settings.plan(scenario.plan.as_ref()?)?);
    let is_application = |step: &Step| matches!(&step.work, Work::VerifyProbe { probe, .. } if scenario.replication.iter().all(|own| own.standby != *probe));
    let may_route = |step: &Step| match &step.work {
        Work::Action(spec) => matches!(spec.effect, EffectKind::Route | EffectKind::Call),
        work => matches!(work, Work::Task { .. }),
    };
    let name = format!("{}:traffic", scenario.service);
    if !plan.steps.iter().any(is_application)
        || plan.steps.iter().any(may_route)
        || loaded.file.readiness.accepts.contains(&name)
    {
        return None;
    }
    Some(format!(
        "without `traffic`, its clients stay in {}; if they move by themselves: readiness.accepts = [\"{name}\"]",
        pair.from
    ))
}
