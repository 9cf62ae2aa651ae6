//! The runtime around the engine: real time and real effects.
//!
//! `start` wires the parts together. `event_loop` waits for the next event and passes it to the part that handles it:
//! `commands`, `cluster`, `voting` or `reload`. They reach the engine through `driver`, which executes its effects.
//! Decisions are made in the kernel crate, and the protocols of targets are in the providers crate. May import every
//! other module.

mod agents;
mod clock;
mod cluster;
mod commands;
mod delivery;
mod drill_guard;
mod driver;
mod early_login;
mod error;
mod event_loop;
mod executor;
mod handle;
mod open_files;
mod pacing;
mod probes;
mod process_one;
pub(crate) mod readiness;
mod reload;
mod servers;
mod shared_attempts;
mod signals;
mod start;
pub mod systemd;
mod tasks;
pub mod telemetry;
mod voting;
mod witness;

pub use cluster::join::etcd_settings;
pub(crate) use delivery::address_book::AddressBook;
pub use error::StartError;
#[doc(hidden)]
pub use process_one::supervise_as_process_one;
#[doc(hidden)]
pub use reload::kept::KeptConfig;
pub(crate) use reload::kept::file_with_secret;
#[doc(hidden)]
pub use signals::catch_early_signals;
#[doc(hidden)]
pub use start::run_keeping;
pub use start::{RunOptions, run};
pub use witness::run as run_witness;

#[doc(hidden)]
pub use crate::compat::daemon::*;
