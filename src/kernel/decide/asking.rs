//! The question to people, and the reminders of it. An acknowledgement is no answer, and stops none of them.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::decider::Decider;
use crate::decide::scenario::plan_name;
use crate::model::{AskedFor, Entry, Importance, IncidentId, NoticeKind, Now, ScenarioSettings, WallTime};

/// So long before the last moment to answer, people are reminded.
const REMINDERS: [(&str, Duration); 4] = [
    ("30 minutes left", Duration::from_mins(30)),
    ("10 minutes left", Duration::from_mins(10)),
    ("5 minutes left", Duration::from_mins(5)),
    ("2 minutes left", Duration::from_mins(2)),
];
/// A reminder is left out where it would come so soon after the question, or so late after its own time.
const NEAR: Duration = Duration::from_mins(1);

impl Decider {
    /// Asks for approval, or reminds of the question that is open.
    pub(super) fn ask(
        &mut self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        id: &IncidentId,
        until: WallTime,
    ) {
        let (incident, epoch) = (&self.journal.ledger.incidents[id], self.journal.ledger.epoch.next());
        let Some(plan_hash) = self.plan_hash(scenario).cloned() else { return };
        let asked = incident.asked.as_ref().is_some_and(|asked| {
            asked.plan_hash == plan_hash && self.journal.ledger.is_next_of(&scenario.service, asked.epoch)
        });
        // Where it was answered and is asked all the same, the answer is not valid any more; unless others
        // have to answer too.
        let is_partial = !self.valid_approvals(now, scenario, incident).is_empty();
        let is_open = asked && (incident.answered.is_none() || is_partial);
        let left = until.since(now.wall);
        let next = REMINDERS.iter().find(|(_, before)| *before < left).map(|(_, before)| now.mono + (left - *before));
        let state = &mut self.scenarios[index];
        state.wake = state.wake.into_iter().chain(next).min();
        let told = &mut self.journal.notices[index].reasons;
        if is_open {
            let due = REMINDERS.iter().find(|(_, before)| left <= *before && *before < left + NEAR);
            if due.is_some_and(|(name, _)| told.insert(Cow::Borrowed(name))) {
                self.send_question(now, index, scenario, (id, until), "Reminder: ");
            }
            return;
        }
        told.extend(REMINDERS.iter().filter(|(_, before)| left < *before + NEAR).map(|(name, _)| Cow::Borrowed(*name)));
        let without_quorum = self.without_quorum(now, index, scenario);
        if self
            .journal
            .commit(now, Entry::ApprovalAsked { incident: id.clone(), plan_hash, epoch, until, without_quorum })
        {
            self.send_question(now, index, scenario, (id, until), "");
        }
    }

    fn send_question(
        &mut self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        (id, until): (&IncidentId, WallTime),
        prefix: &str,
    ) {
        let incident = self.journal.ledger.incidents[id].clone();
        let Some(asked) = &incident.asked else { return };
        let why = self.without_quorum(now, index, scenario);
        let subject = format!("{prefix}{}", self.question(now, scenario, &incident, until, why.as_deref()));
        self.journal.notify(now, NoticeKind::ApprovalAsked, Importance::Page, Some(&incident), subject);
        let stakes = self.stakes(now, scenario, incident.outage_start);
        if let Some(crate::Effect::Notify(notice)) = self.journal.effects.last_mut() {
            // Executives hear of the question once.
            notice.situation.iter_mut().for_each(|situation| situation.is_internal |= !prefix.is_empty());
            let plan = format!("plan {} ({})", plan_name(scenario), asked.plan_hash.short());
            notice.body = format!("{}\n{plan}\n{}", stakes.join("\n"), notice.body);
            notice.approval = Some(AskedFor { plan_hash: asked.plan_hash.clone(), epoch: asked.epoch, until });
        }
    }
}
