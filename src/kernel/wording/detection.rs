//! Why a probe has no verdict, and why the lag of a standby cannot be measured.

use std::fmt;

use super::headline::{join, optional};
use crate::model::time::format_span;
use crate::model::{Cause, FailureDomain, Inconclusive, ProbeName};

/// Why a standby's position says nothing about the writes that it lacks. Each sentence calls the standby "it".
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum HistoryMismatch {
    #[display("it is empty: it came back without its data, or has replicated a primary that did")]
    Emptied,
    #[display("it has writes that {primary} has lost, and lacks those that took their numbers")]
    PrimaryLostWrites { primary: ProbeName },
    #[display("its log has the replication ID {of_standby}, and that of {primary} has {of_primary}")]
    OtherReplicationId { primary: ProbeName, of_standby: String, of_primary: String },
    #[display("it and {primary} each have a timeline {timeline} of their own; rebuild it from {primary}")]
    SeparateTimelines { primary: ProbeName, timeline: String },
    #[display("it has replayed more than {primary} had written, so it has diverged; rebuild it from {primary}")]
    AheadOfPrimary { primary: ProbeName },
    #[display("it has not been a standby of the active region since it was last a primary")]
    FormerPrimary,
    #[display("it has not been made a standby of the active region since the last move")]
    FollowsFormerPrimary,
    #[display("its primary has been replaced")]
    PrimaryReplaced,
    #[display("it was restored from a dump")]
    RestoredFromDump,
    #[display("it is not a replica, and it is not known since when; make it a replica of the other server")]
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

/// Why there is no quorum for an outage, so that an approval has to replace it.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum MissingQuorum<'a> {
    #[display("witnesses do not answer")]
    WitnessesSilent,
    #[display("{} in {domain} does not answer, and may have gone down with it", join(witnesses, " and "))]
    DomainFailed { domain: &'a FailureDomain, witnesses: &'a [&'a str] },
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
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum UnusableSource<'a> {
    #[display("{_0} has not been checked yet")]
    NotChecked(&'a ProbeName),
    #[display("{_0} is unknown")]
    Unknown(&'a ProbeName),
    #[display("{_0} has no recent check")]
    Stale(&'a ProbeName),
}
