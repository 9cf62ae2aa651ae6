//! The engine as a cluster member: every member observes, and only the leader decides.
//!
//! A follower processes all observations, so that it can decide as soon as it leads. It writes no records, starts no
//! runs and sends no notices. It receives the leader's writes as records.

use std::sync::Arc;

use crate::decide::condition::has_left_region;
use crate::decide::replication::evidence::restore_replication;
use crate::decide::replication::role_sync::sync_roles;
use crate::detect::voting::quorum_loss::Outage;
use crate::engine::Engine;
use crate::engine::cluster::visibility::{VISIBILITY_TIMEOUT, Visibility};
use crate::event::{EngineEffect, OperatorCommand};
use crate::journal::cluster::adopt::next_term;
use crate::journal::state::ledger::Ledger;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::ScenarioIndex;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Alert, AlertCause, Health, Importance, JournalEntry, JournalFormat, Membership, NoticeKind, Now, StepDownReason,
    Term, Truth,
};
use crate::notify::context::Emitter;
use crate::run::drills::schedule::report_missed_drills;
use crate::run::pace::set_paces;
use crate::run::start::recover_runs;
use crate::wording::DaemonFact;
use crate::wording::views::RecordText;

impl Engine {
    /// Makes the engine a cluster member. It follows until it receives leadership.
    pub fn join(&mut self) {
        self.status.set_membership(Membership::Follows {
            leader: self.journal.ledger().leader.as_ref().map(|(name, _)| name.clone()),
        });
        self.effects.clear();
        // Assume an older member until the members' versions are known.
        self.status.set_readable_format(JournalFormat::SerialRuns);
    }

    /// Returns this daemon's role in the cluster.
    pub fn membership(&self) -> &Membership {
        self.status.membership()
    }

    /// Takes over leadership, and resumes the former leader's runs from the observed state under new epochs.
    pub(crate) fn become_leader(&mut self, now: Now, term: Term) {
        if !self.status.is_follower() {
            return;
        }
        self.status.set_membership(Membership::Leads { term });
        self.leader_visibility = Visibility::Never;
        let active = self.journal.ledger().active_runs().count();
        let keeps_epoch = is_broken(Sabotage::OldEpochAtTakeOver);
        let epoch = (active > 0 && !keeps_epoch).then(|| self.journal.ledger().epoch.next());
        let former = self.journal.ledger().leader.as_ref().map(|(name, _)| name.clone());
        let member = self.settings.name.clone();
        let extra_epochs = active.saturating_sub(1) as u64;
        if !self.commit(now, JournalEntry::LeaderChanged { member: member.clone(), term, epoch, more: extra_epochs }) {
            return;
        }
        self.decider.find_orphans(self.journal.ledger());
        restore_replication(&mut self.decide_context(), now);
        recover_runs(&mut self.run_context(), now, &RecordText::LeaderChangedInCall.to_string());
        report_missed_drills(&mut self.run_context(), now);
        let open = self.journal.ledger().open_incidents().count();
        // Page only during an incident, when operators need to know which member is in charge.
        if let Some(former) = former.filter(|former| *former != member) {
            let importance = if open > 0 { Importance::Page } else { Importance::Info };
            let subject = DaemonFact::Leads { member: &member, former: &former, term, open_incidents: open }.subject();
            self.notify_alert(now, NoticeKind::Daemon, importance, Alert::firing(AlertCause::Takeover), subject);
        }
    }

    /// Hands over leadership if none of the leader's probes can run (no descriptors, no resolver, isolated from
    /// everything but the store). It could neither decide nor act, and another member may.
    pub(crate) fn check_visibility(&mut self, now: Now) {
        let Membership::Leads { .. } = self.status.membership() else { return };
        self.leader_visibility = match (self.monitor.best_local_health(now.mono), self.leader_visibility) {
            (Some(Health::Up), _) => Visibility::Healthy,
            (Some(_), _) => Visibility::AllDown(now.mono),
            (None, Visibility::Healthy | Visibility::AllDown(_)) => Visibility::Lost(now.mono),
            (None, current) => current,
        };
        let is_blind =
            matches!(self.leader_visibility, Visibility::Lost(since) if since + VISIBILITY_TIMEOUT <= now.mono);
        if is_blind && self.runs.run_with_change_in_flight().is_none() {
            self.leader_visibility = Visibility::Never;
            self.effects.push(EngineEffect::HandOver { to: None, why: StepDownReason::Blind });
        }
    }

    /// Gives up leadership. Decisions that are not in the journal are discarded, and observations are retained.
    /// `journal` is the state known to be durable.
    #[must_use]
    #[doc(hidden)]
    pub fn resign(&mut self, now: Now, journal: Ledger, reason: &StepDownReason) -> Vec<EngineEffect> {
        self.effects.clear();
        self.status.set_membership(Membership::Follows { leader: None });
        self.status.clear_doubt();
        self.journal.reset(journal, now);
        self.monitor.invalidate_roles();
        self.decider.forget_decisions();
        self.notifier.reset();
        self.runs.reset(now.wall);
        let importance = match reason {
            StepDownReason::ByHand | StepDownReason::Rejoins => Importance::Info,
            StepDownReason::Blind | StepDownReason::Lost { .. } => Importance::Page,
        };
        let subject = DaemonFact::NoLongerLeads { member: &self.settings.name, reason }.subject();
        self.notify_alert(now, NoticeKind::Daemon, importance, Alert::firing(AlertCause::NoLeader), subject);
        self.evaluate_as_follower(now);
        self.effects.take()
    }

    /// A follower's evaluation: tracks the conditions, so that it is ready to lead.
    pub(crate) fn evaluate_as_follower(&mut self, now: Now) {
        self.monitor.expire_tilt(now.mono);
        self.monitor.record_flaps(now.mono);
        sync_roles(&mut self.decide_context());
        let settings = Arc::clone(&self.settings);
        for (index, scenario) in ScenarioIndex::enumerate(&settings.scenarios) {
            let outage = match has_left_region(self.journal.ledger(), scenario) {
                true => Outage { truth: Truth::False, lacks_quorum: false },
                false => self.monitor.outage(&scenario.when, now.mono),
            };
            self.decider.state_mut(index).confirm(now.mono, outage);
            // The state at a primary's last writes can only be captured now.
            self.monitor.retain_lag(now, scenario);
        }
        set_paces(&mut self.run_context());
        self.await_results();
        self.wake = self.earliest_wake(now.mono);
    }

    pub(crate) fn lead_standalone(&mut self, now: Now, by: String) {
        if !self.status.is_follower() {
            return;
        }
        self.become_leader(now, next_term(self.ledger()));
        self.status.set_membership(Membership::Apart);
        let result = RecordText::LeadsWithoutCluster { member: &self.settings.name }.to_string();
        let subject = DaemonFact::LeadsAlone { member: &self.settings.name, by: &by }.subject();
        let command = serde_json::to_string(&OperatorCommand::LeadWithoutCluster).unwrap_or_default();
        nothing_depends_on(self.commit(now, JournalEntry::Command { by, command, result, orders: Vec::new() }));
        self.notify_alert(now, NoticeKind::Daemon, Importance::Page, Alert::firing(AlertCause::Standalone), subject);
    }
}
