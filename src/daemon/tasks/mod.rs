//! Periodic background tasks: journal archiving, capacity measurement, heartbeats, row counts, readiness checks and
//! the receivers' addresses.

pub(super) mod archive;
pub(super) mod capacity;
pub(super) mod heartbeat;
pub(super) mod readiness;
mod readiness_renewals;
mod readiness_results;
pub(super) mod receiver_addresses;
mod receivers;
pub(super) mod row_counts;
pub(super) mod standby_reminder;
