//! `[etcd]` and the state address, which let several daemons share one state.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::HumanDuration;
use providers::sdk::config::values::secret::Secret;

/// How to use the etcd cluster that `daemon.state` names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Etcd {
    /// How long the leader's lease lasts without a renewal, in whole seconds (default 10s). After that another member
    /// takes the lead. The leader acts only in the first half of this time.
    #[serde(default = "Etcd::ttl")]
    pub ttl: HumanDuration,
    /// File of this member, with a copy of the journal and the notifications that are still to be sent (default:
    /// `/var/lib/failoverd/member.db`). History and recording are stored beside it.
    #[serde(default = "Etcd::local")]
    pub local: PathBuf,
    /// How many of the newest records stay in etcd (default 10000). Older ones are removed once every member has them in its
    /// copy. 0 keeps all.
    #[serde(default = "Etcd::keep_records")]
    pub keep_records: u64,
    /// User for the login to etcd.
    pub user: Option<EtcdUser>,
    /// Certificates. If this table is present, the cluster is reached over TLS.
    pub tls: Option<EtcdTls>,
}

/// User for the login to etcd.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EtcdUser {
    /// Name of the user.
    pub name: String,
    /// Password of the user.
    pub password: Secret,
}

/// Certificates for the connection to etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EtcdTls {
    /// Certificate authority that signed the cluster's certificates, PEM (default: the system's authorities).
    pub ca_file: Option<PathBuf>,
    /// Client certificate, PEM, if the cluster requires one.
    pub certificate_file: Option<PathBuf>,
    /// Private key of the client certificate, PEM.
    pub key_file: Option<PathBuf>,
}

impl Etcd {
    fn ttl() -> HumanDuration {
        HumanDuration::secs(10)
    }

    fn keep_records() -> u64 {
        10_000
    }

    fn local() -> PathBuf {
        PathBuf::from("/var/lib/failoverd/member.db")
    }
}

impl Default for Etcd {
    fn default() -> Self {
        Self { ttl: Self::ttl(), local: Self::local(), keep_records: Self::keep_records(), user: None, tls: None }
    }
}

/// The parsed value of `daemon.state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateAddress {
    /// A SQLite file, for a standalone daemon.
    Sqlite(PathBuf),
    /// An etcd cluster shared by several daemons.
    Etcd {
        /// The `host:port` of each etcd member.
        endpoints: Vec<String>,
        /// The key prefix.
        prefix: String,
    },
}

impl StateAddress {
    /// Parses `sqlite:PATH` or `etcd://HOST:PORT,…[/PREFIX]`.
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(path) = text.strip_prefix("sqlite:").filter(|path| !path.is_empty()) {
            return Some(Self::Sqlite(path.into()));
        }
        let rest = text.strip_prefix("etcd://")?;
        let (hosts, prefix) = rest.split_once('/').unwrap_or((rest, "failoverd"));
        let endpoints: Vec<String> = hosts.split(',').map(str::to_owned).collect();
        let is_address = |endpoint: &String| {
            let port = endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
            port.is_some_and(|(host, port)| port > 0 && !host.is_empty() && !host.contains(['@', '/', ' ', '?', '#']))
        };
        let is_prefix = !prefix.is_empty() && !prefix.contains(char::is_whitespace);
        (endpoints.iter().all(is_address) && is_prefix)
            .then(|| Self::Etcd { endpoints, prefix: format!("/{}", prefix.trim_matches('/')) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sqlite_and_etcd_addresses() {
        assert_eq!(StateAddress::parse("sqlite:/a/b.db"), Some(StateAddress::Sqlite("/a/b.db".into())));
        let etcd = |hosts: &[&str], prefix: &str| {
            let endpoints = hosts.iter().map(|host| (*host).to_owned()).collect();
            Some(StateAddress::Etcd { endpoints, prefix: prefix.to_owned() })
        };
        assert_eq!(StateAddress::parse("etcd://n1:2379"), etcd(&["n1:2379"], "/failoverd"));
        assert_eq!(StateAddress::parse("etcd://n1:2379,[::1]:2/a/b/"), etcd(&["n1:2379", "[::1]:2"], "/a/b"));
        let invalid = [
            "",
            "sqlite:",
            "etcd://",
            "etcd://n1",
            "etcd://n1:0",
            "etcd://u:p@n1:1",
            "etcd://n1:1,",
            "etcd://n1:1/ x",
            "consul://n1:1",
            "etcd://n1:1/",
        ];
        for invalid in invalid {
            assert_eq!(StateAddress::parse(invalid), None, "{invalid}");
        }
    }
}
