//! Database replication: roles, recorded evidence, measured data loss, and split brain.

pub(crate) mod evidence;
pub(crate) mod lagging;
pub(crate) mod loss;
pub(crate) mod replica_veto;
pub(crate) mod returned;
pub(crate) mod role_sync;
pub(crate) mod two_primaries;
