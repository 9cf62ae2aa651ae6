//! The timeout and the estimate of a step.

use crate::config::raw::{FenceNeed, File, Step as StepTable};
use kernel::model::{EffectKind, HumanDuration, OnError, Work};
use kernel::plan::default_estimate;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::validate_nonzero;

const DEFAULT_TIMEOUT: HumanDuration = HumanDuration::secs(600);
/// With `auto_timing`, an action or a person may take this many times the estimate.
const ESTIMATES_PER_TIMEOUT: u32 = 6;
/// With `auto_timing`, a quick step that the run can do without holds it up for at most this long.
const OPTIONAL_TIMEOUT: HumanDuration = HumanDuration::secs(120);
/// The time that `exec.run` gives a program that is no job.
const PROGRAM_TIME_LIMIT: HumanDuration = HumanDuration::secs(30);
const APPROVAL_ESTIMATE: HumanDuration = HumanDuration::secs(120);
const APPROVAL_TIMEOUT: HumanDuration = HumanDuration::secs(1800);
const TASK_ESTIMATE: HumanDuration = HumanDuration::secs(600);
const POST_RECOVERY_TASK_TIMEOUT: HumanDuration = HumanDuration::secs(7 * 86_400);

/// Validates and returns the step's timeout and estimate.
pub(super) fn resolve(
    file: &File,
    report: &mut Report<'_>,
    at: &Path,
    table: &StepTable,
    work: &Work,
) -> (HumanDuration, HumanDuration) {
    validate_nonzero(report, &at.key("timeout"), table.timeout);
    let min_duration = match work {
        Work::Wait { duration } => *duration,
        Work::VerifyProbe { hold, .. } => *hold,
        Work::Action(_) | Work::Approval { .. } | Work::Task { .. } | Work::Gather { .. } => HumanDuration::ZERO,
    };
    let usual = if table.auto_timing { usual_duration(work) } else { None };
    let timeout = table.timeout.unwrap_or_else(|| {
        let default = file.defaults.step.timeout.unwrap_or(DEFAULT_TIMEOUT);
        let default = if table.auto_timing { automatic_timeout(default, table, work) } else { default };
        // Extend the default timeout for a long wait, so that users need not set it themselves.
        default.max(times(min_duration, 2))
    });
    if min_duration > timeout || (min_duration == timeout && matches!(work, Work::VerifyProbe { .. })) {
        report.error(
            "timeout_too_short",
            &at.key("timeout"),
            format!("this step takes at least {min_duration}, and its timeout is {timeout}"),
            format!("write more than {min_duration}"),
        );
    }
    let estimate =
        table.estimate.or(usual.map(|usual| usual.min(timeout))).unwrap_or_else(|| default_estimate(work, timeout));
    if estimate > timeout && table.estimate.is_some() {
        report.error(
            "timeout_too_short",
            &at.key("estimate"),
            format!("this step is expected to take {estimate}, and times out after {timeout}"),
            "write a longer `timeout`, or a shorter `estimate`",
        );
    }
    check_long_program(report, at, table, work);
    (timeout, estimate)
}

/// Warns if the step's times show that its program is expected to run longer than it may.
fn check_long_program(report: &mut Report<'_>, at: &Path, table: &StepTable, work: &Work) {
    let Some(spec) = work.action().filter(|spec| spec.kind.as_str() == "exec.run") else { return };
    // With `observe`, the program may start work that goes on elsewhere.
    let is_observed = spec.params.pointer("/exec/run/observe").is_some_and(|observe| !observe.is_null());
    if spec.works || spec.effect == EffectKind::Verify || is_observed {
        return;
    }
    let times = [("estimate", table.estimate, PROGRAM_TIME_LIMIT), ("timeout", table.timeout, DEFAULT_TIMEOUT)];
    if let Some((key, ..)) = times.into_iter().find(|(_, time, limit)| time.is_some_and(|time| time > *limit)) {
        let message = format!("the program is killed within {PROGRAM_TIME_LIMIT}, whatever this says");
        report.warn("longer_than_apply", &at.key(key), message, "add `job = true` to `exec.run`");
    }
}

/// Returns how long an action or a person usually takes.
fn usual_duration(work: &Work) -> Option<HumanDuration> {
    match work {
        Work::Action(spec) => Some(spec.estimate),
        Work::Approval { .. } => Some(APPROVAL_ESTIMATE),
        Work::Task { .. } => Some(TASK_ESTIMATE),
        Work::Wait { .. } | Work::VerifyProbe { .. } | Work::Gather { .. } => None,
    }
}

fn automatic_timeout(default: HumanDuration, table: &StepTable, work: &Work) -> HumanDuration {
    let is_optional = table.on_error == Some(OnError::Continue) || table.fence == Some(FenceNeed::BestEffort);
    let minimum = match work {
        Work::Task { .. } if table.post_recovery => default.max(POST_RECOVERY_TASK_TIMEOUT),
        Work::Approval { .. } | Work::Task { .. } => default.max(APPROVAL_TIMEOUT),
        _ if is_optional => default.min(OPTIONAL_TIMEOUT),
        _ => default,
    };
    // A hopeful `estimate` must not shorten the time that the action gets.
    let expected = table.estimate.max(usual_duration(work)).unwrap_or(HumanDuration::ZERO);
    minimum.max(times(expected, ESTIMATES_PER_TIMEOUT))
}

fn times(duration: HumanDuration, factor: u32) -> HumanDuration {
    HumanDuration(duration.get().saturating_mul(factor))
}
