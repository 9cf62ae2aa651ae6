//! `globalaccelerator.set_dial`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_globalaccelerator::Client;
use aws_sdk_globalaccelerator::types::AcceleratorStatus;
use serde_json::{Value, json};

use super::GlobalacceleratorSetDial;
use super::settings::API_REGION;
use crate::aws::client as aws;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// The dial of a group for which none was ever set.
const DEFAULT_DIAL: f32 = 100.0;

/// Sets only the traffic dial of an endpoint group. Fields that an update omits are unchanged.
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/API_UpdateEndpointGroup.html>
pub struct SetDial {
    params: GlobalacceleratorSetDial,
    accelerator: String,
    clients: Arc<Clients>,
}

impl SetDial {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if `endpoint_group` is not the ARN of an endpoint group.
    pub fn new(params: GlobalacceleratorSetDial, clients: Arc<Clients>) -> Result<Self, String> {
        let accelerator = params.accelerator().ok_or("`endpoint_group` is not the ARN of an endpoint group")?;
        Ok(Self { accelerator: accelerator.to_owned(), params, clients })
    }

    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.clients.paced_aws(API_REGION, deadline).await?.api(Client::new))
    }

    async fn fetch_dial(&self, deadline: Instant) -> Result<f32, Failure> {
        let request =
            self.client(deadline).await?.describe_endpoint_group().endpoint_group_arn(&self.params.endpoint_group);
        let response = aws::call("globalaccelerator DescribeEndpointGroup", deadline, request.send()).await?;
        let group = response.endpoint_group().ok_or_else(|| Failure::unknown("the answer names no endpoint group"))?;
        Ok(group.traffic_dial_percentage().unwrap_or(DEFAULT_DIAL))
    }

    /// True if the accelerator has deployed the last change to all of its locations.
    async fn is_deployed(&self, deadline: Instant) -> Result<bool, Failure> {
        let request = self.client(deadline).await?.describe_accelerator().accelerator_arn(&self.accelerator);
        let response = aws::call("globalaccelerator DescribeAccelerator", deadline, request.send()).await?;
        Ok(response.accelerator().and_then(|accelerator| accelerator.status()) == Some(&AcceleratorStatus::Deployed))
    }

    fn is_desired(&self, dial: f32) -> bool {
        approx_eq(dial, f32::from(self.params.percent))
    }

    async fn set(&self, context: &ActionContext, dial: f32, deadline: Instant) -> Result<Applied, Denied> {
        let client = match self.client(deadline).await {
            Ok(client) => client,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = client
            .update_endpoint_group()
            .endpoint_group_arn(&self.params.endpoint_group)
            .traffic_dial_percentage(dial);
        context.permit()?;
        Ok(match aws::call("globalaccelerator UpdateEndpointGroup", deadline, request.send()).await {
            Ok(_) => Applied::Accepted { evidence: format!("Global Accelerator took a dial of {dial} %") },
            Err(failure) => failure.into_applied(),
        })
    }
}

/// Compares with a tolerance, because the API reports a dial with limited precision.
fn approx_eq(a: f32, b: f32) -> bool {
    (a - b).abs() < 0.01
}

impl Action for SetDial {
    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let dial = match self.fetch_dial(deadline).await {
            Ok(dial) => dial,
            Err(failure) => return failure.into_observed(),
        };
        let evidence = format!("the dial is at {dial} %");
        if !self.is_desired(dial) {
            return Observed::NotDone { evidence, before: json!({ "percent": dial }) };
        }
        match self.is_deployed(deadline).await {
            Ok(true) => Observed::Done { evidence },
            Ok(false) => Observed::InProgress { evidence: format!("{evidence}, and being deployed") },
            Err(failure) => failure.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        self.set(context, f32::from(self.params.percent), call_deadline(context, WRITE_TIMEOUT)).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let dial = match self.fetch_dial(deadline).await {
            Ok(dial) => dial,
            Err(failure) => return failure.into_verified(),
        };
        let evidence = format!("the dial is at {dial} %");
        if !self.is_desired(dial) {
            return Verified::NotYet { evidence };
        }
        match self.is_deployed(deadline).await {
            Ok(true) => Verified::yes(evidence),
            Ok(false) => Verified::NotYet { evidence: format!("{evidence}, and being deployed") },
            Err(failure) => failure.into_verified(),
        }
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Ok(before) = serde_json::from_value::<f32>(before["percent"].clone()) else {
            return Ok(Failure::refused("it is not known where the dial was before").into_not_sent());
        };
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        match self.fetch_dial(deadline).await {
            Ok(dial) if approx_eq(dial, before) => {
                Ok(Applied::Accepted { evidence: format!("the dial is at {dial} %, as before") })
            }
            Ok(dial) if !self.is_desired(dial) => {
                let reason = format!("somebody else has set the dial to {dial} %; it is left alone");
                Ok(Failure::refused(reason).into_not_sent())
            }
            Ok(_) => self.set(context, before, deadline).await,
            Err(failure) => Ok(failure.into_not_sent()),
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
