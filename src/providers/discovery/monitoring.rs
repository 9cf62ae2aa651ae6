//! Discovers the targets that Prometheus and Patroni already monitor.

use std::collections::BTreeMap;

use serde_json::Value;
use url::Url;

use super::draft::{DiscoveredCluster, Draft, ProbeTarget, quoted};
use super::{MAX_RESOURCES, SOURCE_TIMEOUT};
use crate::patroni::PatroniCluster;
use crate::patroni::client::access::{Access, process_environment};
use crate::patroni::client::snapshot::Member;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::format_error_chain;

const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Fetches JSON. Any other response is null.
async fn fetch_json(http: &reqwest::Client, base: &str, path: &str) -> Result<Value, Failure> {
    let to_failure = |error: reqwest::Error| Failure::refused(format_error_chain(&error.without_url()));
    let request = http.get(format!("{}{path}", base.trim_end_matches('/'))).timeout(SOURCE_TIMEOUT);
    let mut response = request.send().await.and_then(reqwest::Response::error_for_status).map_err(to_failure)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(to_failure)? {
        body.extend(chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(Failure::refused("its answer is longer than 64 MiB"));
        }
    }
    Ok(serde_json::from_slice(&body).unwrap_or_default())
}

/// Fetches JSON and returns the array at `pointer`.
async fn fetch_list(clients: &Clients, base: &str, path: &str, pointer: &str) -> Result<Vec<Value>, Failure> {
    match fetch_json(&clients.http(None)?, base, path).await?.pointer_mut(pointer).map(Value::take) {
        Some(Value::Array(list)) => Ok(list),
        _ => Err(Failure::refused(format!("its response to {path} comes from another program"))),
    }
}

/// Returns each blackbox target of a Prometheus with its module.
/// <https://prometheus.io/docs/prometheus/latest/querying/api/#targets>
pub(super) async fn blackbox_targets(clients: &Clients, base: &str) -> Result<Vec<(String, String)>, Failure> {
    let scraped = fetch_list(clients, base, "/api/v1/targets?state=active", "/data/activeTargets").await?;
    let blackbox = |scraped: &Value| {
        let url = Url::parse(scraped["scrapeUrl"].as_str()?).ok().filter(|url| url.path().ends_with("/probe"))?;
        let mut query: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
        Some((query.remove("target")?, query.remove("module").unwrap_or_else(|| "http_2xx".into())))
    };
    Ok(scraped.iter().filter_map(blackbox).collect())
}

/// Adds a plain probe for each blackbox target, for when the modules are not known.
pub async fn discover_prometheus(draft: &mut Draft, clients: &Clients, base: &str) -> Result<String, Failure> {
    let targets: BTreeMap<String, String> = blackbox_targets(clients, base).await?.into_iter().collect();
    let mut added = 0;
    // Skip URLs with credentials or a query, which may be secrets.
    for (target, module) in targets.iter().filter(|(target, _)| !target.contains(['@', '?'])).take(MAX_RESOURCES) {
        let lines = match target.split_once("://") {
            Some(("http" | "https", _)) => ProbeTarget::http(target, None).lines,
            None if module.contains("http") => ProbeTarget::http(&format!("http://{target}"), None).lines,
            None if module.contains("icmp") => format!("icmp = {{ host = {} }}", quoted(target)),
            None if target.contains(':') && !module.contains("dns") => {
                format!("tcp = {{ address = {} }}", quoted(target))
            }
            _ => continue,
        };
        let probe =
            draft.add_probe(target.rsplit("://").next().unwrap_or(target), &ProbeTarget { lines, region: None });
        draft.add_scenario(&probe, std::slice::from_ref(&probe), None);
        added += 1;
    }
    draft.open_questions.push("What the blackbox modules expect (--blackbox reads them), and which target is the backup of which. DNS targets and URLs with credentials or a query were left out.".into());
    Ok(format!("blackbox targets taken: {added} of {}", targets.len()))
}

/// Reads the cluster of one member, for [`declare_patroni`].
/// <https://patroni.readthedocs.io/en/latest/rest_api.html>
pub async fn discover_patroni(draft: &mut Draft, clients: &Clients, base: &str) -> Result<String, Failure> {
    let http = Access::load(&PatroniCluster::default(), process_environment)?.api.client(clients)?;
    let cluster = fetch_json(&http, base, "/cluster").await?;
    let members =
        Member::from_api(&cluster).ok_or_else(|| Failure::refused("its response comes from another program"))?;
    let status = fetch_json(&http, base, "/patroni").await.unwrap_or_default();
    let mut roles = cluster["members"].as_array().into_iter().flatten().map(|member| &member["role"]);
    let urls = members.iter().filter(|member| member.api.starts_with("http")).map(|member| quoted(&member.api));
    draft.patroni_clusters.push(DiscoveredCluster {
        scope: status["patroni"]["scope"].as_str().unwrap_or("patroni").to_owned(),
        system_identifier: status["database_system_identifier"].as_str().map(str::to_owned),
        is_standby: roles.any(|role| role == "standby_leader"),
        api: format!("[{}]", urls.collect::<Vec<_>>().join(", ")),
    });
    Ok(format!("members: {}", members.len()))
}

/// Adds a part for each primary cluster that has a standby cluster, and a probe for each other cluster.
pub fn declare_patroni(draft: &mut Draft, regions: (&str, &str)) {
    let clusters = std::mem::take(&mut draft.patroni_clusters).into_iter().filter(|cluster| cluster.api != "[]");
    let (mut standbys, primaries): (Vec<_>, Vec<_>) = clusters.partition(|cluster| cluster.is_standby);
    let add_probe = |draft: &mut Draft, cluster: &DiscoveredCluster| {
        let lines = format!("patroni = {{ cluster.api = {} }}", cluster.api);
        draft.add_probe(&cluster.scope, &ProbeTarget { lines, region: None })
    };
    for primary in primaries {
        let Some(index) = standbys.iter().position(|other| other.system_identifier == primary.system_identifier) else {
            let probe = add_probe(draft, &primary);
            draft.add_scenario(&probe, std::slice::from_ref(&probe), None);
            continue;
        };
        let (first, second, standby) = (quoted(regions.0), quoted(regions.1), standbys.remove(index));
        let entries = format!("api = {{ {first} = {}, {second} = {} }}", primary.api, standby.api);
        draft.add_part("database.patroni", &primary.scope, entries);
        let question = format!("The etcd of the Patroni clusters {}. Add `etcd`: see docs/patroni.md.", primary.scope);
        draft.open_questions.push(question);
    }
    for standby in standbys {
        add_probe(draft, &standby);
        let step = format!("patroni.promote = {{ cluster.api = {} }}", standby.api);
        draft.suggest_step("promote-patroni", "Promotes the standby cluster. It cannot be undone.", &step);
        draft.open_questions.push(format!("The primary cluster of {}. Name it with --patroni too.", standby.scope));
    }
}
