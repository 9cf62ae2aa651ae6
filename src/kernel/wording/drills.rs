//! Why a drill does not start, is missed, is stopped or fails.

use std::fmt;

use super::headline::optional;
use crate::model::{BlackoutWindow, Condition, HumanDuration, IncidentId, RunId, StepName};

/// Why a drill must not start now. `label` names a service or a user's scenario.
#[derive(Debug)]
pub(crate) enum DrillObstacle<'a> {
    TouchesProduction(Vec<ProductionTouch>),
    Standalone,
    IncidentOpen { incident: &'a IncidentId, label: &'a str },
    RunActive(&'a RunId),
    DrillSuspended(&'a RunId),
    Blackout(&'a BlackoutWindow),
    Alarm(&'a Condition),
    AlarmUnknown(&'a Condition),
    NotStarted,
}

impl fmt::Display for DrillObstacle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TouchesProduction(touches) => {
                let steps: Vec<String> = touches.iter().map(|touch| format!("{} ({touch})", touch.step)).collect();
                write!(f, "it would touch production at {}", steps.join(", "))
            }
            Self::Standalone => f.write_str("this member leads without the cluster"),
            Self::IncidentOpen { incident, label } => write!(f, "incident {incident} of {label} is open"),
            Self::RunActive(run) => write!(f, "run {run} is active"),
            Self::DrillSuspended(run) => write!(f, "drill {run} is suspended and has not cleaned up yet"),
            Self::Blackout(window) => write!(f, "its drills are blocked from {window}"),
            Self::Alarm(alarm) => DrillInterruption::Alarm(alarm).fmt(f),
            Self::AlarmUnknown(alarm) => write!(f, "cannot evaluate whether {}", DrillInterruption::Alarm(alarm)),
            Self::NotStarted => f.write_str("the run could not be started; see `failoverd explain`"),
        }
    }
}

/// A step of a drill that would change a resource of a real run. It is displayed without its own name.
#[derive(Debug)]
pub(crate) struct ProductionTouch {
    pub(crate) step: StepName,
    pub(crate) action_kind: String,
    pub(crate) target: String,
    pub(crate) real_step: StepName,
}

impl fmt::Display for ProductionTouch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, action_kind, target, real_step } = self;
        let other_step = (real_step != step).then_some(real_step);
        write!(f, "{action_kind} {target}{}", optional(", as the real step `", other_step, "` does"))
    }
}

/// Why a scheduled drill has not run.
#[derive(Debug)]
pub(crate) enum DrillMiss {
    NoticedLate(HumanDuration),
    /// `message` is that of the `Refusal`, which an operator's command would have got too.
    Refused {
        message: String,
    },
    /// `earlier` more were missed before this one, or at least as many if they were not all counted.
    DaemonNotRunning {
        earlier: usize,
        is_count_complete: bool,
    },
}

impl fmt::Display for DrillMiss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoticedLate(late) => {
                write!(f, "it was noticed {late} late: the clock was set, or the daemon stalled")
            }
            Self::Refused { message } => f.write_str(message),
            Self::DaemonNotRunning { earlier, is_count_complete } => {
                let others = match (earlier, is_count_complete) {
                    (0, _) => String::new(),
                    (1, true) => ". One earlier drill was missed too".to_owned(),
                    (_, true) => format!(". {earlier} earlier drills were missed too"),
                    (_, false) => format!(". At least {earlier} earlier drills were missed too"),
                };
                write!(f, "the daemon was not running; it is not repeated{others}")
            }
        }
    }
}

/// What aborts a drill. `label` names a service or a user's scenario.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum DrillInterruption<'a> {
    #[display("{_0}, which stops the drill")]
    Alarm(&'a Condition),
    #[display("incident {incident} of {label} opened")]
    IncidentOpened { incident: &'a IncidentId, label: &'a str },
    #[display("incident {_0} was declared")]
    IncidentDeclared(&'a IncidentId),
    #[display("a run of {label} starts")]
    RunStarts { label: &'a str },
}

/// Why a drill that has run to its end has failed.
#[derive(Debug, derive_more::Display)]
pub(crate) enum DrillFailure<'a> {
    /// `error` is the reason that the journal has for the step.
    #[display("step {step} failed, and the plan continues without it: {error}")]
    OptionalStepFailed { step: &'a StepName, error: &'a str },
    #[display("it took {took}, and the RTO is {rto}")]
    TooSlow { took: HumanDuration, rto: HumanDuration },
    #[display("the expected outcome is not met: {_0}")]
    OutcomeNotMet(&'a Condition),
}
