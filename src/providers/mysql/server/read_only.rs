//! Sets and lifts the fence, and tests that a server takes writes.

use std::time::Duration;

use super::events::{Events, SCHEDULER_QUERY};
use super::state::{MysqlState, SEMI_SYNC_SOURCE};
use super::variables::Variable;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session};
use crate::sdk::failure::{Failure, WriteFailure};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};
use model::{Role, Verified};

/// The time that running writes get to finish before their sessions are ended.
const GRACE: Duration = Duration::from_millis(400);
/// Lists the sessions. `information_schema.PROCESSLIST` would need a temporary table, and so room on the disk.
pub(crate) const SESSIONS: &str = "SHOW PROCESSLIST";
const SERVER_USERS: [&str; 3] = ["system user", "event_scheduler", "unauthenticated user"];
const CLIENT_COMMANDS: &[&str] = &["Query", "Execute", "Sleep", "Prepare", "Fetch"];
const EVENT_COMMANDS: &[&str] = &["Connect"];
/// Select the switches that were not set by the server's options.
const MYSQL_SET_BY_SQL: &str = "SELECT VARIABLE_NAME FROM performance_schema.variables_info \
    WHERE VARIABLE_NAME IN ('read_only', 'super_read_only') AND VARIABLE_SOURCE IN ('DYNAMIC', 'PERSISTED')";
pub(crate) const MARIADB_SET_BY_SQL: &str = "SELECT LOWER(VARIABLE_NAME) FROM information_schema.SYSTEM_VARIABLES \
    WHERE VARIABLE_NAME = 'READ_ONLY' AND GLOBAL_VALUE_ORIGIN = 'SQL'";
/// The session has ended meanwhile, or is that of a system account.
const CANNOT_KILL: [Option<&str>; 2] = [Some("1094"), Some("1095")];

/// Returns the statements that lift the fence. Releases up to 0.5.0 persisted both variables.
fn lift_statements(state: &MysqlState) -> String {
    let each = [Variable::SuperReadOnly, Variable::ReadOnly].into_iter().filter_map(|variable| variable.remove(state));
    each.collect::<Vec<_>>().join("; ")
}

/// Makes the server refuse writes. The statement waits for running writes and blocks new ones meanwhile, so a second
/// connection ends the sessions that delay it.
pub(crate) async fn set(context: &ActionContext, session: &mut Session, state: &MysqlState) -> ActionResult<()> {
    let (address, ip, id, deadline) = (session.address.clone(), session.ip, session.id(), session.deadline);
    let mut is_semi_sync_released = false;
    // Unlike PERSIST, GLOBAL holds no lock that the second connection needs.
    let variable = if state.flavor == Flavor::Mysql { Variable::SuperReadOnly } else { Variable::ReadOnly };
    let sql = variable.set("1");
    let persist = variable.persist_on(state).unwrap_or_else(|| sql.clone());
    // It goes in the same message, but has a result of its own: its failure leaves the server fenced.
    let next = [persist.as_str(), SCHEDULER_QUERY];
    let unblock = async {
        tokio::time::sleep(GRACE).await;
        let mut helper = Session::open(&address, &[ip], deadline).await?;
        end_sessions(context, &mut helper, id, &mut is_semi_sync_released).await
    };
    let mut result = tokio::select! {
        result = session.execute_and_prefetch(context, &sql, &next) => result,
        Err(error) = unblock => Err(ActionError::after_write(error)),
    };
    if is_semi_sync_released && let Some(statement) = Variable::SemiSyncSource.switch(state, true) {
        // The first connection may still be blocked.
        let mut helper = Session::open(&address, &[ip], deadline).await?;
        result = result.and(helper.execute(context, &statement).await);
    }
    result?;
    session.query(&persist).await?;
    if let Some(events) = Events::passing_the_fence(session).await? {
        events.suspend(context, session).await?;
        kill_by_command(context, session, EVENT_COMMANDS, id).await?;
    }
    Ok(())
}

/// Ends the sessions of users that are in one of the states `commands`, but for `spared`.
async fn kill_by_command(
    context: &ActionContext,
    session: &mut Session,
    commands: &[&str],
    spared: u32,
) -> ActionResult<()> {
    let mut rows = session.query(SESSIONS).await?;
    rows.retain(|row| {
        commands.contains(&row.text("command"))
            && !SERVER_USERS.contains(&row.text("user"))
            && row.number("id") != u64::from(spared)
    });
    kill(context, session, &rows).await
}

/// Ends the sessions in the column `id` of `rows`, but for this one.
pub(crate) async fn kill(context: &ActionContext, session: &mut Session, rows: &[Row]) -> ActionResult<()> {
    let own = u64::from(session.id());
    for id in rows.iter().map(|row| row.number("id")).filter(|id| *id != own) {
        match session.execute(context, &format!("KILL CONNECTION {id}")).await {
            Err(ActionError::Write(WriteFailure(failure))) if CANNOT_KILL.contains(&failure.code.as_deref()) => {}
            result => result?,
        }
    }
    Ok(())
}

/// Ends all client sessions but `spared`, again and again. A MySQL commit that waits for a semi-synchronous replica
/// outlives its session, and is released by turning that off: `is_released` then says so. Its client has been
/// disconnected by then, so it gets no acknowledgement.
async fn end_sessions(
    context: &ActionContext,
    session: &mut Session,
    spared: u32,
    is_released: &mut bool,
) -> ActionResult<!> {
    loop {
        kill_by_command(context, session, CLIENT_COMMANDS, spared).await?;
        tokio::time::sleep(GRACE).await;
        let state = MysqlState::fetch(session).await?;
        let is_waiting =
            state.variables.is_on(SEMI_SYNC_SOURCE) && state.status.is_on("rpl_semi_sync_source_wait_sessions");
        if let Some(statement) = Variable::SemiSyncSource.switch(&state, false)
            && is_waiting
        {
            *is_released = true;
            session.execute(context, &statement).await?;
        }
    }
}

/// True for a primary that is read-only just because it has started so: neither a fence nor a person has set that since.
pub(crate) async fn is_held(session: &mut Session, state: &MysqlState) -> Result<bool, ClientError> {
    if state.role() != Role::Primary || state.is_writable() || state.variables.is_on("innodb_read_only") {
        return Ok(false);
    }
    match session.query(if state.flavor == Flavor::Mysql { MYSQL_SET_BY_SQL } else { MARIADB_SET_BY_SQL }).await {
        Ok(rows) => Ok(!rows.iter().any(|row| state.variables.is_on(row.first()))),
        Err(ClientError::Server { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the reason that a restart would lift the fence. `starts_read_only` is what the configuration claims.
pub(crate) async fn restart_problem(
    session: &mut Session,
    state: &MysqlState,
    starts_read_only: bool,
) -> Result<Option<String>, Failure> {
    let remedy = match state.flavor {
        Flavor::Mysql if starts_read_only || state.variables.is_on("persisted_globals_load") => return Ok(None),
        Flavor::Mysql => "it ignores SET PERSIST; turn persisted_globals_load on, and do not use --no-defaults",
        Flavor::Mariadb => {
            // After SET GLOBAL, the server no longer knows what its option file says.
            let was_set = !session.query(MARIADB_SET_BY_SQL).await?.is_empty();
            let survives = if was_set { starts_read_only } else { state.is_fenced() };
            if survives {
                return Ok(None);
            }
            "set read_only in its option file, and `starts_read_only = true`; then run `SET GLOBAL read_only = 0` on \
             the primary, or restart it"
        }
    };
    Ok(Some(format!("the fence will not survive a restart of the server: {remedy}")))
}

/// Makes a stopped replica forget its source, and then take writes.
pub(crate) async fn detach_and_lift(
    context: &ActionContext,
    session: &mut Session,
    state: &MysqlState,
) -> ActionResult<()> {
    session.execute(context, &format!("RESET REPLICA ALL; {}", lift_statements(state))).await
}

/// Makes the server writable.
pub(crate) async fn lift(context: &ActionContext, session: &mut Session, state: &MysqlState) -> ActionResult<()> {
    session.execute(context, &lift_statements(state)).await
}

/// Commits a statement that changes no data, and passes through the binary log like any write.
pub(crate) async fn prove_writable(session: &mut Session, state: &MysqlState) -> Result<Verified, Failure> {
    // An administrator can write despite `read_only`, and a write on a replica would be an errant transaction.
    if !state.is_writable() || state.channel().is_some_and(|channel| channel.is_applying()) {
        return Ok(Verified::NotYet { evidence: state.describe() });
    }
    // Each further attempt would leave another session waiting.
    if state.status.is_on("rpl_semi_sync_source_status")
        && !state.status.is_on("rpl_semi_sync_source_clients")
        && state.status.is_on("rpl_semi_sync_source_wait_sessions")
    {
        return Ok(Verified::NotYet {
            evidence: "commits wait for a semi-synchronous replica, and none is connected".into(),
        });
    }
    session.query("DROP TABLE IF EXISTS failoverd.write_test").await?;
    Ok(Verified::yes("it is a primary, and has committed a test write"))
}
