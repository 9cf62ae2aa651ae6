//! The roles of the regions of a service: the stored ones, the observed ones, and the choice of a target.

pub(crate) mod all_active;
pub(crate) mod edited;
pub(crate) mod fault;
pub(crate) mod following;
pub(crate) mod observed;
pub(crate) mod shared;
pub(crate) mod source;
pub(crate) mod standby;
pub(crate) mod stored;
pub(crate) mod target;
