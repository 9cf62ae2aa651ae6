//! The parameters of the provider-independent DNS actions.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use base64::Engine;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::DnsRecordType;
use crate::Parameters;
use crate::dns::RouteRecordType;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::action::touches::record;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::validate_nonzero;
use crate::sdk::config::values::secret::SecretText;
use model::{EffectKind, HumanDuration, Touch};

/// `dns.verify` waits until all authoritative servers of the zone, and all `resolvers`, answer with exactly the
/// expected values. It changes nothing. Meanwhile it shows which server still gives which answer. The `timeout` of the
/// step limits the wait.
///
/// With `target`, the name must lead to the same place as another name. An answer is correct if it has only addresses
/// of `target`, or a CNAME to it.
/// <https://www.rfc-editor.org/rfc/rfc1034>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsVerify {
    /// Fully qualified name: `api.example.com`.
    pub name: String,
    /// Type of the record (default: `A`).
    #[serde(default)]
    pub record: DnsRecordType,
    /// Expected values, all of them and no others (`192.0.2.1`, `lb.example.com`). Give either this or `target`.
    #[serde(default)]
    pub values: Vec<String>,
    /// Name whose addresses are expected. They are looked up again for each attempt. Give either this or `values`.
    pub target: Option<String>,
    /// Zone whose authoritative servers are asked (default: the closest zone above the name).
    pub zone: Option<String>,
    /// Authoritative servers: `address`, `address:port` or a name (default: those in the NS records of the zone).
    #[serde(default)]
    pub servers: Vec<String>,
    /// Resolvers that must also give the expected answer: `address` or `address:port` (default: none). They keep an old
    /// answer until its TTL expires.
    #[serde(default)]
    pub resolvers: Vec<String>,
    /// Resolver that is used to find the servers and the addresses of `target`: `address:port` (default: that of the
    /// system).
    pub via: Option<SocketAddr>,
    /// Whether to ignore servers that do not answer (default: false). At least one must answer. Use this for zones with
    /// a server in the failed region.
    #[serde(default)]
    pub allow_silent: bool,
}

impl RequiredPermissions for DnsVerify {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::manual("UDP and TCP to port 53 of the servers")];
}

impl Parameters for DnsVerify {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(5));

    fn target(&self) -> String {
        let to = self.target.clone().unwrap_or_else(|| self.values.join(", "));
        format!("the answers of all servers for {} being {to}", self.name)
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, path: &Path, report: &mut Report<'_>) {
        validate_fqdn(report, &path.key("name"), &self.name);
        match (&self.target, self.values.is_empty()) {
            (Some(_), false) => {
                let text = "`target` and `values` are both set";
                report.error("not_exactly_one", &path.key("values"), text, "leave one of them out");
            }
            (None, true) => {
                let text = "the expected answer is missing";
                report.error("not_exactly_one", path, text, "add `values`, or `target`");
            }
            (Some(_), true) if !matches!(self.record, DnsRecordType::A | DnsRecordType::Aaaa) => {
                let text = "with `target`, addresses are compared";
                report.error("bad_record", &path.key("record"), text, "write `A` or `AAAA`, or `values` for `target`");
            }
            _ => {}
        }
        for (key, list) in [("servers", &self.servers), ("resolvers", &self.resolvers)] {
            for (index, text) in list.iter().enumerate() {
                validate_server(report, &path.key(key).index(index), text);
            }
        }
    }
}

/// `dns.update` changes a DNS record with a dynamic update (RFC 2136), signed with TSIG (RFC 8945). Done when the
/// server answers with the new record. To wait for the other servers of the zone, add a `dns.verify` step.
///
/// A TXT record next to it stores the epoch. The update requires that both records are still as they were read. If
/// somebody has changed them meanwhile, the server changes nothing. A run with an older epoch is refused. An undo
/// restores the previous record.
/// <https://www.rfc-editor.org/rfc/rfc2136>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsUpdate {
    /// Primary server of the zone: `address`, `address:port` or a name.
    pub server: String,
    /// Name of the zone: `example.com`.
    pub zone: String,
    /// Fully qualified name of the record: `api.example.com`.
    pub name: String,
    /// Type of the record: `A` (default), `AAAA` or `CNAME`.
    #[serde(default)]
    pub record: RouteRecordType,
    /// Values of the record.
    pub values: Vec<String>,
    /// TTL of the record (default: 60s). A record that has the right values and another TTL is not changed.
    pub ttl: Option<HumanDuration>,
    /// Name of the TSIG key on the server.
    pub key_name: String,
    /// TSIG key in base64, as a secret reference: `{ file = "…" }`.
    pub key: SecretText,
    /// Algorithm of the key: `hmac-sha256` (default), `hmac-sha384` or `hmac-sha512`.
    #[serde(default)]
    pub algorithm: DnsKeyAlgorithm,
    /// Name of the TXT record that stores the epoch (default: the name of the record with the prefix `_failoverd.`).
    /// With `""`, no epoch is stored.
    pub sentinel: Option<String>,
}

/// How an update is signed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DnsKeyAlgorithm {
    /// HMAC with SHA-256.
    #[default]
    #[serde(rename = "hmac-sha256")]
    HmacSha256,
    /// HMAC with SHA-384.
    #[serde(rename = "hmac-sha384")]
    HmacSha384,
    /// HMAC with SHA-512.
    #[serde(rename = "hmac-sha512")]
    HmacSha512,
}

impl RequiredPermissions for DnsUpdate {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual(
            "a key that the server lets update both names (BIND: `update-policy { grant KEY name api.example.com. A; grant KEY name _failoverd.api.example.com. TXT; };`), and a clock that is right to 5 minutes",
        ),
        Requirement::call(|update| Endpoint::Dns(update.server.clone())),
    ];
}

impl Parameters for DnsUpdate {
    moves_traffic!();
    metadata!(estimate = HumanDuration::secs(2));

    fn target(&self) -> String {
        format!("DNS record {} at {} to {}", self.name, self.server, self.values.join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![record(&self.server, &self.zone, &self.name)]
    }

    fn check(&self, path: &Path, report: &mut Report<'_>) {
        validate_server(report, &path.key("server"), &self.server);
        validate_fqdn(report, &path.key("name"), &self.name);
        let (name, zone) = (normalize_name(&self.name), normalize_name(&self.zone));
        if zone.is_empty() || (name != zone && !name.ends_with(&format!(".{zone}"))) {
            let text = format!("{:?} is not in the zone {:?}", self.name, self.zone);
            report.error("bad_zone", &path.key("zone"), text, "write the zone that holds the name: `example.com`");
        }
        validate_record_values(report, &path.key("values"), self.record, &self.values);
        validate_nonzero(report, &path.key("ttl"), self.ttl);
        warn_long_ttl(report, &path.key("ttl"), self.ttl);
        self.validate_key(path, report);
        warn_no_sentinel(report, &path.key("sentinel"), self.sentinel.as_deref());
    }
}

impl DnsUpdate {
    fn validate_key(&self, path: &Path, report: &mut Report<'_>) {
        secret_validators::validate_secret(report, &path.key("key"), &self.key);
        if normalize_name(&self.key_name).is_empty() || self.key_name.contains(['/', ' ', ':']) {
            let text = format!("{:?} is not the name of a key", self.key_name);
            report.error(
                "bad_key",
                &path.key("key_name"),
                text,
                "write it as `key \"NAME\" { … }` of the server has it",
            );
        }
        if let SecretText::Reference(secret) = &self.key
            && report.inspects()
            && secret.read().is_ok_and(|key| base64::engine::general_purpose::STANDARD.decode(key.trim()).is_err())
        {
            let text = "the value is not base64";
            report.error("bad_key", &path.key("key"), text, "put only the value of `secret` of the key there");
        }
    }
}

/// Normalizes a name for comparison.
pub(crate) fn normalize_name(name: &str) -> String {
    name.trim().trim_end_matches('.').to_ascii_lowercase()
}

/// Validates that `name` is fully qualified and not only a host label.
pub(crate) fn validate_fqdn(report: &mut Report<'_>, path: &Path, name: &str) {
    if !name.trim_end_matches('.').contains('.') || name.contains(['/', ':', ' ']) {
        let text = format!("{name:?} is not a record's whole name");
        report.error("bad_name", path, text, "write it whole, for example `api.example.com`");
    }
}

fn validate_server(report: &mut Report<'_>, path: &Path, text: &str) {
    let is_valid = text.parse::<SocketAddr>().is_ok()
        || text.parse::<std::net::IpAddr>().is_ok()
        || (!text.is_empty()
            && !text.contains(['/', ' ', '@', '[', ']'])
            && text.split_once(':').is_none_or(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok()));
    if !is_valid {
        let text = format!("`{text}` is not a server");
        report.error(
            "bad_address",
            path,
            text,
            "write `192.0.2.1`, `192.0.2.1:53`, `[2001:db8::1]:53` or `ns1.example.com`",
        );
    }
}

/// Validates the values of a record that routes traffic.
pub(crate) fn validate_record_values(report: &mut Report<'_>, path: &Path, record: RouteRecordType, values: &[String]) {
    if values.is_empty() {
        report.error(
            "empty",
            path,
            "the record has no target",
            "write where traffic goes, for example `[\"192.0.2.1\"]`",
        );
    }
    for (index, value) in values.iter().enumerate() {
        let (is_valid, expected) = match record {
            RouteRecordType::A => (value.parse::<Ipv4Addr>().is_ok(), "an IPv4 address"),
            RouteRecordType::Aaaa => (value.parse::<Ipv6Addr>().is_ok(), "an IPv6 address"),
            RouteRecordType::Cname => (!value.is_empty() && !value.contains(['/', ':', ' ']), "a name"),
        };
        if !is_valid {
            let text = format!("`{value}` is not {expected}");
            report.error("bad_record", &path.index(index), text, format!("write {expected}, or another `record`"));
        }
    }
    if record == RouteRecordType::Cname && values.len() > 1 {
        report.error("bad_record", &path.index(1), "a CNAME points to exactly one name", "leave the others out");
    }
}

/// Warns about a long TTL, during which clients keep using the old address.
pub(crate) fn warn_long_ttl(report: &mut Report<'_>, path: &Path, ttl: Option<HumanDuration>) {
    if ttl.is_some_and(|ttl| ttl > HumanDuration::secs(300)) {
        let text = "clients keep using the old address for this long after a failover";
        report.warn("long_ttl", path, text, "write 60s or less");
    }
}

/// Warns if the sentinel is disabled.
pub(crate) fn warn_no_sentinel(report: &mut Report<'_>, path: &Path, sentinel: Option<&str>) {
    if sentinel == Some("") {
        let text = "without a sentinel, a daemon of an older epoch could still move this record back";
        report.warn("no_sentinel", path, text, "leave `sentinel` out");
    }
}
