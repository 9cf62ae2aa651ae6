//! The lag of a secondary cluster of an Aurora global database, which has no WAL positions to compare.
//! <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora_global_db_status.html>

use std::time::Duration;

use model::Lag;

/// Selects the RPO lag of the secondary that is furthest behind, plus the age of that measurement, in milliseconds. The
/// primary's row has -1. The result is null if there is no secondary, or if a secondary has no measurement.
pub(crate) const LAG_QUERY: &str = "
SELECT CASE WHEN count(*) FILTER (WHERE lag IS NULL) <= 1 THEN ceil(max(lag))::bigint END
FROM (SELECT CASE WHEN rpo_lag_in_msec >= 0 AND last_lag_calculation_time IS NOT NULL THEN rpo_lag_in_msec
        + greatest(0, extract(epoch FROM clock_timestamp() - last_lag_calculation_time) * 1000) END AS lag
      FROM aurora_global_db_status()) AS clusters";

/// Parses the result of [`LAG_QUERY`].
pub(crate) fn parse_lag(milliseconds: &str) -> Option<Lag> {
    Some(Lag { time: Duration::from_millis(milliseconds.parse().ok()?), bytes: None })
}
