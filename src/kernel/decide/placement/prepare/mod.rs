//! Turns the work that a service needs into an `Operation`: is it due, is it admitted, and with which plan?
//!
//! That takes times and other evidence which the situation leaves out. It is the last step that reads a probe.

pub(crate) mod action;
mod end;
pub(crate) mod reinstate;
mod sent_names;
pub(crate) mod standby;
pub(crate) mod take_part;
pub(crate) mod unit_return;
