//! Reads a server's role, replication state and timeline.

pub(crate) mod checkpoint;
pub(crate) mod comparison;
pub(super) mod description;
pub(crate) mod facts;
pub(super) mod held;
mod logins;
pub(crate) mod questions;
pub(crate) mod receiver;
pub(crate) mod refused_wal;
pub(crate) mod silent_standbys;
mod surroundings;
pub(super) mod synchronous;
pub(crate) mod timeline;
pub(super) mod wal_senders;
