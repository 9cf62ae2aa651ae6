//! The interfaces through which operators and programs reach the running daemon.
//!
//! Contains the API on a Unix socket (HTTP/1.1 with JSON) and its client, authorization by peer credentials, metrics
//! and the health endpoints. Command semantics are in `core` and presentation is in `cli`. Imports `model` and `core`.
//!
//! ```text
//! client ──unix socket──► serve (limits) ──► api (roles) ──► Handle ──► the daemon's event loop
//! Prometheus, probes ──TCP──► serve (limits) ──► health ──► Metrics, Heartbeat, StatusView
//! ```

pub mod accounts;
pub mod api;
mod attempts;
pub mod caller;
pub mod client;
mod events;
pub mod health;
pub mod health_switch;
mod member_gauges;
pub mod metrics;
mod metrics_maker;
mod metrics_people;
pub mod openapi;
pub mod peer;
mod plan_gauges;
pub mod serve;
mod service_gauges;
pub mod socket;

pub use api::Handle;
pub use client::{Client, ClientError};
pub use health::Heartbeat;
pub use metrics::Metrics;
pub use peer::{AccessLists, Gate, Peer, Role};

#[cfg(test)]
pub(crate) mod sample;
#[cfg(test)]
mod tests;
