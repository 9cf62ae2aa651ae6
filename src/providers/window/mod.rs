//! The window probe, which aggregates other probes over a period to detect latency and failures that a single check
//! does not show.

mod settings;

pub use settings::{WindowBurnRate, WindowProbe};
