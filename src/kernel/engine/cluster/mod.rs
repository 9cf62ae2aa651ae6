//! The engine as a cluster member: leading, following, and leading in standalone mode.

pub(crate) mod follower;
pub(crate) mod membership;
pub(super) mod standalone;
pub(crate) mod visibility;
