//! Parameters, permissions and validation of the `rds.*` actions.

pub(super) mod cluster;
pub(super) mod cluster_failover;
pub(super) mod common;
pub(super) mod copy;
pub(super) mod fence;
pub(super) mod instance;
pub(super) mod promote;
pub(super) mod rejoin;
pub(super) mod restore;
pub(super) mod scale;
pub(super) mod snapshot;
