//! `iam.deactivate_access_key`.

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_iam::Client;
use aws_sdk_iam::types::StatusType;
use serde_json::Value;

use super::IamDeactivateAccessKey;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Maximum number of pages of access keys that are read. A user has at most two keys.
const MAX_PAGES: usize = 10;

/// Deactivates an access key. <https://docs.aws.amazon.com/IAM/latest/APIReference/API_UpdateAccessKey.html>
pub(super) struct DeactivateAccessKey {
    params: IamDeactivateAccessKey,
    clients: Arc<Clients>,
}

impl DeactivateAccessKey {
    /// Creates the action.
    pub(super) fn new(params: IamDeactivateAccessKey, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.clients.paced("iam", self.params.api_region(), deadline).await?.api(Client::new))
    }

    async fn fetch_status(&self, deadline: Instant) -> Result<StatusType, Failure> {
        let IamDeactivateAccessKey { user, access_key_id, .. } = &self.params;
        let mut marker = None;
        for _ in 0..MAX_PAGES {
            let client = self.client(deadline).await?;
            let request = client.list_access_keys().user_name(user).set_marker(marker);
            let response = aws::read("iam ListAccessKeys", deadline, request.send()).await?;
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

impl TryAction for DeactivateAccessKey {
    async fn warm(&self) {
        aws::warm(&self.clients, self.params.api_region(), aws_sdk_iam::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.fetch_status(call_deadline(context, PHASE_TIMEOUT)).await? {
            StatusType::Inactive => Observed::Done { evidence: format!("{} is inactive", self.describe_key()) },
            status => Observed::NotDone {
                evidence: format!("{} is {}", self.describe_key(), status.as_str()),
                before: Value::Null,
            },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let client = self.client(deadline).await?;
        let request = client
            .update_access_key()
            .user_name(&self.params.user)
            .access_key_id(&self.params.access_key_id)
            .status(StatusType::Inactive);
        let permit = context.acquire_permit()?;
        aws::write(permit, "iam UpdateAccessKey", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("IAM accepted the deactivation of {}", self.describe_key()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.fetch_status(call_deadline(context, PHASE_TIMEOUT)).await? {
            StatusType::Inactive => Verified::yes(format!("{} is inactive", self.describe_key())),
            status => context.not_under_way(format!("{} is {}", self.describe_key(), status.as_str()), STALE_READ),
        })
    }
}
