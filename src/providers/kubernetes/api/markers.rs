//! Annotations that record the epoch and run that last wrote an object.

use std::collections::BTreeMap;

use kube::api::{DynamicObject, ObjectMeta};
use serde_json::{Map, Value};

use super::object::ObjectRef;
use crate::sdk::clients::Failure;
use crate::sdk::hex::sha256_prefix;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

/// The annotation that holds the epoch that last wrote.
pub const EPOCH: &str = "failoverd/epoch";

/// The annotation that holds the run that last wrote.
pub const RUN: &str = "failoverd/run";

/// The annotation that holds the replicas that failoverd last set. For a CronJob it is 1, or 0 for a suspension.
pub(crate) const SIZE: &str = "failoverd/size";

/// Returns the epoch that last wrote an object, or 0 if none did.
///
/// # Errors
/// Fails if the annotation is not a number.
pub fn epoch(metadata: &ObjectMeta) -> Result<u64, Failure> {
    match metadata.annotations.as_ref().and_then(|annotations| annotations.get(EPOCH)) {
        None => Ok(0),
        Some(text) => {
            text.parse().map_err(|_| Failure::refused(format!("the annotation {EPOCH} holds no number; remove it")))
        }
    }
}

/// Fails if the object was written under a higher epoch than this run's.
pub(crate) fn check_epoch(context: &ActionContext, object: &DynamicObject) -> ActionResult<()> {
    context.check_epoch(&ObjectRef::from_object(object).to_string(), epoch(&object.metadata)?)
}

/// Fails if an object with this step's name was created by another run, or written under a higher epoch.
pub(crate) fn check_owner(context: &ActionContext, kind: &str, object: &DynamicObject) -> ActionResult<()> {
    check_epoch(context, object)?;
    if context.run.is_some() && !is_of_run(context, object) {
        let object_ref = ObjectRef::from_object(object);
        return Err(Failure::refused(format!("{kind} {object_ref} exists, and does not belong to this run")).into());
    }
    Ok(())
}

/// True if this run wrote the object last.
pub(crate) fn is_of_run(context: &ActionContext, object: &DynamicObject) -> bool {
    annotation(&object.metadata, RUN) == context.run.as_ref().map(|run| run.as_str())
}

/// Returns the epoch and run annotations for an object that is being written.
pub fn annotations(context: &ActionContext) -> BTreeMap<String, String> {
    let mut markers = BTreeMap::from([(EPOCH.to_owned(), context.epoch.to_string())]);
    if let Some(run) = &context.run {
        markers.insert(RUN.to_owned(), run.to_string());
    }
    markers
}

/// Builds the metadata of a patch: the epoch and run markers, any extra annotations, and the resource version, so that
/// a concurrent write causes a conflict.
///
/// # Errors
/// Fails if the object has no resource version.
pub fn patch_metadata(
    context: &ActionContext,
    object: &DynamicObject,
    extra: &[(&str, &str)],
) -> Result<Value, Failure> {
    let version = object.metadata.resource_version.as_ref();
    let version = version.ok_or_else(|| Failure::unknown("kubernetes: an object without a resourceVersion"))?;
    let mut markers: Map<String, Value> =
        annotations(context).into_iter().map(|(key, value)| (key, Value::String(value))).collect();
    markers.extend(extra.iter().map(|(key, value)| ((*key).to_owned(), Value::from(*value))));
    Ok(serde_json::json!({ "resourceVersion": version, "annotations": markers }))
}

/// Returns a token that identifies this step of this run. It is stable across attempts and crashes.
pub fn token(context: &ActionContext) -> String {
    let run = context.run.as_ref().map_or("dry-run", |run| run.as_str());
    format!("{run}/{}", context.step)
}

/// Returns a ten-character hash of [`token`], for use in names.
pub fn short_token(context: &ActionContext) -> String {
    sha256_prefix(token(context), 5)
}

/// Returns the value of an annotation.
pub fn annotation<'o>(metadata: &'o ObjectMeta, key: &str) -> Option<&'o str> {
    metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Counts the writes of a step that changes several objects, to report partial progress. The next observation finds the
/// remaining objects.
pub(crate) struct Progress {
    verb: &'static str,
    total: usize,
    completed: usize,
}

impl Progress {
    /// Starts counting. `verb` is the past participle for messages, such as `restarted`.
    pub(crate) fn new(verb: &'static str, total: usize) -> Self {
        Self { verb, total, completed: 0 }
    }

    /// Counts a successful write, or adds the progress to its error.
    pub(crate) fn record<T>(&mut self, result: ActionResult<T>) -> ActionResult<T> {
        let value = result.map_err(|error| self.annotate(error))?;
        self.completed += 1;
        Ok(value)
    }

    /// Adds the number of completed writes, which remain in effect, to the error that ends the step.
    pub(crate) fn annotate(&self, error: impl Into<ActionError>) -> ActionError {
        let Self { verb, total, completed } = *self;
        error.into().map_failure(|failure| match completed {
            0 => failure,
            _ => Failure { reason: format!("{completed} of {total} were {verb}, then: {}", failure.reason), ..failure },
        })
    }
}
