//! In-memory notification state of this process, which supplements the journal.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use crate::model::indexes::ScenarioIndex;
use crate::model::{Importance, MonoTime, ProbeName, RegionName, RunId, Settings, StepName, WallTime};
use crate::notify::maintenance::Maintenance;
use crate::plan::shared_regions;

/// The notices that were sent and the times at which the next ones are due.
#[derive(Debug)]
pub(crate) struct Notifier {
    pub(super) scenarios: Vec<ScenarioNotices>,
    pub(super) reminders: Reminders,
    pub(super) schedule: NotificationSchedule,
    /// The regions in which more than one service is monitored.
    pub(super) shared_regions: BTreeSet<RegionName>,
    pub(crate) maintenance: Maintenance,
    /// The primaries that cannot commit, by probe.
    pub(crate) hanging_commits: BTreeMap<ProbeName, HangingCommits>,
    /// The scenarios whose incident spans several bursts that together are still shorter than `confirm_for`.
    pub(super) brief_outages: BTreeSet<ScenarioIndex>,
    /// The last page about a router that does not answer. It stands for all services, which mostly share one.
    pub(crate) silent_router_paged_at: Option<MonoTime>,
}

impl Notifier {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            scenarios: vec![ScenarioNotices::default(); settings.scenarios.len()],
            reminders: Reminders::new(),
            schedule: NotificationSchedule::default(),
            shared_regions: shared_regions(settings),
            maintenance: Maintenance::default(),
            hanging_commits: BTreeMap::new(),
            brief_outages: BTreeSet::new(),
            silent_router_paged_at: None,
        }
    }

    /// Applies new settings. Nothing is reported again for a scenario whose condition is unchanged.
    pub(crate) fn reconfigure(&mut self, old: &Settings, new: &Settings) {
        self.scenarios = carry_over(old, new, std::mem::take(&mut self.scenarios));
        self.schedule = NotificationSchedule::default();
        self.shared_regions = shared_regions(new);
        self.maintenance.invalidate();
        self.hanging_commits.retain(|probe, _| new.probe(probe).is_some());
        self.brief_outages.clear();
    }

    /// Forgets what was sent, because this member no longer leads.
    pub(crate) fn reset(&mut self) {
        self.scenarios.fill(ScenarioNotices::default());
        self.reminders.clear();
        self.maintenance = Maintenance::default();
        self.schedule = NotificationSchedule::default();
    }

    /// Restores the state that a checkpoint saved.
    pub(crate) fn restore(
        &mut self,
        scenarios: Vec<ScenarioNotices>,
        reminders: Reminders,
        schedule: NotificationSchedule,
    ) {
        (self.scenarios, self.reminders, self.schedule) = (scenarios, reminders, schedule);
    }

    pub(crate) fn all_scenarios(&self) -> &[ScenarioNotices] {
        &self.scenarios
    }

    pub(crate) fn scenario(&self, index: ScenarioIndex) -> &ScenarioNotices {
        &self.scenarios[index]
    }

    pub(crate) fn scenario_mut(&mut self, index: ScenarioIndex) -> &mut ScenarioNotices {
        &mut self.scenarios[index]
    }

    /// Lets what was reported during maintenance be reported again, now as a page.
    pub(crate) fn reopen_scenario(&mut self, index: ScenarioIndex) {
        let notices = &mut self.scenarios[index];
        notices.reasons.clear();
        notices.second_primaries.clear();
        (notices.is_flapping, notices.is_unevaluable) = (false, false);
        self.schedule = NotificationSchedule::default();
    }

    /// Holds back escalation and public updates while the incident is older than its downtime warrants.
    pub(crate) fn set_brief(&mut self, index: ScenarioIndex, is_brief: bool) {
        if is_brief {
            self.brief_outages.insert(index);
        } else if self.brief_outages.remove(&index) {
            self.schedule.computed_at_seq = None;
        }
    }

    pub(crate) fn reminders(&self) -> &Reminders {
        &self.reminders
    }

    pub(crate) fn schedule(&self) -> &NotificationSchedule {
        &self.schedule
    }

    /// Returns `importance`, lowered to `Info` while the scenario is flapping.
    pub(crate) fn unless_flapping(&self, index: ScenarioIndex, importance: Importance) -> Importance {
        if self.scenarios[index].is_flapping { Importance::Info } else { importance }
    }

    /// Returns the times at which a notification or reminder is due.
    pub(crate) fn wakeups(&self) -> impl Iterator<Item = MonoTime> {
        let down_probes = self.scenarios.iter().filter_map(|notices| Some(notices.probe_down?.due));
        self.reminders.values().copied().chain(self.schedule.next_due).chain(self.maintenance.wake()).chain(down_probes)
    }
}

/// The next reminder time of each open task.
pub(crate) type Reminders = BTreeMap<(RunId, StepName), MonoTime>;

/// The time of the next incident notification.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct NotificationSchedule {
    /// The journal's last sequence number when `next_due` was computed. A newer record may change it.
    #[serde(rename = "seen")]
    pub(crate) computed_at_seq: Option<u64>,
    #[serde(rename = "wake")]
    pub(crate) next_due: Option<MonoTime>,
    /// The journal's last sequence number when the task reminders were computed.
    #[serde(rename = "reminded")]
    pub(crate) reminders_computed_at_seq: Option<u64>,
}

/// The notices already sent for one scenario, used to suppress duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScenarioNotices {
    /// The scenario is waiting for a flapping probe.
    pub(crate) is_flapping: bool,
    /// The scenario's condition cannot be evaluated.
    pub(crate) is_unevaluable: bool,
    /// Two servers accept writes.
    pub(crate) has_two_primaries: bool,
    /// The old primaries that have since been reported in a page.
    pub(crate) second_primaries: Vec<ProbeName>,
    /// `fence_returned` was started for this pair of primaries.
    pub(crate) is_fence_started: bool,
    /// The reasons for not acting that were reported in this incident. Two alternating reasons are reported once each.
    pub(crate) reasons: BTreeSet<Cow<'static, str>>,
    /// The number of consecutive runs that a precheck has ended.
    pub(crate) failed_prechecks: u32,
    /// Set while a probe of the condition is down although the condition is not met.
    pub(crate) probe_down: Option<ProbeDown>,
}

/// The report of a scenario's probes that are down without an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProbeDown {
    /// The time from which they are reported.
    pub(crate) due: MonoTime,
    /// The importance with which they were reported.
    pub(crate) reported: Option<Importance>,
}

/// A period in which a primary's commits wait for a standby.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HangingCommits {
    pub(crate) since: MonoTime,
    /// The time of the last result that showed it.
    pub(crate) seen: MonoTime,
    pub(crate) is_reported: bool,
    /// True if a move would help, and none within the RPO was possible at the time of the page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lacks_choice: bool,
    /// True if the service has had a run since the page, which has changed its choices.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_advice_outdated: bool,
    /// The time of the reminder whose alert is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reminded_at: Option<WallTime>,
}

/// Maps per-scenario state to new settings. A scenario keeps its state if its condition is unchanged.
pub(crate) fn carry_over<T: Default>(old: &Settings, new: &Settings, states: Vec<T>) -> Vec<T> {
    let mut previous: HashMap<_, _> =
        old.scenarios.iter().zip(states).map(|(scenario, state)| (&scenario.name, (&scenario.when, state))).collect();
    let carried = new.scenarios.iter().map(|scenario| match previous.remove(&scenario.name) {
        Some((when, state)) if *when == scenario.when => state,
        _ => T::default(),
    });
    carried.collect()
}
