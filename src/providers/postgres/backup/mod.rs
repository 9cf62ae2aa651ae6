//! Takes and restores backups, and verifies the result by row counts.

mod archive;
mod base_backup;
pub(super) mod compare_counts;
pub(super) mod compare_live;
mod lineage;
pub(super) mod point_in_time;
mod progress;
pub(super) mod restore;
pub(crate) mod restore_marker;
pub(super) mod restore_rows;
pub mod row_counts;
mod rows;
pub(super) mod settings;
mod side;
pub(super) mod take_dump;
mod tools;
