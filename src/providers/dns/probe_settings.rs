//! The parameters of the DNS probe.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::record::DnsRecordType;
use crate::sdk::config::IpFamily;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::net::dns::{DnsTransport, parse_host_and_port};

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
    /// DNS server to query: a host name or an address, with an optional port (default: 53). Of several addresses the
    /// first that answers counts. Default: the system's resolvers.
    #[serde(default, deserialize_with = "canonical_server")]
    pub server: Option<String>,
    /// Transport of the query. Default: `udp`, with TCP for a truncated answer.
    #[serde(default, skip_serializing_if = "is_udp")]
    pub transport: DnsTransport,
    /// Use only the addresses of `server` of this family, `ipv4` or `ipv6`. Default: both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_family: Option<IpFamily>,
}

/// Writes an address in its canonical form, so that its spelling does not change the configuration's hash.
fn canonical_server<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let server = Option::<String>::deserialize(deserializer)?;
    Ok(server.map(|text| text.parse::<SocketAddr>().map_or(text, |address| address.to_string())))
}

fn is_udp(transport: &DnsTransport) -> bool {
    *transport == DnsTransport::Udp
}

impl DnsProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        if let Some(server) = self.server.as_ref().filter(|server| parse_host_and_port(server, 53).is_none()) {
            report.error(
                "bad_address",
                &path.key("server"),
                format!("{server:?} is not the address of a DNS server"),
                "write a name or an address with an optional port, for example `ns1.example` or `192.0.2.53:53`",
            );
        }
        if self.name.is_empty() || self.name.contains(['/', ':', ' ']) {
            report.error(
                "bad_name",
                &path.key("name"),
                format!("{:?} is not a valid DNS name", self.name),
                "write a name without scheme and port, for example `api.example`",
            );
        }
    }
}
