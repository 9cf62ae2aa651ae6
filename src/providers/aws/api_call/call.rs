//! `aws.call`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::AwsCall;
use super::pattern::{unmatched_keys, visit_placeholders};
use super::request::{AwsRequest, apply_edits};
use crate::aws::client::signed::{Request, SignedRequest};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

pub(super) struct Call {
    pub params: AwsCall,
    pub clients: Arc<Clients>,
}

impl Call {
    async fn sign(&self, request: Request, deadline: Instant) -> Result<SignedRequest, Failure> {
        let region = self.clients.paced_aws(&self.params.region, deadline).await?;
        Request { host: self.params.host.clone(), ..request }.sign(&self.clients, &region, deadline).await
    }

    async fn prepare(&self, spec: &AwsRequest, deadline: Instant) -> Result<SignedRequest, Failure> {
        let mut request = spec.encode(&self.params.api).map_err(Failure::refused)?;
        if !spec.edit.is_empty() {
            let get = Request { method: reqwest::Method::GET, operation: "GET".into(), ..request.clone() };
            let current = self.sign(get, deadline).await?.read(deadline).await?;
            request.body = apply_edits(current.text.trim(), &spec.edit).map_err(Failure::refused)?;
            request.headers.push(("content-type", "application/xml".into()));
            request.headers.extend(current.etag.map(|etag| ("if-match", etag)));
        }
        self.sign(request, deadline).await
    }

    async fn observe_state(&self, context: &ActionContext) -> Result<Observed, Failure> {
        let (AwsCall { look, done_when, busy_when, undo, .. }, deadline) =
            (&self.params, call_deadline(context, READ_TIMEOUT));
        let document = match self.prepare(look, deadline).await?.read(deadline).await {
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

    async fn send(&self, context: &ActionContext, request: &AwsRequest) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let signed = match self.prepare(request, deadline).await {
            Ok(signed) => signed,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let evidence = format!("{} took {}", self.params.api, request.operation());
        context.permit()?;
        Ok(signed.write(deadline).await.map_or_else(Failure::into_applied, |()| Applied::Accepted { evidence }))
    }

    fn undo_request(&self, before: &Value) -> Result<AwsRequest, String> {
        let (mut undo, mut missing) = (json!(self.params.undo.as_ref().ok_or("this step has no `undo`")?), None);
        visit_placeholders(&mut undo, &mut |value, pointer| match &before[pointer] {
            Value::Null => missing = Some(format!("it is not known what stood at {pointer} before")),
            previous => *value = previous.clone(),
        });
        missing.map_or_else(|| serde_json::from_value(undo).map_err(|error| error.to_string()), Err)
    }
}

impl Action for Call {
    async fn warm(&self) {
        let _errors_reported_on_use =
            (self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await, self.clients.http(None));
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        self.observe_state(context).await.unwrap_or_else(Failure::into_observed)
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        self.send(context, &self.params.request).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.observe_state(context).await.map_or_else(Failure::into_verified, crate::sdk::action::phases::as_verified)
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let undo = match self.undo_request(before) {
            Ok(undo) => undo,
            Err(reason) => return Ok(Failure::refused(reason).into_not_sent()),
        };
        match self.observe_state(context).await {
            Err(failure) => Ok(failure.into_not_sent()),
            Ok(Observed::NotDone { before: current, evidence }) if current == *before => {
                Ok(Applied::Accepted { evidence: format!("nothing to undo: {evidence}") })
            }
            Ok(Observed::NotDone { .. }) => {
                Ok(Failure::refused("somebody else has changed it; it is left alone").into_not_sent())
            }
            Ok(_) => self.send(context, &undo).await,
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
