//! The state that journal records replay to, and the rules for who may append the next record.

pub mod anchor;
pub mod cluster;
pub(crate) mod events;
pub mod evidence;
pub(crate) mod failover_window;
pub(crate) mod hash;
pub(crate) mod legacy;
pub(crate) mod lookup;
pub(crate) mod maintenance;
pub mod notifications;
pub(crate) mod queries;
pub mod sign_ins;
pub mod state;
pub(crate) mod targets;
pub(crate) mod times;
pub(crate) mod writer;

#[doc(hidden)]
pub use crate::compat::journal::*;
