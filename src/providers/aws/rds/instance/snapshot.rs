//! `rds.snapshot`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_rds::types::DbSnapshot;
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsSnapshot;
use crate::aws::rds::api::{fetch_instance, paced_client};
use crate::aws::rds::backups::{MAX_SNAPSHOT_PAGES, instance_data_time};
use crate::aws::rds::status::parent_cluster;
use crate::aws::rds::tags::{STEP_TAG, creation_tags, new_tag, sanitize_tag};
use crate::sdk::action::phases::{call_deadline, single_output};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::WriteFailure;
use crate::sdk::retention::{Backups, KEPT, backup_not_taken, keep_backup};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

const FAILED: &str = "failed";

/// Takes a snapshot.
pub(crate) struct Snapshot {
    pub(crate) params: RdsSnapshot,
    pub(crate) clients: Arc<Clients>,
}

struct Listing {
    /// The identifier and the status of this step's newest snapshot, if it has one.
    own: Option<(String, String)>,
    /// The identifier for a new one. A failed snapshot keeps its own, so each retry needs another.
    next_name: String,
    backups: Backups,
}

impl Snapshot {
    /// Returns the identifier: letters, digits and single hyphens, which RDS stores in lower case.
    /// <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_CreateDBSnapshot.html>
    fn name(&self, context: &ActionContext) -> String {
        let run = context.run.as_ref().map_or("dry-run", |run| run.as_str());
        let name = format!("{}{run}-{}", self.params.prefix(), context.step).to_lowercase();
        name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
    }

    async fn fetch_snapshots(&self, context: &ActionContext) -> Result<Vec<DbSnapshot>, Failure> {
        let (mut snapshots, mut marker, deadline) = (Vec::new(), None, call_deadline(context, PHASE_TIMEOUT));
        for _ in 0..MAX_SNAPSHOT_PAGES {
            let request = paced_client(&self.clients, &self.params.region, deadline).await?.describe_db_snapshots();
            let request =
                request.db_instance_identifier(&self.params.instance).snapshot_type("manual").set_marker(marker);
            let response = aws::read("rds DescribeDBSnapshots", deadline, request.send()).await?;
            snapshots.extend(response.db_snapshots.unwrap_or_default());
            marker = response.marker.filter(|marker| !marker.is_empty());
            if marker.is_none() {
                return Ok(snapshots);
            }
        }
        Err(Failure::refused(format!("{} has too many snapshots to list: delete some", self.params.instance)))
    }

    async fn list(&self, context: &ActionContext) -> Result<Listing, Failure> {
        let (snapshots, name) = (self.fetch_snapshots(context).await?, self.name(context));
        let (mut own, mut next_name) = (None, name.clone());
        for retry in 1.. {
            let found = snapshots.iter().find(|snapshot| snapshot.db_snapshot_identifier() == Some(&next_name));
            let Some(status) = found.map(|snapshot| snapshot.status().unwrap_or("unknown")) else { break };
            own = Some((next_name.clone(), status.to_owned()));
            if status != FAILED {
                break;
            }
            next_name = format!("{name}-retry-{retry}");
        }
        let (prefix, step) =
            (self.params.prefix().to_lowercase(), new_tag(STEP_TAG, sanitize_tag(context.step.as_str())));
        let backups = snapshots
            .iter()
            .filter(|snapshot| snapshot.status() == Some("available") && snapshot.tag_list().contains(&step))
            .filter_map(|snapshot| instance_data_time(snapshot).zip(snapshot.db_snapshot_identifier.clone()))
            .filter(|(_, name)| name.starts_with(&prefix));
        Ok(Listing { own, next_name, backups: backups.collect() })
    }

    /// Deletes what has expired beside the newest complete snapshot, which also makes room in the quota.
    async fn delete_expired(&self, context: &ActionContext, backups: &Backups) -> ActionResult<usize> {
        let expired = backups.expired(self.params.keep, &self.clients.verified_backups());
        for name in &expired {
            let deadline = call_deadline(context, PHASE_TIMEOUT);
            let client = paced_client(&self.clients, &self.params.region, deadline).await?;
            let request = client.delete_db_snapshot().db_snapshot_identifier(*name);
            let permit = context.acquire_permit()?;
            aws::write(permit, "rds DeleteDBSnapshot", deadline, request.send()).await?;
        }
        Ok(expired.len())
    }
}

impl TryAction for Snapshot {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let Listing { own, backups, .. } = self.list(context).await?;
        if let Some((name, status)) = own {
            let evidence = format!("{name} is {status}");
            return Ok(match status.as_str() {
                "available" => Observed::Done { evidence },
                FAILED => Observed::Unsuccessful { reason: format!("the snapshot {name} has failed"), in_doubt: false },
                _ => Observed::InProgress { evidence },
            });
        }
        let RdsSnapshot { region, instance, .. } = &self.params;
        match parent_cluster(
            &fetch_instance(&self.clients, region, instance, call_deadline(context, PHASE_TIMEOUT)).await?,
        ) {
            Some(cluster) => {
                Err(ActionError::refused(format!("{instance} is part of {cluster}, and has no snapshots of its own")))
            }
            None => Ok(backup_not_taken(backups.describe())),
        }
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let Listing { next_name: name, backups, .. } = self.list(context).await?;
        // A snapshot that cannot be deleted is no reason to go without a new one.
        let deleted = match self.delete_expired(context, &backups).await {
            Ok(count) => format!("{count} expired snapshots were deleted"),
            Err(error) => format!("expired snapshots are left: {}", error.into_failure()?),
        };
        let (instance, deadline) = (&self.params.instance, call_deadline(context, PHASE_TIMEOUT));
        let request = paced_client(&self.clients, &self.params.region, deadline).await?.create_db_snapshot();
        let request = request.db_instance_identifier(instance).db_snapshot_identifier(&name);
        let request = request.set_tags(Some(creation_tags(context, instance, &BTreeMap::new())));
        let permit = context.acquire_permit()?;
        match aws::write(permit, "rds CreateDBSnapshot", deadline, request.send()).await {
            // The list may not show yet what an earlier attempt has created.
            Err(WriteFailure(failure)) if failure.code.as_deref() == Some("DBSnapshotAlreadyExists") => {}
            result => drop(result?),
        }
        Ok(Applied::Accepted { evidence: format!("RDS is taking {name}; {deleted}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let Listing { own, next_name, backups } = self.list(context).await?;
        let Some((name, status)) = own else {
            return Ok(context.not_under_way(format!("{next_name} is not listed"), LATE_START));
        };
        Ok(match status.as_str() {
            "available" => {
                let mut outputs = single_output("snapshot", &name);
                outputs.insert(KEPT.name.into(), backups.describe());
                Verified::Yes { evidence: format!("{name} is available; {}", backups.describe()), outputs }
            }
            FAILED => Verified::Failed { reason: format!("the snapshot {name} has failed") },
            status => Verified::NotYet { evidence: format!("{name} is {status}") },
        })
    }

    async fn try_compensate(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(keep_backup())
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}
