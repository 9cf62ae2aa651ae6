//! The released functions of the store that take or return records. They work with the released view of a record.

pub(crate) mod cluster;
mod methods;
pub(crate) mod reading;
