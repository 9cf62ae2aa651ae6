//! Every global variable that we may set on a server, why, and when it goes. No other module writes `SET GLOBAL` or
//! `SET PERSIST` for a setting, and a test compares the table in `docs/mysql.md` with this one.
//!
//! A persisted line outranks the owner's option file for good. So a variable is only ever persisted as `ON`, and is turned
//! off by removing the line.
//! <https://dev.mysql.com/doc/refman/8.4/en/persisted-system-variables.html>

use super::state::{MysqlState, SEMI_SYNC_REPLICA, SEMI_SYNC_SOURCE};
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Session, quote_identifier};
use crate::sdk::traits::{ActionContext, ActionResult};

/// Selects the lines with which releases up to 0.5.0 turned a variable off.
const LEFTOVERS: &str = "SELECT VARIABLE_NAME FROM performance_schema.persisted_variables \
    JOIN performance_schema.variables_info USING (VARIABLE_NAME) WHERE VARIABLE_VALUE = 'OFF' \
    AND SET_USER = SUBSTRING_INDEX(USER(), '@', 1) AND VARIABLE_NAME IN \
    ('read_only', 'super_read_only', 'rpl_semi_sync_source_enabled', 'rpl_semi_sync_master_enabled')";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Variable {
    ReadOnly,
    SuperReadOnly,
    SemiSyncSource,
    SemiSyncReplica,
    EventScheduler,
    CloneDonors,
    CloneCa,
    CloneCertificate,
    CloneKey,
}

impl Variable {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "read_only",
            Self::SuperReadOnly => "super_read_only",
            Self::SemiSyncSource => SEMI_SYNC_SOURCE,
            Self::SemiSyncReplica => SEMI_SYNC_REPLICA,
            Self::EventScheduler => "event_scheduler",
            Self::CloneDonors => "clone_valid_donor_list",
            Self::CloneCa => "clone_ssl_ca",
            Self::CloneCertificate => "clone_ssl_cert",
            Self::CloneKey => "clone_ssl_key",
        }
    }

    /// Returns the statement that sets it to a literal until the next restart.
    pub(crate) fn set(self, literal: &str) -> String {
        format!("SET GLOBAL {} = {literal}", self.name())
    }

    /// Like [`Self::set`] for a switch, in the server's spelling. `None` if the server has no such variable.
    pub(crate) fn switch(self, state: &MysqlState, is_on: bool) -> Option<String> {
        Some(format!("SET GLOBAL {} = {}", state.variables.name(self.name())?, u8::from(is_on)))
    }

    /// Returns the statement that turns it on, also after a restart where the server can store that.
    pub(crate) fn persist_on(self, state: &MysqlState) -> Option<String> {
        let scope = if can_persist(state) { "PERSIST" } else { "GLOBAL" };
        Some(format!("SET {scope} {} = 1", state.variables.name(self.name())?))
    }

    /// Returns the statements that undo [`Self::persist_on`]. After a restart, the option file decides again.
    pub(crate) fn remove(self, state: &MysqlState) -> Option<String> {
        let (name, off) = (state.variables.name(self.name())?, self.switch(state, false)?);
        Some(if can_persist(state) { format!("RESET PERSIST IF EXISTS {name}; {off}") } else { off })
    }
}

fn can_persist(state: &MysqlState) -> bool {
    state.variables.is_on("persisted_globals_load")
}

/// Returns the variables that an earlier release has persisted as `OFF`. A user who may not read that is shown none.
pub(crate) async fn leftovers(session: &mut Session, state: &MysqlState) -> Result<Vec<String>, ClientError> {
    if !can_persist(state) {
        return Ok(Vec::new());
    }
    match session.query(LEFTOVERS).await {
        Err(ClientError::Server { code: 1142, .. }) => Ok(Vec::new()),
        rows => Ok(rows?.iter().map(|row| row.first().to_owned()).collect()),
    }
}

/// Removes the [`leftovers`]. That changes no running value.
pub(crate) async fn remove_leftovers(
    context: &ActionContext,
    session: &mut Session,
    state: &MysqlState,
) -> ActionResult<()> {
    for name in leftovers(session, state).await? {
        let name = quote_identifier(&name);
        session.execute(context, &format!("RESET PERSIST IF EXISTS {name}")).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Variable::{self, *};

    const ALL: [Variable; 9] = [
        ReadOnly,
        SuperReadOnly,
        SemiSyncSource,
        SemiSyncReplica,
        EventScheduler,
        CloneDonors,
        CloneCa,
        CloneCertificate,
        CloneKey,
    ];

    /// Returns why we set a variable, and when that ends.
    fn purpose(variable: Variable) -> (&'static str, &'static str) {
        match variable {
            ReadOnly => ("On, to fence a server or keep a replica read-only", "At its promotion"),
            SuperReadOnly => ("The same on MySQL, where it is persisted", "At its promotion"),
            SemiSyncSource => (
                "Off on a replica, and on a promoted server whose commits would wait for nobody",
                "When it is the primary and its replica acknowledges, or at a restart",
            ),
            SemiSyncReplica => ("On and persisted, with `semi_synchronous = true`", "When you remove it"),
            EventScheduler => {
                ("Off during a copy; on at a promotion if it was on on the primary", "After the copy; at a restart")
            }
            CloneDonors | CloneCa | CloneCertificate | CloneKey => ("To clone the primary", "After the clone"),
        }
    }

    #[test]
    fn manual_lists_every_variable() {
        let row = |variable: Variable| {
            let (why, end) = purpose(variable);
            format!("| `{}` | {why} | {end} |\n", variable.name())
        };
        let table = format!("| Variable | Why | When it goes |\n|---|---|---|\n{}\n", ALL.map(row).concat());
        assert!(include_str!("../../../../docs/mysql.md").contains(&table), "docs/mysql.md lacks:\n{table}");
    }
}
