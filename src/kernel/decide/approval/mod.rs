//! Approval requests, their content, and the authorization that approvals add up to.

pub(crate) mod authorization;
pub(crate) mod count;
pub(crate) mod event;
pub(crate) mod forecast;
mod impact;
pub(crate) mod pending;
pub(crate) mod prompt;
pub(crate) mod request;
