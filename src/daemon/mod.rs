//! The shell around the brain: real time, real effects.
//!
//! Lives here: the wiring, the loop that turns events into effects, the executor of steps, the
//! delivery of notices, signals, logs, systemd. Does not live here: anything that decides (`core`),
//! and how a target is spoken to (`probes`, `actions`, `notify`). Sees all rooms.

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
