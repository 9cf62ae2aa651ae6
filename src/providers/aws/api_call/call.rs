//! `aws.call`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::AwsCall;
use super::pattern::{unmatched_keys, visit_placeholders};
use super::request::{AwsRequest, apply_edits};
use crate::aws::PHASE_TIMEOUT;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::{Request, SignedRequest};
use crate::sdk::action::phases::{as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

pub(super) struct Call {
    pub params: AwsCall,
    pub clients: Arc<Clients>,
}

impl Call {
    fn encode(&self, spec: &AwsRequest) -> Result<Request, Failure> {
        Ok(Request { host: self.params.host.clone(), ..spec.encode(&self.params.api).map_err(Failure::refused)? })
    }

    async fn prepare(&self, spec: &AwsRequest, deadline: Instant) -> Result<SignedRequest, Failure> {
        let mut request = self.encode(spec)?;
        if !spec.edit.is_empty() {
            let get = Request { method: reqwest::Method::GET, operation: "GET".into(), ..request.clone() };
            let current =
                ReadRequest::from_configured(get)?.fetch(&self.clients, &self.params.region, deadline).await?;
            request.body = apply_edits(current.text.trim(), &spec.edit)?;
            request.headers.push(("content-type", "application/xml".into()));
            request.headers.extend(current.etag.map(|etag| ("if-match", etag)));
        }
        let region = self.clients.paced(&request.service, &self.params.region, deadline).await?;
        request.sign(&self.clients, &region, deadline).await
    }

    async fn observe_state(&self, context: &ActionContext) -> Result<Observed, Failure> {
        let (AwsCall { look, done_when, busy_when, undo, .. }, deadline) =
            (&self.params, call_deadline(context, PHASE_TIMEOUT));
        let request = ReadRequest::from_configured(self.encode(look)?)?;
        let document = match request.fetch(&self.clients, &self.params.region, deadline).await {
            Err(failure) if failure.kind == FailureKind::Missing && self.params.creates => {
                return Ok(Observed::NotDone { evidence: failure.reason, before: json!({}) });
            }
            read => read?.value,
        };
        // Query APIs wrap their response in a result element.
        let response = document.get(format!("{}Result", look.operation())).unwrap_or(&document);
        let (subject, differing) =
            (format!("the answer to {} {}", self.params.api, look.operation()), unmatched_keys(response, done_when));
        if differing.is_empty() {
            return Ok(Observed::Done { evidence: format!("{subject} matches `done_when`") });
        }
        if !busy_when.is_empty() && unmatched_keys(response, busy_when).is_empty() {
            return Ok(Observed::InProgress { evidence: format!("{subject} matches `busy_when`") });
        }
        let mut before = json!({});
        visit_placeholders(&mut json!(undo), &mut |_, pointer| before[pointer] = json!(response.pointer(pointer)));
        Ok(Observed::NotDone {
            evidence: format!("{subject} differs from `done_when` in {}", differing.join(", ")),
            before,
        })
    }

    async fn send(&self, context: &ActionContext, request: &AwsRequest) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let signed = self.prepare(request, deadline).await?;
        let permit = context.acquire_permit()?;
        signed.send(permit, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("{} accepted {}", self.params.api, request.operation()) })
    }

    fn undo_request(&self, before: &Value) -> Result<AwsRequest, Failure> {
        let undo = self.params.undo.as_ref().ok_or_else(|| Failure::refused("this step has no `undo`"))?;
        let (mut undo, mut missing) = (json!(undo), None);
        visit_placeholders(&mut undo, &mut |value, pointer| match &before[pointer] {
            Value::Null => missing = Some(Failure::refused(format!("the previous value at {pointer} is unknown"))),
            previous => *value = previous.clone(),
        });
        missing.map_or_else(|| serde_json::from_value(undo).map_err(|error| Failure::refused(error.to_string())), Err)
    }
}

impl TryAction for Call {
    async fn warm(&self) {
        let _errors_reported_on_use =
            (self.clients.aws(&self.params.region, Instant::now() + PHASE_TIMEOUT).await, self.clients.http(None));
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(self.observe_state(context).await?)
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        self.send(context, &self.params.request).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(as_verified(self.observe_state(context).await?))
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let undo = self.undo_request(before)?;
        match self.observe_state(context).await? {
            Observed::NotDone { before: current, evidence } if current == *before => {
                Ok(Applied::Accepted { evidence: format!("nothing to undo: {evidence}") })
            }
            Observed::NotDone { .. } => Err(Failure::refused("somebody else has changed it; it is left alone").into()),
            _ => self.send(context, &undo).await,
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
