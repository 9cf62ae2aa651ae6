//! Turns observations into verdicts: rise and fall, windows, votes and quorum.

pub mod anchor;
pub mod ballot;
pub(crate) mod condition;
pub(crate) mod detector;
pub(crate) mod extent;
pub(crate) mod fallback;
pub(crate) mod flap;
pub(crate) mod monitor;
pub(crate) mod positions;
pub(crate) mod quorum;
pub(crate) mod received;
pub(crate) mod sightings;
pub(crate) mod trail;
pub(crate) mod verdict;
pub(crate) mod window;
pub(crate) mod windows;
