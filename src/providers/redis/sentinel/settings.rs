//! Parameters of the `sentinel.*` actions and of the `sentinel` probe.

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
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::rejoin::receipt::Receipt;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Touch};

/// Checks the Redis or Valkey servers of one region, and reports the master among them, or else the replica that is
/// furthest ahead. The region is down if no server is up, or if its master is down and Sentinel has not replaced it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SentinelProbe {
    /// URLs of the region's servers, not of its sentinels: `redis://host:port` or `rediss://…`.
    pub servers: Vec<SecretText>,
}

/// The probe `sentinel` with the keys that [`SentinelProbe`] cannot hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AnnouncedProbe {
    /// URLs of the region's servers, not of its sentinels: `redis://host:port` or `rediss://…`.
    pub(crate) servers: Vec<SecretText>,
    /// Name under which the sentinels monitor the master.
    pub(crate) master: Option<String>,
    /// URLs of the region's sentinels. With these and `master`, the probe also reports whether Sentinel sends the
    /// clients to this region.
    #[serde(default)]
    pub(crate) sentinels: Vec<SecretText>,
}

/// `sentinel.promote` has one sentinel promote a replica in a region (`SENTINEL FAILOVER`). That needs no quorum, and
/// it lasts when the other sentinels return. Done when Sentinel names a server of the region as the master, and that
/// server has accepted a write. A fence of `sentinel.fence` is lifted.
///
/// If Sentinel could choose another replica, or none, the `replica-priority` of this one is 1 during the promotion. If
/// Sentinel rejects it because its link has been down for too long, `down-after-milliseconds` is raised meanwhile.
///
/// With an ACL, the user needs `+sentinel` on the sentinels, and the permissions of `redis.promote` and `redis.fence`
/// on the servers.
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SentinelPromote {
    /// Name under which the sentinels monitor the master.
    pub master: String,
    /// URLs of the servers in the region that takes over.
    pub servers: Vec<SecretText>,
    /// URLs of sentinels that outlive the other region. One that responds is enough.
    pub sentinels: Vec<SecretText>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: `sentinel`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
}

impl RequiredPermissions for SentinelPromote {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::calls(|params: &Self| endpoints(&[&params.servers, &params.sentinels]))];
}

impl Parameters for SentinelPromote {
    metadata!(effect = EffectKind::Promote, works = true, estimate = HumanDuration::secs(10));

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| "sentinel".into()))
    }

    fn target(&self) -> String {
        format!("{} as the master {}", describe(&self.servers), self.master)
    }

    fn touches(&self) -> Vec<Touch> {
        touches(&self.servers)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).not_empty("master", &self.master);
        check_urls(report, at, &[("servers", &self.servers), ("sentinels", &self.sentinels)]);
        validate_service(report, at, self.service.as_deref());
    }
}

/// `sentinel.fence` makes each master in a region refuse writes, as `redis.fence` does. Sentinel keeps treating it as
/// healthy, so no failover follows. Done when no server of the region accepts writes.
///
/// A server that does not respond may be the master. It is skipped only if another one, in `servers` or in
/// `successors`, is a master.
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#consistency-under-partitions>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SentinelFence {
    /// URLs of the region's servers.
    pub servers: Vec<SecretText>,
    /// URLs of the servers in the region that has taken over (default: none).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub successors: Vec<SecretText>,
}

impl RequiredPermissions for SentinelFence {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::calls(|params: &Self| endpoints(&[&params.servers]))];
}

impl Parameters for SentinelFence {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        describe(&self.servers)
    }

    fn touches(&self) -> Vec<Touch> {
        touches(&self.servers)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &[("servers", &self.servers)]);
        if !self.successors.is_empty() {
            check_urls(report, at, &[("successors", &self.successors)]);
        }
    }
}

/// `sentinel.catch_up` waits for the replica that `sentinel.promote` would choose. Done when it has reached, within half
/// a second, the position that the master just had. After `sentinel.fence`, it then has every write.
/// <https://redis.io/docs/latest/commands/info/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SentinelCatchUp {
    /// URLs of the servers in the region that takes over.
    pub servers: Vec<SecretText>,
    /// URLs of the servers in the region that has the master.
    pub source: Vec<SecretText>,
}

impl RequiredPermissions for SentinelCatchUp {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::calls(|params: &Self| endpoints(&[&params.servers, &params.source]))];
}

impl Parameters for SentinelCatchUp {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("{} to catch up with {}", describe(&self.servers), describe(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &[("servers", &self.servers), ("source", &self.source)]);
    }
}

/// `sentinel.rejoin` does what `redis.rejoin` does, for each server of a region that responds. They replicate from the
/// address that Sentinel names, which must be that of a server in `source`. Done when their links are `connected`.
///
/// `sentinel.save_stranded` only fences the region's masters and saves their writes. Sentinel makes a former master a
/// replica about 8 s after its return, and what was not saved by then is lost.
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SentinelRejoin {
    /// Name under which the sentinels monitor the master.
    pub master: String,
    /// URLs of the servers in the region that becomes a standby.
    pub servers: Vec<SecretText>,
    /// URLs of the servers in the region that has the master.
    pub source: Vec<SecretText>,
    /// URLs of the sentinels in the region that has the master. One that responds is enough.
    pub sentinels: Vec<SecretText>,
    /// Directory for stranded writes, on the daemon's machine (default: the path of the daemon's state with
    /// `.stranded` added). failoverd never deletes what it has saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub save_to: Option<PathBuf>,
    /// Whether to continue if stranded writes cannot be saved (default: false). They are then lost.
    #[serde(default)]
    pub discard: bool,
}

impl SentinelRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = Receipt::OUTPUTS;
}

impl RequiredPermissions for SentinelRejoin {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::calls(|params: &Self| endpoints(&[&params.servers, &params.source, &params.sentinels]))];
}

impl Parameters for SentinelRejoin {
    metadata!(effect = EffectKind::Call, works = true, estimate = HumanDuration::secs(10), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("{} as a standby of the master {}", describe(&self.servers), self.master)
    }

    fn touches(&self) -> Vec<Touch> {
        touches(&self.servers)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &[("servers", &self.servers), ("source", &self.source), ("sentinels", &self.sentinels)]);
        Fields::new(report, at).not_empty("master", &self.master).error_if(
            self.save_to.as_ref().is_some_and(|path| path.is_relative()),
            "not_absolute",
            "save_to",
            "this is not an absolute path",
            "write the whole path, starting with `/`",
        );
    }
}

fn endpoints(lists: &[&Vec<SecretText>]) -> Vec<Endpoint> {
    lists.iter().copied().flatten().cloned().map(Endpoint::Redis).collect()
}

fn touches(servers: &[SecretText]) -> Vec<Touch> {
    servers.iter().map(|url| server(ResourceKind::Redis, url)).collect()
}

fn describe(servers: &[SecretText]) -> String {
    format!("Redis at {}", servers.iter().map(display_url).collect::<Vec<_>>().join(", "))
}

/// Validates lists of URLs, each with its key. None may be empty, and no URL may occur twice.
pub(super) fn check_urls(report: &mut Report<'_>, at: &Path, lists: &[(&str, &Vec<SecretText>)]) {
    let mut seen = Vec::new();
    for (key, urls) in lists {
        if urls.is_empty() {
            report.error("empty", &at.key(key), "the list is empty", "write at least one `redis://host:port`");
        }
        for (index, url) in urls.iter().enumerate() {
            let at = at.key(key).index(index);
            secret_validators::validate_url(report, &at, url, &["redis", "rediss"]);
            if seen.contains(&url) {
                let fix = "list each server and each sentinel once, in the region in which it runs";
                report.error("same", &at, "this address is listed twice", fix);
            }
            seen.push(url);
        }
    }
}
