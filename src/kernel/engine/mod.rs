//! The engine: events and `now` go in, effects come out.
//!
//! This module holds the order of evaluation (`evaluate`), operator commands (`commands`), status views (`views`),
//! cluster membership (`cluster`), and recordings (`recording`).

pub(crate) mod cluster;
pub(crate) mod commands;
pub(crate) mod evaluate;
pub(crate) mod incident_views;
pub(crate) mod observe;
mod protection;
pub mod recording;
pub(crate) mod views;

use std::sync::Arc;

use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::detect::voting::quorum::PeerVote;
use crate::engine::cluster::membership::Visibility;
use crate::event::{Effect, Event};
use crate::journal::notifications::schedule::NotificationSchedule;
use crate::journal::state::ledger::{IllegalRecord, Ledger};
use crate::journal::writer::Journal;
use crate::model::{Entry, MonoTime, Now, Record, Settings, WallTime};
use crate::run::Runs;
use crate::run::guards::approvers::ApprovalRequirements;
use crate::run::parameters::ActionFacts;

/// All decision logic, as one synchronous value.
#[derive(Debug)]
pub struct Engine {
    pub(crate) decider: Decider,
    pub(crate) runs: Runs,
    /// The command that waits for a second approver.
    pub(crate) pending_approval: Option<commands::two_person_rule::PendingCommand>,
    /// The leader's ability to observe its targets.
    pub(crate) leader_visibility: Visibility,
    /// True while an incident or a run needs every probe result.
    pub(crate) needs_every_observation: bool,
    /// True if an ingested event still needs an evaluation.
    pub(crate) is_pending: bool,
    /// True if more has changed than renewed votes or the outcome of a run's call.
    pub(crate) dirty: bool,
    pub(crate) wake: Option<MonoTime>,
}

impl Engine {
    /// Creates an engine by replaying the journal's records.
    ///
    /// # Errors
    /// Returns [`IllegalRecord`] for the first record that is invalid after those before it.
    pub fn new(settings: Settings, records: &[Record], now: Now) -> Result<Self, IllegalRecord> {
        Ok(Self::from_ledger(settings, Ledger::replay(records)?, records.last().map(|record| record.at), now))
    }

    /// Creates an engine from a replayed ledger. `last` is the time of the journal's last record.
    pub fn from_ledger(settings: Settings, ledger: Ledger, last: Option<WallTime>, now: Now) -> Self {
        let settings = Arc::new(settings);
        let journal = Journal::new(Arc::clone(&settings), ledger, now);
        let mut decider = Decider::new(Monitor::new(settings, now), journal);
        decider.restore_replication(now);
        let mut engine = Self {
            decider,
            runs: Runs::new(last),
            pending_approval: None,
            leader_visibility: Visibility::Never,
            needs_every_observation: true,
            is_pending: false,
            dirty: true,
            wake: Some(now.mono),
        };
        engine.update_approval_requirements();
        engine
    }

    /// Sets the facts about actions. Without them, no parameter value that an operator supplies is rejected.
    pub fn set_action_facts(&mut self, facts: ActionFacts) {
        self.runs.facts = facts;
        self.update_approval_requirements();
    }

    /// Recomputes which changes require several approvers, from the settings and the resources that actions change.
    fn update_approval_requirements(&mut self) {
        let (settings, facts) = (self.decider.monitor.settings(), &self.runs.facts);
        self.runs.guarded = ApprovalRequirements::new(settings, facts);
        self.decider.raised_approvals = self.runs.guarded.raised_scenarios(settings, facts);
    }

    /// Returns the first effects of a process: records its start and resumes the runs that a crash left.
    #[must_use]
    pub fn begin(&mut self, now: Now, version: &str) -> Vec<Effect> {
        if self.decider.journal.is_follower() {
            self.evaluate_as_follower(now);
            return self.decider.take_effects();
        }
        self.decider.journal.commit(now, Entry::DaemonStarted { version: version.to_owned() });
        self.runs.recover_runs(&mut self.decider, now, "the daemon ended while the call was out");
        self.runs.report_missed_drills(&mut self.decider, now);
        self.reconcile(now);
        self.decider.take_effects()
    }

    /// Applies an observation, a vote or a call outcome, and defers the evaluation to the next event. A thousand probes
    /// that fail at once are thus evaluated once.
    pub fn ingest(&mut self, now: Now, event: Event) {
        let needs_evaluation = self.apply_event(now, event);
        self.is_pending |= needs_evaluation || !self.decider.journal.effects.is_empty();
    }

    /// True if an ingested event awaits evaluation by the next handled event.
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Handles an event and returns the effects to execute, in order.
    #[must_use]
    pub fn handle(&mut self, now: Now, event: Event) -> Vec<Effect> {
        if self.apply_event(now, event) | std::mem::take(&mut self.is_pending) {
            self.reconcile(now);
        }
        self.decider.take_effects()
    }

    /// Applies an event. Returns true if an evaluation is needed.
    fn apply_event(&mut self, now: Now, event: Event) -> bool {
        let sets_dirty_itself = matches!(
            event,
            Event::Observed { .. }
                | Event::PeerVote { .. }
                | Event::Ballot { .. }
                | Event::Tick
                | Event::Outcome { .. }
        );
        self.dirty |= !sets_dirty_itself;
        self.decider.sync_roles();
        match event {
            Event::Observed { probe, started, observation } => self.on_observation(now, &probe, started, observation),
            Event::PeerVote { vantage, domain, probe, health, seen, first_bad, degraded, cause } => {
                // A fast clock on the peer must not produce a vote that never expires.
                let seen = seen.min(now.mono);
                self.on_peer_vote(&probe, PeerVote { vantage, domain, health, seen, first_bad, degraded, cause })
            }
            Event::Ballot { vantage, domain, votes } => self.on_ballot(now, vantage, &domain, votes),
            Event::Tick => {
                self.dirty |= self.wake.is_some_and(|wake| wake <= now.mono);
                true
            }
            Event::Outcome { call, outcome } => {
                self.runs.on_outcome(&mut self.decider, now, call, outcome);
                true
            }
            Event::Command { by, role, command: crate::Command::LeadWithoutCluster }
                if self.decider.journal.is_follower() =>
            {
                let reply = self.authorize_standalone(now, (&by, role));
                self.decider.journal.effects.push(Effect::Reply(reply));
                false
            }
            Event::LeadsApart { by } => {
                self.lead_standalone(now, by);
                true
            }
            Event::Command { .. } if self.decider.journal.is_follower() => {
                let refusal = self.decider.journal.not_leading();
                self.decider.journal.effects.push(Effect::Reply(Err(refusal)));
                false
            }
            Event::Command { by, role, command } => {
                let reply = self.handle_command(now, (&by, role), command);
                self.reconcile(now);
                self.decider.journal.effects.push(Effect::Reply(reply));
                false
            }
            Event::Stalled { by } => {
                self.decider.tilt(now, by);
                true
            }
            Event::Reload(settings) => {
                self.reload(*settings);
                true
            }
            Event::Refused { by, what } => {
                let result = "refused: not permitted".to_owned();
                self.decider.journal.commit(now, Entry::Command { by, command: what, result });
                false
            }
            Event::Ending => {
                self.decider.journal.shutting_down = true;
                true
            }
            Event::Leads { term } => {
                self.become_leader(now, term);
                true
            }
            Event::Follows { leader } => {
                self.decider.journal.set_leader(leader);
                false
            }
            Event::Replicated { records, within } => {
                self.runs.replicate(&mut self.decider, now, &records, within);
                true
            }
            Event::StoreReached { trouble: error } => {
                self.decider.journal.on_store_status(now, error);
                false
            }
            Event::JournalReadable { format } => {
                self.decider.journal.serial_runs_only = format < 2;
                true
            }
            Event::StateInDoubt { what } => {
                self.decider.journal.set_doubt(now, what);
                true
            }
        }
    }

    /// Returns the latest time at which [`Event::Tick`] is needed.
    pub fn next_wake(&self) -> Option<MonoTime> {
        self.wake
    }

    /// Returns the durable state.
    pub fn ledger(&self) -> &Ledger {
        &self.decider.journal.ledger
    }

    /// Returns the current settings.
    pub fn settings(&self) -> &Settings {
        self.decider.monitor.settings()
    }

    pub(crate) fn earliest_wake(&self, now: MonoTime) -> Option<MonoTime> {
        let monitor_wakeups = self.decider.monitor.wake_times(now).chain(self.leader_visibility.next_wakeup());
        let scenarios = self.decider.scenarios.iter().filter_map(|state| state.wake);
        let wakeups = monitor_wakeups.chain(scenarios).chain(self.decider.journal.wakeups()).chain(self.runs.wakeups());
        wakeups.filter(|at| *at > now).min()
    }

    fn reload(&mut self, settings: Settings) {
        self.decider.reconfigure(&Arc::new(settings));
        self.update_approval_requirements();
        self.runs.drill_clock.invalidate();
        self.runs.invalidate_budgets();
        self.decider.journal.notification_schedule = NotificationSchedule::default();
    }
}
