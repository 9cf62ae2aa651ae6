//! What Prometheus and Patroni watch already.

use std::collections::BTreeMap;

use serde_json::Value;
use url::Url;

use super::draft::{Draft, Target, quoted};
use super::{MOST, TIMEOUT};
use crate::clients::failure::causes;
use crate::clients::{Clients, Failure};

const LONGEST: usize = 64 << 20;

/// The list at this place of the answer.
async fn list(clients: &Clients, (base, path): (&str, &str), pointer: &str) -> Result<Vec<Value>, Failure> {
    let failed = |error: reqwest::Error| Failure::refused(causes(&error.without_url()));
    let request = clients.http(None)?.get(format!("{}{path}", base.trim_end_matches('/'))).timeout(TIMEOUT);
    let mut response = request.send().await.and_then(reqwest::Response::error_for_status).map_err(failed)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend(chunk);
        if body.len() > LONGEST {
            return Err(Failure::refused("its answer is longer than 64 MiB"));
        }
    }
    match serde_json::from_slice::<Value>(&body).unwrap_or_default().pointer_mut(pointer).map(Value::take) {
        Some(Value::Array(list)) => Ok(list),
        _ => Err(Failure::refused(format!("its answer to {path} is of another program"))),
    }
}

/// <https://prometheus.io/docs/prometheus/latest/querying/api/#targets>
pub(crate) async fn prometheus(draft: &mut Draft, clients: &Clients, base: &str) -> Result<String, Failure> {
    let scraped = list(clients, (base, "/api/v1/targets?state=active"), "/data/activeTargets").await?;
    let blackbox = |scraped: &Value| {
        let url = Url::parse(scraped["scrapeUrl"].as_str()?).ok().filter(|url| url.path().ends_with("/probe"))?;
        let mut query: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
        Some((query.remove("target")?, query.remove("module").unwrap_or_else(|| "http_2xx".into())))
    };
    let targets: BTreeMap<String, String> = scraped.iter().filter_map(blackbox).collect();
    let mut taken = 0;
    // Credentials and queries may be secrets, which do not belong into the file.
    for (target, module) in targets.iter().filter(|(target, _)| !target.contains(['@', '?'])).take(MOST) {
        let lines = match target.split_once("://") {
            Some(("http" | "https", _)) => Target::http(target, None).lines,
            None if module.contains("http") => Target::http(&format!("http://{target}"), None).lines,
            None if module.contains("icmp") => format!("icmp = {{ host = {} }}", quoted(target)),
            None if target.contains(':') && !module.contains("dns") => {
                format!("tcp = {{ address = {} }}", quoted(target))
            }
            _ => continue,
        };
        let probe = draft.probe(target.rsplit("://").next().unwrap_or(target), &Target { lines, region: None });
        draft.scenario(&probe, std::slice::from_ref(&probe), None);
        taken += 1;
    }
    draft.open.push("What the blackbox modules expect, and which target is the backup of which. DNS targets and URLs with credentials or a query were left out.".into());
    Ok(format!("blackbox targets taken: {taken} of {}", targets.len()))
}

/// <https://patroni.readthedocs.io/en/latest/rest_api.html>
pub(crate) async fn patroni(draft: &mut Draft, clients: &Clients, base: &str) -> Result<String, Failure> {
    let members = list(clients, (base, "/cluster"), "/members").await?;
    let at = |member: &Value, path| Url::parse(member["api_url"].as_str()?).ok()?.join(path).ok();
    let probe = |member: &Value| {
        Some(draft.probe(member["name"].as_str()?, &Target::http(at(member, "/health")?.as_str(), None)))
    };
    let probes: Vec<String> = members.iter().take(MOST).filter_map(probe).collect();
    match members.iter().find(|member| member["role"] == "standby_leader").and_then(|leader| at(leader, "/config")) {
        Some(url) => {
            let step = format!(
                "http.request = {{ url = {}, method = \"PATCH\", body = '{{\"standby_cluster\": null}}', idempotent = true }}",
                quoted(url.as_str())
            );
            draft.step("promote-patroni", "Promotes the standby cluster. It cannot be undone.", &step);
        }
        // The loss of single members is Patroni's to mend.
        None if !probes.is_empty() => draft.scenario("patroni", &probes, None),
        None => {}
    }
    Ok(format!("members: {}", probes.len()))
}
