//! Restores dumps, and verifies the result by row counts.

pub(super) mod compare_counts;
pub(super) mod restore;
pub(crate) mod restore_marker;
pub mod row_counts;
