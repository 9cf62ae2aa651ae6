//! Answers the questions about a failover from a Cluster's spec, and from dry runs of the patches that change its role.
//! <https://cloudnative-pg.io/documentation/current/replication/#synchronous-replication>

use std::time::Instant;

use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::resource::{ALL_INSTANCES, ClusterObject, FENCED_INSTANCES, Handle, clusters};
use crate::kubernetes::api::object::{integer_at, value_at};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question};

/// The Cluster that a step changes.
pub(super) struct Check<'a> {
    pub(super) handle: &'a Handle,
    pub(super) state: &'a ClusterObject,
    /// The Cluster that it would follow after a failover.
    pub(super) successor: Option<&'a ClusterObject>,
    pub(super) deadline: Instant,
}

impl Check<'_> {
    /// Returns the reason for which the API server, with the operator's webhook, would refuse a patch.
    async fn refusal(&self, patch: Value) -> Result<Option<String>, Failure> {
        let (Handle { api, object_ref }, patch) = (self.handle, Patch::Merge(patch));
        match api.dry_run_patch(&clusters(), object_ref, &PatchParams::default(), &patch, self.deadline).await {
            Ok(_) => Ok(None),
            Err(failure) if matches!(failure.kind, FailureKind::Refused | FailureKind::Denied) => {
                Ok(Some(failure.reason))
            }
            Err(failure) => Err(failure),
        }
    }

    async fn promotion_problem(&self) -> Result<Option<String>, Failure> {
        if self.state.annotation("cnpg.io/reconciliationLoop") == Some("disabled") {
            return Ok(Some("the operator ignores it; remove the annotation cnpg.io/reconciliationLoop".into()));
        }
        let name = self.state.name();
        let refusal =
            self.refusal(json!({ "spec": { "replica": { "primary": name, "promotionToken": null } } })).await?;
        Ok(refusal.map(|reason| match self.state.external_cluster(name) {
            None => format!("its promotion would be refused; add {name} to its own `externalClusters`: {reason}"),
            Some(_) => format!("its promotion would be refused: {reason}"),
        }))
    }

    fn commit_problem(&self) -> Option<String> {
        let synchronous = value_at(&self.state.0, "/spec/postgresql/synchronous");
        let required = synchronous["number"].as_i64()?;
        if synchronous["dataDurability"] == "preferred" {
            return None;
        }
        let own = integer_at(&self.state.0, "/spec/instances").saturating_sub(1);
        let eligible = own.min(synchronous["maxStandbyNamesFromCluster"].as_i64().unwrap_or(own));
        (eligible < required).then(|| {
            format!(
                "its commits would wait for {required} synchronous standbys, and it has {eligible} of its own; add \
                 instances, or set `dataDurability: preferred`"
            )
        })
    }

    async fn follow_problem(&self, successor: &ClusterObject) -> Result<Option<String>, Failure> {
        if let Err(failure) = self.state.check_can_follow(successor) {
            return Ok(Some(failure.reason));
        }
        let replica = json!({ "primary": successor.name(), "source": successor.name(), "promotionToken": null });
        self.refusal(json!({ "spec": { "replica": replica } })).await
    }
}

impl DatabaseCheck for Check<'_> {
    async fn answer(&mut self, question: Question) -> Result<Answer, Failure> {
        Ok(Answer::unless(match (question, self.successor) {
            (Question::Promotable, _) => self.promotion_problem().await?,
            (Question::CommitsAlone, _) => self.commit_problem(),
            (Question::ServesOldPrimary, Some(successor)) => self.follow_problem(successor).await?,
            (Question::FenceHolds, _) => {
                self.refusal(json!({ "metadata": { "annotations": { FENCED_INSTANCES: ALL_INSTANCES } } })).await?
            }
            // Physical replication has no filters, and the role and the fence are stored in the Cluster.
            (Question::ServesOldPrimary, None) | (Question::Complete | Question::RestartKeepsRole, _) => {
                return Ok(Answer::NotApplicable);
            }
        }))
    }
}
