//! Reads recorded samples from a Prometheus server, with one range query for each probe.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::BacktestError;
use super::history::{History, MAX_POINTS, Point, Series};
use super::source_csv::unknown_probe;
use kernel::model::{Health, ProbeName, Settings};
use providers::prometheus::client as prometheus_range;
use providers::prometheus::client::{RangeSeries, Server};
use providers::sdk::clients::Failure;

/// Timeout for one range query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum step. Prometheus has millisecond resolution.
const MIN_STEP: Duration = Duration::from_millis(1);

/// The range query for one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    probe: ProbeName,
    promql: String,
    step: Duration,
    kind: ResultKind,
}

/// The interpretation of a query's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResultKind {
    /// A single series in which 1 is up and 0 is down.
    Flag,
    /// failoverd's own metric: one series for each health, of which the current one is 1.
    Verdict,
}

/// Parses `PROBE=QUERY` arguments (`api=probe_success{instance="…"}`). Without any, queries failoverd's own metric for
/// every probe.
pub fn queries(metrics: &[String], settings: &Settings) -> Result<Vec<Query>, BacktestError> {
    if metrics.is_empty() {
        let defaults = settings.probes.iter().map(|probe| Query {
            probe: probe.name.clone(),
            promql: format!("max by (health) (failoverd_probe_health{{probe={:?}}})", probe.name.as_str()),
            step: probe.interval.get().max(MIN_STEP),
            kind: ResultKind::Verdict,
        });
        return Ok(defaults.collect());
    }
    let mut queries: Vec<Query> = Vec::new();
    for metric in metrics {
        let invalid = |message: String| BacktestError::Given(format!("--metric {metric}: {message}"));
        let parts = metric.split_once('=').map(|(name, promql)| (name.trim(), promql.trim()));
        let Some((name, promql)) = parts.filter(|(name, promql)| !name.is_empty() && !promql.is_empty()) else {
            return Err(invalid("write PROBE=QUERY, for example 'api=probe_success{instance=\"api\"}'".into()));
        };
        let Some(probe) = settings.probe(&name.into()) else { return Err(invalid(unknown_probe(name, settings))) };
        if queries.iter().any(|existing| existing.probe == probe.name) {
            return Err(invalid(format!("`{name}` is there twice")));
        }
        queries.push(Query {
            probe: probe.name.clone(),
            promql: promql.to_owned(),
            step: probe.interval.get().max(MIN_STEP),
            kind: ResultKind::Flag,
        });
    }
    Ok(queries)
}

impl Query {
    /// Splits a period into ranges that Prometheus accepts, with both ends inclusive.
    fn chunks(&self, from: i64, to: i64) -> Vec<(i64, i64)> {
        let step = i64::try_from(self.step.as_millis()).unwrap_or(i64::MAX).max(1);
        let max_steps = i64::try_from(prometheus_range::MAX_POINTS - 1).unwrap_or(i64::MAX);
        let length = step.saturating_mul(max_steps);
        let starts = std::iter::successors(Some(from), |start| start.checked_add(length)?.checked_add(step));
        starts.take_while(|start| *start <= to).map(|start| (start, start.saturating_add(length).min(to))).collect()
    }

    fn point_count(&self, from: i64, to: i64) -> u64 {
        let step = i64::try_from(self.step.as_millis()).unwrap_or(i64::MAX).max(1);
        u64::try_from((to - from) / step + 1).unwrap_or(0)
    }
}

/// Fetches all samples from `from` to `to` (milliseconds since 1970). `progress` receives the number of completed
/// requests and the total.
///
/// # Errors
/// Returns [`BacktestError`] if there are too many samples or none, or if the server returns an error.
pub async fn fetch(
    server: &Server,
    queries: &[Query],
    (from, to): (i64, i64),
    progress: &dyn Fn(u64, u64),
) -> Result<History, BacktestError> {
    if from >= to {
        return Err(BacktestError::invalid_input("--from is not before --to"));
    }
    let points: u64 = queries.iter().map(|query| query.point_count(from, to)).sum();
    if points > MAX_POINTS as u64 {
        return Err(BacktestError::Given(format!(
            "that would be {points} checks, and the limit is {MAX_POINTS}: use a shorter time, or fewer probes"
        )));
    }
    let chunks: Vec<(&Query, (i64, i64))> =
        queries.iter().flat_map(|query| query.chunks(from, to).into_iter().map(move |chunk| (query, chunk))).collect();
    let total = u64::try_from(chunks.len()).unwrap_or(u64::MAX);
    let mut samples: BTreeMap<&ProbeName, (Duration, Vec<Point>)> = BTreeMap::new();
    for (done, (query, chunk)) in chunks.into_iter().enumerate() {
        progress(u64::try_from(done).unwrap_or(u64::MAX), total);
        let response = server.query_range(&query.promql, chunk, query.step, Instant::now() + QUERY_TIMEOUT).await;
        let failed = |failure: Failure| BacktestError::Failed(format!("{}: {failure}", query.probe));
        let chunk_points = to_points(query, response.map_err(failed)?)?;
        samples.entry(&query.probe).or_insert_with(|| (query.step, Vec::new())).1.extend(chunk_points);
    }
    progress(total, total);
    if let Some(empty) = queries.iter().find(|query| {
        query.kind == ResultKind::Flag && samples.get(&query.probe).is_none_or(|(_, points)| points.is_empty())
    }) {
        return Err(BacktestError::Failed(format!(
            "{}: Prometheus has nothing for `{}` in that time; try the query in its own page",
            empty.probe, empty.promql
        )));
    }
    let series = samples.into_iter().map(|(probe, (step, points))| Series::new(probe.clone(), points, step));
    History::new(series).ok_or_else(|| {
        BacktestError::Failed(
            "Prometheus has no failoverd_probe_health in that time; name what was measured with --metric \
             'PROBE=QUERY', for example 'api=probe_success{instance=\"api\"}'"
                .into(),
        )
    })
}

fn to_points(query: &Query, response: Vec<RangeSeries>) -> Result<Vec<Point>, BacktestError> {
    match query.kind {
        ResultKind::Verdict => Ok(verdict_points(&response)),
        ResultKind::Flag => match response.as_slice() {
            [] => Ok(Vec::new()),
            [series] => flag_points(query, series),
            all_series => Err(BacktestError::Given(format!(
                "{}: `{}` gives {} series{}; narrow it down to one, or take the worst of them with min(…)",
                query.probe,
                query.promql,
                all_series.len(),
                describe_differing_label(all_series)
            ))),
        },
    }
}

/// Describes a label in which the series differ.
fn describe_differing_label(all_series: &[RangeSeries]) -> String {
    let differs =
        |label: &&String| all_series.iter().any(|series| series.labels.get(*label) != all_series[0].labels.get(*label));
    let label = all_series.iter().flat_map(|series| series.labels.keys()).find(differs);
    label.map(|label| format!(", which differ in `{label}`")).unwrap_or_default()
}

fn flag_points(query: &Query, series: &RangeSeries) -> Result<Vec<Point>, BacktestError> {
    let health = |value: f64| match value {
        1.0 => Ok(Health::Up),
        0.0 => Ok(Health::Down),
        _ if value.is_nan() => Ok(Health::Unknown),
        _ => Err(BacktestError::Given(format!(
            "{}: `{}` is {value} at times, which is neither up (1) nor down (0); compare it, for example `… > bool 0.5`",
            query.probe, query.promql
        ))),
    };
    series.samples.iter().map(|(at, value)| Ok(point(*at, health(*value)?))).collect()
}

/// Converts failoverd's own metric into samples. The health is unknown where daemons disagree.
fn verdict_points(response: &[RangeSeries]) -> Vec<Point> {
    let mut states: BTreeMap<i64, (bool, bool)> = BTreeMap::new();
    for series in response {
        let health = series.labels.get("health").map(String::as_str);
        for (at, value) in &series.samples {
            let (up, down) = states.entry(*at).or_default();
            *up |= *value == 1.0 && health == Some("up");
            *down |= *value == 1.0 && health == Some("down");
        }
    }
    let health = |states| match states {
        (true, false) => Health::Up,
        (false, true) => Health::Down,
        _ => Health::Unknown,
    };
    states.into_iter().map(|(at, states)| point(at, health(states))).collect()
}

fn point(at: i64, health: Health) -> Point {
    Point { at, health, latency: None, cause: None }
}

#[cfg(test)]
mod tests {
    use super::super::replay::tests::settings;
    use super::*;

    fn series(labels: &[(&str, &str)], samples: &[(i64, f64)]) -> RangeSeries {
        let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        RangeSeries { labels, samples: samples.to_vec() }
    }

    fn flag_query() -> Query {
        queries(&["api=probe_success{instance=\"a=b\"}".into()], &settings()).expect("good").remove(0)
    }

    #[test]
    fn query_is_split_at_first_equals_sign() {
        let query = flag_query();
        assert_eq!((query.probe.as_str(), query.promql.as_str()), ("api", "probe_success{instance=\"a=b\"}"));
        let error_of = |text: &str| queries(&[text.into()], &settings()).expect_err("wrong").to_string();
        assert!(error_of("apo=up").contains("did you mean `api`?"), "{}", error_of("apo=up"));
        assert!(error_of("up").contains("write PROBE=QUERY"));
        assert!(queries(&["api=up".into(), "api=up".into()], &settings()).is_err());
        let defaults = queries(&[], &settings()).expect("good");
        assert_eq!(defaults[0].promql, "max by (health) (failoverd_probe_health{probe=\"api\"})");
        assert_eq!(defaults.len(), 3);
    }

    #[test]
    fn long_range_is_chunked_without_gaps() {
        let query = flag_query();
        let chunks = query.chunks(0, 100_000_000);
        assert_eq!(
            chunks,
            [
                (0, 19_998_000),
                (20_000_000, 39_998_000),
                (40_000_000, 59_998_000),
                (60_000_000, 79_998_000),
                (80_000_000, 99_998_000),
                (100_000_000, 100_000_000),
            ]
        );
        assert_eq!(query.chunks(0, 10_000), [(0, 10_000)]);
        assert_eq!(query.point_count(0, 10_000), 6);
    }

    #[test]
    fn zero_is_down_one_is_up_and_other_values_are_errors() {
        let query = flag_query();
        let points = to_points(&query, vec![series(&[], &[(1, 1.0), (2, 0.0), (3, f64::NAN)])]).expect("good");
        let healths: Vec<Health> = points.iter().map(|point| point.health).collect();
        assert_eq!(healths, [Health::Up, Health::Down, Health::Unknown]);
        let half = to_points(&query, vec![series(&[], &[(1, 0.5)])]).expect_err("half").to_string();
        assert!(half.contains("is 0.5 at times"), "{half}");
        let two = vec![series(&[("job", "x"), ("zone", "a")], &[]), series(&[("job", "x"), ("zone", "b")], &[])];
        let two = to_points(&query, two).expect_err("two").to_string();
        assert!(two.contains("gives 2 series, which differ in `zone`"), "{two}");
    }

    #[test]
    fn own_metric_uses_the_health_set_to_one() {
        let query = queries(&[], &settings()).expect("good").remove(0);
        let response = vec![
            series(&[("health", "up")], &[(1, 1.0), (2, 0.0), (3, 0.0), (4, 1.0)]),
            series(&[("health", "down")], &[(1, 0.0), (2, 1.0), (3, 0.0), (4, 1.0)]),
            series(&[("health", "unknown")], &[(1, 0.0), (2, 0.0), (3, 1.0), (4, 0.0)]),
        ];
        let healths: Vec<Health> =
            to_points(&query, response).expect("good").iter().map(|point| point.health).collect();
        assert_eq!(healths, [Health::Up, Health::Down, Health::Unknown, Health::Unknown], "two daemons disagree");
    }
}
