//! Builds the status views from the engine's state.

pub(crate) mod alerts;
mod budgets;
pub(crate) mod events;
pub(crate) mod incidents;
pub(crate) mod placements;
pub(crate) mod probes;
pub(crate) mod protection;
pub(crate) mod queries;
mod region_loss;
pub(crate) mod runs;
pub(crate) mod scenarios;
