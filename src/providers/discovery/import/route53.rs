//! Imports Route 53 health checks.
//! <https://docs.aws.amazon.com/Route53/latest/APIReference/API_HealthCheckConfig.html>
//! <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/dns-failover-determining-health-of-endpoints.html>

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_route53::types::{HealthCheck, HealthCheckConfig, HealthCheckType};
use serde_json::json;

use super::probe::ImportedProbe;
use crate::aws;
use crate::discovery::MAX_RESOURCES;
use crate::discovery::draft::Draft;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::prober::ProbeClients;
use model::HumanDuration;

/// Route 53 allows four seconds to connect and two for the status.
const HTTP_TIMEOUT: HumanDuration = HumanDuration::secs(6);
/// It allows two more for the body.
const STRING_MATCH_TIMEOUT: HumanDuration = HumanDuration::secs(8);
const TCP_TIMEOUT: HumanDuration = HumanDuration::secs(10);

/// Adds a probe for each health check of the account, and returns a summary. `region` selects the partition.
///
/// # Errors
/// Fails if the health checks cannot be listed.
pub async fn import(draft: &mut Draft, clients: &Clients, region: &str, deadline: Instant) -> Result<String, Failure> {
    let client = clients.aws(region, deadline).await?.api(aws_sdk_route53::Client::new);
    let request = client.list_health_checks().into_paginator().items().send().try_collect();
    Ok(add_checks(draft, &aws::read("route53 ListHealthChecks", deadline, request).await?))
}

pub(super) fn add_checks(draft: &mut Draft, checks: &[HealthCheck]) -> String {
    let configs =
        checks.iter().take(MAX_RESOURCES).filter_map(|check| Some((check.id(), check.health_check_config()?)));
    let (parents, children): (Vec<_>, Vec<_>) =
        configs.partition(|(_, it)| *it.r#type() == HealthCheckType::Calculated);
    let (clients, mut probes, mut taken) = (ProbeClients::system(), BTreeMap::new(), 0);
    for (id, config) in children {
        let (name, probe) = match check_is_plain(config).and_then(|()| translate(config)) {
            Ok(translated) => translated,
            Err(reason) => {
                draft.open_questions.push(format!("The Route 53 health check {id} is left out: {reason}."));
                continue;
            }
        };
        if probe.parameters.contains_key("insecure_skip_verify") {
            let note = "Route 53 does not verify certificates. Remove `insecure_skip_verify` to see what clients see.";
            if !draft.open_questions.iter().any(|question| question == note) {
                draft.open_questions.push(note.to_owned());
            }
        }
        let leftovers = [
            (!config.regions().is_empty(), "Regions (add witnesses for more vantage points)"),
            (
                config.enable_sni() == Some(false) && probe.parameters.contains_key("insecure_skip_verify"),
                "EnableSNI = false",
            ),
            (config.insufficient_data_health_status().is_some(), "InsufficientDataHealthStatus (it is unknown here)"),
        ];
        let leftovers: Vec<&str> = leftovers.into_iter().filter_map(|(is_set, key)| is_set.then_some(key)).collect();
        if !leftovers.is_empty() {
            draft.open_questions.push(format!("Not carried over from health check {id}: {}.", leftovers.join(", ")));
        }
        probes.extend(probe.add(draft, &name, &clients).map(|name| (id, name)));
    }
    let mut combined = Vec::new();
    for (id, config) in parents {
        match check_is_plain(config).and_then(|()| condition(config, &probes)) {
            Ok(condition) => {
                draft.add_scenario_when(&format!("check-{id:.8}"), &condition, None);
                combined.extend(config.child_health_checks().iter().map(String::as_str));
                taken += 1;
            }
            Err(reason) => draft.open_questions.push(format!("The Route 53 health check {id} is left out: {reason}.")),
        }
    }
    for (_, probe) in probes.iter().filter(|(id, _)| !combined.contains(id)) {
        draft.add_scenario(probe, std::slice::from_ref(probe), None);
    }
    format!("taken: {} of {}", taken + probes.len(), checks.len())
}

/// The reason that a health check has no counterpart.
#[derive(Debug, thiserror::Error)]
enum Unsupported {
    #[error("it is disabled")]
    Disabled,
    #[error("it is inverted")]
    Inverted,
    #[error("it names no target")]
    NoTarget,
    #[error("one of its children is left out")]
    Child,
    #[error("its threshold makes it always healthy, or never")]
    Constant,
    #[error("its type {0} checks no endpoint")]
    Type(String),
}

fn check_is_plain(config: &HealthCheckConfig) -> Result<(), Unsupported> {
    match (config.disabled(), config.inverted()) {
        (Some(true), _) => Err(Unsupported::Disabled),
        (_, Some(true)) => Err(Unsupported::Inverted),
        _ => Ok(()),
    }
}

/// Returns the condition under which a calculated check is unhealthy.
fn condition(config: &HealthCheckConfig, probes: &BTreeMap<&str, String>) -> Result<String, Unsupported> {
    let children = config.child_health_checks().iter().map(|id| Some(format!("\"{}\"", probes.get(id.as_str())?)));
    let children = children.collect::<Option<Vec<_>>>().ok_or(Unsupported::Child)?;
    let healthy = config.health_threshold().and_then(|count| usize::try_from(count).ok()).unwrap_or(children.len());
    if !(1..=children.len()).contains(&healthy) {
        return Err(Unsupported::Constant);
    }
    Ok(format!("{{ at_least = {}, of = [{}] }}", children.len() - healthy + 1, children.join(", ")))
}

/// Returns the probe for an endpoint or an alarm, and a name for it.
fn translate(config: &HealthCheckConfig) -> Result<(String, ImportedProbe), Unsupported> {
    use HealthCheckType::{CloudwatchMetric, Http, HttpStrMatch, Https, HttpsStrMatch, Tcp};
    let kind = config.r#type();
    let (probe_kind, timeout) = match kind {
        Http | Https => ("http", HTTP_TIMEOUT),
        HttpStrMatch | HttpsStrMatch => ("http", STRING_MATCH_TIMEOUT),
        Tcp => ("tcp", TCP_TIMEOUT),
        CloudwatchMetric => {
            let alarm = config.alarm_identifier().ok_or(Unsupported::NoTarget)?;
            let mut probe = ImportedProbe::new("cloudwatch_alarm", HumanDuration::secs(10));
            probe.interval = HumanDuration::secs(30);
            probe.set("region", alarm.region().as_str());
            probe.set("alarm", alarm.name());
            return Ok((alarm.name().to_owned(), probe));
        }
        other => return Err(Unsupported::Type(other.as_str().to_owned())),
    };
    let mut probe = ImportedProbe::new(probe_kind, timeout);
    probe.interval = HumanDuration::secs(config.request_interval().unwrap_or(30).unsigned_abs().into());
    probe.threshold = Some(config.failure_threshold().unwrap_or(3).unsigned_abs().into());
    let domain = config.fully_qualified_domain_name().filter(|name| !name.is_empty()).map(str::to_owned);
    let address = config.ip_address().filter(|address| !address.is_empty());
    let address =
        address.map(|address| if address.contains(':') { format!("[{address}]") } else { address.to_owned() });
    let host = domain.clone().or(address.clone()).ok_or(Unsupported::NoTarget)?;
    let is_tls = matches!(kind, Https | HttpsStrMatch);
    let default_port = if is_tls { 443 } else { 80 };
    let port = config.port().unwrap_or(default_port);
    // Without an address, Route 53 looks up only A records.
    probe.set("ip_family", address.is_none().then_some("ipv4"));
    let name = [domain.as_deref(), address.as_deref()].into_iter().flatten().collect::<Vec<_>>().join("-");
    if *kind == Tcp {
        probe.set("address", format!("{}:{port}", address.unwrap_or(host)));
        return Ok((name, probe));
    }
    let port = if port == default_port { String::new() } else { format!(":{port}") };
    let path = config.resource_path().unwrap_or_default().trim_start_matches('/');
    let url = format!("{}://{host}{port}/{path}", if is_tls { "https" } else { "http" });
    let url = probe.text_or_secret(&name, "the URL", url);
    probe.set("url", url);
    probe.set("connect_to", domain.and(address));
    probe.set("status", json!(["200-399"]));
    probe.set("contains", config.search_string().filter(|text| !text.is_empty()));
    probe.set("insecure_skip_verify", is_tls.then_some(true));
    Ok((name, probe))
}
