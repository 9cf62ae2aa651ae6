//! The phases of one step: begin, call, handle the outcome, retry, end.

pub(crate) mod begin;
pub(crate) mod call;
pub(crate) mod conditions;
pub(crate) mod delegate;
pub(crate) mod end;
pub(crate) mod growth;
pub(crate) mod lost_fence;
pub(crate) mod optional;
pub(crate) mod outcome;
pub(crate) mod retry;
pub(crate) mod waits;
