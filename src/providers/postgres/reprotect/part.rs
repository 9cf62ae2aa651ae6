//! `database.postgres` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::postgres::Verb;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{
    Change, Part, PartStep, Purpose, Site, Stage, handover_steps, hours, minutes, seconds, wait_for_clients,
};

/// Selects the sessions of clients, on a server that takes no writes. A backup is no client that has lost its way.
const CLIENTS: &str = "FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() \
    AND application_name !~ '^(failoverd|pg_dump)' \
    AND (pg_is_in_recovery() OR current_setting('default_transaction_read_only') = 'on')";
/// The server keeps the last statement of each session, but not its error.
const LAST_WAS_WRITE: &str = r"(state LIKE '%aborted%' OR query ~* '(^|;|\*/)\s*(insert|update|delete|merge)\s')";

/// A self-managed PostgreSQL server in each region: the primary in the active one, and streaming standbys in the
/// others. Readiness refuses servers that have a manager: use `patroni` or `cloudnativepg` for those.
///
/// With an `agent` on each machine, a primary that returns is fenced, its stranded writes are saved there, and it
/// becomes a standby. Without one it is only fenced.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresPart {
    /// URL of the server, as a superuser: `postgresql://…`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// URL of `failoverd agent` on the server's machine: `https://host:7947`. Needs `[vantage_tls]`.
    pub agent: Option<String>,
    /// PEM file of certificate authorities to trust instead of those of the system. It must cover all regions.
    pub ca_file: Option<PathBuf>,
}

fn agent(site: &Site<'_, PostgresPart>) -> Option<Value> {
    let url = site.settings.agent.as_ref()?;
    Some(json!({ "url": url, "service": site.service, "region": site.region }))
}

impl Part for PostgresPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let mut probe = json!({ "url": site.settings.url });
        if let Some(ca_file) = &site.settings.ca_file {
            probe["ca_file"] = json!(ca_file);
        }
        Some(json!({ "postgres": probe }))
    }

    fn return_probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(json!({ "agent": agent(site)?, "interval": "500ms", "timeout": "1s" }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from.settings, change.to.settings);
        let step = |name, verb, parameters, timeout| PartStep::of(name, verb, parameters).timeout(timeout);
        let catch_up = json!({ "url": to.url, "source": from.url, "ca_file": to.ca_file });
        let catch_up = PartStep::of("catch-up", Verb::CatchUp, catch_up);
        let fence =
            json!({ "url": from.url, "ca_file": from.ca_file, "allow_standby": true, "agent": agent(change.from) });
        let fence = PartStep::of("fence", Verb::Fence, fence);
        match (stage, change.purpose) {
            // Without `allow_standby`, the step waits until the server has restarted in recovery.
            (Stage::Fence, Purpose::Switchover) if from.agent.is_some() => {
                let fence = json!({ "url": from.url, "ca_file": from.ca_file, "agent": agent(change.from) });
                vec![step("fence", Verb::Fence, fence, minutes(2)), catch_up.named("last-write").timeout(seconds(15))]
            }
            (Stage::Promote, _) => {
                let promote = json!({
                    "url": to.url,
                    "ca_file": to.ca_file,
                    "service": change.qualified_name(),
                    "synchronous_standby_names": "",
                    "lift_fence": true,
                });
                vec![PartStep::of("promote", Verb::Promote, promote)]
            }
            (Stage::Rejoin, _) => {
                let rejoin = json!({
                    "url": from.url,
                    "source": to.url,
                    "peer": change.to.region,
                    "agent": agent(change.from),
                    "discard": { "param": "discard" },
                    "ca_file": from.ca_file,
                });
                vec![step("rejoin", Verb::Rejoin, rejoin, hours(24))]
            }
            (Stage::Shrink, _) => {
                let disconnect = json!({
                    "url": from.url, "ca_file": from.ca_file, "read_only": false, "idempotent": true,
                    "statement": format!("SELECT count(pg_terminate_backend(pid)) {CLIENTS}"),
                });
                let writers = json!({
                    "url": from.url, "ca_file": from.ca_file, "expect": "0",
                    "statement": format!("SELECT count(*) {CLIENTS} AND {LAST_WAS_WRITE}"),
                });
                vec![
                    step("disconnect", Verb::Sql, disconnect, seconds(10)),
                    wait_for_clients(),
                    step("no-writers", Verb::Sql, writers, seconds(2)),
                ]
            }
            _ => handover_steps(stage, change.purpose, fence, catch_up),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        // The key is null for a target that cannot have an agent.
        if let Some(site) = sites.iter().find(|site| site.table.get("agent").is_none()) {
            report.warn(
                "no_agent",
                at,
                format!("after a failover, an operator must make the server in {} a standby again", site.region),
                "run `failoverd agent` on its machine, and set `agent`",
            );
        }
    }
}
