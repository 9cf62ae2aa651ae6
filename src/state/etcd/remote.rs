//! Calls to the cluster: each bounded in time, and made to another member of it where one does not answer.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use prost::Message;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Code, Request, Status};

use super::EtcdSettings;
use super::wire::{LeaseRequest, Leased, LoggedIn, Login, Op, Outcome, ServerStatus, Txn};
use crate::clients::failure::causes;
use crate::config::shape::EtcdUser;
use crate::settings::text_file;
use kernel::journal::restore::Position;

/// Certificates for the cluster.
#[derive(Clone, Debug)]
pub struct EtcdTls {
    /// The authority of the cluster's certificates, PEM; else the system's.
    pub ca_file: Option<PathBuf>,
    /// Our own certificate and its key, PEM.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// No member of the cluster answered as it should.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreachable {
    /// Whether the call was carried out is not known.
    #[error("{0}")]
    Unknown(String),
    /// Nothing was written: the cluster only reads and deletes until somebody has made room.
    /// <https://etcd.io/docs/v3.5/op-guide/maintenance/#space-quota>
    #[error(
        "it is full: etcd at {0} takes no writes; make room with `etcdctl compact` and `etcdctl defrag`, then \
         `etcdctl alarm disarm`. Its limit is `--quota-backend-bytes`; `--auto-compaction-retention` and \
         `etcd.keep_records` keep it small"
    )]
    Full(String),
    /// This user may not make the call, or this server does not have it.
    #[error("{0}")]
    Refused(String),
}

/// The cluster.
pub struct Remote {
    endpoints: Vec<Endpoint>,
    current: AtomicUsize,
    /// Asked no more: each refusal costs a new login.
    refuses_status: AtomicBool,
    user: Option<EtcdUser>,
    tls: Option<EtcdTls>,
    /// For one call to one member.
    patience: Duration,
}

struct Endpoint {
    address: String,
    link: Mutex<Link>,
}

/// A connection to a member of the cluster.
enum Link {
    Closed,
    /// It goes on where a call has lost its patience: a busy cluster takes longer than that to check a password, and
    /// would check it again and again.
    Opening(JoinHandle<Result<Client, String>>),
    Open(Box<Client>),
}

#[derive(Clone)]
struct Client {
    channel: Channel,
    token: Option<AsciiMetadataValue>,
}

impl Client {
    /// One message and its answer. A stream, such as that of renewals, is used for one of each too.
    async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + 'static,
    ) -> Result<A, Status> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        let mut grpc = tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(LONGEST_ANSWER);
        grpc.ready().await.map_err(|error| Status::unavailable(causes(&error)))?;
        let path = tonic::codegen::http::uri::PathAndQuery::from_static(path);
        Ok(grpc.unary(request, path, tonic_prost::ProstCodec::default()).await?.into_inner())
    }
}

/// A page of the journal with large plans in it is longer than gRPC's usual 4 MiB.
const LONGEST_ANSWER: usize = 128 << 20;

const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// How long a connection may take, with its login.
const OPENING: Duration = Duration::from_secs(5);

impl Remote {
    /// Calls nobody yet.
    pub fn new(settings: &EtcdSettings) -> Self {
        let scheme = if settings.tls.is_some() { "https" } else { "http" };
        let endpoint =
            |address: &String| Endpoint { address: format!("{scheme}://{address}"), link: Mutex::new(Link::Closed) };
        Self {
            endpoints: settings.endpoints.iter().map(endpoint).collect(),
            current: AtomicUsize::new(0),
            refuses_status: AtomicBool::new(false),
            user: settings.user.clone(),
            tls: settings.tls.clone(),
            // A member that is cut off from the others accepts calls and does not answer: three have to fit
            // into the half of the lease in which its holder may act.
            patience: (settings.ttl / 8).clamp(Duration::from_millis(250), Duration::from_secs(2)),
        }
    }

    pub async fn txn(&self, transaction: Txn) -> Result<Outcome, Unreachable> {
        self.call("/etcdserverpb.KV/Txn", transaction).await
    }

    /// The id of a new lease.
    pub async fn grant(&self, seconds: i64) -> Result<i64, Unreachable> {
        self.call("/etcdserverpb.Lease/LeaseGrant", LeaseRequest { number: seconds })
            .await
            .map(|lease: Leased| lease.id)
    }

    /// `false` where the lease is not there any more.
    pub async fn keep(&self, id: i64) -> Result<bool, Unreachable> {
        self.call("/etcdserverpb.Lease/LeaseKeepAlive", LeaseRequest { number: id })
            .await
            .map(|lease: Leased| lease.ttl > 0)
    }

    pub async fn revoke(&self, id: i64) -> Result<(), Unreachable> {
        self.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRequest { number: id }).await
    }

    /// How far etcd has counted. `None` where it does not say: newer versions tell only the role `root`. It reads the
    /// revision before the index (`Status` in etcd's `v3rpc/maintenance.go`), so writes in between look like no restore.
    pub async fn position(&self) -> Result<Option<Position>, Unreachable> {
        if self.refuses_status.load(Ordering::Relaxed) {
            return Ok(None);
        }
        match self.call::<ServerStatus>(STATUS, ()).await {
            Ok(ServerStatus { header: Some(header), raft_index: index @ 1.., .. }) => {
                Ok(Some(Position { revision: header.revision.unsigned_abs(), index }))
            }
            Ok(_) => Ok(None),
            Err(Unreachable::Refused(why)) => {
                self.refuses_status.store(true, Ordering::Relaxed);
                tracing::warn!("etcd does not tell its status, so only the members' copies can show a restore: {why}");
                Ok(None)
            }
            Err(why) => Err(why),
        }
    }

    /// Makes a call, to each member of the cluster in turn until one answers. Only for what may be done twice.
    ///
    /// # Errors
    /// [`Unreachable`], with what the last one said: whether it was carried out is not known.
    async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + Clone + 'static,
    ) -> Result<A, Unreachable> {
        let mut last = Unreachable::Unknown("there is no endpoint".to_owned());
        for _ in 0..self.endpoints.len() {
            let place = self.current.load(Ordering::Relaxed) % self.endpoints.len();
            match self.call_one(&self.endpoints[place], path, message.clone()).await {
                Ok(answer) => return Ok(answer),
                // The others would say the same.
                Err(why @ Unreachable::Refused(_)) => return Err(why),
                Err(why) => {
                    last = why;
                    self.current.store(place + 1, Ordering::Relaxed);
                }
            }
        }
        Err(last)
    }

    async fn call_one<A: Message + Default + 'static>(
        &self,
        endpoint: &Endpoint,
        path: &'static str,
        message: impl Message + 'static,
    ) -> Result<A, Unreachable> {
        let unreachable = |why: String| Unreachable::Unknown(format!("{}: {why}", endpoint.address));
        let late =
            |_| unreachable(format!("no answer within {:?} (if it is only far away, raise `etcd.ttl`)", self.patience));
        let client = match timeout(self.patience, self.connected(endpoint)).await.map_err(late)? {
            Ok(client) => client,
            Err(why) => return Err(unreachable(self.with_hint(why))),
        };
        match timeout(self.patience, client.call(path, message)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) if is_full(&error) => Err(Unreachable::Full(endpoint.address.clone())),
            Ok(Err(error)) => {
                // A token that has expired, or a connection that is broken: made anew next time.
                *endpoint.link.lock().await = Link::Closed;
                if is_refused(&error) {
                    return Err(Unreachable::Refused(format!("{}: {}", endpoint.address, describe(&error))));
                }
                Err(unreachable(self.with_hint(describe(&error))))
            }
            Err(elapsed) => {
                *endpoint.link.lock().await = Link::Closed;
                Err(late(elapsed))
            }
        }
    }

    /// A server that wants TLS, or a certificate, only closes the connection.
    fn with_hint(&self, why: String) -> String {
        let signs = [
            "transport error",
            "h2 protocol",
            "http2",
            "connection closed",
            "canceled",
            "certificate",
            "tls",
            "corrupt message",
        ];
        let lower = why.to_lowercase();
        if lower.contains("tcp connect")
            || lower.contains("dns error")
            || lower.starts_with("etcd.")
            || !signs.iter().any(|sign| lower.contains(sign))
        {
            return why;
        }
        let hint = match &self.tls {
            None => "if etcd uses TLS, set `etcd.tls`",
            Some(EtcdTls { identity: None, .. }) => {
                "check `etcd.tls.ca_file`; if etcd wants a client certificate, set `etcd.tls.certificate_file`"
            }
            Some(_) => "check the files of `etcd.tls`",
        };
        format!("{why} ({hint})")
    }

    async fn connected(&self, endpoint: &Endpoint) -> Result<Client, String> {
        let mut link = endpoint.link.lock().await;
        if let Link::Closed = *link {
            *link = Link::Opening(self.open(endpoint.address.clone())?);
        }
        let opened = match &mut *link {
            Link::Open(client) => return Ok(Client::clone(client)),
            Link::Opening(task) => task.await.unwrap_or_else(|error| Err(error.to_string())),
            Link::Closed => Err("it is closed".to_owned()),
        };
        *link = opened.as_ref().map_or(Link::Closed, |client| Link::Open(Box::new(client.clone())));
        opened
    }

    fn open(&self, address: String) -> Result<JoinHandle<Result<Client, String>>, String> {
        let mut endpoint = Channel::from_shared(address)
            .map_err(|error| error.to_string())?
            .connect_timeout(2 * self.patience)
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(self.patience)
            .keep_alive_while_idle(true);
        if let Some(tls) = &self.tls {
            let options = tls.options().map_err(|error| format!("etcd.tls: {error}"))?;
            endpoint = endpoint.tls_config(options).map_err(|error| format!("etcd.tls: {}", causes(&error)))?;
        }
        // Another password since the last time is found.
        let login = self
            .user
            .as_ref()
            .map(|user| user.password.read().map(|password| Login { name: user.name.clone(), password }));
        let login = login.transpose().map_err(|error| format!("etcd.user.password: {error}"))?;
        let opening = async move {
            let mut client = Client { channel: endpoint.connect().await.map_err(|error| causes(&error))?, token: None };
            if let Some(login) = login {
                let answer: LoggedIn =
                    client.call("/etcdserverpb.Auth/Authenticate", login).await.map_err(|error| describe(&error))?;
                client.token = answer.token.parse().ok();
            }
            Ok(client)
        };
        Ok(tokio::spawn(async move {
            timeout(OPENING, opening).await.unwrap_or_else(|_| Err(format!("no connection within {OPENING:?}")))
        }))
    }
}

/// How one server of etcd stands.
#[derive(Clone, Debug)]
pub struct EndpointState {
    /// Of a read that a quorum confirms.
    pub latency: Duration,
    /// The bytes that it uses, and its quota. `None` where this user may not ask, or this version does not say.
    pub room: Option<(u64, Option<u64>)>,
    /// Its alarms.
    pub alarms: Vec<String>,
}

/// Asks each server, and writes nothing.
pub async fn inspect(settings: &EtcdSettings) -> Vec<Result<EndpointState, Unreachable>> {
    // Patient enough to measure what is too slow for the daemon.
    let remote = Remote { patience: OPENING, ..Remote::new(settings) };
    let read = Txn::new(Vec::new(), vec![Op::get(super::keys::Keys::new(&settings.prefix).tail())]);
    let one = async |endpoint| {
        let ask = || remote.call_one::<Outcome>(endpoint, "/etcdserverpb.KV/Txn", read.clone());
        // The first one opens the connection.
        ask().await?;
        let began = std::time::Instant::now();
        ask().await?;
        let latency = began.elapsed();
        let status = remote.call_one::<ServerStatus>(endpoint, STATUS, ()).await.ok();
        let room = status
            .as_ref()
            .map(|status| (status.size.unsigned_abs(), u64::try_from(status.quota).ok().filter(|quota| *quota > 0)));
        Ok(EndpointState { latency, room, alarms: status.map(|status| status.errors).unwrap_or_default() })
    };
    let mut all = Vec::new();
    for endpoint in &remote.endpoints {
        all.push(one(endpoint).await);
    }
    all
}

impl EtcdTls {
    /// Reads the files.
    fn options(&self) -> std::io::Result<ClientTlsConfig> {
        let mut options = ClientTlsConfig::new();
        options = match &self.ca_file {
            Some(file) => options.ca_certificate(Certificate::from_pem(text_file::read(file)?)),
            None => options.with_native_roots(),
        };
        if let Some((certificate, key)) = &self.identity {
            options = options.identity(Identity::from_pem(text_file::read(certificate)?, text_file::read(key)?));
        }
        Ok(options)
    }
}

/// Told apart by its words alone: too many requests have the same code.
/// <https://github.com/etcd-io/etcd/blob/release-3.5/api/v3rpc/rpctypes/error.go>
fn is_full(status: &Status) -> bool {
    status.message().contains("database space exceeded")
}

/// Some versions give a denial no code of its own.
fn is_refused(status: &Status) -> bool {
    matches!(status.code(), Code::PermissionDenied | Code::Unimplemented)
        || status.message().contains("permission denied")
}

/// One line. What etcd answers holds no password.
fn describe(status: &Status) -> String {
    format!("{}: {}", status.code(), status.message())
}
