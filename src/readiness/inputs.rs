//! The inputs of readiness checks, derived from a configuration.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use super::locations::{Locator, has_word, is_loopback, url_host};
use super::receivers::reaches_operators;
use crate::config::load::Loaded;
use crate::config::raw;
use crate::config::raw::{ANYWHERE, RegionRole};
use kernel::model::{
    Dependency, DependencyKind, DependencyLocation, EffectKind, FailureDomain, Plan, PlanName, RegionName,
    ScenarioSettings, ServiceName,
};
use kernel::plan::backup::{BackupPlan, BackupUse};
use kernel::plan::layout::{DaemonPlace, Layout};
use kernel::plan::{Parts, home_region, is_pilot_light};
use providers::notify::NotifyRoute;
use providers::registry::{ProbeConfig, Receiver};
use providers::sdk::config::values::arn::region_from_name;

/// The kinds of receiver that their vendors run, outside the regions of any one customer.
const VENDORS: [&str; 5] = ["pagerduty", "opsgenie", "jsm", "slack", "teams"];
/// Their domains. The `eu` of `events.eu.pagerduty.com` is not a region of the service.
const VENDOR_DOMAINS: [&str; 7] = [
    ".pagerduty.com",
    ".opsgenie.com",
    ".atlassian.com",
    ".slack.com",
    ".logic.azure.com",
    ".office.com",
    ".powerplatform.com",
];

/// The plans to check, and the configuration needed to check them.
#[derive(Clone, Debug)]
pub struct ReadinessConfig {
    /// `[readiness]`.
    pub table: raw::Readiness,
    /// The plans to check.
    pub plans: Vec<Plan>,
    /// The scenarios that execute the plans.
    pub scenarios: Vec<ScenarioSettings>,
    /// The regions that serve in normal operation. The checks assume that each may be lost.
    pub primaries: Vec<RegionName>,
    /// The location of this host.
    pub here: DependencyLocation,
    /// The dependencies of the daemon itself.
    pub own: Vec<Dependency>,
    /// The certificates that the daemon presents or trusts, each as its configuration key and path.
    pub certificates: Vec<(&'static str, PathBuf)>,
    /// The members of etcd, if they are reached over TLS.
    pub(super) etcd: Option<EtcdServers>,
    /// Number of failure domains that must agree.
    pub quorum: u32,
    /// The receivers to check.
    pub(crate) receivers: BTreeMap<String, Receiver>,
    /// The location of each receiver that reaches operators, also if its address is a secret.
    pub(crate) receiver_places: BTreeMap<String, DependencyLocation>,
    /// The failure domains of the servers of etcd, by endpoint.
    pub(crate) store_domains: BTreeMap<String, FailureDomain>,
    /// The hosts that the probes of several regions share, and that `[readiness]` does not place.
    shared_hosts: BTreeSet<String>,
    /// The configured locations of hosts, from `[readiness]` and from probes with a region.
    host_locations: BTreeMap<String, DependencyLocation>,
    /// The positions in `scenarios` of those that name each plan, under any key.
    scenarios_by_plan: HashMap<PlanName, Vec<usize>>,
    /// For each plan of a service that can lose any of its regions, the region whose loss it answers.
    losses: HashMap<PlanName, Loss>,
    /// The services with a scenario that takes their traffic out of a region, each with that region.
    evacuations: BTreeSet<(ServiceName, RegionName)>,
    /// The locations of members, etcd, anchors and receivers.
    pub(crate) layout: Layout,
    /// For each failover plan, the plan that would make the lost region a standby afterwards.
    pub(crate) ways_back: HashMap<PlanName, PlanName>,
    /// For each failover plan, the failover in the opposite direction.
    pub(super) opposites: HashMap<PlanName, PlanName>,
    /// The failover plans whose target is a pilot light, each with that region.
    pub(crate) pilot_lights: HashMap<PlanName, RegionName>,
    /// The failover plans that would send the clients to the lost region, each with a description.
    pub(super) misrouted: HashMap<PlanName, String>,
    pub(crate) parts: Arc<Parts>,
    pub(crate) loaded_at: Instant,
}

/// The loss of one region, for a service that is protected in every direction.
#[derive(Clone, Debug)]
pub(super) struct Loss {
    pub(super) region: RegionName,
    /// True if the service starts in this region and no other daemon runs elsewhere. This daemon must then be outside
    /// it. In the other directions that cannot be required, since one daemon has to run somewhere.
    pub(super) must_spare_daemon: bool,
}

impl ReadinessConfig {
    /// Extracts the inputs from a loaded configuration.
    pub fn from_config(loaded: &Loaded) -> Self {
        let file = &loaded.file;
        let primaries = file.regions.iter().filter(|(_, region)| region.role == RegionRole::Primary);
        let configured = file.readiness.places.iter().map(|(host, location)| {
            let location = if location == ANYWHERE {
                DependencyLocation::Anywhere
            } else {
                DependencyLocation::Region(location.as_str().into())
            };
            (host.trim_end_matches('.').to_ascii_lowercase(), location)
        });
        let from_probes = loaded.probes.iter().filter_map(|probe| {
            let region = probe.settings.region.clone()?;
            Some((probe_host(&probe.config(&loaded.additions))?, DependencyLocation::Region(region)))
        });
        let from_probes: Vec<_> = from_probes.collect();
        let of_probes: BTreeMap<_, _> = from_probes.iter().cloned().collect();
        let shared = from_probes.iter().filter(|(host, place)| of_probes[host] != *place).map(|(host, _)| host.clone());
        let shared_hosts = shared.filter(|host| !file.readiness.places.contains_key(host)).collect();
        let mut scenarios_by_plan = HashMap::<_, Vec<_>>::new();
        for (position, scenario) in loaded.settings.scenarios.iter().enumerate() {
            let plans = [&scenario.plan, &scenario.failback, &scenario.fence_returned].into_iter().flatten();
            for plan in plans.chain(scenario.regions.iter().flat_map(|pair| pair.plans())) {
                let positions = scenarios_by_plan.entry(plan.clone()).or_default();
                if positions.last() != Some(&position) {
                    positions.push(position);
                }
            }
        }
        let loss = |scenario: &ScenarioSettings| {
            let is_symmetric = scenario.regions.is_some() || scenario.failback_after.is_some();
            let region = is_symmetric.then(|| home_region(&loaded.settings, scenario))??;
            let has_other_daemon = file.members.values().any(|member| !member.domain.starts_with(region.as_str()));
            let must_spare_daemon = scenario.regions.as_ref().is_some_and(|pair| pair.is_initial) && !has_other_daemon;
            Some((scenario.plan.clone()?, Loss { region, must_spare_daemon }))
        };
        let (locator, scenarios) = (Locator::new(loaded), &loaded.settings.scenarios);
        let pilot_lights = scenarios.iter().filter(|scenario| is_pilot_light(&loaded.settings, scenario));
        let evacuation = |scenario: &ScenarioSettings| {
            loaded.settings.plan(scenario.plan.as_ref()?).filter(|plan| moves_traffic(plan))?;
            Some((scenario.service.clone(), home_region(&loaded.settings, scenario)?))
        };
        let layout = locator.layout();
        let here = match &layout.daemon {
            DaemonPlace::Beside(region) => Some(region.as_str()),
            DaemonPlace::Named | DaemonPlace::Unknown => file.daemon.failure_domain.as_deref(),
        };
        let mut config = Self {
            receiver_places: BTreeMap::new(),
            store_domains: locator.store_domains(),
            shared_hosts,
            here: here.map_or(DependencyLocation::Unsaid, |domain| DependencyLocation::Region(domain.into())),
            evacuations: scenarios.iter().filter_map(evacuation).collect(),
            layout,
            ways_back: opposite_plans(scenarios, |scenario| scenario.regions.as_ref()?.reprotect.as_ref()),
            opposites: opposite_plans(scenarios, |scenario| scenario.plan.as_ref()),
            pilot_lights: pilot_lights
                .filter_map(|scenario| Some((scenario.plan.clone()?, scenario.regions.as_ref()?.to.clone())))
                .collect(),
            misrouted: scenarios
                .iter()
                .filter_map(|scenario| scenario.plan.clone().zip(locator.misrouted_traffic(scenario)))
                .collect(),
            parts: Parts::new(&loaded.settings).into(),
            loaded_at: Instant::now(),
            losses: loaded.settings.scenarios.iter().filter_map(loss).collect(),
            scenarios_by_plan,
            table: file.readiness.clone(),
            // The other plans on a backup need what its test needs.
            plans: (loaded.settings.plans.iter())
                .filter(|plan| BackupPlan::of(plan).is_none_or(|mark| mark.does == BackupUse::Test))
                .cloned()
                .collect(),
            scenarios: loaded.settings.scenarios.clone(),
            primaries: primaries.map(|(name, _)| name.as_str().into()).collect(),
            own: vec![Dependency {
                kind: DependencyKind::State,
                name: file.daemon.state.clone(),
                place: DependencyLocation::Here,
            }],
            certificates: certificate_files(file),
            etcd: etcd_servers(file),
            quorum: loaded.settings.quorum,
            receivers: loaded.receivers(),
            // Explicit entries in `[readiness]` take precedence.
            host_locations: of_probes.into_iter().chain(configured).collect(),
        };
        let for_operators = file.notify.iter().filter(|(_, route)| reaches_operators(route));
        config.receiver_places =
            for_operators.map(|(name, route)| (name.clone(), config.place_of_receiver(name, route))).collect();
        config
    }

    /// Returns where a host is, from `[readiness.places]`, the probes, or a region's name within its own.
    pub(super) fn place_of(&self, host: &str) -> DependencyLocation {
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        if is_loopback(&name) {
            return DependencyLocation::Here;
        }
        let unplaced =
            Dependency { kind: DependencyKind::Endpoint, name: name.clone(), place: DependencyLocation::Unsaid };
        let place = self.with_location(unplaced).place;
        if place != DependencyLocation::Unsaid && !self.shared_hosts.contains(&name) {
            return place;
        }
        let mut regions = self.scenarios.iter().filter_map(|scenario| Some(scenario.regions.as_ref()?.from.as_str()));
        let region = region_from_name(&name).or_else(|| regions.find(|region| has_word(&name, region)));
        region.map_or(DependencyLocation::Unsaid, |region| DependencyLocation::Region(region.into()))
    }

    fn place_of_receiver(&self, name: &str, route: &NotifyRoute) -> DependencyLocation {
        let site = self.layout.receivers.iter().find(|site| site.name == name);
        if let Some(domain) = site.and_then(|site| site.domain.as_ref()) {
            return match domain.as_str() {
                ANYWHERE => DependencyLocation::Anywhere,
                region => DependencyLocation::Region(region.into()),
            };
        }
        // Mattermost takes Slack's webhooks, and a relay may stand in for any vendor. Such a host can lie in a region.
        match receiver_host(route) {
            Some(host) if VENDOR_DOMAINS.iter().any(|domain| host.ends_with(domain)) => DependencyLocation::Anywhere,
            Some(host) => self.place_of(&host),
            None if route.kinds().iter().any(|kind| VENDORS.contains(kind)) => DependencyLocation::Anywhere,
            None => DependencyLocation::Unsaid,
        }
    }

    /// Returns the service of a plan.
    pub(super) fn service_of(&self, plan: &PlanName) -> Option<&ServiceName> {
        self.scenarios_naming(plan).next().map(|scenario| &scenario.service)
    }

    /// False if plans are checked only on request.
    pub(crate) fn is_automatic(&self) -> bool {
        !self.table.every.get().is_zero()
    }

    pub(crate) fn plan(&self, name: &PlanName) -> Option<&Plan> {
        // Nearly all plans are sorted by name.
        let found = self.plans.binary_search_by(|plan| plan.name.cmp(name)).ok().map(|index| &self.plans[index]);
        found.or_else(|| self.plans.iter().find(|plan| plan.name == *name))
    }

    /// Returns the scenarios that name a plan under any key.
    pub(crate) fn scenarios_naming(&self, plan: &PlanName) -> impl Iterator<Item = &ScenarioSettings> {
        self.scenarios_by_plan.get(plan).into_iter().flatten().filter_map(|position| self.scenarios.get(*position))
    }

    /// True if a scenario's plan leaves the traffic in `region`, and another plan of its service answers the loss of it.
    pub(super) fn is_for_partial_outage(&self, plan: &Plan, region: &RegionName) -> bool {
        !moves_traffic(plan)
            && self
                .scenarios_naming(&plan.name)
                .any(|scenario| self.evacuations.contains(&(scenario.service.clone(), region.clone())))
    }

    /// Returns the loss that a plan answers, if its service is protected in every direction.
    pub(super) fn loss_for(&self, plan: &PlanName) -> Option<&Loss> {
        self.losses.get(plan)
    }

    /// Applies the configured location of the dependency's host, or of its nearest parent domain.
    pub fn with_location(&self, dependency: Dependency) -> Dependency {
        let name = dependency.name.to_ascii_lowercase();
        let mut suffix = Some(name.as_str());
        while let Some(host) = suffix {
            if let Some(location) = self.host_locations.get(host) {
                return Dependency { place: location.clone(), ..dependency };
            }
            suffix = host.split_once('.').map(|(_, parent)| parent);
        }
        dependency
    }
}

/// Returns the host that the configuration or a secret names for a receiver.
fn receiver_host(route: &NotifyRoute) -> Option<String> {
    let url = match route {
        NotifyRoute { email: Some(own), .. } => return Some(own.host.clone()),
        NotifyRoute { webhook: Some(own), .. } => own.url.read().ok()?,
        NotifyRoute { alertmanager: Some(own), .. } => own.url.read().ok()?,
        NotifyRoute { slack: Some(own), .. } => own.webhook.as_ref().map_or(own.url.clone(), |url| url.read().ok())?,
        NotifyRoute { pagerduty: Some(own), .. } => own.url.clone()?,
        NotifyRoute { opsgenie: Some(own), .. } => own.url.clone()?,
        NotifyRoute { jsm: Some(own), .. } => own.url.clone()?,
        NotifyRoute { teams: Some(own), .. } => own.url.read().ok()?,
        _ => return None,
    };
    url_host(&url)
}

fn moves_traffic(plan: &Plan) -> bool {
    plan.steps.iter().filter_map(|step| step.work.action()).any(|spec| spec.effect == EffectKind::Route)
}

/// Returns for each failover plan one of the plans of the opposite direction.
fn opposite_plans(
    scenarios: &[ScenarioSettings],
    plan_of: fn(&ScenarioSettings) -> Option<&PlanName>,
) -> HashMap<PlanName, PlanName> {
    let directions = || scenarios.iter().filter_map(|scenario| Some((scenario, scenario.regions.as_deref()?)));
    let plans: HashMap<_, _> = directions()
        .filter_map(|(scenario, pair)| Some(((&scenario.service, &pair.from, &pair.to), plan_of(scenario)?)))
        .collect();
    directions()
        .filter_map(|(scenario, pair)| {
            let opposite = *plans.get(&(&scenario.service, &pair.to, &pair.from))?;
            Some((scenario.plan.clone()?, opposite.clone()))
        })
        .collect()
}

fn certificate_files(file: &raw::File) -> Vec<(&'static str, PathBuf)> {
    let vantage = file.vantage_tls.iter();
    let vantage = vantage.flat_map(|tls| {
        let certificate = ("vantage_tls.certificate_file", tls.certificate_file.clone());
        [certificate, ("vantage_tls.ca_file", tls.ca_file.clone())]
    });
    let etcd = file.etcd.iter().filter_map(|etcd| etcd.tls.as_ref()?.certificate_file.clone());
    let console = file.console.iter().filter_map(|console| Some(console.tls.as_ref()?.certificate_file.clone()));
    let etcd = etcd.map(|path| ("etcd.tls.certificate_file", path));
    vantage.chain(etcd).chain(console.map(|path| ("console.tls.certificate_file", path))).collect()
}

/// The `host:port` of each member of etcd, and the authority of their certificates.
#[derive(Clone, Debug)]
pub(crate) struct EtcdServers {
    pub(crate) endpoints: Vec<String>,
    pub(crate) ca_file: Option<PathBuf>,
}

pub(crate) fn etcd_servers(file: &raw::File) -> Option<EtcdServers> {
    let raw::StateAddress::Etcd { endpoints, .. } = raw::StateAddress::parse(&file.daemon.state)? else { return None };
    Some(EtcdServers { endpoints, ca_file: file.etcd.as_ref()?.tls.as_ref()?.ca_file.clone() })
}

/// Returns the host of a probe's URL, unless it is a loopback address.
fn probe_host(kind: &ProbeConfig<'_>) -> Option<String> {
    let url = kind.url()?.read().ok()?;
    let host = url::Url::parse(&url).ok()?.host_str()?.to_ascii_lowercase();
    let loopback = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
    (!loopback).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{LoadOptions, load};

    #[test]
    fn receiver_of_a_vendor_lies_in_a_region_only_if_its_host_does() {
        let dir = tempfile::tempdir().unwrap();
        let (file, secret) = (dir.path().join("failoverd.toml"), dir.path().join("url"));
        let service = "[services.shop]\nregions = ['eu', 'us']\nrto = '1h'\nrpo = '1h'\n\
            database.redis.url = 'redis://{region}.shop.example'";
        std::fs::write(&file, format!("notify.chat.slack.webhook.file = {secret:?}\n{service}")).unwrap();
        for (host, expected) in [
            ("chat.eu.shop.example", DependencyLocation::Region("eu".into())),
            ("10.1.0.7", DependencyLocation::Unsaid),
            ("hooks.eu.slack.com", DependencyLocation::Anywhere),
        ] {
            let url = format!("https://{host}/h00k-of-a-chat");
            providers::sdk::host::private_file::replace(&secret, url.as_bytes()).unwrap();
            let config = ReadinessConfig::from_config(&load(&LoadOptions::file_only(&file)).unwrap());
            assert_eq!(config.receiver_places["chat"], expected, "{host}");
        }
    }
}
