//! The two commands for a run that a guard has stopped: overrule the guard, or abandon the run.

use crate::engine::Engine;
use crate::engine::commands::two_person_rule::ChangeRequest;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal};
use crate::journal::writer::Journal;
use crate::model::{Entry, Now, RunId};
use crate::run::activity::Activity;

impl Engine {
    /// Overrules the guard's objection for the rest of the run. It needs as many approvers as the run itself.
    pub(crate) fn overrule_guard(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        id: &RunId,
        index: usize,
    ) -> Result<Answer, Refusal> {
        let run = &self.decider.journal.ledger.runs[id];
        let step = run.plan.steps[index].name.clone();
        let required = self
            .decider
            .scenario(&run.scenario)
            .map_or(1, |scenario| self.plan_change(scenario, &run.plan).required_approvers);
        let change = ChangeRequest {
            required_approvers: required,
            description: format!("overruling the guard of step {step}"),
            plan: None,
        };
        let command = Command::StepApprove { run: Some(id.clone()), step: step.clone() };
        let by = match self.collect_approval(now, by, &change, &command)? {
            Ok(approvers) => approvers.into_names(),
            Err(pending) => return Ok(pending),
        };
        let text = format!("step {step} goes on; what its guard objected to is accepted");
        self.decider.journal.commit(now, Entry::StepUnparked { run: id.clone(), step, by, accepted: true });
        if let Some(driver) = self.runs.driver_mut(id) {
            driver.steps[index] = Activity::idle();
        }
        Ok(Answer { text, run: Some(id.clone()) })
    }
}

impl Journal {
    /// Ends a stopped run that is past its point of no return, without undoing anything.
    pub(crate) fn abandon_run(&mut self, now: Now, by: Authorized<'_>, run: RunId) -> Answer {
        self.commit(now, Entry::RunAborting { run: run.clone(), by: by.to_string(), compensate: false });
        let text = format!(
            "run {run} is given up as it stands: it is past its point of no return, so nothing is undone. If it has \
             promoted a server, fence that one or make it follow the primary"
        );
        Answer { text, run: Some(run) }
    }
}
