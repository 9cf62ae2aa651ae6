//! A person's yes or no to the question of an incident.

use crate::brain::Brain;
use crate::event::rights::Allowed;
use crate::event::{Answer, Refusal, refuse};
use crate::model::{Entry, Epoch, HumanDuration, IncidentId, Now, PlanHash, ScenarioSettings};

impl Brain {
    pub(super) fn answer(
        &mut self,
        now: Now,
        by: Allowed<'_>,
        id: &IncidentId,
        approved: bool,
        shown: (Option<PlanHash>, Option<Epoch>),
        allow_data_loss: Option<HumanDuration>,
    ) -> Result<Answer, Refusal> {
        let scenario = self.note_answer(now, by, id, approved, shown, allow_data_loss)?;
        // What follows from the answer is decided now, so that the person is told the truth.
        self.evaluate(now);
        let incident = self.decider.journal.ledger.incidents[id].clone();
        let missing = self.decider.still_missing(now, &scenario, &incident);
        let run = incident.run.filter(|_| approved);
        let text = match (&run, approved, incident.decision) {
            (Some(run), ..) => format!("approved: run {run} started"),
            (None, true, _) if missing.is_some() => format!("approved: {} to say yes", missing.unwrap_or_default()),
            (None, true, Some(decision)) => format!("approved, valid for 10 minutes, but not started yet: {decision}"),
            (None, true, None) => "approved".to_owned(),
            (None, false, _) => format!("denied: {id} is not acted upon unless it is approved after all"),
        };
        Ok(Answer { text, run })
    }

    /// One that is refused keeps no other from being answered.
    pub(super) fn answer_many(
        &mut self,
        now: Now,
        by: Allowed<'_>,
        approved: bool,
        questions: Vec<(IncidentId, PlanHash, Epoch)>,
    ) -> Result<Answer, Refusal> {
        let (mut taken, mut refused) = (Vec::new(), Vec::new());
        for (id, plan_hash, epoch) in questions {
            let shown = approved.then_some((plan_hash, epoch)).unzip();
            match self.note_answer(now, by, &id, approved, shown, None) {
                Ok(_) => taken.push(id),
                Err(refusal) => refused.push(format!("{id}: {refusal}")),
            }
        }
        self.evaluate(now);
        let ledger = &self.decider.journal.ledger;
        let started = taken.iter().filter(|id| ledger.runs_of(id).any(|run| run.ended.is_none())).count();
        let text = if approved {
            format!("{} approved, {started} runs started", taken.len())
        } else {
            format!("{} denied", taken.len())
        };
        match refused.first() {
            None => Ok(Answer { text, run: None }),
            Some(first) => Err(refuse("in_part", format!("{text}; {} refused, the first is {first}", refused.len()))),
        }
    }

    /// Writes it down, if it is to what would be done now.
    fn note_answer(
        &mut self,
        now: Now,
        by: Allowed<'_>,
        id: &IncidentId,
        approved: bool,
        (shown, epoch): (Option<PlanHash>, Option<Epoch>),
        allow_data_loss: Option<HumanDuration>,
    ) -> Result<ScenarioSettings, Refusal> {
        let incident = self.decider.journal.open(id)?;
        if incident.declared.is_some() {
            let what =
                format!("{id} was declared: nothing waits for an answer; `failoverd execute PLAN --incident {id}`");
            return Err(refuse("not_now", what));
        }
        let scenario = self.decider.monitor.scenario(&incident.scenario)?;
        let plan_hash = self.decider.plan_hash(&scenario).cloned();
        let plan_hash =
            plan_hash.ok_or_else(|| refuse("guard", format!("scenario {} names no plan", scenario.name)))?;
        if let Some(shown) = shown.filter(|shown| *shown != plan_hash) {
            return Err(refuse(
                "guard",
                format!("the plan is {} now, not {}: look at it again", plan_hash.short(), shown.short()),
            ));
        }
        if let Some(epoch) = epoch.filter(|epoch| !self.decider.journal.ledger.is_next_of(&scenario.service, *epoch)) {
            let since =
                format!("it was asked under epoch {epoch}, and a run of {} was started since", scenario.service);
            return Err(refuse("guard", since));
        }
        if let Some(run) = self.decider.journal.ledger.runs_of(id).find(|run| run.counts()) {
            let hint = if run.ended.is_none() { "; `failoverd abort` stops it" } else { "" };
            return Err(refuse("not_now", format!("run {} was started for {id}{hint}", run.id)));
        }
        let loss_shown = self.decider.monitor.loss_shown(&scenario, now.mono);
        self.decider.journal.commit(
            now,
            Entry::ApprovalAnswered {
                incident: id.clone(),
                by: by.to_string(),
                approved,
                plan_hash,
                epoch: self.decider.journal.ledger.epoch.next(),
                allow_data_loss,
                loss_shown,
                predicted: self.decider.monitor.loss_now(&scenario, now.mono),
            },
        );
        Ok(scenario)
    }
}
