//! Fills operator-supplied parameters into a plan. Invalid values are reported before the run starts, not by a step in
//! the middle of it.

use std::collections::BTreeSet;

pub use crate::model::execution::action_facts::{ActionFacts, touches_from_target};
use crate::model::execution::reference::{Reference, format_value};
use crate::model::indexes::StepIndex;
use crate::model::{Arguments, EffectKind, InvalidValue, Parameter, Plan, Step, StepGuard, Touch};
use crate::wording::steps::RejectedArguments;

/// Returns the resources that a plan changes, each with its step's index. Notifications are excluded, because they
/// cannot conflict.
pub(crate) fn touched_by(plan: &Plan, facts: &ActionFacts) -> Vec<(StepIndex, Touch)> {
    let steps = StepIndex::enumerate(&plan.steps);
    let actions = steps.filter_map(|(index, step)| Some((index, step.work.action()?)));
    let actions = actions.filter(|(_, spec)| spec.effect != EffectKind::Notify);
    actions
        .flat_map(|(index, spec)| facts.touches(spec, &plan.parameters).into_iter().map(move |touch| (index, touch)))
        .collect()
}

/// Returns the plan with the parameters that an operator supplied.
///
/// # Errors
/// Fails if a parameter is unknown, missing or of the wrong type, or if its value is invalid for a step. In the last
/// case, the message names both.
pub fn bind_parameters(plan: &Plan, input: &Arguments, facts: &ActionFacts) -> Result<Plan, String> {
    let filled = plan.parse_arguments(input).and_then(|values| plan.bind(&values))?;
    let errors: Vec<String> = plan
        .steps
        .iter()
        .zip(&filled.steps)
        .flat_map(|(template, step)| validate_step(template, step, &filled.parameters, facts))
        .collect();
    if errors.is_empty() { Ok(filled) } else { Err(errors.join("; ")) }
}

/// Validates a step whose parameters have now been filled in. A step that also needs an earlier step's output is
/// validated when that is available. Literal values were validated by `check`.
fn validate_step(template: &Step, step: &Step, parameters: &[Parameter], facts: &ActionFacts) -> Vec<String> {
    let (Some(unfilled), Some(spec)) = (template.work.action(), step.work.action()) else { return Vec::new() };
    let references = Reference::find_all(&unfilled.params);
    if references.is_empty() || !Reference::find_all(&spec.params).is_empty() || is_skipped(step) {
        return Vec::new();
    }
    let describe = |error: InvalidValue| {
        let overlaps = |pointer: &str| is_within(pointer, &error.pointer) || is_within(&error.pointer, pointer);
        let mut names = BTreeSet::new();
        references
            .iter()
            .filter(|(at, _)| overlaps(at))
            .for_each(|(_, reference)| reference.collect_parameter_names(&mut names));
        if names.is_empty() {
            references.iter().for_each(|(_, reference)| reference.collect_parameter_names(&mut names));
        }
        let with_value = |name: String| {
            let parameter = parameters.iter().find(|parameter| parameter.name == name);
            let value = parameter.and_then(|parameter| parameter.value.as_ref()).map(format_value).unwrap_or_default();
            (name, value)
        };
        let arguments = names.into_iter().map(with_value).collect();
        RejectedArguments { step: &step.name, arguments, error: error.why }.to_string()
    };
    facts.validate(spec).into_iter().map(describe).collect()
}

/// True if the step is already known to be skipped.
fn is_skipped(step: &Step) -> bool {
    step.terms.when.iter().any(|guard| match guard {
        StepGuard::Parameter { value, is, .. } => Reference::from_value(value).is_none() && !is.contains(value),
        StepGuard::Step { .. } | StepGuard::Holds(_) => false,
    })
}

/// True if `pointer` equals `ancestor` or is nested in it.
fn is_within(pointer: &str, ancestor: &str) -> bool {
    pointer.strip_prefix(ancestor).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('/'))
}
