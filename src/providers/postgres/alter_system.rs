//! Changes settings with `ALTER SYSTEM`, which managed services and operators withhold.

use std::time::Instant;

use super::quote::quote_literal;
use crate::postgres::client::Session;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// `allow_alter_system` exists from PostgreSQL 17, and also binds superusers.
const STATUS_QUERY: &str =
    "SELECT coalesce(current_setting('allow_alter_system', true), 'on') || ' ' || current_setting('is_superuser')";
/// The SQLSTATE returned before PostgreSQL 15, which has no `has_parameter_privilege`.
const UNDEFINED_FUNCTION: &str = "42883";

/// Fails with [`FailureKind::Denied`] if the server would refuse to change `setting`. `alternative` ends the message.
pub(crate) async fn check(
    session: &Session,
    setting: &str,
    alternative: &str,
    deadline: Instant,
) -> Result<(), Failure> {
    let denied = |reason: String| Err(Failure::new(FailureKind::Denied, format!("{reason}, or {alternative}")));
    match session.query_value(STATUS_QUERY, deadline).await?.split_once(' ') {
        Some(("off", _)) => {
            return denied(format!("allow_alter_system is off, so {setting} cannot be changed: turn it on"));
        }
        Some((_, "on")) => return Ok(()),
        _ => {}
    }
    let is_granted = format!("SELECT has_parameter_privilege({}, 'ALTER SYSTEM')::text", quote_literal(setting));
    match session.query_value(&is_granted, deadline).await {
        Ok(granted) if granted == "true" => Ok(()),
        Err(failure) if failure.code.as_deref() != Some(UNDEFINED_FUNCTION) => Err(failure),
        _ => denied(format!("the user may not run ALTER SYSTEM: grant it for {setting}")),
    }
}

/// Writes a setting. It has no effect before the next reload.
pub(crate) async fn set(
    context: &ActionContext,
    session: &Session,
    setting: &str,
    value: &str,
    deadline: Instant,
) -> ActionResult<()> {
    let mut statements = Vec::new();
    if setting.contains('.') {
        // Before PostgreSQL 17, the session must know a custom setting.
        statements.push(format!("SET {setting} = ''; RESET {setting}"));
    }
    statements.push(format!("ALTER SYSTEM SET {setting} = {}", quote_literal(value)));
    let permit = context.acquire_permit()?;
    session.execute_each(permit, &statements, deadline).await.map_err(WriteFailure::preparatory)?;
    Ok(())
}
