//! `rds.rejoin_cluster`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::DbClusterSnapshot;
use serde_json::Value;

use super::membership::Membership;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::rds::RdsRejoinCluster;
use crate::aws::rds::api::{fetch_cluster, fetch_global_cluster, paced_client};
use crate::aws::rds::backups::MAX_SNAPSHOT_PAGES;
use crate::aws::rds::reconcile::{Progress, awaits_other_copies, reconcile, wait_for_copies};
use crate::aws::rds::settings::rejoin::FAILOVER_SNAPSHOT;
use crate::aws::rds::status::{cluster_status, is_serving};
use crate::aws::rds::tags::{creation_tags, has_step_tags};
use crate::sdk::action::phases::{call_deadline, single_output};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::values::arn::region_from_arn;
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

pub(crate) struct RejoinCluster {
    pub params: RdsRejoinCluster,
    pub clients: Arc<Clients>,
}

/// The next thing that the step has to do.
enum Next {
    /// Holds the copy, if this step has made one.
    Done(Option<String>),
    Wait(String),
    /// Copies Aurora's snapshot `rds:NAME` to the manual snapshot `NAME`.
    Copy(String),
}

impl RejoinCluster {
    async fn next(&self, context: &ActionContext) -> Result<Next, Failure> {
        let RdsRejoinCluster { region, global_cluster, cluster, source_region } = &self.params;
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let global = fetch_global_cluster(&self.clients, region, global_cluster, deadline).await?;
        let pending = match Membership::of(&global, region, cluster) {
            Membership::Detached => {
                return Err(Failure::refused(format!(
                    "{cluster} in {region} is not a member of {global_cluster}: save it in a snapshot, delete it, and \
                     add a secondary cluster with its name"
                )));
            }
            Membership::Primary => Some(format!("{cluster} is still the primary")),
            Membership::Secondary { primary, .. }
                if primary.and_then(|arn| region_from_arn(arn, "rds", "cluster:")) != Some(source_region.as_str()) =>
            {
                Some(format!("the primary of {global_cluster} is not in {source_region}"))
            }
            Membership::Secondary { is_synchronized, .. } => {
                (!is_synchronized).then(|| format!("{cluster} is not synchronized yet"))
            }
        };
        if let Some(evidence) = pending {
            return Ok(Next::Wait(evidence));
        }
        let db_cluster = fetch_cluster(&self.clients, region, cluster, deadline).await?;
        if !is_serving(cluster_status(&db_cluster)) {
            return Ok(Next::Wait(format!("{cluster} is {}", cluster_status(&db_cluster))));
        }
        next_for_snapshots(context, &self.list_snapshots(deadline).await?)
    }

    async fn list_snapshots(&self, deadline: Instant) -> Result<Vec<DbClusterSnapshot>, Failure> {
        let (mut snapshots, mut marker) = (Vec::new(), None);
        for _ in 0..MAX_SNAPSHOT_PAGES {
            let client = paced_client(&self.clients, &self.params.region, deadline).await?;
            let request =
                client.describe_db_cluster_snapshots().db_cluster_identifier(&self.params.cluster).set_marker(marker);
            let page = aws::read("rds DescribeDBClusterSnapshots", deadline, request.send()).await?;
            snapshots.extend(page.db_cluster_snapshots.unwrap_or_default());
            marker = page.marker.filter(|marker| !marker.is_empty());
            if marker.is_none() {
                break;
            }
        }
        Ok(snapshots)
    }

    async fn advance(&self, context: &ActionContext) -> ActionResult<Progress> {
        let name = match self.next(context).await? {
            Next::Done(copy) => return Ok(Progress::Done(self.evidence(copy.as_deref()))),
            Next::Wait(evidence) => return Ok(Progress::Waiting(evidence)),
            Next::Copy(name) => name,
        };
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let request = paced_client(&self.clients, &self.params.region, deadline)
            .await?
            .copy_db_cluster_snapshot()
            .source_db_cluster_snapshot_identifier(format!("rds:{name}"))
            .target_db_cluster_snapshot_identifier(copy_name(&name))
            .set_tags(Some(creation_tags(context, &self.params.cluster, &Default::default())));
        let permit = context.acquire_permit()?;
        match aws::write(permit, "rds CopyDBClusterSnapshot", deadline, request.send()).await {
            Err(WriteFailure(failure)) if awaits_other_copies(&failure) => return Ok(wait_for_copies(&failure)),
            result => drop(result?),
        }
        Ok(Progress::Changed(format!("RDS is copying the snapshot rds:{name}")))
    }

    fn evidence(&self, copy: Option<&str>) -> String {
        let saved = if copy.is_some() { "is copied" } else { "is not there, or was copied earlier" };
        format!("{} is a synchronized secondary; Aurora's snapshot of an old volume {saved}", self.params.cluster)
    }
}

/// Returns the name of the manual copy of `rds:NAME`, which may have at most 63 letters, digits and single hyphens.
fn copy_name(name: &str) -> String {
    format!("{FAILOVER_SNAPSHOT}{}", crate::sdk::hex::sha256_prefix(name, 6))
}

/// Decides from the cluster's snapshots. Only Aurora's newest one is copied: an older one belongs to an earlier
/// failover, and its copy may have been deleted on purpose.
fn next_for_snapshots(context: &ActionContext, snapshots: &[DbClusterSnapshot]) -> Result<Next, Failure> {
    let id = |snapshot: &DbClusterSnapshot| snapshot.db_cluster_snapshot_identifier.clone().unwrap_or_default();
    let by_aurora = snapshots.iter().filter(|snapshot| id(snapshot).starts_with(&format!("rds:{FAILOVER_SNAPSHOT}")));
    let Some(original) = by_aurora.max_by_key(|snapshot| snapshot.snapshot_create_time().map(|time| time.secs()))
    else {
        return Ok(Next::Done(None));
    };
    let name = id(original).split_off("rds:".len());
    let copy = snapshots.iter().find(|snapshot| id(snapshot) == copy_name(&name));
    let newest = copy.unwrap_or(original);
    match (newest.status().unwrap_or("unknown"), copy) {
        ("available", Some(copy)) => Ok(Next::Done(has_step_tags(copy.tag_list(), context).then(|| id(copy)))),
        ("available", None) => Ok(Next::Copy(name)),
        ("failed", _) => Err(Failure::refused(format!("the snapshot {} of the old volume has failed", id(newest)))),
        (status, _) => Ok(Next::Wait(format!("the snapshot {} is {status}", id(newest)))),
    }
}

impl TryAction for RejoinCluster {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let evidence = match self.next(context).await? {
            Next::Done(copy) => return Ok(Observed::Done { evidence: self.evidence(copy.as_deref()) }),
            Next::Wait(evidence) => evidence,
            Next::Copy(name) => format!("the snapshot rds:{name} is not copied yet"),
        };
        Ok(Observed::NotDone { evidence, before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        reconcile(context, || self.advance(context)).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.next(context).await? {
            Next::Done(copy) => {
                let output =
                    |name| single_output("saved_to", &format!("the cluster snapshot {name} in {}", self.params.region));
                Verified::Yes {
                    evidence: self.evidence(copy.as_deref()),
                    outputs: copy.map(output).unwrap_or_default(),
                }
            }
            Next::Wait(evidence) => Verified::NotYet { evidence },
            Next::Copy(name) => Verified::Lost { reason: format!("the snapshot rds:{name} is not copied yet") },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
