//! The `mysql.*` actions, one in each file.

pub(super) mod catch_up;
pub(super) mod fence;
pub(super) mod promote;
pub(super) mod query;
mod readiness;
pub(super) mod rejoin;
pub(super) mod verify_write;
