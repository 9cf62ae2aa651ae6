//! What the journal keeps about the regions of a service, and what follows from that for its scenarios.

pub(crate) mod all_active;
pub(crate) mod edited;
pub(crate) mod enlist;
pub(crate) mod following;
pub(crate) mod lapse;
pub(crate) mod outcome;
pub(crate) mod parts;
mod saved_writes;
pub(crate) mod source;
pub(crate) mod stored;
pub(crate) mod target;
