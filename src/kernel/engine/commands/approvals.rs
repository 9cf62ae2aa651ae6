//! Handles approvals and denials of an incident's approval request.

use crate::engine::Engine;
use crate::engine::commands::dispatch::require_scenario;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal, refuse};
use crate::model::{Entry, Epoch, HumanDuration, IncidentId, Now, PlanHash, ScenarioSettings};

impl Engine {
    pub(crate) fn respond(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        id: &IncidentId,
        approved: bool,
        shown: (Option<PlanHash>, Option<Epoch>),
        allow_data_loss: Option<HumanDuration>,
    ) -> Result<Answer, Refusal> {
        let scenario = self.record_response(now, by, id, approved, shown, allow_data_loss)?;
        // Evaluate now, so that the reply reports the actual result.
        self.evaluate(now);
        let incident = self.decider.journal.ledger.incidents[id].clone();
        let missing = self.decider.describe_missing_approvals(now, &scenario, &incident);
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

    /// Responds to several requests. A refused response does not affect the others.
    pub(crate) fn respond_to_many(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        approved: bool,
        requests: Vec<(IncidentId, PlanHash, Epoch)>,
    ) -> Result<Answer, Refusal> {
        let (mut accepted, mut refused) = (Vec::new(), Vec::new());
        for (id, plan_hash, epoch) in requests {
            let shown = approved.then_some((plan_hash, epoch)).unzip();
            match self.record_response(now, by, &id, approved, shown, None) {
                Ok(_) => accepted.push(id),
                Err(refusal) => refused.push(format!("{id}: {refusal}")),
            }
        }
        self.evaluate(now);
        let ledger = &self.decider.journal.ledger;
        let started = accepted.iter().filter(|id| ledger.runs_of(id).any(|run| run.ended.is_none())).count();
        let text = if approved {
            format!("{} approved, {started} runs started", accepted.len())
        } else {
            format!("{} denied", accepted.len())
        };
        match refused.first() {
            None => Ok(Answer { text, run: None }),
            Some(first) => Err(refuse("in_part", format!("{text}; {} refused, the first is {first}", refused.len()))),
        }
    }

    /// Records a response if it applies to the run that would start now.
    fn record_response(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        id: &IncidentId,
        approved: bool,
        (shown, epoch): (Option<PlanHash>, Option<Epoch>),
        allow_data_loss: Option<HumanDuration>,
    ) -> Result<ScenarioSettings, Refusal> {
        let incident = self.decider.journal.require_open(id)?;
        if incident.declared.is_some() {
            let message =
                format!("{id} was declared: nothing waits for an answer; `failoverd execute PLAN --incident {id}`");
            return Err(refuse("not_now", message));
        }
        let scenario = require_scenario(&self.decider.monitor, &incident.scenario)?;
        let plan_hash = self.decider.plan_hash(&scenario).cloned();
        let plan_hash =
            plan_hash.ok_or_else(|| refuse("guard", format!("scenario {} names no plan", scenario.name)))?;
        if let Some(shown) = shown.filter(|shown| *shown != plan_hash) {
            return Err(refuse(
                "guard",
                format!("the plan is {} now, not {}: look at it again", plan_hash.short(), shown.short()),
            ));
        }
        if let Some(epoch) =
            epoch.filter(|epoch| !self.decider.journal.ledger.is_epoch_current(&scenario.service, *epoch))
        {
            let message =
                format!("it was asked under epoch {epoch}, and a run of {} was started since", scenario.service);
            return Err(refuse("guard", message));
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
                predicted: self.decider.monitor.current_loss(&scenario, now.mono),
            },
        );
        Ok(scenario)
    }
}
