//! What DynamoDB says of a table.

use std::time::Instant;

use serde_json::json;

use super::DynamodbProbe;
use crate::clients::Api;
use crate::clients::aws_signed::Request;
use crate::clients::failure::one_line;
use crate::ports::Probe;
use crate::probing::account::Account;
use crate::probing::classify::Fault;
use crate::probing::{ProbeContext, judged};
use kernel::model::{Cause, CauseKind, Observation};

pub(super) struct Dynamodb {
    account: Account,
    config: DynamodbProbe,
}

impl Dynamodb {
    pub(super) fn new(config: &DynamodbProbe, context: &ProbeContext) -> Self {
        Self { account: Account::new(context, &config.region, Api::Aws), config: config.clone() }
    }

    async fn look(&self) -> Result<Option<Cause>, Fault> {
        let DynamodbProbe { region, table, replica } = &self.config;
        let request =
            Request::json("dynamodb", "1.0", "DynamoDB_20120810.DescribeTable", &json!({ "TableName": table }));
        let answer = self.account.read(request).await?;
        let found =
            answer.get("Table").ok_or_else(|| Fault::ours(CauseKind::ControlPlane, "the answer describes no table"))?;
        let place = replica.as_ref().unwrap_or(region);
        let status = match found["Replicas"].as_array().into_iter().flatten().find(|one| one["RegionName"] == **place) {
            _ if place == region => &found["TableStatus"],
            Some(replica) => &replica["ReplicaStatus"],
            None => return Err(Fault::theirs(CauseKind::NotFound, format!("{table} has no replica in {place}"))),
        };
        judge(&format!("{table} in {place}"), status.as_str().unwrap_or("without a status"))
    }
}

fn judge(what: &str, status: &str) -> Result<Option<Cause>, Fault> {
    let said = format!("{what} is {}", one_line(status));
    match status {
        "ACTIVE" => Ok(None),
        "UPDATING" => Ok(Some(Cause::new(CauseKind::Unhealthy, said))),
        "CREATING"
        | "CREATION_FAILED"
        | "DELETING"
        | "REGION_DISABLED"
        | "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
        | "ARCHIVING"
        | "ARCHIVED"
        | "REPLICATION_NOT_AUTHORIZED" => Err(Fault::theirs(CauseKind::Unhealthy, said)),
        _ => Err(Fault::ours(CauseKind::Protocol, said)),
    }
}

impl Probe for Dynamodb {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        judged(self.look().await, started.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_documented_status_is_down() {
        assert!(matches!(judge("t", "UPDATING"), Ok(Some(_))));
        assert!(judge("t", "REGION_DISABLED").is_err_and(|fault| !fault.ours));
        assert!(judge("t", "NEW").is_err_and(|fault| fault.ours));
    }
}
