//! Finds the probes that watch the names and the processes of each service.
//!
//! A declared service generates them beside its plans: the step `route-LABEL` or `start-LABEL` has the probe
//! `SERVICE-LABEL-REGION` in each region.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::model::{
    AdjustmentKind, EffectKind, Placement, Plan, ProbeName, RegionName, ScenarioSettings, ServiceName, Settings, Step,
    StepName, Work,
};
use crate::plan::application::{application_probes, required_application};
use crate::plan::moves::effect;

/// The end of the label of a database's record.
#[doc(hidden)]
pub const RECORD_SUFFIX: &str = "-record";

/// The watched parts of all services with `regions`.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Parts(FxHashMap<ServiceName, ServiceParts>);

#[derive(Debug, Default)]
pub(crate) struct ServiceParts {
    /// The first is that of `traffic_probes`.
    pub(crate) names: Vec<Name>,
    pub(crate) processes: Vec<Process>,
    pub(crate) applications: BTreeMap<RegionName, Application>,
}

/// A record or a switch that leads to one of the regions.
#[derive(Debug)]
pub(crate) struct Name {
    pub(crate) probes: BTreeMap<RegionName, ProbeName>,
    /// True if the application finds a database by it.
    pub(crate) is_of_database: bool,
}

#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) probes: BTreeMap<RegionName, ProbeName>,
    pub(crate) start_step: StepName,
    pub(crate) is_active_only: bool,
    runs_in_standby: bool,
    /// False if the traffic does not wait for it.
    pub(crate) serves_clients: bool,
}

/// The application in one region.
#[derive(Debug)]
pub(crate) struct Application {
    pub(crate) probes: Vec<ProbeName>,
    pub(crate) as_standby: AsStandby,
}

/// What the health check should say while its region is a standby, and the active region works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AsStandby {
    Passes,
    /// Nothing runs there, or it needs a database that takes writes.
    Fails,
    /// The plans do not show it.
    Either,
}

impl Parts {
    pub fn new(settings: &Settings) -> Self {
        let mut services = FxHashMap::default();
        for scenario in &settings.scenarios {
            let placement = settings.service(&scenario.service).and_then(|service| service.placement.as_deref());
            let Some((pair, placement)) = scenario.regions.as_ref().zip(placement) else { continue };
            let switchover = scenario.declared_direction().and_then(|pair| settings.plan(pair.switchover.as_ref()?));
            let reprotect = pair.reprotect.as_ref().and_then(|plan| settings.plan(plan));
            let parts = services
                .entry(scenario.service.clone())
                .or_insert_with(|| ServiceParts::new(settings, &scenario.service, placement, switchover, reprotect));
            let probes = application_probes(settings, scenario).into_iter().cloned().collect();
            let as_standby = as_standby(settings, scenario, switchover, parts);
            parts.applications.insert(pair.to.clone(), Application { probes, as_standby });
        }
        Self(services)
    }

    pub(crate) fn of(&self, service: &ServiceName) -> &ServiceParts {
        static NONE: ServiceParts =
            ServiceParts { names: Vec::new(), processes: Vec::new(), applications: BTreeMap::new() };
        self.0.get(service).unwrap_or(&NONE)
    }

    /// Returns the probes of a service's names and processes.
    pub fn probes_of<'a>(&'a self, service: &ServiceName) -> impl Iterator<Item = &'a ProbeName> + use<'a> {
        let parts = self.of(service);
        let of_processes = parts.processes.iter().map(|process| &process.probes);
        parts.names.iter().map(|name| &name.probes).chain(of_processes).flat_map(BTreeMap::values)
    }

    /// Returns a region's probes of the processes that clients need, if all of those should run in a standby too.
    pub fn warm_processes(&self, service: &ServiceName, region: &RegionName) -> Vec<&ProbeName> {
        let needed = self.of(service).processes.iter().filter(|process| process.serves_clients);
        let probes = needed.map(|process| process.probes.get(region).filter(|_| process.runs_in_standby));
        probes.collect::<Option<_>>().unwrap_or_default()
    }

    /// Returns the step that starts each process of a service, with the probe of that process in a region.
    #[doc(hidden)]
    pub fn processes_in(&self, service: &ServiceName, region: &RegionName) -> Vec<(&StepName, &ProbeName)> {
        let processes = self.of(service).processes.iter();
        processes.filter_map(|process| Some((&process.start_step, process.probes.get(region)?))).collect()
    }

    /// Returns the probes of all processes, in no order. Only a daemon runs them, and nobody votes on them.
    pub fn process_probes(&self) -> impl Iterator<Item = &ProbeName> {
        self.0.values().flat_map(|parts| &parts.processes).flat_map(|process| process.probes.values())
    }
}

impl ServiceParts {
    fn new(
        settings: &Settings,
        service: &ServiceName,
        placement: &Placement,
        switchover: Option<&Plan>,
        reprotect: Option<&Plan>,
    ) -> Self {
        let probes_of = |step: &Step, verb: &str| {
            let label = step.name.as_str().strip_prefix(verb)?;
            let probe = |region: &RegionName| {
                let probe = settings.probe(&ProbeName::new(format!("{service}{label}-{region}")))?;
                probe.region.is_none().then(|| (region.clone(), probe.name.clone()))
            };
            placement.regions.iter().map(probe).collect::<Option<BTreeMap<_, _>>>()
        };
        let mut parts = Self::default();
        if !placement.traffic_probes.is_empty() {
            parts.names.push(Name { probes: placement.traffic_probes.clone(), is_of_database: false });
        }
        for step in switchover.iter().flat_map(|plan| &plan.steps) {
            if effect(step) == Some(EffectKind::Route)
                && let Some(probes) = probes_of(step, "route")
            {
                let name = Name { probes, is_of_database: step.name.as_str().ends_with(RECORD_SUFFIX) };
                match parts.names.first_mut() {
                    Some(first) if first.probes == name.probes => *first = name,
                    Some(_) => parts.names.push(name),
                    // The user has turned `traffic_probes` off.
                    None => {}
                }
            } else if step.terms.adjustment().is_some()
                && let Some(probes) = probes_of(step, "start")
            {
                let mut stops = switchover
                    .iter()
                    .chain(&reprotect)
                    .flat_map(|plan| &plan.steps)
                    .filter_map(|step| probes_of(step, "stop"));
                parts.processes.push(Process {
                    runs_in_standby: stops.all(|stopped| stopped != probes),
                    probes,
                    start_step: step.name.clone(),
                    is_active_only: is_start(step),
                    serves_clients: !step.terms.post_recovery,
                });
            }
        }
        parts
    }
}

fn is_start(step: &Step) -> bool {
    step.terms.adjustment().is_some_and(|adjustment| adjustment.change == AdjustmentKind::Start)
}

/// True if a move stops what serves the clients, because that runs in one region at a time.
pub(crate) fn stops_application(plan: &Plan) -> bool {
    plan.steps.iter().any(|step| is_start(step) && !step.terms.post_recovery)
}

fn as_standby(
    settings: &Settings,
    scenario: &ScenarioSettings,
    switchover: Option<&Plan>,
    parts: &ServiceParts,
) -> AsStandby {
    let is_first_check = |step: &Step| matches!(step.work, Work::VerifyProbe { .. }) && step.after.is_empty();
    let has_database_name = parts.names.iter().any(|name| name.is_of_database);
    match switchover {
        _ if scenario.requires.iter().any(|need| required_application(settings, scenario, need).is_some()) => {
            AsStandby::Passes
        }
        Some(plan) if stops_application(plan) || !has_database_name => AsStandby::Fails,
        // No failover can require it, because the name leads to the lost database then.
        Some(plan) if plan.steps.iter().any(is_first_check) => AsStandby::Passes,
        _ => AsStandby::Either,
    }
}
