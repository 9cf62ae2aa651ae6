//! What the members of a cluster find out about each other.

use std::fmt;
use std::time::Duration;

use crate::model::VantageId;
use crate::model::time_format::format_span;

/// Why another member, and not this one, must take a command that works without the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BetterMember<'a> {
    LeadsAlready(&'a VantageId),
    CanUseStore(&'a VantageId),
    HasNewerJournal(&'a VantageId),
}

impl fmt::Display for BetterMember<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeadsAlready(member) => write!(f, "{member} leads without the cluster already")?,
            Self::CanUseStore(member) => write!(f, "{member} can still use etcd")?,
            Self::HasNewerJournal(member) => write!(f, "{member} has a newer copy of the journal")?,
        }
        f.write_str(": send the command there")
    }
}

/// A member's clock differs from that of `reference`, or, without one, from those of the majority.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockSkew<'a> {
    pub(crate) member: &'a VantageId,
    /// Negative if the clock is behind.
    pub(crate) ahead_ms: i64,
    pub(crate) reference: Option<&'a VantageId>,
}

impl fmt::Display for ClockSkew<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, ahead_ms, reference } = *self;
        let amount = format_span(Duration::from_secs((ahead_ms.unsigned_abs() + 500) / 1000));
        write!(f, "the clock of {member} is {amount} {} ", if ahead_ms > 0 { "ahead of" } else { "behind" })?;
        match reference {
            Some(other) => write!(f, "that of {other}"),
            None => f.write_str("those of the other members"),
        }
    }
}
