//! `iam.deactivate_access_key`.

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_iam::types::StatusType;
use serde_json::Value;

use super::IamDeactivateAccessKey;
use crate::aws::client as aws;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// Maximum number of pages of access keys that are read. A user has at most two keys.
const MAX_PAGES: usize = 10;

/// Deactivates an access key. <https://docs.aws.amazon.com/IAM/latest/APIReference/API_UpdateAccessKey.html>
pub struct DeactivateAccessKey {
    params: IamDeactivateAccessKey,
    clients: Arc<Clients>,
}

impl DeactivateAccessKey {
    /// Creates the action.
    pub fn new(params: IamDeactivateAccessKey, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn client(&self, deadline: Instant) -> Result<Arc<aws::Region>, Failure> {
        self.clients.paced_aws(self.params.api_region(), deadline).await
    }

    async fn fetch_status(&self, deadline: Instant) -> Result<StatusType, Failure> {
        let IamDeactivateAccessKey { user, access_key_id, .. } = &self.params;
        let mut marker = None;
        for _ in 0..MAX_PAGES {
            let client = self.client(deadline).await?;
            let request = client.api(aws_sdk_iam::Client::new).list_access_keys().user_name(user).set_marker(marker);
            let response = aws::call("iam ListAccessKeys", deadline, request.send()).await?;
            let keys = response.access_key_metadata();
            if let Some(key) = keys.iter().find(|key| key.access_key_id() == Some(access_key_id)) {
                return key
                    .status()
                    .cloned()
                    .ok_or_else(|| Failure::unknown("iam ListAccessKeys: a key without a status"));
            }
            marker = response.marker().map(str::to_owned);
            if !response.is_truncated() || marker.is_none() {
                break;
            }
        }
        Err(Failure::refused(format!("the IAM user {user} has no access key {access_key_id}")))
    }

    fn describe_key(&self) -> String {
        format!("the access key {} of {}", self.params.access_key_id, self.params.user)
    }
}

impl Action for DeactivateAccessKey {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(self.params.api_region(), Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_iam::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.fetch_status(call_deadline(context, READ_TIMEOUT)).await {
            Ok(StatusType::Inactive) => Observed::Done { evidence: format!("{} is inactive", self.describe_key()) },
            Ok(status) => Observed::NotDone {
                evidence: format!("{} is {}", self.describe_key(), status.as_str()),
                before: Value::Null,
            },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let client = match self.client(deadline).await {
            Ok(client) => client,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = client
            .api(aws_sdk_iam::Client::new)
            .update_access_key()
            .user_name(&self.params.user)
            .access_key_id(&self.params.access_key_id)
            .status(StatusType::Inactive);
        context.permit()?;
        Ok(match aws::call("iam UpdateAccessKey", deadline, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("IAM took it: {} is to be inactive", self.describe_key()) },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_status(call_deadline(context, READ_TIMEOUT)).await {
            Ok(StatusType::Inactive) => Verified::yes(format!("{} is inactive", self.describe_key())),
            Ok(status) => Verified::NotYet { evidence: format!("{} is {}", self.describe_key(), status.as_str()) },
            Err(failure) => failure.into_verified(),
        }
    }
}
