//! The parameters of the DNS probe.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{LOCAL, down};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration};

/// The DNS record types that can be asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum DnsRecordType {
    /// IPv4 address.
    #[default]
    A,
    /// IPv6 address.
    Aaaa,
    /// Alias.
    Cname,
    /// Text.
    Txt,
    /// Mail exchanger.
    Mx,
    /// Name server.
    Ns,
    /// Start of authority.
    Soa,
    /// Service.
    Srv,
}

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

const DNS_CAUSES: &[CauseRow] = &[
    down(
        CauseKind::NameNotFound,
        "the name does not exist (NXDOMAIN). If it exists but has no such record, the cause is `wrong_answer`",
    ),
    down(CauseKind::NameServerFailure, "`server` answered with an error such as SERVFAIL or REFUSED"),
    down(CauseKind::WrongAnswer, "the answer has no record of the type `record`, or one of `expect` is missing"),
    down(CauseKind::Timeout, "`server` did not answer within `timeout`"),
];

impl ProbeParameters for DnsProbe {
    const ABOUT: &'static str = "Checks the answer to a DNS query.";
    const CAUSES: &'static [&'static [CauseRow]] = &[DNS_CAUSES, LOCAL];

    fn check(&self, path: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        if self.name.is_empty() || self.name.contains(['/', ':', ' ']) {
            report.error(
                "bad_name",
                &path.key("name"),
                format!("{:?} is not a name that DNS knows", self.name),
                "write a name without scheme and port, for example `api.example`",
            );
        }
    }

    fn build(&self, _context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Dns::new(self)?))
    }
}
