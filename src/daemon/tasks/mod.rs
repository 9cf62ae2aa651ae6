//! Periodic background tasks: journal archiving, capacity measurement, heartbeats, row counts and the
//! receivers' addresses.

pub(super) mod archive;
pub(super) mod capacity;
pub(super) mod heartbeat;
pub(super) mod receiver_addresses;
pub(super) mod row_counts;
