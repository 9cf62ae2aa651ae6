//! Tracks how much of its primary's log a replica has.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, ProbeFacts};

/// A replica's position at its last observation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaPosition {
    pub(crate) at: MonoTime,
    pub(crate) offset: u64,
    /// The timeline that it last streamed. A replica whose source is gone may not report one.
    pub(crate) history: Option<String>,
    /// The position that it has replayed, and the time of its first observation there.
    pub(crate) replayed: Option<(MonoTime, u64)>,
    /// The arrival time of the first response with that position, by which it had been replayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replayed_by: Option<MonoTime>,
    /// The last observation with a lower `offset`. Its source has sent something since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) advanced_after: Option<MonoTime>,
    /// The observation after that one, by which it had all of `offset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) advanced_by: Option<MonoTime>,
    /// The last time that a stream brought it more of the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_delivery: Option<Delivery>,
    /// Bytes at the end of `offset` that were neither replayed nor received over a working stream.
    #[serde(default)]
    unproven: u64,
    #[serde(default)]
    is_streaming: bool,
}

/// Two consecutive observations between which a replica has received more from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) after: MonoTime,
    pub(crate) by: MonoTime,
    /// The writes that it had yet to receive, if it can tell. MySQL, MariaDB and Redis cannot.
    pub(crate) missing: Option<Duration>,
}

impl ReplicaPosition {
    /// Returns the state after an observation that reported `offset`.
    ///
    /// A replica on a diverged timeline reconnects repeatedly, receives the log each time and cannot replay it. So
    /// received bytes count only up to the first observation after a stream ended, or once they are replayed.
    pub(crate) fn next(previous: Option<Self>, at: MonoTime, offset: u64, facts: &ProbeFacts) -> Self {
        let replayed = offset.saturating_sub(facts.to_replay.and_then(|lag| lag.bytes).unwrap_or_default());
        let is_streaming = facts.streaming != Some(false);
        let proven = match &previous {
            _ if is_streaming => offset,
            Some(previous) if previous.is_streaming => offset,
            Some(previous) => previous.proven().clamp(replayed, offset),
            None => replayed,
        };
        let unchanged =
            previous.as_ref().and_then(|previous| previous.replayed).filter(|(_, earlier)| *earlier == replayed);
        let (advanced_after, advanced_by) = match &previous {
            Some(previous) if previous.offset < offset => (Some(previous.at), Some(at)),
            Some(previous) => (previous.advanced_after, previous.advanced_by),
            None => (None, None),
        };
        let last_delivery = previous.as_ref().and_then(|previous| {
            let missing = match (previous.offset < offset, is_streaming) {
                (true, true) => facts.missing.map(|lag| lag.time.max(facts.message_delay.unwrap_or_default())),
                // The stream has ended since, and with it the replica's report.
                (true, false) if previous.is_streaming => previous.last_delivery.and_then(|last| last.missing),
                _ => return previous.last_delivery,
            };
            Some(Delivery { after: previous.at, by: at, missing })
        });
        Self {
            at,
            last_delivery,
            offset,
            advanced_after,
            advanced_by,
            replayed_by: unchanged.and(previous.as_ref()).and_then(|previous| previous.replayed_by),
            history: facts.history.clone().or(previous.and_then(|previous| previous.history)),
            replayed: unchanged.or(Some((at, replayed))),
            unproven: offset - proven,
            is_streaming,
        }
    }

    /// Returns the position that a promotion can be expected to reach.
    pub(crate) fn proven(&self) -> u64 {
        self.offset.saturating_sub(self.unproven)
    }
}
