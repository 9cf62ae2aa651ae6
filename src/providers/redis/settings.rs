//! Parameters of `redis.promote`, `redis.follow` and `redis.flush`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Parameters;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::{display_url, validate_service};
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::{database, server};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::values::secret::SecretText;
use model::{EffectKind, HumanDuration, ResourceKind, Touch};

/// `redis.promote` promotes a replica to a master (`REPLICAOF NO ONE`). Done when `ROLE` reports `master` and the
/// server has accepted a write: `DEL` of a key that does not exist. With an ACL, the user needs
/// `+role +info +dbsize +replicaof +del ~failoverd:*`. A fence of `redis.fence` is lifted.
///
/// Refused under Redis Cluster, and under Sentinel: use `sentinel.promote`. To find sentinels on a server that has
/// subscribers, the user needs `+pubsub|numsub`.
///
/// The key `failoverd:fence:epoch` stores the epoch, so that a promotion with an older epoch is refused. The key is
/// watched, and written in the transaction that promotes. For this the user also needs `+watch +get +multi +exec
/// +discard +eval +set`, and `+ping` for readiness. Without these permissions the replica is promoted anyway, and the
/// evidence of the step says so. <https://redis.io/docs/latest/commands/replicaof/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisPromote {
    /// URL of the replica: `redis://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: `redis`).
    pub service: Option<String>,
    /// Whether to write the new role to the server's configuration file (default: false). Otherwise a `replicaof` in
    /// that file makes the server a replica again when it restarts. Needs `+config|rewrite`. With it,
    /// `min-replicas-to-write` is also suspended if the server has too few replicas, until `redis.rejoin` adds them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewrite_config: bool,
}

impl RequiredPermissions for RedisPromote {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::call(|params| Endpoint::Redis(params.url.clone()))];
}

impl Parameters for RedisPromote {
    metadata!(effect = EffectKind::Promote, estimate = HumanDuration::secs(1));

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| "redis".into()))
    }

    fn target(&self) -> String {
        format!("Redis at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Redis, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["redis", "rediss"]);
        validate_service(report, at, self.service.as_deref());
    }
}

/// `redis.follow` makes a server a replica of another one (`REPLICAOF host port`), for example the old master a replica
/// of the new one. Done when `ROLE` names that master and the link is `connected`.
///
/// All data of the server is replaced by the data of the master. The action is therefore refused if the master is
/// itself a replica, is the same server, or is the server that this one was promoted from. Otherwise a mix-up of the
/// two would delete everything written since the promotion.
///
/// The server logs in to the master with its own setting `masterauth`. The action is refused under Sentinel and
/// Redis Cluster. With an ACL, the user needs `+role +info +replicaof`, and `+role +info` on the master.
/// For the epoch it needs the same permissions as for `redis.promote`.
/// <https://redis.io/docs/latest/commands/replicaof/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisFollow {
    /// URL of the server that becomes a replica: `redis://…`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the master: `redis://host:port`. The server will connect to this host and port. If it contains a
    /// password, use a secret reference: `{ file = "…" }`.
    pub master: SecretText,
}

impl RequiredPermissions for RedisFollow {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::call(|params| Endpoint::Redis(params.url.clone()))];
}

impl Parameters for RedisFollow {
    metadata!(effect = EffectKind::Call, estimate = HumanDuration::secs(10));

    fn target(&self) -> String {
        format!("Redis at {} as a replica of {}", display_url(&self.url), display_url(&self.master))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Redis, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["redis", "rediss"]);
        secret_validators::validate_url(report, &at.key("master"), &self.master, &["redis", "rediss"]);
        if self.url == self.master {
            report.error("same", &at.key("master"), "a server cannot replicate from itself", "name the other one");
        }
    }
}

/// `redis.flush` deletes all keys of a database or server (`FLUSHDB ASYNC` or `FLUSHALL ASYNC`). The data is lost, so
/// an `approval` step must come first. Refused under Redis Cluster.
///
/// The same transaction sets the key `failoverd:flush:RUN/STEP`, which expires after a day. Done when this key exists
/// or the store is empty. So a flush whose answer was lost is not repeated, even if clients have written again.
///
/// With an ACL, the user needs `+role +exists +dbsize +info +multi +exec +flushdb +flushall +set ~failoverd:*`, and for
/// the epoch `+watch +get +discard +eval`.
/// <https://redis.io/docs/latest/commands/flushall/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisFlush {
    /// URL of the master: `redis://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// What is deleted: `database` (default) for the database in the URL, or `all` for all databases of the server.
    #[serde(default)]
    pub scope: FlushScope,
}

/// What is emptied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FlushScope {
    /// The database that the address names.
    #[default]
    Database,
    /// All databases of the server.
    All,
}

impl RequiredPermissions for RedisFlush {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::call(|params| Endpoint::Redis(params.url.clone()))];
}

impl Parameters for RedisFlush {
    metadata!(effect = EffectKind::Call, needs_approval = true, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        let scope = match self.scope {
            FlushScope::Database => "one database",
            FlushScope::All => "all databases",
        };
        format!("{scope} of Redis at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![match self.scope {
            FlushScope::Database => database(ResourceKind::Redis, &self.url),
            FlushScope::All => server(ResourceKind::Redis, &self.url),
        }]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["redis", "rediss"]);
    }
}
