//! The parameters of the DNS probe.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::record::DnsRecordType;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;

/// Sends a DNS query. The target is up if the answer contains a record of the requested type, and all records of
/// `expect`.
///
/// If `server` is set, the target is down if this server fails or does not answer. If the system's resolvers fail,
/// the result is unknown.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsProbe {
    /// Domain name to query.
    pub name: String,
    /// Record type. Default: `A`.
    #[serde(default)]
    pub record: DnsRecordType,
    /// Records that the answer must contain, as text, for example `192.0.2.1` or `lb.example.`. Default: any record
    /// of the type.
    #[serde(default)]
    pub expect: Vec<String>,
    /// DNS server to query, `address:port`. Default: the system's resolvers.
    #[serde(default)]
    pub server: Option<SocketAddr>,
}

impl DnsProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        if self.name.is_empty() || self.name.contains(['/', ':', ' ']) {
            report.error(
                "bad_name",
                &path.key("name"),
                format!("{:?} is not a name that DNS knows", self.name),
                "write a name without scheme and port, for example `api.example`",
            );
        }
    }
}
