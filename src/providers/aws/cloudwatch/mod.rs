//! Amazon CloudWatch.

mod alarm;
pub(crate) mod probe;
pub(crate) mod replica_lag;
mod settings;

pub use alarm::CloudwatchAlarmProbe;
pub use settings::{CloudwatchMetric, CloudwatchProbe};
