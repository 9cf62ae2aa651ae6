//! Answers the questions of readiness for a self-managed server.

use std::time::Instant;

use super::synchronous::StandbyNames;
use crate::postgres::client::Session;
use crate::postgres::configuration::alter_system::UNREADABLE_FILE;
use crate::postgres::standby::commit_hang_reason;
use crate::sdk::clients::Failure;
use crate::sdk::failure::one_line;
use crate::sdk::readiness::acceptable_finding;
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question};
use model::{Aspect, Finding};

// Each query selects a problem with its remedy, or no row.
const PROMOTABLE: &str = "SELECT 'its transactions would stay read-only, because default_transaction_read_only is on \
    in ' || coalesce(sourcefile, source) || ': remove it there' FROM pg_settings \
    WHERE name = 'default_transaction_read_only' AND setting = 'on' \
    AND (source = 'command line' OR sourcefile NOT LIKE '%/postgresql.auto.conf')";
const SERVES_OLD_PRIMARY: &str = "SELECT 'its pg_hba.conf lets no other machine replicate from it: add a line for the \
    database `replication`' WHERE NOT EXISTS (SELECT FROM pg_hba_file_rules WHERE 'replication' = ANY (database) \
    AND auth_method <> 'reject' AND (type <> 'local' AND address !~ '^(127\\.|::1$|localhost$|samehost$)' \
    OR coalesce(host(inet_server_addr()), '::1') ~ '^(127\\.|::1$)'))";
const COMPLETE: &str = "SELECT 'its replay ends at ' || name || ': remove that setting' FROM pg_settings \
    WHERE name ~ '^recovery_target(_lsn|_name|_time|_xid)?$' AND setting <> '' AND pg_is_in_recovery()";
const FENCE_HOLDS: &str = "SELECT name || ' is set on its command line, where a fence cannot change it: move it to \
    postgresql.conf' FROM pg_settings \
    WHERE name IN ('default_transaction_read_only', 'synchronous_standby_names') AND source = 'command line'";
const RESTART_KEEPS_ROLE: &str = "SELECT 'it could neither reload its settings nor restart: ' || \
    concat_ws(': ', sourcefile || ':' || sourceline, error) FROM pg_file_settings \
    WHERE error LIKE 'unrecognized%'";

/// The server that a step changes.
pub(crate) struct ServerCheck<'a> {
    pub(crate) session: &'a Session,
    /// The `synchronous_standby_names` that the step sets.
    pub(crate) names: Option<&'a str>,
    pub(crate) deadline: Instant,
}

impl DatabaseCheck for ServerCheck<'_> {
    async fn answer(&mut self, question: Question) -> Result<Answer, Failure> {
        let restart = format!("{RESTART_KEEPS_ROLE} OR {UNREADABLE_FILE}");
        let sql = match question {
            Question::Promotable => PROMOTABLE,
            Question::CommitsAlone => {
                let own = StandbyNames::fetch(self.session, self.deadline).await?;
                let names = self.names.unwrap_or(own.unfenced());
                let hang = if own.would_commit(names) { None } else { commit_hang_reason(names, "") };
                return Ok(Answer::unless(hang));
            }
            Question::ServesOldPrimary => SERVES_OLD_PRIMARY,
            Question::Complete => COMPLETE,
            Question::FenceHolds => FENCE_HOLDS,
            Question::RestartKeepsRole => &restart,
        };
        let row = self.session.query(sql, self.deadline).await?.first;
        Ok(Answer::unless(row.into_iter().flatten().flatten().next().map(|problem| one_line(&problem))))
    }
}

/// Selects the slots of other consumers than standbys: the logical ones, and those of `pg_receivewal` and the like,
/// which replay nothing.  Standbys can keep a `failover` slot (PostgreSQL 17), which the agent checks.
const CONSUMER_SLOTS: &str = "SELECT coalesce(string_agg(slot_name || ' (' || slot_type || ')', ', ' ORDER BY slot_name), '') \
    FROM pg_replication_slots s LEFT JOIN pg_stat_replication ON pid = active_pid \
    WHERE NOT temporary AND NOT pg_is_in_recovery() AND to_jsonb(s) ->> 'failover' IS DISTINCT FROM 'true' \
    AND (slot_type = 'logical' OR state = 'streaming' AND replay_lsn IS NULL AND application_name <> 'pg_basebackup')";

/// Returns a finding that names the slots of a primary whose consumers a move would cut off.
pub(crate) async fn check_slots(session: &Session, subject: &str, deadline: Instant) -> Option<Finding> {
    match session.query_value(CONSUMER_SLOTS, deadline).await {
        Ok(slots) => lost_slots(subject, &slots),
        Err(failure) => Some(Finding::unknown(subject, Aspect::Matches, failure.reason)),
    }
}

/// Returns the finding for a list of such slots, unless it is empty.
pub(crate) fn lost_slots(subject: &str, slots: &str) -> Option<Finding> {
    if slots.is_empty() {
        return None;
    }
    let slots = one_line(slots);
    let problem =
        format!("its replication slots do not move with the service, so their consumers must start again: {slots}");
    Some(acceptable_finding(format!("{subject} (slots)"), Aspect::Matches, "replication_slots", problem))
}

/// Selects what is wrong with `synchronized_standby_slots` of a primary (PostgreSQL 17), or no row.
/// <https://www.postgresql.org/docs/current/runtime-config-replication.html#GUC-SYNCHRONIZED-STANDBY-SLOTS>
const SYNCHRONIZED_SLOTS: &str = "SELECT 'names the slot ' || slot || ', which it does not have, so the consumers of \
    its failover slots get nothing: name the slot of its standby there' \
    FROM regexp_split_to_table(lower(current_setting('synchronized_standby_slots', true)), '[ ,\"]+') slot \
    WHERE slot <> '' AND slot NOT IN (SELECT slot_name FROM pg_replication_slots) AND NOT pg_is_in_recovery() \
    UNION ALL SELECT 'is empty until a standby streams through a slot, so consumers may get ahead of the standby' \
    WHERE current_setting('synchronized_standby_slots', true) = '' AND NOT pg_is_in_recovery() \
    AND current_setting('failoverd.overridden_synchronized_standby_slots', true) <> ''";

/// Returns a finding if the logical consumers of a primary wait for no standby, or for one that cannot come.
pub(crate) async fn check_synchronized_slots(session: &Session, subject: &str, deadline: Instant) -> Option<Finding> {
    let problem = session.query(SYNCHRONIZED_SLOTS, deadline).await.ok()?.first?.pop()??;
    let problem = one_line(&format!("its synchronized_standby_slots {problem}"));
    Some(acceptable_finding(format!("{subject} (consumers)"), Aspect::Matches, "replication_slots", problem))
}
