//! `postgres.compare_counts`.

use std::time::Duration;

use jiff::Timestamp;

use super::row_counts::{CountSnapshot, Counts, count_rows, newest_snapshot};
use crate::postgres::PostgresCompareCounts;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Observed, Verified, parse_time};

/// Timeout for counting all tables, which scans each of them completely.
const COUNT_TIMEOUT: Duration = Duration::from_secs(300);

/// Maximum length of the evidence in characters: enough for about twenty tables.
const MAX_EVIDENCE_CHARS: usize = 1500;

/// Polls until tables have the expected row counts.
pub(crate) struct CompareCounts {
    params: PostgresCompareCounts,
}

/// The expected and actual row count of one table.
struct TableCount {
    name: String,
    expected: u64,
    actual: u64,
}

impl TableCount {
    /// Returns the difference as a percentage of the expected count.
    fn deviation_percent(&self) -> f64 {
        match self.actual.abs_diff(self.expected) {
            0 => 0.0,
            // If no rows were expected, any row exceeds the tolerance.
            _ if self.expected == 0 => f64::INFINITY,
            difference => difference as f64 * 100.0 / self.expected as f64,
        }
    }

    fn describe(&self) -> String {
        let Self { name, expected, actual } = self;
        let sign = if actual < expected { "-" } else { "+" };
        match self.deviation_percent() {
            0.0 => format!("{name}: {actual}"),
            percent if percent.is_infinite() => format!("{name}: {actual} instead of 0"),
            percent => format!("{name}: {actual} instead of {expected} ({sign}{percent:.2} %)"),
        }
    }
}

impl CompareCounts {
    pub(crate) fn new(params: PostgresCompareCounts) -> Result<Self, ParameterError> {
        if params.against.is_empty() == params.file.is_none() {
            return Err(ParameterError::Constraint("set exactly one of `against` and `file`"));
        }
        if params.file.is_none() {
            PostgresCompareCounts::validate_counts(&params.against).map_err(ParameterError::rejected)?;
        }
        Ok(Self { params })
    }

    /// Loads the expected row counts and the time at which they were taken.
    async fn expected_counts(&self, context: &ActionContext) -> Result<CountSnapshot, Failure> {
        let params = self.params.clone();
        run_blocking(call_deadline(context, READ_TIMEOUT), move || load_expected(&params)).await?
    }

    async fn count_tables(&self, context: &ActionContext, expected: Counts) -> Result<Vec<TableCount>, Failure> {
        let deadline = call_deadline(context, COUNT_TIMEOUT);
        let rows = count_rows(&self.params.url, self.params.ca_file.as_deref(), expected.keys(), deadline).await?;
        let tables = expected.into_iter().map(|(name, expected)| {
            let actual = rows.get(&name).copied().unwrap_or_default();
            TableCount { name, expected, actual }
        });
        Ok(tables.collect())
    }
}

fn load_expected(params: &PostgresCompareCounts) -> Result<CountSnapshot, Failure> {
    let PostgresCompareCounts { file, before, max_age, .. } = params;
    let Some(path) = file else { return Ok(CountSnapshot { at: None, counts: params.against.clone() }) };
    let before = match before.as_deref() {
        None | Some("latest") => None,
        Some(text) => Some(parse_time(text).map_err(|_| Failure::refused(format!("{text:?} is not a point in time")))?),
    };
    let snapshot = newest_snapshot(path, before).map_err(|error| Failure::refused(error.to_string()))?;
    if before.is_none()
        && let (Some(at), Some(max_age)) = (snapshot.at, max_age)
    {
        let age = Duration::try_from(Timestamp::now().duration_since(at)).unwrap_or_default();
        if age > max_age.get() {
            return Err(Failure::refused(format!(
                "the newest counts in {} are of {at}, older than {max_age}",
                path.display()
            )));
        }
    }
    Ok(snapshot)
}

/// Formats the time at which the expected counts were taken.
fn format_as_of(at: Option<Timestamp>) -> String {
    at.map(|at| format!(", as of {at}")).unwrap_or_default()
}

fn describe_all<'a>(tables: impl Iterator<Item = &'a TableCount>) -> String {
    let text = tables.map(TableCount::describe).collect::<Vec<_>>().join("; ");
    match text.char_indices().nth(MAX_EVIDENCE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

impl TryAction for CompareCounts {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let CountSnapshot { at, counts } = self.expected_counts(context).await?;
        Ok(Observed::InProgress { evidence: format!("counting {} tables{}", counts.len(), format_as_of(at)) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let CountSnapshot { at, counts } = self.expected_counts(context).await?;
        let tables = self.count_tables(context, counts).await?;
        let exceeds_tolerance = |table: &&TableCount| table.deviation_percent() > self.params.tolerance_percent;
        if tables.iter().any(|table| exceeds_tolerance(&table)) {
            let (deviating, matching): (Vec<_>, Vec<_>) = tables.iter().partition(exceeds_tolerance);
            let evidence = format!(
                "{} differ{}: {}; {} do not",
                deviating.len(),
                format_as_of(at),
                describe_all(deviating.iter().copied()),
                matching.len()
            );
            return Ok(Verified::NotYet { evidence });
        }
        let differences = describe_all(tables.iter().filter(|table| table.actual != table.expected));
        let differences = if differences.is_empty() { "none" } else { &differences };
        Ok(Verified::Yes {
            evidence: format!("{}{}", describe_all(tables.iter()), format_as_of(at)),
            outputs: single_output("differences", differences),
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_is_shown_as_percent_of_expected() {
        let line = |expected, actual| TableCount { name: "t".into(), expected, actual }.describe();
        assert_eq!(line(1000, 1000), "t: 1000");
        assert_eq!(line(1000, 998), "t: 998 instead of 1000 (-0.20 %)");
        assert_eq!(line(0, 2), "t: 2 instead of 0");
        assert_eq!(line(0, 0), "t: 0");
    }
}
