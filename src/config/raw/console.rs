//! `[console]`: the web console, its signed links, and the network API.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::HumanDuration;
use providers::sdk::config::values::secret::Secret;

/// The live console and the API over the network. On a receiver with an `approver`, each approval request carries a
/// signed link that opens the console for this person.
///
/// Limits count by credential and role, so that viewers and programs cannot lock an approver out. One credential may
/// send 50 requests a second, after a burst of 5,000. One address may send 5 requests a second with an invalid token or
/// link, after a burst of 100. Viewers may have 150 streams (100 with one credential), operators, programs and
/// approvers 100 API streams (50), and approvers 200 live pages (25). There are at most 1,024 connections, 768 from one
/// address; a new one closes the least recently used one that is not a stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Console {
    /// Public URL of the pages, for example `https://failoverd.example` or `https://ops.example/failoverd`.
    pub url: String,
    /// `address:port` on which the daemon serves the pages. An address other than loopback requires `tls`.
    pub listen: String,
    /// Key that signs links and sessions, at least 32 characters (`openssl rand -hex 32`). If you change it, all links
    /// and sessions become invalid.
    pub key: Secret,
    /// Certificate of the server. Without it, a proxy in front of the daemon must provide TLS.
    pub tls: Option<ConsoleTls>,
    /// Sign-in with OpenID Connect. `"oidc:GROUP"` in a list of `[control]` gives a group its role.
    pub oidc: Option<Oidc>,
    /// How long a sign-in lasts (default 8h).
    #[serde(default = "default_session")]
    pub session: HumanDuration,
}

fn default_session() -> HumanDuration {
    HumanDuration::secs(8 * 3600)
}

/// Certificates of the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsoleTls {
    /// Certificate chain, PEM.
    pub certificate_file: PathBuf,
    /// Private key, PEM.
    pub key_file: PathBuf,
    /// Authorities of client certificates, PEM. `"certificate:COMMON-NAME"` in a list of `[control]` gives one its role.
    pub client_ca_file: Option<PathBuf>,
}

/// An OpenID Connect provider. Register `URL/login/callback` there as the redirect URI.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Oidc {
    /// Issuer URL, exactly as the provider writes it.
    pub issuer: String,
    /// Client ID.
    pub client_id: String,
    /// Client secret. Leave it out for a public client.
    pub client_secret: Option<Secret>,
    /// Scopes to request besides `openid` (default `["profile", "email"]`). Some providers need `groups` too.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// Claim that names the person (default `email`). Choose one that people cannot change themselves.
    #[serde(default = "default_name_claim")]
    pub name_claim: String,
    /// Claim that lists the person's groups (default `groups`). Dots select a nested claim: `realm_access.roles`.
    #[serde(default = "default_groups_claim")]
    pub groups_claim: String,
    /// Further claims whose values count as groups, for example `["email"]` to give roles to single people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_groups_claims: Vec<String>,
    /// Certificate authorities of the provider, PEM (default: those of the system).
    pub ca_file: Option<PathBuf>,
}

fn default_scopes() -> Vec<String> {
    vec!["profile".into(), "email".into()]
}

fn default_name_claim() -> String {
    "email".into()
}

fn default_groups_claim() -> String {
    "groups".into()
}
