//! Amazon CloudWatch.

mod alarm;
mod alarm_settings;
pub(crate) mod probe;
pub(crate) mod replica_lag;
mod series;
mod settings;

pub use alarm_settings::CloudwatchAlarmProbe;
pub use settings::{CloudwatchMetric, CloudwatchProbe};
