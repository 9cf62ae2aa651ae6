//! The replication lag that AWS databases publish to CloudWatch, as an upper bound of what a promotion would lose.
//! <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_ReadRepl.Monitoring.html>
//! <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-monitoring.html>

use std::time::{Duration, Instant, SystemTime};

use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{Dimension, Metric, MetricDataQuery, MetricStat};
use jiff::Timestamp;

use super::series::{Datapoint, read_series};
use crate::aws;
use crate::aws::probe_client::AwsProbeClient;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::prober::classify::ProbeError;
use kernel::model::Lag;

pub(super) const NAMESPACE: &str = "AWS/RDS";
/// Maximum age of the datapoints that are queried.
const QUERY_WINDOW: Duration = Duration::from_secs(15 * 60);

/// A metric that measures how far a replica is behind its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LagMetric {
    /// The lag of a read replica, in seconds. For PostgreSQL it is the age of the last replayed transaction, so it
    /// grows to five minutes on an idle source. That is indistinguishable from real lag and counts as such.
    ReadReplica,
    /// The lag of a secondary cluster of an Aurora global database, in milliseconds.
    AuroraGlobal,
    /// The lag of a secondary of an ElastiCache global datastore, in seconds. Its primary nodes publish it.
    GlobalDatastore,
}

impl LagMetric {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::ReadReplica => "ReplicaLag",
            Self::AuroraGlobal => "AuroraGlobalDBRPOLag",
            Self::GlobalDatastore => "GlobalDatastoreReplicationLag",
        }
    }

    /// The dimension that names the replica.
    pub(super) fn dimension(self) -> &'static str {
        match self {
            Self::ReadReplica => "DBInstanceIdentifier",
            Self::AuroraGlobal => "DBClusterIdentifier",
            Self::GlobalDatastore => "CacheClusterId",
        }
    }

    /// Returns the lag according to the newest datapoint: its value plus its age, since replication may have stopped
    /// right after it. Returns `None` for -1, which RDS publishes while it cannot measure.
    pub(super) fn lag(self, newest: Datapoint, now: SystemTime) -> Option<Lag> {
        let seconds = if self == Self::AuroraGlobal { newest.value / 1000.0 } else { newest.value };
        let measured = Duration::try_from_secs_f64(seconds).ok().filter(|lag| lag.as_secs() < u64::from(u32::MAX))?;
        let period_start = SystemTime::try_from(newest.timestamp).ok()?;
        let age = now.duration_since(period_start).unwrap_or_default();
        // Round up to whole seconds, the precision of the datapoints.
        let time = measured + age;
        Some(Lag { time: Duration::from_secs(time.as_secs() + u64::from(time.subsec_nanos() > 0)), bytes: None })
    }

    /// Reads the lag of the instance or cluster `replica`.
    pub(crate) async fn read(
        self,
        account: &AwsProbeClient,
        replica: &str,
        deadline: Instant,
    ) -> Result<Option<Lag>, ProbeError> {
        let series = read_series(account, vec![self.query(replica)], query_window(), deadline).await?;
        Ok(series.first().and_then(|newest| self.lag(*newest, SystemTime::now())))
    }

    /// Returns the time up to which `replica` is proved to have all writes of its source.
    pub(crate) async fn complete_until(
        self,
        clients: &Clients,
        region: &str,
        replica: &str,
        deadline: Instant,
    ) -> Result<Option<Timestamp>, Failure> {
        let client = clients.paced_aws(region, deadline).await?.api(aws_sdk_cloudwatch::Client::new);
        let (start, end) = query_window();
        let request = client.get_metric_data().metric_data_queries(self.query(replica)).start_time(start).end_time(end);
        let response = aws::read("cloudwatch GetMetricData", deadline, request.send()).await?;
        let now = SystemTime::now();
        let points =
            response.metric_data_results().iter().flat_map(|result| result.timestamps().iter().zip(result.values()));
        let lags = points.filter_map(|(&timestamp, &value)| self.lag(Datapoint { timestamp, value }, now));
        Ok(lags.map(|lag| lag.time).min().and_then(|lag| Timestamp::try_from(now.checked_sub(lag)?).ok()))
    }

    fn query(self, replica: &str) -> MetricDataQuery {
        let namespace = if self == Self::GlobalDatastore { "AWS/ElastiCache" } else { NAMESPACE };
        // The dimension is case-sensitive, and AWS stores identifiers in lower case.
        let dimension = Dimension::builder().name(self.dimension()).value(replica.to_ascii_lowercase()).build();
        let metric = Metric::builder().namespace(namespace).metric_name(self.name()).dimensions(dimension).build();
        let stat = MetricStat::builder().metric(metric).period(60).stat("Maximum").build();
        MetricDataQuery::builder().id("lag").metric_stat(stat).return_data(true).build()
    }
}

fn query_window() -> (DateTime, DateTime) {
    let now = SystemTime::now();
    (DateTime::from(now.checked_sub(QUERY_WINDOW).unwrap_or(now)), DateTime::from(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_value_plus_the_age_of_the_datapoint() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1090);
        for (metric, value, expected) in [
            (LagMetric::ReadReplica, 4.0, Some(94)),
            (LagMetric::AuroraGlobal, 1500.0, Some(92)),
            (LagMetric::ReadReplica, -1.0, None),
            (LagMetric::AuroraGlobal, -1.0, None),
            (LagMetric::ReadReplica, f64::NAN, None),
            (LagMetric::ReadReplica, 1e19, None),
        ] {
            let lag = metric.lag(Datapoint { timestamp: DateTime::from_secs(1000), value }, now);
            assert_eq!(lag.map(|lag| lag.time.as_secs()), expected, "{metric:?} {value}");
        }
    }
}
