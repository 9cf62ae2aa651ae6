//! The receipt that `rds.rejoin` needs to delete an instance. Days may have passed since its snapshot was taken.

use std::time::Instant;

use aws_sdk_rds::types::DbSnapshot;

use super::retired::Replaced;
use crate::aws;
use crate::aws::rds::api::paced_client;
use crate::aws::rds::tags::{SAVED_TAG, tag_value};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::rejoin::receipt::{Proof, Receipt};
use crate::sdk::rejoin::steps::{Comparison, OldData, preserve};
use crate::sdk::traits::{ActionError, ActionResult};

/// The value of the tag [`SAVED_TAG`] if no snapshot was taken.
pub(super) const DISCARDED: &str = "discarded";

/// Converts RDS's `AllocatedStorage`.
pub(super) fn storage_bytes(gibibytes: Option<i32>) -> Option<u64> {
    Some(u64::try_from(gibibytes?).ok()? << 30)
}

/// An instance whose fence, snapshot and tag are earlier stages of the step.
pub(super) struct Deletion<'a> {
    pub(super) replaced: Replaced<'a>,
    pub(super) deadline: Instant,
}

impl Deletion<'_> {
    fn is_given_up(&self) -> bool {
        self.replaced.params.discard || tag_value(self.replaced.instance, SAVED_TAG) == Some(DISCARDED)
    }

    /// Returns the reason that there would be no receipt.
    pub(super) async fn blocker(mut self) -> Result<Option<String>, Failure> {
        if self.is_given_up() {
            return Ok(None);
        }
        let Some(snapshot) = tag_value(self.replaced.instance, SAVED_TAG) else {
            return Ok(Some("it has no snapshot".to_owned()));
        };
        match self.prove(snapshot).await {
            Err(failure) if failure.kind.before_sending() == FailureKind::Again => Err(failure),
            result => Ok(result.err().map(|failure| format!("its snapshot {snapshot} cannot be used: {failure}"))),
        }
    }

    pub(super) async fn receipt(mut self) -> ActionResult<Receipt> {
        let discard = self.is_given_up();
        preserve(&mut self, discard).await
    }
}

impl OldData for Deletion<'_> {
    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        Ok(Comparison::MayDiffer)
    }

    async fn save(&mut self) -> ActionResult<Option<String>> {
        match tag_value(self.replaced.instance, SAVED_TAG) {
            None | Some(DISCARDED) => Err(ActionError::refused("the instance has no snapshot")),
            Some(snapshot) => Ok(Some(snapshot.to_owned())),
        }
    }

    fn count(&self) -> Option<u64> {
        None
    }

    async fn prove(&mut self, place: &str) -> Result<Proof, Failure> {
        let client = paced_client(self.replaced.clients, &self.replaced.params.region, self.deadline).await?;
        let request = client.describe_db_snapshots().db_snapshot_identifier(place);
        let response = aws::read("rds DescribeDBSnapshots", self.deadline, request.send()).await?;
        match response.db_snapshots().first().and_then(DbSnapshot::status) {
            Some("available") => Ok(Proof::default()),
            status => Err(Failure::refused(format!("it is {}", status.unwrap_or("missing")))),
        }
    }

    async fn record(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        Ok(())
    }
}
