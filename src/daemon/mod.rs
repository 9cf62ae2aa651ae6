//! The runtime around the engine: real time and real effects.
//!
//! Contains the wiring, the event loop that turns events into effects, the step executor, notice delivery, signals,
//! logging and the systemd integration. Decisions are made in `core`, and the protocols of targets are in `probes`,
//! `actions` and `notify`. May import every other module.

mod clock;
mod cluster;
mod config_changes;
mod console;
mod delivery;
mod event_loop;
mod executor;
mod handle;
mod health_switches;
mod reload;
mod signals;
mod start;
pub mod systemd;
mod tasks;
pub mod telemetry;
mod voting;
mod witness;

pub use cluster::membership::etcd_settings;
pub use start::{RunOptions, StartError, run};
pub use witness::run as run_witness;

#[doc(hidden)]
pub use crate::compat::daemon::*;
