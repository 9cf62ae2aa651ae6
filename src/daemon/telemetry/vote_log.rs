//! Logs each change of this vantage's vote or verdict on a probe at debug level, with microsecond timestamps. Comparing
//! the logs of two vantages shows which detected a change first and how long the quorum took.

use std::collections::HashMap;

use crate::daemon::clock::since_epoch;
use kernel::model::{Now, ProbeName};
use kernel::{Engine, EngineEvent, ProbeStatus};

/// The log target by which operators enable these lines.
const TARGET: &str = "failoverd::daemon::sight_log";

/// Remembers the last logged status of each probe.
#[derive(Debug, Default)]
pub(crate) struct VoteLog {
    last_logged: HashMap<ProbeName, ProbeStatus>,
}

/// The probes whose status an event can change.
pub(crate) enum ChangeScope {
    Nothing,
    One(ProbeName),
    All,
}

impl VoteLog {
    /// Returns the probes to check after the engine handles this event, or none if debug logging is off.
    pub(crate) fn scope_of(event: &EngineEvent) -> ChangeScope {
        if !tracing::enabled!(target: TARGET, tracing::Level::DEBUG) {
            return ChangeScope::Nothing;
        }
        match event {
            EngineEvent::Probed { probe, .. } => ChangeScope::One(probe.clone()),
            EngineEvent::Ballot { .. } | EngineEvent::Stalled { .. } => ChangeScope::All,
            _ => ChangeScope::Nothing,
        }
    }

    /// Logs the status of each probe in `scope` that changed.
    pub(crate) fn log_changes(&mut self, scope: ChangeScope, engine: &Engine, now: Now) {
        match scope {
            ChangeScope::Nothing => {}
            ChangeScope::One(probe) => self.log_if_changed(&probe, engine, now),
            ChangeScope::All => {
                engine.settings().probes.iter().for_each(|probe| self.log_if_changed(&probe.name, engine, now))
            }
        }
    }

    fn log_if_changed(&mut self, probe: &ProbeName, engine: &Engine, now: Now) {
        let Some(status) = engine.probe_status(now, probe) else { return };
        if self.last_logged.insert(probe.clone(), status) != Some(status) {
            let unix_us = u64::try_from(since_epoch().as_micros()).unwrap_or(u64::MAX);
            let vote = status.vote.map_or_else(|| "none".to_owned(), |vote| vote.to_string());
            tracing::debug!(target: TARGET, %probe, vote, verdict = %status.verdict, unix_us, "sight");
        }
    }
}
