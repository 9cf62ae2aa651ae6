//! The runs that give a region its size. Each makes one change in one region, beside the service's own run.

pub(crate) mod outcome;
pub(crate) mod supervise;
