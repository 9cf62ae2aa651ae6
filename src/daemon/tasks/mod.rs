//! Periodic background tasks: journal archiving, capacity measurement, row counts and readiness checks.

pub(super) mod archive;
pub(super) mod capacity;
pub(super) mod readiness;
pub(super) mod row_counts;
