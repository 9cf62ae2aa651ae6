//! What takes more than one person, where it is done by hand.

use crate::brain::Brain;
use crate::decide::consent::{VALID_FOR, others};
use crate::event::rights::{Agreed, Allowed, joined};
use crate::event::{Answer, Command, Refusal};
use crate::model::access::{is_listed, is_same_person};
use crate::model::{Epoch, Importance, MonoTime, NoticeKind, Now, Plan, PlanHash, ScenarioSettings};

/// What a person wants done by hand, where a second one has to want the same.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Wanted {
    /// Word for word.
    command: Command,
    /// What it would carry out, under which epoch.
    plan_hash: PlanHash,
    epoch: Epoch,
    /// Who, and when.
    by: Vec<(String, MonoTime)>,
}

/// What is to be done, and how many persons it takes.
pub(crate) struct Matter<'a> {
    pub(crate) persons: u32,
    /// For people: `plan sw`.
    pub(crate) what: String,
    /// Where a plan is carried out: for which scenario, and which.
    pub(crate) of: Option<(&'a ScenarioSettings, PlanHash)>,
}

impl Brain {
    /// Has this incident been escalated, and would it be further?
    pub fn is_escalated(&self, incident: &crate::journal::incident::Incident) -> bool {
        let told = &incident.told;
        (told.unanswered || !told.rungs.is_empty())
            && (told.answered.is_none() || self.decider.journal.climbs(incident))
    }

    /// Does a question about it stand, also while the decision is on hold?
    pub fn is_unanswered(&self, incident: &crate::journal::incident::Incident) -> bool {
        self.decider.journal.is_asked(incident) && incident.answered.is_none()
    }

    /// Does a command wait for one more person?
    pub fn waits_for_second(&self, now: Now) -> bool {
        self.wanted.iter().flat_map(|wanted| &wanted.by).any(|(_, at)| now.mono.since(*at) <= VALID_FOR)
    }

    /// That a plan is carried out for a scenario.
    pub(crate) fn matter<'a>(&self, scenario: &'a ScenarioSettings, plan: &Plan) -> Matter<'a> {
        let persons = self.decider.approvals(scenario).max(self.runs.guarded.persons(plan, &self.runs.facts));
        Matter { persons, what: format!("plan {}", plan.name), of: Some((scenario, plan.hash())) }
    }

    /// What a person wants done by hand, where that takes more than one. `Ok(Ok)`: enough want it.
    ///
    /// # Errors
    /// Where this caller cannot be one of several persons.
    pub(crate) fn second(
        &mut self,
        now: Now,
        who: Allowed<'_>,
        matter: &Matter<'_>,
        command: &Command,
    ) -> Result<Result<Agreed, Answer>, Refusal> {
        let (persons, by) = (matter.persons, who.name());
        if let Some(agreed) = Agreed::of(who, &[], persons) {
            return Ok(Ok(agreed));
        }
        if by.starts_with("signal ") {
            let message = format!(
                "{} takes {persons} persons, and a signal has no name: each of them types `{}`",
                matter.what,
                command.typed()
            );
            return Err(Refusal { code: "guard".to_owned(), message });
        }
        let ledger = &self.decider.journal.ledger;
        let epoch = ledger.epoch.next();
        let scenario = matter.of.as_ref().map(|(scenario, _)| *scenario);
        let plan_hash = matter.of.as_ref().map_or_else(|| PlanHash::from(""), |(_, hash)| hash.clone());
        let mut wanted = self
            .wanted
            .take()
            .filter(|known| {
                let is_next = scenario.is_none_or(|scenario| ledger.is_next_of(&scenario.service, known.epoch));
                known.command == *command && known.plan_hash == plan_hash && is_next
            })
            .unwrap_or_else(|| Wanted { command: command.clone(), plan_hash, epoch, by: Vec::new() });
        let approvers = self.decider.monitor.settings.approvers.as_ref();
        wanted.by.retain(|(who, at)| {
            let has_say = approvers.is_none_or(|list| is_listed(who, list));
            has_say && now.mono.since(*at) <= VALID_FOR && !is_same_person(who, by)
        });
        let before: Vec<&str> = wanted.by.iter().map(|(who, _)| who.as_str()).collect();
        if let Some(agreed) = Agreed::of(who, &before, persons) {
            return Ok(Ok(agreed));
        }
        wanted.by.push((by.to_owned(), now.mono));
        let names: Vec<&str> = wanted.by.iter().map(|(who, _)| who.as_str()).collect();
        let all = joined(&names);
        let missing = (persons as usize).saturating_sub(names.len());
        let text = format!(
            "not done yet: {} of {persons} persons want it ({all}): {} to type `{}` within 10 minutes",
            names.len(),
            others(missing),
            command.typed()
        );
        self.wanted = Some(wanted);
        let incident = scenario.and_then(|scenario| self.decider.journal.ledger.open_incident(&scenario.name)).cloned();
        let about = scenario.map_or_else(String::new, |scenario| format!("{} {}: ", scenario.severity, scenario.name));
        let subject = format!("{about}{}, by hand: {text}", matter.what);
        self.decider.journal.notify(now, NoticeKind::ApprovalAsked, Importance::Page, incident.as_ref(), subject);
        Ok(Err(Answer { text, run: None }))
    }
}
