//! Recognizes a primary that its agent keeps in recovery, as a fence or after a restart.

use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::postgres::client::Session;
use crate::postgres::configuration::lines;
use crate::postgres::quote::quote_literal;
use crate::sdk::clients::{Failure, FailureKind};
use model::{ProbeFacts, Role, Symptom};

/// The content of the agent's `standby.signal`. That of a real standby is empty.
pub(crate) const GUARD_TEXT: &str =
    "Written by failoverd agent: this primary restarts read-only until its role is confirmed.\n";

/// The setting that is `on` while the agent keeps a restarted primary read-only without a recovery.
pub(crate) const HELD_SETTING: &str = lines::HELD.name();

/// The setting that lists the timelines which a server began when it left such a recovery. An abandoned target may have
/// begun one with the same number at the same position, and their history files would be equal.
pub(crate) const OWN_TIMELINES: &str = lines::OWN_TIMELINES.name();

/// True if a primary began its current timeline by leaving such a recovery, and not as a promoted standby.
pub(crate) async fn is_on_own_timeline(session: &Session, deadline: Instant) -> Result<bool, Failure> {
    let sql = format!(
        "SELECT CASE WHEN pg_is_in_recovery() THEN false \
         ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint::text \
         = ANY (string_to_array(concat(current_setting('{OWN_TIMELINES}', true)), ' ')) END"
    );
    Ok(session.query_value(&sql, deadline).await? == "t")
}

/// A primary that is in recovery and follows no server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeldPrimary {
    pub(crate) timeline: u32,
    /// The end of its WAL.
    pub(crate) position: u64,
    /// False if it has only restarted.
    pub(crate) is_fenced: bool,
    has_standby: bool,
}

impl HeldPrimary {
    /// Returns the query for [`Self::parse`]. It selects no row on any other server.
    pub(crate) fn query() -> String {
        format!(
            "SELECT concat_ws(' ', greatest(min_recovery_end_timeline, timeline_id), pg_last_wal_replay_lsn() - '0/0', \
             current_setting('default_transaction_read_only'), \
             EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')) \
             FROM pg_control_recovery(), pg_control_checkpoint() \
             WHERE pg_is_in_recovery() AND current_setting('primary_conninfo') = '' \
             AND pg_read_binary_file('standby.signal', 0, 1000, true) = {}::bytea",
            quote_literal(GUARD_TEXT)
        )
    }

    pub(crate) fn parse(value: &str) -> Option<Self> {
        let mut words = value.split(' ');
        Some(Self {
            timeline: words.next()?.parse().ok()?,
            position: words.next()?.parse().ok()?,
            is_fenced: words.next()? == "on",
            has_standby: words.next()? == "t",
        })
    }

    /// Returns `None` for any other server, and to a role that may not read files.
    pub(crate) async fn fetch(session: &Session, deadline: Instant) -> Result<Option<Self>, Failure> {
        match session.query(&Self::query(), deadline).await {
            Ok(result) => Ok(result.first.into_iter().flatten().flatten().find_map(|value| Self::parse(&value))),
            Err(failure) if failure.kind == FailureKind::Denied => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Restates the facts that the server has reported as a standby.
    pub(crate) fn facts(self, as_standby: ProbeFacts) -> ProbeFacts {
        let mut facts = ProbeFacts {
            role: Some(Role::Primary),
            read_only: Some(true),
            streaming: Some(self.has_standby),
            offset: Some(self.position),
            history: Some(format!("{:x}", self.timeline)),
            transaction: as_standby.transaction,
            last_commit: as_standby.last_commit,
            limits: as_standby.limits,
            ..ProbeFacts::default()
        };
        if !self.is_fenced {
            facts.set(Symptom::Held);
            facts.set(Symptom::HeldByAgent);
        }
        facts
    }
}

/// Selects what a standby must share with a held primary: the recovery, the cluster and the timeline.
pub(crate) const LINEAGE_QUERY: &str = "SELECT concat_ws(' ', pg_is_in_recovery(), system_identifier, \
    (SELECT max(left(name, 8)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$')) FROM pg_control_system()";

/// The end of the WAL of a primary that a fence has restarted in recovery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FinalPosition {
    /// The result of [`LINEAGE_QUERY`].
    pub(crate) lineage: String,
    pub(crate) position: u64,
}

impl FinalPosition {
    /// Returns `None` for any other server.
    pub(crate) async fn fetch(session: &Session, deadline: Instant) -> Result<Option<Self>, Failure> {
        let Some(held) = HeldPrimary::fetch(session, deadline).await?.filter(|held| held.is_fenced) else {
            return Ok(None);
        };
        Ok(Some(Self { lineage: session.query_value(LINEAGE_QUERY, deadline).await?, position: held.position }))
    }
}

/// True for a primary that its agent would restart in recovery.
pub(crate) async fn is_guarded(session: &Session, deadline: Instant) -> bool {
    let guard = quote_literal(GUARD_TEXT);
    let sql = format!("SELECT pg_read_binary_file('standby.signal', 0, 1000, true) = {guard}::bytea");
    session.query_value(&sql, deadline).await.is_ok_and(|is_guarded| is_guarded == "t")
}
