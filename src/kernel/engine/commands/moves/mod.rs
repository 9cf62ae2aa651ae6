//! The commands for services with several regions: `switchover` and `reprotect`.

pub(crate) mod lookup;
pub(crate) mod primary;
pub(crate) mod reprotect;
pub(crate) mod switchover;
