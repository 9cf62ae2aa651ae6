//! The guards that can block a failover or a failback.

pub(crate) mod admit;
pub(crate) mod choice;
pub(crate) mod correlate;
pub(crate) mod dependencies;
pub(crate) mod evaluate;
pub(crate) mod guard;
pub(crate) mod limits;
pub(crate) mod switchover;
pub(crate) mod target;
