//! Resolves a step's action and messages from the run's parameters and the outputs of earlier steps.

use serde_json::{Map, Value, json};

use crate::journal::state::run::{RunLedger, StepState};
use crate::model::execution::reference::{Reference, format_for_target, resolve, resolve_at};
use crate::model::execution::step::{COPY, CopyFate, DISPOSABLE};
use crate::model::execution::target::split_address;
use crate::model::indexes::StepIndex;
use crate::model::template::{render_all, render_template, render_with_gaps, template_identifier};
use crate::model::{
    ActionSpec, Applied, Assignment, DrillVerdict, EffectKind, RoleServer, RunResult, StepEnd, StepName, Terms,
    WallTime,
};

impl RunLedger {
    /// Returns a step's action with all references and templates resolved.
    ///
    /// # Errors
    /// Returns a one-line message if a value is missing or a template cannot be rendered.
    pub(crate) fn resolved_action(&self, index: StepIndex) -> Result<Option<ActionSpec>, String> {
        let step = &self.plan.steps[index];
        let Some(spec) = step.work.action() else { return Ok(None) };
        let mut spec = ActionSpec { target: self.resolved_target(spec)?, ..spec.clone() };
        spec.params =
            resolve_at("", &spec.params, &|at| spec.syntax_at(at), &mut |reference| self.resolve_output(reference))?;
        let values = self.template_context(&step.terms)?;
        for pointer in &spec.messages {
            if let Some(message) = spec.params.pointer_mut(pointer) {
                render_all(message, &values)?;
            }
        }
        Ok(Some(spec))
    }

    /// Returns the target of one of the run's actions, with the outputs that it refers to.
    pub(crate) fn resolved_target(&self, spec: &ActionSpec) -> Result<String, String> {
        let mut target = spec.target.clone();
        for (_, unresolved) in Reference::find_all(&spec.params) {
            let value = resolve(&unresolved.to_value(), &mut |reference| self.resolve_output(reference))?;
            target = target.replace(&unresolved.to_string(), &format_for_target(&value));
        }
        Ok(target)
    }

    /// Renders the step's message for a person. A missing value is shown as unknown.
    pub(crate) fn render_message(&self, index: StepIndex, template: &str) -> Result<String, String> {
        let mut terms = self.plan.steps[index].terms.clone();
        terms.values.retain(|_, value| resolve(value, &mut |reference| self.resolve_output(reference)).is_ok());
        let values = self.template_context(&terms)?;
        render_template(template, &values).or_else(|_| render_with_gaps(template, &values))
    }

    /// Returns the time and the file of the oldest backup that the run restored, if it is a drill that passed.
    pub(crate) fn verified_backup(&self) -> Option<(WallTime, Option<&String>)> {
        self.restored_backups().min().filter(|_| self.has_passed())
    }

    /// True if the step has made something only for a drill, whose end throws that away.
    pub(crate) fn is_disposable(&self, index: StepIndex) -> bool {
        self.steps[index].before == DISPOSABLE || self.makes_copy(index)
    }

    /// True if the step has made a copy of a database that belongs to the run.
    pub(crate) fn makes_copy(&self, index: StepIndex) -> bool {
        self.steps[index].before == COPY
    }

    /// True if a change of the traffic or of a target's server may be in effect. It may lead to a copy, and removing that
    /// would take the clients' writes with it.
    pub(crate) fn may_have_sent_clients(&self) -> bool {
        let may_route = |index: StepIndex| {
            self.may_have_changed(index)
                || matches!(
                    self.steps[index].state,
                    StepState::Undone(Applied::Refused { .. } | Applied::Unknown { .. })
                )
        };
        self.steps_with(EffectKind::Route).any(may_route) || (self.has_moved_primary() && !self.is_drill())
    }

    /// Returns what becomes of the copy that a step has made.
    #[doc(hidden)]
    pub fn copy_fate(&self, step: &StepName) -> CopyFate {
        match self.ended {
            _ if self.step_index(step).is_none() => CopyFate::Kept,
            None if self.set_aside.is_none() => CopyFate::InUse,
            _ if self.may_have_sent_clients() => CopyFate::Kept,
            Some((RunResult::Done, _)) if !self.is_drill() => CopyFate::Kept,
            _ => CopyFate::Discarded,
        }
    }

    /// True for a drill that has passed.
    pub(crate) fn has_passed(&self) -> bool {
        self.judged.as_ref().is_some_and(|judged| judged.verdict == DrillVerdict::Passed)
    }

    /// Returns the time and the file of each backup that the run has restored.
    pub(crate) fn restored_backups(&self) -> impl Iterator<Item = (WallTime, Option<&String>)> {
        self.step_indexes().filter(|index| !self.is_cleanup(*index)).filter_map(|index| {
            let StepState::Ended(StepEnd::Done { outputs, .. }) = &self.steps[index].state else { return None };
            let taken = outputs.get("taken")?.parse::<jiff::Timestamp>().ok()?;
            Some((WallTime(taken.as_millisecond()), outputs.get("file")))
        })
    }

    /// Returns the server that a step assigns, or `None` if its address is missing or invalid.
    pub(crate) fn resolved_assignment(&self, server: &RoleServer) -> Option<Assignment> {
        let address = resolve(&server.address, &mut |reference| self.resolve_output(reference)).ok()?;
        let address = address.as_str().filter(|address| split_address(address).is_some())?.to_owned();
        Some(Assignment { configured: server.configured.clone(), address, region: server.region.clone() })
    }

    fn resolve_output(&self, reference: &Reference) -> Result<Option<Value>, String> {
        let Reference::Output { steps, output } = reference else {
            return Err(format!("{reference} has no value"));
        };
        let mut reasons = Vec::new();
        for name in steps {
            match self.step_index(name).map(|index| &self.steps[index].state) {
                Some(StepState::Ended(StepEnd::Done { outputs, .. })) => match outputs.get(output) {
                    Some(value) => return Ok(Some(Value::String(value.clone()))),
                    None => reasons.push(format!("step {name} has no output `{output}`")),
                },
                Some(StepState::Ended(StepEnd::Skipped { .. })) => reasons.push(format!("step {name} was skipped")),
                Some(StepState::Ended(StepEnd::Failed { .. })) => reasons.push(format!("step {name} failed")),
                Some(_) => reasons.push(format!("step {name} has not ended")),
                None => reasons.push(format!("there is no step {name}")),
            }
        }
        Err(format!("the value `{output}` is missing: {}", reasons.join(", ")))
    }

    /// Returns the values that templates can refer to.
    fn template_context(&self, terms: &Terms) -> Result<Value, String> {
        let mut parameters: Map<String, Value> = self
            .plan
            .parameters
            .iter()
            .filter_map(|parameter| Some((template_identifier(&parameter.name), parameter.value.clone()?)))
            .collect();
        for (name, value) in &terms.values {
            parameters
                .insert(template_identifier(name), resolve(value, &mut |reference| self.resolve_output(reference))?);
        }
        let mut steps = Map::new();
        for (step, ledger) in self.plan.steps.iter().zip(&self.steps) {
            let (ended, outputs) = match &ledger.state {
                StepState::Ended(StepEnd::Done { outputs, .. }) => ("done", json!(outputs)),
                StepState::Ended(StepEnd::Failed { .. }) => ("failed", json!({})),
                StepState::Ended(StepEnd::Skipped { .. }) => ("skipped", json!({})),
                _ => continue,
            };
            let mut values = outputs;
            values["ended"] = ended.into();
            if !terms.scope.is_empty()
                && let Some(short) = step.name.as_str().strip_prefix(&terms.scope)
            {
                steps.insert(template_identifier(short), values.clone());
            }
            steps.insert(template_identifier(step.name.as_str()), values);
        }
        Ok(json!({
            "run": {
                "id": self.id, "plan": self.plan.name, "scenario": self.scenario, "service": self.service,
                "epoch": self.epoch, "kind": self.kind.to_string(), "trigger": self.purpose.to_string(),
                "outage_start": self.outage_start.to_string(), "started": self.started.to_string(), "rto": self.rto,
            },
            "param": parameters,
            "step": steps,
        }))
    }
}
