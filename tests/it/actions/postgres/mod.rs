//! The PostgreSQL actions, against real servers.

mod agent;
mod backups;
mod exact_copies;
mod fence;
mod follow;
mod promote;
mod restore;
mod restore_rows;
pub mod sql;
