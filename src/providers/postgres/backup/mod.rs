//! Takes and restores backups, and verifies the result by row counts.

mod archive;
pub(crate) mod base_backup;
pub(super) mod compare_counts;
pub(super) mod compare_live;
mod copy;
pub(crate) mod copy_check;
mod in_place;
mod lineage;
mod loader;
#[doc(hidden)]
pub mod local_copies;
pub(crate) mod point_in_time;
mod progress;
mod properties;
pub(super) mod restore;
pub(crate) mod restore_marker;
pub(crate) mod restore_rows;
mod roles;
pub mod row_counts;
pub(crate) mod rows;
pub(super) mod settings;
mod side;
mod standby_readers;
mod statements;
pub(super) mod take_dump;
pub(crate) mod target_timeline;
pub(crate) mod tools;
mod versions;
