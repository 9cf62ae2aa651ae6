//! Passes the dump format that `postgres.restore` requires to the step that fetches the dump.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::aws::s3::Holds;
use model::{Plan, Reference, StepName, Work};

/// JSON pointers to these actions' parameters within a step's parameters.
const RESTORE_POINTER: &str = "/postgres/restore";
const FETCH_POINTER: &str = "/s3/fetch";

/// Makes each step that fetches a dump validate its format. By the time of the restore, the writers have already been
/// stopped.
pub fn require_dump_formats(plan: &mut Plan) {
    let restores = plan.steps.iter().filter_map(|step| step.work.action()?.params.pointer(RESTORE_POINTER));
    let dumps = restores.filter_map(|restore| match Reference::from_value(restore.get("dump")?)? {
        Reference::Output { steps, .. } => Some((steps, required_format(restore))),
        _ => None,
    });
    let mut formats: BTreeMap<StepName, Holds> = BTreeMap::new();
    for (steps, format) in dumps {
        for step in steps {
            let required = formats.entry(step).or_insert(format);
            *required = format.max(*required);
        }
    }
    for step in &mut plan.steps {
        if let Some(format) = formats.get(&step.name)
            && let Work::Action(spec) = &mut step.work
            && let Some(params) = spec.params.pointer_mut(FETCH_POINTER).and_then(Value::as_object_mut)
            && params.get("holds").is_none_or(Value::is_null)
        {
            params.insert("holds".into(), json!(format));
        }
    }
}

/// Returns the dump format that a restore with these parameters requires.
fn required_format(restore: &Value) -> Holds {
    let is_set = |name| !matches!(restore.get(name), None | Some(Value::Null | Value::Bool(false)));
    let is_partial = restore.get("tables").and_then(Value::as_array).is_some_and(|tables| !tables.is_empty());
    if is_partial || is_set("clean") || is_set("no_owner") { Holds::PostgresCustomDump } else { Holds::PostgresDump }
}
