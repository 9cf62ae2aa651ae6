//! Annotations that record the epoch and run that last wrote an object.

use std::collections::BTreeMap;

use kube::api::{DynamicObject, ObjectMeta};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::cluster::{ObjectRef, WriteResult};
use crate::sdk::action::phases::{FencedReadError, fenced_message};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, Denied};
use kernel::model::Applied;

/// The annotation that holds the epoch that last wrote.
pub const EPOCH: &str = "failoverd/epoch";

/// The annotation that holds the run that last wrote.
pub const RUN: &str = "failoverd/run";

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
pub(crate) fn check_epoch(context: &ActionContext, object: &DynamicObject) -> Result<(), FencedReadError> {
    let object_epoch = epoch(&object.metadata)?;
    // A dry run has no epoch of its own yet.
    if context.run.is_some() && object_epoch > context.epoch.0 {
        return Err(FencedReadError::Overtaken(fenced_message(
            &ObjectRef::from_object(object).to_string(),
            object_epoch,
            context.epoch.0,
        )));
    }
    Ok(())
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
    let hash = Sha256::digest(token(context).as_bytes());
    hash.iter().take(5).map(|byte| format!("{byte:02x}")).collect()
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
    pub fn new(verb: &'static str, total: usize) -> Self {
        Self { verb, total, completed: 0 }
    }

    /// Records the outcome of one write.
    ///
    /// # Errors
    /// Returns the step's outcome if it must stop. Completed writes remain and are found by the next observation. The
    /// outcome has the kind of the write that failed.
    pub fn record<T>(&mut self, result: WriteResult<T>) -> Result<T, Result<Applied, Denied>> {
        match result {
            Ok(Ok(value)) => {
                self.completed += 1;
                Ok(value)
            }
            Ok(Err(failure)) => Err(Ok(self.failed(failure))),
            // Any earlier writes are found by the next observation.
            Err(denied) => Err(Err(denied)),
        }
    }

    /// Returns the outcome for a failure that occurred before the next write was sent.
    pub fn not_sent(&self, failure: Failure) -> Applied {
        self.failed(Failure { kind: failure.kind.before_sending(), ..failure })
    }

    /// Returns the outcome for a failed write.
    fn failed(&self, failure: Failure) -> Applied {
        if self.completed == 0 {
            return failure.into_applied();
        }
        let reason = format!("{} of {} were {}, then: {}", self.completed, self.total, self.verb, failure.reason);
        Failure { reason, ..failure }.into_applied()
    }
}
