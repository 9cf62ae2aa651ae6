//! The actions that hand the primary's role over and restore replication afterwards, and the part that uses them.

pub(super) mod agent_fence;
pub(crate) mod catch_up;
mod fence_test;
mod own_lines;
pub(super) mod part;
pub(super) mod rejoin;
pub(super) mod settings;
