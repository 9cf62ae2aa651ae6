//! The size of each region follows from the placement of its service.
//!
//! Each change of the placement records the changes of size that it calls for ([`pending`]). They stay in the journal
//! until a run has made them, or the placement no longer calls for them ([`turn`]).

pub(crate) mod pending;
pub(crate) mod region;
pub(crate) mod turn;
