//! `[readiness]`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::HumanDuration;
use providers::notify::NotifyFrom;

/// Regular checks of whether each plan could run. They change nothing.
///
/// They also run 5 s after the start and after a reload, and wait up to 2 min for active runs. Whatever `every` says,
/// unless it is `0s`, a failover plan is checked again within 6 min and after a change of its service's roles. The last
/// ready state is kept in `STATE.readiness`, so that drift is found after a restart too.
///
/// New pods are counted against resource quotas as admission counts them, except for the volume claims of a
/// StatefulSet. The target of a DNS record must accept a connection on one of `ports`, on 443 with a valid certificate
/// for the record's name. An `http.request` is not sent: its host must accept connections. A program is not run: it
/// must be executable.
///
/// A `failback` plan is checked in full once the service has failed over. Until then, only its traffic changes and
/// permissions count. It may depend on the region that would be lost, as may a `fence_returned` plan. A `follow` step
/// outside a scenario's plan is checked when its plan starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Readiness {
    /// Time between two readiness checks (default 5m). Plans are also checked after the start and after a reload. `0s`:
    /// check only on request.
    #[serde(default = "default_every")]
    pub every: HumanDuration,
    /// Time limit for the check of one step (default 30s). After that the result is unknown.
    #[serde(default = "default_step_timeout")]
    pub step_timeout: HumanDuration,
    /// A certificate that expires within this number of days is not ready (default 14).
    #[serde(default = "default_certificate_days")]
    pub certificate_days: u32,
    /// Maximum age of a backup or snapshot, unless its step sets `max_age` (default 26h). An older one is not ready.
    #[serde(default = "default_backup_age")]
    pub backup_age: HumanDuration,
    /// Ports on which the targets of DNS records must accept connections. One open port is enough (default
    /// `[443, 80]`). On port 443 the certificate is checked too.
    #[serde(default = "default_ports")]
    pub ports: Vec<u16>,
    /// Whether to ask IAM if it would permit the steps (default true). This requires `iam:SimulatePrincipalPolicy` on
    /// the daemon's own role or user, and `iam:GetRole` if the role has a path.
    #[serde(default = "default_true")]
    pub iam_simulation: bool,
    /// Importance of the notification that a plan is not ready, which is sent once: `info` (default) or `page`.
    #[serde(default = "default_notify_level")]
    pub tell: NotifyFrom,
    /// Location of hosts whose name does not show it: a region of `[regions]`, or `anywhere` if no single region can
    /// take the host down. An entry also applies to all names below it.
    #[serde(default)]
    pub places: BTreeMap<String, String>,
    /// Dependencies that you accept in the region that would be lost. Write the names that the dependency proof shows,
    /// for example `route53.amazonaws.com`. Also the findings that offer it, such as `shop-west:class` for a smaller
    /// standby.
    #[serde(default)]
    pub accepts: Vec<String>,
}

/// The location of a host that no single region's outage affects.
pub const ANYWHERE: &str = "anywhere";

fn default_every() -> HumanDuration {
    HumanDuration::secs(300)
}

fn default_step_timeout() -> HumanDuration {
    HumanDuration::secs(30)
}

fn default_certificate_days() -> u32 {
    14
}

fn default_backup_age() -> HumanDuration {
    HumanDuration::secs(26 * 3600)
}

fn default_ports() -> Vec<u16> {
    vec![443, 80]
}

fn default_true() -> bool {
    true
}

fn default_notify_level() -> NotifyFrom {
    NotifyFrom::Info
}

impl Default for Readiness {
    fn default() -> Self {
        Self {
            every: default_every(),
            step_timeout: default_step_timeout(),
            certificate_days: default_certificate_days(),
            backup_age: default_backup_age(),
            ports: default_ports(),
            iam_simulation: true,
            tell: default_notify_level(),
            places: BTreeMap::new(),
            accepts: Vec::new(),
        }
    }
}
