//! The state of a run's precheck.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Condition, Health, MonoTime, ProbeName};

/// The state of the check that precedes a run's first change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Precheck {
    /// No precheck is needed: an operator started the run, or it has already made a change.
    Open,
    /// The precheck is in progress.
    #[serde(rename = "Looking")]
    Running(PrecheckAttempt),
    /// The precheck found the primary down.
    Passed {
        at: MonoTime,
        when: Condition,
        /// The probes that may be down, according to this daemon or to other vantages in its place.
        #[serde(default)]
        down: Vec<ProbeName>,
        /// The time since which enough anchors have responded. `None` if this daemon was isolated and other vantages
        /// confirmed the outage.
        #[serde(rename = "anchored")]
        anchored_since: Option<MonoTime>,
        /// True if one of those probes has since responded, the anchors have gone silent, or a stopped step has gone on.
        /// The precheck is then repeated before the first change.
        #[serde(rename = "doubted", default)]
        is_stale: bool,
    },
    /// The run's condition is no longer configured, so it cannot be checked.
    Lost,
}

/// A precheck in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PrecheckAttempt {
    /// The condition, pinned with the run: a reload affects only the next run (S9).
    pub(crate) when: Condition,
    /// Only probe attempts that started at or after this time count.
    pub(crate) since: MonoTime,
    #[serde(rename = "until")]
    pub(crate) deadline: MonoTime,
    /// The probes from which an attempt was requested.
    #[serde(rename = "asked", default)]
    pub(crate) requested: Vec<ProbeName>,
    #[serde(rename = "seen")]
    pub(crate) results: BTreeMap<ProbeName, Health>,
}

impl Precheck {
    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Self::Open | Self::Passed { is_stale: false, .. })
    }

    /// Has it repeated before the first change. What lets a stopped step go on may also have ended the outage.
    pub(crate) fn expire(&mut self) {
        if let Self::Passed { is_stale, .. } = self {
            *is_stale = true;
        }
    }

    pub(crate) fn next_wakeup(&self) -> Option<MonoTime> {
        match self {
            Self::Running(attempt) => Some(attempt.deadline),
            Self::Open | Self::Passed { .. } | Self::Lost => None,
        }
    }
}
