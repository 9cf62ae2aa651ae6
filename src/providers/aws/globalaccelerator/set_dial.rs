//! `globalaccelerator.set_dial`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_globalaccelerator::Client;
use aws_sdk_globalaccelerator::types::{AcceleratorStatus, EndpointGroup};
use serde_json::{Value, json};

use super::GlobalacceleratorSetDial;
use super::settings::API_REGION;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::probe::traffic::{ReadTraffic, Traffic};
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The dial of a group for which none was ever set.
const DEFAULT_DIAL: f32 = 100.0;

/// Sets only the traffic dial of an endpoint group. Fields that an update omits are unchanged.
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/API_UpdateEndpointGroup.html>
pub(crate) struct SetDial {
    params: GlobalacceleratorSetDial,
    accelerator: String,
    clients: Arc<Clients>,
}

impl SetDial {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if `endpoint_group` is not the ARN of an endpoint group.
    pub(crate) fn new(params: GlobalacceleratorSetDial, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let accelerator = params
            .accelerator()
            .ok_or(ParameterError::Constraint("`endpoint_group` is not the ARN of an endpoint group"))?;
        Ok(Self { accelerator: accelerator.to_owned(), params, clients })
    }

    async fn client(&self, deadline: Instant) -> Result<Client, Failure> {
        Ok(self.clients.paced("globalaccelerator", API_REGION, deadline).await?.api(Client::new))
    }

    async fn fetch_dial(&self, deadline: Instant) -> Result<f32, Failure> {
        Ok(self.fetch_group(deadline).await?.traffic_dial_percentage().unwrap_or(DEFAULT_DIAL))
    }

    async fn fetch_group(&self, deadline: Instant) -> Result<EndpointGroup, Failure> {
        let (client, arn) =
            (self.clients.aws(API_REGION, deadline).await?.api(Client::new), &self.params.endpoint_group);
        let request = client.describe_endpoint_group().endpoint_group_arn(arn);
        let operation = "globalaccelerator DescribeEndpointGroup";
        let response = aws::read_shared(&self.clients, api(), operation, arn, deadline, || request.send()).await?;
        response.endpoint_group().cloned().ok_or_else(|| Failure::unknown("the answer names no endpoint group"))
    }

    /// True if the accelerator has deployed the last change to all of its locations.
    async fn is_deployed(&self, deadline: Instant) -> Result<bool, Failure> {
        let (client, arn) = (self.clients.aws(API_REGION, deadline).await?.api(Client::new), &self.accelerator);
        let request = client.describe_accelerator().accelerator_arn(arn);
        let operation = "globalaccelerator DescribeAccelerator";
        let response = aws::read_shared(&self.clients, api(), operation, arn, deadline, || request.send()).await?;
        Ok(response.accelerator().and_then(|accelerator| accelerator.status()) == Some(&AcceleratorStatus::Deployed))
    }

    fn is_desired(&self, dial: f32) -> bool {
        approx_eq(dial, f32::from(self.params.percent))
    }

    async fn set(&self, context: &ActionContext, dial: f32, deadline: Instant) -> ActionResult<Applied> {
        let client = self.client(deadline).await?;
        let request = client
            .update_endpoint_group()
            .endpoint_group_arn(&self.params.endpoint_group)
            .traffic_dial_percentage(dial);
        let permit = context.acquire_permit()?;
        aws::write(permit, "globalaccelerator UpdateEndpointGroup", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("Global Accelerator accepted a dial of {dial} %") })
    }
}

/// Compares with a tolerance, because the API reports a dial with limited precision.
fn approx_eq(a: f32, b: f32) -> bool {
    (a - b).abs() < 0.01
}

impl ReadTraffic for SetDial {
    const SHARES_READS: bool = true;

    async fn read_traffic(&self, deadline: Instant) -> Result<Traffic, Failure> {
        let is_open = self.fetch_dial(deadline).await? > 0.0;
        // A step that closes the dial sends the traffic elsewhere.
        let is_routed = if self.params.percent == 0 { !is_open } else { is_open };
        Ok(Traffic { is_routed, epoch: None, targets: Vec::new(), ttl: None })
    }
}

impl TryAction for SetDial {
    /// A group without an endpoint of some weight takes no traffic, whatever its dial says: AWS passes it to another one.
    /// <https://docs.aws.amazon.com/global-accelerator/latest/dg/about-endpoints-endpoint-weights.unhealthy-endpoints.html>
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings = vec![Finding::from_observed(&ready.subject, Action::observe(self, &ready.context).await)];
        if self.params.percent > 0
            && let Ok(group) = self.fetch_group(call_deadline(&ready.context, PHASE_TIMEOUT)).await
            && group.endpoint_descriptions().iter().all(|endpoint| endpoint.weight() == Some(0))
        {
            let problem = "the endpoint group has no endpoint with a weight, so its clients would go to another region";
            findings.push(Finding::not_ready(&ready.subject, Aspect::Matches, problem));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let dial = self.fetch_dial(deadline).await?;
        let evidence = format!("the dial is at {dial} %");
        if !self.is_desired(dial) {
            return Ok(Observed::NotDone { evidence, before: json!({ "percent": dial }) });
        }
        Ok(if self.is_deployed(deadline).await? {
            Observed::Done { evidence }
        } else {
            Observed::InProgress { evidence: format!("{evidence}, and being deployed") }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        self.set(context, f32::from(self.params.percent), call_deadline(context, PHASE_TIMEOUT)).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let dial = self.fetch_dial(deadline).await?;
        let evidence = format!("the dial is at {dial} %");
        if !self.is_desired(dial) {
            return Ok(context.not_under_way(evidence, STALE_READ));
        }
        Ok(if self.is_deployed(deadline).await? {
            Verified::yes(evidence)
        } else {
            Verified::NotYet { evidence: format!("{evidence}, and being deployed") }
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let Ok(before) = serde_json::from_value::<f32>(before["percent"].clone()) else {
            return Err(Failure::refused("it is not known where the dial was before").into());
        };
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let dial = self.fetch_dial(deadline).await?;
        if approx_eq(dial, before) {
            return Ok(Applied::Accepted { evidence: format!("the dial is at {dial} %, as before") });
        }
        if !self.is_desired(dial) {
            let reason = format!("somebody else has set the dial to {dial} %; it is left alone");
            return Err(Failure::refused(reason).into());
        }
        self.set(context, before, deadline).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

fn api() -> LimitedApi {
    LimitedApi::aws("globalaccelerator", API_REGION)
}
