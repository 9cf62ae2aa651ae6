//! Validates a step: its single action, its conditions and its time limits.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::expand::aws_role;
use crate::config::expand::references::{ExtractedReference, References, restore};
use crate::config::raw::{FenceNeed, File, ParameterTable, PlanTable, Step as StepTable, VerifyAction, WhenConfig};
use crate::config::validate::Names;
use crate::config::validate::daemon::defaults::validate_retry;
use crate::config::validate::detection::conditions::Resolver;
use crate::config::validate::partition::apply_partition;
use kernel::model::execution::reference::{Reference, format_value};
use kernel::model::{EffectKind, Health, HumanDuration, OnError, Parameter, Step, StepGuard, StepName, Terms, Work};
use providers::registry::StepAction;
use providers::registry::actions::action_families;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{report_unknown_name, validate_nonzero, validate_not_empty};

/// Actions that belong to no provider family.
const BUILTIN_ACTIONS: [&str; 6] = ["verify", "approval", "task", "wait", "run_plan", "gather"];

/// Returns the keys of all actions that a user can write in a step.
fn action_keys() -> impl Iterator<Item = &'static str> {
    action_families().iter().copied().chain(BUILTIN_ACTIONS).filter(|name| *name != "gather")
}

/// Validates and builds the steps of one plan.
pub struct StepBuilder<'a, 'b> {
    /// The raw configuration.
    pub file: &'b File,
    /// The names that can be referenced.
    pub names: &'b Names,
    /// Resolves the steps' conditions.
    pub resolver: &'b mut Resolver<'a>,
    /// The references that are resolved at run time.
    pub references: &'b References,
    /// The plan's name.
    pub plan: &'b str,
    /// The raw plan.
    pub table: &'b PlanTable,
    /// The output names of each step built so far.
    pub outputs: BTreeMap<StepName, BTreeSet<String>>,
    /// The destructive steps, which require a preceding approval.
    pub destroys: Vec<StepName>,
}

impl StepBuilder<'_, '_> {
    /// Validates and builds a step. A step with an invalid action is still returned, so that the step order can be
    /// validated.
    pub fn build(&mut self, report: &mut Report<'_>, at: &Path, name: &str, table: &StepTable) -> Step {
        let mut work = self.build_work(report, at, name, table).unwrap_or(Work::Wait { duration: HumanDuration::ZERO });
        let terms = self.build_terms(report, at, table);
        // The service neither moves with such a database, nor is it guarded by its fence.
        if let Work::Action(spec) = &mut work
            && terms.is_of_optional_part()
            && spec.effect != EffectKind::Verify
        {
            (spec.effect, spec.service) = (EffectKind::Call, None);
        }
        let (timeout, estimate) = super::timing::resolve(self.file, report, at, table, &work);
        if let Some(retry) = &table.retry {
            validate_retry(report, &at.key("retry"), retry);
        }
        let effect = work.action().map(|spec| spec.effect);
        validate_fence(report, at, table, effect);
        validate_on_error(report, at, table, &work);
        if table.sizing.is_some() && matches!(effect, Some(EffectKind::Fence | EffectKind::Promote | EffectKind::Route))
        {
            let message = "a step that fences, promotes or moves traffic must not be repeated outside its plan";
            report.error("moves_service", &at.key("sizing"), message, "leave it out");
        }
        let continues_on_error = effect == Some(EffectKind::Notify) || table.fence == Some(FenceNeed::BestEffort);
        Step {
            name: name.into(),
            after: table.after.iter().map(|name| name.as_str().into()).collect(),
            work,
            timeout,
            retry: table.retry.or(self.file.defaults.step.retry).unwrap_or_default(),
            on_error: table.on_error.unwrap_or(if continues_on_error { OnError::Continue } else { OnError::Park }),
            estimate,
            terms,
        }
    }

    /// Validates that the step has exactly one action, and builds it.
    fn build_work(&mut self, report: &mut Report<'_>, at: &Path, name: &str, table: &StepTable) -> Option<Work> {
        let external = StepAction::all(table.actions(), report.additions().at(at));
        let actions = configured_actions(table, &external);
        match actions.as_slice() {
            [] => {
                if !action_keys().any(|action| report.overlaps_broken(&at.key(action))) {
                    let fix = format!(
                        "add an action: one of {}",
                        suggest::format_alternatives(&action_keys().collect::<Vec<_>>())
                    );
                    report.error("not_exactly_one", at, "this step does nothing", fix);
                }
                return None;
            }
            [_] => {}
            several => report.error_at_key(
                "not_exactly_one",
                &at.key(several[1]),
                format!("a step does exactly one thing, and this one does {}", several.join(" and ")),
                "make two steps of it",
            ),
        }
        match external.into_iter().next() {
            Some((family, action)) => {
                let role = aws_role::for_step(report, at, table, Some(family));
                let mut work = self.build_action(report, at, name, action)?;
                if let (Work::Action(spec), Some(role)) = (&mut work, role) {
                    spec.target = format!("{} as {}", spec.target, role.name());
                    spec.role = Some(Box::new(role));
                }
                Some(work)
            }
            None => {
                aws_role::for_step(report, at, table, None);
                self.build_builtin(report, at, name, table)
            }
        }
    }

    fn build_action(&mut self, report: &mut Report<'_>, at: &Path, name: &str, mut action: StepAction) -> Option<Work> {
        apply_partition(self.file, action.parameters_mut());
        action.validate(at, report);
        let references = self.references.get(&(self.plan.to_owned(), name.to_owned()));
        let references = references.map(Vec::as_slice).unwrap_or_default();
        if let Some(action) = action.released_mut() {
            crate::config::validate::health_switch::validate_step(
                self.file, self.names, report, at, references, action,
            );
        }
        let parameters = action.parameters();
        let fixed = parameters.outputs().iter().map(|output| output.name.to_string());
        let outputs = fixed.chain(parameters.named_outputs()).collect();
        self.outputs.insert(name.into(), outputs);
        if action.parameters().needs_approval() {
            self.destroys.push(name.into());
        }
        validate_interpolation(report, at, &action, references);
        let result = action.to_spec().and_then(|mut spec| {
            let mut references = references.to_vec();
            for item in &mut references {
                if action.parameters().is_joined_by_program(&item.pointer)
                    && !matches!(item.reference, Reference::Join(_))
                {
                    item.reference = Reference::Join(vec![item.reference.to_value()]);
                }
            }
            restore(&mut spec, &references, |pointer| action.syntax_at(pointer))?;
            Ok(spec)
        });
        match result {
            Ok(spec) => Some(Work::Action(spec)),
            // An invalid parameter has already been reported at its key.
            Err(_) if report.has_errors_below(at) => None,
            Err(reason) => {
                report.error("bad_parameters", at, reason, "write the value itself here (a path in UTF-8)");
                None
            }
        }
    }

    /// Builds a built-in action, which makes no external call.
    fn build_builtin(&mut self, report: &mut Report<'_>, at: &Path, name: &str, table: &StepTable) -> Option<Work> {
        if let Some(VerifyAction::Probe(verify)) = table.verify.as_deref() {
            let names = &self.names.probes;
            if !names.contains(&verify.probe) {
                report_unknown_name(report, &at.key("verify").key("probe").key("probe"), "probe", &verify.probe, names);
            }
            return Some(Work::VerifyProbe { probe: verify.probe.as_str().into(), hold: verify.hold });
        }
        if let Some(approval) = &table.approval {
            validate_not_empty(report, &at.key("approval").key("message"), &approval.message);
            return Some(Work::Approval { message: approval.message.clone() });
        }
        if let Some(task) = &table.task {
            validate_not_empty(report, &at.key("task").key("message"), &task.message);
            validate_nonzero(report, &at.key("task").key("remind"), task.remind);
            return Some(Work::Task { message: task.message.clone(), remind: task.remind });
        }
        if let Some(gather) = &table.gather {
            let children: Vec<StepName> = gather.of.iter().map(|step| step.as_str().into()).collect();
            let outputs = children.iter().filter_map(|step| self.outputs.get(step)).flatten().cloned().collect();
            self.outputs.insert(name.into(), outputs);
            return Some(Work::Gather { of: children, minimum: gather.minimum });
        }
        validate_nonzero(report, &at.key("wait"), table.wait);
        table.wait.map(|duration| Work::Wait { duration })
    }

    fn build_terms(&mut self, report: &mut Report<'_>, at: &Path, table: &StepTable) -> Terms {
        let mut when = Vec::new();
        if let Some(config) = &table.when {
            self.collect_guards(report, &at.key("when"), config, &mut when);
        }
        let mut terms = Terms {
            when,
            only_in: table.only_in,
            post_recovery: table.post_recovery,
            scope: table.scope.prefix.clone(),
            values: table.scope.values.clone(),
            drill: kernel::model::DrillPart::default(),
            roles: table.roles.clone(),
        };
        if let Some(sizing) = &table.sizing {
            terms.set_adjustment(sizing);
        }
        terms
    }

    fn collect_guards(&mut self, report: &mut Report<'_>, at: &Path, config: &WhenConfig, when: &mut Vec<StepGuard>) {
        match config {
            WhenConfig::All(configs) => {
                configs
                    .iter()
                    .enumerate()
                    .for_each(|(index, item)| self.collect_guards(report, &at.index(index), item, when));
            }
            WhenConfig::Condition(condition) => {
                let resolved = self.resolver.resolve(report, at, condition, Health::Down);
                when.extend(resolved.map(StepGuard::Holds));
            }
            WhenConfig::Step(guard) => {
                let candidates: BTreeSet<String> = self.table.steps.keys().cloned().collect();
                if !candidates.contains(&guard.step) {
                    report_unknown_name(report, &at.key("step"), "step", &guard.step, &candidates);
                }
                when.push(StepGuard::Step { step: guard.step.as_str().into(), ended: guard.ended });
            }
            WhenConfig::Parameter(guard) => {
                let accepted = match &guard.is {
                    serde_json::Value::Array(values) => values.clone(),
                    item => vec![item.clone()],
                };
                let candidates: BTreeSet<String> = self.table.parameters.keys().cloned().collect();
                let parameter = if guard.given.is_none() { self.table.parameters.get(&guard.param) } else { None };
                match parameter {
                    None if guard.given.is_none() => {
                        report_unknown_name(report, &at.key("param"), "parameter", &guard.param, &candidates);
                    }
                    Some(parameter) => {
                        let parameter = build_parameter(&guard.param, parameter);
                        for reason in accepted.iter().filter_map(|value| parameter.accepts(value).err()) {
                            let fix = "write a value that the parameter may have";
                            report.error("wrong_value", &at.key("is"), reason, fix);
                        }
                    }
                    None => {}
                }
                let reference = serde_json::json!({ "param": guard.param });
                let value = guard.given.clone().unwrap_or(reference);
                when.push(StepGuard::Parameter { value, name: guard.param.clone(), is: accepted });
            }
        }
    }
}

fn configured_actions(table: &StepTable, external: &[(&'static str, StepAction)]) -> Vec<&'static str> {
    let is_set = [
        table.verify.is_some(),
        table.approval.is_some(),
        table.task.is_some(),
        table.wait.is_some(),
        table.run_plan.is_some(),
        table.gather.is_some(),
    ];
    let external = external.iter().map(|(name, _)| (*name, true));
    external
        .chain(BUILTIN_ACTIONS.into_iter().zip(is_set))
        .filter(|(_, is_set)| *is_set)
        .map(|(name, _)| name)
        .collect()
}

/// Validates that `fence` is set only on a fence step and agrees with `on_error`.
fn validate_fence(report: &mut Report<'_>, at: &Path, table: &StepTable, effect: Option<EffectKind>) {
    let Some(need) = table.fence else { return };
    let at = at.key("fence");
    if effect.is_some_and(|effect| effect != EffectKind::Fence) {
        report.error("no_fence", &at, "this step is not a fence", "leave it out, or use an action that fences");
    }
    let contradicts = match need {
        FenceNeed::Required => table.on_error == Some(OnError::Continue),
        FenceNeed::BestEffort => table.on_error.is_some_and(|on_error| on_error != OnError::Continue),
    };
    if contradicts {
        report.error("no_fence", &at, "`fence` and `on_error` contradict each other", "leave `on_error` out");
    }
}

/// Rejects `on_error = "continue"` on steps that the run cannot proceed without.
fn validate_on_error(report: &mut Report<'_>, at: &Path, table: &StepTable, work: &Work) {
    if table.on_error != Some(OnError::Continue) {
        return;
    }
    let reason = match (work, work.action().map(|spec| spec.effect)) {
        (Work::Approval { .. }, _) => "without a response, the run would continue as if it had been approved",
        (_, Some(EffectKind::Promote | EffectKind::Route)) => {
            "it has no effect here: a failed promotion or traffic change always stops the run"
        }
        _ => return,
    };
    report.error("goes_on_without", &at.key("on_error"), reason, "leave it out");
}

/// Warns about a value that is interpolated into a statement where it could be bound. An interpolated value is quoted
/// to suit its position; a bound one needs no quoting.
fn validate_interpolation(report: &mut Report<'_>, at: &Path, action: &StepAction, references: &[ExtractedReference]) {
    for item in references {
        let (Some(syntax), Reference::Join(parts)) = (action.syntax_at(&item.pointer), &item.reference) else {
            continue;
        };
        let mut prefix = String::new();
        for part in parts {
            if Reference::from_value(part).is_some() && syntax.can_bind(&prefix) {
                let fix = "write $1 there, without quotes, and add `parameters = [{ param = \"NAME\" }]`";
                // Report at the action, because diagnostics on the placeholder value itself are suppressed.
                let at = action.kind().as_str().split('.').fold(at.clone(), |path, key| path.key(key));
                report.warn("value_in_statement", &at, "a value is written into the statement as text", fix);
                break;
            }
            prefix.push_str(&if part.is_object() { "x".to_owned() } else { format_value(part) });
        }
    }
}

/// Converts the definition of a plan parameter.
pub(super) fn build_parameter(name: &str, table: &ParameterTable) -> Parameter {
    Parameter {
        name: name.to_owned(),
        kind: table.kind,
        one_of: table.one_of.clone(),
        description: table.description.clone(),
        value: table.default.clone(),
    }
}
