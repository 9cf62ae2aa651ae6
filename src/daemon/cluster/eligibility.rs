//! Decides which members are eligible to lead. A member is ineligible if it is down, if its clock is wrong, or while
//! another member leads in standalone mode.

use std::time::{Duration, Instant};

use crate::daemon::event_loop::EventLoop;
use crate::store::etcd::Reply;
use kernel::model::VantageId;
use kernel::model::access::Role;
use kernel::{Command, Event, Membership, Refusal, StepDownReason};
use providers::sdk::traits::JournalError;

/// Interval at which a clock that stays wrong is reported again.
const CLOCK_WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

impl EventLoop {
    /// Passes a command to the engine, unless it would hand leadership to an ineligible member.
    pub(crate) fn submit_command(
        &mut self,
        by: String,
        role: Role,
        command: Command,
    ) -> Result<Option<Reply>, JournalError> {
        if let Command::HandOver { to: Some(successor) } = &command
            && let Some(reason) = self.ineligibility_reason(successor)
        {
            let message = format!("{reason}: {} keeps the lead", self.engine.settings().name);
            self.feed(Event::Refused { by, what: format!("hand_over: {reason}") })?;
            return Ok(Some(Err(Refusal { code: "not_now".to_owned(), message })));
        }
        self.feed(Event::Command { by, role, command })
    }

    fn ineligibility_reason(&self, successor: &VantageId) -> Option<String> {
        let (Membership::Leads { .. }, Some(members)) = (self.engine.membership(), &self.members) else { return None };
        // The engine itself handles its own name and unknown names.
        self.engine.settings().witnesses.iter().find(|other| other.name == *successor)?;
        if !self.witnesses.is_alive(successor) {
            return Some(format!("{successor} does not answer"));
        }
        members.cluster.peers().query(|peers, now| {
            let can_lead = peers.responding().any(|(name, status)| name == successor && status.can_lead);
            match can_lead || members.live_members.iter().any(|member| member.name == *successor) {
                true => peers.clock_skew(successor, now),
                false => Some(format!("{successor} is no member that reaches etcd")),
            }
        })
    }

    /// Checks the peers' clocks and standalone state, and steps down if necessary. Called on each heartbeat.
    pub(crate) fn check_peers(&mut self) -> Result<(), JournalError> {
        let Some(members) = &mut self.members else { return Ok(()) };
        let peer_state = members.cluster.peers();
        let mut clock_warnings = peer_state.report().clocks;
        members.clock_warnings_sent.retain(|_, at| at.elapsed() < CLOCK_WARNING_INTERVAL);
        clock_warnings.retain(|name, _| !members.clock_warnings_sent.contains_key(name));
        members.clock_warnings_sent.extend(clock_warnings.keys().map(|name| (name.clone(), Instant::now())));
        if let Some(term) = members.deferred_term.take() {
            self.on_elected(term)?;
        }
        self.note_replicated(&[]);
        for (name, warning) in clock_warnings {
            tracing::warn!("{warning}");
            // Only one member pages: the one with the wrong clock, or else the first of the two by name.
            let local_name = &self.engine.settings().name;
            if name == *local_name
                || (*local_name < name && peer_state.query(|peers, now| peers.clock_skew(&name, now).is_none()))
            {
                self.page(format!("{warning}: correct it. A member with a wrong clock leads only if no other can"))?;
            }
        }
        let Membership::Leads { .. } = self.engine.membership() else { return Ok(()) };
        let is_idle = self.engine.ledger().active_runs().next().is_none();
        let standalone_reason = self
            .standalone_peer()
            .map(|name| format!("{name} has led without the cluster, and brings its records first"));
        match standalone_reason.or_else(|| peer_state.query(|peers, now| peers.yield_reason(now)).filter(|_| is_idle)) {
            Some(reason) => self.step_down(&StepDownReason::Lost { why: reason }),
            None => Ok(()),
        }
    }
}
