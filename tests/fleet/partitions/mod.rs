//! Network partition tests. Two regions, three vantages and their clients run in separate network namespaces. A daemon
//! with two witnesses is observed through partitions and outages, and its actions are compared with what the clients
//! saw.
//!
//! ```text
//!   region A: primary, witness east, client 0 ──┐           ┌── region B: backup, daemon, client 1
//!                                               ├─ router ──┤
//!   region C: witness eu, client 2 ─────────────┘           └── the internet: clients 3 and 4, two anchors
//! ```
//! Each node has one link to the router, which drops packets according to nftables rules. A namespace lives only as
//! long as the process that holds it, and that process dies with the test. Nothing is left behind however the test
//! ends, and the host's own network is not touched.

pub mod checker;
pub mod fault;
pub mod helper;
pub mod history;
pub mod net;
pub mod schedule;
pub mod testbed;
pub mod topology;
