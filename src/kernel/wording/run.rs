//! Notices about the course of a run. The service that it belongs to is put before each.

use std::fmt;
use std::time::Duration;

use super::advice::Advice;
use super::drills::DrillInterruption;
use super::headline::{Headline, not_undone, optional};
use super::stops::{Resumption, Stop};
use crate::model::time_format::{format_clock, format_deadline, format_span};
use crate::model::{AbortCause, HumanDuration, Purpose, RegionName, RunId, ServiceName, StepName, WallTime};

/// What people read for a step. The commands in the notice have its ID.
#[derive(Clone, Debug, derive_more::Display)]
pub(crate) enum StepTitle {
    /// The name that a user gave it.
    #[display("{_0}")]
    Id(StepName),
    #[display("\"{_0}\"")]
    Words(String),
}

#[derive(Debug)]
pub(crate) enum RunFact<'a> {
    /// `procedure` is what a declared service does, such as "the failover from east to west".
    Started {
        procedure: Option<&'a str>,
        purpose: &'a Purpose,
        is_lossless: bool,
    },
    PrecheckPassed,
    ContinuesAfterRestart,
    StoppedAfterRestart {
        step: &'a StepTitle,
        stop: &'a Stop<'a>,
    },
    Asks {
        prompt: Prompt,
        step: &'a StepName,
        message: &'a str,
        due: Option<Due>,
    },
    Stopped {
        step: &'a StepTitle,
        stop: &'a Stop<'a>,
    },
    Continues {
        step: &'a StepTitle,
        reason: Resumption,
    },
    Late {
        lateness: Lateness,
        step: Option<SlowStep<'a>>,
        advice: &'a Advice,
        stop: Option<&'a Stop<'a>>,
    },
    ReprotectStalls {
        step: SlowStep<'a>,
        advice: &'a Advice,
    },
    Suspended {
        reason: DrillInterruption<'a>,
    },
    Recovered {
        time: RunTime,
        remaining_steps: usize,
    },
    Done {
        time: RunTime,
        moved: Option<(&'a ServiceName, &'a RegionName)>,
        lost: Option<&'a RegionName>,
    },
    DoneButDown {
        time: RunTime,
        moved: Option<(&'a ServiceName, &'a RegionName)>,
    },
    Aborted {
        cause: Option<&'a AbortCause>,
        remaining: &'a [&'a str],
        advice: &'a Advice,
    },
    ScheduledEnded {
        cause: Option<&'a AbortCause>,
    },
    TaskOpen {
        step: &'a StepName,
        message: &'a str,
        due: Due,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Prompt {
    Approval,
    Task,
    TaskReminder,
}

/// When a task is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due {
    pub(crate) now: WallTime,
    pub(crate) at: Option<WallTime>,
}

impl fmt::Display for Due {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.at {
            Some(at) if at <= self.now => write!(f, "OVERDUE since {}", format_clock(self.now, at)),
            Some(at) => write!(f, "due {}", format_deadline(self.now, at)),
            None => f.write_str("open"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Lateness {
    MayMiss { rto: Duration, left: Duration },
    HasMissed { rto: Duration },
    StallsPast { rto: Duration },
    Stalls,
    StallsInPlannedMove,
}

/// The step that a late run waits for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SlowStep<'a> {
    NotStarted(&'a StepTitle),
    /// It waits for a run of another service, or for a fence or a rejoin.
    WaitsFor {
        name: &'a StepTitle,
        run: &'a RunId,
    },
    Stopped(&'a StepTitle),
    Running {
        name: &'a StepTitle,
        taken: Duration,
        expected: Duration,
        last_error: Option<&'a str>,
    },
}

impl SlowStep<'_> {
    fn describe(self, run: &RunId) -> String {
        let state = match self {
            Self::NotStarted(name) => format!("{name} has not started"),
            Self::WaitsFor { name, run } => format!("{name} waits for run {run}"),
            Self::Stopped(name) => format!("{name} is stopped"),
            Self::Running { name, taken, expected, last_error: None } if taken <= expected => {
                format!("{name} is under way, and takes about {}", format_span(expected))
            }
            Self::Running { name, taken, expected, last_error } => format!(
                "{name} has taken {} instead of {}{}",
                format_span(taken),
                format_span(expected),
                optional(": ", last_error, "")
            ),
        };
        format!(": step {state} (failoverd runs {run})")
    }
}

/// How long a run has taken: since the outage began, if it answers one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunTime {
    pub(crate) took: Duration,
    pub(crate) has_outage: bool,
    pub(crate) rto: Option<HumanDuration>,
}

impl fmt::Display for RunTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (took, rto) = (format_span(self.took), optional(" (RTO ", self.rto, ")"));
        if self.has_outage { write!(f, ", {took} after the outage began{rto}") } else { write!(f, " in {took}{rto}") }
    }
}

impl RunFact<'_> {
    pub(crate) fn of(&self, run: &RunId) -> Headline {
        let place = |moved: Option<(&ServiceName, &RegionName)>| {
            moved.map(|(service, region)| format!("; {service} runs in {region} now")).unwrap_or_default()
        };
        Headline::of_run(match *self {
            Self::Started { procedure, purpose, is_lossless } => {
                let note = if is_lossless { "; the database works, so it is switched over without loss" } else { "" };
                match procedure {
                    Some(procedure) => format!("{procedure} has started ({purpose}){note}; run {run}"),
                    None => format!("run {run} started, {purpose}{note}"),
                }
            }
            Self::ContinuesAfterRestart => format!("run {run} continues after a restart"),
            Self::StoppedAfterRestart { step, stop } => {
                format!("run {run} after a restart: it is stopped at step {step}: {stop}")
            }
            Self::PrecheckPassed => format!("run {run} continues: the precheck found the primary down"),
            Self::Asks { prompt, step, message, due } => {
                let (prompt, answer) = match prompt {
                    Prompt::Approval => ("asks", "approve"),
                    Prompt::Task => ("has a task for you", "done"),
                    Prompt::TaskReminder => ("still has a task for you", "done"),
                };
                let due = optional(", ", due, "");
                format!("run {run} {prompt}: {message}{due} (failoverd step {answer} {step} --run {run})")
            }
            Self::Stopped { step, stop } => format!("run {run} is stopped at step {step} and needs you: {stop}"),
            Self::Continues { step, reason } => format!("run {run} continues at step {step}: {reason}"),
            Self::Late { lateness, step, advice, stop } => {
                let state = match lateness {
                    Lateness::MayMiss { rto, left } => {
                        format!("may miss the RTO of {}, which ends in {}", format_span(rto), format_span(left))
                    }
                    Lateness::HasMissed { rto } => format!("has not recovered within the RTO of {}", format_span(rto)),
                    Lateness::StallsPast { rto } => {
                        format!("is past the RTO of {} and makes no progress", format_span(rto))
                    }
                    Lateness::Stalls => "makes no progress".to_owned(),
                    Lateness::StallsInPlannedMove => "has started a planned move and makes no progress".to_owned(),
                };
                let step = step.map(|step| step.describe(run)).unwrap_or_default();
                format!("run {run} {state}{step}{advice}{}", optional(": ", stop, ""))
            }
            Self::ReprotectStalls { step, advice } => {
                format!(
                    "the reprotect makes no progress{}. To stop it: `failoverd abort {run}`{advice}",
                    step.describe(run)
                )
            }
            Self::Suspended { reason } => format!("run {run} is suspended: {reason}; it cleans up afterwards"),
            Self::Recovered { time, remaining_steps } => {
                let state = if time.has_outage { "has recovered" } else { "has made its changes" };
                match remaining_steps {
                    1 => format!("run {run} {state}{time}; 1 step follows"),
                    count => format!("run {run} {state}{time}; {count} steps follow"),
                }
            }
            Self::Done { time, moved, lost } => {
                let exposure = optional(", unprotected until ", lost, " is a standby again");
                format!("run {run} done{time}{}{exposure}", place(moved))
            }
            Self::DoneButDown { time, moved } => {
                format!("run {run} done{time}{}, but the side that it moved to is down", place(moved))
            }
            Self::Aborted { cause, remaining, advice } => {
                format!("run {run} aborted{}{}{advice}", optional(": ", cause, ""), not_undone(remaining))
            }
            Self::ScheduledEnded { cause: Some(cause) } => format!("scheduled run {run} aborted: {cause}"),
            Self::ScheduledEnded { cause: None } => format!("scheduled run {run} done"),
            Self::TaskOpen { step, message, due } => {
                format!("task of run {run}: {message}, {due} (failoverd step done {step} --run {run})")
            }
        })
    }
}
