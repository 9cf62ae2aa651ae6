//! The actions of `[services.NAME.backup]` on PostgreSQL: they restore a copy with the owner's tool, compare it with the
//! live database, bring rows back and remove the copy. The live database is that of a URL, or the leader of a Patroni
//! cluster.

mod actions;
mod archive;
mod live;
mod local;
mod rows;
pub(crate) mod settings;
mod table_list;

#[doc(hidden)]
pub use table_list::{ALL_ROWS, ALL_TABLES};
