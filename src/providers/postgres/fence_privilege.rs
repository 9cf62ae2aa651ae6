//! Checks that the user of `postgres.fence` may run `ALTER SYSTEM`, which managed services withhold.

use std::time::Instant;

use crate::postgres::client::Session;
use crate::sdk::clients::{Failure, FailureKind};

const IS_SUPERUSER: &str = "SELECT (current_setting('is_superuser') = 'on')::text";
const IS_GRANTED: &str = "SELECT has_parameter_privilege('default_transaction_read_only', 'ALTER SYSTEM')::text";
/// The SQLSTATE returned before PostgreSQL 15, which has no `has_parameter_privilege`.
const UNDEFINED_FUNCTION: &str = "42883";

/// Fails with [`FailureKind::Denied`] if the fence would be refused.
pub(crate) async fn check(session: &Session, deadline: Instant) -> Result<(), Failure> {
    if session.query_value(IS_SUPERUSER, deadline).await? == "true" {
        return Ok(());
    }
    match session.query_value(IS_GRANTED, deadline).await {
        Ok(granted) if granted == "true" => Ok(()),
        Err(failure) if failure.code.as_deref() != Some(UNDEFINED_FUNCTION) => Err(failure),
        _ => Err(Failure::new(
            FailureKind::Denied,
            "the user may not run ALTER SYSTEM: grant it for default_transaction_read_only, or on Amazon RDS use rds.fence",
        )),
    }
}
