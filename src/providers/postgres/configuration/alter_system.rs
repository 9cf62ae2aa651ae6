//! Reads our lines through `pg_file_settings`, and changes them with `ALTER SYSTEM`, which managed services and operators
//! withhold.

use std::time::Instant;

use super::entries::{Configuration, SettingLine, Visibility};
use super::lines::{self, Line};
use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// `allow_alter_system` exists from PostgreSQL 17, and also binds superusers.
const STATUS_QUERY: &str =
    "SELECT coalesce(current_setting('allow_alter_system', true), 'on') || ' ' || current_setting('is_superuser')";
/// The condition for a row of `pg_file_settings` after which the server reads no further file. A row without a name and a
/// file, beside others, only says that the removal of a line waits for a restart.
pub(crate) const UNREADABLE_FILE: &str =
    "(name IS NULL AND (sourcefile IS NOT NULL OR NOT EXISTS (SELECT FROM pg_file_settings WHERE name IS NOT NULL)))";
/// The SQLSTATE returned before PostgreSQL 15, which has no `has_parameter_privilege`.
const UNDEFINED_FUNCTION: &str = "42883";

/// Fails with [`FailureKind::Denied`] if the server would refuse to change `line`. `alternative` ends the message.
pub(crate) async fn check(session: &Session, line: Line, alternative: &str, deadline: Instant) -> Result<(), Failure> {
    let setting = line.name();
    let denied = |reason: String| Err(Failure::new(FailureKind::Denied, format!("{reason}, or {alternative}")));
    match session.query_value(STATUS_QUERY, deadline).await?.split_once(' ') {
        Some(("off", _)) => {
            return denied(format!("allow_alter_system is off, so {setting} cannot be changed: turn it on"));
        }
        Some((_, "on")) => return Ok(()),
        _ => {}
    }
    if is_granted(session, setting, deadline).await? {
        return Ok(());
    }
    denied(format!("the user may not run ALTER SYSTEM: grant it for {setting}"))
}

async fn is_granted(session: &Session, setting: &str, deadline: Instant) -> Result<bool, Failure> {
    let sql = format!("SELECT has_parameter_privilege({}, 'ALTER SYSTEM')::text", quote_literal(setting));
    match session.query_value(&sql, deadline).await {
        Err(failure) if failure.code.as_deref() != Some(UNDEFINED_FUNCTION) => Err(failure),
        granted => Ok(granted.is_ok_and(|granted| granted == "true")),
    }
}

/// Reads the settings of [`lines`] from the files as they are now, in one round trip.
pub(crate) async fn read(session: &Session, deadline: Instant) -> Result<Configuration, Failure> {
    let names: Vec<String> = lines::ALL.iter().map(|line| quote_literal(line.name())).collect();
    let sql = format!(
        "SELECT concat(lower(name)) AS name, concat(setting) AS value, concat(sourcefile) AS file, \
         coalesce(sourceline, 0) AS line FROM pg_file_settings \
         WHERE {UNREADABLE_FILE} OR lower(name) IN ({}) OR name LIKE 'failoverd.%' ORDER BY seqno",
        names.join(", ")
    );
    match session.query_all::<SettingLine>(&sql, deadline).await {
        Ok(entries) if entries.iter().all(|entry| !entry.name.is_empty()) => {
            Ok(Configuration::new(entries, Visibility::All))
        }
        Err(failure) if failure.kind != FailureKind::Denied => Err(failure),
        _ => Ok(Configuration::new(Vec::new(), Visibility::Nothing)),
    }
}

/// Makes the edits of `configuration`. They have no effect before the next reload.
pub(crate) async fn save(
    context: &ActionContext,
    session: &Session,
    configuration: &Configuration,
    deadline: Instant,
) -> ActionResult<()> {
    let mut statements = Vec::new();
    for edit in &configuration.edits {
        let name = &edit.name;
        if name.contains('.') {
            // A login may have been granted only PostgreSQL's own settings. A promotion must not fail for one of ours.
            if !session.is_superuser() && !is_granted(session, name, deadline).await? {
                continue;
            }
            // Before PostgreSQL 17, the session must know a custom setting.
            statements.push(format!("SET {name} = ''; RESET {name}"));
        }
        statements.push(match &edit.value {
            Some(value) => format!("ALTER SYSTEM SET {name} = {}", quote_literal(value)),
            None => format!("ALTER SYSTEM RESET {name}"),
        });
    }
    if !statements.is_empty() {
        let permit = context.acquire_permit()?;
        session.execute_each(permit, &statements, deadline).await.map_err(WriteFailure::preparatory)?;
    }
    Ok(())
}

/// Reads the configuration, and makes the edits of `change`. They have no effect before the next reload.
pub(crate) async fn edit(
    context: &ActionContext,
    session: &Session,
    deadline: Instant,
    change: impl FnOnce(&mut Configuration),
) -> ActionResult<()> {
    let mut configuration = read(session, deadline).await?;
    change(&mut configuration);
    save(context, session, &configuration, deadline).await
}
