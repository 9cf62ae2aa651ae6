//! What the tests of a service's backup have shown. It is no part of "protected".

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::DrillResult;
use crate::model::time_format::format_span;
use crate::model::{DrillVerdict, HumanDuration, RunId, Schedule, ServiceName, WallTime};
use crate::plan::backup::{BackupTest, TEST_TARGET};

/// The longest time for which a test that is due may wait for its turn, or be repeated, before it is overdue.
const MAX_DELAY: Duration = Duration::from_hours(24);

/// The backup of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[doc(hidden)]
pub struct BackupView {
    pub result: BackupResult,
    /// The time from which it is overdue, unless a test passes before. There is none without a schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overdue_at: Option<WallTime>,
}

/// The result of the newest test that was not interrupted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "state")]
#[doc(hidden)]
pub enum BackupResult {
    NotDeclared,
    NotTested,
    Passed { run: RunId, at: WallTime, restored_to: WallTime, took: HumanDuration },
    Failed { run: RunId, at: WallTime, reason: String },
}

#[doc(hidden)]
impl BackupView {
    pub const NOT_DECLARED: Self = Self { result: BackupResult::NotDeclared, overdue_at: None };

    pub fn has_failed(&self) -> bool {
        matches!(self.result, BackupResult::Failed { .. })
    }

    /// True if its last test has failed, or none has passed in time.
    pub fn needs_attention(&self, now: WallTime) -> bool {
        self.has_failed() || self.overdue_at.is_some_and(|at| at <= now)
    }

    /// Returns the line for people, such as `restored to Sun 05:55 UTC in 14 min, 2 days ago`.
    pub fn describe(&self, service: &ServiceName, now: WallTime) -> String {
        let command = format!("`failoverd drill {service} --target {TEST_TARGET}`");
        let ago = |at: WallTime| match now.since(at).as_secs() {
            seconds @ 172_800.. => format!("{} days ago", seconds / 86_400),
            seconds => format!("{} ago", format_span(Duration::from_secs(seconds))),
        };
        let text = match &self.result {
            BackupResult::NotDeclared => return "no backup is declared".to_owned(),
            BackupResult::Failed { run, at, reason } => return format!("failed: {reason} ({run}, {})", ago(*at)),
            BackupResult::NotTested => format!("not tested yet: {command}"),
            BackupResult::Passed { at, restored_to, took, .. } => {
                let time =
                    jiff::Timestamp::from_millisecond(restored_to.0).unwrap_or_default().strftime("%a %H:%M UTC");
                format!("restored to {time} in {}, {}", format_span(took.get()), ago(*at))
            }
        };
        if self.needs_attention(now) { format!("overdue; {text}") } else { text }
    }
}

/// Returns the newest verdict among a service's tests that `counts`.
pub(crate) fn newest_verdict<'l, 't>(
    ledger: &'l Ledger,
    tests: &'t [BackupTest<'t>],
    counts: fn(&DrillVerdict) -> bool,
) -> Option<(&'t BackupTest<'t>, &'l RunId, &'l DrillResult)> {
    let newest_of = |test: &'t BackupTest<'t>| {
        let mut outcomes = ledger.index.outcomes.for_plan(&test.drill.plan.name).rev();
        outcomes.find_map(|(run, outcome)| {
            Some((test, run, outcome.judged.as_ref().filter(|result| counts(&result.verdict))?))
        })
    };
    tests.iter().filter_map(newest_of).max_by_key(|(.., result)| result.at)
}

/// Builds the view of a declared backup. `first_due` is the time of its first test, if it has had none.
pub(crate) fn view(
    ledger: &Ledger,
    tests: &[BackupTest<'_>],
    schedule: Option<&Schedule>,
    first_due: impl FnOnce() -> Option<WallTime>,
) -> BackupView {
    let result = match newest_verdict(ledger, tests, |verdict| !matches!(verdict, DrillVerdict::Aborted { .. })) {
        None => BackupResult::NotTested,
        Some((_, run, DrillResult { verdict: DrillVerdict::Failed { reason }, at, .. })) => {
            BackupResult::Failed { run: run.clone(), at: *at, reason: reason.clone() }
        }
        Some((test, run, DrillResult { at, took, .. })) => BackupResult::Passed {
            run: run.clone(),
            at: *at,
            restored_to: ledger.verified_backups().get(&test.drill.plan.name).copied().unwrap_or(*at),
            took: took.unwrap_or_default(),
        },
    };
    let overdue_at = schedule.and_then(|schedule| {
        let (due, took) = match &result {
            BackupResult::Passed { at, took, .. } => (schedule.next_after(*at, &[])?, took.get()),
            BackupResult::Failed { at, .. } => (schedule.next_after(*at, &[])?, Duration::ZERO),
            BackupResult::NotDeclared | BackupResult::NotTested => (first_due()?, Duration::ZERO),
        };
        let period = schedule.next_after(due, &[]).map_or(MAX_DELAY, |next| next.since(due));
        Some(due + period.min(MAX_DELAY) + took)
    });
    BackupView { result, overdue_at }
}
