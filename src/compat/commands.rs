//! The released functions and types that hold a [`Command`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::api::auth::caller::Identity;
use crate::api::client::ClientError;
use crate::api::routes::submit_command;
use crate::api::{Client, Handle};
use crate::cli::context::Context;
use crate::cli::exit::Failure;
use crate::metrics::Metrics;
use crate::store::etcd::{Cluster, MemberPayload, MemberRequest, Reply};
use kernel::{Answer, Command, Refusal};

impl Client {
    /// Sends a command.
    pub async fn command(&self, command: &Command) -> Result<Answer, ClientError> {
        self.submit(&command.clone().into()).await
    }
}

impl Context {
    /// Sends a command to the daemon and prints the response.
    pub async fn send_command(&self, command: Command) -> Result<Answer, Failure> {
        self.submit(command.into()).await
    }
}

/// Logs and counts a command and passes it to the daemon.
pub async fn execute_command(
    handle: Arc<dyn Handle>,
    metrics: Metrics,
    Identity { by, role }: Identity,
    command: Command,
) -> Result<Answer, Refusal> {
    submit_command(handle, metrics, Identity { by, role }, command.into()).await
}

/// A request that a follower forwards to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForwardedRequest {
    pub id: String,
    pub by: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    #[serde(default)]
    pub role: kernel::model::access::Role,
    pub errand: ForwardedPayload,
}

/// The content of a forwarded request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForwardedPayload {
    Command(Command),
    Refused(String),
}

kernel::released_view! { ForwardedRequest of MemberRequest; fields { id, by, identity, role, errand } }
kernel::released_view! { MemberRequest of ForwardedRequest; fields { id, by, identity, role, errand } }
kernel::released_view! {
    ForwardedPayload of MemberPayload;
    same {
        Refused(what),
    }
    to_view {
        MemberPayload::Command(command) => match command.to_released() {
            Some(command) => ForwardedPayload::Command(command),
            None => ForwardedPayload::Refused(command.name().into()),
        },
    }
    from_view {
        ForwardedPayload::Command(command) => MemberPayload::Command(command.into()),
    }
}

impl Cluster {
    /// Forwards a command to the leader and waits for the result.
    pub fn forward(&self, request: ForwardedRequest) -> impl Future<Output = Reply> + Send + 'static {
        self.ask_leader(request.into())
    }

    /// Forwards a request without waiting for a reply. A failure is logged on this member.
    pub fn forward_detached(&self, request: ForwardedRequest) {
        self.notify_leader(request.into());
    }
}
