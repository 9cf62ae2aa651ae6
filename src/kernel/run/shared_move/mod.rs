//! Moves the services of a shared database as one, with one fence and one promotion.

pub(crate) mod accompany;
pub(crate) mod coordinate;
pub(crate) mod lead;
