//! Carries out the decisions about a service with several regions: it starts and ends their runs.

mod act;
pub(crate) mod ending;
pub(crate) mod kept_target;
pub(crate) mod outcome;
pub(crate) mod paging;
mod processes;
pub(crate) mod reinstate;
pub(crate) mod reprotect;
pub(crate) mod schedule;
mod sent_names;
pub(crate) mod supervise;
pub(crate) mod switchover;
pub(crate) mod take_part;
pub(crate) mod unit_return;
