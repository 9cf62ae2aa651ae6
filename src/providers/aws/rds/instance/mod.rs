//! Actions on single DB instances.

mod copy;
pub(super) mod create_replica;
mod discard;
pub mod failover;
pub(super) mod fence;
mod inherit;
mod primary;
pub(super) mod promote;
mod receipt;
pub(super) mod rejoin;
pub(super) mod restore;
mod retired;
pub(super) mod snapshot;
pub(super) mod stop;
pub(super) mod wait_replica;
