//! `database.cloudnativepg` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use super::settings::{DEFAULT_SMART_SHUTDOWN, PROMOTION_TIME};
use crate::sdk::config::SecretText;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage, handover_steps, hours, minutes, seconds};
use model::HumanDuration;

/// A CloudNativePG cluster in each region, in a distributed topology with streaming replication: the primary cluster in
/// the active region, and replica clusters in the others.
///
/// A switchover hands the demotion token over. After a failover, the former primary is fenced and cloned anew, and its
/// volumes are kept.
///
/// While it is cloned, its manifest is stored in the ConfigMap `NAME-failoverd-rejoin`, from which an interrupted run
/// continues. `failoverd reprotect --discard` also clones a replica cluster that has diverged and does not stream.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloudnativepgPart {
    /// The Cluster: `namespace/name`.
    cluster: String,
    /// URL of the cluster's `-rw` service, for a role with `pg_monitor`. If it has no password, that is read from
    /// `~/.pgpass` or `PGPASSFILE`. `sslrootcert` names the cluster's certificate authority.
    url: SecretText,
    /// Path of the kubeconfig (default: `$KUBECONFIG`, then `~/.kube/config`, then the pod's service account for the
    /// region that is the daemon's `failure_domain`).
    kubeconfig: Option<PathBuf>,
    /// Context of the region's Kubernetes cluster (default: the name of the region, or the current context if
    /// `kubeconfig` is set).
    context: Option<String>,
    /// Whether a cluster that is cloned anew may write to the WAL archive of the one that it replaces (default: false).
    #[serde(default)]
    reuse_archive: bool,
    /// The Cluster's `spec.smartShutdownTimeout` (default: 3m, as there). The restart after a promotion can take this
    /// long, so the predicted times count it.
    smart_shutdown_timeout: Option<HumanDuration>,
}

/// Returns the keys that name a region's Cluster, together with those of `more`.
fn cluster(site: &Site<'_, CloudnativepgPart>, mut more: Value) -> Value {
    let part = site.settings;
    more["cluster"] = json!(part.cluster);
    if let Some(kubeconfig) = &part.kubeconfig {
        more["kubeconfig"] = json!(kubeconfig);
    }
    if let Some(context) = part.context.as_deref().or(part.kubeconfig.is_none().then_some(site.region)) {
        more["context"] = context.into();
    }
    more
}

impl Part for CloudnativepgPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(json!({ "cloudnativepg": cluster(site, json!({ "url": site.settings.url })) }))
    }

    fn local_failover() -> Option<Value> {
        // The readiness probe of the primary has to fail before the operator promotes another instance.
        Some(json!({ "layer": "CloudNativePG", "grace": "60s" }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from, change.to);
        let (old, new) = (cluster(from, json!({})), cluster(to, json!({})));
        let step = |name, verb, parameters, timeout| PartStep::of(name, verb, parameters).timeout(timeout);
        let fence = PartStep::of("fence", Verb::Fence, cluster(from, json!({ "url": from.settings.url })));
        let catch_up = json!({ "url": to.settings.url, "source": from.settings.url });
        let catch_up = PartStep::of("catch-up", crate::postgres::Verb::CatchUp, catch_up);
        match (stage, change.purpose) {
            // The promotion waits for this step, and the API server is probably gone.
            (Stage::Fence, Purpose::Failover) => vec![fence.timeout(seconds(5))],
            (Stage::Fence, Purpose::Switchover) => vec![
                step("demote", Verb::Demote, cluster(from, json!({ "successor": new })), minutes(10)),
                step("last-write", Verb::CatchUp, json!({ "url": to.settings.url, "demoted": old }), minutes(2)),
            ],
            (Stage::Promote, purpose) => {
                let demoted = (purpose == Purpose::Switchover).then_some(old);
                let promote = json!({ "url": to.settings.url, "demoted": demoted, "service": change.qualified_name() });
                let shutdown = to.settings.smart_shutdown_timeout.unwrap_or(DEFAULT_SMART_SHUTDOWN).get();
                let [estimate, timeout] =
                    [PROMOTION_TIME, minutes(10)].map(|time| HumanDuration(time.get().saturating_add(shutdown)));
                vec![step("promote", Verb::Promote, cluster(to, promote), timeout).estimate(estimate)]
            }
            (Stage::Verify, Purpose::Switchover) => {
                // Traffic waits for this step, and a later demotion removes the token too.
                vec![step("clear-token", Verb::ClearToken, new, seconds(5)).optional()]
            }
            (Stage::Rejoin, _) => {
                let rejoin = json!({
                    "url": from.settings.url,
                    "primary": new,
                    "source": to.settings.url,
                    "reuse_archive": from.settings.reuse_archive,
                    "discard": { "param": "discard" },
                });
                vec![step("rejoin", Verb::Rejoin, cluster(from, rejoin), hours(24))]
            }
            _ => handover_steps(stage, change.purpose, fence, catch_up),
        }
    }
}
