//! The page about a stopped step, and why such a step continues.

use std::fmt;

use super::advice::Advice;
use crate::model::{RegionName, RunId, ServiceName, StepName};

/// Why a step is stopped, with the commands that lead on.
#[derive(Debug)]
pub(crate) struct Stop<'a> {
    /// As the journal has it.
    pub(crate) reason: &'a str,
    pub(crate) may_resume: bool,
    /// `None` if a guard has stopped the step, because that reason names its own two.
    pub(crate) commands: Option<StepCommands<'a>>,
    pub(crate) alternatives: Advice,
    /// If set, the alternatives come first, because someone in a hurry runs the first command.
    pub(crate) reason_to_stay: Option<ReasonToStay>,
}

impl fmt::Display for Stop<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { reason, may_resume, commands, alternatives, reason_to_stay } = self;
        let mut stop = (*reason).to_owned();
        if *may_resume {
            stop += "; it continues automatically if that clears";
        }
        if let Some(commands) = commands {
            stop += &format!(". Run {commands}");
        }
        match reason_to_stay {
            Some(summary) => write!(f, "{summary}{alternatives}. What has stopped the run: {stop}"),
            None => write!(f, "{stop}{alternatives}"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StepCommands<'a> {
    pub(crate) run: &'a RunId,
    pub(crate) step: &'a StepName,
    pub(crate) can_abort: bool,
}

impl fmt::Display for StepCommands<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { run, step, can_abort } = *self;
        write!(f, "`failoverd step retry {step} --run {run}`, or `failoverd step skip {step} --run {run}`")?;
        if can_abort { write!(f, ", or `failoverd abort {run}`") } else { Ok(()) }
    }
}

/// Why a stopped move is better given up.
#[derive(Clone, Debug, derive_more::Display)]
pub(crate) enum ReasonToStay {
    #[display("{service} serves in {active}")]
    ActiveServes { service: ServiceName, active: RegionName },
    #[display("{active} still has the clients of {service}, and writes that the move would lose")]
    ActiveHasMore { service: ServiceName, active: RegionName },
    #[display("the clients of {service} cannot be moved from {active}")]
    RouterFails { service: ServiceName, active: RegionName },
    #[display("{service} does not work in {target}")]
    TargetFails { service: ServiceName, target: RegionName },
}

/// Why a stopped step continues without an operator.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum Resumption {
    #[display("its guards pass again")]
    GuardsPass,
    #[display("its target answers again")]
    TargetAnswers,
}
