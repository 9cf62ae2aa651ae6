//! The parameters of the ICMP probe.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::IpFamily;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::is_host;

/// Sends an ICMP echo request (ping) to each address of a host. The host is up if one of them answers. This shows
/// that the host is reachable, not that its services work.
///
/// Many networks drop or limit ICMP. Use this probe for routers, hosts and links that are meant to answer. If a
/// host cannot be reached, the cause is `unreachable` if the socket receives the ICMP error, else `timeout`. A raw
/// socket receives it, an unprivileged one mostly does not.
///
/// The probe needs an unprivileged ICMP socket (a group of failoverd in the sysctl `net.ipv4.ping_group_range`) or
/// the capability CAP_NET_RAW. Without both, the result is unknown (`local_permission`).
///
/// Example: `icmp = { host = "gateway.example" }`
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IcmpProbe {
    /// Host name or IP address.
    pub host: String,
    /// Use only the addresses of this family, `ipv4` or `ipv6`. Default: both.
    pub ip_family: Option<IpFamily>,
    /// Local address to send from. Default: the one that the routing table selects.
    pub source_address: Option<IpAddr>,
}

impl IcmpProbe {
    /// Validates the parameters at `path`.
    pub(super) fn validate(&self, path: &Path, report: &mut Report<'_>) {
        if !is_host(&self.host) {
            report.error(
                "bad_name",
                &path.key("host"),
                format!("{:?} is not a host", self.host),
                "write a name or an address without scheme and port, for example `gateway.example`; use `tcp` to check a port",
            );
        }
    }
}
