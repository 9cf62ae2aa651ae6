//! The in-memory state of a scenario.

use crate::decide::downtime::{Downtime, DowntimeLimits};
use crate::detect::voting::quorum_loss::Outage;
use crate::model::{MonoTime, ProbeName, Truth};

/// The state of a scenario that is not persisted across restarts.
#[derive(Clone, Debug)]
pub(crate) struct ScenarioState {
    pub(crate) truth: Truth,
    /// The condition is met only according to the remaining vantages, so an operator must decide.
    pub(crate) lacks_quorum: bool,
    /// The time since which the condition has been met without interruption.
    pub(crate) met_since: Option<MonoTime>,
    /// The time since which the condition has been unknown.
    pub(crate) unknown_since: Option<MonoTime>,
    /// The time since which the condition has been false, while an automatic failback waits for that.
    pub(crate) cleared_since: Option<MonoTime>,
    /// The earliest time to act, set by a precheck that did not find the primary down.
    pub(crate) not_before: Option<MonoTime>,
    /// The earlier bursts of this outage.
    pub(crate) downtime: Downtime,
    /// True if a maintenance window explains a failure.
    pub(crate) is_silenced: bool,
    /// The end of the last such window, of a drain, or of an incident that was replaced. No outage starts before it.
    pub(crate) silenced_until: Option<MonoTime>,
    /// The time since which the databases or the traffic have differed from the stored roles.
    pub(crate) differs_since: Option<MonoTime>,
    /// The time since which clients have been sent only to regions that cannot serve them.
    pub(crate) astray_since: Option<MonoTime>,
    /// The time at which the databases were last probed out of turn, because of an outage.
    pub(crate) reports_requested: Option<MonoTime>,
    /// The probes of the condition that have been seen working during the open incident.
    pub(crate) working_parts: Option<Vec<ProbeName>>,
    /// The time at which the decision may change without new events.
    pub(crate) wake: Option<MonoTime>,
    /// True if only a new event can change the scenario.
    pub(crate) is_settled: bool,
}

impl Default for ScenarioState {
    fn default() -> Self {
        Self {
            truth: Truth::Unknown,
            lacks_quorum: false,
            met_since: None,
            unknown_since: None,
            cleared_since: None,
            not_before: None,
            downtime: Downtime::default(),
            is_silenced: false,
            silenced_until: None,
            differs_since: None,
            astray_since: None,
            reports_requested: None,
            working_parts: None,
            wake: None,
            is_settled: false,
        }
    }
}

impl ScenarioState {
    /// Applies the condition's current value.
    pub(crate) fn confirm(&mut self, now: MonoTime, Outage { truth, lacks_quorum }: Outage) {
        if std::mem::replace(&mut self.lacks_quorum, lacks_quorum) && !lacks_quorum {
            // Restart the confirmation, so that all of it is backed by a quorum.
            self.met_since = None;
        }
        self.truth = truth;
        self.wake = None;
        if truth == Truth::True {
            self.met_since.get_or_insert(now);
        } else {
            self.met_since = None;
        }
        if truth == Truth::False {
            // A later outage is a new one and does not inherit this one's delay.
            self.not_before = None;
        } else {
            self.cleared_since = None;
        }
    }

    /// Adds the condition's current value to the summed downtime. Call it before [`Self::confirm`].
    pub(crate) fn track_downtime(&mut self, now: MonoTime, outage: Outage, limits: DowntimeLimits) -> Option<MonoTime> {
        // S4: only what a quorum saw counts.
        let met_since = if self.lacks_quorum { None } else { self.met_since };
        match (outage.truth, met_since) {
            (Truth::True, _) if outage.lacks_quorum => None,
            (Truth::True, Some(since)) => self.downtime.confirm(now, since, limits),
            (Truth::True, None) => {
                self.downtime.begin_burst(now, limits);
                self.downtime.confirm(now, now, limits)
            }
            (Truth::False, Some(since)) => {
                self.downtime.end_burst(since, now, limits);
                None
            }
            // A burst that ends in an unknown value may include a stall of this daemon.
            (Truth::False | Truth::Unknown, _) => None,
        }
    }

    /// Resets the decision state and retains the observed state.
    pub(crate) fn forget_decisions(&mut self) {
        let Self { truth, lacks_quorum, met_since, .. } = *self;
        *self = Self { truth, lacks_quorum, met_since, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The confirmation progress survives a change of leader.
    #[test]
    fn former_leader_retains_only_observed_state() {
        let at = |seconds| MonoTime::ZERO + std::time::Duration::from_secs(seconds);
        let mut state =
            ScenarioState { unknown_since: Some(at(1)), not_before: Some(at(9)), ..ScenarioState::default() };
        state.confirm(at(2), Outage { truth: Truth::True, lacks_quorum: true });
        state.wake = Some(at(3));
        state.forget_decisions();
        assert_eq!((state.truth, state.lacks_quorum, state.met_since), (Truth::True, true, Some(at(2))));
        assert!(state.unknown_since.is_none() && state.not_before.is_none() && state.wake.is_none());
    }
}
