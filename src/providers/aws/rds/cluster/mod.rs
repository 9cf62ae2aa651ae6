//! Actions on DB clusters and Aurora global databases.

pub(super) mod failover;
pub(super) mod global;
pub(super) mod membership;
pub(super) mod promote;
pub(super) mod rejoin;
pub(super) mod restore;
pub(super) mod scale;
mod secondary;
