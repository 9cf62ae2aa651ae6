//! Leading without the cluster, and the way back into it.

use std::time::Duration;

use super::looping::Loop;
use super::members::Replier;
use crate::ports::JournalError;
use crate::state::etcd::{Others, Reply};
use kernel::journal::adopt::{Conflict, adopt, pause};
use kernel::model::access::Role;
use kernel::model::{Entry, Importance, Notice, NoticeKind, Record, VantageId};
use kernel::{Answer, Command, Event, Membership, Refusal, Resigned};

/// So long the other members have to hear that this one leads without the cluster.
const HEARD_WITHIN: Duration = Duration::from_secs(3);

impl Loop {
    pub(super) fn is_apart(&self) -> bool {
        *self.brain.membership() == Membership::Apart
    }

    /// Another member that has records which the cluster has not.
    pub(super) fn other_apart(&self) -> Option<VantageId> {
        let members = self.members.as_ref()?;
        let by_card = members.there.iter().find(|card| card.apart && card.name != self.brain.settings().name);
        members.cluster.others().ask(|peers, _| peers.apart().or(by_card.map(|card| &card.name)).cloned())
    }

    pub(super) fn page(&mut self, subject: String) -> Result<(), JournalError> {
        self.tell_people(Notice::of_daemon(self.clock.now().wall, NoticeKind::Daemon, Importance::Page, subject))
    }

    /// These are in the copy now.
    pub(super) fn copied(&self, new: &[Record]) {
        if let Some(members) = &self.members {
            members.cluster.others().copied(self.journal.newest().map_or(0, |(seq, _)| seq), new);
        }
    }

    /// [`Command::LeadWithoutCluster`]. Whoever asked may have gone away.
    pub(super) fn lead_apart(&mut self, by: String, role: Role, reply: Replier) -> Result<(), JournalError> {
        let others =
            self.members.as_ref().filter(|_| self.follows() || self.is_apart()).map(|members| members.cluster.others());
        let answer = match others.as_ref().and_then(objection) {
            Some(refusal) => Some(Err(refusal)),
            None => self.feed(Event::Command { by: by.clone(), role, command: Command::LeadWithoutCluster })?,
        };
        match (answer, others) {
            (Some(Ok(answer)), Some(others)) => {
                if self.follows() {
                    let journal = self.journal.replay()?;
                    let records = self.rebase(&journal)?;
                    self.members.iter().for_each(|members| members.cluster.side().enter(&journal));
                    let earlier = records.iter().rev().find_map(|record| match &record.entry {
                        Entry::RunStarted { run, .. } => Some(run.clone()),
                        _ => None,
                    });
                    self.feed(Event::Replicated { records, within: None })?;
                    self.feed(Event::LeadsApart { by })?;
                    // Until now nobody could see it here, so the command is no word for a second run.
                    if let Some(run) = earlier {
                        let message = format!(
                            "{}. It began {run} before its restart, so no new run was started: see `failoverd runs`",
                            answer.text
                        );
                        drop(reply.send(Err(Refusal { code: "not_now".to_owned(), message })));
                        return Ok(());
                    }
                }
                tokio::spawn(async move { drop(reply.send(once_known(&others, answer).await)) });
            }
            (Some(answer), _) => drop(reply.send(answer)),
            (None, _) => {}
        }
        Ok(())
    }

    /// Makes what was written without the cluster follow from its journal. Kept so, it is known again where only a part of it
    /// reaches the cluster.
    fn rebase(&mut self, journal: &[Record]) -> Result<Vec<Record>, JournalError> {
        let Some(members) = &self.members else { return Ok(Vec::new()) };
        let (ledger, at) = (self.brain.ledger(), self.clock.now().wall);
        let mut side = members.cluster.side();
        let (records, kept) = match adopt(ledger.clone(), journal, side.records()) {
            Ok(records) => (records, None),
            Err(Conflict) => (vec![pause(ledger.seq, at)], Some(side.keep(at)?)),
        };
        side.replace(records.clone())?;
        drop(side);
        if let Some(kept) = kept {
            let (name, kept) = (&self.brain.settings().name, kept.display());
            self.page(format!("paused: both {name} and the cluster have run plans while they were cut off from each other. Compare {kept} on \
                 {name} with `failoverd runs`, check the targets, then `failoverd resume`"))?;
        }
        Ok(records)
    }

    /// This member was elected. It first gives the cluster what it did without it, and pauses for what others may have done.
    pub(super) fn may_take_the_lead(&mut self) -> Result<bool, JournalError> {
        let Some(others) = self.members.as_ref().map(|members| members.cluster.others()) else { return Ok(true) };
        if self.is_apart() {
            self.step_down(&Resigned::Rejoins)?;
        }
        if others.report().standing.apart {
            let journal = self.journal.replay()?;
            let records = self.rebase(&journal)?;
            if !self.bring(records)? {
                return Ok(false);
            }
            self.members.iter().try_for_each(|members| members.cluster.side().replace(Vec::new()))?;
            tracing::warn!("the cluster has the records that were written without it");
        }
        if self.other_apart().is_some() {
            return Ok(false);
        }
        self.copied(&[]);
        let Some(silent) = unaccounted(&others) else { return Ok(true) };
        self.page(format!("paused: {silent} led without the cluster, and what it did is not known. Start it, or check by hand what was \
             failed over; then `failoverd resume`"))?;
        self.bring(vec![pause(self.brain.ledger().seq, self.clock.now().wall)])
    }

    /// Writes to the cluster before the brain leads. `false` where not all of it is known to be written.
    fn bring(&mut self, mut records: Vec<Record>) -> Result<bool, JournalError> {
        let written = tokio::task::block_in_place(|| self.journal.append(&records));
        self.journal.sound()?;
        let end = self.journal.newest().map_or(0, |(seq, _)| seq);
        records.retain(|record| record.seq <= end);
        self.copied(&records);
        self.feed(Event::Replicated { records, within: None })?;
        self.publish_tokens();
        Ok(written.inspect_err(|error| tracing::error!("{error}")).is_ok())
    }
}

fn unaccounted(others: &Others) -> Option<String> {
    let names: Vec<String> = others.ask(|peers, _| peers.unaccounted()).iter().map(ToString::to_string).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn objection(others: &Others) -> Option<Refusal> {
    let own = others.report().standing;
    let message = others.ask(|peers, _| peers.objection(own.records, own.apart))?;
    Some(Refusal { code: "not_now".to_owned(), message })
}

/// The answer waits until the others know: the failover comes next, and this member may not outlive it.
async fn once_known(others: &Others, mut answer: Answer) -> Reply {
    let since = others.ask(|_, now| now.mono);
    while others
        .ask(|peers, now| !(peers.all_know() && peers.are_asked_since(since)) && now.mono.since(since) < HEARD_WITHIN)
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let unaware: Vec<String> = others.ask(|peers, _| peers.unaware().map(ToString::to_string).collect());
    if !unaware.is_empty() {
        answer.text += &format!(
            "\n! not told: {}. They may have failed over already. Make sure that they are down, and start them only while this member runs",
            unaware.join(", ")
        );
    }
    if let Some(silent) = unaccounted(others) {
        answer.text += &format!("\n! {silent} led without the cluster before, and may have failed over already");
    }
    objection(others).map_or(Ok(answer), Err)
}
