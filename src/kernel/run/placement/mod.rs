//! The runs that keep a service with several regions protected: fences, reprotects and switchovers.

pub(crate) mod give_up;
pub(crate) mod give_way;
pub(crate) mod outcome;
pub(crate) mod reinstate;
pub(crate) mod reprotect;
pub(crate) mod schedule;
pub(crate) mod supervise;
pub(crate) mod switchover;
