//! Locates members, etcd, anchors, receivers and the targets of traffic. It reads no secret, so the daemon, `check` and
//! `test` come to the same result.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::receivers::reaches_operators;
use crate::config::load::Loaded;
use crate::config::raw::StateAddress;
use kernel::model::{EffectKind, FailureDomain, RegionName, ScenarioSettings};
use kernel::plan::layout::{DaemonPlace, Layout, Site};
use kernel::plan::{left_region, target_region};
use providers::aws::sns::client::topic_region;
use providers::notify::NotifyRoute;
use providers::sdk::config::SecretText;
use providers::sdk::config::values::arn::region_from_name;

/// The parameters in which the steps that move traffic name its destination.
const DESTINATION_KEYS: [&str; 4] = ["target", "load_balancer", "values", "content"];

/// Finds the regions of the hosts in a configuration.
pub(crate) struct Locator<'a> {
    loaded: &'a Loaded,
    /// The entries of `[readiness.places]`.
    places: BTreeMap<String, &'a str>,
    /// The hosts of probes. One that the probes of several regions share has no region.
    probed: BTreeMap<String, Option<&'a str>>,
}

impl<'a> Locator<'a> {
    pub(crate) fn new(loaded: &'a Loaded) -> Self {
        let mut probed = BTreeMap::new();
        for probe in &loaded.probes {
            let config = probe.config(&loaded.additions);
            let Some(host) = config.url().and_then(plain_host).filter(|host| !is_loopback(host)) else { continue };
            let region = probe.settings.region.as_ref().map(RegionName::as_str);
            let known = probed.entry(host).or_insert(region);
            if *known != region {
                *known = None;
            }
        }
        let places = loaded.file.readiness.places.iter().map(|(host, region)| (normalize(host), region.as_str()));
        Self { loaded, places: places.collect(), probed }
    }

    /// Returns a host's region, or `anywhere`.
    fn locate(&self, host: &str) -> Option<String> {
        let host = normalize(host);
        let mut domains = std::iter::successors(Some(host.as_str()), |name| Some(name.split_once('.')?.1));
        let configured = domains.find_map(|domain| self.places.get(domain).copied());
        configured.or_else(|| *self.probed.get(&host)?).or_else(|| region_from_name(&host)).map(str::to_owned)
    }

    pub(crate) fn layout(&self) -> Layout {
        let Loaded { file, settings, .. } = self.loaded;
        let mut layout = Layout::default();
        layout.members = file.members.keys().map(|name| name.as_str().into()).collect();
        layout.stores = self.stores();
        for anchor in &settings.anchors {
            let host = anchor.as_str().strip_prefix("anchor:").and_then(endpoint_host);
            layout.anchors.push(site(anchor.as_str(), host.and_then(|host| self.locate(&host))));
        }
        for (name, receiver) in file.notify.iter().filter(|(_, receiver)| reaches_operators(receiver)) {
            layout.receivers.push(site(name, self.locate_receiver(receiver)));
        }
        let asking = self.loaded.probes.iter().filter(|probe| {
            probe.settings.region.is_some() && probe.config(&self.loaded.additions).asks_regional_api()
        });
        layout.api_probes = asking.map(|probe| probe.name.clone()).collect();
        layout.daemon = self.daemon_place();
        layout
    }

    /// A daemon that reaches the application of one region on loopback, and the others over the network, is a sidecar.
    fn daemon_place(&self) -> DaemonPlace {
        let Loaded { file, probes, additions, .. } = self.loaded;
        if file.daemon.failure_domain.is_some() || !file.members.is_empty() {
            return DaemonPlace::Named;
        }
        let (mut near, mut far) = (BTreeSet::new(), BTreeSet::new());
        for probe in probes {
            let config = probe.config(additions);
            let host = config.url().and_then(plain_host).filter(|_| config.name() == "http");
            let Some((host, region)) = host.zip(probe.settings.region.as_ref()) else { continue };
            if is_loopback(&host) {
                near.insert(region);
            } else {
                far.insert(region);
            }
        }
        match near.first() {
            Some(region) if near.len() == 1 && far.iter().any(|other| other != region) => {
                DaemonPlace::Beside(region.as_str().into())
            }
            _ => DaemonPlace::Unknown,
        }
    }

    fn stores(&self) -> Vec<Site> {
        let file = &self.loaded.file;
        let Some(StateAddress::Etcd { endpoints, .. }) = StateAddress::parse(&file.daemon.state) else {
            return Vec::new();
        };
        let mut members: Vec<_> = file.members.iter().collect();
        let mut stores = Vec::new();
        for host in endpoints.iter().filter_map(|endpoint| endpoint_host(endpoint)).filter(|host| !is_loopback(host)) {
            let beside = members.iter().position(|(_, member)| url_host(&member.url).as_ref() == Some(&host));
            stores.push(match beside.map(|position| members.remove(position)) {
                Some((name, member)) => site(name, Some(member.domain.clone())),
                None => site(&host, self.locate(&host)),
            });
        }
        if stores.iter().any(|store| store.domain.is_some()) {
            return stores;
        }
        // Nothing shows where etcd runs. `cluster init` puts one server beside each member.
        file.members.iter().map(|(name, member)| site(name, Some(member.domain.clone()))).collect()
    }

    /// Returns the failure domain of each server of etcd that has a known one, by its endpoint.
    pub(super) fn store_domains(&self) -> BTreeMap<String, FailureDomain> {
        let file = &self.loaded.file;
        let Some(StateAddress::Etcd { endpoints, .. }) = StateAddress::parse(&file.daemon.state) else {
            return BTreeMap::new();
        };
        let domain = |endpoint: String| {
            let host = endpoint_host(&endpoint).filter(|host| !is_loopback(host))?;
            let beside = file.members.values().find(|member| url_host(&member.url).as_ref() == Some(&host));
            let domain = beside.map(|member| member.domain.clone()).or_else(|| self.locate(&host))?;
            Some((endpoint, domain.as_str().into()))
        };
        endpoints.into_iter().filter_map(domain).collect()
    }

    fn locate_receiver(&self, receiver: &NotifyRoute) -> Option<String> {
        let host = match receiver {
            NotifyRoute { sns: Some(sns), .. } => {
                return sns.region.as_deref().or(topic_region(&sns.topic)).map(str::to_owned);
            }
            NotifyRoute { eventbridge: Some(bus), .. } => return Some(bus.region.clone()),
            NotifyRoute { webhook: Some(webhook), .. } => plain_host(&webhook.url)?,
            NotifyRoute { alertmanager: Some(alertmanager), .. } => plain_host(&alertmanager.url)?,
            NotifyRoute { email: Some(email), .. } => email.host.clone(),
            _ => return None,
        };
        self.locate(&host)
    }

    /// Describes a step of the scenario's plan that sends the clients to the region that they should leave.
    pub(crate) fn misrouted_traffic(&self, scenario: &ScenarioSettings) -> Option<String> {
        let settings = &self.loaded.settings;
        let (from, to) = (left_region(settings, scenario)?, target_region(settings, scenario)?);
        let is_left_behind = |name: &&str| match self.locate(name) {
            Some(region) => region == from.as_str(),
            None => has_word(name, from.as_str()) && !has_word(name, to.as_str()),
        };
        settings.plan(scenario.plan.as_ref()?)?.steps.iter().find_map(|step| {
            let spec = step.work.action().filter(|spec| spec.effect == EffectKind::Route)?;
            // One of several records may name the old region in order to lower its weight.
            if !spec.parameter("weight").is_null() {
                return None;
            }
            let values = DESTINATION_KEYS.into_iter().flat_map(|key| match spec.parameter(key) {
                Value::Array(values) => values.as_slice(),
                value => std::slice::from_ref(value),
            });
            let name = values.filter_map(Value::as_str).find(is_left_behind)?;
            Some(format!(
                "step {} sends its clients to {name}, which is in {from}; if it is not, add it to [readiness.places]",
                step.name
            ))
        })
    }
}

fn site(name: &str, region: Option<String>) -> Site {
    Site { name: name.to_owned(), domain: region.map(|region| region.as_str().into()) }
}

fn normalize(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

/// True if `word` is a part of the name between dots or hyphens.
pub(super) fn has_word(name: &str, word: &str) -> bool {
    format!("-{}-", name.replace('.', "-")).contains(&format!("-{word}-"))
}

pub(super) fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

pub(super) fn url_host(url: &str) -> Option<String> {
    url::Url::parse(url).ok()?.host_str().map(normalize)
}

fn endpoint_host(endpoint: &str) -> Option<String> {
    url_host(&format!("tcp://{endpoint}"))
}

/// Returns the host of a URL that is written in the configuration itself.
fn plain_host(url: &SecretText) -> Option<String> {
    match url {
        SecretText::Plain(url) => url_host(url),
        SecretText::Reference(_) => None,
    }
}
