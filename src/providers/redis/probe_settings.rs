//! Parameters of the Redis probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::warn_lag_on_primary;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration, Role};

/// Connects to a Redis server and runs `PING` and `ROLE`. The server is up if both succeed, and if role and lag are
/// as configured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisProbe {
    /// Connection URL, `redis://host:port` or `rediss://…`. If it contains a password, use a reference such as
    /// `{ file = "/path" }`.
    pub url: SecretText,
    /// Expected role. A server with the other role is down (cause `wrong_role`).
    #[serde(default)]
    pub expect: Option<Role>,
    /// Maximum time since the replica last heard from its primary. If it is longer, the replica is down (cause
    /// `lag_too_high`). Write 10 s or more: an idle primary sends a ping every 10 s. Values of 15 s or more have no
    /// effect: after 15 s of silence the lag is unknown.
    #[serde(default)]
    pub max_lag: Option<HumanDuration>,
}

const REDIS_CAUSES: &[CauseRow] = &[
    down(CauseKind::WrongRole, "the server does not have the role `expect`, or is a Sentinel"),
    down(CauseKind::LagTooHigh, "the replica has not heard from its primary for longer than `max_lag`"),
    down(CauseKind::QueryFailed, "`PING` or `ROLE` failed, or the server is still loading its data"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid Redis protocol"),
    unknown(CauseKind::AuthenticationFailed, "the server rejected failoverd's credentials"),
    unknown(CauseKind::Full, "the server has reached its client limit. Clients that are connected keep working"),
];

impl ProbeParameters for RedisProbe {
    const ABOUT: &'static str = "Checks a Redis server, its role and its replication lag.";
    const CAUSES: &'static [&'static [CauseRow]] = &[REDIS_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["redis", "rediss"]);
        if self.expect == Some(Role::Primary) && self.max_lag.is_some() {
            warn_lag_on_primary(report, &at.key("max_lag"));
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Redis::new(self, context)?))
    }
}
