//! Output of `failoverd plan`, the dry run.

use std::fmt::Write as _;
use std::time::Duration;

use serde::Serialize;

use super::evidence::render_budgets;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::format_span;
use kernel::journal::evidence::Budget;
use kernel::model::{HumanDuration, Observed, PlanHash, PlanName, Readiness, ScenarioName, StepName};

/// A plan with the current observation of each step.
#[derive(Clone, Debug, Serialize)]
pub struct DryRun {
    /// The plan whose steps were observed.
    pub plan: PlanName,
    /// Identifies this version of the plan.
    pub hash: PlanHash,
    /// The duration of the critical path.
    pub budget: HumanDuration,
    /// The scenarios that use the plan, with their recovery-time objectives.
    pub scenarios: Vec<(ScenarioName, HumanDuration)>,
    /// The plan's point of no return.
    pub point_of_no_return: Option<StepName>,
    /// The steps, in dependency order.
    pub steps: Vec<DryStep>,
    /// The measured budget for each scenario that uses the plan, if the daemon provides it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub measured: Vec<Budget>,
    /// The plan's readiness, which also covers permissions, replication lag and dependencies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readiness: Option<Readiness>,
}

/// One step of a dry run.
#[derive(Clone, Debug, Serialize)]
pub struct DryStep {
    /// The step's name.
    pub name: StepName,
    /// The action, as `family.verb`.
    pub kind: String,
    /// The step's target.
    pub target: String,
    /// The steps that this one waits for.
    pub after: Vec<StepName>,
    /// The dependency level, from 1. Steps of one level can run concurrently.
    pub level: usize,
    /// True if the step runs after the recovery.
    pub post_recovery: bool,
    /// True if the step is on the critical path.
    pub critical: bool,
    /// The expected duration.
    pub estimate: HumanDuration,
    /// The step's current observation.
    pub look: StepObservation,
}

/// The result of observing a step in a dry run.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StepObservation {
    /// The action's own observation.
    Observed(Observed),
    /// The daemon performs the step itself, so there is nothing to observe from here.
    ByDaemon,
    /// The step uses values that are only known at run time.
    Later {
        /// The references to those values.
        values: String,
    },
    /// The step is impossible now, but an earlier step may create what it lacks.
    NotYet {
        /// The earlier step.
        by: StepName,
        /// The reason that the step is impossible now.
        reason: String,
    },
    /// The step would be skipped.
    LeftOut {
        /// The reason for skipping it.
        why: String,
    },
    /// The action cannot be built.
    Broken {
        /// The build error.
        reason: String,
    },
    /// The observation timed out.
    TimedOut,
}

impl StepObservation {
    /// Returns true if the step would block a run that started now.
    pub fn is_blocking(&self) -> bool {
        matches!(
            self,
            Self::Broken { .. }
                | Self::TimedOut
                | Self::Observed(Observed::Impossible { .. } | Observed::Unknown { .. })
        )
    }

    fn describe(&self) -> (Tone, String) {
        match self {
            Self::Observed(Observed::NotDone { evidence, .. }) => (Tone::Good, format!("○ ready: {evidence}")),
            Self::Observed(Observed::Done { evidence }) => (Tone::Good, format!("✓ already done: {evidence}")),
            Self::Observed(Observed::InProgress { evidence }) => (Tone::Warn, format!("▶ in progress: {evidence}")),
            Self::Observed(Observed::Impossible { reason } | Observed::Unsuccessful { reason, .. }) => {
                (Tone::Bad, format!("✗ impossible: {reason}"))
            }
            Self::Observed(Observed::Unknown { reason }) => (Tone::Bad, format!("? cannot check: {reason}")),
            Self::Observed(Observed::Unobservable) => (Tone::Dim, "· nothing to check".into()),
            Self::ByDaemon => (Tone::Dim, "· done by the daemon itself".into()),
            Self::Later { values } => (Tone::Dim, format!("· cannot check yet: {values} is known only during the run")),
            Self::NotYet { by, reason } => (Tone::Warn, format!("· not before {by}: {reason}")),
            Self::LeftOut { why: reason } => (Tone::Dim, format!("· skipped: {reason}")),
            Self::Broken { reason } => (Tone::Bad, format!("✗ {reason}")),
            Self::TimedOut => (Tone::Bad, "? did not answer in time".into()),
        }
    }
}

/// Renders the plan by level, with the critical path marked and each step's observation.
pub fn render_plan(plan: &DryRun, style: &Style) -> String {
    let mut text = String::new();
    let heading = format!("Plan {} ({})", plan.plan, plan.hash.short());
    // Measured times take precedence, as they do in the daemon's decisions and in `status`.
    let measured = plan.measured.first().map(|budget| budget.p95);
    let duration = measured.unwrap_or(plan.budget);
    let source = measured.map(|_| format!(" as measured (estimate: {})", plan.budget)).unwrap_or_default();
    let _ = writeln!(text, "{}  takes {duration}{source}; nothing was changed", style.paint(Tone::Head, &heading));
    for (scenario, rto) in &plan.scenarios {
        let _ = writeln!(
            text,
            "  for {scenario}: RTO {}, {}",
            format_span(rto.get()),
            format_slack(duration.get(), rto.get())
        );
    }
    let mut table = style.table(&["LEVEL", "", "STEP", "AFTER", "EXPECTED", "WHAT", "NOW"]);
    let mut previous_level = String::new();
    for step in &plan.steps {
        let label = if step.post_recovery { "after".to_owned() } else { step.level.to_string() };
        let level = if label == previous_level { String::new() } else { label.clone() };
        previous_level = label;
        let after = step.after.iter().map(StepName::as_str).collect::<Vec<_>>().join(", ");
        let flag = if plan.point_of_no_return.as_ref() == Some(&step.name) { " ⚑" } else { "" };
        let (tone, description) = step.look.describe();
        table.add_row([
            style.cell(Tone::Dim, level),
            style.cell(Tone::Warn, if step.critical { "┃" } else { " " }),
            style.cell(Tone::Head, format!("{}{flag}", step.name)),
            style.cell(Tone::Dim, if after.is_empty() { "-".into() } else { after }),
            style.cell(Tone::Plain, format_span(step.estimate.get())),
            style.cell(Tone::Plain, format!("{} {}", step.kind, step.target)),
            style.cell(tone, description),
        ]);
    }
    text.push_str(&style.fit(table, &[3, 0]));
    let flag = if plan.point_of_no_return.is_some() { "   ⚑ point of no return" } else { "" };
    let _ = writeln!(text, "{}", style.paint(Tone::Dim, &format!("┃ critical path{flag}")));
    let blocking: Vec<&str> =
        plan.steps.iter().filter(|step| step.look.is_blocking()).map(|step| step.name.as_str()).collect();
    let details = format!("(`failoverd readiness {}`)", plan.plan);
    let (tone, verdict) = match &plan.readiness {
        _ if !blocking.is_empty() => {
            (Tone::Bad, format!("A run that started now would fail at: {}", blocking.join(", ")))
        }
        Some(Readiness::NotReady { reason }) => (Tone::Bad, format!("The plan is NOT READY: {reason} {details}")),
        Some(Readiness::Unknown { reason }) => {
            (Tone::Warn, format!("No step is blocked, but the plan's readiness is unknown: {reason} {details}"))
        }
        Some(Readiness::Ready) | None => (Tone::Good, "Nothing stands in the way of this plan now.".to_owned()),
    };
    let _ = writeln!(text, "{}", style.paint(tone, &sanitize(&verdict)));
    text.push_str(&render_budgets(&plan.measured, style));
    text
}

/// Formats the part of the objective that the plan leaves.
fn format_slack(budget: Duration, rto: Duration) -> String {
    match rto.checked_sub(budget) {
        Some(remaining) => format!("{} left to detect and decide", format_span(remaining)),
        None => format!("TOO SHORT by {}", format_span(budget.saturating_sub(rto))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(name: &str, after: &[&str], level: usize, critical: bool, observation: StepObservation) -> DryStep {
        DryStep {
            name: name.into(),
            kind: format!("test.{name}"),
            target: "shop".into(),
            after: after.iter().map(|&after| after.into()).collect(),
            level,
            post_recovery: false,
            critical,
            estimate: HumanDuration::secs(30),
            look: observation,
        }
    }

    fn dry_run() -> DryRun {
        let ready = StepObservation::Observed(Observed::NotDone {
            evidence: "available".into(),
            before: serde_json::Value::Null,
        });
        DryRun {
            plan: "regional-failover".into(),
            hash: PlanHash::from("0123456789abcdef"),
            budget: HumanDuration::secs(60),
            scenarios: vec![
                ("regional-outage".into(), HumanDuration::secs(900)),
                ("tight".into(), HumanDuration::secs(50)),
            ],
            point_of_no_return: Some("promote".into()),
            steps: vec![
                step("fence", &[], 1, true, ready.clone()),
                step(
                    "scale",
                    &[],
                    1,
                    false,
                    StepObservation::Observed(Observed::Done { evidence: "10 of 10 ready".into() }),
                ),
                step("promote", &["fence"], 2, true, ready),
                step("tell", &["promote"], 3, false, StepObservation::Observed(Observed::Unobservable)),
                step("check", &["promote"], 3, false, StepObservation::ByDaemon),
            ],
            measured: Vec::new(),
            readiness: None,
        }
    }

    #[test]
    fn renders_executable_plan() {
        insta::assert_snapshot!(render_plan(&dry_run(), &Style::default()));
    }

    #[test]
    fn shows_post_recovery_and_not_yet_possible_steps() {
        let mut plan = dry_run();
        let reason = "NotFound".to_owned();
        plan.steps[2].look = StepObservation::NotYet { by: "scale".into(), reason };
        plan.steps[4].post_recovery = true;
        let text = render_plan(&plan, &Style::default());
        assert!(text.contains("· not before scale: NotFound") && text.contains("Nothing stands in the way"), "{text}");
        assert!(text.lines().any(|line| line.contains(" after ") && line.contains("check")), "{text}");
    }

    #[test]
    fn plan_that_is_not_ready_is_not_called_clear() {
        let readiness = Some(Readiness::NotReady { reason: "the replica lags".into() });
        let text = render_plan(&DryRun { readiness, ..dry_run() }, &Style::default());
        assert!(text.contains("NOT READY: the replica lags") && !text.contains("Nothing stands"), "{text}");
    }

    #[test]
    fn names_blocking_steps() {
        let mut plan = dry_run();
        plan.steps[0].look =
            StepObservation::Observed(Observed::Impossible { reason: "there is no such instance".into() });
        plan.steps[1].look = StepObservation::TimedOut;
        let text = render_plan(&plan, &Style::default());
        assert!(text.contains("✗ impossible: there is no such instance"), "{text}");
        assert!(text.contains("would fail at: fence, scale"), "{text}");
    }
}
