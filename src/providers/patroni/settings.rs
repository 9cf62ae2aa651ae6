//! Parameters of the Patroni probe and actions.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::{display_url, validate_service};
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::server;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators::{validate_reference, validate_secret_file, validate_url};
use crate::sdk::config::validators::validate_address;
use crate::sdk::config::values::secret::{Secret, SecretText};
use crate::sdk::rejoin::receipt::Receipt;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Role, Touch};

const ACCESS: &str = "the login of Patroni's REST API, and a PostgreSQL superuser";

/// A Patroni cluster, version 3 or 4. As a part: the primary cluster in the active region, and standby clusters in the
/// others, each with its own DCS or scope. Patroni gets 45 s to fail over within the region first.
///
/// failoverd reaches the members as `patronictl` does, at their `connect_address`. Logins and TLS settings that are
/// not written here come from `config_file`, from the `PATRONI_…` and `PG…` variables, and from `~/.pgpass`.
///
/// The REST API uses `ctl.authentication`, or else `restapi.authentication`. Its TLS uses the first of `ca_file`,
/// `ctl.cacert` and `restapi.cafile`, and also `ctl.certfile`, `ctl.keyfile` (without a passphrase) and `ctl.insecure`.
/// etcd uses `ca_file`, and `username`, `password`, `cacert`, `cert` and `key` of `etcd3`. The superuser is the first
/// of `user`, `postgresql.authentication.superuser` and `PGUSER`. Its TLS uses its `sslmode` and `sslrootcert`, or else
/// `PGSSLMODE`, `PGSSLROOTCERT` and `~/.postgresql/root.crt`, but no client certificate.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniCluster {
    /// URL of the REST API of each member: `["https://db1:8008", "https://db2:8008"]`. Any one of them is enough to
    /// find the leader. A former primary cluster rejoins only once all of them answer.
    pub api: Vec<SecretText>,
    /// The cluster's etcd. With it, a cluster that returns is fenced before its members start.
    pub etcd: Option<PatroniEtcd>,
    /// Configuration file of `patronictl` or Patroni (default: `PATRONICTL_CONFIG_FILE`, or else
    /// `~/.config/patroni/patronictl.yaml`). Only logins and TLS settings are read from it.
    pub config_file: Option<PathBuf>,
    /// PostgreSQL superuser (default: that of `config_file`, `PGUSER`, or `postgres`).
    pub user: Option<String>,
    /// Password of `user`.
    pub password: Option<Secret>,
    /// PEM file of certificate authorities to trust for the REST API and etcd.
    pub ca_file: Option<PathBuf>,
    /// The `host:port` from which other regions replicate. It must always lead to the leader (default: the addresses
    /// that the members have at the rejoin).
    pub replication_address: Option<String>,
}

/// The etcd of a cluster that is configured with `etcd3`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniEtcd {
    /// Client URLs: `["https://etcd1:2379"]`.
    pub endpoints: Vec<SecretText>,
    /// Patroni's `scope`.
    pub scope: String,
    /// Patroni's `namespace` (default: `/service`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

impl PatroniCluster {
    /// Returns the URL that stands for the cluster in messages and touches.
    pub(super) fn first_api(&self) -> SecretText {
        self.api.first().cloned().unwrap_or(SecretText::Plain(String::new()))
    }

    fn describe(&self) -> String {
        format!("Patroni at {}", display_url(&self.first_api()))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Postgres, &self.first_api())]
    }

    /// Validates the table at `at`.
    pub(super) fn validate(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, &at.key("api"), &self.api);
        if let Some(etcd) = &self.etcd {
            check_urls(report, &at.key("etcd").key("endpoints"), &etcd.endpoints);
            Fields::new(report, &at.key("etcd")).not_empty("scope", &etcd.scope);
        }
        if let Some(file) = &self.config_file {
            validate_secret_file(report, &at.key("config_file"), file);
        }
        if let Some(password) = &self.password {
            validate_reference(report, &at.key("password"), password);
        }
        if let Some(address) = &self.replication_address {
            validate_address(report, &at.key("replication_address"), address);
        }
        Fields::new(report, at).file("ca_file", self.ca_file.as_deref());
    }

    /// True if both have a member or a DCS key in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.api.iter().any(|url| other.api.contains(url)) || (self.etcd.is_some() && self.etcd == other.etcd)
    }
}

fn check_urls(report: &mut Report<'_>, at: &Path, urls: &[SecretText]) {
    if urls.is_empty() {
        report.error("empty", at, "the list has no URL", "write one for each member");
    }
    for (index, url) in urls.iter().enumerate() {
        validate_url(report, &at.index(index), url, &["https", "http"]);
    }
}

fn check_pair(report: &mut Report<'_>, at: &Path, cluster: &PatroniCluster, source: &PatroniCluster) {
    cluster.validate(&at.key("cluster"), report);
    source.validate(&at.key("source"), report);
    let (message, fix) = ("a cluster cannot replicate from itself", "give each cluster its own `api` and `etcd`");
    Fields::new(report, at).error_if(cluster.overlaps(source), "same", "source", message, fix);
}

fn check_slot(report: &mut Report<'_>, at: &Path, name: &str) {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if !(1..64).contains(&name.len()) || !name.chars().all(is_allowed) {
        let fix = "use 1 to 63 lower-case letters, digits and underscores";
        report.error("wrong_value", at, format!("`{name}` is not the name of a replication slot"), fix);
    }
}

/// Finds the leader of a Patroni cluster, and reads its role and position by SQL, like the `postgres` probe. The
/// cluster is up if a member is a primary, or if it is a standby cluster whose leader answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniProbe {
    /// The cluster.
    pub cluster: PatroniCluster,
    /// Expected role of the leader. A cluster with the other role is down (cause `wrong_role`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expect: Option<Role>,
    /// Whether to check only that the cluster's configuration can be read, through a member or from `etcd` (default:
    /// false). This shows that a lost cluster can be fenced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manager_only: bool,
}

/// `patroni.promote` promotes a standby cluster: it removes `standby_cluster` from the dynamic configuration, and lifts
/// the fence of `patroni.fence`. Done when the member that then leads has committed a write.
///
/// The configuration stores the epoch under the key `failoverd`, and a run with an older one is refused.
/// <https://patroni.readthedocs.io/en/latest/standby_cluster.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniPromote {
    /// The standby cluster.
    pub cluster: PatroniCluster,
    /// Whether to resume a paused cluster, which otherwise promotes no member (default: true). If false, it is refused.
    #[serde(default = "yes")]
    pub resume: bool,
    /// Permanent slots that keep the WAL for the clusters that will rejoin. They are added only if
    /// `max_slot_wal_keep_size` is set, because a region that stays away must not fill the disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slots: Vec<String>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: `patroni`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
}

impl RequiredPermissions for PatroniPromote {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::manual(ACCESS), Requirement::call(|params| Endpoint::Url(params.cluster.first_api()))];
}

impl Parameters for PatroniPromote {
    metadata!(effect = EffectKind::Promote, estimate = HumanDuration::secs(10));

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| "patroni".into()))
    }

    fn target(&self) -> String {
        self.cluster.describe()
    }

    fn touches(&self) -> Vec<Touch> {
        self.cluster.touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.cluster.validate(&at.key("cluster"), report);
        validate_service(report, at, self.service.as_deref());
        for (index, slot) in self.slots.iter().enumerate() {
            check_slot(report, &at.key("slots").index(index), slot);
        }
    }
}

/// `patroni.fence` makes a whole cluster refuse writes. It sets `default_transaction_read_only` in the dynamic
/// configuration, which lasts across restarts and local failovers, and ends the leader's older sessions. Replication
/// continues. Done when the leader has refused a write. As with `postgres.fence`, a session can override the setting.
///
/// With `demote = true` it also makes the cluster a standby cluster without a source. Done when no member is a primary.
/// No session can override that, and nothing is rewound. A paused cluster is only made read-only.
///
/// A standby cluster is left unchanged. If no member answers, the change is written to `cluster.etcd`. An undo lifts
/// the fence.
/// <https://patroni.readthedocs.io/en/latest/dynamic_configuration.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniFence {
    /// The cluster.
    pub cluster: PatroniCluster,
    /// Whether to demote the leader too (default: false). This restarts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub demote: bool,
}

impl RequiredPermissions for PatroniFence {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::manual(ACCESS), Requirement::call(|params| Endpoint::Url(params.cluster.first_api()))];
}

impl Parameters for PatroniFence {
    metadata!(effect = EffectKind::Fence);

    fn target(&self) -> String {
        self.cluster.describe()
    }

    fn touches(&self) -> Vec<Touch> {
        self.cluster.touches()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(if self.demote { 10 } else { 3 })
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.cluster.validate(&at.key("cluster"), report);
    }
}

/// `patroni.catch_up` waits for a standby cluster. Done when its leader has replayed, within half a second, the
/// position that the leader of `source` just had. If `source` was demoted, done when it has the last commit of each
/// member.
/// <https://www.postgresql.org/docs/current/functions-admin.html#FUNCTIONS-RECOVERY-CONTROL>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniCatchUp {
    /// The standby cluster.
    pub cluster: PatroniCluster,
    /// The cluster that it replicates from.
    pub source: PatroniCluster,
}

impl RequiredPermissions for PatroniCatchUp {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("a PostgreSQL superuser on both clusters"),
        Requirement::call(|params| Endpoint::Url(params.cluster.first_api())),
        Requirement::call(|params| Endpoint::Url(params.source.first_api())),
    ];
}

impl Parameters for PatroniCatchUp {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("{} to catch up with {}", self.cluster.describe(), self.source.describe())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_pair(report, at, &self.cluster, &self.source);
    }
}

/// `patroni.rejoin` makes a cluster a standby cluster of `source`. Done when its leader streams the timeline of
/// `source`. A cluster that already does is left unchanged.
///
/// It demotes the cluster, counts the transactions that only it has, and copies their WAL to the daemon's machine. If
/// that fails, the action is refused, unless `discard = true`. It then adds `slot` to `source`, removes the slot that
/// `source` used to read from, and sets `standby_cluster`. Patroni rewinds the leader, which needs `use_pg_rewind` in
/// the dynamic configuration. Members that it does not rewind are reinitialized.
/// <https://patroni.readthedocs.io/en/latest/standby_cluster.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PatroniRejoin {
    /// The cluster that becomes a standby cluster.
    pub cluster: PatroniCluster,
    /// The primary cluster.
    pub source: PatroniCluster,
    /// Name of the permanent slot on `source`.
    pub slot: String,
    /// Directory for stranded writes, on the daemon's machine (default: the path of the daemon's state with
    /// `.stranded` added).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub save_to: Option<PathBuf>,
    /// Whether to continue if stranded writes cannot be saved, or if a member does not answer (default: false).
    #[serde(default)]
    pub discard: bool,
}

impl PatroniRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = Receipt::OUTPUTS;
}

impl RequiredPermissions for PatroniRejoin {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual(ACCESS),
        Requirement::call(|params| Endpoint::Url(params.cluster.first_api())),
        Requirement::call(|params| Endpoint::Url(params.source.first_api())),
    ];
}

impl Parameters for PatroniRejoin {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(60), outputs = Self::OUTPUTS, works = true);

    fn target(&self) -> String {
        format!("{} as a standby cluster of {}", self.cluster.describe(), self.source.describe())
    }

    fn touches(&self) -> Vec<Touch> {
        self.cluster.touches()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_pair(report, at, &self.cluster, &self.source);
        check_slot(report, &at.key("slot"), &self.slot);
    }
}

fn yes() -> bool {
    true
}
