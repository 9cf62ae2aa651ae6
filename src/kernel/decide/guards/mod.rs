//! The guards that can block a failover or a failback, and the policy that turns them into a decision.

pub(crate) mod correlate;
pub(crate) mod dependencies;
pub(crate) mod limits;
pub(crate) mod policy;
