//! The readiness check that all actions that change a cluster share.

use std::time::Instant;

use crate::patroni::client::Client;
use crate::patroni::client::snapshot::Snapshot;
use crate::postgres::client::Session;
use crate::postgres::replication::questions::ServerCheck;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question};

// Each query selects a problem with its remedy, or no row.
const NO_STANDBY: &str = "SELECT 'with synchronous_mode_strict its commits would wait for a second member; add one, \
    or turn that off' WHERE NOT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')";
const NO_REWIND_HINTS: &str = "SELECT 'pg_rewind needs data checksums or wal_log_hints; turn wal_log_hints on' \
    WHERE current_setting('data_checksums') = 'off' AND current_setting('wal_log_hints') = 'off'";
const OVERRIDDEN: &str = "SELECT 'default_transaction_read_only is set by ALTER SYSTEM, which overrides Patroni; reset it' \
    FROM pg_file_settings WHERE name = 'default_transaction_read_only' AND sourcefile LIKE '%/postgresql.auto.conf'";

/// A cluster, with a session of its leader.
pub(super) struct Check<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) leader: &'a Session,
    pub(super) deadline: Instant,
}

impl DatabaseCheck for Check<'_> {
    async fn answer(&mut self, question: Question) -> Result<Answer, Failure> {
        let config = &self.snapshot.config;
        let own_query = match question {
            Question::CommitsAlone if config.is_strictly_synchronous() => Some(NO_STANDBY),
            Question::ServesOldPrimary => Some(NO_REWIND_HINTS),
            Question::FenceHolds => Some(OVERRIDDEN),
            _ => None,
        };
        if let Some(sql) = own_query {
            let row = self.leader.query(sql, self.deadline).await?.first;
            if let Some(problem) = row.into_iter().flatten().flatten().next() {
                return Ok(Answer::No(problem));
            }
        }
        // In synchronous mode, Patroni names only members that stream.
        let names = config.is_synchronous().then_some("");
        ServerCheck { session: self.leader, names, deadline: self.deadline }.answer(question).await
    }
}

/// Checks that the cluster accepts changes and the superuser. Returns its state and a session of its leader.
pub(super) async fn check_access(client: &Client, deadline: Instant) -> Result<(Snapshot, Session), Failure> {
    let api = client.find_api(deadline).await?;
    client.wake(&api, deadline).await?;
    let snapshot = client.read_from(api, deadline).await?;
    let session = client.connect_leader(&snapshot, deadline).await?;
    if session.query_value("SELECT current_setting('is_superuser')", deadline).await? != "on" {
        return Err(Failure::new(FailureKind::Denied, "the PostgreSQL user is not a superuser; set `user`"));
    }
    Ok((snapshot, session))
}

/// Checks that `etcd` holds this cluster. A fence would otherwise be written to another one, or to none.
pub(super) async fn check_etcd(client: &Client, snapshot: &Snapshot, deadline: Instant) -> Result<(), Failure> {
    let as_denied = |failure: Failure| match failure.kind {
        FailureKind::Again | FailureKind::Unknown => failure,
        _ => Failure { kind: FailureKind::Denied, ..failure },
    };
    let Some(stored) = client.read_etcd(deadline).await.map_err(as_denied)? else { return Ok(()) };
    if stored.members.iter().any(|member| snapshot.members.iter().any(|other| other.api == member.api)) {
        return Ok(());
    }
    Err(Failure::new(FailureKind::Denied, "`etcd` holds another cluster than `api` leads to; check `scope`"))
}
