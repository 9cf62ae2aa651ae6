//! The replication lag that AWS databases publish to CloudWatch, as an upper bound of what a promotion would lose.
//! <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_ReadRepl.Monitoring.html>
//! <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database-monitoring.html>

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use aws_sdk_cloudwatch::Client;
use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{Dimension, Metric, MetricDataQuery, MetricDataResult, MetricStat};
use jiff::Timestamp;

use super::series::{Datapoint, to_series};
use crate::aws;
use crate::aws::probe_client::{AwsProbeClient, if_prompt, to_probe_error};
use crate::sdk::clients::reader::{Answers, Batch, Batching, CALL_TIMEOUT, Reader};
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::prober::classify::ProbeError;
use model::Lag;

pub(super) const NAMESPACE: &str = "AWS/RDS";
/// Maximum age of the datapoints that are queried.
const QUERY_WINDOW: Duration = Duration::from_secs(15 * 60);

const OPERATION: &str = "cloudwatch GetMetricData";
/// The most metrics that one call takes.
/// <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_GetMetricData.html>
pub(crate) const METRICS_PER_CALL: usize = 500;
/// Each read is billed, and there is one new datapoint a minute.
const REUSE_FOR: Duration = Duration::from_secs(55);
/// The successor of a datapoint of this age is overdue, and is looked for after half of that time.
const OVERDUE_AGE: Duration = Duration::from_secs(170);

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
        let AwsProbeClient { clients, region, .. } = account;
        if let Some((series, age)) = self.reader(clients, region).last_for_routine(replica)
            && let Some(lag) = series.first().and_then(|newest| self.reusable_lag(*newest, age))
        {
            return Ok(Some(lag));
        }
        // The age of a datapoint counts as lag, so an earlier one is safe to use while CloudWatch is slow.
        let earlier = self.reader(clients, region).last_known(replica);
        let read = self.fetch(clients, region, replica, Instant::now() + CALL_TIMEOUT);
        let late = || Failure::unknown(format!("{OPERATION}: no answer in time"));
        let series = if_prompt(deadline, read).await.unwrap_or_else(|| earlier.ok_or_else(late));
        let series = series.map_err(to_probe_error)?;
        Ok(series.first().and_then(|newest| self.lag(*newest, SystemTime::now())))
    }

    /// Returns the lag according to a datapoint that was read `age` ago, unless a newer one is expected.
    fn reusable_lag(self, newest: Datapoint, age: Duration) -> Option<Lag> {
        let is_overdue = SystemTime::try_from(newest.timestamp).ok()?.elapsed().is_ok_and(|age| age > OVERDUE_AGE);
        let limit = if is_overdue { REUSE_FOR / 2 } else { REUSE_FOR };
        if age < limit { self.lag(newest, SystemTime::now()) } else { None }
    }

    fn reader(self, clients: &Clients, region: &str) -> Arc<Reader<Vec<Datapoint>>> {
        clients.reader(LimitedApi::aws("cloudwatch", region), OPERATION, self.name(), Batching::Always)
    }

    /// Returns the datapoints of `replica`, the newest first.
    async fn fetch(
        self,
        clients: &Clients,
        region: &str,
        replica: &str,
        deadline: Instant,
    ) -> Result<Vec<Datapoint>, Failure> {
        let client = clients.aws(region, deadline).await?.api(Client::new);
        self.reader(clients, region).get(replica, deadline, (self, client), fetch_batch).await
    }

    /// Returns the time up to which `replica` is proved to have all writes of its source.
    pub(crate) async fn complete_until(
        self,
        clients: &Clients,
        region: &str,
        replica: &str,
        deadline: Instant,
    ) -> Result<Option<Timestamp>, Failure> {
        let (series, now) = (self.fetch(clients, region, replica, deadline).await?, SystemTime::now());
        let lags = series.into_iter().filter_map(|point| self.lag(point, now));
        Ok(lags.map(|lag| lag.time).min().and_then(|lag| Timestamp::try_from(now.checked_sub(lag)?).ok()))
    }

    fn query(self, id: &str, replica: &str) -> MetricDataQuery {
        let namespace = if self == Self::GlobalDatastore { "AWS/ElastiCache" } else { NAMESPACE };
        // The dimension is case-sensitive, and AWS stores identifiers in lower case.
        let dimension = Dimension::builder().name(self.dimension()).value(replica.to_ascii_lowercase()).build();
        let metric = Metric::builder().namespace(namespace).metric_name(self.name()).dimensions(dimension).build();
        let stat = MetricStat::builder().metric(metric).period(60).stat("Maximum").build();
        MetricDataQuery::builder().id(id).metric_stat(stat).return_data(true).build()
    }
}

fn query_window() -> (DateTime, DateTime) {
    let now = SystemTime::now();
    (DateTime::from(now.checked_sub(QUERY_WINDOW).unwrap_or(now)), DateTime::from(now))
}

async fn fetch_batch((metric, client): (LagMetric, Client), batch: Batch) -> Result<Answers<Vec<Datapoint>>, Failure> {
    let ids = std::iter::once("lag".to_owned()).chain((2..).map(|number| format!("lag{number}")));
    let replicas: BTreeMap<String, &String> = ids.zip(batch.first(METRICS_PER_CALL)).collect();
    let queries = replicas.iter().map(|(id, replica)| metric.query(id, replica)).collect();
    let (start, end) = query_window();
    // A page holds 100,800 datapoints, far more than these are.
    let request = client.get_metric_data().set_metric_data_queries(Some(queries)).start_time(start).end_time(end);
    let response = aws::read(OPERATION, batch.deadline, request.send()).await?;
    let answer = |result: &MetricDataResult| Some(((*replicas.get(result.id()?)?).clone(), to_series(result)));
    Ok(response.metric_data_results().iter().filter_map(answer).collect())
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
