//! The fake server's storage: objects under one increasing revision, and a log of deployment changes for watches.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tokio::sync::watch;

use super::status::StatusError;

/// A namespace and a name.
pub(super) type Key = (String, String);

const GROUP: &str = "apps";
const RESOURCE: &str = "deployments";

/// One change to a deployment.
#[derive(Clone)]
pub(super) struct Event {
    pub revision: u64,
    pub kind: &'static str,
    pub object: Value,
}

pub(super) struct WriteResult {
    pub object: Value,
    /// The new generation, if it changed and needs reconciling.
    pub new_generation: Option<i64>,
}

pub(super) struct Store {
    revision: u64,
    namespaces: BTreeMap<String, Value>,
    deployments: BTreeMap<Key, Value>,
    events: Vec<Event>,
    revision_tx: watch::Sender<u64>,
}

impl Store {
    pub(super) fn new() -> Self {
        let mut store = Self {
            revision: 1,
            namespaces: BTreeMap::new(),
            deployments: BTreeMap::new(),
            events: Vec::new(),
            revision_tx: watch::Sender::new(1),
        };
        for name in ["default", "kube-system"] {
            store.namespaces.insert(name.to_owned(), namespace_object(name, 1));
        }
        store
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn namespaces(&self) -> Vec<Value> {
        self.namespaces.values().cloned().collect()
    }

    pub(super) fn namespace(&self, name: &str) -> Result<Value, StatusError> {
        self.namespaces.get(name).cloned().ok_or_else(|| StatusError::not_found("", "namespaces", name))
    }

    pub(super) fn create_namespace(&mut self, requested: &Value) -> Result<Value, StatusError> {
        let name = requested["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        if self.namespaces.contains_key(&name) {
            return Err(StatusError::already_exists("", "namespaces", &name));
        }
        self.revision += 1;
        let object = namespace_object(&name, self.revision);
        self.namespaces.insert(name, object.clone());
        Ok(object)
    }

    /// Returns the deployments of one namespace, or of all namespaces.
    pub(super) fn deployments(&self, namespace: Option<&str>) -> Vec<Value> {
        let in_namespace = |key: &&Key| namespace.is_none_or(|requested| requested == key.0);
        self.deployments.iter().filter(|(key, _)| in_namespace(key)).map(|(_, object)| object.clone()).collect()
    }

    pub(super) fn deployment(&self, key: &Key) -> Result<&Value, StatusError> {
        self.deployments.get(key).ok_or_else(|| StatusError::not_found(GROUP, RESOURCE, &key.1))
    }

    pub(super) fn create(
        &mut self,
        namespace: &str,
        mut object: Value,
        dry_run: bool,
    ) -> Result<WriteResult, StatusError> {
        self.namespace(namespace)?;
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let key = (namespace.to_owned(), name);
        if self.deployments.contains_key(&key) {
            return Err(StatusError::already_exists(GROUP, RESOURCE, &key.1));
        }
        if object["spec"]["replicas"].is_null() {
            object["spec"]["replicas"] = json!(1);
        }
        validate(&object, &key.1)?;
        object["apiVersion"] = json!("apps/v1");
        object["kind"] = json!("Deployment");
        object["status"] = json!({});
        let metadata = &mut object["metadata"];
        metadata["namespace"] = json!(namespace);
        metadata["uid"] = json!(uid(self.revision + 1));
        metadata["creationTimestamp"] = json!(now());
        metadata["generation"] = json!(1);
        if !dry_run {
            object = self.put(&key, object, "ADDED");
        }
        Ok(WriteResult { object, new_generation: (!dry_run).then_some(1) })
    }

    /// Replaces a deployment with the result of `change`. A resourceVersion in the result is a precondition.
    /// Server-owned fields are preserved, and a no-op change is not written.
    pub(super) fn write(
        &mut self,
        key: &Key,
        dry_run: bool,
        change: impl FnOnce(&Value) -> Result<Value, StatusError>,
    ) -> Result<WriteResult, StatusError> {
        let old = self.deployment(key)?.clone();
        let mut new = change(&old)?;
        check_resource_version(&new, &old, &key.1)?;
        for field in ["name", "namespace", "uid", "creationTimestamp", "generation", "resourceVersion"] {
            new["metadata"][field] = old["metadata"][field].clone();
        }
        new["apiVersion"] = old["apiVersion"].clone();
        new["kind"] = old["kind"].clone();
        new["status"] = old["status"].clone();
        if new["spec"]["replicas"].is_null() {
            new["spec"]["replicas"] = json!(1);
        }
        drop_empty_maps(&mut new["metadata"]);
        validate(&new, &key.1)?;
        if new == old {
            return Ok(WriteResult { object: old, new_generation: None });
        }
        let mut new_generation = None;
        // For deployments, a changed annotation also increments the generation. A changed label does not.
        if new["spec"] != old["spec"] || new["metadata"]["annotations"] != old["metadata"]["annotations"] {
            let generation = generation(&old) + 1;
            new["metadata"]["generation"] = json!(generation);
            new_generation = Some(generation);
        }
        if dry_run {
            return Ok(WriteResult { object: new, new_generation: None });
        }
        let object = self.put(key, new, "MODIFIED");
        Ok(WriteResult { object, new_generation })
    }

    pub(super) fn delete(&mut self, key: &Key, dry_run: bool) -> Result<Value, StatusError> {
        let object = self.deployment(key)?.clone();
        if !dry_run {
            self.deployments.remove(key);
            self.publish(object.clone(), "DELETED");
        }
        Ok(object)
    }

    /// Marks the latest generation as observed by the controller: surplus replicas are removed, and new ones are not
    /// ready yet.
    pub(super) fn observe(&mut self, key: &Key) {
        let Some(object) = self.deployments.get(key) else {
            return;
        };
        let ready = object["status"]["readyReplicas"].as_i64().unwrap_or(0);
        self.set_ready(key, ready.min(desired_replicas(object)));
    }

    /// Marks all replicas of this generation ready, unless a newer generation exists.
    pub(super) fn make_ready(&mut self, key: &Key, expected_generation: i64) {
        let Some(object) = self.deployments.get(key) else {
            return;
        };
        if generation(object) == expected_generation {
            self.set_ready(key, desired_replicas(object));
        }
    }

    fn set_ready(&mut self, key: &Key, ready: i64) {
        let Some(object) = self.deployments.get(key) else {
            return;
        };
        let mut new = object.clone();
        new["status"] = build_status(object, ready);
        // The real controller writes this annotation through the status subresource, so the generation does not change.
        new["metadata"]["annotations"]["deployment.kubernetes.io/revision"] = json!("1");
        if new != *object {
            self.put(key, new, "MODIFIED");
        }
    }

    fn put(&mut self, key: &Key, object: Value, kind: &'static str) -> Value {
        let object = self.publish(object, kind);
        self.deployments.insert(key.clone(), object.clone());
        object
    }

    fn publish(&mut self, mut object: Value, kind: &'static str) -> Value {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        self.events.push(Event { revision: self.revision, kind, object: object.clone() });
        self.revision_tx.send_replace(self.revision);
        object
    }

    /// Returns the events after `revision`. The log is never compacted, so no revision is too old to watch.
    pub(super) fn events_after(&self, revision: u64) -> Vec<Event> {
        let start = self.events.partition_point(|event| event.revision <= revision);
        self.events[start..].to_vec()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<u64> {
        self.revision_tx.subscribe()
    }
}

fn generation(object: &Value) -> i64 {
    object["metadata"]["generation"].as_i64().unwrap_or(0)
}

pub(super) fn desired_replicas(object: &Value) -> i64 {
    object["spec"]["replicas"].as_i64().unwrap_or(1)
}

fn build_status(object: &Value, ready: i64) -> Value {
    let desired = desired_replicas(object);
    let min_available = desired - desired / 4;
    let (available, complete) = (condition_status(ready >= min_available), ready == desired);
    let mut status = Map::new();
    let counts = [
        ("observedGeneration", generation(object)),
        ("replicas", desired),
        ("updatedReplicas", desired),
        ("readyReplicas", ready),
        ("availableReplicas", ready),
        ("unavailableReplicas", desired - ready),
    ];
    // The real server omits zeros.
    status
        .extend(counts.iter().filter(|(_, count)| *count != 0).map(|(name, count)| ((*name).to_owned(), json!(count))));
    let progress = if complete { "NewReplicaSetAvailable" } else { "ReplicaSetUpdated" };
    let reason = if ready >= min_available { "MinimumReplicasAvailable" } else { "MinimumReplicasUnavailable" };
    status.insert(
        "conditions".to_owned(),
        json!([
            { "type": "Available", "status": available, "reason": reason },
            { "type": "Progressing", "status": "True", "reason": progress },
        ]),
    );
    Value::Object(status)
}

fn condition_status(value: bool) -> &'static str {
    if value { "True" } else { "False" }
}

/// Fails with a conflict if the write names a resourceVersion other than the current one.
pub(super) fn check_resource_version(requested: &Value, current: &Value, name: &str) -> Result<(), StatusError> {
    match requested["metadata"]["resourceVersion"].as_str() {
        None | Some("") => Ok(()),
        Some(version) if current["metadata"]["resourceVersion"] == version => Ok(()),
        Some(_) => Err(StatusError::conflict(GROUP, RESOURCE, name)),
    }
}

fn validate(object: &Value, name: &str) -> Result<(), StatusError> {
    let invalid = |field, problem| Err(StatusError::invalid("Deployment", GROUP, name, field, problem));
    if name.is_empty() {
        return invalid("metadata.name", "Required value: name or generateName is required");
    }
    let replicas = desired_replicas(object);
    if replicas < 0 {
        let problem = format!("Invalid value: {replicas}: must be greater than or equal to 0");
        return invalid("spec.replicas", &problem);
    }
    let labels = &object["spec"]["template"]["metadata"]["labels"];
    let Some(selector) = object["spec"]["selector"]["matchLabels"].as_object() else {
        return invalid("spec.selector", "Required value");
    };
    if selector.iter().any(|(label, value)| labels[label] != *value) {
        return invalid("spec.template.metadata.labels", "Invalid value: `selector` does not match template `labels`");
    }
    Ok(())
}

fn drop_empty_maps(metadata: &mut Value) {
    if let Some(fields) = metadata.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && value.as_object().is_none_or(|map| !map.is_empty()));
    }
}

fn namespace_object(name: &str, revision: u64) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": {
            "name": name, "uid": uid(revision), "resourceVersion": revision.to_string(), "creationTimestamp": now(),
        },
        "spec": { "finalizers": ["kubernetes"] },
        "status": { "phase": "Active" },
    })
}

fn uid(revision: u64) -> String {
    format!("00000000-0000-4000-8000-{revision:012x}")
}

fn now() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
