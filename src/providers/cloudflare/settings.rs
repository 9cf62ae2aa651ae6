//! Parameters of `cloudflare.dns`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::dns::RouteRecordType;
use crate::dns::settings::{validate_fqdn, validate_record_values, warn_long_ttl};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::router::moves_traffic;
use crate::sdk::action::touches::record;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::validate_nonzero;
use crate::sdk::config::values::secret::SecretText;
use model::{HumanDuration, Touch};

/// `cloudflare.dns` points a DNS record in a Cloudflare zone to another target. If there is no such record, it is
/// created. Done when the API lists the new target. To check what clients see, add a `verify.probe` step, or a
/// `dns.verify` step if the record is not proxied.
///
/// A CNAME takes the place of an A or AAAA record of the same name, and the other way round. If there are several that it
/// could replace, the action is refused.
///
/// The comment of the record is replaced by the epoch, and a run with an older epoch is refused. The API has no
/// compare-and-swap. A change that somebody else makes between the check and the update, within some tenths of a
/// second, is overwritten. An undo restores the previous record and its comment.
/// <https://developers.cloudflare.com/api/resources/dns/subresources/records/>
///
/// Not guaranteed: that clients move. Without the proxy, resolvers keep the old answer for its TTL, and open
/// connections stay.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloudflareDns {
    /// ID of the zone: 32 hexadecimal digits, shown on its overview page.
    pub zone: String,
    /// Fully qualified name of the record: `api.example.com`.
    pub name: String,
    /// Type of the record: `A` (default), `AAAA` or `CNAME`.
    #[serde(default)]
    pub record: RouteRecordType,
    /// New target: an address or a name.
    pub content: String,
    /// Whether Cloudflare proxies the traffic (default: unchanged, and false for a new record).
    pub proxied: Option<bool>,
    /// TTL of the record (default: the TTL that it has, or 60s for a new one). Not allowed for a proxied
    /// record, because Cloudflare sets its TTL.
    pub ttl: Option<HumanDuration>,
    /// API token, as a secret reference: `{ file = "…" }`.
    pub token: SecretText,
    /// URL of the API (default: `https://api.cloudflare.com/client/v4`).
    pub base_url: Option<String>,
}

/// The default base URL of the Cloudflare API.
pub(super) const DEFAULT_API_URL: &str = "https://api.cloudflare.com/client/v4";

impl RequiredPermissions for CloudflareDns {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("an API token with `Zone / DNS / Edit` for this zone"),
        Requirement::call(|record| {
            Endpoint::Url(SecretText::Plain(record.base_url.clone().unwrap_or_else(|| DEFAULT_API_URL.to_owned())))
        }),
    ];
}

impl Parameters for CloudflareDns {
    moves_traffic!();
    metadata!(estimate = HumanDuration::secs(5));

    fn target(&self) -> String {
        format!("Cloudflare record {} to {}", self.name, self.content)
    }

    fn touches(&self) -> Vec<Touch> {
        vec![record("cloudflare", &self.zone, &self.name)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if self.zone.len() != 32 || !self.zone.chars().all(|c| c.is_ascii_hexdigit()) {
            let message = format!("{:?} is not the id of a zone", self.zone);
            report.error("bad_zone", &at.key("zone"), message, "write its id of 32 hexadecimal digits, not its name");
        }
        validate_fqdn(report, &at.key("name"), &self.name);
        // The shared check takes a list, so pass the single value as a slice.
        validate_record_values(report, &at.key("content"), self.record, std::slice::from_ref(&self.content));
        validate_nonzero(report, &at.key("ttl"), self.ttl);
        warn_long_ttl(report, &at.key("ttl"), self.ttl);
        if let Some(ttl) = self.ttl.map(|ttl| ttl.get().as_secs()).filter(|ttl| !is_valid_ttl(*ttl, MIN_TTL)) {
            report.warn("bad_ttl", &at.key("ttl"), ttl_problem(ttl), "write `60s`, or leave `ttl` out");
        }
        if self.ttl.is_some() && self.proxied == Some(true) {
            let message = "the time to live of a proxied record is Cloudflare's";
            report.error("bad_record", &at.key("ttl"), message, "leave `ttl` out");
        }
        secret_validators::validate_secret(report, &at.key("token"), &self.token);
        if let Some(url) = &self.base_url {
            check_base_url(report, &at.key("base_url"), url);
        }
    }
}

/// Validates the API URL. The token is sent there, so it must be encrypted unless it is loopback.
fn check_base_url(report: &mut Report<'_>, at: &Path, text: &str) {
    secret_validators::validate_url(report, at, &SecretText::Plain(text.to_owned()), &["https", "http"]);
    let is_cleartext = url::Url::parse(text).is_ok_and(|url| {
        url.scheme() == "http" && !matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
    });
    if is_cleartext {
        report.error("not_encrypted", at, "the token would be sent unencrypted", "write `https://…`");
    }
}

/// The shortest TTL in seconds, and that of an Enterprise zone.
/// <https://developers.cloudflare.com/dns/manage-dns-records/reference/ttl/>
const MIN_TTL: u64 = 60;
pub(super) const MIN_ENTERPRISE_TTL: u64 = 30;

/// A TTL of 1 means "automatic".
pub(super) fn is_valid_ttl(seconds: u64, shortest: u64) -> bool {
    seconds == 1 || (shortest..=86_400).contains(&seconds)
}

pub(super) fn ttl_problem(seconds: u64) -> String {
    format!("Cloudflare refuses a `ttl` of {seconds} s: it takes 60 s to one day, and from 30 s in an Enterprise zone")
}
