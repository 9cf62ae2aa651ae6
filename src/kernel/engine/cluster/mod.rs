//! The engine as a cluster member: leading, following, and leading in standalone mode.

pub(crate) mod membership;
pub(super) mod standalone;
