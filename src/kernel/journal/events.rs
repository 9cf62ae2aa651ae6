//! The stored state of a regional event: its acknowledgement, its requests and responses, and its runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{EventChange, IncidentId, RunId, ServiceName, Severity, WallTime};

/// The failover of an event is in progress until none of its runs has been active for this long.
pub(crate) const MAX_IDLE: Duration = Duration::from_secs(600);

/// Maximum number of responses retained for one event.
const MAX_RESPONSES: usize = 100;

/// An approval or a denial of a regional event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventResponse {
    /// The time of the response.
    pub at: WallTime,
    /// The approver.
    pub by: String,
    /// True for an approval, false for a denial.
    pub approved: bool,
    /// The number of services that it covered.
    pub services: usize,
}

/// A notice with the event's approval request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(crate) at: WallTime,
    pub(crate) seq: u64,
    /// The incident that the notice and its link name.
    pub(crate) incident: IncidentId,
}

/// A regional event. Its members are the incidents that name it in their objectives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventLedger {
    /// The newest incident; `None` until a second service has gone down.
    pub(crate) newest: Option<IncidentId>,
    pub(crate) acknowledged_by: Option<String>,
    /// The newest announcement for each severity, because severities have different receivers.
    pub(crate) announcements: BTreeMap<Severity, Announcement>,
    /// Oldest first.
    pub(crate) responses: Vec<EventResponse>,
    pub(crate) running: BTreeSet<RunId>,
    /// The start of the newest series of runs without a gap longer than [`MAX_IDLE`].
    pub(crate) busy_since: Option<WallTime>,
    /// The end of the run that finished last, and its service.
    pub(crate) last_ended: Option<(WallTime, ServiceName)>,
}

impl EventLedger {
    /// Applies the change in record `seq`. `running` holds the event's active runs, which may predate its first change.
    pub(crate) fn apply(&mut self, seq: u64, at: WallTime, by: &str, change: EventChange, running: Vec<RunId>) {
        running.into_iter().for_each(|run| self.start_run(at, run));
        match change {
            EventChange::Opened { incident } => self.newest = Some(incident),
            EventChange::Asked { incident, severity } => {
                self.announcements.insert(severity, Announcement { at, seq, incident });
            }
            EventChange::Acknowledged => self.acknowledged_by = Some(by.to_owned()),
            EventChange::Answered { approved, services } => {
                if self.responses.len() >= MAX_RESPONSES {
                    self.responses.remove(0);
                }
                self.responses.push(EventResponse { at, by: by.to_owned(), approved, services });
            }
        }
    }

    pub(crate) fn add_incident(&mut self, incident: &IncidentId) {
        self.newest = self.newest.take().map(|newest| newest.max(incident.clone()));
    }

    pub(crate) fn start_run(&mut self, at: WallTime, run: RunId) {
        if self.running.is_empty() && self.last_ended.as_ref().is_none_or(|(ended, _)| at.since(*ended) > MAX_IDLE) {
            self.busy_since = Some(at);
        }
        self.running.insert(run);
    }

    pub(crate) fn end_run(&mut self, at: WallTime, run: &RunId, service: &ServiceName) {
        if self.running.remove(run) {
            self.last_ended = Some((at, service.clone()));
        }
    }
}
