//! `failoverd agent`, which stops, starts, rewinds and copies a PostgreSQL server on its own machine.
//!
//! [`protocol`] is what the daemon and the agent exchange, `client`, `heartbeat` and `probe` are the daemon's side, and
//! [`node`] is the agent's. The listener and its TLS are in the daemon's crate.

pub(super) mod client;
mod heartbeat;
pub mod node;
pub(super) mod probe;
pub mod protocol;
