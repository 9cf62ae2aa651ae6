//! `aws.call`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::AwsCall;
use super::pattern::{each_before, unmatched};
use super::request::{AwsRequest, edited};
use crate::clients::aws_signed::{Request, Signed};
use crate::clients::{Clients, Failure, FailureKind};
use crate::ports::{Action, ActionContext, Denied};
use crate::services::action::phases::{CHANGE, LOOK, until};
use kernel::model::{Applied, Observed, Verified};

pub(super) struct Call {
    pub params: AwsCall,
    pub clients: Arc<Clients>,
}

impl Call {
    async fn sign(&self, request: Request, until: Instant) -> Result<Signed, Failure> {
        let region = self.clients.aws_turn(&self.params.region, until).await?;
        Request { host: self.params.host.clone(), ..request }.sign(&self.clients, &region, until).await
    }

    async fn prepare(&self, given: &AwsRequest, until: Instant) -> Result<Signed, Failure> {
        let mut request = given.written(&self.params.api).map_err(Failure::refused)?;
        if !given.edit.is_empty() {
            let get = Request { method: reqwest::Method::GET, operation: "GET".into(), ..request.clone() };
            let standing = self.sign(get, until).await?.read(until).await?;
            request.body = edited(standing.text.trim(), &given.edit).map_err(Failure::refused)?;
            request.headers.push(("content-type", "application/xml".into()));
            request.headers.extend(standing.etag.map(|etag| ("if-match", etag)));
        }
        self.sign(request, until).await
    }

    async fn look(&self, context: &ActionContext) -> Result<Observed, Failure> {
        let (AwsCall { look, done_when, busy_when, undo, .. }, until) = (&self.params, until(context, LOOK));
        let whole = match self.prepare(look, until).await?.read(until).await {
            Err(failure) if failure.kind == FailureKind::Missing && self.params.creates => {
                return Ok(Observed::NotDone { evidence: failure.reason, before: json!({}) });
            }
            read => read?.value,
        };
        // Query APIs wrap their answer.
        let answer = whole.get(format!("{}Result", look.operation())).unwrap_or(&whole);
        let (what, differing) =
            (format!("the answer to {} {}", self.params.api, look.operation()), unmatched(answer, done_when));
        if differing.is_empty() {
            return Ok(Observed::Done { evidence: format!("{what} matches `done_when`") });
        }
        if !busy_when.is_empty() && unmatched(answer, busy_when).is_empty() {
            return Ok(Observed::InProgress { evidence: format!("{what} matches `busy_when`") });
        }
        let mut before = json!({});
        each_before(&mut json!(undo), &mut |_, pointer| before[pointer] = json!(answer.pointer(pointer)));
        Ok(Observed::NotDone {
            evidence: format!("{what} differs from `done_when` in {}", differing.join(", ")),
            before,
        })
    }

    async fn send(&self, context: &ActionContext, request: &AwsRequest) -> Result<Applied, Denied> {
        let until = until(context, CHANGE);
        let signed = match self.prepare(request, until).await {
            Ok(signed) => signed,
            Err(failure) => return Ok(failure.not_sent()),
        };
        let evidence = format!("{} took {}", self.params.api, request.operation());
        context.permit()?;
        Ok(signed.write(until).await.map_or_else(Failure::applied, |()| Applied::Accepted { evidence }))
    }

    fn undo(&self, before: &Value) -> Result<AwsRequest, String> {
        let (mut undo, mut missing) = (json!(self.params.undo.as_ref().ok_or("this step has no `undo`")?), None);
        each_before(&mut undo, &mut |value, pointer| match &before[pointer] {
            Value::Null => missing = Some(format!("it is not known what stood at {pointer} before")),
            stood => *value = stood.clone(),
        });
        missing.map_or_else(|| serde_json::from_value(undo).map_err(|error| error.to_string()), Err)
    }
}

impl Action for Call {
    async fn warm(&self) {
        let _told_when_it_counts =
            (self.clients.aws(&self.params.region, Instant::now() + LOOK).await, self.clients.http(None));
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        self.look(context).await.unwrap_or_else(Failure::observed)
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        self.send(context, &self.params.request).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.look(context).await.map_or_else(Failure::verified, crate::services::action::phases::as_verified)
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let undo = match self.undo(before) {
            Ok(undo) => undo,
            Err(why) => return Ok(Failure::refused(why).not_sent()),
        };
        match self.look(context).await {
            Err(failure) => Ok(failure.not_sent()),
            Ok(Observed::NotDone { before: now, evidence }) if now == *before => {
                Ok(Applied::Accepted { evidence: format!("nothing to undo: {evidence}") })
            }
            Ok(Observed::NotDone { .. }) => {
                Ok(Failure::refused("somebody else has changed it; it is left alone").not_sent())
            }
            Ok(_) => self.send(context, &undo).await,
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
