//! The engine as a cluster member: every member observes, and only the leader decides.
//!
//! A follower processes all observations, so that it can decide as soon as it leads. It writes no records, starts no
//! runs and sends no notices. It receives the leader's writes as records.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::decide::decider::Decider;
use crate::decide::state::ScenarioState;
use crate::engine::Engine;
use crate::event::{Answer, Effect, Refusal, refuse};
use crate::journal::notifications::schedule::ScenarioNotices;
use crate::journal::state::ledger::Ledger;
use crate::journal::times::MonotonicTimes;
use crate::journal::writer::Journal;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Entry, Health, Importance, Membership, MonoTime, NoticeKind, Now, Phase, Record, RunId, StepDownReason, Term,
    VantageId,
};
use crate::run::Runs;
use crate::run::activity::{Activity, ActivityState};
use crate::run::drills::schedule::DrillScheduler;

/// A leader that has observed nothing for this long gives up leadership. The detectors have already waited for their
/// own failures, and the next leader needs no more than the lease's TTL.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader's ability to observe its targets in the current term. A leader that never observed anything keeps
/// leadership: its successor may do no better, and leadership must not rotate forever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Visibility {
    /// Nothing has been observed yet.
    #[default]
    Never,
    /// At least one probe is up.
    #[serde(rename = "sees")]
    Healthy,
    /// No probe is up, but an anchor or another member responds, so the failures are not local. Checked again after a
    /// while.
    #[serde(rename = "sees_down")]
    AllDown(MonoTime),
    /// The leader could observe before, and has observed nothing since this time.
    Lost(MonoTime),
}

impl Visibility {
    /// Returns the time of the next check, or the time at which visibility has been lost for too long.
    pub(crate) fn next_wakeup(self) -> Option<MonoTime> {
        match self {
            Self::AllDown(since) | Self::Lost(since) => Some(since + VISIBILITY_TIMEOUT),
            Self::Never | Self::Healthy => None,
        }
    }
}

impl Engine {
    /// Makes the engine a cluster member. It follows until it receives leadership.
    pub fn join(&mut self) {
        self.decider.journal.membership =
            Membership::Follows { leader: self.decider.journal.ledger.leader.as_ref().map(|(name, _)| name.clone()) };
        self.decider.journal.effects.clear();
        // Assume an older member until the members' versions are known.
        self.decider.journal.serial_runs_only = true;
    }

    /// Returns this daemon's role in the cluster.
    pub fn membership(&self) -> &Membership {
        &self.decider.journal.membership
    }

    /// Takes over leadership, and resumes the former leader's runs from the observed state under new epochs.
    pub(crate) fn become_leader(&mut self, now: Now, term: Term) {
        if !self.decider.journal.is_follower() {
            return;
        }
        self.decider.journal.membership = Membership::Leads { term };
        self.leader_visibility = Visibility::Never;
        let active = self.decider.journal.ledger.active_runs().count();
        let keeps_epoch = is_broken(Sabotage::OldEpochAtTakeOver);
        let epoch = (active > 0).then(|| self.decider.journal.ledger.epoch.next()).filter(|_| !keeps_epoch);
        let former = self.decider.journal.ledger.leader.as_ref().map(|(name, _)| name.clone());
        let member = self.decider.monitor.settings().name.clone();
        let extra_epochs = active.saturating_sub(1) as u64;
        if !self
            .decider
            .journal
            .commit(now, Entry::LeaderChanged { member: member.clone(), term, epoch, more: extra_epochs })
        {
            return;
        }
        self.decider.find_orphans();
        self.decider.restore_replication(now);
        self.runs.recover_runs(&mut self.decider, now, "the leader changed while the call was out");
        self.runs.report_missed_drills(&mut self.decider, now);
        let open = self.decider.journal.ledger.open_incidents().count();
        // Page only during an incident, when operators need to know which member is in charge.
        if let Some(former) = former.filter(|former| *former != member) {
            let importance = if open > 0 { Importance::Page } else { Importance::Info };
            let incidents_note = if open > 0 { format!(", with {open} open incidents") } else { String::new() };
            let subject = format!("{member} leads now in place of {former} (term {term}){incidents_note}");
            self.decider.journal.notify(now, NoticeKind::Daemon, importance, None, subject);
        }
    }

    /// Hands over leadership if none of the leader's probes can run (no descriptors, no resolver, isolated from
    /// everything but the store). It could neither decide nor act, and another member may.
    pub(crate) fn check_visibility(&mut self, now: Now) {
        let Membership::Leads { .. } = self.decider.journal.membership else { return };
        self.leader_visibility = match (self.decider.monitor.best_local_health(now.mono), self.leader_visibility) {
            (Some(Health::Up), _) => Visibility::Healthy,
            (Some(_), _) => Visibility::AllDown(now.mono),
            (None, Visibility::Healthy | Visibility::AllDown(_)) => Visibility::Lost(now.mono),
            (None, current) => current,
        };
        let is_blind =
            matches!(self.leader_visibility, Visibility::Lost(since) if since + VISIBILITY_TIMEOUT <= now.mono);
        if is_blind && self.runs.run_with_change_in_flight(&self.decider).is_none() {
            self.leader_visibility = Visibility::Never;
            self.decider.journal.effects.push(Effect::HandOver { to: None, why: StepDownReason::Blind });
        }
    }

    /// Gives up leadership. Decisions that are not in the journal are discarded, and observations are retained.
    /// `journal` is the state known to be durable.
    #[must_use]
    pub fn step_down(&mut self, now: Now, journal: Ledger, reason: &StepDownReason) -> Vec<Effect> {
        self.decider.journal.effects.clear();
        self.decider.journal.membership = Membership::Follows { leader: None };
        // The wall times may come from another member's clock.
        if self.decider.journal.ledger != journal {
            self.decider.journal.times = MonotonicTimes::from_ledger(&journal, now);
        }
        self.decider.journal.ledger = journal;
        self.decider.monitor.invalidate_roles();
        self.runs.drivers.clear();
        self.pending_approval = None;
        self.decider.journal.doubt = None;
        self.decider.journal.reminders.clear();
        self.runs.drill_clock = DrillScheduler::new(Some(now.wall));
        self.decider.journal.notification_schedule =
            crate::journal::notifications::schedule::NotificationSchedule::default();
        self.decider.scenarios.iter_mut().for_each(ScenarioState::forget_decisions);
        self.decider.journal.notices.fill(ScenarioNotices::default());
        self.runs.invalidate_budgets();
        let importance = match reason {
            StepDownReason::ByHand | StepDownReason::Rejoins => Importance::Info,
            StepDownReason::Blind | StepDownReason::Lost { .. } => Importance::Page,
        };
        let name = &self.decider.monitor.settings().name;
        let subject =
            format!("{name} leads no more: {reason}; it goes on probing and starts nothing until a member leads");
        self.decider.journal.notify(now, NoticeKind::Daemon, importance, None, subject);
        self.evaluate_as_follower(now);
        std::mem::take(&mut self.decider.journal.effects)
    }

    /// A follower's evaluation: tracks the conditions, so that it is ready to lead.
    pub(crate) fn evaluate_as_follower(&mut self, now: Now) {
        self.decider.monitor.expire_tilt(now.mono);
        self.decider.monitor.record_flaps(now.mono);
        self.decider.sync_roles();
        let settings = std::sync::Arc::clone(self.decider.monitor.settings());
        for (index, scenario) in settings.scenarios.iter().enumerate() {
            let outage = self.decider.monitor.outage(&scenario.when, now.mono);
            self.decider.scenarios[index].confirm(now.mono, outage);
            // The state at a primary's last writes can only be captured now.
            self.decider.monitor.retain_lag(now, scenario);
        }
        self.runs.set_paces(&mut self.decider);
        self.needs_every_observation = self.decider.scenarios.iter().any(ScenarioState::needs_every_observation);
        self.wake = self.earliest_wake(now.mono);
    }
}

impl Journal {
    pub(crate) fn set_leader(&mut self, leader: Option<VantageId>) {
        if let Membership::Follows { leader: current } = &mut self.membership {
            *current = leader;
        }
    }

    /// Records that the store has become unreachable or reachable again. A follower reports each change once, because
    /// it cannot take over without the store.
    pub(crate) fn on_store_status(&mut self, now: Now, error: Option<String>) {
        let previous = std::mem::replace(&mut self.store_error, error);
        if !self.is_follower() || previous.is_some() == self.store_error.is_some() {
            return;
        }
        let name = &self.settings.name;
        let (importance, subject) = match &self.store_error {
            Some(reason) => (
                Importance::Page,
                format!("{name} cannot use the state store: {reason}; it goes on probing and cannot take over"),
            ),
            None => (Importance::Info, format!("{name} can use the state store again")),
        };
        self.notify(now, NoticeKind::Daemon, importance, None, subject);
    }

    /// Returns a follower's refusal of a command.
    pub(crate) fn not_leading(&self) -> Refusal {
        let hint = match &self.membership {
            Membership::Follows { leader: Some(leader) } => format!("{leader} leads: ask it"),
            _ if self.store_error.is_some() => "nobody leads now, since etcd cannot be used: `failoverd failover SCENARIO --without-cluster` works without it".to_owned(),
_ => "nobody leads now: wait until a member does, or see `failoverd members`".to_owned(),
        };
        refuse("not_leading", format!("{} does not lead; {hint}", self.settings.name))
    }
}

impl Runs {
    /// Hands leadership to another member. Refused while a change is in flight, because its outcome would be lost.
    pub(crate) fn hand_over(&mut self, decider: &mut Decider, to: Option<VantageId>) -> Result<Answer, Refusal> {
        if decider.journal.membership == Membership::Alone {
            return Err(refuse("not_now", "this daemon is alone: there is nobody to hand over to"));
        }
        if decider.journal.is_standalone() {
            return Err(refuse("not_now", "the lead cannot be handed over until etcd is back"));
        }
        let is_member = |name: &VantageId| decider.monitor.settings().witnesses.iter().any(|other| other.name == *name);
        match &to {
            Some(to) if *to == decider.monitor.settings().name => {
                return Ok(Answer { text: format!("{to} leads already"), run: None });
            }
            Some(to) if !is_member(to) => {
                return Err(refuse("not_found", format!("there is no member {to}; see `failoverd members`")));
            }
            _ => {}
        }
        if let Some(run) = self.run_with_change_in_flight(decider) {
            let text = format!("a step of run {run} is being applied: try again when it is done");
            return Err(refuse("not_now", text));
        }
        let successor = to.as_ref().map_or("another member".to_owned(), ToString::to_string);
        decider.journal.effects.push(Effect::HandOver { to, why: StepDownReason::ByHand });
        Ok(Answer {
            text: format!("{} gives the lead back; {successor} takes it", decider.monitor.settings().name),
            run: None,
        })
    }

    /// Returns a run with a change in flight.
    fn run_with_change_in_flight(&self, _decider: &Decider) -> Option<&RunId> {
        let is_change = |activity: &Activity| {
            matches!(activity.state, ActivityState::Calling { phase: Phase::Apply | Phase::Compensate, .. })
        };
        self.drivers.iter().find(|driver| driver.steps.iter().any(is_change)).map(|driver| &driver.run)
    }

    /// Applies the records that the leader wrote.
    pub(crate) fn replicate(&mut self, decider: &mut Decider, now: Now, records: &[Record], within: Option<Duration>) {
        for record in records {
            // Skip records that are already applied: the end of this member's own term was read again.
            if record.seq <= decider.journal.ledger.seq {
                continue;
            }
            if let Err(illegal) = decider.journal.ledger.apply(record) {
                return decider.journal.set_doubt(now, illegal.to_string());
            }
            // Estimate the writer's current wall time, because a record's times come from its clock.
            let wall = within.map_or(now.wall, |within| record.at + now.wall.since(record.at).min(within));
            decider.journal.times.record(Now { wall, ..now }, &record.entry, &decider.journal.ledger);
            // The leader was alive up to this record.
            self.drill_clock = DrillScheduler::new(Some(record.at));
            if matches!(record.entry, Entry::RunEnded { .. }) {
                self.invalidate_budgets();
            }
        }
        if let (Membership::Follows { leader }, Some((name, _))) =
            (&mut decider.journal.membership, &decider.journal.ledger.leader)
        {
            *leader = Some(name.clone());
        }
    }
}
