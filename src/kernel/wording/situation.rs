//! The summary of an incident in a notice: what is known, what is being done, and what is asked.

use std::fmt;

use super::headline::optional;
use super::names::plan_phrase;
use crate::model::text::without_output;
use crate::model::time_format::{format_clock, format_dated, format_deadline};
use crate::model::{Extent, PlanName, PolicyDecision, RunId, RunResult, ScenarioName, StepName, WallTime};

/// What is known about an outage. `description` is its condition, or what an operator has declared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownOutage<'a> {
    pub(crate) description: &'a str,
    pub(crate) extent: Option<&'a Extent>,
    pub(crate) start: WallTime,
    pub(crate) end: Option<WallTime>,
    pub(crate) now: WallTime,
}

impl fmt::Display for KnownOutage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { description, extent, start, end, now } = *self;
        match end {
            Some(end) => write!(f, "over since {}", format_clock(now, end))?,
            None => write!(f, "since {}", format_clock(now, start))?,
        }
        write!(f, ": {description}{}", optional("; ", extent, ""))
    }
}

/// What is being done about an incident.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Response<'a> {
    RunEnded { run: NamedRun<'a>, result: RunResult, at: WallTime, now: WallTime },
    RunStopped { run: NamedRun<'a>, step: &'a StepName, reason: &'a str },
    Running { run: NamedRun<'a>, finished: usize, steps: usize },
    Closed,
    Decided(&'a PolicyDecision),
    Declared,
    Undecided,
}

impl fmt::Display for Response<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::RunEnded { run, result, at, now } => write!(f, "{run} was {result} at {}", format_clock(now, at)),
            Self::RunStopped { run, step, reason } => {
                write!(f, "{run}: step {step} is stopped and needs you: {}", without_output(reason))
            }
            Self::Running { run, finished, steps } => {
                write!(f, "{run} is running, {finished} of {steps} steps have ended")
            }
            Self::Closed => f.write_str("nothing more"),
            Self::Decided(PolicyDecision::Hold(reason)) => write!(f, "nothing yet: {reason}"),
            Self::Decided(PolicyDecision::Alert) => f.write_str("nothing automatic (alert-only)"),
            Self::Decided(PolicyDecision::AskApproval { until }) => {
                write!(f, "waiting for approval until {}", format_dated(*until))
            }
            Self::Decided(PolicyDecision::Act) => f.write_str("failing over"),
            Self::Declared => f.write_str("operators are working on it"),
            Self::Undecided => f.write_str("under investigation"),
        }
    }
}

/// A run, named by what its plan does.
#[derive(Clone, Copy, Debug, derive_more::Display)]
#[display("{} ({})", plan_phrase(self.scenario, self.plan), self.id)]
pub(crate) struct NamedRun<'a> {
    pub(crate) id: &'a RunId,
    pub(crate) scenario: &'a ScenarioName,
    pub(crate) plan: &'a PlanName,
}

/// The body of a status update, made of a [`KnownOutage`] and a [`Response`] as the notice stores them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatusBody<'a> {
    pub(crate) known: &'a str,
    pub(crate) response: &'a str,
    pub(crate) next_update: Option<WallTime>,
    pub(crate) now: WallTime,
}

impl fmt::Display for StatusBody<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { known, response, next_update, now } = *self;
        let next = optional("\nNext update: ", next_update.map(|at| format_clock(now, at)), "");
        write!(f, "Known: {known}\nAction: {response}{next}")
    }
}

/// An open approval request in short. `id` names the incident or its event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApprovalPrompt<'a> {
    pub(crate) id: &'a str,
    pub(crate) until: WallTime,
    pub(crate) now: WallTime,
}

impl fmt::Display for ApprovalPrompt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, until) = (self.id, format_deadline(self.now, self.until));
        write!(f, "Fail over? Answer by {until}: failoverd approve {id}, or failoverd deny {id}")
    }
}
