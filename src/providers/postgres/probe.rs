//! Probes a PostgreSQL server: its availability, role and replication lag.
//!
//! A server that rejects the probe's own credentials or settings is alive; `probe_errors` classifies such errors.

pub(super) mod errors;
mod marks;
mod queries;
mod replication;
mod stuck_replay;
mod transit;

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use self::queries::{first_row, optional_value};
use self::replication::ReplicationReader;
use self::stuck_replay::StuckReplay;
use super::PostgresProbe;
use super::epoch::NEWEST_EPOCH_QUERY;
use super::replication::held::{HELD_SETTING, HeldPrimary};
use super::replication::timeline;
use super::settings::URL_SCHEMES;
use crate::postgres::client::conninfo::{Address, ServerEndpoint};
use crate::postgres::probe::errors::{Phase, classify_error};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_file, validate_not_empty, warn_lag_on_primary};
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::net::tls::VerifyMode;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::{ProbeError, classify_io};
use crate::sdk::prober::connection_cache::{CachedConnection, ConnectionCache};
use crate::sdk::prober::dial::dial;
use crate::sdk::prober::epoch_cache::CachedEpoch;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::storage_watch::{StorageWatch, WriteCounts};
use crate::sdk::prober::{ProbeBuildError, ProbeClients, ProbeContext, distance, read_secret};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{Cause, CauseKind, Epoch, Fork, HumanDuration, ProbeFacts, ProbeObservation, Role, Symptom};

/// A commit that has waited this long is unlikely to finish soon on its own.
const COMMIT_HANG_THRESHOLD: Duration = Duration::from_secs(3);

/// To read the epoch, the server parses all its configuration files.
const EPOCH_MAX_AGE: Duration = Duration::from_secs(10);

/// The expression for [`ProbeFacts::instance`]. A standby and a clone have the cluster's identifier, but not its start.
pub(crate) const INSTANCE: &str = "'postgres-' || (SELECT system_identifier FROM pg_control_system()) || '-' || extract(epoch FROM pg_postmaster_start_time())";

/// Selects the cluster, and whether the role may read the epoch. The server would log each read that it denies.
const SESSION_COLUMNS: &str = "system_identifier || ' ' || (has_table_privilege('pg_file_settings', 'SELECT') \
    AND has_function_privilege('pg_show_all_file_settings()', 'EXECUTE'))";

const WRITE_COUNTS_QUERY: &str = "SELECT sum(tup_inserted) || ' ' || sum(xact_rollback) FROM pg_stat_database";

/// Spills about 140 kB to a temporary file in the data directory. That needs no privilege, and writes no WAL.
const DISK_TEST: &str =
    "SET LOCAL work_mem = '64kB'; SET LOCAL temp_tablespaces = ''; SELECT count(*) FROM generate_series(1, 10000)";

/// See [`PostgresProbe`].
pub(crate) struct Postgres {
    url: SecretText,
    expect: Option<Role>,
    query: Option<String>,
    max_lag: Option<HumanDuration>,
    max_lag_bytes: Option<u64>,
    ca_file: Option<PathBuf>,
    clients: ProbeClients,
    timeout: Duration,
    pool: ConnectionCache<Session>,
    replication: ReplicationReader,
    stuck_replay: StuckReplay,
    /// The time since which the primary has lacked the standby that its commits wait for.
    blocked_since: Mutex<Option<Instant>>,
    storage: StorageWatch,
}

struct Session {
    client: Client,
    cluster: Option<String>,
    instance: Option<String>,
    /// The start of the server's timeline, cached for each `history` that it reports.
    fork: Mutex<Option<(Option<String>, Option<Fork>)>>,
    may_read_epoch: bool,
    epoch: Mutex<Option<CachedEpoch>>,
}

impl Session {
    async fn read_epoch(&self) -> Result<Option<Epoch>, ProbeError> {
        if !self.may_read_epoch {
            return Ok(None);
        }
        Ok(optional_value(&self.client, NEWEST_EPOCH_QUERY).await?.and_then(|epoch| epoch.parse().ok()).map(Epoch))
    }

    async fn cached_fork(&self, history: Option<&String>) -> Result<Option<Fork>, ProbeError> {
        let cached = self.fork.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some((_, fork)) = cached.filter(|(cached_history, _)| cached_history.as_ref() == history) {
            return Ok(fork);
        }
        let fork = self.read_fork(history).await?;
        *self.fork.lock().unwrap_or_else(PoisonError::into_inner) = Some((history.cloned(), fork.clone()));
        Ok(fork)
    }

    async fn read_fork(&self, history: Option<&String>) -> Result<Option<Fork>, ProbeError> {
        let has_parent = |number: &String| number != "1";
        if !history.is_none_or(has_parent) {
            return Ok(None);
        }
        let number = async {
            match history {
                Some(history) => Ok(Some(history.clone())),
                None => optional_value(&self.client, timeline::CONTROL_FILE_TIMELINE_QUERY).await,
            }
        };
        let (may_read, number) =
            tokio::try_join!(optional_value(&self.client, timeline::CAN_READ_HISTORY_QUERY), number)?;
        let number = number.filter(|number| has_parent(number) && may_read.as_deref() == Some("true"));
        let Some(number) = number.and_then(|number| u32::from_str_radix(&number, 16).ok()) else { return Ok(None) };
        let file = optional_value(&self.client, &timeline::history_query(number)).await?;
        Ok(file.and_then(|file| timeline::parse_fork(number, &file)))
    }
}

impl Postgres {
    /// Creates the probe. A URL given by reference is validated only when it is used.
    pub(crate) fn new(config: &PostgresProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        if let SecretText::Plain(text) = &config.url {
            Address::parse(text, config.ca_file.as_deref()).map_err(|reason| ProbeBuildError::new("url", reason))?;
        }
        if let Some(path) = config.ca_file.as_deref() {
            context.clients.trust.config(VerifyMode::Chain, Some(path))?;
        }
        Ok(Self {
            url: config.url.clone(),
            expect: config.expect,
            query: config.query.clone(),
            max_lag: config.max_lag,
            max_lag_bytes: config.max_lag_bytes,
            ca_file: config.ca_file.clone(),
            clients: context.clients.clone(),
            timeout: context.timeout,
            pool: ConnectionCache::new(context.nudge.clone()),
            replication: ReplicationReader::new(),
            stuck_replay: StuckReplay::default(),
            blocked_since: Mutex::default(),
            storage: StorageWatch::new(),
        })
    }

    async fn connect(&self) -> Result<CachedConnection<Session>, ProbeError> {
        let text = read_secret(&self.url).await?;
        let credentials = |reason: String| ProbeError::local(CauseKind::LocalCredentials, reason);
        let target = Address::parse(&text, self.ca_file.as_deref())
            .map_err(|reason| credentials(format!("the url {reason}")))?;
        match &target.place {
            ServerEndpoint::Tcp { host, address, port } => {
                let stream = dial(&self.clients.names, address, *port).await?;
                match target.tls {
                    Some(check) => {
                        let tls = self
                            .clients
                            .trust
                            .config(check, target.ca_file.as_deref())
                            .map_err(|error| credentials(error.to_string()))?;
                        self.log_in(&target.config, stream, MakeRustlsConnect::new((*tls).clone()), host).await
                    }
                    None => self.log_in(&target.config, stream, NoTls, host).await,
                }
            }
            ServerEndpoint::Unix(path) => {
                let stream = UnixStream::connect(path).await.map_err(|error| classify_io(&error))?;
                self.log_in(&target.config, stream, NoTls, "").await
            }
        }
    }

    async fn log_in<S, T>(
        &self,
        config: &tokio_postgres::Config,
        stream: S,
        mut tls: T,
        host: &str,
    ) -> Result<CachedConnection<Session>, ProbeError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: MakeTlsConnect<S>,
        T::Stream: Send + 'static,
    {
        let tls = tls
            .make_tls_connect(host)
            .map_err(|_| ProbeError::target(CauseKind::Tls, "the host is not a server name"))?;
        let connected = in_stage(Stage::Handshake, config.connect_raw(stream, tls)).await;
        let (client, connection) = connected.map_err(|error| classify_error(&error, Phase::Login))?;
        let driver = async move {
            // A connection error surfaces in the query that it interrupts.
            let _ = connection.await;
        };
        let session = Session {
            client,
            cluster: None,
            instance: None,
            fork: Mutex::default(),
            may_read_epoch: false,
            epoch: Mutex::default(),
        };
        let mut pooled = self.pool.adopt(session, driver);
        crate::postgres::client::settings::apply(&pooled.client.client).await;
        let query = format!("SELECT {SESSION_COLUMNS} || ' ' || {INSTANCE} FROM pg_control_system()");
        let value = optional_value(&pooled.client.client, &query).await?.unwrap_or_default();
        if let [cluster, may_read_epoch, instance] = value.split(' ').collect::<Vec<_>>()[..] {
            pooled.client.instance = Some(instance.to_owned());
            pooled.client.cluster = Some(cluster.to_owned());
            pooled.client.may_read_epoch = may_read_epoch == "true";
        }
        Ok(pooled)
    }

    /// Reads the role and lag, then runs the configured query.
    ///
    /// A standby that has lost its primary must not need more round trips than before: a distant one would time out
    /// just when it is needed. So queries that do not depend on each other are sent together.
    async fn run_checks(&self, session: &Session) -> Result<ProbeFacts, ProbeError> {
        distance::begin_reading();
        let mut facts = self.replication.read(&session.client).await?;
        // A held primary has no source, so its replication is never broken.
        let may_be_held = facts.role == Some(Role::Replica)
            && facts.streaming == Some(false)
            && !facts.has(Symptom::ReplicationBroken);
        if may_be_held && session.may_read_epoch {
            facts = match optional_value(&session.client, &HeldPrimary::query())
                .await?
                .as_deref()
                .and_then(HeldPrimary::parse)
            {
                Some(held) => held.facts(facts),
                // A hold may have ended between the two queries.
                None => self.replication.read(&session.client).await?,
            };
        }
        if facts.role == Some(Role::Primary) && facts.read_only == Some(true) && !facts.has(Symptom::Held) {
            let query = format!("SELECT current_setting('{HELD_SETTING}', true)");
            if optional_value(&session.client, &query).await?.as_deref() == Some("on") {
                facts.set(Symptom::Held);
                facts.set(Symptom::HeldByAgent);
            }
        }
        self.stuck_replay.check(&session.client, &mut facts, session.may_read_epoch).await?;
        let cached = lock(&session.epoch).filter(|cached| cached.is_current(&facts, EPOCH_MAX_AGE));
        let epoch = async {
            match cached {
                Some(cached) => Ok(cached),
                None => Ok(CachedEpoch::new(session.read_epoch().await?, &facts)),
            }
        };
        let fork =
            async { if facts.offset.is_some() { session.cached_fork(facts.history.as_ref()).await } else { Ok(None) } };
        let (epoch, fork) = tokio::try_join!(epoch, fork)?;
        lock(&session.epoch).insert(epoch).report(&mut facts);
        facts.cluster.clone_from(&session.cluster);
        facts.instance.clone_from(&session.instance);
        facts.fork = fork;
        if self.storage.is_due(&facts) {
            self.check_disk(&session.client).await?;
        }
        self.storage.report(&mut facts);
        if let Some(query) = &self.query {
            // A query that outlives its attempt would pile up on the server, one per interval. `SET LOCAL` in the same
            // message expires with it, even behind a pooler.
            let limit = self.timeout.as_millis().clamp(1, i32::MAX as u128);
            let bounded = format!("SET LOCAL statement_timeout = {limit}; {query}");
            first_row(&session.client, &bounded).await.map_err(|error| classify_error(&error, Phase::Query))?;
        }
        Ok(facts)
    }

    /// Tests the disk if transactions fail and no row is inserted. A healthy server is spared the temporary file.
    async fn check_disk(&self, client: &Client) -> Result<(), ProbeError> {
        let counts = optional_value(client, WRITE_COUNTS_QUERY).await?.and_then(|counts| {
            let (stored, refused) = counts.split_once(' ')?;
            Some(WriteCounts { stored: stored.parse().ok()?, refused: refused.parse().ok()? })
        });
        if counts.is_some_and(|counts| self.storage.has_only_refused(counts)) || self.storage.is_full() {
            let result = first_row(client, DISK_TEST).await;
            self.storage.set_full(result.is_err_and(|error| error.code() == Some(&SqlState::DISK_FULL)));
        }
        Ok(())
    }

    async fn fetch_facts(&self) -> Result<ProbeFacts, ProbeError> {
        if let Some(pooled) = self.pool.take() {
            match self.run_checks(&pooled.client).await {
                // The pooled connection broke since the last attempt. The server may be up again, so reconnect.
                Err(fault) if fault.is_connection_reset() => {}
                result => return self.pool.finish(pooled, result),
            }
        }
        let pooled = self.connect().await?;
        let result = self.run_checks(&pooled.client).await;
        if result.is_ok() {
            self.pool.put_back(pooled);
        }
        result
    }

    /// Reports that commits would hang, also while none is waiting: clients may cancel theirs, or have given up.
    fn track_blocked_commits(&self, facts: Option<&mut ProbeFacts>) {
        let mut since = lock(&self.blocked_since);
        match facts {
            Some(facts)
                if facts.read_only == Some(false) && facts.streaming.is_some() && facts.synchronous.is_none() =>
            {
                facts.commits_hang = facts.commits_hang.max(Some(since.get_or_insert_with(Instant::now).elapsed()));
            }
            _ => *since = None,
        }
    }

    fn evaluate(&self, facts: &ProbeFacts) -> Result<(), ProbeError> {
        crate::sdk::prober::check_role(self.expect, facts.role)?;
        // Unknown lag is not high lag: a standby whose primary has just died must not be reported down. The policy
        // separately refuses to promote on unknown lag (S5).
        let Some(lag) = facts.lag else { return Ok(()) };
        if let Some(HumanDuration(limit)) = self.max_lag
            && lag.time > limit
        {
            let text = format!("{} behind, more than {}", HumanDuration(lag.time), HumanDuration(limit));
            return Err(ProbeError::target(CauseKind::LagTooHigh, text));
        }
        match (self.max_lag_bytes, lag.bytes) {
            (Some(limit), Some(bytes)) if bytes > limit => {
                Err(ProbeError::target(CauseKind::LagTooHigh, format!("{bytes} bytes behind, more than {limit}")))
            }
            _ => Ok(()),
        }
    }
}

pub(crate) const POSTGRES_CAUSES: &[CauseRow] = &[
    degraded(
        CauseKind::CommitsHang,
        "for more than 3 s, a commit has waited for a synchronous standby, or the disk has been full",
    ),
    down(CauseKind::WrongRole, "the server does not have the role `expect`"),
    down(CauseKind::LagTooHigh, "the replica lags more than `max_lag` or `max_lag_bytes`"),
    down(CauseKind::NotServing, "the server refuses every login because of its storage, or recovers from a crash"),
    down(CauseKind::QueryFailed, "`query` failed, or the server reported another error"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid PostgreSQL protocol"),
    unknown(CauseKind::AuthenticationFailed, "the server rejected failoverd's credentials"),
    unknown(CauseKind::LocalPermission, "the user lacks a privilege, or has reached its own connection limit"),
    unknown(
        CauseKind::LocalSettings,
        "the server rejected the options or the `sslmode` in `url`, or the syntax of `query`",
    ),
    unknown(CauseKind::Full, "the server has no free connection. Clients that are connected keep working"),
];

impl ProbeParameters for PostgresProbe {
    const ABOUT: &'static str = "Checks a PostgreSQL server, its role and its replication lag.";
    const CAUSES: &'static [&'static [CauseRow]] = &[POSTGRES_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, URL_SCHEMES);
        if let Some(query) = &self.query {
            validate_not_empty(report, &at.key("query"), query);
        }
        if self.expect == Some(Role::Primary) && (self.max_lag.is_some() || self.max_lag_bytes.is_some()) {
            warn_lag_on_primary(report, &at.key(if self.max_lag.is_some() { "max_lag" } else { "max_lag_bytes" }));
        }
        validate_file(report, &at.key("ca_file"), self.ca_file.as_deref());
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Postgres::new(self, context)?))
    }
}

impl Prober for Postgres {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        let mut result = self.fetch_facts().await;
        self.track_blocked_commits(result.as_mut().ok());
        match result {
            Ok(facts) => {
                let hang_cause = facts.commits_hang.filter(|age| *age > COMMIT_HANG_THRESHOLD).map(|age| {
                    let age = HumanDuration::secs(age.as_secs());
                    let text = if facts.has(Symptom::StorageFull) {
                        format!("the disk has been full for {age}: writes fail")
                    } else {
                        format!("commits have waited for a synchronous standby for {age}: writes are blocked")
                    };
                    Cause::new(CauseKind::CommitsHang, text)
                });
                match crate::sdk::prober::observation_with_facts(self.evaluate(&facts), facts, started.elapsed()) {
                    ProbeObservation::Up { latency, facts, .. } => {
                        ProbeObservation::Up { latency, facts, degraded: hang_cause }
                    }
                    other => other,
                }
            }
            Err(fault) => fault.into(),
        }
    }
}

#[cfg(test)]
mod tests;
