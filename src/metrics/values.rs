//! Conversions to the numbers that gauges hold.

use kernel::model::WallTime;

/// Converts a count to the value of an integer gauge, saturating.
pub(super) fn gauge_value(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

#[allow(clippy::cast_precision_loss, reason = "milliseconds since 1970 fit into a float's 53 bits for ages")]
pub(super) fn unix_seconds(at: WallTime) -> f64 {
    at.0 as f64 / 1000.0
}
