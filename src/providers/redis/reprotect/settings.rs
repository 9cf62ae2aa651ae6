//! Parameters of `redis.fence`, `redis.catch_up` and `redis.rejoin`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::server;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::rejoin::receipt::Receipt;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Touch};

const URL_SCHEMES: &[&str] = &["redis", "rediss"];

/// `redis.fence` makes a master refuse writes, by adding 1000000 to `min-replicas-to-write`. Reads and replication
/// continue. Done when the server has refused a write, or if it is a replica.
///
/// The setting is written to the server's configuration file (`CONFIG REWRITE`). Without such a file, a restart lifts
/// the fence. An undo, `redis.promote` and `redis.rejoin` lift it too. With an ACL, the user needs
/// `+role +info +get +del +config|get +config|set +config|rewrite ~failoverd:*`.
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/replication/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisFence {
    /// URL of the server: `redis://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
}

impl RequiredPermissions for RedisFence {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::call(|params| Endpoint::Redis(params.url.clone()))];
}

impl Parameters for RedisFence {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("Redis at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Redis, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).url("url", &self.url, URL_SCHEMES);
    }
}

/// `redis.catch_up` waits for a replica. Done when it has reached, within half a second, the position that its master
/// just had. After `redis.fence`, it then has every write.
/// <https://redis.io/docs/latest/commands/info/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisCatchUp {
    /// URL of the replica: `redis://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the master.
    pub master: SecretText,
}

impl RequiredPermissions for RedisCatchUp {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Redis(params.url.clone())),
        Requirement::call(|params| Endpoint::Redis(params.master.clone())),
    ];
}

impl Parameters for RedisCatchUp {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("Redis at {} to catch up with {}", display_url(&self.url), display_url(&self.master))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_pair(report, at, &self.url, &self.master);
    }
}

/// `redis.rejoin` saves the writes that only a server has, and then makes it a replica of the master. The server may be
/// a former master, empty, or a replica of another server. Done when its link to the master is `connected`.
///
/// The server is fenced first. If its replication backlog still holds the commands that the master lacks, they are
/// counted and saved as a `.resp` file, which `redis-cli --pipe` can replay. Otherwise all its data is saved as an
/// `.rdb` file, and the number is unknown. If the file cannot be written, the action is refused, unless
/// `discard = true`.
///
/// The server logs in to the master with its own setting `masterauth`. With an ACL, the user needs the permissions of
/// `redis.fence` and `+replicaof +psync`, and `+role +info +select +exists` on the master.
/// <https://redis.io/docs/latest/commands/psync/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisRejoin {
    /// URL of the server that becomes a replica: `redis://…`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the master. The server will connect to this host and port.
    pub master: SecretText,
    /// Directory for stranded writes, on the daemon's machine (default: the path of the daemon's state with
    /// `.stranded` added). failoverd never deletes what it has saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub save_to: Option<PathBuf>,
    /// Whether to continue if stranded writes cannot be saved (default: false). They are then lost.
    #[serde(default)]
    pub discard: bool,
}

impl RedisRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = Receipt::OUTPUTS;
}

impl RequiredPermissions for RedisRejoin {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Redis(params.url.clone())),
        Requirement::call(|params| Endpoint::Redis(params.master.clone())),
    ];
}

impl Parameters for RedisRejoin {
    metadata!(effect = EffectKind::Call, works = true, estimate = HumanDuration::secs(10), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("Redis at {} as a replica of {}", display_url(&self.url), display_url(&self.master))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Redis, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_pair(report, at, &self.url, &self.master);
        let is_relative = self.save_to.as_ref().is_some_and(|path| path.is_relative());
        Fields::new(report, at).error_if(
            is_relative,
            "not_absolute",
            "save_to",
            "this is not an absolute path",
            "write the whole path, starting with `/`",
        );
    }
}

fn check_pair(report: &mut Report<'_>, at: &Path, url: &SecretText, master: &SecretText) {
    Fields::new(report, at).url("url", url, URL_SCHEMES).url("master", master, URL_SCHEMES).error_if(
        url == master,
        "same",
        "master",
        "a server cannot replicate from itself",
        "name the other one",
    );
}
