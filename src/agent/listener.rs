//! Accepts requests, and authorizes them by the caller's certificate.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::HeaderMap;
use axum::routing::post;
use axum::{Extension, Json, Router};
use tokio::io::AsyncWriteExt;

use crate::api::serve::Source;
use crate::vantage::identity::{CertificateSubject, parse_subject};
use crate::vantage::serve::{LazyTlsStream, TlsSource};
use kernel::model::FailureDomain;
use providers::postgres::agent::node::Node;
use providers::postgres::agent::protocol::{
    ALERT_ONLY_HEADER, CHECKS_PATH, EPOCH_HEADER, FINAL_POSITION_HEADER, MAX_MESSAGE_BYTES, Operation, PATH,
    RESTARTING_HEADER, Rejection, Request, Response,
};
use providers::sdk::failure::one_line;

/// The other end of a connection.
#[derive(Clone)]
pub(super) struct Caller {
    address: SocketAddr,
    /// `None` until the handshake is complete, and for a certificate that names no vantage.
    subject: Option<CertificateSubject>,
}

/// TLS connections, identified by their client certificates.
pub(super) struct AgentSource(pub(super) TlsSource);

impl Source for AgentSource {
    type Io = LazyTlsStream;
    type Caller = Caller;
    type Key = IpAddr;

    async fn accept(&mut self) -> io::Result<(LazyTlsStream, Caller)> {
        let (stream, address) = self.0.accept().await?;
        Ok((stream, Caller { address, subject: None }))
    }

    fn key(&self, caller: &Caller) -> Option<IpAddr> {
        Some(caller.address.ip())
    }

    async fn greet(io: &mut LazyTlsStream, caller: Caller) -> Caller {
        // The first use of the stream performs the handshake.
        let _failed = io.flush().await;
        let LazyTlsStream::Stands(stream) = io else { return caller };
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        Caller { subject: leaf.and_then(|leaf| parse_subject(leaf)), ..caller }
    }
}

/// The state of the route.
pub(super) struct Handler {
    pub(super) node: Arc<Node>,
    pub(super) services: Vec<String>,
    pub(super) region: String,
    pub(super) daemons: Vec<String>,
    /// The agent's own failure domain.
    pub(super) domain: FailureDomain,
}

impl Handler {
    pub(super) fn into_router(self) -> Router {
        let respond = async |State(handler): State<Arc<Self>>,
                             Extension(caller): Extension<Caller>,
                             headers: HeaderMap,
                             body: Bytes| {
            let mut final_position = None;
            if headers.contains_key(FINAL_POSITION_HEADER)
                && handler.authorize(&caller, &headers, &body) == Ok(Operation::Status)
            {
                final_position = handler.node.final_position().await;
            }
            // The status may be from the middle of a restart that has ended since.
            let was_restarting = handler.node.is_restarting();
            let response = handler.handle(&caller, &headers, &body).await;
            let is_restarting = was_restarting || handler.node.is_restarting();
            (
                [(EPOCH_HEADER, handler.node.epoch().to_string()), (RESTARTING_HEADER, is_restarting.to_string())],
                final_position.map(|position| [(FINAL_POSITION_HEADER, position)]),
                Json(response),
            )
        };
        let check = async |State(handler): State<Arc<Self>>,
                           Extension(caller): Extension<Caller>,
                           headers: HeaderMap,
                           body: Bytes| {
            Json(match handler.authorize(&caller, &headers, &body) {
                Ok(Operation::Status) => Ok(handler.node.checks().await),
                Ok(_) => Err(Rejection::Invalid("this path answers only a request for the status".into())),
                Err(rejection) => Err(rejection),
            })
        };
        Router::new()
            .route(PATH, post(respond))
            .route(CHECKS_PATH, post(check))
            .layer(DefaultBodyLimit::max(MAX_MESSAGE_BYTES))
            .with_state(Arc::new(self))
    }

    async fn handle(&self, caller: &Caller, headers: &HeaderMap, body: &[u8]) -> Response {
        Arc::clone(&self.node).handle(self.authorize(caller, headers, body)?).await
    }

    fn authorize(&self, caller: &Caller, headers: &HeaderMap, body: &[u8]) -> Result<Operation, Rejection> {
        let subject =
            caller.subject.as_ref().ok_or_else(|| Rejection::Forbidden("the certificate names no vantage".into()))?;
        let request: Request = serde_json::from_slice(body)
            .map_err(|_| Rejection::Invalid("the agent does not know this request; is it an older release?".into()))?;
        if !self.services.contains(&request.service) || request.region != self.region {
            let services = one_line(&self.services.join(", "));
            return Err(Rejection::Invalid(format!("this is the agent of {services} in {}", self.region)));
        }
        if self.daemons.iter().any(|name| name == subject.vantage.as_str()) {
            if headers.get(ALERT_ONLY_HEADER).is_none_or(|value| value != "true") {
                self.node.record_acting_daemon(subject.vantage.as_str(), &request.service);
            } else if request.operation == Operation::Heartbeat {
                self.node.record_watching_daemon(subject.vantage.as_str(), &request.service);
            }
            // A daemon in the same failure domain would be cut off together with the server.
            if subject.domain != self.domain {
                self.node.record_heartbeat();
            }
        } else if request.operation != Operation::Heartbeat {
            tracing::warn!(caller = %subject.vantage, address = %caller.address, "refused a caller that is not in `daemons`");
            return Err(Rejection::Forbidden(format!("{} is not in `daemons` of the agent", subject.vantage)));
        }
        Ok(request.operation)
    }
}
