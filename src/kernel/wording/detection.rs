//! Why a probe has no verdict, and why the lag of a standby cannot be measured.

use std::fmt;

use super::headline::{join, optional};
use crate::model::time::format_span;
use crate::model::{Cause, FailureDomain, Inconclusive, ProbeName};

/// Why a standby's position says nothing about the writes that it lacks. Each sentence calls the standby "it".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HistoryMismatch {
    Emptied,
    PrimaryLostWrites { primary: ProbeName },
    OtherReplicationId { primary: ProbeName, of_standby: String, of_primary: String },
    SeparateTimelines { primary: ProbeName, timeline: String },
    AheadOfPrimary { primary: ProbeName },
    FormerPrimary,
    FollowsFormerPrimary,
    PrimaryReplaced,
    RestoredFromDump,
    DetachedAtUnknownTime,
}

/// The bounds of a lag that cannot be measured.
pub(crate) struct MissingWrites {
    pub(crate) at_least: std::time::Duration,
    pub(crate) up_to: Option<std::time::Duration>,
}

impl fmt::Display for MissingWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it lacks at least {} of writes", format_span(self.at_least))?;
        match self.up_to.filter(|up_to| *up_to > self.at_least) {
            Some(up_to) => write!(f, ", and up to {}", format_span(up_to)),
            None => Ok(()),
        }
    }
}

impl fmt::Display for HistoryMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Emptied => f.write_str("it is empty: its primary came back without its data, and it replicated that"),
            Self::PrimaryLostWrites { primary } => {
                write!(f, "it has writes that {primary} has lost, and lacks those that took their numbers")
            }
            Self::OtherReplicationId { primary, of_standby, of_primary } => {
                write!(f, "its log has the replication ID {of_standby}, and that of {primary} has {of_primary}")
            }
            Self::SeparateTimelines { primary, timeline } => {
                write!(f, "it and {primary} each have a timeline {timeline} of their own; rebuild it from {primary}")
            }
            Self::AheadOfPrimary { primary } => write!(
                f,
                "it has replayed more than {primary} had written, so it has diverged; rebuild it from {primary}"
            ),
            Self::FormerPrimary => {
                f.write_str("it has not been a standby of the active region since it was last a primary")
            }
            Self::FollowsFormerPrimary => {
                f.write_str("it has not been made a standby of the active region since the last move")
            }
            Self::PrimaryReplaced => f.write_str("its primary has been replaced"),
            Self::RestoredFromDump => f.write_str("it was restored from a dump"),
            Self::DetachedAtUnknownTime => f.write_str(
                "it is not a replica, and it is not known since when; make it a replica of the other server",
            ),
        }
    }
}

/// Why there is no quorum for an outage, so that an approval has to replace it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MissingQuorum<'a> {
    WitnessesSilent,
    DomainFailed { domain: &'a FailureDomain, witnesses: &'a [&'a str] },
}

impl fmt::Display for MissingQuorum<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::WitnessesSilent => f.write_str("witnesses do not answer"),
            Self::DomainFailed { domain, witnesses } => {
                write!(f, "{} in {domain} does not answer, and may have gone down with it", join(witnesses, " and "))
            }
        }
    }
}

/// Why a probe has no verdict. `cause` is that of the last local check, which the operator may be able to remove.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoVerdict<'a> {
    pub(crate) reason: Inconclusive,
    pub(crate) silent: &'a [&'a str],
    /// The witnesses that answer, and have never voted on this probe.
    pub(crate) without_probe: &'a [&'a str],
    pub(crate) cause: Option<&'a Cause>,
}

impl fmt::Display for NoVerdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { reason, silent, without_probe, cause } = *self;
        match without_probe {
            [] => write!(f, "{reason}")?,
            names => write!(
                f,
                "{} answers without a vote on this target: is its configuration another?",
                join(names, " and ")
            )?,
        }
        if !silent.is_empty() {
            write!(f, "; no response from {}", join(silent, ", "))?;
        }
        f.write_str(&optional(": ", cause, ""))
    }
}

/// Why a window probe cannot use one of the probes that it reads.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UnusableSource<'a> {
    NotChecked(&'a ProbeName),
    Unknown(&'a ProbeName),
    Stale(&'a ProbeName),
}

impl fmt::Display for UnusableSource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotChecked(probe) => write!(f, "{probe} has not been checked yet"),
            Self::Unknown(probe) => write!(f, "{probe} is unknown"),
            Self::Stale(probe) => write!(f, "{probe} has no recent check"),
        }
    }
}
