//! The live database of a service.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::patroni::PatroniCluster;
use crate::patroni::client::Client;
use crate::postgres::client::{Session, connect_in};
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::Endpoint;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;

/// The live database: `url`, or else `patroni`.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LiveDatabase {
    /// URL of the primary. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub(super) url: Option<SecretText>,
    /// Patroni cluster whose leader is the primary, with the keys of `database.patroni`.
    patroni: Option<PatroniCluster>,
    /// Name of the database (default: that of the login).
    pub(super) database: Option<String>,
    /// PEM file of certificate authorities to trust for `url`, instead of those of the system.
    pub(super) ca_file: Option<PathBuf>,
}

impl LiveDatabase {
    /// Returns the address of the primary as it is now.
    pub(super) async fn locate(&self, clients: &Arc<Clients>, deadline: Instant) -> Result<SecretText, Failure> {
        match (&self.url, &self.patroni) {
            (Some(url), _) => Ok(url.clone()),
            (None, Some(cluster)) => {
                let client = Client::new(cluster.clone(), clients);
                let snapshot = client.read(deadline).await?;
                client.connection_string(snapshot.leader().ok_or_else(|| Failure::retryable("Patroni has no leader"))?)
            }
            (None, None) => Err(Failure::refused("`live` has neither `url` nor `patroni`")),
        }
    }

    pub(super) async fn connect(&self, clients: &Arc<Clients>, deadline: Instant) -> Result<Session, Failure> {
        let url = self.locate(clients, deadline).await?;
        connect_in(&url, self.ca_file.as_deref(), self.database.as_deref(), deadline).await
    }

    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        let members = self.patroni.iter().flat_map(|cluster| &cluster.api).cloned().map(Endpoint::Url);
        self.url.iter().cloned().map(Endpoint::Postgres).chain(members).collect()
    }

    pub(super) fn describe(&self) -> String {
        let address = self.url.as_ref().or_else(|| self.patroni.as_ref()?.api.first());
        format!("PostgreSQL at {}", address.map(display_url).unwrap_or_default())
    }

    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        if self.url.is_some() == self.patroni.is_some() {
            report.error("not_exactly_one", at, "one of `url` and `patroni` names the live database", "write one");
        }
        if let Some(url) = &self.url {
            Fields::new(report, at)
                .url("url", url, &["postgresql", "postgres"])
                .file("ca_file", self.ca_file.as_deref());
        }
    }
}
