//! Checks the KMS key that a new instance would be encrypted with.

use std::time::Instant;

use crate::aws::client::read_request::ReadRequest;
use crate::sdk::clients::{Clients, FailureKind};
use crate::sdk::readiness::CUSTOMER_KEY;
use model::{Aspect, Finding};

/// Checks that a key is enabled, and marks one that the customer manages, for which the caller needs permissions.
/// <https://docs.aws.amazon.com/kms/latest/APIReference/API_DescribeKey.html>
pub(crate) async fn check_key(clients: &Clients, region: &str, key: &str, deadline: Instant) -> Finding {
    let subject = format!("KMS key {key}");
    let reply = match ReadRequest::describe_key(key).fetch(clients, region, deadline).await {
        Ok(reply) => reply.value,
        Err(failure) if failure.kind == FailureKind::Missing => {
            return Finding::not_ready(subject, Aspect::Permitted, failure.reason);
        }
        Err(failure) if failure.kind == FailureKind::Denied => {
            let reason = format!("{failure}; `failoverd iam` prints a policy that allows it");
            return Finding::unknown(subject, Aspect::Permitted, reason);
        }
        Err(failure) => return Finding::unknown(subject, Aspect::Permitted, failure.reason),
    };
    let metadata = &reply["KeyMetadata"];
    if let Some(state) = metadata["KeyState"].as_str().filter(|state| *state != "Enabled") {
        let problem = format!("it is {state}, so no replica can be created with it: enable it");
        return Finding::not_ready(subject, Aspect::Permitted, problem);
    }
    let finding = Finding::ready(subject, Aspect::Permitted);
    match metadata["KeyManager"].as_str() {
        Some("AWS") => finding.with_measurement("managed by", "AWS"),
        _ => finding.with(CUSTOMER_KEY, metadata["Arn"].as_str().unwrap_or(key)),
    }
}
