//! Checks the permissions on the KMS keys that a step has found on its resources. The configuration does not name them.

use std::time::Instant;

use serde_json::json;

use kernel::model::{ActionSpec, Finding, Readiness};
use providers::aws::iam::simulate;
use providers::sdk::clients::Clients;
use providers::sdk::config::values::arn::Arn;
use providers::sdk::readiness::{ACCEPT_AS, CUSTOMER_KEY};
use providers::{AwsPermission, Requirements};

/// Simulates the step's key permissions on each customer-managed key that its `findings` name.
pub(super) async fn check_permissions(
    spec: &ActionSpec,
    needs: &Requirements,
    findings: &[Finding],
    clients: &Clients,
    deadline: Instant,
) -> Vec<Finding> {
    let mut results = Vec::new();
    for finding in findings {
        let Some(name) = finding.seen.get(CUSTOMER_KEY) else { continue };
        let Some(key) = Arn::parse(name) else { continue };
        let mut permissions = Vec::new();
        for need in &needs.keys {
            let via = format!("{}.{}.amazonaws.com", need.via, key.region());
            permissions.extend(need.actions.iter().map(|action| AwsPermission {
                action: (*action).to_owned(),
                on: Some(vec![key.clone()]),
                condition: Some(json!({ "StringEquals": { "kms:ViaService": via } })),
                dispensable: false,
            }));
        }
        for mut result in simulate::check_permissions(spec, permissions, clients, deadline).await {
            if let Readiness::NotReady { reason } = &mut result.verdict {
                reason.push_str(": attach the policy of `failoverd iam --kms-key` with this key");
                // The simulator does not see the key's own policy, which may allow it.
                result = result.with(ACCEPT_AS, name);
            }
            results.push(result);
        }
    }
    results
}
