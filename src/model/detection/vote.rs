//! Votes and verdicts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::facts::Lag;
use super::health::{Cause, Health};
use crate::ids::{FailureDomain, ProbeName, VantageId};
use crate::time::{MonoTime, WallTime};

/// One vantage's current health for one probe, after rise/fall hysteresis.
#[derive(Clone, Debug, PartialEq)]
pub struct Vote {
    /// Up, Down, or Unknown.
    pub health: Health,
    /// True if the target is Up but degraded.
    pub degraded: bool,
    /// The time at which this health was concluded.
    pub since: MonoTime,
    /// The first failed observation of the series that made the vote Down.
    pub first_bad: Option<MonoTime>,
    /// The start time of the newest observation behind this vote.
    pub seen: MonoTime,
    /// The cause, if the target is not Up.
    pub cause: Option<Cause>,
}

/// A vote as journaled with the decision that it supported (S4).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VoteEvidence {
    pub probe: ProbeName,
    /// The voting vantage.
    pub vantage: VantageId,
    /// The voter's failure domain.
    pub domain: FailureDomain,
    /// The health that it voted for.
    pub health: Health,
    /// The start time of the newest observation behind the vote.
    pub seen: WallTime,
    /// The cause, if the target is not Up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}

impl VoteEvidence {
    /// Formats the vote as a sentence. An Up vote may carry the cause of a failure that has not made it fall yet,
    /// which is left out.
    #[doc(hidden)]
    pub fn describe(&self) -> String {
        let cause = match &self.cause {
            Some(cause) if self.health != Health::Up => format!(" ({cause})"),
            _ => String::new(),
        };
        format!("{} votes {} is {}{cause}", self.vantage, self.probe, self.health)
    }
}

/// The conclusion of a quorum of fresh votes about one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A quorum votes Up.
    Up,
    /// A quorum votes Down.
    Down {
        /// The first failed observation of the voters that made the verdict.
        outage_start: MonoTime,
    },
    /// No quorum either way: alert, never act.
    Inconclusive(Inconclusive),
}

impl Verdict {
    /// Converts the verdict to a health; Inconclusive becomes Unknown.
    pub fn health(&self) -> Health {
        match self {
            Self::Up => Health::Up,
            Self::Down { .. } => Health::Down,
            Self::Inconclusive(_) => Health::Unknown,
        }
    }
}

/// The known replication state of a standby when an incident opened, or when its primary failed after that.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicationEvidence {
    /// The probe of the standby.
    pub standby: ProbeName,
    /// The newest trustworthy lag, and the time of its measurement.
    pub lag: Option<(WallTime, Lag)>,
    /// The last time that the primary was observed up.
    pub primary_up: Option<WallTime>,
    /// The time since which the primary was observed down. `None` if it was not, in which case it may have accepted
    /// writes after this record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_since: Option<WallTime>,
    /// True if every commit waited for this standby until the primary failed.
    pub synchronous: bool,
    /// The primary's last observed log position, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written: Option<(WallTime, u64)>,
    /// The position that the standby had received at its last observation, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub received: Option<(WallTime, u64)>,
    /// The standby's source: the primary or an intermediate replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

/// The reason that there is no verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum Inconclusive {
    /// No vantage has finished its first rise or fall.
    #[strum(to_string = "no vote yet")]
    NotYet,
    /// The votes are too old.
    #[strum(to_string = "votes expired")]
    Expired,
    /// Too few vantages could check the target.
    #[strum(to_string = "too few votes")]
    TooFewVotes,
    /// The vantages do not agree.
    #[strum(to_string = "votes disagree")]
    Split,
    /// The anchors do not respond, so this daemon may be isolated.
    #[strum(to_string = "anchors unreachable")]
    Isolated,
    /// There are no anchors and no witness responds, so this daemon may be isolated.
    #[strum(to_string = "no witness answers")]
    NoWitness,
    /// The clock jumped or the event loop stalled, so the votes were dropped.
    #[strum(to_string = "tilt: clock jumped or loop stalled")]
    Tilt,
}
