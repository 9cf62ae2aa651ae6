//! Who is fit to lead: not a dead member, not one with a wrong clock, and nobody beside one that leads without the cluster.

use std::time::{Duration, Instant};

use super::looping::Loop;
use crate::ports::JournalError;
use crate::state::etcd::Reply;
use kernel::model::VantageId;
use kernel::model::access::Role;
use kernel::{Command, Event, Membership, Refusal, Resigned};

/// A clock that stays wrong is told again after this time.
const TOLD_FOR: Duration = Duration::from_secs(24 * 3600);

impl Loop {
    /// Gives a command to the brain, unless it would make an unfit member the leader.
    pub(super) fn command(&mut self, by: String, role: Role, command: Command) -> Result<Option<Reply>, JournalError> {
        if let Command::HandOver { to: Some(heir) } = &command
            && let Some(why) = self.unfit(heir)
        {
            let message = format!("{why}: {} keeps the lead", self.brain.settings().name);
            self.feed(Event::Refused { by, what: format!("hand_over: {why}") })?;
            return Ok(Some(Err(Refusal { code: "not_now".to_owned(), message })));
        }
        self.feed(Event::Command { by, role, command })
    }

    fn unfit(&self, heir: &VantageId) -> Option<String> {
        let (Membership::Leads { .. }, Some(members)) = (self.brain.membership(), &self.members) else { return None };
        // The brain answers for its own name, and for an unknown one.
        self.brain.settings().witnesses.iter().find(|other| other.name == *heir)?;
        if !self.witnesses.is_alive(heir) {
            return Some(format!("{heir} does not answer"));
        }
        members.cluster.others().ask(|peers, now| {
            let can_lead = peers.answering().any(|(name, standing)| name == heir && standing.can_lead);
            match can_lead || members.there.iter().any(|card| card.name == *heir) {
                true => peers.wrong_clock(heir, now),
                false => Some(format!("{heir} is no member that reaches etcd")),
            }
        })
    }

    /// With each beat.
    pub(super) fn watch_the_others(&mut self) -> Result<(), JournalError> {
        let Some(members) = &mut self.members else { return Ok(()) };
        let others = members.cluster.others();
        let mut clocks = others.report().clocks;
        members.told_clocks.retain(|_, at| at.elapsed() < TOLD_FOR);
        clocks.retain(|name, _| !members.told_clocks.contains_key(name));
        members.told_clocks.extend(clocks.keys().map(|name| (name.clone(), Instant::now())));
        if let Some(term) = members.deferred.take() {
            self.elected(term)?;
        }
        self.copied(&[]);
        for (name, what) in clocks {
            tracing::warn!("{what}");
            // One page: of the member that is wrong, or else of the first of the two by name.
            let own = &self.brain.settings().name;
            if name == *own || (*own < name && others.ask(|peers, now| peers.wrong_clock(&name, now).is_none())) {
                self.page(format!("{what}: correct it. A member with a wrong clock leads only if no other can"))?;
            }
        }
        let Membership::Leads { .. } = self.brain.membership() else { return Ok(()) };
        let is_idle = self.brain.ledger().active_runs().next().is_none();
        let apart =
            self.other_apart().map(|name| format!("{name} has led without the cluster, and brings its records first"));
        match apart.or_else(|| others.ask(|peers, now| peers.yields(now)).filter(|_| is_idle)) {
            Some(why) => self.step_down(&Resigned::Lost { why }),
            None => Ok(()),
        }
    }
}
