//! The runs that the daemon starts by itself after the failover of a one-way scenario. `decide::one_way` decides on them.

pub(crate) mod failback;
pub(crate) mod fence;
