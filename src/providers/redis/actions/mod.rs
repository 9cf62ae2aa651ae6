//! The actions on a single server. Those that bring a former primary back are in `reprotect`.

pub(super) mod command;
pub(super) mod disconnect;
pub(super) mod flush;
pub(super) mod follow;
pub(super) mod promote;
