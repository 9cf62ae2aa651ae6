//! Probes a Kubernetes API server, a Deployment or nodes.
//!
//! The API server is the target only for `readyz`. For the other checks it is just the source of information: if it
//! does not respond or denies access, the target's health is unknown.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::probe_session::{ListRequest, Session, path_segment};
use super::settings::{check_namespaced_name, check_selector};
use super::{KubernetesProbe, NodesReady};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{
    validate_at_least_one, validate_exactly_one, validate_file, validate_fraction, validate_nonzero,
};
use crate::sdk::probe::causes::{CONNECTION, CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, observation_of};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, HumanDuration, ProbeObservation};

/// Maximum number of nodes that are checked.
const MAX_NODES: usize = 2000;

/// A node that is not Ready this soon after its creation is still starting.
const NODE_STARTUP_GRACE: SignedDuration = SignedDuration::from_mins(10);

/// The highest available replica count observed for a Deployment, capped by the counts that it has requested since.
#[derive(Default)]
struct AvailablePeak(AtomicI64);

impl AvailablePeak {
    fn update(&self, available: i64, desired: i64) -> i64 {
        let peak = self.0.load(Ordering::Relaxed).max(available).min(desired);
        self.0.store(peak, Ordering::Relaxed);
        peak
    }
}

/// See [`KubernetesProbe`].
pub(crate) struct Kubernetes {
    session: Session,
    target: Target,
}

/// The target of the probe.
enum Target {
    Readyz { max_latency: Option<HumanDuration> },
    Deployment { name: String, path: String, peak: AvailablePeak },
    Nodes(NodesReady),
}

impl Kubernetes {
    /// Creates the probe without reading the kubeconfig.
    pub(crate) fn new(config: &KubernetesProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        let target = match (config.readyz, &config.deployment, &config.nodes_ready) {
            (true, None, None) => Target::Readyz { max_latency: config.max_latency },
            (false, Some(name), None) => {
                Target::Deployment { path: deployment_path(name)?, name: name.clone(), peak: AvailablePeak::default() }
            }
            (false, None, Some(nodes)) => Target::Nodes(nodes.clone()),
            _ => {
                let message = "set exactly one of `readyz`, `deployment` and `nodes_ready`";
                return Err(ProbeBuildError::new("kubernetes", message));
            }
        };
        Ok(Self { session: Session::new(config.cluster(), context), target })
    }

    async fn check_deployment(
        &self,
        name: &str,
        path: &str,
        peak: &AvailablePeak,
    ) -> Result<Option<Cause>, ProbeError> {
        let deployment = self.session.get_json(path, "`get` on deployments.apps", self.session.deadline()).await?;
        evaluate_deployment(name, &deployment, peak)
    }

    async fn check_nodes(&self, required: &NodesReady) -> Result<(), ProbeError> {
        let list = ListRequest {
            path: "/api/v1/nodes",
            selector: required.selector.as_deref(),
            // Node objects are large because they list their images.
            page_size: 100,
            max_items: MAX_NODES,
            permission: "`list` on nodes",
        };
        let (mut total, mut ready, mut starting) = (0_u32, 0_u32, 0_u32);
        let mut unready = Vec::new();
        let count = |node: Value| {
            total += 1;
            if condition_status(&node, "Ready") == Some("True") {
                ready += 1;
                return;
            }
            starting += u32::from(is_starting(&node));
            if unready.len() < 5 {
                unready.push(node.pointer("/metadata/name").and_then(Value::as_str).unwrap_or("?").to_owned());
            }
        };
        self.session.list(&list, self.session.deadline(), count).await?;
        if total == 0 {
            return Err(ProbeError::target(CauseKind::NotFound, "there is no such node"));
        }
        let enough = match (required.at_least, required.share) {
            (Some(minimum), _) => ready >= minimum,
            (None, Some(share)) => ready > 0 && f64::from(ready) / f64::from(total - starting) >= share,
            (None, None) => true,
        };
        if enough {
            return Ok(());
        }
        let message = format!("{ready} of {total} nodes are Ready; not Ready: {}", unready.join(", "));
        Err(ProbeError::target(CauseKind::Unhealthy, message))
    }

    async fn check(&self, started: Instant) -> ProbeObservation {
        match &self.target {
            Target::Readyz { max_latency } => match self.session.readyz(*max_latency).await {
                Ok(latency) => ProbeObservation::up(latency),
                Err(fault) => fault.into(),
            },
            Target::Deployment { name, path, peak } => {
                observation_of(self.check_deployment(name, path, peak).await, started.elapsed())
            }
            Target::Nodes(required) => {
                observation_of(self.check_nodes(required).await.map(|()| None), started.elapsed())
            }
        }
    }
}

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::NotServing, "`readyz`: the API server is not ready (status 5xx)"),
    down(CauseKind::Slow, "`readyz`: the response was correct, but took longer than `max_latency`"),
    down(
        CauseKind::Unhealthy,
        "the Deployment has no available replica or has lost most of them, or too few nodes are Ready",
    ),
    degraded(CauseKind::Unhealthy, "fewer replicas are available than the Deployment requests"),
    down(CauseKind::NotFound, "the Deployment does not exist, or no node matches"),
    down(CauseKind::Tls, "`readyz`: the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "`readyz`: the response is not that of an API server"),
    unknown(CauseKind::QueryFailed, "the API server rejected the request, or there are more than 2000 nodes"),
    unknown(CauseKind::LocalProxy, "the HTTP proxy between failoverd and the API server failed"),
];

impl ProbeParameters for KubernetesProbe {
    const ABOUT: &'static str = "Checks a Kubernetes API server, a Deployment or nodes.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, CONNECTION, LOCAL, CONTROL_PLANE];

    /// Connection failures count against the target only if the API server itself is the target.
    fn causes(&self) -> Vec<CauseRow> {
        if self.readyz { Self::CAUSES.concat() } else { [CAUSES, LOCAL, CONTROL_PLANE].concat() }
    }

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        validate_exactly_one(
            report,
            at,
            &[
                ("readyz", self.readyz),
                ("deployment", self.deployment.is_some()),
                ("nodes_ready", self.nodes_ready.is_some()),
            ],
        );
        if let Some(deployment) = &self.deployment {
            check_namespaced_name(report, &at.key("deployment"), "bad_deployment", "Deployment", deployment);
        }
        if let Some(nodes) = &self.nodes_ready {
            let at = at.key("nodes_ready");
            validate_exactly_one(
                report,
                &at,
                &[("at_least", nodes.at_least.is_some()), ("share", nodes.share.is_some())],
            );
            validate_at_least_one(report, &at.key("at_least"), nodes.at_least);
            validate_fraction(report, &at.key("share"), nodes.share);
            check_selector(report, &at.key("selector"), nodes.selector.as_deref());
        }
        let at_latency = at.key("max_latency");
        validate_nonzero(report, &at_latency, self.max_latency);
        match self.max_latency {
            Some(_) if !self.readyz => {
                report.error(
                    "only_readyz",
                    &at_latency,
                    "the latency of the API server says nothing about a Deployment or a node",
                    "leave it out, or make a probe of its own with `readyz = true`",
                );
            }
            Some(latency) if latency >= timeout => {
                report.warn(
                    "never_slow",
                    &at_latency,
                    format!("a response that takes {latency} has already exceeded the timeout of {timeout}"),
                    "write a `max_latency` that is shorter than `timeout`",
                );
            }
            _ => {}
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Kubernetes::new(self, context)?))
    }
}

impl Prober for Kubernetes {
    async fn attempt(&self) -> ProbeObservation {
        self.check(Instant::now()).await
    }
}

fn deployment_path(name: &str) -> Result<String, ProbeBuildError> {
    let parts =
        name.split_once('/').and_then(|(namespace, name)| Some((path_segment(namespace)?, path_segment(name)?)));
    let (namespace, name) = parts
        .ok_or_else(|| ProbeBuildError::new("deployment", format!("`{name}` is not of the form namespace/name")))?;
    Ok(format!("/apis/apps/v1/namespaces/{namespace}/deployments/{name}"))
}

/// Returns the status of one of an object's conditions.
fn condition_status<'o>(object: &'o Value, kind: &str) -> Option<&'o str> {
    let conditions = object.pointer("/status/conditions")?.as_array()?;
    conditions.iter().find(|condition| condition["type"] == kind)?["status"].as_str()
}

/// A new node reports `False` until its network is up. One that stopped reporting is `Unknown`.
fn is_starting(node: &Value) -> bool {
    let created = node["metadata"]["creationTimestamp"].as_str().and_then(|message| message.parse::<Timestamp>().ok());
    condition_status(node, "Ready") != Some("Unknown")
        && created.is_some_and(|created| Timestamp::now().duration_since(created) < NODE_STARTUP_GRACE)
}

/// The condition `Available` alone does not show an outage. It compares with the requested number, so it is false while
/// a healthy Deployment grows, and can be true without a pod if `maxUnavailable` allows that.
/// <https://kubernetes.io/docs/concepts/workloads/controllers/deployment/#deployment-status>
fn evaluate_deployment(name: &str, deployment: &Value, peak: &AvailablePeak) -> Result<Option<Cause>, ProbeError> {
    // Go omits a zero count from the status, but not from the spec.
    let desired = deployment.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    let available = deployment.pointer("/status/availableReplicas").and_then(Value::as_i64).unwrap_or(0);
    let peak = peak.update(available, desired);
    let message = format!("{available} of {desired} replicas of {name} are available");
    if available == 0 && desired > 0 {
        return Err(ProbeError::target(CauseKind::Unhealthy, message));
    }
    if available.saturating_mul(2) < peak && condition_status(deployment, "Available") != Some("True") {
        return Err(ProbeError::target(CauseKind::Unhealthy, format!("{message}, down from {peak}")));
    }
    Ok((available < desired).then(|| Cause::new(CauseKind::Unhealthy, message)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn deployment_is_down_only_when_it_has_lost_its_pods() {
        let peak = AvailablePeak::default();
        for (step, status, desired, available, expected) in [
            ("first seen while it grows", "False", 4, 1, "degraded"),
            ("healthy", "True", 4, 4, "up"),
            ("one pod restarts, maxUnavailable 0", "False", 4, 3, "degraded"),
            ("grows", "False", 10, 4, "degraded"),
            ("has grown", "True", 10, 10, "up"),
            ("loses half", "False", 10, 5, "degraded"),
            ("loses most", "False", 10, 4, "down"),
            ("its strategy allows that", "True", 10, 4, "degraded"),
            ("shrinks", "True", 2, 2, "up"),
            ("grows again", "False", 10, 2, "degraded"),
            ("no pod, maxUnavailable 1", "True", 1, 0, "down"),
            ("stopped", "True", 0, 0, "up"),
        ] {
            let deployment = json!({
                "spec": { "replicas": desired },
                "status": { "availableReplicas": available, "conditions": [{ "type": "Available", "status": status }] },
            });
            let actual = match evaluate_deployment("shop/api", &deployment, &peak) {
                Ok(None) => "up",
                Ok(Some(_)) => "degraded",
                Err(fault) if fault.ours => "unknown",
                Err(_) => "down",
            };
            assert_eq!(actual, expected, "{step}");
        }
    }

    #[test]
    fn deployment_name_cannot_escape_path() {
        assert!(deployment_path("shop/api").is_ok());
        for name in ["shop", "shop/", "/api", "shop/../secrets", "shop/api?x", "shop/.."] {
            assert!(deployment_path(name).is_err(), "{name}");
        }
    }
}
