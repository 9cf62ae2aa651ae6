//! The name of a run's step in a notice.

use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::report::part_names::title_of;
use crate::wording::StepTitle;

pub(crate) fn step_title(run: &RunLedger, index: StepIndex) -> StepTitle {
    let step = &run.plan.steps[index];
    let target = step.work.action().map_or("", |spec| spec.target.as_str());
    let title = title_of(&run.scenario, &run.plan.name, step.name.as_str(), target);
    if title == step.name.as_str() { StepTitle::Id(step.name.clone()) } else { StepTitle::Words(title) }
}
