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

use super::object::{ObjectRef, resource, value_at};
use super::throttle;
use crate::kubernetes::client::{FORBIDDEN, call, retry_after};
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::{Clients, Failure, FailureKind, LimitedApi};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::failure::{WriteFailure, one_line};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, partial};

/// The name under which the API server records the fields that failoverd writes.
pub(crate) const FIELD_MANAGER: &str = "failoverd";

/// Number of objects per page of a list request.
const PAGE_SIZE: u32 = 500;

/// Maximum number of objects that a step changes. A larger number is assumed to be a mistake.
pub const MAX_CHANGED_OBJECTS: usize = 200;

/// Maximum number of objects that a step reads.
pub const MAX_LISTED_OBJECTS: usize = 5000;

/// A client for one cluster, with the permissions of its kubeconfig.
pub struct Cluster {
    config: KubernetesCluster,
    clients: Arc<Clients>,
    conflict: AtomicBool,
}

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

    /// Returns the client once the rate limit allows a request. No request has been sent if this fails.
    async fn client(&self, deadline: Instant) -> Result<kube::Client, Failure> {
        let not_sent = |failure: Failure| Failure { kind: failure.kind.before_sending(), ..failure };
        let client = self.clients.kubernetes(&self.config, deadline).await.map_err(not_sent)?;
        self.clients.budget(LimitedApi::kubernetes(&self.config)).wait(deadline).await.map_err(not_sent)?;
        Ok(client)
    }

    /// Sends a request that changes nothing, and retries after each 429 whose `Retry-After` ends before the deadline.
    async fn read<T, F: Future<Output = kube::Result<T>>>(
        &self,
        operation: &str,
        deadline: Instant,
        request: impl Fn(kube::Client) -> F,
    ) -> Result<T, Failure> {
        loop {
            let client = self.client(deadline).await?;
            if let Some(result) = attempt(operation, deadline, request(client)).await {
                return result;
            }
        }
    }

    /// Sends a request that changes an object. Every write goes through this function. It retries like [`Self::read`],
    /// since a throttled request has changed nothing, and each attempt takes its own permit.
    async fn write<T, F: Future<Output = kube::Result<T>>>(
        &self,
        context: &ActionContext,
        verb: &str,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        deadline: Instant,
        request: impl Fn(Api<DynamicObject>) -> F,
    ) -> ActionResult<T> {
        let operation = describe_request(verb, kind, object_ref);
        let add_hint = |failure| with_permission_hint(verb, kind, failure);
        loop {
            let client = self.client(deadline).await.map_err(add_hint)?;
            let api = dynamic_api(client, kind, object_ref.namespace.as_deref());
            let permit = context.acquire_permit()?;
            if let Some(result) = permit.spend(attempt(&operation, deadline, request(api))).await {
                return Ok(result.inspect(|_| partial::record_write()).map_err(add_hint).map_err(WriteFailure)?);
            }
        }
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
    pub(crate) async fn patch_object(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        patch: &Patch<Value>,
        deadline: Instant,
    ) -> ActionResult<DynamicObject> {
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        self.patch_with(context, kind, object_ref, &params, patch, deadline).await
    }

    /// Patches an object with arbitrary parameters, such as a field manager.
    #[allow(clippy::disallowed_methods, reason = "sent through `write`")]
    pub(crate) async fn patch_with(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        params: &PatchParams,
        patch: &Patch<Value>,
        deadline: Instant,
    ) -> ActionResult<DynamicObject> {
        let request = |api: Api<_>| async move { api.patch(&object_ref.name, params, patch).await };
        let patched = self.write(context, "patch", kind, object_ref, deadline, request).await;
        if let Err(ActionError::Write(WriteFailure(failure))) = &patched {
            self.conflict.fetch_or(failure.code.as_deref() == Some("Conflict"), Ordering::Relaxed);
        }
        patched
    }

    /// Returns the object as a patch would leave it, without changing it.
    #[allow(clippy::disallowed_methods, reason = "a dry run changes nothing")]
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

    /// Fails if an object could not be created once its name is free. The API server checks the name last.
    #[cfg(feature = "cloudnativepg")]
    #[allow(clippy::disallowed_methods, reason = "a dry run changes nothing")]
    pub(crate) async fn dry_run_create(
        &self,
        kind: &ApiResource,
        object: &DynamicObject,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let (object_ref, params) =
            (&ObjectRef::from_object(object), &PostParams { dry_run: true, field_manager: None });
        let request = |client| async move {
            dynamic_api(client, kind, object_ref.namespace.as_deref()).create(params, object).await
        };
        match self.read(&describe_request("dry-run create", kind, object_ref), deadline, request).await {
            Err(failure) if failure.code.as_deref() != Some("AlreadyExists") => {
                Err(with_permission_hint("create", kind, failure))
            }
            _ => Ok(()),
        }
    }

    /// Creates an object. Fails with 409 if it exists.
    #[allow(clippy::disallowed_methods, reason = "sent through `write`")]
    pub(crate) async fn create_object(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object: &DynamicObject,
        deadline: Instant,
    ) -> ActionResult<DynamicObject> {
        let request = |api: Api<_>| async move { api.create(&PostParams::default(), object).await };
        self.write(context, "create", kind, &ObjectRef::from_object(object), deadline, request).await
    }

    /// Deletes the object with this UID. Another object of the same name is not deleted.
    pub(crate) async fn delete_object(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        uid: &str,
        deadline: Instant,
    ) -> ActionResult<()> {
        self.delete_with(context, kind, object_ref, uid, DeleteParams::default(), deadline).await
    }

    /// Deletes the object with this UID, with arbitrary parameters, such as a propagation policy.
    #[allow(clippy::disallowed_methods, reason = "sent through `write`")]
    pub(crate) async fn delete_with(
        &self,
        context: &ActionContext,
        kind: &ApiResource,
        object_ref: &ObjectRef,
        uid: &str,
        params: DeleteParams,
        deadline: Instant,
    ) -> ActionResult<()> {
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let params = &DeleteParams { preconditions: Some(preconditions), ..params };
        let request = |api: Api<DynamicObject>| async move { api.delete(&object_ref.name, params).await };
        self.write(context, "delete", kind, object_ref, deadline, request).await.map(drop)
    }

    /// Sends an access review, which changes nothing although it is a POST. Returns the reason for a denial,
    /// or `None` if access is allowed.
    #[allow(clippy::disallowed_methods, reason = "an access review changes nothing")]
    pub async fn review_access(
        &self,
        access: &AccessAttributes<'_>,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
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
            return Ok(None);
        }
        let reason = value_at(&response, "/status/reason").as_str().filter(|reason| !reason.is_empty()).map(one_line);
        Ok(Some(reason.unwrap_or_else(|| "no rule of the cluster allows it to the kubeconfig's user".to_owned())))
    }

    /// Returns the resources served under an `apiVersion`, or `None` if it is not served.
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

/// Sends a request once. Returns `None` if it was throttled and is due for a retry.
async fn attempt<T>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = kube::Result<T>>,
) -> Option<Result<T, Failure>> {
    let mut delay = None;
    let result = call(operation, deadline, request.inspect_err(|error| delay = retry_after::delay(error))).await;
    match delay {
        Some(delay) if throttle::wait_for_retry(delay, deadline).await => None,
        _ => Some(result),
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

/// Adds the missing permission to a `Forbidden` failure.
fn with_permission_hint(verb: &str, kind: &ApiResource, failure: Failure) -> Failure {
    if failure.code.as_deref() == Some(FORBIDDEN) {
        let dot = if kind.group.is_empty() { "" } else { "." };
        let reason = format!("{}; `{verb}` on {}{dot}{} is needed", failure.reason, kind.plural, kind.group);
        return Failure { reason, ..failure };
    }
    failure
}
