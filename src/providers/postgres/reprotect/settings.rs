//! Parameters of `postgres.catch_up` and `postgres.rejoin`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::postgres::agent::client::AgentAddress;
use crate::postgres::settings::{URL_SCHEMES, check_connection};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::server;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::rejoin::receipt::Receipt;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Touch};

/// `postgres.catch_up` waits for a standby. Done when it has replayed, within half a second, the position that the
/// primary just had. After `postgres.fence`, it then has every commit, also those with `synchronous_commit = off`.
///
/// A standby with `recovery_min_apply_delay` only has to receive that position.
/// <https://www.postgresql.org/docs/current/functions-admin.html#FUNCTIONS-RECOVERY-CONTROL>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresCatchUp {
    /// URL of the standby: `postgresql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the primary.
    pub source: SecretText,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

impl RequiredPermissions for PostgresCatchUp {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`pg_monitor` on both servers, and `EXECUTE` on `pg_logical_emit_message` on the primary"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
        Requirement::call(|params| Endpoint::Postgres(params.source.clone())),
    ];
}

impl Parameters for PostgresCatchUp {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("PostgreSQL at {} to catch up with {}", display_url(&self.url), display_url(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        check_source(report, at, &self.url, &self.source);
    }
}

/// `postgres.rejoin` has the `failoverd agent` of a server make it a standby of the primary. The server may be a former
/// primary, stopped, empty, or a standby of another server. Done when it streams the primary's timeline.
///
/// The agent stops the server and counts the transactions that only it has. If there are any, or if they cannot be
/// counted, it copies the data directory first. If that copy fails, the action is refused, unless `discard = true`.
/// It then rewinds the server, or replaces it with a new copy of the primary.
///
/// Without `agent`, the action changes nothing: it is refused until you have made the server a standby.
/// <https://www.postgresql.org/docs/current/app-pgrewind.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresRejoin {
    /// URL of the server that becomes a standby: `postgresql://…`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the primary.
    pub source: SecretText,
    /// Region of the primary, as in `postgres.peers` of the agent's configuration.
    pub peer: String,
    /// Agent on the machine of the server that becomes a standby.
    pub agent: Option<AgentAddress>,
    /// Whether to continue if stranded writes cannot be saved, and to replace the data of another cluster (default:
    /// false).
    #[serde(default)]
    pub discard: bool,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

impl PostgresRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = Receipt::OUTPUTS;
}

impl RequiredPermissions for PostgresRejoin {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`pg_monitor` on both servers, and the daemon's name in `daemons` of the agent"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
        Requirement::call(|params| Endpoint::Postgres(params.source.clone())),
    ];
}

impl Parameters for PostgresRejoin {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(60), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("PostgreSQL at {} as a standby of {}", display_url(&self.url), display_url(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Postgres, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        check_source(report, at, &self.url, &self.source);
        Fields::new(report, at).not_empty("peer", &self.peer);
        if let Some(agent) = &self.agent {
            agent.check(&at.key("agent"), report);
        }
    }
}

fn check_source(report: &mut Report<'_>, at: &Path, url: &SecretText, source: &SecretText) {
    Fields::new(report, at).url("source", source, URL_SCHEMES).error_if(
        url == source,
        "same",
        "source",
        "a server cannot replicate from itself",
        "name the other one",
    );
}
