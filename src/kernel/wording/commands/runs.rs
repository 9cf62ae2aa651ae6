//! Replies to the commands that start, pause, resume and abort runs.

use std::fmt;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{BadParameters, Guard, NotFound, NotNow, PointOfNoReturn};
use crate::model::{BindError, DrillTarget, Hold, PlanName, RefusalCode, RegionName, RunId, ScenarioName, ServiceName};
use crate::wording::headline::optional;
use crate::wording::names::run_titles;
use crate::wording::worded::Worded;

/// Why `failover`, `execute` or `drill` starts no run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StartRefusal<'a> {
    NoPlan {
        scenario: &'a ScenarioName,
    },
    /// The plan of a scenario does not work with the defaults of its parameters.
    UnboundPlan {
        error: &'a BindError,
    },
    InvalidArguments {
        error: &'a dyn Worded,
    },
    PromotesWithoutScenario {
        plan: &'a PlanName,
    },
    LossNotAccepted {
        hold: &'a Hold,
    },
    NotStarted,
    RepeatedSignal {
        name: &'a str,
    },
    BackupOfOtherRegion {
        service: &'a crate::model::ServiceName,
        region: &'a crate::model::RegionName,
    },
    NoDrill {
        plan: &'a PlanName,
    },
    NoDrillOnTarget {
        plan: &'a PlanName,
        target: &'a DrillTarget,
        targets: &'a [&'a str],
    },
    SeveralDrillTargets {
        targets: &'a [&'a str],
    },
}

impl RefusalFact for StartRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::NoPlan { scenario } => (Guard, format!("scenario {scenario} names no plan")),
            Self::UnboundPlan { error } => (Guard, error.to_string()),
            Self::InvalidArguments { error } => (BadParameters, error.to_string()),
            Self::PromotesWithoutScenario { plan } => (
                Guard,
                format!(
                    "plan {plan} promotes a replica, and no scenario names it, so the data loss is unknown \
                     (--allow-data-loss DURATION accepts it)"
                ),
            ),
            Self::LossNotAccepted { hold } => (Guard, format!("{hold} (--allow-data-loss DURATION accepts it)")),
            Self::RepeatedSignal { name } => (
                Guard,
                format!(
                    "a failover is under way or has just ended, and another signal could undo it; if you do want \
                     another, use `failoverd failover {name}`, or wait for two minutes"
                ),
            ),
            Self::NotStarted => (Guard, "the run could not be started; see `failoverd explain`".to_owned()),
            Self::BackupOfOtherRegion { service, region } => {
                (Guard, format!("{service} is not active in {region}, or is moving: try again when it has arrived"))
            }
            Self::NoDrill { plan } => {
                (NotFound, format!("plan {plan} has no drill: add [plans.{plan}.drills.NAME] to the configuration"))
            }
            Self::NoDrillOnTarget { plan, target, targets } => {
                (NotFound, format!("plan {plan} has no drill on {target}; there is: {}", targets.join(", ")))
            }
            Self::SeveralDrillTargets { targets } => {
                (Guard, format!("name one of its targets with --target: {}", targets.join(", ")))
            }
        }
    }
}

/// Why a run cannot be paused, resumed or aborted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RunRefusal<'a> {
    PauseUnreadable,
    PastNoReturn { run: &'a RunId, step: &'a str },
    LastChangeInFlight { run: &'a RunId },
}

impl RefusalFact for RunRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::PauseUnreadable => (
                NotNow,
                "a single run cannot be paused while a member has an older version: upgrade that member, or pause all \
                 runs with `failoverd pause`"
                    .to_owned(),
            ),
            Self::PastNoReturn { run, step } => (
                PointOfNoReturn,
                format!(
                    "run {run} is past its point of no return (step {step}): it can only go forward. `failoverd \
                     pause` stops it at the next step"
                ),
            ),
            Self::LastChangeInFlight { run } => {
                (NotNow, format!("run {run} is sending its last change: wait for the outcome"))
            }
        }
    }
}

/// The result of a command that starts, pauses, resumes or aborts a run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RunAnswer<'a> {
    AllPaused,
    AllAlreadyPaused {
        by: &'a str,
    },
    AllResumed,
    AllNotPaused,
    Paused {
        run: &'a RunId,
    },
    AlreadyPaused {
        run: &'a RunId,
        by: &'a str,
    },
    Resumed {
        run: &'a RunId,
    },
    NotPaused {
        run: &'a RunId,
    },
    Aborting {
        run: &'a RunId,
    },
    AlreadyAborting {
        run: &'a RunId,
    },
    AbortingFenced {
        run: &'a RunId,
    },
    /// `runs` is the reply for the active runs.
    SwitchoversCancelled {
        runs: &'a dyn Worded,
        count: usize,
    },
    ForEachRun {
        answers: &'a [String],
        refusals: &'a [String],
    },
    ResizeGivenUp {
        run: &'a RunId,
        service: &'a ServiceName,
        region: &'a RegionName,
    },
    ReturnAbandoned {
        run: &'a RunId,
    },
    MoveAbandoned {
        run: &'a RunId,
        from: &'a RegionName,
        to: &'a RegionName,
    },
    PlanAbandoned {
        run: &'a RunId,
    },
    AbortingDrill {
        run: &'a RunId,
    },
    DrillOver {
        run: &'a RunId,
    },
    Started {
        run: &'a RunId,
    },
    DrillStarted {
        run: &'a RunId,
        scenario: &'a ScenarioName,
        plan: &'a PlanName,
        target: &'a DrillTarget,
    },
}

impl AnswerFact for RunAnswer<'_> {}

impl fmt::Display for RunAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::AllPaused => f.write_str(
                "paused: no run and no step is started until `failoverd resume`; a step that is in progress \
                 finishes",
            ),
            Self::AllAlreadyPaused { by } => write!(f, "already paused by {by}"),
            Self::AllResumed => f.write_str("resumed"),
            Self::AllNotPaused => f.write_str("not paused"),
            Self::Paused { run } => {
                write!(f, "run {run} is paused: a step that is in progress finishes, and no other is started")
            }
            Self::AlreadyPaused { run, by } => write!(f, "run {run} is already paused by {by}"),
            Self::Resumed { run } => write!(f, "run {run} continues"),
            Self::NotPaused { run } => write!(f, "run {run} is not paused"),
            Self::Aborting { run } => write!(f, "aborting run {run}: what was done is undone, in the reverse order"),
            Self::AlreadyAborting { run } => write!(f, "run {run} is aborting already"),
            Self::AbortingFenced { run } => {
                write!(f, "aborting run {run}: nothing is undone, so the region stays fenced")
            }
            Self::SwitchoversCancelled { runs, count } => write!(f, "{runs}\nwaiting moves cancelled: {count}"),
            Self::ForEachRun { answers, refusals } => {
                let refused = (!refusals.is_empty()).then(|| join_refusals(refusals));
                write!(f, "{}{}", answers.join("\n"), optional("\nrefused: ", refused, ""))
            }
            Self::ResizeGivenUp { run, service, region } => {
                write!(f, "run {run} is not tried again: {service} stays as it is in {region}")
            }
            Self::ReturnAbandoned { run } => write!(f, "run {run} is abandoned. Nothing is undone"),
            Self::MoveAbandoned { run, from, to } => write!(
                f,
                "run {run} is abandoned. If {from} answers and has the traffic, its fence is lifted, and {to} \
                 is fenced, saved and rejoined"
            ),
            Self::PlanAbandoned { run } => write!(
                f,
                "run {run} is abandoned. It is past its point of no return, so nothing is undone. If it has \
                 promoted a server, fence that one or make it a replica of the primary"
            ),
            Self::AbortingDrill { run } => write!(f, "aborting drill {run}: it cleans up now"),
            Self::DrillOver { run } => write!(f, "drill {run} is over, and cleans up"),
            Self::Started { run } => write!(f, "run {run} started"),
            Self::DrillStarted { run, scenario, plan, target } => {
                write!(f, "run {run} started: a drill of {} on {target}", run_titles(scenario, plan).1)
            }
        }
    }
}

/// Joins the messages of the refusals for several runs.
pub(crate) fn join_refusals(messages: &[String]) -> String {
    messages.join("; ")
}
