//! Probes the status that DynamoDB reports for a table.

use std::time::Instant;

use super::DynamodbProbe;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::probe_client::AwsProbeClient;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, observation_of};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, HumanDuration, ProbeObservation};

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::Unhealthy, "the status means that the table or replica cannot be used"),
    degraded(CauseKind::Unhealthy, "it is being changed"),
    unknown(CauseKind::Protocol, "the status is not documented by DynamoDB"),
    down(CauseKind::NotFound, "the table or replica does not exist"),
];

impl ProbeParameters for DynamodbProbe {
    const ABOUT: &'static str = "Checks the status of a DynamoDB table, or of a replica of a global table.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Dynamodb::new(self, context)))
    }
}

pub(super) struct Dynamodb {
    account: AwsProbeClient,
    config: DynamodbProbe,
}

impl Dynamodb {
    pub(super) fn new(config: &DynamodbProbe, context: &ProbeContext) -> Self {
        Self { account: AwsProbeClient::for_service(context, &config.region, "dynamodb"), config: config.clone() }
    }

    async fn check(&self) -> Result<Option<Cause>, ProbeError> {
        let DynamodbProbe { region, table, replica } = &self.config;
        let response = self.account.read_signed(ReadRequest::describe_table(table)).await?;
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

impl Prober for Dynamodb {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        observation_of(self.check().await, started.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn undocumented_status_is_not_down() {
        assert_matches!(evaluate_status("t", "UPDATING"), Ok(Some(_)));
        assert!(evaluate_status("t", "REGION_DISABLED").is_err_and(|fault| !fault.ours));
        assert!(evaluate_status("t", "NEW").is_err_and(|fault| fault.ours));
    }
}
