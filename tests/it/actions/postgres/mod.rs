//! The PostgreSQL actions, against real servers.

mod fence;
mod follow;
mod promote;
mod restore;
pub mod sql;
