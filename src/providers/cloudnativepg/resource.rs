//! Reads and patches a `Cluster` resource.
//! <https://cloudnative-pg.io/documentation/current/cloudnative-pg.v1/>

use std::sync::Arc;
use std::time::Duration;

use kube::api::{DynamicObject, Patch};
use kube::core::ApiResource;
use serde_json::{Value, json};

use super::phase::Phase;
use super::settings::{CloudnativepgCluster, DEFAULT_SMART_SHUTDOWN};
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::markers::{self, annotation};
use crate::kubernetes::api::object::{ObjectRef, integer_at, items, resource, value_at};
use crate::kubernetes::gitops::reconciler::check_revert;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::one_line;
use crate::sdk::hex::sha256_prefix;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError};
use model::Finding;

/// The annotation that lists the instances on which the operator keeps PostgreSQL stopped.
pub(super) const FENCED_INSTANCES: &str = "cnpg.io/fencedInstances";
/// The value of [`FENCED_INSTANCES`] for all instances.
pub(super) const ALL_INSTANCES: &str = r#"["*"]"#;
/// The annotation that marks a fence as failoverd's. No other fence is lifted.
pub(super) const OWN_FENCE: &str = "failoverd/fenced";
/// The annotation with the hash of the token that the status had before the demotion.
pub(super) const STALE_TOKEN: &str = "failoverd/stale-demotion-token";
/// The annotation of a clone that names the retained volumes of the cluster that it replaced.
pub(super) const RETAINED_VOLUMES: &str = "failoverd/retained-volumes";
/// The annotation with the capacity of those volumes.
pub(super) const RETAINED_BYTES: &str = "failoverd/retained-bytes";

pub(super) fn clusters() -> ApiResource {
    resource("postgresql.cnpg.io", "v1", "Cluster", "clusters")
}

/// A Cluster as it was read.
pub(super) struct ClusterObject(pub(super) DynamicObject);

impl ClusterObject {
    /// Returns the string at a JSON pointer, or an empty one.
    pub(super) fn text(&self, pointer: &str) -> &str {
        value_at(&self.0, pointer).as_str().unwrap_or_default()
    }

    pub(super) fn annotation(&self, key: &str) -> Option<&str> {
        annotation(&self.0.metadata, key)
    }

    /// Returns its name within the topology.
    pub(super) fn name(&self) -> &str {
        match self.text("/spec/replica/self") {
            "" => self.0.metadata.name.as_deref().unwrap_or_default(),
            name => name,
        }
    }

    /// Returns the name of the cluster that it takes for the primary.
    pub(super) fn primary(&self) -> &str {
        self.text("/spec/replica/primary")
    }

    pub(super) fn is_replica(&self) -> bool {
        let follows_another = !self.primary().is_empty() && self.primary() != self.name();
        value_at(&self.0, "/spec/replica/enabled").as_bool().unwrap_or(follows_another)
    }

    pub(super) fn is_fenced(&self) -> bool {
        let instances =
            self.annotation(FENCED_INSTANCES).and_then(|list| serde_json::from_str::<Vec<String>>(list).ok());
        instances.is_some_and(|instances| instances.iter().any(|instance| instance == "*"))
    }

    pub(super) fn has_own_fence(&self) -> bool {
        self.is_fenced() && self.annotation(OWN_FENCE).is_some()
    }

    pub(super) fn ready_instances(&self) -> i64 {
        integer_at(&self.0, "/status/readyInstances")
    }

    /// True while the operator turns a primary cluster into a replica.
    pub(super) fn is_demoting(&self) -> bool {
        value_at(&self.0, "/status/switchReplicaClusterStatus/inProgress").as_bool() == Some(true)
    }

    pub(super) fn promotion_token(&self) -> &str {
        self.text("/spec/replica/promotionToken")
    }

    /// Returns the hash of the token in the status, for [`STALE_TOKEN`].
    pub(super) fn demotion_token_hash(&self) -> String {
        sha256_prefix(self.text("/status/demotionToken"), 8)
    }

    /// Returns the token of a finished demotion. The status keeps that of an earlier one until then.
    pub(super) fn demotion_token(&self) -> Option<&str> {
        let is_new = self.annotation(STALE_TOKEN) != Some(self.demotion_token_hash().as_str());
        let token = self.text("/status/demotionToken");
        (self.is_replica() && !self.is_demoting() && is_new && !token.is_empty()).then_some(token)
    }

    /// Returns its entry for another cluster in `externalClusters`.
    pub(super) fn external_cluster(&self, name: &str) -> Option<&Value> {
        items(value_at(&self.0, "/spec/externalClusters")).iter().find(|entry| entry["name"] == name)
    }

    /// Describes its phase.
    pub(super) fn describe(&self) -> String {
        let (phase, reason) = (self.text("/status/phase"), self.text("/status/phaseReason"));
        one_line(&format!("Cluster {}: {phase} {reason}", ObjectRef::from_object(&self.0)))
    }

    pub(super) fn phase(&self) -> Phase {
        Phase::parse(self.text("/status/phase"))
    }

    /// Returns the time for which a restart waits for open sessions, and refuses new ones.
    pub(super) fn smart_shutdown_timeout(&self) -> Duration {
        let seconds = value_at(&self.0, "/spec/smartShutdownTimeout").as_u64();
        seconds.map_or(DEFAULT_SMART_SHUTDOWN.get(), |seconds| Duration::from_secs(seconds.min(u32::MAX.into())))
    }

    /// True if the operator has given up on it. It reports the same phase when it has only failed to add an instance,
    /// while the others run and can be promoted.
    pub(super) fn is_unrecoverable(&self) -> bool {
        let reason = self.text("/status/phaseReason").to_lowercase();
        let lacks_an_instance = reason.contains("job") || reason.contains("bootstrap failed");
        self.phase() == Phase::Unrecoverable && !(lacks_an_instance && self.ready_instances() > 0)
    }

    pub(super) fn refusal(&self, problem: &str) -> Failure {
        Failure::refused(format!("Cluster {} {problem}", ObjectRef::from_object(&self.0)))
    }

    /// Fails unless `spec.replica.primary` decides its role.
    pub(super) fn check_distributed(&self) -> Result<(), Failure> {
        if !value_at(&self.0, "/spec/replica/enabled").is_null() {
            return Err(
                self.refusal("has `spec.replica.enabled`, which overrides the topology; replace it with `primary`")
            );
        }
        if self.primary().is_empty() {
            return Err(self.refusal("is not in a distributed topology; set `spec.replica.primary` and `source`"));
        }
        Ok(())
    }

    /// Fails unless it can be made a replica of `other`.
    pub(super) fn check_can_follow(&self, other: &Self) -> Result<(), Failure> {
        self.check_distributed()?;
        other.check_distributed()?;
        let name = other.name();
        if self.name() == name {
            return Err(self.refusal("has the same name in the topology as the other one; set `spec.replica.self`"));
        }
        if self.external_cluster(name).is_none_or(|entry| entry["connectionParameters"].is_null()) {
            return Err(self.refusal(&format!("has no entry {name} with `connectionParameters` in `externalClusters`")));
        }
        Ok(())
    }

    /// Fails if the operator could not promote it, with or without a token.
    pub(super) fn check_can_promote(&self, with_token: bool) -> Result<(), Failure> {
        self.check_distributed()?;
        if self.is_unrecoverable() {
            return Err(Failure::refused(self.describe()));
        }
        if self.is_demoting() {
            return Err(Failure::retryable(format!("it is still being demoted; {}", self.describe())));
        }
        if self.is_fenced() && !self.has_own_fence() {
            return Err(self.refusal(&format!("is fenced; remove the annotation {FENCED_INSTANCES}")));
        }
        if with_token && !self.text("/spec/replica/minApplyDelay").is_empty() {
            return Err(self.refusal("has `spec.replica.minApplyDelay`, which excludes a promotion token; remove it"));
        }
        Ok(())
    }
}

/// A Cluster and the API server that has it.
pub(super) struct Handle {
    pub(super) api: Cluster,
    pub(super) object_ref: ObjectRef,
}

impl Handle {
    pub(super) fn new(params: &CloudnativepgCluster, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        Ok(Self { api: Cluster::new(params.cluster(), Arc::clone(clients)), object_ref: params.cluster.parse()? })
    }

    pub(super) async fn fetch(&self, context: &ActionContext) -> Result<ClusterObject, Failure> {
        self.api.get(&clusters(), &self.object_ref, call_deadline(context, READ_TIMEOUT)).await.map(ClusterObject)
    }

    /// Reads a Cluster that is about to be changed. Fails if a newer run has changed it.
    pub(super) async fn fetch_own(&self, context: &ActionContext) -> ActionResult<ClusterObject> {
        let state = self.fetch(context).await?;
        markers::check_epoch(context, &state.0)?;
        Ok(state)
    }

    /// Merges annotations and keys of `spec.replica` in one patch, unless the Cluster has changed since it was read.
    /// Null removes an annotation or a key.
    pub(super) async fn patch(
        &self,
        context: &ActionContext,
        state: &ClusterObject,
        annotations: &[(&str, Value)],
        replica: Option<Value>,
    ) -> ActionResult<()> {
        let mut patch = json!({ "metadata": markers::patch_metadata(context, &state.0, &[])? });
        for (key, value) in annotations {
            patch["metadata"]["annotations"][*key] = value.clone();
        }
        if let Some(replica) = replica {
            patch["spec"] = json!({ "replica": replica });
        }
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        self.api.patch_object(context, &clusters(), &self.object_ref, &Patch::Merge(patch), deadline).await.map(drop)
    }

    /// Checks whether Argo CD, Flux or an owner would set a field of `spec` back.
    pub(super) async fn check_revert(
        &self,
        context: &ActionContext,
        state: &ClusterObject,
        field: &str,
    ) -> Option<Finding> {
        check_revert(&self.api, &state.0, &[field], call_deadline(context, READ_TIMEOUT)).await
    }
}

/// Returns the annotations of a patch that lifts failoverd's fence, if the Cluster has it.
pub(super) fn without_own_fence(state: &ClusterObject) -> Vec<(&'static str, Value)> {
    let fence = state.has_own_fence().then_some(FENCED_INSTANCES);
    fence.into_iter().chain([OWN_FENCE]).map(|key| (key, Value::Null)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(replica: &Value, status: &Value) -> ClusterObject {
        let data = json!({ "spec": { "replica": replica }, "status": status });
        ClusterObject(DynamicObject::new("east", &clusters()).within("db").data(data))
    }

    #[test]
    fn enabled_decides_the_role_before_primary() {
        for (replica, is_replica, is_distributed) in [
            (json!({ "primary": "east" }), false, true),
            (json!({ "primary": "west" }), true, true),
            (json!({ "primary": "west", "self": "west" }), false, true),
            (json!({ "primary": "west", "enabled": false }), false, false),
            (json!({ "enabled": true }), true, false),
            (Value::Null, false, false),
        ] {
            let state = cluster(&replica, &Value::Null);
            assert_eq!(
                (state.is_replica(), state.check_distributed().is_ok()),
                (is_replica, is_distributed),
                "{replica}"
            );
        }
    }

    #[test]
    fn token_counts_only_if_it_is_new_and_the_demotion_has_ended() {
        let replica = json!({ "primary": "west" });
        let stale = cluster(&replica, &json!({ "demotionToken": "old" })).demotion_token_hash();
        for (token, in_progress, counts) in
            [("old", false, false), ("new", true, false), ("", false, false), ("new", false, true)]
        {
            let status = json!({ "demotionToken": token, "switchReplicaClusterStatus": { "inProgress": in_progress } });
            let mut state = cluster(&replica, &status);
            state.0.metadata.annotations = Some([(STALE_TOKEN.to_owned(), stale.clone())].into());
            assert_eq!(state.demotion_token().is_some(), counts, "{status}");
        }
    }

    #[test]
    fn failed_job_of_one_instance_does_not_prevent_a_promotion() {
        for (reason, ready, can_promote) in [
            ("Instance creation failed for the following jobs: east-2-join", 1, true),
            ("Instance creation failed for the following jobs: east-1-pgbasebackup", 0, false),
            ("Promotion token content is not correct for current instance", 1, false),
        ] {
            let phase = "Cluster is unrecoverable and needs manual intervention";
            let status = json!({ "phase": phase, "phaseReason": reason, "readyInstances": ready });
            let state = cluster(&json!({ "primary": "west" }), &status);
            assert_eq!(state.check_can_promote(false).is_ok(), can_promote, "{reason}");
        }
    }

    #[test]
    fn delayed_replica_is_promoted_only_without_a_token() {
        let state = cluster(&json!({ "primary": "west", "minApplyDelay": "1h" }), &Value::Null);
        assert!(state.check_can_promote(false).is_ok() && state.check_can_promote(true).is_err());
    }
}
