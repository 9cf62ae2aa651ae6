//! Requests to one cluster, for objects of any kind.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::TryFutureExt as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource;
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::{ApiResource, TypeMeta};
use serde_json::Value;

use super::throttle;
use crate::kubernetes::client::retry_after;
use crate::kubernetes::client::{FORBIDDEN, call};
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::failure::one_line;
use crate::sdk::traits::{ActionContext, Denied};

/// Number of objects per page of a list request.
const PAGE_SIZE: u32 = 500;

/// Maximum number of objects that a step changes. A larger number is assumed to be a mistake.
pub const MAX_CHANGED_OBJECTS: usize = 200;

/// Builds an API resource, for example `resource("apps", "v1", "Deployment", "deployments")`.
pub fn resource(group: &str, version: &str, kind: &str, plural: &str) -> ApiResource {
    let api_version = if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    ApiResource {
        group: group.to_owned(),
        version: version.to_owned(),
        api_version,
        kind: kind.to_owned(),
        plural: plural.to_owned(),
    }
}

/// Returns the resource `deployments.apps`.
pub fn deployments() -> ApiResource {
    resource("apps", "v1", "Deployment", "deployments")
}

/// The namespace and name of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRef {
    /// The namespace, or `None` for a cluster-scoped kind.
    pub namespace: Option<String>,
    /// The object's name.
    pub name: String,
}

impl ObjectRef {
    /// Creates a reference to a namespaced object.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: Some(namespace.to_owned()), name: name.to_owned() }
    }

    /// Parses `namespace/name`.
    ///
    /// # Errors
    /// Fails if the string has another form.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.split('/').collect::<Vec<_>>()[..] {
            [namespace, name] if !namespace.is_empty() && !name.is_empty() => Ok(Self::new(namespace, name)),
            _ => Err(format!("`{text}` is not of the form namespace/name")),
        }
    }

    /// Returns the reference to a fetched object.
    pub fn from_object(object: &DynamicObject) -> Self {
        Self { namespace: object.metadata.namespace.clone(), name: object.metadata.name.clone().unwrap_or_default() }
    }
}

impl std::fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{namespace}/{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// A client for one cluster, with the permissions of its kubeconfig.
pub struct Cluster {
    config: KubernetesCluster,
    clients: Arc<Clients>,
    conflict: AtomicBool,
}

/// The result of a mutating call. `Denied` means that the call was not made because the permit was refused.
pub type WriteResult<T> = Result<Result<T, Failure>, Denied>;

/// The resource attributes of an access review.
pub struct AccessAttributes<'a> {
    /// The verb, such as `patch`.
    pub verb: &'a str,
    /// The API group; empty for the core group.
    pub group: &'a str,
    /// The plural resource name.
    pub resource: &'a str,
    /// The namespace, for a namespaced resource.
    pub namespace: Option<&'a str>,
    /// The object's name, since permissions may be limited to some names. `None` means all objects.
    pub name: Option<&'a str>,
}

impl Cluster {
    /// Creates the client without calling the cluster.
    pub fn new(config: KubernetesCluster, clients: Arc<Clients>) -> Self {
        Self { config, clients, conflict: AtomicBool::new(false) }
    }

    /// Returns true if a write hit a resource version conflict since the last call, and clears the flag.
    pub fn take_conflict(&self) -> bool {
        self.conflict.swap(false, Ordering::Relaxed)
    }

    /// See [`crate::sdk::traits::Action::warm`].
    pub async fn warm(&self) {
        let _error_reported_on_use = self.clients.kubernetes(&self.config, Instant::now() + READ_TIMEOUT).await;
    }

    async fn client(&self, deadline: Instant) -> Result<kube::Client, Failure> {
        let client = self.clients.kubernetes(&self.config, deadline).await?;
        self.clients.pace(crate::sdk::clients::Api::Kubernetes, deadline).await?;
        Ok(client)
    }

    /// Sends a request, and retries after each 429 whose `Retry-After` ends before the deadline. A throttled request
    /// has changed nothing. With a context the request is a write, and each attempt needs a permit.
    async fn send<T, F: Future<Output = kube::Result<T>>>(
        &self,
        write: Option<&ActionContext>,
        operation: &str,
        deadline: Instant,
        request: impl Fn(kube::Client) -> F,
    ) -> WriteResult<T> {
        loop {
            let client = match self.client(deadline).await {
                Ok(client) => client,
                Err(failure) => return Ok(Err(not_sent(failure))),
            };
            if let Some(context) = write {
                context.permit()?;
            }
            let mut delay = None;
            let result =
                call(operation, deadline, request(client).inspect_err(|error| delay = retry_after::delay(error))).await;
            match delay {
                Some(delay) if throttle::wait_for_retry(delay, deadline).await => {}
                _ => return Ok(result),
            }
        }
    }

    /// Sends a request that changes nothing.
    async fn read<T, F: Future<Output = kube::Result<T>>>(
        &self,
        operation: &str,
        deadline: Instant,
        request: impl Fn(kube::Client) -> F,
    ) -> Result<T, Failure> {
        self.send(None, operation, deadline, request)
            .await
            .unwrap_or_else(|denied| Err(Failure::refused(denied.to_string())))
    }

    /// Fetches an object.
    ///
    /// # Errors
    /// [`FailureKind::Missing`] if it does not exist, or any other [`Failure`].
    pub async fn get(
        &self,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        deadline: Instant,
    ) -> Result<DynamicObject, Failure> {
        let get = |client| async move {
            dynamic_api(client, kind, object_ref.namespace.as_deref()).get(&object_ref.name).await
        };
        self.read(&describe_request("get", kind, object_ref), deadline, get)
            .await
            .map_err(|failure| with_permission_hint("get", kind, failure))
    }

    /// Fetches an object, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// [`Failure`] if its existence cannot be determined.
    pub async fn find(
        &self,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        deadline: Instant,
    ) -> Result<Option<DynamicObject>, Failure> {
        match self.get(kind, object_ref, deadline).await {
            Ok(object) => Ok(Some(object)),
            Err(failure) if failure.kind == FailureKind::Missing => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Lists at most `limit` objects in one namespace or in all.
    ///
    /// # Errors
    /// [`FailureKind::Refused`] if there are more, or any other [`Failure`].
    pub async fn list(
        &self,
        kind: &ApiResource,
        namespace: Option<&str>,
        selector: Option<&str>,
        limit: usize,
        deadline: Instant,
    ) -> Result<Vec<DynamicObject>, Failure> {
        let params = ListParams { label_selector: selector.map(str::to_owned), ..ListParams::default() };
        self.list_with(kind, namespace, params, limit, deadline).await
    }

    /// Lists objects with arbitrary parameters, such as a field selector.
    pub(crate) async fn list_with(
        &self,
        kind: &ApiResource,
        namespace: Option<&str>,
        params: ListParams,
        limit: usize,
        deadline: Instant,
    ) -> Result<Vec<DynamicObject>, Failure> {
        let mut params = params.limit(PAGE_SIZE);
        let operation = format!("kubernetes list {} of {}", kind.plural, namespace.unwrap_or("the cluster"));
        let mut items = Vec::new();
        loop {
            let current = &params;
            let list = |client| async move { dynamic_api(client, kind, namespace).list(current).await };
            let page = self
                .read(&operation, deadline, list)
                .await
                .map_err(|failure| with_permission_hint("list", kind, failure))?;
            // The items of a list of built-in objects come without their type.
            let types = TypeMeta { api_version: kind.api_version.clone(), kind: kind.kind.clone() };
            items.extend(page.items.into_iter().map(|item| DynamicObject { types: Some(types.clone()), ..item }));
            if items.len() > limit {
                return Err(Failure::refused(format!("{operation}: there are more than {limit}; narrow the selector")));
            }
            match page.metadata.continue_ {
                Some(token) if !token.is_empty() => params.continue_token = Some(token),
                _ => return Ok(items),
            }
        }
    }

    /// Patches an object. With a resourceVersion in the patch this is a compare-and-swap, which fails with 409 if the
    /// object has changed.
    ///
    /// # Errors
    /// [`Denied`] if the permit was refused.
    pub async fn patch(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        params: &PatchParams,
        patch: &Patch<Value>,
        deadline: Instant,
    ) -> WriteResult<DynamicObject> {
        let request = |client| async move {
            dynamic_api(client, kind, object_ref.namespace.as_deref()).patch(&object_ref.name, params, patch).await
        };
        let patched = self.send(Some(context), &describe_request("patch", kind, object_ref), deadline, request).await?;
        let conflict = |failure: &Failure| failure.code.as_deref() == Some("Conflict");
        self.conflict.fetch_or(patched.as_ref().is_err_and(conflict), Ordering::Relaxed);
        Ok(patched.map_err(|failure| with_permission_hint("patch", kind, failure)))
    }

    /// Returns the object as a patch would leave it, without changing it.
    ///
    /// # Errors
    /// [`Failure`] if the request fails.
    pub async fn dry_run_patch(
        &self,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        params: &PatchParams,
        patch: &Patch<Value>,
        deadline: Instant,
    ) -> Result<DynamicObject, Failure> {
        let params = &PatchParams { dry_run: true, ..params.clone() };
        let request = |client| async move {
            dynamic_api(client, kind, object_ref.namespace.as_deref()).patch(&object_ref.name, params, patch).await
        };
        let patched = self.read(&describe_request("dry-run patch", kind, object_ref), deadline, request).await;
        patched.map_err(|failure| with_permission_hint("patch", kind, failure))
    }

    /// Creates an object. Fails with 409 if it exists.
    ///
    /// # Errors
    /// [`Denied`] if the permit was refused.
    pub async fn create(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object: &DynamicObject,
        deadline: Instant,
    ) -> WriteResult<DynamicObject> {
        let object_ref = ObjectRef::from_object(object);
        let namespace = object_ref.namespace.as_deref();
        let create =
            |client| async move { dynamic_api(client, kind, namespace).create(&PostParams::default(), object).await };
        let created =
            self.send(Some(context), &describe_request("create", kind, &object_ref), deadline, create).await?;
        Ok(created.map_err(|failure| with_permission_hint("create", kind, failure)))
    }

    /// Deletes the object with this UID. Another object of the same name is not deleted.
    ///
    /// # Errors
    /// [`Denied`] if the permit was refused.
    pub async fn delete(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        uid: &str,
        deadline: Instant,
    ) -> WriteResult<()> {
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let params = &DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
        let delete = |client| async move {
            dynamic_api(client, kind, object_ref.namespace.as_deref()).delete(&object_ref.name, params).await
        };
        let deleted = self.send(Some(context), &describe_request("delete", kind, object_ref), deadline, delete).await?;
        Ok(deleted.map(|_| ()).map_err(|failure| with_permission_hint("delete", kind, failure)))
    }

    /// Sends an access review, which changes nothing although it is a POST. The inner `Err` holds the reason for a
    /// denial.
    ///
    /// # Errors
    /// [`Failure`] if the review fails.
    pub async fn review_access(
        &self,
        access: &AccessAttributes<'_>,
        deadline: Instant,
    ) -> Result<Result<(), String>, Failure> {
        let kind = resource("authorization.k8s.io", "v1", "SelfSubjectAccessReview", "selfsubjectaccessreviews");
        let attributes = serde_json::json!({
            "verb": access.verb, "group": access.group, "resource": access.resource,
            "namespace": access.namespace.unwrap_or_default(), "name": access.name.unwrap_or_default(),
        });
        let mut review = DynamicObject::new("", &kind);
        review.metadata.name = None;
        review.data = serde_json::json!({ "spec": { "resourceAttributes": attributes } });
        let (kind, review) = (&kind, &review);
        let create =
            |client| async move { dynamic_api(client, kind, None).create(&PostParams::default(), review).await };
        let response = self.read("kubernetes SelfSubjectAccessReview", deadline, create).await?;
        if value_at(&response, "/status/allowed").as_bool() == Some(true) {
            return Ok(Ok(()));
        }
        let reason = value_at(&response, "/status/reason").as_str().filter(|reason| !reason.is_empty()).map(one_line);
        Ok(Err(reason.unwrap_or_else(|| "no rule of the cluster allows it to the kubeconfig's user".to_owned())))
    }

    /// Returns the resources served under an `apiVersion`, or `None` if it is not served.
    ///
    /// # Errors
    /// [`Failure`] if discovery fails.
    pub async fn discover_resources(
        &self,
        api_version: &str,
        deadline: Instant,
    ) -> Result<Option<Vec<APIResource>>, Failure> {
        let operation = format!("kubernetes discovery of {api_version}");
        if !api_version.contains('/') {
            let list = |client: kube::Client| async move { client.list_core_api_resources(api_version).await };
            return Ok(Some(self.read(&operation, deadline, list).await?.resources));
        }
        if !self.serves(api_version, deadline).await? {
            return Ok(None);
        }
        let list = |client: kube::Client| async move { client.list_api_group_resources(api_version).await };
        Ok(Some(self.read(&operation, deadline, list).await?.resources))
    }

    /// True if the API serves this `group/version`. An unserved group returns a 404 that is indistinguishable from a
    /// proxy's, so only the list of groups is conclusive.
    pub(crate) async fn serves(&self, api_version: &str, deadline: Instant) -> Result<bool, Failure> {
        let operation = format!("kubernetes discovery of {api_version}");
        let groups =
            self.read(&operation, deadline, |client| async move { client.list_api_groups().await }).await?.groups;
        Ok(groups.iter().flat_map(|group| &group.versions).any(|served| served.group_version == api_version))
    }

    /// Resolves a kind (`Certificate`, in any case, or its plural) to its resource and whether it is namespaced.
    /// Returns `None` if it is not served.
    ///
    /// # Errors
    /// [`Failure`] if discovery fails.
    pub async fn resolve_kind(
        &self,
        api_version: &str,
        kind: &str,
        deadline: Instant,
    ) -> Result<Option<(ApiResource, bool)>, Failure> {
        let matching = self.discover_resources(api_version, deadline).await?.into_iter().flatten().find(|served| {
            let name_matches = served.kind.eq_ignore_ascii_case(kind) || served.name.eq_ignore_ascii_case(kind);
            name_matches && !served.name.contains('/')
        });
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        Ok(matching.map(|served| (resource(group, version, &served.kind, &served.name), served.namespaced)))
    }
}

fn dynamic_api(client: kube::Client, kind: &ApiResource, namespace: Option<&str>) -> Api<DynamicObject> {
    match namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, kind),
        None => Api::all_with(client, kind),
    }
}

/// Describes a request by its verb and object, for messages.
fn describe_request(verb: &str, kind: &ApiResource, object_ref: &ObjectRef) -> String {
    format!("kubernetes {verb} {} {object_ref}", kind.kind.to_lowercase())
}

/// Marks a failure as having occurred before the request was sent, so that its outcome is not in doubt.
fn not_sent(failure: Failure) -> Failure {
    Failure { kind: failure.kind.before_sending(), ..failure }
}

/// Adds the missing permission to a `Forbidden` failure.
fn with_permission_hint(verb: &str, kind: &ApiResource, failure: Failure) -> Failure {
    if failure.code.as_deref() == Some(FORBIDDEN) {
        let dot = if kind.group.is_empty() { "" } else { "." };
        let reason = format!("{}; `{verb}` on {}{dot}{} is needed", failure.reason, kind.plural, kind.group);
        return Failure { reason, ..failure };
    }
    failure
}

/// Maximum number of objects that a step reads.
pub const MAX_LISTED_OBJECTS: usize = 5000;

/// Returns the value at a JSON pointer in an object, or null.
pub fn value_at<'o>(object: &'o DynamicObject, pointer: &str) -> &'o Value {
    object.data.pointer(pointer).unwrap_or(&Value::Null)
}

/// Returns the integer at a JSON pointer, or 0 if it is absent, since Go omits zero values.
pub fn integer_at(object: &DynamicObject, pointer: &str) -> i64 {
    value_at(object, pointer).as_i64().unwrap_or(0)
}

/// Returns the elements of an array, or an empty slice for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// False while the status describes an earlier version of the spec. Argo Rollouts writes the number as a string.
pub(crate) fn is_status_current(object: &DynamicObject) -> bool {
    let generation = object.metadata.generation.unwrap_or(0);
    match value_at(object, "/status/observedGeneration") {
        // Old versions of Argo Rollouts write a hash, which cannot be compared.
        Value::String(text) => text.parse().ok().is_none_or(|observed: i64| observed >= generation),
        other => other.as_i64().unwrap_or(0) >= generation,
    }
}

/// Returns the status conditions as `(type, status, reason, message)`.
pub fn conditions(object: &DynamicObject) -> impl Iterator<Item = [&str; 4]> {
    let conditions = value_at(object, "/status/conditions").as_array().map(Vec::as_slice).unwrap_or_default();
    conditions.iter().map(|condition| {
        ["type", "status", "reason", "message"].map(|key| condition.get(key).and_then(Value::as_str).unwrap_or(""))
    })
}

/// Formats the first few names on one line, followed by the number of remaining ones.
pub fn abbreviate_list<T: std::fmt::Display>(names: &[T]) -> String {
    const MAX_NAMES: usize = 5;
    let mut text = names.iter().take(MAX_NAMES).map(T::to_string).collect::<Vec<_>>().join(", ");
    if names.len() > MAX_NAMES {
        text.push_str(&format!(" and {} more", names.len() - MAX_NAMES));
    }
    text
}
