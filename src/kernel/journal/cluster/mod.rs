//! Cluster membership: leases, campaigning, peers, and reconciling the journal after a partition or a restore.

pub mod adopt;
pub mod campaign;
pub mod lease;
pub mod peers;
pub mod restore;
pub(crate) mod status;
