//! HTTP handling: routes, authenticates and authorizes a request, then builds the response.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::super::kube::{ADMIN, READER, READER_RULES};
use super::faults::{self, Fault};
use super::patch::{ListStrategy, merge};
use super::status::{StatusError, qualified_name};
use super::store::{Key, WriteResult, check_resource_version, desired_replicas};
use super::{RecordedApiRequest, Shared, objects, watches};

const MAX_BODY_BYTES: usize = 3 << 20;
const ANONYMOUS: &str = "system:anonymous";

/// A parsed request, in Kubernetes API terms.
#[derive(Debug, Default)]
pub(super) struct ApiCall {
    pub verb: &'static str,
    pub group: &'static str,
    /// Includes the subresource: `deployments/scale`.
    pub resource: &'static str,
    pub namespace: Option<String>,
    pub name: Option<String>,
    pub query: HashMap<String, String>,
    content_type: String,
    pub body: Bytes,
}

type ApiResult = Result<Response, StatusError>;

/// Handles every request.
pub(super) async fn serve(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_BODY_BYTES).await else {
        return StatusError::bad_request("the body could not be read").into_response();
    };
    let path = parts.uri.path().to_owned();
    let query = parts.uri.query().unwrap_or_default();
    let query: HashMap<String, String> = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let mut call = route(&path).unwrap_or_default();
    call.verb = api_verb(&parts.method, &call, &query);
    call.query = query;
    call.content_type = content_type(&parts.headers);
    call.body = body;
    let fault = {
        let mut state = shared.lock();
        let body = serde_json::from_slice(&call.body).unwrap_or(Value::Null);
        state.requests.push(RecordedApiRequest { verb: call.verb, path: path.clone(), body });
        faults::take_matching(&mut state.faults, call.verb, &path)
    };
    let respond = || dispatch(&shared, &call, &path, &parts.headers).unwrap_or_else(StatusError::into_response);
    match fault {
        None => respond(),
        Some(Fault::Slow(delay)) => {
            tokio::time::sleep(delay).await;
            respond()
        }
        Some(Fault::Error(code)) => StatusError::injected(code).into_response(),
        Some(Fault::Throttled { retry_after }) => StatusError::throttled(retry_after),
        Some(Fault::Overloaded { retry_after }) => {
            let headers = [(header::RETRY_AFTER, retry_after.to_string())];
            (StatusCode::TOO_MANY_REQUESTS, headers, "Too many requests, please try again later.\n").into_response()
        }
        Some(Fault::Html(code)) => html_error(code),
        Some(Fault::Hang) => std::future::pending().await,
        Some(Fault::ApplyThenHang) => {
            respond();
            std::future::pending().await
        }
        Some(Fault::ApplyThenError(code)) => {
            respond();
            StatusError::injected(code).into_response()
        }
    }
}

fn html_error(code: u16) -> Response {
    let code = StatusCode::from_u16(code).unwrap_or(StatusCode::BAD_GATEWAY);
    let page = format!("<html><head><title>{code}</title></head><body><h1>{code}</h1></body></html>\n");
    (code, [(header::CONTENT_TYPE, "text/html")], page).into_response()
}

fn content_type(headers: &HeaderMap) -> String {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    value.split(';').next().unwrap_or_default().trim().to_owned()
}

fn route(path: &str) -> Option<ApiCall> {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let (group, resource, namespace, name) = match parts[..] {
        ["api", "v1", "namespaces"] => ("", "namespaces", None, None),
        // For RBAC, a namespace object belongs to its own namespace.
        ["api", "v1", "namespaces", name] => ("", "namespaces", Some(name), Some(name)),
        ["api", "v1", "pods"] => ("", "pods", None, None),
        ["api", "v1", "namespaces", namespace, "pods"] => ("", "pods", Some(namespace), None),
        ["apis", "apps", "v1", "deployments"] => ("apps", "deployments", None, None),
        ["apis", "apps", "v1", "namespaces", namespace, "deployments"] => {
            ("apps", "deployments", Some(namespace), None)
        }
        ["apis", "apps", "v1", "namespaces", namespace, "deployments", name] => {
            ("apps", "deployments", Some(namespace), Some(name))
        }
        ["apis", "apps", "v1", "namespaces", namespace, "deployments", name, "scale"] => {
            ("apps", "deployments/scale", Some(namespace), Some(name))
        }
        ["apis", "authorization.k8s.io", "v1", "selfsubjectaccessreviews"] => {
            ("authorization.k8s.io", "selfsubjectaccessreviews", None, None)
        }
        _ => return None,
    };
    let owned = |part: Option<&str>| part.map(str::to_owned);
    Some(ApiCall { group, resource, namespace: owned(namespace), name: owned(name), ..ApiCall::default() })
}

fn api_verb(method: &Method, call: &ApiCall, query: &HashMap<String, String>) -> &'static str {
    let watch = query.get("watch").is_some_and(|value| value == "true" || value == "1");
    match method.as_str() {
        "GET" if call.name.is_none() && watch => "watch",
        "GET" if call.name.is_none() && !call.resource.is_empty() => "list",
        "GET" => "get",
        "POST" => "create",
        "PUT" => "update",
        "PATCH" => "patch",
        "DELETE" => "delete",
        _ => "unknown",
    }
}

fn dispatch(shared: &Arc<Shared>, call: &ApiCall, path: &str, headers: &HeaderMap) -> ApiResult {
    let user = authenticate(headers)?;
    match path {
        "/version" => return Ok(axum::Json(version()).into_response()),
        "/readyz" | "/livez" | "/healthz" => return Ok("ok".into_response()),
        _ => {}
    }
    if !is_allowed(user, call.verb, call.group, call.resource) {
        return Err(forbidden(user, call, path));
    }
    match (call.resource, call.verb) {
        ("namespaces" | "pods", _) => objects::serve(shared, call),
        ("selfsubjectaccessreviews", "create") => review_access(user, &json_body(call)?),
        ("deployments", "watch") => watches::serve(shared, call),
        ("deployments", "list") => objects::list_deployments(shared, call),
        ("deployments", "create") => create(shared, call),
        ("deployments", _) => handle_deployment(shared, call),
        ("deployments/scale", _) => handle_scale(shared, call),
        ("", _) => Err(StatusError::no_such_path()),
        _ => Err(not_allowed()),
    }
}

fn version() -> Value {
    json!({
        "major": "1", "minor": "20", "gitVersion": "v1.20.2+stand-in", "gitCommit": "", "gitTreeState": "",
        "buildDate": "1970-01-01T00:00:00Z", "goVersion": "", "compiler": "", "platform": "linux/amd64",
    })
}

fn not_allowed() -> StatusError {
    StatusError::new(405, "MethodNotAllowed", "the server does not allow this method on the requested resource")
}

fn authenticate(headers: &HeaderMap) -> Result<&'static str, StatusError> {
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return Ok(ANONYMOUS);
    };
    let token = value.to_str().unwrap_or_default().strip_prefix("Bearer ").unwrap_or_default();
    let account = [ADMIN, READER].into_iter().find(|(_, secret)| *secret == token);
    account.map(|(name, _)| name).ok_or_else(|| StatusError::new(401, "Unauthorized", "Unauthorized"))
}

fn is_allowed(user: &str, verb: &str, group: &str, resource: &str) -> bool {
    let grants = |rule: &&(&str, &str, &[&str])| rule.0 == group && rule.1 == resource && rule.2.contains(&verb);
    match user {
        name if name == ADMIN.0 => true,
        ANONYMOUS => false,
        // Every authenticated user may review its own access.
        _ if resource == "selfsubjectaccessreviews" => verb == "create",
        name => name == READER.0 && READER_RULES.iter().any(|rule| grants(&rule)),
    }
}

fn forbidden(user: &str, call: &ApiCall, path: &str) -> StatusError {
    if call.resource.is_empty() {
        let message = format!("forbidden: User \"{user}\" cannot {} path \"{path}\"", call.verb);
        return StatusError::new(403, "Forbidden", message);
    }
    let kind = call.resource.split('/').next().unwrap_or_default();
    let name = call.name.as_deref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let scope = match &call.namespace {
        Some(namespace) => format!("in the namespace \"{namespace}\""),
        None => "at the cluster scope".to_owned(),
    };
    let message = format!(
        "{}{name} is forbidden: User \"{user}\" cannot {} resource \"{}\" in API group \"{}\" {scope}",
        qualified_name(kind, call.group),
        call.verb,
        call.resource,
        call.group
    );
    StatusError::new(403, "Forbidden", message).with_details(call.group, kind, call.name.as_deref().unwrap_or_default())
}

fn review_access(user: &str, body: &Value) -> ApiResult {
    let attributes = &body["spec"]["resourceAttributes"];
    let text = |field: &str| attributes[field].as_str().unwrap_or_default().to_owned();
    let resource = match text("subresource") {
        sub if sub.is_empty() => text("resource"),
        sub => format!("{}/{sub}", text("resource")),
    };
    let mut status = json!({ "allowed": is_allowed(user, &text("verb"), &text("group"), &resource) });
    if status["allowed"] == true {
        status["reason"] = json!("RBAC: allowed by the stand-in's rules");
    }
    let review = json!({
        "kind": "SelfSubjectAccessReview", "apiVersion": "authorization.k8s.io/v1",
        "metadata": { "creationTimestamp": null }, "spec": body["spec"], "status": status,
    });
    Ok((StatusCode::CREATED, axum::Json(review)).into_response())
}

fn json_body(call: &ApiCall) -> Result<Value, StatusError> {
    // Server-side apply is sent as YAML, which kube writes as JSON. Only JSON is supported here.
    serde_json::from_slice(&call.body)
        .map_err(|reason| StatusError::bad_request(format!("the stand-in reads JSON only: {reason}")))
}

fn is_dry_run(call: &ApiCall) -> bool {
    call.query.get("dryRun").is_some_and(|value| value == "All")
}

fn object_key(call: &ApiCall) -> Result<Key, StatusError> {
    let key = call.namespace.clone().zip(call.name.clone());
    key.ok_or_else(not_allowed)
}

/// Returns the list merge strategy for the patch's content type.
fn patch_kind(call: &ApiCall) -> Result<ListStrategy, StatusError> {
    match call.content_type.as_str() {
        "application/merge-patch+json" => Ok(ListStrategy::Replace),
        "application/strategic-merge-patch+json" => Ok(ListStrategy::MergeByName),
        "application/apply-patch+yaml" if call.query.contains_key("fieldManager") => Ok(ListStrategy::MergeByName),
        "application/apply-patch+yaml" => {
            let message =
                "PatchOptions.meta.k8s.io \"\" is invalid: fieldManager: Required value: is required for apply patch";
            Err(StatusError::new(422, "Invalid", message))
        }
        other => {
            let message = format!("the body of the request was in an unknown format, {other:?}, to the stand-in");
            Err(StatusError::new(415, "UnsupportedMediaType", message))
        }
    }
}

fn create(shared: &Arc<Shared>, call: &ApiCall) -> ApiResult {
    let Some(namespace) = &call.namespace else {
        return Err(not_allowed());
    };
    let outcome = shared.lock().store.create(namespace, json_body(call)?, is_dry_run(call))?;
    Ok((StatusCode::CREATED, axum::Json(finish_write(shared, outcome))).into_response())
}

fn handle_deployment(shared: &Arc<Shared>, call: &ApiCall) -> ApiResult {
    let key = object_key(call)?;
    let outcome = match call.verb {
        "get" => {
            return Ok(axum::Json(shared.lock().store.deployment(&key)?.clone()).into_response());
        }
        "delete" => return delete(shared, call, &key),
        "update" => {
            let body = json_body(call)?;
            shared.lock().store.write(&key, is_dry_run(call), |_| Ok(body))?
        }
        "patch" => {
            let (lists, body) = (patch_kind(call)?, json_body(call)?);
            let mut state = shared.lock();
            if call.content_type == "application/apply-patch+yaml" && state.store.deployment(&key).is_err() {
                let outcome = state.store.create(&key.0, body, is_dry_run(call))?;
                drop(state);
                return Ok((StatusCode::CREATED, axum::Json(finish_write(shared, outcome))).into_response());
            }
            state.store.write(&key, is_dry_run(call), |old| {
                let mut new = old.clone();
                merge(&mut new, &body, lists);
                Ok(new)
            })?
        }
        _ => return Err(not_allowed()),
    };
    Ok(axum::Json(finish_write(shared, outcome)).into_response())
}

fn delete(shared: &Arc<Shared>, call: &ApiCall, key: &Key) -> ApiResult {
    let deleted = shared.lock().store.delete(key, is_dry_run(call))?;
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
        "details": { "name": key.1, "group": "apps", "kind": "deployments", "uid": deleted["metadata"]["uid"] },
    });
    Ok(axum::Json(status).into_response())
}

fn handle_scale(shared: &Arc<Shared>, call: &ApiCall) -> ApiResult {
    let key = object_key(call)?;
    let change = match call.verb {
        "get" => {
            return Ok(axum::Json(scale_of(shared.lock().store.deployment(&key)?)).into_response());
        }
        "update" => (None, json_body(call)?),
        "patch" => (Some(patch_kind(call)?), json_body(call)?),
        _ => return Err(not_allowed()),
    };
    let outcome = shared.lock().store.write(&key, is_dry_run(call), |old| {
        let mut scale = scale_of(old);
        match change {
            (Some(lists), patch) => merge(&mut scale, &patch, lists),
            (None, body) => scale = body,
        }
        check_resource_version(&scale, old, &key.1)?;
        // Only the replica count is copied from a Scale to its deployment. Annotations are dropped.
        let replicas = scale["spec"]["replicas"].as_i64().unwrap_or(0);
        if replicas < 0 {
            let problem = format!("Invalid value: {replicas}: must be greater than or equal to 0");
            return Err(StatusError::invalid("Scale", "autoscaling", &key.1, "spec.replicas", &problem));
        }
        let mut new = old.clone();
        new["spec"]["replicas"] = json!(replicas);
        Ok(new)
    })?;
    Ok(axum::Json(scale_of(&finish_write(shared, outcome))).into_response())
}

fn scale_of(deployment: &Value) -> Value {
    let metadata = &deployment["metadata"];
    let mut spec = json!({});
    // The real server omits a zero.
    if desired_replicas(deployment) != 0 {
        spec["replicas"] = json!(desired_replicas(deployment));
    }
    let selector = deployment["spec"]["selector"]["matchLabels"].as_object();
    let selector =
        selector.into_iter().flatten().map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()));
    json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"], "creationTimestamp": metadata["creationTimestamp"],
        },
        "spec": spec,
        "status": {
            "replicas": deployment["status"]["replicas"].as_i64().unwrap_or(0),
            "selector": selector.collect::<Vec<_>>().join(","),
        },
    })
}

fn finish_write(shared: &Arc<Shared>, outcome: WriteResult) -> Value {
    if let Some(generation) = outcome.new_generation {
        let text = |field: &str| outcome.object["metadata"][field].as_str().unwrap_or_default().to_owned();
        shared.reconcile((text("namespace"), text("name")), generation);
    }
    outcome.object
}

/// Wraps a stream of lines in a chunked response.
pub(super) fn streaming_response<S>(lines: S) -> Response
where
    S: futures::Stream<Item = Result<Bytes, !>> + Send + 'static,
{
    ([(header::CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response()
}
