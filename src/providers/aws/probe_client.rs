//! Calls AWS in one region on behalf of a probe.
//!
//! AWS is only the source of information about the target. If it does not respond, denies the call or throttles it, the
//! result is Unknown. Down is reported only if AWS states it explicitly or says that the resource does not exist.
//! Clients, rate limits and error classification are shared with actions ([`crate::aws::client`]). The SDK does not
//! retry, and a call that is dropped at the deadline leaves nothing behind.

use std::error::Error;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::config::http::HttpResponse;
use aws_sdk_rds::error::{ProvideErrorMetadata, SdkError};

use crate::aws::client as aws;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::{ReadOutput, read};
use crate::sdk::clients::budget::OWN_LIMIT;
use crate::sdk::clients::{Api, Clients, Failure, FailureKind, LimitedApi};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeContext, distance, wait_for_budget};
use model::CauseKind;

/// A probe's client for one AWS region.
pub struct AwsProbeClient {
    pub(crate) clients: Arc<Clients>,
    pub(crate) region: String,
    service: &'static str,
    timeout: Duration,
}

impl AwsProbeClient {
    /// Creates the client without calling AWS. `api` selects the rate limit.
    pub fn new(context: &ProbeContext, region: &str, api: Api) -> Self {
        Self::for_service(context, region, api.name())
    }

    pub(crate) fn for_service(context: &ProbeContext, region: &str, service: &'static str) -> Self {
        Self {
            clients: Arc::clone(&context.clients.apis),
            region: region.to_owned(),
            service,
            timeout: context.timeout,
        }
    }

    /// Returns the deadline of shared reads. They end before the attempt, to say whose fault the delay is.
    pub(crate) fn read_deadline(&self) -> Instant {
        Instant::now() + self.timeout.mul_f64(0.95)
    }

    /// Returns the deadline of an attempt that starts now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Returns the region's clients once the rate limit allows one call.
    pub async fn clients(&self, deadline: Instant) -> Result<Arc<aws::Region>, ProbeError> {
        let clients = in_stage(Stage::Secret, self.clients.aws(&self.region, deadline)).await;
        let clients = clients.map_err(|failure| ProbeError::local(CauseKind::LocalCredentials, failure.reason))?;
        wait_for_budget(&self.clients, LimitedApi::aws(self.service, &self.region), deadline).await?;
        Ok(clients)
    }

    /// Makes one call to an API whose SDK is not linked.
    pub(crate) async fn read_signed(&self, request: ReadRequest) -> Result<serde_json::Value, ProbeError> {
        let deadline = self.deadline();
        let region = self.clients(deadline).await?;
        let signed =
            in_stage(Stage::Secret, request.sign(&self.clients, &region, deadline)).await.map_err(to_probe_error)?;
        in_stage(Stage::ControlPlane, signed.send(deadline)).await.map(|reply| reply.value).map_err(to_probe_error)
    }

    /// Makes one SDK call that changes nothing.
    pub(crate) async fn fetch<T: ReadOutput, E>(
        &self,
        operation: &str,
        deadline: Instant,
        request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    ) -> Result<T, ProbeError>
    where
        E: ProvideErrorMetadata + Error + Send + Sync + 'static,
    {
        in_stage(Stage::ControlPlane, read(operation, deadline, request)).await.map_err(to_probe_error)
    }
}

/// Converts a failed call to a probe error. Only "not found" is attributed to the target.
pub(crate) fn to_probe_error(failure: Failure) -> ProbeError {
    let code = failure.code.as_deref().unwrap_or_default();
    let kind = match failure.kind {
        FailureKind::Missing => return ProbeError::target(CauseKind::NotFound, failure.reason),
        _ if code == aws::NO_CREDENTIALS => CauseKind::LocalCredentials,
        FailureKind::Denied => CauseKind::LocalPermission,
        FailureKind::Again if code == OWN_LIMIT || aws::is_throttling(code) => CauseKind::LocalThrottled,
        FailureKind::Refused => CauseKind::QueryFailed,
        // S3 responds this way if the bucket is in a different region.
        FailureKind::Unknown if matches!(code, "PermanentRedirect" | "Moved") => CauseKind::QueryFailed,
        FailureKind::Again | FailureKind::Unknown => CauseKind::ControlPlane,
    };
    ProbeError::local(kind, failure.reason)
}

/// Awaits a read whose result a probe can do without, for half of the time that its attempt has left. The call goes on
/// after that, so that a later attempt finds its answer.
pub(crate) async fn if_prompt<T>(deadline: Instant, read: impl Future<Output = T>) -> Option<T> {
    let time_left = distance::extended(deadline).saturating_duration_since(Instant::now());
    tokio::time::timeout(time_left / 2, read).await.ok()
}

/// Awaits a read that a probe shares with steps.
pub(crate) async fn for_probe<T>(read: impl Future<Output = Result<T, Failure>>) -> Result<T, ProbeError> {
    in_stage(Stage::ControlPlane, read).await.map_err(to_probe_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Health, ProbeObservation};

    #[test]
    fn only_not_found_is_down() {
        for (status, code, health, kind) in [
            (404, Some("DBInstanceNotFoundFault"), Health::Down, CauseKind::NotFound),
            (404, Some("NoSuchBucket"), Health::Down, CauseKind::NotFound),
            (403, Some("AccessDenied"), Health::Unknown, CauseKind::LocalPermission),
            (400, Some("ExpiredTokenException"), Health::Unknown, CauseKind::LocalPermission),
            (400, Some("SubscriptionRequiredException"), Health::Unknown, CauseKind::LocalPermission),
            (400, Some("Throttling"), Health::Unknown, CauseKind::LocalThrottled),
            (503, Some("SlowDown"), Health::Unknown, CauseKind::LocalThrottled),
            (400, Some("ValidationError"), Health::Unknown, CauseKind::QueryFailed),
            (301, Some("PermanentRedirect"), Health::Unknown, CauseKind::QueryFailed),
            (500, Some("InternalFailure"), Health::Unknown, CauseKind::ControlPlane),
            (503, Some("ServiceUnavailable"), Health::Unknown, CauseKind::ControlPlane),
            (502, None, Health::Unknown, CauseKind::ControlPlane),
            (404, None, Health::Unknown, CauseKind::ControlPlane),
        ] {
            let observation =
                ProbeObservation::from(to_probe_error(aws::classify_response("aws", status, code, "why")));
            let cause = observation.cause().map(|cause| cause.kind);
            assert_eq!((observation.health(), cause), (health, Some(kind)), "{status} {code:?}");
        }
    }
}
