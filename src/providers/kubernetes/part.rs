//! `compute.kubernetes` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Verb;
use crate::sdk::action::count::Like;
use crate::sdk::action::sizes::Sizes;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage};

/// A Deployment, StatefulSet or Argo Rollout in each region. It grows in the region that takes over and shrinks in the
/// one that becomes a standby, as by `kubernetes.scale`. Or a CronJob, which is suspended outside the active region.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KubernetesPart {
    /// Path of the kubeconfig (default: `$KUBECONFIG`, then `~/.kube/config`, then the pod's service account).
    kubeconfig: Option<PathBuf>,
    /// Context of the region's cluster (default: the name of the region, or the current context if each region has its
    /// own `kubeconfig`).
    context: Option<String>,
    /// Deployment to scale: `namespace/name`. Give this, `statefulset`, `rollout` or `cronjob`.
    deployment: Option<String>,
    /// StatefulSet to scale: `namespace/name`.
    statefulset: Option<String>,
    /// Argo Rollout to scale: `namespace/name`.
    rollout: Option<String>,
    /// CronJob that runs in the active region only: `namespace/name`.
    cronjob: Option<String>,
    /// Number of replicas in an active region (default: the peak of the previous active region in its last 24 hours).
    replicas: Option<u32>,
    /// Minimum size in an active region, if no fixed size is set. It is also used if the other region was never
    /// measured.
    at_least: Option<u32>,
    /// Number of replicas in a standby region (default: 1, or its autoscaler's minimum in any region but the first).
    standby: Option<u32>,
    /// Whether it must run in one region at a time, as a queue worker may. It is then stopped in the old region before
    /// it starts in the new one (default: only in a failover, if it has `standby = 0` and the first compute part has not).
    active_only: Option<bool>,
    /// Whether to leave its HorizontalPodAutoscaler or ScaledObject as it is (default: false).
    keep_limits: Option<bool>,
}

impl KubernetesPart {
    fn workload(&self) -> Option<&String> {
        self.deployment.as_ref().or(self.statefulset.as_ref()).or(self.rollout.as_ref()).or(self.cronjob.as_ref())
    }
}

/// Returns the context of a region, or `None` for the current context of a kubeconfig that only this region uses.
fn context<'a>(site: &Site<'a, KubernetesPart>, sites: &[Site<'_, KubernetesPart>]) -> Option<&'a str> {
    let is_shared = sites.iter().filter(|other| other.settings.kubeconfig == site.settings.kubeconfig).count() > 1;
    site.settings.context.as_deref().or(is_shared.then_some(site.region))
}

fn cronjob_steps(stage: Stage, change: &Change<'_, KubernetesPart>) -> Vec<PartStep> {
    let (name, verb) = match (stage, change.purpose) {
        (Stage::Grow(_), _) => ("start", Verb::Resume),
        (Stage::Shrink, Purpose::Failover | Purpose::Switchover) => ("stop", Verb::Suspend),
        (Stage::Shrink, _) => ("shrink", Verb::Suspend),
        _ => return Vec::new(),
    };
    let site = change.scaled_site(stage);
    let KubernetesPart { kubeconfig, cronjob, .. } = site.settings;
    let parameters = json!({ "kubeconfig": kubeconfig, "context": context(site, change.sites), "cronjob": cronjob });
    vec![PartStep::of(name, verb, parameters)]
}

impl Part for KubernetesPart {
    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let site = change.scaled_site(stage);
        let (part, from) = (site.settings, change.from.settings);
        if part.cronjob.is_some() {
            return cronjob_steps(stage, change);
        }
        let source = Like {
            like: context(change.from, change.sites).unwrap_or_default().to_owned(),
            name: from.workload().cloned(),
            kubeconfig: (from.kubeconfig != part.kubeconfig).then(|| from.kubeconfig.clone().unwrap_or_default()),
            ..Like::default()
        };
        let sizes = Sizes {
            active: part.replicas,
            standby: part.standby,
            at_least: part.at_least,
            active_only: part.active_only,
            keep_limits: part.keep_limits,
        };
        sizes.steps(stage, change, source, Verb::Scale, |replicas, exact| {
            json!({
                "kubeconfig": part.kubeconfig, "context": context(site, change.sites),
                "deployment": part.deployment, "statefulset": part.statefulset, "rollout": part.rollout,
                "replicas": replicas, "exact": exact, "keep_limits": part.keep_limits,
            })
        })
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        let cronjobs = sites.iter().filter(|site| site.settings.cronjob.is_some());
        let mut settings = cronjobs.filter_map(|site| site.table.as_object()).flatten();
        let misplaced = settings.find(|(key, value)| match key.as_str() {
            "cronjob" | "kubeconfig" | "context" => false,
            "standby" => **value != 0,
            "active_only" => **value != true,
            _ => true,
        });
        if let Some((key, _)) = misplaced {
            let message = format!("`{key}` does not apply to a CronJob, which has no size and runs in one region");
            report.error("contradiction", &at.key(key), message, "leave it out, or move it to a part of its own");
        }
        let mut workloads: Vec<_> = sites
            .iter()
            .map(|site| (&site.settings.kubeconfig, context(site, sites), site.settings.workload()))
            .collect();
        workloads.sort();
        workloads.dedup();
        if workloads.len() < sites.len() {
            report.error(
                "same_in_regions",
                &at.key("context"),
                "two regions have the same workload, so the active one would shrink with the standby",
                "write the context of each region's cluster, as a table by region or with `{region}`",
            );
        }
    }
}
