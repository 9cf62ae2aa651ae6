//! Keeps the `Retry-After` header of a Kubernetes 429, which kube drops when it turns a response into an error.
//!
//! API Priority and Fairness rejects a request with that header and a line of plain text. Such a response is rewritten
//! as the `Status` that the API server sends for its other 429s.
//! <https://kubernetes.io/docs/concepts/cluster-administration/flow-control/>

use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper::header::RETRY_AFTER;
use hyper::{Request, Response, StatusCode};
use kube::client::Body;
use serde_json::json;

/// Wraps `client` so that its 429 errors carry the delay.
pub(crate) fn preserve(client: kube::Client) -> kube::Client {
    let (namespace, valid_until) = (client.default_namespace().to_owned(), *client.valid_until());
    kube::Client::new(PreserveRetryAfter(client), namespace).with_valid_until(valid_until)
}

/// Returns the delay before a retry, at least one second, or `None` if the request was not throttled.
pub(crate) fn delay(error: &kube::Error) -> Option<Duration> {
    let kube::Error::Api(status) = error else { return None };
    let seconds = status.details.as_ref().map_or(0, |details| details.retry_after_seconds);
    (status.code == StatusCode::TOO_MANY_REQUESTS.as_u16()).then(|| Duration::from_secs(seconds.max(1).into()))
}

struct PreserveRetryAfter(kube::Client);

impl tower_service::Service<Request<Body>> for PreserveRetryAfter {
    type Response = Response<Body>;
    type Error = kube::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let client = self.0.clone();
        Box::pin(async move {
            let response = client.send(request).await?;
            if response.status() != StatusCode::TOO_MANY_REQUESTS {
                return Ok(response);
            }
            let header = response.headers().get(RETRY_AFTER);
            let seconds: u32 = header.and_then(|value| value.to_str().ok()?.trim().parse().ok()).unwrap_or(1);
            let status = json!({
                "kind": "Status", "status": "Failure", "code": 429, "reason": "TooManyRequests",
                "message": format!("the API server is overloaded and asks for a retry after {seconds} s"),
                "details": { "retryAfterSeconds": seconds },
            });
            Ok(response.map(|_| Body::from(status.to_string().into_bytes())))
        })
    }
}
