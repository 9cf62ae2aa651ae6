//! The runtime around the engine: real time and real effects.
//!
//! Contains the wiring, the event loop that turns events into effects, the step executor, notice delivery, signals,
//! logging and the systemd integration. Decisions are made in `core`, and the protocols of targets are in `probes`,
//! `actions` and `notify`. May import every other module.

mod alike;
mod anchors;
mod apart;
mod archive;
mod capacity;
mod clock;
mod console;
mod counts;
mod digest;
mod edits;
mod executor;
mod filing;
mod fitness;
mod handle;
mod history;
mod last_words;
pub mod logging;
mod looping;
mod members;
mod notices;
pub mod notify_socket;
mod publish;
mod readiness;
mod recording;
mod reload;
mod renewal;
mod repeated;
mod sight_log;
mod signals;
mod start;
mod switches;
mod voice;
mod waiting;
mod witness;
mod witnesses;

pub use members::etcd_settings;
pub use start::{RunOptions, StartError, run};
pub use witness::run as run_witness;
