//! The daemon's client for agents, over mutual TLS with the vantage certificates.

use std::path::PathBuf;
use std::time::Instant;

use reqwest::tls::TlsInfo;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::protocol::{
    ALERT_ONLY_HEADER, CHECKS_PATH, Checks, EPOCH_HEADER, FINAL_POSITION_HEADER, MAX_MESSAGE_BYTES, Operation, PATH,
    RESTARTING_HEADER, Rejection, Request, Status,
};
use crate::postgres::replication::held::FinalPosition;
use crate::sdk::clients::{CONNECT_TIMEOUT, Clients};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::{SecretText, text_file};
use crate::sdk::failure::{Failure, FailureKind, find_cause, format_error_chain};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};
use model::Epoch;

/// A `failoverd agent`. The daemon authenticates with the certificate of `[vantage_tls]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AgentAddress {
    /// URL of the agent: `https://host:7947`.
    pub url: String,
    /// `service` in the agent's configuration. An agent with another one refuses every request.
    pub service: String,
    /// `region` in the agent's configuration. An agent with another one refuses every request.
    pub region: String,
}

impl AgentAddress {
    pub(crate) fn secret_url(&self) -> SecretText {
        SecretText::Plain(self.url.clone())
    }

    /// Validates the table at `at`.
    pub(crate) fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at)
            .url("url", &self.secret_url(), &["https"])
            .not_empty("service", &self.service)
            .not_empty("region", &self.region);
    }
}

/// The error of a call to an agent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The certificates cannot be used, or one side does not accept the other's.
    #[error("{0}")]
    Credentials(String),
    /// The request was not sent.
    #[error("cannot connect: {0}")]
    Unreachable(String),
    /// The request may have been carried out.
    #[error("no valid response: {0}")]
    NoResponse(String),
    #[error(transparent)]
    Rejected(Rejection),
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let kind = match &error {
            CallError::Credentials(_) | CallError::Rejected(Rejection::Forbidden(_)) => FailureKind::Denied,
            CallError::Unreachable(_) | CallError::Rejected(Rejection::Busy) => FailureKind::Again,
            CallError::NoResponse(_) | CallError::Rejected(Rejection::Failed(_)) => FailureKind::Unknown,
            CallError::Rejected(Rejection::Invalid(_) | Rejection::Overtaken(_)) => FailureKind::Refused,
        };
        Self::new(kind, format!("agent: {error}"))
    }
}

impl From<reqwest::Error> for CallError {
    fn from(error: reqwest::Error) -> Self {
        let (is_tls, is_connect) = (find_cause::<rustls::Error>(&error).is_some(), error.is_connect());
        let text = format_error_chain(&error.without_url());
        match (is_tls, is_connect) {
            (true, _) => Self::Credentials(text),
            (false, true) => Self::Unreachable(text),
            (false, false) => Self::NoResponse(text),
        }
    }
}

fn build_client([ca, certificate, key]: &[PathBuf; 3]) -> Result<reqwest::Client, CallError> {
    let read = |path: &PathBuf| {
        text_file::read(path).map_err(|error| CallError::Credentials(format!("{}: {error}", path.display())))
    };
    let invalid = |error: reqwest::Error| CallError::Credentials(format!("[vantage_tls] cannot be used: {error}"));
    let identity = format!("{}\n{}", read(certificate)?, read(key)?);
    reqwest::Client::builder()
        .dns_resolver(crate::sdk::net::dial::Connector)
        .https_only(true)
        .identity(reqwest::Identity::from_pem(identity.as_bytes()).map_err(invalid)?)
        .tls_certs_only(reqwest::Certificate::from_pem_bundle(read(ca)?.as_bytes()).map_err(invalid)?)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .tls_info(true)
        .connect_timeout(CONNECT_TIMEOUT)
        // The agent closes a connection that is idle for 10 s.
        .pool_idle_timeout(CONNECT_TIMEOUT)
        .pool_max_idle_per_host(2)
        .build()
        .map_err(invalid)
}

/// The answer to a request that was carried out.
pub(crate) struct Reply<T = Status> {
    pub(crate) body: Option<T>,
    /// True while a fenced server is being restarted in recovery.
    pub(crate) is_restarting: bool,
    pub(crate) final_position: Option<FinalPosition>,
    /// `None` if the agent is of a release that does not report it.
    pub(crate) epoch: Option<Epoch>,
    /// The certificate that the agent has presented, in DER.
    pub(crate) certificate: Option<Vec<u8>>,
}

/// What a request asks for.
enum Message {
    Operation(Operation),
    SignOff,
    Checks,
    StatusAfterRestart,
}

/// Sends one request.
pub(crate) async fn call(
    clients: &Clients,
    agent: &AgentAddress,
    operation: Operation,
    deadline: Instant,
) -> Result<Reply, CallError> {
    post(clients, agent, Message::Operation(operation), deadline).await
}

/// Returns the status as soon as a fenced server has restarted, together with its final position.
pub(crate) async fn status_after_restart(
    clients: &Clients,
    agent: &AgentAddress,
    deadline: Instant,
) -> Result<Reply, CallError> {
    post(clients, agent, Message::StatusAfterRestart, deadline).await
}

/// Tells the agent that this daemon will not move its service any more.
pub(super) async fn sign_off(clients: &Clients, agent: &AgentAddress, deadline: Instant) -> Result<(), CallError> {
    post::<Status>(clients, agent, Message::SignOff, deadline).await.map(drop)
}

/// Returns the agent's checks, or `None` if it is of a release that makes none.
pub(crate) async fn checks(
    clients: &Clients,
    agent: &AgentAddress,
    deadline: Instant,
) -> Result<Option<Checks>, Failure> {
    Ok(post(clients, agent, Message::Checks, deadline).await?.body)
}

async fn post<T: DeserializeOwned>(
    clients: &Clients,
    agent: &AgentAddress,
    message: Message,
    deadline: Instant,
) -> Result<Reply<T>, CallError> {
    let files = clients.local_files().vantage_tls.as_ref().ok_or_else(|| {
        CallError::Credentials("the daemon was started without [vantage_tls]; `failoverd certs` makes the files".into())
    })?;
    let client = clients.shared.vantage_client.get_or_build(files, || build_client(files))?;
    let is_alert_only = matches!(message, Message::SignOff) || clients.is_alert_only(&agent.service);
    let (path, operation) = match &message {
        Message::Operation(operation) => (PATH, operation.clone()),
        Message::SignOff => (PATH, Operation::Heartbeat),
        Message::Checks => (CHECKS_PATH, Operation::Status),
        Message::StatusAfterRestart => (PATH, Operation::Status),
    };
    let request = Request { service: agent.service.clone(), region: agent.region.clone(), operation };
    let exchange = async {
        let url = format!("{}{path}", agent.url.trim_end_matches('/'));
        let mut request = client.post(url).header(ALERT_ONLY_HEADER, is_alert_only.to_string()).json(&request);
        if matches!(message, Message::StatusAfterRestart) {
            request = request.header(FINAL_POSITION_HEADER, "true");
        }
        let mut response = request.send().await?;
        if path == CHECKS_PATH && response.status() == reqwest::StatusCode::NOT_FOUND {
            return Ok(Reply {
                body: None,
                is_restarting: false,
                final_position: None,
                epoch: None,
                certificate: None,
            });
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_MESSAGE_BYTES {
                break;
            }
        }
        let not_an_agent = |_| CallError::NoResponse(format!("HTTP {}; is this an agent?", response.status().as_u16()));
        let body = serde_json::from_slice::<Result<Option<T>, Rejection>>(&body)
            .map_err(not_an_agent)?
            .map_err(CallError::Rejected)?;
        let epoch = response.headers().get(EPOCH_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        let is_restarting = response.headers().get(RESTARTING_HEADER).is_some_and(|value| value == "true");
        let certificate =
            response.extensions().get::<TlsInfo>().and_then(TlsInfo::peer_certificate).map(<[u8]>::to_vec);
        let final_position = response
            .headers()
            .get(FINAL_POSITION_HEADER)
            .and_then(|value| serde_json::from_slice(value.as_bytes()).ok());
        Ok(Reply { body, is_restarting, final_position, epoch: epoch.map(Epoch), certificate })
    };
    let timed_out = |_| CallError::NoResponse("timed out".into());
    tokio::time::timeout_at(deadline.into(), exchange).await.map_err(timed_out)?
}

/// Returns the agent's status.
pub(crate) async fn status(clients: &Clients, agent: &AgentAddress, deadline: Instant) -> Result<Status, Failure> {
    let status = call(clients, agent, Operation::Status, deadline).await?.body;
    status.ok_or_else(|| Failure::unknown("agent: the response has no status"))
}

/// Requests a change, with a permit.
pub(crate) async fn change(
    context: &ActionContext,
    clients: &Clients,
    agent: &AgentAddress,
    operation: Operation,
    deadline: Instant,
) -> ActionResult<()> {
    let permit = context.acquire_permit()?;
    match permit.spend(call(clients, agent, operation, deadline)).await {
        Ok(_) => Ok(()),
        Err(CallError::Rejected(Rejection::Overtaken(newest))) => {
            Err(ActionError::Fenced(context.refuse_as_overtaken("the server", newest)))
        }
        Err(error) => Err(ActionError::NotSent(error.into()).after_write()),
    }
}
