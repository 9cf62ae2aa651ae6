//! Reads a PostgreSQL server's role and replication state, usually in one round trip.
//!
//! A pooler rules out prepared statements, so the server plans each query anew, and that costs more than running it.
//! Each role therefore has a short query of its own, which calls the functions behind the statistics views and leaves
//! the arithmetic to this module. It returns no row on a server with the other role.

pub(crate) mod primary;
mod row;
pub(crate) mod standby;

use crate::sdk::prober::classify::ProbeError;
use model::{CauseKind, ProbeFacts, Role};

/// Reads only the role, for servers that have no WAL positions.
pub(crate) const ROLE_QUERY: &str = "SELECT pg_is_in_recovery()";

/// Parses the result of `pg_is_in_recovery()` into facts that contain only the role.
pub(crate) fn parse_role(recovery: Option<&str>) -> Result<ProbeFacts, ProbeError> {
    let role = match recovery {
        Some("t") => Role::Replica,
        Some("f") => Role::Primary,
        _ => return Err(ProbeError::target(CauseKind::Protocol, "pg_is_in_recovery() gave neither true nor false")),
    };
    Ok(ProbeFacts { role: Some(role), ..ProbeFacts::default() })
}

/// Fuzzing entry point: parses lines of `COLUMN=VALUE` as the row of each query.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_row(text: &str) {
    let row = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    let _facts = (primary::facts(&row, &Default::default()), standby::facts(&row, None, standby::Previously::Broken));
}
