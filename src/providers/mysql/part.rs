//! `database.mysql` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use super::settings::MysqlReplication;
use crate::sdk::config::SecretText;
use crate::sdk::part::{
    Change, Part, PartStep, Site, Stage, handover_steps, hours, minutes, seconds, wait_for_clients,
};

/// Ends the sessions of clients, on a server that takes no writes.
const DISCONNECT: &str = "KILL SELECT ID FROM information_schema.PROCESSLIST WHERE @@GLOBAL.read_only \
    AND USER NOT IN ('system user', 'event_scheduler', SUBSTRING_INDEX(USER(), '@', 1)) \
    AND COMMAND IN ('Query', 'Execute', 'Sleep', 'Prepare', 'Fetch')";
/// Selects 1 if a write was refused just now. MariaDB does not count errors, and skips the comment.
/// <https://dev.mysql.com/doc/refman/8.4/en/performance-schema-error-summary-tables.html>
const HAS_REFUSED: &str = "SELECT 0 /*!80000 + (SELECT COUNT(*) FROM \
    performance_schema.events_errors_summary_global_by_error \
    WHERE ERROR_NUMBER = 1290 AND LAST_SEEN > NOW() - INTERVAL 12 SECOND) */";

/// A self-managed MySQL or MariaDB server in each region: the primary in the active one, and GTID replicas in the
/// others. Servers that Group Replication, InnoDB ReplicaSet or Galera manages are refused.
///
/// A primary that returns is fenced and becomes a replica. If it has stranded writes, it is saved and rebuilt first.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlPart {
    /// URL of the server, as an administrator: `mysql://user@host:port`. If it contains a password, use a secret
    /// reference: `{ file = "…" }`.
    url: SecretText,
    /// The connection from the replicas to this server, while it is the primary.
    replication: Option<MysqlReplication>,
    /// Whether the server's option file sets `read_only`, so that a restart keeps a fence (default: false). MariaDB
    /// needs this.
    starts_read_only: Option<bool>,
    /// Directory for stranded writes: for MySQL on the server's machine, for MariaDB on the daemon's (default: as for
    /// `mysql.rejoin`).
    save_to: Option<PathBuf>,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`. It must cover all regions.
    ca_file: Option<PathBuf>,
}

impl Part for MysqlPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(json!({ "mysql": { "url": site.settings.url, "ca_file": site.settings.ca_file } }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from.settings, change.to.settings);
        let step = |name, verb, parameters, timeout| PartStep::of(name, verb, parameters).timeout(timeout);
        let fence = json!({ "url": from.url, "starts_read_only": from.starts_read_only, "ca_file": from.ca_file });
        let fence = PartStep::of("fence", Verb::Fence, fence);
        let catch_up = json!({ "url": to.url, "source": from.url, "ca_file": to.ca_file });
        let catch_up = PartStep::of("catch-up", Verb::CatchUp, catch_up);
        match stage {
            Stage::Promote => {
                let service = change.qualified_name();
                let promote = json!({ "url": to.url, "source": from.url, "service": service, "ca_file": to.ca_file });
                vec![step("promote", Verb::Promote, promote, minutes(30))]
            }
            Stage::Rejoin => {
                let rejoin = json!({
                    "url": from.url,
                    "source": to.url,
                    "replication": to.replication,
                    "save_to": from.save_to,
                    "discard": { "param": "discard" },
                    "ca_file": from.ca_file,
                });
                vec![step("rejoin", Verb::Rejoin, rejoin, hours(24))]
            }
            Stage::Shrink => {
                let disconnect = json!({ "url": from.url, "ca_file": from.ca_file, "statement": DISCONNECT });
                let writers =
                    json!({ "url": from.url, "ca_file": from.ca_file, "statement": HAS_REFUSED, "expect": "0" });
                vec![
                    step("disconnect", Verb::Query, disconnect, seconds(30)),
                    wait_for_clients(),
                    step("no-writers", Verb::Query, writers, seconds(2)),
                ]
            }
            _ => handover_steps(stage, change.purpose, fence, catch_up),
        }
    }
}
