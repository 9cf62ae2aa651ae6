//! Probes a MySQL or MariaDB server: its availability, its role and its position.
//!
//! The position is a number of transactions, taken from GTID sets. No lag is reported: on a silent link, a replica
//! reports `Seconds_Behind_Source` as 0 for a minute. The kernel compares the positions of both servers instead.

mod divergence;
mod lineage;
pub(crate) mod marks;
mod primaries;
mod storage;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use self::lineage::Lineage;
use self::storage::Storage;
use super::client::address::{Address, SslMode};
use super::client::error::ClientError;
use super::client::{Flavor, Session, setup};
use super::probe_settings::MysqlProbe;
use super::rebuild;
use super::server::state::{Channel, MysqlState};
use super::server::{epoch, read_only};
use super::settings::URL_SCHEMES;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::connection_cache::{CachedConnection, ConnectionCache};
use crate::sdk::prober::replay_meter::ReplayMeter;
use crate::sdk::prober::storage_watch::StorageWatch;
use crate::sdk::prober::{ProbeBuildError, ProbeClients, ProbeContext, check_role, distance, observation_with_facts};
use crate::sdk::sync::lock;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::{Cause, CauseKind, Follower, HumanDuration, Lag, OffsetUnit, ProbeFacts, ProbeObservation, Role, Symptom};

/// A commit that has waited this long is unlikely to be acknowledged soon.
const COMMIT_HANG_THRESHOLD: Duration = Duration::from_secs(3);

const MYSQL_CAUSES: &[CauseRow] = &[
    degraded(
        CauseKind::CommitsHang,
        "commits have waited for a semi-synchronous replica or for the disk for more than 3 s",
    ),
    down(CauseKind::NotServing, "writes wait for free space on the disk"),
    down(CauseKind::WrongRole, "the server does not have the role `expect`"),
    down(CauseKind::QueryFailed, "`query` failed, the server reported an error, or its Galera node is not ready"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid MySQL protocol"),
    unknown(CauseKind::AuthenticationFailed, "the server rejected failoverd's credentials or host"),
    unknown(CauseKind::LocalPermission, "the user lacks a privilege, or has reached a limit of its own"),
    unknown(CauseKind::LocalSettings, "`ssl-mode` or the user's plugin does not fit, or `query` has a syntax error"),
    unknown(CauseKind::Full, "the server has no free connection. Clients that are connected keep working"),
];

impl ProbeParameters for MysqlProbe {
    const ABOUT: &'static str = "Checks a MySQL or MariaDB server, its role and its GTIDs.";
    const CAUSES: &'static [&'static [CauseRow]] = &[MYSQL_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        let mut fields = Fields::new(report, at);
        fields.url("url", &self.url, URL_SCHEMES).file("ca_file", self.ca_file.as_deref());
        if let Some(query) = &self.query {
            fields.not_empty("query", query);
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        if let SecretText::Plain(text) = &self.url {
            // An option file may name the user.
            Address::parse(text, None, &|_| Ok([("user".to_owned(), "any".to_owned())].into()))
                .map_err(|error| ProbeBuildError::new("url", error.to_string()))?;
        }
        Ok(Box::new(Mysql {
            params: self.clone(),
            clients: context.clients.clone(),
            timeout: context.timeout,
            pool: ConnectionCache::new(context.nudge.clone()),
            lacks_tls: AtomicBool::new(false),
            tracker: Mutex::default(),
            lineage: Mutex::default(),
            instance: Mutex::default(),
            storage: StorageWatch::new(),
        }))
    }
}

struct Mysql {
    params: MysqlProbe,
    clients: ProbeClients,
    timeout: Duration,
    pool: ConnectionCache<Session>,
    /// True if the last connection was made without TLS. The server logs each handshake that is broken off.
    lacks_tls: AtomicBool,
    tracker: Mutex<Tracker>,
    lineage: Mutex<Lineage>,
    storage: StorageWatch,
    /// It is read once for each connection.
    instance: Mutex<Option<String>>,
}

/// Returns [`ProbeFacts::instance`]. The end of a `UUID()` holds the machine's address and a number that the server
/// draws at its start. Its own IDs would not do: a clone has the same, and so have many unrelated servers.
/// <https://dev.mysql.com/doc/refman/8.4/en/miscellaneous-functions.html#function_uuid>
pub(crate) async fn fetch_instance(session: &mut Session) -> Result<Option<String>, ClientError> {
    let query = "SELECT CONCAT_WS('-', 'mysql', @@hostname, @@port, @@server_id, RIGHT(UUID(), 17)) AS instance";
    match session.query(query).await {
        Err(ClientError::Server { .. }) => Ok(None),
        rows => Ok(rows?.first().map(|row| row.text("instance").to_owned())),
    }
}

impl Mysql {
    async fn connect(&self) -> Result<CachedConnection<Session>, ProbeError> {
        let address = Address::load(&self.params.url, self.params.ca_file.as_deref()).await;
        let mut address = address.map_err(ClientError::from)?;
        if self.lacks_tls.swap(false, Ordering::Relaxed) && address.ssl_mode == SslMode::Preferred {
            address.ssl_mode = SslMode::Disabled;
        }
        let ips = self.clients.names.lookup(&address.host).await?;
        let session = Session::open(&address, &ips, self.deadline()).await?;
        *lock(&self.instance) = None;
        self.lacks_tls.store(session.address.ssl_mode == SslMode::Disabled, Ordering::Relaxed);
        Ok(self.pool.adopt(session, std::future::pending()))
    }

    /// Returns a deadline after that of the runner, which knows what a timeout is to be blamed on.
    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout * 2 + distance::MAX_ALLOWANCE
    }

    async fn run_checks(&self, session: &mut Session) -> Result<ProbeFacts, ProbeError> {
        let started = Instant::now();
        distance::begin_reading();
        session.deadline = self.deadline();
        if self.params.query.is_some() {
            // The last attempt has left the session with the settings for the user's query.
            session.prefetch(&[&setup::session(), &MysqlState::query(session.flavor)]).await?;
            session.query(&setup::session()).await?;
        }
        let state = MysqlState::fetch(session).await?;
        if state.manager().is_some() && state.status.text("wsrep_ready") == "OFF" {
            return Err(ProbeError::target(CauseKind::QueryFailed, "its Galera node has no quorum, or is not in sync"));
        }
        let mut facts = lock(&self.tracker).record(&state, started, self.timeout);
        lock(&self.lineage).record(session, &state, &mut facts);
        facts.instance = lock(&self.instance).clone();
        if facts.instance.is_none() {
            facts.instance = fetch_instance(session).await?;
            lock(&self.instance).clone_from(&facts.instance);
        }
        self.check_storage(session, &mut facts).await?;
        facts.epoch = epoch::read_without_waiting(session).await?;
        if rebuild::is_incomplete(session, &state).await? {
            // Its GTIDs no longer describe its data.
            (facts.offset, facts.promoted_at) = (None, None);
        } else if read_only::is_held(session, &state).await? {
            facts.set(Symptom::Held);
        }
        if facts.synchronous == Some(true) {
            let sql = if state.flavor == Flavor::Mysql { "SHOW REPLICAS" } else { "SHOW REPLICA HOSTS" };
            let replicas = match session.query(sql).await {
                Err(ClientError::Server { .. }) => Vec::new(),
                result => result?,
            };
            facts.waits_for = replicas.iter().map(|replica| follower(replica.text("server_id"), true)).collect();
        }
        if let Some(query) = &self.params.query {
            // A query that outlives its attempt would pile up on the server.
            let limit = match state.flavor {
                Flavor::Mysql => format!("max_execution_time = {}", self.timeout.as_millis()),
                Flavor::Mariadb => format!("max_statement_time = {}", self.timeout.as_secs_f32()),
            };
            let settings = setup::FOR_USERS_STATEMENT;
            session.query(&format!("{settings}; SET SESSION sql_mode = DEFAULT, {limit}; {query}")).await?;
        }
        Ok(facts)
    }

    /// Looks for stuck commits if none has finished for a while, and semi-synchronous replication does not explain that.
    async fn check_storage(&self, session: &mut Session, facts: &mut ProbeFacts) -> Result<(), ProbeError> {
        if self.storage.is_due(facts) || self.storage.is_full() {
            let is_suspect =
                self.storage.has_stored_nothing(facts.offset.unwrap_or_default()) && facts.commits_hang.is_none();
            let found = if is_suspect { storage::inspect(session).await? } else { Storage::Works };
            self.storage.set_full(found != Storage::Works);
            if found == Storage::Full {
                return Err(ProbeError::target(
                    CauseKind::NotServing,
                    "its disk is full, and writes wait for free space",
                ));
            }
        }
        self.storage.report(facts);
        Ok(())
    }

    async fn fetch_facts(&self) -> Result<ProbeFacts, ProbeError> {
        if let Some(mut cached) = self.pool.take() {
            match self.run_checks(&mut cached.client).await {
                // The connection broke since the last attempt. The server may be up again.
                Err(error) if error.is_connection_reset() => {}
                result => return self.pool.finish(cached, result),
            }
        }
        let mut fresh = Box::pin(self.connect()).await?;
        let result = self.run_checks(&mut fresh.client).await;
        result.inspect(|_| self.pool.put_back(fresh))
    }
}

impl Prober for Mysql {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        let facts = match self.fetch_facts().await {
            Ok(facts) => facts,
            Err(error) => return error.into(),
        };
        let hang = facts.commits_hang.filter(|waited| *waited > COMMIT_HANG_THRESHOLD).map(|waited| {
            let awaited = if facts.has(Symptom::StorageFull) { "the disk" } else { "a semi-synchronous replica" };
            let text = format!("commits have waited for {awaited} for {} s", waited.as_secs());
            Cause::new(CauseKind::CommitsHang, text)
        });
        match observation_with_facts(check_role(self.params.expect, facts.role), facts, started.elapsed()) {
            ProbeObservation::Up { latency, facts, .. } => ProbeObservation::Up { latency, facts, degraded: hang },
            other => other,
        }
    }
}

/// Returns the identity of a replica. A source does not say which of its replicas acknowledge, so it names them all, and
/// one that does not acknowledge takes a name that matches none of them.
fn follower(server_id: &str, acknowledges: bool) -> Follower {
    let suffix = if acknowledges { "" } else { ", asynchronous" };
    Follower { name: Some(format!("server {server_id}{suffix}")), slot: None }
}

/// Derives facts from consecutive states of a server.
#[derive(Default)]
struct Tracker {
    /// The previous state, and the start of the attempt that read it.
    previous: Option<(Instant, MysqlState)>,
    /// The identity of the server's last source.
    last_source: Option<String>,
    /// The start of the attempt after which the replica last received a transaction, while its stream lasts.
    received_after: Option<Instant>,
    /// The last time at which no commit waited, or a replica had just acknowledged one.
    acknowledged_at: Option<Instant>,
    replay: ReplayMeter,
}

impl Tracker {
    fn record(&mut self, state: &MysqlState, now: Instant, timeout: Duration) -> ProbeFacts {
        let mut facts =
            ProbeFacts { role: Some(state.role()), offset_unit: OffsetUnit::Transactions, ..ProbeFacts::default() };
        match (state.role(), state.channel()) {
            (Role::Primary, _) => {
                self.describe_primary(state, &mut facts);
                self.describe_semi_sync(state, now, timeout, &mut facts);
            }
            (Role::Replica, Some(channel)) => {
                self.describe_replica(state, channel, &mut facts);
                // An applier that is stopped has no rate.
                let backlog = if channel.is_applying() { state.backlog().count() } else { 0 };
                let applied = state.replicated.position(channel.source_id.as_deref().unwrap_or_default());
                facts.replay_time = self.replay.record(now, applied, backlog);
            }
            (Role::Replica, None) => {}
        }
        // The members of a cluster share one log, and several sources have no common one.
        if !state.has_gtids() || state.manager().is_some() || state.channels.len() > 1 {
            (facts.offset, facts.promoted_at) = (None, None);
        }
        self.previous = Some((now, state.clone()));
        facts
    }

    fn describe_primary(&self, state: &MysqlState, facts: &mut ProbeFacts) {
        facts.read_only = Some(!state.is_writable());
        facts.history = Some(state.id().to_owned());
        facts.offset = Some(state.executed.position(state.id()));
        facts.promoted_at = self.last_source.as_deref().map(|source| state.replicated.position(source));
    }

    fn describe_replica(&mut self, state: &MysqlState, channel: &Channel, facts: &mut ProbeFacts) {
        self.last_source = channel.source_id.clone().or(self.last_source.take());
        facts.history.clone_from(&channel.source_id);
        if state.is_writable() {
            facts.read_only = Some(false);
        }
        facts.source = Some(channel.source());
        facts.streaming = Some(channel.is_streaming());
        if channel.is_broken() {
            facts.set(Symptom::ReplicationBroken);
            facts.replication_error = channel.problem().as_deref().map(one_line);
        }
        // A promotion applies the relay log, unless the applier fails.
        let received = if channel.has_applier_failed() {
            state.replicated.clone()
        } else {
            state.replicated.union(&channel.retrieved)
        };
        facts.offset = match state.flavor {
            Flavor::Mysql => channel.source_id.as_deref().map(|source| received.position(source)),
            // MariaDB forgets the ID of its source when it restarts.
            Flavor::Mariadb => Some(received.position("")),
        };
        let behind = Duration::from_secs(channel.status.number("seconds_behind_source"));
        facts.to_replay = (!state.backlog().is_empty()).then_some(Lag { time: behind, bytes: None });
        if channel.status.text("replica_io_running") == "Yes" {
            let acknowledges = state.status.is_on("rpl_semi_sync_replica_status");
            facts.follower = Some(follower(state.variables.text("server_id"), acknowledges));
        }
        let received_after = self.previous.as_ref().and_then(|(at, previous)| {
            let has_received = previous.channel()?.retrieved != channel.retrieved && !channel.retrieved.is_empty();
            has_received.then_some(*at)
        });
        self.received_after = received_after.or(self.received_after).filter(|_| channel.is_streaming());
        facts.last_message = self.received_after.map(|at| at.elapsed());
    }

    /// Semi-synchronous replication turns asynchronous when a commit has waited for its timeout. It counts only if that
    /// has not happened since the previous attempt, and cannot happen before a later one would notice.
    fn describe_semi_sync(&mut self, state: &MysqlState, now: Instant, timeout: Duration, facts: &mut ProbeFacts) {
        let has_changed = |counter: &str| {
            self.previous
                .as_ref()
                .is_some_and(|(_, previous)| previous.status.text(counter) != state.status.text(counter))
        };
        let is_waiting = state.status.is_on("rpl_semi_sync_source_wait_sessions");
        let has_progressed = !is_waiting || has_changed("rpl_semi_sync_source_yes_tx");
        let has_fallen_back = has_changed("rpl_semi_sync_source_no_tx");
        let is_first = self.previous.is_none();
        let interval = self.previous.as_ref().map(|(at, _)| now.saturating_duration_since(*at)).unwrap_or_default();
        let since = if has_progressed { now } else { self.acknowledged_at.unwrap_or(now) };
        self.acknowledged_at = Some(since);
        let waited = now.saturating_duration_since(since);
        facts.commits_hang = is_waiting.then_some(waited);

        let patience = Duration::from_millis(state.variables.number("rpl_semi_sync_source_timeout"));
        let is_on = state.status.is_on("rpl_semi_sync_source_status")
            && state.variables.is_on("rpl_semi_sync_source_wait_no_replica")
            && !has_fallen_back
            && !(is_first && is_waiting)
            && patience > waited + interval * 2 + timeout;
        facts.synchronous_for = is_on.then(|| patience.saturating_sub(waited));
        let replicas = state.status.number("rpl_semi_sync_source_clients");
        if is_on && replicas == 0 {
            // Commits hang, so the replica that they last waited for still has all of them.
            facts.streaming = Some(false);
        } else {
            facts.synchronous = Some(is_on && replicas <= state.required_acknowledgements());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::client::row::Row;

    const TIMEOUT: Duration = Duration::from_secs(1);

    /// Builds a row from `name=value` words. The first of two equal names counts.
    fn row(text: &str) -> Row {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        Row::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    fn mysql(channel: Option<&str>, gtids: &str, variables: &str, status: &str) -> MysqlState {
        let channels: Vec<Row> = channel.into_iter().map(row).collect();
        let variables = row(&format!("{variables} gtid_mode=ON server_uuid=b server_id=2"));
        MysqlState::parse(Flavor::Mysql, &channels, &row(gtids), variables, row(status)).unwrap()
    }

    #[test]
    fn position_is_what_a_promotion_would_have_of_the_source() {
        let replica = |channel: &str| {
            let channel = format!("{channel} Source_UUID=a Retrieved_Gtid_Set=a:8-12 Seconds_Behind_Source=0");
            mysql(Some(&channel), "executed=a:1-9,b:1-500", "read_only=ON", "")
        };
        let mut tracker = Tracker::default();
        let facts = tracker.record(&replica("Replica_IO_Running=Yes Replica_SQL_Running=Yes"), Instant::now(), TIMEOUT);
        assert_eq!(
            (facts.offset, facts.history.as_deref(), facts.lag, facts.missing),
            (Some(12), Some("a"), None, None)
        );
        let facts = tracker.record(&replica("Replica_SQL_Running=No Last_SQL_Errno=1062"), Instant::now(), TIMEOUT);
        assert_eq!((facts.offset, facts.streaming), (Some(9), Some(false)));
        let promoted = mysql(None, "executed=a:1-12,b:1-500 owned=b:501#7", "read_only=OFF", "");
        let facts = tracker.record(&promoted, Instant::now(), TIMEOUT);
        assert_eq!((facts.role, facts.offset, facts.promoted_at), (Some(Role::Primary), Some(501), Some(12)));
    }

    #[test]
    fn last_transaction_is_remembered_while_the_stream_lasts() {
        let mut tracker = Tracker::default();
        let mut has_heard = |running: &str, retrieved: &str| {
            let channel =
                format!("Replica_IO_Running={running} Replica_SQL_Running=Yes Retrieved_Gtid_Set={retrieved}");
            let state = mysql(Some(&channel), "executed=a:1-8", "read_only=ON", "");
            tracker.record(&state, Instant::now(), TIMEOUT).last_message.is_some()
        };
        assert!(!has_heard("Yes", "a:8"), "its age is unknown");
        assert!(has_heard("Yes", "a:8-9"));
        assert!(has_heard("Yes", "a:8-9"), "a primary need not write between any two attempts");
        assert!(!has_heard("Connecting", "a:8-9"));
        assert!(!has_heard("Yes", "a:8-9"));
    }

    #[test]
    fn semi_synchronous_counts_only_while_it_cannot_have_timed_out() {
        let (mut tracker, start) = (Tracker::default(), Instant::now());
        for (second, status, expected) in [
            (0, "", true),
            (1, "clients=2", false),
            (2, "wait_sessions=1", true),
            (5, "wait_sessions=1", false),
            (6, "wait_sessions=1", true),
            (7, "wait_sessions=1", true),
            (8, "wait_sessions=1", false),
            // The replica still counts as a client.
            (12, "status=OFF no_tx=4", false),
            (13, "no_tx=9", false),
            (14, "no_tx=9", true),
        ] {
            let words = format!("{status} status=ON clients=1 no_tx=0");
            let status: Vec<String> =
                words.split_whitespace().map(|word| format!("Rpl_semi_sync_master_{word}")).collect();
            let variables = "rpl_semi_sync_master_timeout=10000 rpl_semi_sync_master_wait_no_slave=ON";
            let state = mysql(None, "", variables, &status.join(" "));
            let facts = tracker.record(&state, start + Duration::from_secs(second), TIMEOUT);
            assert_eq!(facts.synchronous, Some(expected), "at {second} s");
            if second == 7 {
                assert_eq!(facts.synchronous_for, Some(Duration::from_secs(4)), "a commit has waited since 1 s");
            }
        }
    }

    #[test]
    fn member_of_a_cluster_or_server_without_gtids_has_no_position() {
        for variables in ["group_replication_group_name=x", "wsrep_provider=/galera.so wsrep_on=ON", "gtid_mode=OFF"] {
            let facts = Tracker::default().record(&mysql(None, "executed=b:1", variables, ""), Instant::now(), TIMEOUT);
            assert_eq!(facts.offset, None, "{variables}");
        }
    }
}
