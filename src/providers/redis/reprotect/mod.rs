//! The actions that hand the master's role over and restore replication afterwards.

pub(super) mod catch_up;
pub(super) mod fence;
mod history;
mod local_writes;
pub(super) mod min_replicas;
pub(super) mod rejoin;
pub(super) mod settings;
pub(crate) mod stream;
pub(crate) mod sync_hold;
