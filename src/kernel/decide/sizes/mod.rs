//! The size of each region follows from the placement of its service.
//!
//! The state that each part should be in ([`wanted`]) is compared with what steps and probes have seen of it. The
//! [`differences`] stay in the journal until a run finds the part in place, and that run waits for its [`turn`].

pub(crate) mod differences;
pub(crate) mod processes;
pub(crate) mod region;
pub(crate) mod turn;
mod wanted;
