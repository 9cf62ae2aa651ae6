//! The etcd client. Every call has a timeout and moves on to the next endpoint if one does not respond.

pub(super) mod keys;
pub(super) mod settings;
pub(super) mod wire;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use prost::Message;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use self::settings::{EtcdSettings, EtcdTls};
use self::wire::{
    AuthenticateRequest, AuthenticateResponse, LeaseRequest, LeaseResponse, Op, ServerStatus, Txn, TxnResponse,
};
use crate::config::raw::EtcdUser;
use kernel::journal::cluster::restore::Position;
use providers::sdk::config::values::secret::SecretError;
use providers::sdk::failure::format_error_chain;
use providers::sdk::net::dial::Connector;

/// A call to etcd failed on every endpoint that was tried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EtcdError {
    /// The outcome of the call is unknown.
    #[error("{0}")]
    Unknown(String),
    /// Nothing was written: etcd accepts only reads and deletes until space is freed.
    /// <https://etcd.io/docs/v3.5/op-guide/maintenance/#space-quota>
    #[error(
        "it is full: etcd at {0} takes no writes; make room with `etcdctl compact` and `etcdctl defrag`, then \
         `etcdctl alarm disarm`. Its limit is `--quota-backend-bytes`; `--auto-compaction-retention` and \
         `etcd.keep_records` keep it small"
    )]
    Full(String),
    /// The user lacks permission for the call, or the server does not implement it.
    #[error("{0}")]
    Refused(String),
}

/// The reason why no session with an endpoint could be opened.
#[derive(Debug, thiserror::Error)]
enum ConnectError {
    #[error(transparent)]
    Address(#[from] tonic::codegen::http::uri::InvalidUri),
    #[error("etcd.tls: {0}")]
    TlsFiles(#[from] std::io::Error),
    #[error("etcd.tls: {}", format_error_chain(.0))]
    Tls(tonic::transport::Error),
    #[error("etcd.user.password: {0}")]
    Password(#[from] SecretError),
    #[error("{}", format_error_chain(.0))]
    Transport(tonic::transport::Error),
    #[error("{}", describe(.0))]
    Login(#[from] Status),
    #[error("no connection within {}", kernel::model::HumanDuration(CONNECT_TIMEOUT))]
    Timeout,
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("it is closed")]
    Closed,
}

/// A client for the etcd cluster.
pub(super) struct EtcdClient {
    endpoints: Vec<Endpoint>,
    current: AtomicUsize,
    /// True once the status call was refused. It is not repeated, because each refusal costs a new login.
    refuses_status: AtomicBool,
    user: Option<EtcdUser>,
    tls: Option<EtcdTls>,
    /// Timeout of one call to one endpoint.
    call_timeout: Duration,
}

struct Endpoint {
    address: String,
    connection: Mutex<ConnectionState>,
}

/// The state of the connection to one endpoint.
enum ConnectionState {
    Closed,
    /// Connecting continues after a call times out. A busy cluster takes longer than that to check a password, and
    /// would otherwise check it repeatedly.
    Opening(JoinHandle<Result<Session, ConnectError>>),
    Open(Box<Session>),
}

#[derive(Clone)]
struct Session {
    channel: Channel,
    token: Option<AsciiMetadataValue>,
}

impl Session {
    /// Sends one request and returns its response. Streaming methods, such as lease renewal, are used the same way.
    async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + 'static,
    ) -> Result<A, Status> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        let mut grpc = tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        grpc.ready().await.map_err(|error| Status::unavailable(format_error_chain(&error)))?;
        let path = tonic::codegen::http::uri::PathAndQuery::from_static(path);
        Ok(grpc.unary(request, path, tonic_prost::ProstCodec::default()).await?.into_inner())
    }
}

/// A journal page with large plans exceeds gRPC's default limit of 4 MiB.
const MAX_RESPONSE_BYTES: usize = 128 << 20;

const STATUS_METHOD: &str = "/etcdserverpb.Maintenance/Status";

/// Timeout for connecting, including the login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

impl EtcdClient {
    /// Creates a client without connecting.
    pub(super) fn new(settings: &EtcdSettings) -> Self {
        let scheme = if settings.tls.is_some() { "https" } else { "http" };
        let endpoint = |address: &String| Endpoint {
            address: format!("{scheme}://{address}"),
            connection: Mutex::new(ConnectionState::Closed),
        };
        Self {
            endpoints: settings.endpoints.iter().map(endpoint).collect(),
            current: AtomicUsize::new(0),
            refuses_status: AtomicBool::new(false),
            user: settings.user.clone(),
            tls: settings.tls.clone(),
            // A partitioned etcd node accepts calls and never responds. Three timeouts must fit into the half of the
            // lease in which its holder may act.
            call_timeout: (settings.ttl / 8).clamp(Duration::from_millis(250), Duration::from_secs(2)),
        }
    }

    pub(super) async fn txn(&self, transaction: Txn) -> Result<TxnResponse, EtcdError> {
        self.call("/etcdserverpb.KV/Txn", transaction).await
    }

    /// Grants a new lease and returns its ID.
    pub(super) async fn grant(&self, seconds: i64) -> Result<i64, EtcdError> {
        self.call("/etcdserverpb.Lease/LeaseGrant", LeaseRequest { number: seconds })
            .await
            .map(|lease: LeaseResponse| lease.id)
    }

    /// Renews a lease. Returns `false` if it no longer exists.
    pub(super) async fn keep_alive(&self, id: i64) -> Result<bool, EtcdError> {
        self.call("/etcdserverpb.Lease/LeaseKeepAlive", LeaseRequest { number: id })
            .await
            .map(|lease: LeaseResponse| lease.ttl > 0)
    }

    pub(super) async fn revoke(&self, id: i64) -> Result<(), EtcdError> {
        self.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRequest { number: id }).await
    }

    /// Returns etcd's revision and Raft index, or `None` if they are unavailable: newer versions show them only to the
    /// role `root`. etcd reads the revision before the index (`Status` in `v3rpc/maintenance.go`), so concurrent writes
    /// are not mistaken for a restore.
    pub(super) async fn position(&self) -> Result<Option<Position>, EtcdError> {
        if self.refuses_status.load(Ordering::Relaxed) {
            return Ok(None);
        }
        match self.call::<ServerStatus>(STATUS_METHOD, ()).await {
            Ok(ServerStatus { header: Some(header), raft_index: index @ 1.., .. }) => {
                Ok(Some(Position { revision: header.revision.unsigned_abs(), index }))
            }
            Ok(_) => Ok(None),
            Err(EtcdError::Refused(reason)) => {
                self.refuses_status.store(true, Ordering::Relaxed);
                tracing::warn!(
                    "etcd does not report its status, so only the members' copies can show a restore: {reason}"
                );
                Ok(None)
            }
            Err(reason) => Err(reason),
        }
    }

    /// Tries a call on each endpoint in turn until one responds. Use only for idempotent calls.
    ///
    /// # Errors
    /// Returns [`EtcdError`] with the last endpoint's error. The call may or may not have been executed.
    async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + Clone + 'static,
    ) -> Result<A, EtcdError> {
        let mut last_error = EtcdError::Unknown("there is no endpoint".to_owned());
        for _ in 0..self.endpoints.len() {
            let index = self.current.load(Ordering::Relaxed) % self.endpoints.len();
            match self.call_endpoint(&self.endpoints[index], path, message.clone()).await {
                Ok(response) => return Ok(response),
                // The other endpoints would refuse too.
                Err(reason @ EtcdError::Refused(_)) => return Err(reason),
                Err(reason) => {
                    last_error = reason;
                    self.current.store(index + 1, Ordering::Relaxed);
                }
            }
        }
        Err(last_error)
    }

    async fn call_endpoint<A: Message + Default + 'static>(
        &self,
        endpoint: &Endpoint,
        path: &'static str,
        message: impl Message + 'static,
    ) -> Result<A, EtcdError> {
        let unknown_outcome = |reason: String| EtcdError::Unknown(format!("{}: {reason}", endpoint.address));
        let timeout_error = |_| {
            unknown_outcome(format!(
                "no answer within {} (if it is only far away, raise `etcd.ttl`)",
                kernel::model::HumanDuration(self.call_timeout)
            ))
        };
        let session = match timeout(self.call_timeout, self.ensure_connected(endpoint)).await.map_err(timeout_error)? {
            Ok(session) => session,
            Err(error) => return Err(unknown_outcome(self.with_tls_hint(error.to_string()))),
        };
        match timeout(self.call_timeout, session.call(path, message)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) if is_full(&error) => Err(EtcdError::Full(endpoint.address.clone())),
            Ok(Err(error)) => {
                // The token may have expired or the connection may be broken, so reconnect on the next call.
                *endpoint.connection.lock().await = ConnectionState::Closed;
                if is_refused(&error) {
                    return Err(EtcdError::Refused(format!("{}: {}", endpoint.address, describe(&error))));
                }
                Err(unknown_outcome(self.with_tls_hint(describe(&error))))
            }
            Err(elapsed) => {
                *endpoint.connection.lock().await = ConnectionState::Closed;
                Err(timeout_error(elapsed))
            }
        }
    }

    /// Adds a TLS hint to connection errors, because a server that requires TLS or a client certificate just closes the
    /// connection.
    fn with_tls_hint(&self, reason: String) -> String {
        let tls_markers = [
            "transport error",
            "h2 protocol",
            "http2",
            "connection closed",
            "canceled",
            "certificate",
            "tls",
            "corrupt message",
        ];
        let lower = reason.to_lowercase();
        if lower.contains("tcp connect")
            || lower.contains("connection refused")
            || lower.contains("cannot resolve")
            || lower.contains("has no address")
            || lower.starts_with("etcd.")
            || !tls_markers.iter().any(|marker| lower.contains(marker))
        {
            return reason;
        }
        let hint = match &self.tls {
            None => "if etcd uses TLS, set `etcd.tls`",
            Some(EtcdTls { identity: None, .. }) => {
                "check `etcd.tls.ca_file`; if etcd wants a client certificate, set `etcd.tls.certificate_file`"
            }
            Some(_) => "check the files of `etcd.tls`",
        };
        format!("{reason} ({hint})")
    }

    async fn ensure_connected(&self, endpoint: &Endpoint) -> Result<Session, ConnectError> {
        let mut connection = endpoint.connection.lock().await;
        if let ConnectionState::Closed = *connection {
            *connection = ConnectionState::Opening(self.spawn_connect(endpoint.address.clone())?);
        }
        let opened = match &mut *connection {
            ConnectionState::Open(session) => return Ok(Session::clone(session)),
            ConnectionState::Opening(task) => task.await.unwrap_or_else(|error| Err(error.into())),
            ConnectionState::Closed => Err(ConnectError::Closed),
        };
        *connection =
            opened.as_ref().map_or(ConnectionState::Closed, |session| ConnectionState::Open(Box::new(session.clone())));
        opened
    }

    fn spawn_connect(&self, address: String) -> Result<JoinHandle<Result<Session, ConnectError>>, ConnectError> {
        let mut endpoint = Channel::from_shared(address)?
            .connect_timeout(2 * self.call_timeout)
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(self.call_timeout)
            .keep_alive_while_idle(true);
        if let Some(tls) = &self.tls {
            endpoint = endpoint.tls_config(tls.to_client_config()?).map_err(ConnectError::Tls)?;
        }
        // Read the password each time, to pick up a rotation.
        let login = self
            .user
            .as_ref()
            .map(|user| user.password.read().map(|password| AuthenticateRequest { name: user.name.clone(), password }));
        let login = login.transpose()?;
        let connect = async move {
            let mut session = Session {
                channel: endpoint.connect_with_connector(Connector).await.map_err(ConnectError::Transport)?,
                token: None,
            };
            if let Some(login) = login {
                let response: AuthenticateResponse = session.call("/etcdserverpb.Auth/Authenticate", login).await?;
                session.token = response.token.parse().ok();
            }
            Ok(session)
        };
        Ok(tokio::spawn(async move { timeout(CONNECT_TIMEOUT, connect).await.unwrap_or(Err(ConnectError::Timeout)) }))
    }
}

/// The status of one etcd server.
#[derive(Clone, Debug)]
pub struct EndpointState {
    /// Latency of a quorum read.
    pub latency: Duration,
    /// Bytes used and the quota. `None` if the user lacks permission or this etcd version does not report them.
    pub room: Option<(u64, Option<u64>)>,
    /// Active alarms.
    pub alarms: Vec<String>,
}

/// Queries the status of each server without writing anything.
pub async fn inspect(settings: &EtcdSettings) -> Vec<Result<EndpointState, EtcdError>> {
    // Use a long timeout, to measure latencies that are too high for the daemon.
    let remote = EtcdClient { call_timeout: CONNECT_TIMEOUT, ..EtcdClient::new(settings) };
    let read = Txn::new(Vec::new(), vec![Op::get(keys::Keys::new(&settings.prefix).tail())]);
    let (remote, read) = (&remote, &read);
    let inspect_endpoint = |endpoint| async move {
        let read_tail = || remote.call_endpoint::<TxnResponse>(endpoint, "/etcdserverpb.KV/Txn", read.clone());
        // The first request opens the connection.
        read_tail().await?;
        let started = std::time::Instant::now();
        read_tail().await?;
        let latency = started.elapsed();
        let status = remote.call_endpoint::<ServerStatus>(endpoint, STATUS_METHOD, ()).await.ok();
        let usage = status
            .as_ref()
            .map(|status| (status.size.unsigned_abs(), u64::try_from(status.quota).ok().filter(|quota| *quota > 0)));
        Ok::<_, EtcdError>(EndpointState {
            latency,
            room: usage,
            alarms: status.map(|status| status.errors).unwrap_or_default(),
        })
    };
    let mut results = Vec::new();
    for endpoint in &remote.endpoints {
        results.push(inspect_endpoint(endpoint).await);
    }
    results
}

/// Matches on the message, because "too many requests" has the same code.
/// <https://github.com/etcd-io/etcd/blob/release-3.5/api/v3rpc/rpctypes/error.go>
fn is_full(status: &Status) -> bool {
    status.message().contains("database space exceeded")
}

/// Also matches on the message, because some versions have no dedicated code for a denial.
fn is_refused(status: &Status) -> bool {
    matches!(status.code(), Code::PermissionDenied | Code::Unimplemented)
        || status.message().contains("permission denied")
}

/// Formats a status on one line. etcd's responses contain no password.
fn describe(status: &Status) -> String {
    format!("{}: {}", status.code(), status.message())
}
