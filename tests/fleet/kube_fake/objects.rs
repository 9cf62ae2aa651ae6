//! List requests, and the kinds with limited support: namespaces (read and create) and pods (read-only).

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::Shared;
use super::api::ApiCall;
use super::status::StatusError;
use super::store::desired_replicas;

/// The selectors of a list or watch request.
pub(super) struct Filter {
    namespace: Option<String>,
    labels: Vec<(String, String)>,
    name: Option<String>,
}

impl Filter {
    pub(super) fn from_call(call: &ApiCall) -> Result<Self, StatusError> {
        let selector = |field: &str| call.query.get(field).map(String::as_str).filter(|text| !text.is_empty());
        let mut labels = Vec::new();
        for part in selector("labelSelector").into_iter().flat_map(|text| text.split(',')) {
            let (label, value) = part.split_once('=').ok_or_else(|| unknown_selector(part))?;
            let value = value.strip_prefix('=').unwrap_or(value);
            if label.ends_with('!') || label.contains(' ') {
                return Err(unknown_selector(part));
            }
            labels.push((label.to_owned(), value.to_owned()));
        }
        let name = match selector("fieldSelector") {
            None => None,
            Some(text) => Some(text.strip_prefix("metadata.name=").ok_or_else(|| unknown_selector(text))?.to_owned()),
        };
        Ok(Self { namespace: call.namespace.clone(), labels, name })
    }

    pub(super) fn matches(&self, object: &Value) -> bool {
        let metadata = &object["metadata"];
        self.namespace.as_deref().is_none_or(|namespace| metadata["namespace"] == namespace)
            && self.name.as_deref().is_none_or(|name| metadata["name"] == name)
            && self.labels.iter().all(|(label, value)| metadata["labels"][label] == value.as_str())
    }
}

fn unknown_selector(text: &str) -> StatusError {
    StatusError::bad_request(format!(
        "the stand-in understands label=value and metadata.name=value, not the selector {text:?}"
    ))
}

/// Handles requests for namespaces and pods.
pub(super) fn serve(shared: &Arc<Shared>, call: &ApiCall) -> Result<Response, StatusError> {
    let mut state = shared.lock();
    match (call.resource, call.verb) {
        ("namespaces", "create") => {
            let body: Value =
                serde_json::from_slice(&call.body).map_err(|reason| StatusError::bad_request(reason.to_string()))?;
            let created = state.store.create_namespace(&body)?;
            Ok((StatusCode::CREATED, axum::Json(created)).into_response())
        }
        ("namespaces", "get") => {
            let objects = state.store.namespace(call.name.as_deref().unwrap_or_default())?;
            Ok(axum::Json(objects).into_response())
        }
        ("namespaces", "list") => {
            let objects = state.store.namespaces();
            Ok(list_response("v1", "NamespaceList", state.store.revision(), objects, &Filter::from_call(call)?))
        }
        ("pods", "list") => {
            let objects = state.store.deployments(call.namespace.as_deref());
            let objects = objects.iter().flat_map(pods_of).collect();
            Ok(list_response("v1", "PodList", state.store.revision(), objects, &Filter::from_call(call)?))
        }
        _ => Err(StatusError::new(405, "MethodNotAllowed", "the stand-in's namespaces and pods can only be looked at")),
    }
}

pub(super) fn list_deployments(shared: &Arc<Shared>, call: &ApiCall) -> Result<Response, StatusError> {
    let state = shared.lock();
    let objects = state.store.deployments(call.namespace.as_deref());
    Ok(list_response("apps/v1", "DeploymentList", state.store.revision(), objects, &Filter::from_call(call)?))
}

fn list_response(api_version: &str, kind: &str, revision: u64, mut items: Vec<Value>, filter: &Filter) -> Response {
    items.retain(|item| filter.matches(item));
    axum::Json(json!({
        "kind": kind, "apiVersion": api_version,
        "metadata": { "resourceVersion": revision.to_string() },
        "items": items,
    }))
    .into_response()
}

/// Synthesizes the pods that a deployment's status reports.
fn pods_of(deployment: &Value) -> Vec<Value> {
    let status = &deployment["status"];
    let ready = status["readyReplicas"].as_i64().unwrap_or(0);
    let count = status["replicas"].as_i64().unwrap_or(0).min(desired_replicas(deployment));
    let name = deployment["metadata"]["name"].as_str().unwrap_or_default();
    (0..count)
        .map(|index| {
            let is_ready = index < ready;
            json!({
                "apiVersion": "v1", "kind": "Pod",
                "metadata": {
                    "name": format!("{name}-5d4f8c7b9-{index:05}"),
                    "namespace": deployment["metadata"]["namespace"],
                    "labels": deployment["spec"]["template"]["metadata"]["labels"],
                    "creationTimestamp": deployment["metadata"]["creationTimestamp"],
                },
                "spec": deployment["spec"]["template"]["spec"],
                "status": {
                    "phase": if is_ready { "Running" } else { "Pending" },
                    "conditions": [{ "type": "Ready", "status": if is_ready { "True" } else { "False" } }],
                },
            })
        })
        .collect()
}
