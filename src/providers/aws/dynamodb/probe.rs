//! Probes the status that DynamoDB reports for a table.

use std::time::Instant;

use serde_json::json;

use super::DynamodbProbe;
use crate::aws::client::signed::Request;
use crate::sdk::clients::Api;
use crate::sdk::failure::one_line;
use crate::sdk::prober::aws_client::AwsProbeClient;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeContext, to_observation};
use crate::sdk::traits::Probe;
use kernel::model::{Cause, CauseKind, Observation};

pub(super) struct Dynamodb {
    account: AwsProbeClient,
    config: DynamodbProbe,
}

impl Dynamodb {
    pub(super) fn new(config: &DynamodbProbe, context: &ProbeContext) -> Self {
        Self { account: AwsProbeClient::new(context, &config.region, Api::Aws), config: config.clone() }
    }

    async fn check(&self) -> Result<Option<Cause>, ProbeError> {
        let DynamodbProbe { region, table, replica } = &self.config;
        let request =
            Request::json("dynamodb", "1.0", "DynamoDB_20120810.DescribeTable", &json!({ "TableName": table }));
        let response = self.account.read(request).await?;
        let description = response
            .get("Table")
            .ok_or_else(|| ProbeError::local(CauseKind::ControlPlane, "the answer describes no table"))?;
        let target_region = replica.as_ref().unwrap_or(region);
        let status = match description["Replicas"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|entry| entry["RegionName"] == **target_region)
        {
            _ if target_region == region => &description["TableStatus"],
            Some(replica) => &replica["ReplicaStatus"],
            None => {
                return Err(ProbeError::target(
                    CauseKind::NotFound,
                    format!("{table} has no replica in {target_region}"),
                ));
            }
        };
        evaluate_status(&format!("{table} in {target_region}"), status.as_str().unwrap_or("without a status"))
    }
}

fn evaluate_status(subject: &str, status: &str) -> Result<Option<Cause>, ProbeError> {
    let message = format!("{subject} is {}", one_line(status));
    match status {
        "ACTIVE" => Ok(None),
        "UPDATING" => Ok(Some(Cause::new(CauseKind::Unhealthy, message))),
        "CREATING"
        | "CREATION_FAILED"
        | "DELETING"
        | "REGION_DISABLED"
        | "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
        | "ARCHIVING"
        | "ARCHIVED"
        | "REPLICATION_NOT_AUTHORIZED" => Err(ProbeError::target(CauseKind::Unhealthy, message)),
        _ => Err(ProbeError::local(CauseKind::Protocol, message)),
    }
}

impl Probe for Dynamodb {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        to_observation(self.check().await, started.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undocumented_status_is_not_down() {
        assert!(matches!(evaluate_status("t", "UPDATING"), Ok(Some(_))));
        assert!(evaluate_status("t", "REGION_DISABLED").is_err_and(|fault| !fault.ours));
        assert!(evaluate_status("t", "NEW").is_err_and(|fault| fault.ours));
    }
}
