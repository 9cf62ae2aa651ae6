//! What `postgres.restore` asks of the step that fetches its dump.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::services::s3::Holds;
use kernel::model::{Plan, Reference, StepName, Work};

/// Where the parameters of these actions are in those of their steps.
const RESTORE: &str = "/postgres/restore";
const FETCH: &str = "/s3/fetch";

/// Whoever fetches what is restored later looks at its format first: by the time of the restore, the writers are
/// stopped.
pub fn what_is_restored_is_a_dump(plan: &mut Plan) {
    let restores = plan.steps.iter().filter_map(|step| step.work.action()?.params.pointer(RESTORE));
    let dumps = restores.filter_map(|restore| match Reference::of(restore.get("dump")?)? {
        Reference::Output { steps, .. } => Some((steps, needed(restore))),
        _ => None,
    });
    let mut fetched: BTreeMap<StepName, Holds> = BTreeMap::new();
    for (steps, holds) in dumps {
        for step in steps {
            let needed = fetched.entry(step).or_insert(holds);
            *needed = holds.max(*needed);
        }
    }
    for step in &mut plan.steps {
        if let Some(holds) = fetched.get(&step.name)
            && let Work::Action(spec) = &mut step.work
            && let Some(params) = spec.params.pointer_mut(FETCH).and_then(Value::as_object_mut)
            && params.get("holds").is_none_or(Value::is_null)
        {
            params.insert("holds".into(), json!(holds));
        }
    }
}

/// What a restore with these parameters can restore.
fn needed(restore: &Value) -> Holds {
    let is_set = |name| !matches!(restore.get(name), None | Some(Value::Null | Value::Bool(false)));
    let takes_parts = restore.get("tables").and_then(Value::as_array).is_some_and(|tables| !tables.is_empty());
    if takes_parts || is_set("clean") || is_set("no_owner") { Holds::PostgresCustomDump } else { Holds::PostgresDump }
}
