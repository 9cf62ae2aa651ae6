//! Prometheus metrics. `declarations.rs` lists every metric; the manual's reference is generated from that list.
//!
//! Status gauges are computed together from one [`StatusView`](kernel::report::view::StatusView), by one file per
//! subject. So a scrape never mixes two states, and a series that leaves the view leaves the metrics. The daemon updates
//! the other metrics as events occur, through the methods in `events.rs`.

mod daemon;
mod declarations;
mod escalation;
mod events;
mod family;
mod labels;
mod plans;
mod probe_attempts;
mod probes;
mod registry;
mod scenarios;
mod services;
mod values;

pub use family::MetricDescription;
pub use registry::Metrics;
