//! The interfaces through which operators and programs reach the running daemon.
//!
//! Contains the API on a Unix socket (HTTP/1.1 with JSON) and its client, authorization by peer credentials, metrics
//! and the health endpoints. Command semantics are in `core` and presentation is in `cli`. Imports `model` and `core`.
//!
//! ```text
//! client ──unix socket──► serve (limits) ──► api (roles) ──► Handle ──► the daemon's event loop
//! Prometheus, probes ──TCP──► serve (limits) ──► health ──► Metrics, Heartbeat, StatusView
//! ```

pub mod auth;
pub mod client;
mod events;
pub mod health;
pub mod health_switch;
pub mod metrics;
pub mod openapi;
pub mod routes;
pub mod serve;
pub mod socket;

pub use auth::peer::{AccessLists, Gate, Peer, Role};
pub use client::{Client, ClientError};
pub use health::Heartbeat;
pub use metrics::registry::Metrics;
pub use routes::Handle;

#[cfg(test)]
pub(crate) mod sample;
#[cfg(test)]
mod tests;
