//! The rules for scenarios that restore a backup. Their data loss is the age of the backup, which only the `max_age` of
//! the step that selects it can limit.

use serde_json::Value;

use super::review::{Review, actions, family, is_promotion, parameter, parse_duration, scenario_path};
use crate::config::raw::Risk;
use kernel::model::{ActionSpec, HumanDuration, Plan, Reference, ScenarioSettings, Step, StepGuard};

/// A backup that a plan restores when it runs with its default parameters.
struct Backup<'a> {
    /// The step that selects it.
    step: &'a Step,
    max_age: Option<HumanDuration>,
    kind: BackupKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BackupKind {
    /// A dump or a snapshot of a database.
    Periodic,
    /// The latest restorable time of a database.
    Continuous,
    /// Kubernetes objects and volumes, to which the RPO of a severity need not apply.
    Cluster,
}

/// True if the plan restores a backup and promotes no replica.
pub(in crate::config::validate) fn only_restores(plan: &Plan) -> bool {
    !backups(plan).is_empty() && !actions(plan).any(|(_, spec)| is_promotion(spec))
}

/// Compares the age that each backup may have with the RPO.
pub(super) fn check_age(review: &mut Review<'_, '_>, scenario: &ScenarioSettings) {
    let (file, plan) = (review.file, review.plan);
    let own_rpo = file.scenarios.get(scenario.name.as_str()).and_then(|table| table.rpo);
    let severity_rpo = file.severities.get(&scenario.severity.0).and_then(|severity| severity.rpo);
    let at = scenario_path(scenario);
    for Backup { step, max_age, kind } in backups(plan) {
        // Beside a replicated database, Velero restores the manifests, and the RPO is not about those.
        if kind == BackupKind::Cluster && !scenario.replication.is_empty() {
            continue;
        }
        let rpo = if kind == BackupKind::Cluster { own_rpo } else { own_rpo.or(severity_rpo) };
        let age = max_age.map_or_else(|| "of any age".to_owned(), |age| format!("that may be {age} old"));
        let restores = format!("`{}` restores a backup {age} (step `{}`)", plan.name, step.name);
        match (rpo, max_age) {
            (Some(rpo), _) if max_age.is_none_or(|age| age > rpo) => review.warn(
                Risk::RpoOutOfReach,
                &at,
                format!("the RPO is {rpo}, and {restores}"),
                &format!(
                    "restore from a source that is fresh enough, with `max_age = \"{}\"` in that step; or write the \
                     `rpo` that the backup can meet",
                    rpo.literal()
                ),
            ),
            (None, None) => review.warn(
                Risk::LossNotBounded,
                &at,
                restores,
                "add `rpo` to the scenario, and a `max_age` that is no longer to the step that selects the backup",
            ),
            (None, Some(_)) if kind == BackupKind::Periodic => review.warn(
                Risk::LossNotBounded,
                &at,
                format!("there is no `rpo`, and {restores}"),
                "write the loss that you accept as `rpo`, or restore from a fresher source",
            ),
            _ => {}
        }
    }
}

fn backups(plan: &Plan) -> Vec<Backup<'_>> {
    let is_restore = |spec: &ActionSpec| spec.kind.as_str().contains(".restore");
    let restores = actions(plan).filter(|(step, spec)| is_restore(spec) && runs_by_default(plan, step));
    let backups = restores.filter_map(|(step, spec)| {
        let (step, spec) = fetch_of(plan, spec).unwrap_or((step, spec));
        let kind = match default_value(plan, parameter(spec, "restore_time")) {
            _ if family(spec) == "velero" => BackupKind::Cluster,
            Value::Null => BackupKind::Periodic,
            time if time == "latest" => BackupKind::Continuous,
            // The loss of a chosen time is intended.
            _ => return None,
        };
        Some(Backup { step, max_age: parse_duration(default_value(plan, parameter(spec, "max_age"))), kind })
    });
    backups.collect()
}

/// Returns the step that downloads the `dump` of a restore, if it has one.
fn fetch_of<'a>(plan: &'a Plan, restore: &ActionSpec) -> Option<(&'a Step, &'a ActionSpec)> {
    let dump = default_value(plan, parameter(restore, "dump"));
    let reference = Reference::from_value(dump);
    actions(plan).filter(|(step, spec)| spec.kind.as_str() == "s3.fetch" && runs_by_default(plan, step)).find(
        |(step, spec)| match &reference {
            Some(Reference::Output { steps, .. }) => steps.contains(&step.name),
            _ => default_value(plan, parameter(spec, "to")) == dump,
        },
    )
}

/// Resolves a reference to a parameter of the plan, because a scenario runs the plan with its defaults.
fn default_value<'a>(plan: &'a Plan, value: &'a Value) -> &'a Value {
    let Some(Reference::Parameter(name)) = Reference::from_value(value) else { return value };
    let declared = plan.parameters.iter().find(|parameter| parameter.name == name);
    declared.and_then(|parameter| parameter.value.as_ref()).unwrap_or(value)
}

/// False if the default parameters skip the step, or if it is not part of the recovery.
fn runs_by_default(plan: &Plan, step: &Step) -> bool {
    let passes = |guard: &StepGuard| match guard {
        StepGuard::Parameter { value, is, .. } => is.contains(default_value(plan, value)),
        StepGuard::Step { .. } | StepGuard::Holds(_) => true,
    };
    !step.terms.post_recovery && step.terms.when.iter().all(passes)
}
