//! Database replication: roles, log lineage, predicted and measured data loss, and split brain.

pub(crate) mod evidence;
pub(crate) mod lineage;
pub(crate) mod loss;
pub(crate) mod predicted_loss;
pub(crate) mod replica_veto;
pub(crate) mod roles;
pub(crate) mod two_primaries;
