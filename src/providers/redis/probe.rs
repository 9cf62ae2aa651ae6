//! Probes a Redis server: its response to PING, its role and its replication link.
//!
//! Commands: <https://redis.io/docs/latest/commands/role/>, <https://redis.io/docs/latest/commands/info/> (sections
//! `replication` and `persistence`).

pub(crate) mod marks;

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{ErrorKind, RedisError};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;

use super::epoch::EPOCH_KEY;
use super::replication::{info_field, is_writable_replica};
use super::{RedisProbe, write_block};
use crate::redis::client::{Address, Refusal, ServerEndpoint, classify_refusal, count_keys, server_error};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::warn_lag_on_primary;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::classify::{ProbeError, classify_chain, classify_io};
use crate::sdk::prober::connection_cache::{CachedConnection, ConnectionCache};
use crate::sdk::prober::dial::dial;
use crate::sdk::prober::epoch_cache::{CachedEpoch, USUAL_MAX_AGE};
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::storage_watch::{StorageWatch, WriteCounts};
use crate::sdk::prober::{ProbeBuildError, ProbeClients, ProbeContext, distance, read_secret};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, Epoch, HumanDuration, Lag, ProbeFacts, ProbeObservation, Role, Symptom};

/// Silence after which the stream counts as ended, whatever the replica reports. A primary pings every 10 s
/// (`repl-ping-replica-period`), but a replica keeps its link up for 60 s (`repl-timeout`).
const MAX_LINK_SILENCE: Duration = Duration::from_secs(15);

/// Timeout for an unsolicited error, which arrives right after connecting or not at all.
const GREETING_TIMEOUT: Duration = Duration::from_millis(400);

/// The number of hash slots in Redis Cluster.
const CLUSTER_SLOTS: u64 = 16_384;

/// See [`RedisProbe`].
pub(crate) struct Redis {
    url: SecretText,
    expect: Option<Role>,
    max_lag: Option<HumanDuration>,
    clients: ProbeClients,
    pool: ConnectionCache<Session>,
    /// The time since which the master has refused all writes, without being fenced.
    refuses_since: Mutex<Option<Instant>>,
    storage: StorageWatch,
}

struct Session {
    connection: MultiplexedConnection,
    epoch: Option<CachedEpoch>,
}

impl Session {
    async fn read_facts(&mut self, storage: &StorageWatch) -> Result<ProbeFacts, ProbeError> {
        distance::begin_reading();
        let mut facts = query_facts(&mut self.connection).await?;
        let epoch = match self.epoch.filter(|cached| cached.is_current(&facts, USUAL_MAX_AGE)) {
            Some(cached) => cached,
            None => CachedEpoch::new(self.read_epoch().await, &facts),
        };
        self.epoch.insert(epoch).report(&mut facts);
        if storage.is_due(&facts) {
            let counts = WriteCounts { stored: facts.completed.unwrap_or_default(), refused: self.count_oom().await };
            storage.set_full(storage.has_only_refused(counts));
        }
        storage.report(&mut facts);
        Ok(facts)
    }

    /// Returns the number of commands that were refused for want of memory. Redis counts them from 6.2 on.
    async fn count_oom(&mut self) -> u64 {
        let errors = redis::cmd("INFO").arg("errorstats").query_async::<String>(&mut self.connection).await;
        let count = |errors: String| info_field(&errors, "errorstat_OOM")?.strip_prefix("count=")?.parse().ok();
        errors.ok().and_then(count).unwrap_or_default()
    }

    async fn read_epoch(&mut self) -> Option<Epoch> {
        // A server lists the last command of each connection. After a `GET`, another member would take this probe for an
        // application.
        let mut pipe = redis::pipe();
        pipe.cmd("GET").arg(EPOCH_KEY).cmd("ROLE").ignore();
        let (stored,): (Option<u64>,) = pipe.query_async(&mut self.connection).await.ok()?;
        Some(Epoch(stored.unwrap_or_default()))
    }
}

impl Redis {
    /// Creates the probe. A URL given by reference is validated only when it is used.
    pub(crate) fn new(config: &RedisProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        if let SecretText::Plain(text) = &config.url {
            Address::parse(text).map_err(|reason| ProbeBuildError::new("url", reason))?;
        }
        Ok(Self {
            url: config.url.clone(),
            expect: config.expect,
            max_lag: config.max_lag,
            clients: context.clients.clone(),
            pool: ConnectionCache::new(context.nudge.clone()),
            refuses_since: Mutex::default(),
            storage: StorageWatch::new(),
        })
    }

    async fn connect(&self) -> Result<CachedConnection<Session>, ProbeError> {
        let text = read_secret(&self.url).await?;
        let credentials = |reason: String| ProbeError::local(CauseKind::LocalCredentials, reason);
        let address = Address::parse(&text).map_err(|reason| credentials(format!("the url {reason}")))?;
        match &address.place {
            ServerEndpoint::Tcp { host, port, tls: None } => {
                let stream = dial(&self.clients.names, host, *port).await?;
                self.log_in(&address, stream).await
            }
            ServerEndpoint::Tcp { host, port, tls: Some(check) } => {
                let tls = self
                    .clients
                    .trust
                    .client_config(address.tls_settings(*check))
                    .map_err(|error| credentials(error.to_string()))?;
                let name = ServerName::try_from(host.clone())
                    .map_err(|_| ProbeError::target(CauseKind::Tls, "the host is not a server name"))?;
                let stream = dial(&self.clients.names, host, *port).await?;
                let stream = in_stage(Stage::Handshake, TlsConnector::from(tls).connect(name, stream)).await;
                self.log_in(&address, stream.map_err(|error| classify_io(&error))?).await
            }
            ServerEndpoint::Unix(path) => {
                let stream = UnixStream::connect(path).await.map_err(|error| classify_io(&error))?;
                self.log_in(&address, stream).await
            }
        }
    }

    async fn log_in<S>(&self, address: &Address, stream: S) -> Result<CachedConnection<Session>, ProbeError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (connection, driver) = address.wrap_stream(stream).await.map_err(|error| classify_error(&error))?;
        let mut pooled = self.pool.adopt(Session { connection, epoch: None }, driver);
        in_stage(Stage::Handshake, address.log_in(&mut pooled.client.connection))
            .await
            .map_err(|error| classify_login_error(&error))?;
        Ok(pooled)
    }

    async fn fetch_facts(&self) -> Result<ProbeFacts, ProbeError> {
        if let Some(mut pooled) = self.pool.take() {
            match distance::exchanges(pooled.client.read_facts(&self.storage)).await {
                // The pooled connection broke since the last attempt. The server may be up again, so reconnect.
                Err(fault) if fault.is_connection_reset() => {}
                result => return self.pool.finish(pooled, result),
            }
        }
        match self.query_new_connection().await {
            Err(fault) if fault.is_connection_reset() => Err(self.read_greeting_error().await.unwrap_or(fault)),
            result => result,
        }
    }

    async fn query_new_connection(&self) -> Result<ProbeFacts, ProbeError> {
        let mut pooled = self.connect().await?;
        let result = distance::exchanges(pooled.client.read_facts(&self.storage)).await;
        if result.is_ok() {
            self.pool.put_back(pooled);
        }
        result
    }

    /// Detects a server at its client limit, which sends an error on connect and closes. If the client has already sent
    /// data, the kernel discards that error, so this connects again and only reads.
    async fn read_greeting_error(&self) -> Option<ProbeError> {
        let address = Address::parse(&read_secret(&self.url).await.ok()?).ok()?;
        let ServerEndpoint::Tcp { host, port, tls: None } = &address.place else { return None };
        let mut stream = dial(&self.clients.names, host, *port).await.ok()?;
        let mut buffer = [0; 200];
        let length = tokio::time::timeout(GREETING_TIMEOUT, stream.read(&mut buffer)).await.ok()?.ok()?;
        let text = String::from_utf8_lossy(&buffer[..length]);
        let (code, message) = text.trim_end().strip_prefix('-')?.split_once(' ')?;
        (classify_refusal(code, message) == Refusal::Full)
            .then(|| ProbeError::local(CauseKind::Full, format!("{code} {message}")))
    }

    /// Adds for how long writes have been refused, which the server does not report.
    fn time_refusal(&self, mut facts: ProbeFacts) -> ProbeFacts {
        let mut since = lock(&self.refuses_since);
        *since = facts.commits_hang.and(Some(since.unwrap_or_else(Instant::now)));
        facts.commits_hang = since.map(|since| since.elapsed());
        facts
    }

    fn evaluate(&self, facts: &ProbeFacts) -> Result<(), ProbeError> {
        crate::sdk::prober::check_role(self.expect, facts.role)?;
        match (self.max_lag, facts.lag) {
            (Some(HumanDuration(limit)), Some(lag)) if lag.time > limit => {
                let text = format!(
                    "its primary has sent nothing for {}, more than {}",
                    HumanDuration(lag.time),
                    HumanDuration(limit)
                );
                Err(ProbeError::target(CauseKind::LagTooHigh, text))
            }
            _ => Ok(()),
        }
    }
}

const REDIS_CAUSES: &[CauseRow] = &[
    down(CauseKind::WrongRole, "the server does not have the role `expect`, or is a Sentinel"),
    down(
        CauseKind::NotServing,
        "the server cannot save to its disk, or its Redis Cluster is down or has slots without a master",
    ),
    down(CauseKind::LagTooHigh, "the replica has received nothing from its primary for longer than `max_lag`"),
    down(CauseKind::QueryFailed, "`PING` or `ROLE` failed, or the server is still loading its data"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid Redis protocol"),
    unknown(CauseKind::AuthenticationFailed, "the server rejected failoverd's credentials"),
    unknown(CauseKind::Full, "the server has reached its client limit. Clients that are connected keep working"),
];

impl ProbeParameters for RedisProbe {
    const ABOUT: &'static str = "Checks a Redis server, its role and its replication lag.";
    const CAUSES: &'static [&'static [CauseRow]] = &[REDIS_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["redis", "rediss"]);
        if self.expect == Some(Role::Primary) && self.max_lag.is_some() {
            warn_lag_on_primary(report, &at.key("max_lag"));
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Redis::new(self, context)?))
    }
}

impl Prober for Redis {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        match self.fetch_facts().await.map(|facts| self.time_refusal(facts)) {
            Ok(facts) => crate::sdk::prober::observation_with_facts(self.evaluate(&facts), facts, started.elapsed()),
            Err(fault) => fault.into(),
        }
    }
}

/// Returns a number that changes with every write of a client, unlike the offset, which also grows with the pings that
/// a master sends to its replicas. A snapshot resets the server's own count, and so counts as a write.
fn write_counter(persistence: &str) -> Option<u64> {
    let number = |field| info_field(persistence, field)?.parse::<u64>().ok();
    Some(number("rdb_last_save_time")?.wrapping_mul(1_000_000).wrapping_add(number("rdb_changes_since_last_save")?))
}

/// Returns [`ProbeFacts::instance`] from `INFO server`: the ID that the server draws at its start.
pub(crate) fn instance(info: &str) -> Option<String> {
    info_field(info, "run_id").map(str::to_owned)
}

/// Sends PING, ROLE and INFO in one round trip. Before Redis 7, INFO takes one section at a time.
async fn query_facts(connection: &mut MultiplexedConnection) -> Result<ProbeFacts, ProbeError> {
    let mut pipe = redis::pipe();
    pipe.cmd("PING").ignore().cmd("ROLE");
    // The changes are counted before the offset is read, so that the offset covers each of them.
    for section in ["persistence", "replication", "keyspace", "cluster", "server"] {
        pipe.cmd("INFO").arg(section);
    }
    let reply: Result<(redis::Value, String, String, String, String, String), RedisError> =
        pipe.query_async(connection).await;
    let (role, persistence, info, keyspace, cluster, server) = reply.map_err(|error| classify_error(&error))?;
    if info_field(&cluster, "cluster_enabled") == Some("1") {
        let reply: Result<String, RedisError> = redis::cmd("CLUSTER").arg("INFO").query_async(connection).await;
        check_cluster(&reply.map_err(|error| classify_error(&error))?)?;
    }
    let role = match &role {
        redis::Value::Array(parts) => parts.first().and_then(as_string),
        _ => None,
    };
    let role = match role.as_deref() {
        Some("master") => Role::Primary,
        Some("slave") => Role::Replica,
        // A sentinel holds no data.
        Some(other) => return Err(ProbeError::target(CauseKind::WrongRole, format!("it is a {}", truncate(other)))),
        None => return Err(ProbeError::target(CauseKind::Protocol, "ROLE gave no role")),
    };
    let is_master = role == Role::Primary;
    let required =
        if is_master && write_block::requires_replicas(&info) { required_replicas(connection).await } else { 0 };
    let is_fenced = required >= write_block::BLOCK;
    let good_replicas = info_field(&info, "min_slaves_good_slaves").and_then(|text| text.parse::<u64>().ok());
    let refuses_writes = !is_fenced && good_replicas.is_some_and(|good| good < required);
    Ok(ProbeFacts {
        commits_hang: refuses_writes.then_some(Duration::ZERO),
        keys: Some(count_keys(&keyspace)),
        instance: instance(&server),
        completed: write_counter(&persistence).filter(|_| is_master),
        read_only: if is_writable_replica(&info) { Some(false) } else { is_fenced.then_some(true) },
        ..parse_replication(role, &info)
    })
}

/// Checks the reply to `CLUSTER INFO`. A node answers PING and ROLE while it refuses all keys, and with
/// `cluster-require-full-coverage no` its state is `ok` while some keys have no master.
/// <https://redis.io/docs/latest/commands/cluster-info/>
fn check_cluster(info: &str) -> Result<(), ProbeError> {
    let count = |name| info_field(info, name).and_then(|text| text.parse::<u64>().ok()).unwrap_or_default();
    let unserved = CLUSTER_SLOTS.saturating_sub(count("cluster_slots_ok").saturating_add(count("cluster_slots_pfail")));
    let problem = match info_field(info, "cluster_state") {
        Some("ok") if unserved == 0 => return Ok(()),
        Some("ok") => format!("{unserved} of the {CLUSTER_SLOTS} slots of Redis Cluster have no master"),
        _ => "Redis Cluster is down: this node answers CLUSTERDOWN".to_owned(),
    };
    Err(ProbeError::target(CauseKind::NotServing, problem))
}

/// Returns `min-replicas-to-write` where it is in effect. It is at least 1 then, also if it cannot be read.
async fn required_replicas(connection: &mut MultiplexedConnection) -> u64 {
    let setting: Result<(String, u64), RedisError> =
        redis::cmd("CONFIG").arg("GET").arg(write_block::MIN_REPLICAS).query_async(connection).await;
    setting.map_or(1, |(_, required)| required)
}

fn as_string(value: &redis::Value) -> Option<String> {
    match value {
        redis::Value::BulkString(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        redis::Value::SimpleString(text) => Some(text.clone()),
        _ => None,
    }
}

fn truncate(text: &str) -> String {
    text.chars().take(40).collect()
}

/// Parses `INFO replication`.
fn parse_replication(role: Role, info: &str) -> ProbeFacts {
    let fields: HashMap<&str, &str> = info.lines().filter_map(|line| line.trim_end().split_once(':')).collect();
    let number = |name: &str| fields.get(name).and_then(|text| text.parse::<u64>().ok());
    let history = fields.get("master_replid").map(|text| truncate(text));
    let mut facts = ProbeFacts { role: Some(role), cluster: history.clone(), history, ..ProbeFacts::default() };
    match role {
        Role::Primary => {
            facts.offset = number("master_repl_offset");
            // `slave0:ip=…,port=…,state=online,offset=…,lag=…`
            facts.streaming = Some(fields.iter().any(|(name, value)| {
                name.strip_prefix("slave").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
                    && value.split(',').any(|part| part == "state=online")
            }));
            // Replication is always asynchronous, regardless of `min-replicas-to-write`.
            facts.synchronous = Some(false);
        }
        Role::Replica => {
            facts.offset = number("slave_repl_offset");
            // `-1` means that the primary has never sent anything.
            let silence = number("master_last_io_seconds_ago").map(Duration::from_secs);
            // Redis truncates to whole seconds, so the true age can be almost one second more.
            let age = silence.map(|silence| silence.saturating_add(Duration::from_secs(1)));
            let linked = fields.get("master_link_status") == Some(&"up");
            let streaming = linked && silence.is_none_or(|silence| silence <= MAX_LINK_SILENCE);
            facts.streaming = Some(streaming);
            // Replication cannot be paused, and a full copy is Redis repairing it by itself.
            if !linked && number("master_sync_in_progress") == Some(0) {
                facts.set(Symptom::ReplicationBroken);
            }
            facts.last_message = if linked { age } else { None };
            // While the replica is not streaming, it cannot know how much it has not received.
            if streaming {
                // The replica has everything that was written before the primary's last message.
                facts.lag = silence.map(|time| Lag {
                    time,
                    // Bytes read from the link but not applied yet (Redis 7 or later).
                    bytes: number("slave_read_repl_offset")
                        .zip(facts.offset)
                        .map(|(read, applied)| read.saturating_sub(applied)),
                });
            }
        }
    }
    facts
}

/// Classifies a login error. Unless the server is full, it is alive and has rejected the credentials.
fn classify_login_error(error: &RedisError) -> ProbeError {
    let fault = classify_error(error);
    if fault.kind == CauseKind::QueryFailed && server_error(error).is_some_and(|(code, _)| code == "ERR") {
        return ProbeError::local(CauseKind::AuthenticationFailed, fault.detail);
    }
    fault
}

fn classify_error(error: &RedisError) -> ProbeError {
    if let Some((code, message)) = server_error(error) {
        let text = format!("{code} {message}");
        return match classify_refusal(&code, &message) {
            Refusal::Credentials => ProbeError::local(CauseKind::AuthenticationFailed, text),
            Refusal::Full => ProbeError::local(CauseKind::Full, text),
            Refusal::Other if code == "MISCONF" => ProbeError::target(CauseKind::NotServing, text),
            Refusal::Other => ProbeError::target(CauseKind::QueryFailed, text),
        };
    }
    match (error.kind(), classify_chain(error)) {
        (_, Some(fault)) => fault,
        (ErrorKind::Io, None) => ProbeError::target(CauseKind::ConnectionReset, "the server closed the connection"),
        (_, None) => ProbeError::target(CauseKind::Protocol, error.category().to_owned()),
    }
}

/// Fuzzing entry point: parses `INFO replication` for each role.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_info(text: &str) {
    for role in [Role::Primary, Role::Replica] {
        let _facts = parse_replication(role, text);
    }
    let _state = check_cluster(text);
}

#[cfg(test)]
mod tests;
