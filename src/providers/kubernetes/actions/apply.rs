//! `kubernetes.apply`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde_json::Value;
use tokio::sync::Mutex;

use super::manifests;
use super::manifests::Manifest;
use crate::kubernetes::KubernetesApply;
use crate::kubernetes::api::cluster::{Cluster, FIELD_MANAGER};
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::markers::{EPOCH, Progress, RUN};
use crate::kubernetes::api::object::{ObjectRef, abbreviate_list, resource};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

/// Maximum number of objects that are compared concurrently.
const MAX_CONCURRENT_DIFFS: usize = 8;

/// Interval between discovery requests for a kind that was just defined.
const DISCOVERY_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Applies rendered manifests by server-side apply.
/// <https://kubernetes.io/docs/reference/using-api/server-side-apply/>
pub struct Apply {
    cluster: Cluster,
    path: PathBuf,
    namespace: String,
    force: bool,
}

/// The discovery results of the current phase, by `apiVersion`.
#[derive(Default)]
struct DiscoveryCache(Mutex<BTreeMap<String, Option<Vec<APIResource>>>>);

/// The resource and location of a manifest's object.
struct Target {
    resource: ApiResource,
    object_ref: ObjectRef,
}

impl Apply {
    /// Creates the action.
    pub fn new(params: KubernetesApply, clients: Arc<Clients>) -> Self {
        Self {
            cluster: Cluster::new(params.cluster(), clients),
            path: params.path,
            namespace: params.namespace.unwrap_or_else(|| "default".to_owned()),
            force: params.force,
        }
    }

    /// Reads the manifests on a blocking thread, because the directory may be on a slow disk.
    async fn load_manifests(&self, deadline: Instant) -> Result<Vec<Manifest>, Failure> {
        let path = self.path.clone();
        let read = tokio::task::spawn_blocking(move || manifests::load(&path));
        match tokio::time::timeout_at(deadline.into(), read).await {
            Ok(Ok(read)) => read,
            _ => Err(Failure::retryable(format!("{} was not read in time", self.path.display()))),
        }
    }

    /// Resolves the object's resource and location. Returns `None` if its kind is not served.
    async fn resolve_target(
        &self,
        discovery: &DiscoveryCache,
        manifest: &Manifest,
        deadline: Instant,
    ) -> Result<Option<Target>, Failure> {
        let mut cache = discovery.0.lock().await;
        if !cache.contains_key(&manifest.api_version) {
            let resources = self.cluster.discover_resources(&manifest.api_version, deadline).await?;
            cache.insert(manifest.api_version.clone(), resources);
        }
        let kinds = cache.get(&manifest.api_version).and_then(Option::as_ref).into_iter().flatten();
        let mut kinds = kinds.filter(|discovery| discovery.kind == manifest.kind && !discovery.name.contains('/'));
        let Some(kind) = kinds.next() else { return Ok(None) };
        let (group, version) = manifest.api_version.split_once('/').unwrap_or(("", &manifest.api_version));
        let namespace = kind.namespaced.then(|| manifest.namespace.clone().unwrap_or_else(|| self.namespace.clone()));
        let object_ref = ObjectRef { namespace, name: manifest.name.clone() };
        Ok(Some(Target { resource: resource(group, version, &kind.kind, &kind.name), object_ref }))
    }

    fn patch_params(&self) -> PatchParams {
        let params = PatchParams::apply(FIELD_MANAGER);
        if self.force { params.force() } else { params }
    }

    /// True if applying the object would change it. Uses a server-side dry run, because only the server knows its
    /// defaults and how it formats quantities.
    async fn differs(
        &self,
        context: &ActionContext,
        discovery: &DiscoveryCache,
        manifests: &[Manifest],
        manifest: &Manifest,
        deadline: Instant,
    ) -> ActionResult<bool> {
        let Some(target) = self.resolve_target(discovery, manifest, deadline).await? else {
            let group = manifest.api_version.split('/').next().unwrap_or_default();
            if manifests.iter().any(|other| other.defines() == Some((group, &manifest.kind))) {
                return Ok(true);
            }
            let reason =
                format!("{manifest}: the cluster does not serve {} of {}", manifest.kind, manifest.api_version);
            return Err(Failure::new(FailureKind::Missing, reason).into());
        };
        let Some(live) = self.cluster.find(&target.resource, &target.object_ref, deadline).await? else {
            return Ok(true);
        };
        markers::check_epoch(context, &live)?;
        let patch = Patch::Apply(body(manifest, &target));
        let dry_run = self
            .cluster
            .dry_run_patch(&target.resource, &target.object_ref, &self.patch_params(), &patch, deadline)
            .await;
        let dry_run = dry_run.map_err(|failure| add_context(manifest, failure))?;
        Ok(comparable(&live) != comparable(&dry_run))
    }

    /// Returns the manifests that differ from the cluster, and the total number of manifests.
    async fn diff_all(&self, context: &ActionContext, deadline: Instant) -> ActionResult<(Vec<String>, usize)> {
        let manifests = self.load_manifests(deadline).await?;
        let discovery = DiscoveryCache::default();
        let diffs = manifests.iter().map(|manifest| {
            let (manifests, discovery) = (&manifests, &discovery);
            async move {
                Ok::<_, ActionError>((manifest, self.differs(context, discovery, manifests, manifest, deadline).await?))
            }
        });
        let diffs: Vec<_> = diffs.collect();
        let results: Vec<_> = futures::stream::iter(diffs).buffered(MAX_CONCURRENT_DIFFS).try_collect().await?;
        let pending =
            results.iter().filter(|(_, differs)| *differs).map(|(manifest, _)| manifest.to_string()).collect();
        Ok((pending, manifests.len()))
    }

    /// Waits until the object's kind is served, since it may just have been defined, and resolves the object.
    async fn wait_for_target(&self, manifest: &Manifest, deadline: Instant) -> Result<Target, Failure> {
        loop {
            // Use an empty cache so that discovery is repeated.
            let missing = match self.resolve_target(&DiscoveryCache::default(), manifest, deadline).await {
                Ok(Some(target)) => return Ok(target),
                Ok(None) => Failure::retryable(format!("{manifest}: its kind is not served yet")),
                // A new API group is listed shortly before it responds.
                Err(failure) if matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => failure,
                Err(failure) => return Err(failure),
            };
            if Instant::now() + DISCOVERY_POLL_INTERVAL >= deadline {
                return Err(missing);
            }
            tokio::time::sleep(DISCOVERY_POLL_INTERVAL).await;
        }
    }

    /// Prepares the patch of one object, conditional on its live resource version.
    async fn prepare(
        &self,
        context: &ActionContext,
        discovery: &DiscoveryCache,
        manifest: &Manifest,
        deadline: Instant,
    ) -> ActionResult<(Target, Patch<Value>)> {
        let target = match self.resolve_target(discovery, manifest, deadline).await {
            Ok(Some(target)) => target,
            _ => self.wait_for_target(manifest, deadline).await?,
        };
        let live = self.cluster.find(&target.resource, &target.object_ref, deadline).await?;
        let mut body = body(manifest, &target);
        if let Some(live) = &live {
            markers::check_epoch(context, live)?;
            body["metadata"]["resourceVersion"] = live.metadata.resource_version.clone().into();
        }
        if !body["metadata"]["annotations"].is_object() {
            body["metadata"]["annotations"] = Value::Object(serde_json::Map::new());
        }
        for (key, value) in markers::annotations(context) {
            body["metadata"]["annotations"][key] = value.into();
        }
        Ok((target, Patch::Apply(body)))
    }
}

/// Returns the manifest with its target namespace filled in.
fn body(manifest: &Manifest, target: &Target) -> Value {
    let mut body = manifest.object.clone();
    if let Some(namespace) = &target.object_ref.namespace {
        body["metadata"]["namespace"] = namespace.clone().into();
    }
    body
}

/// Returns the object without the status and metadata that the server or failoverd adds.
fn comparable(object: &DynamicObject) -> Value {
    let mut value = serde_json::to_value(object).unwrap_or_default();
    if let Some(fields) = value.as_object_mut() {
        fields.remove("status");
    }
    let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) else { return value };
    for key in ["managedFields", "resourceVersion", "generation", "creationTimestamp", "uid", "selfLink"] {
        metadata.remove(key);
    }
    if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
        annotations.remove(EPOCH);
        annotations.remove(RUN);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
    }
    value
}

/// Adds the manifest's name, and a remedy for conflicts, to a failure. The server's message about a Secret is omitted
/// because it may quote the Secret.
fn add_context(manifest: &Manifest, failure: Failure) -> Failure {
    let (mut kind, mut reason) = (failure.kind, format!("{manifest}: {}", failure.reason));
    if manifest.kind == "Secret" {
        let code = failure.code.as_deref().unwrap_or("no answer");
        reason = format!("{manifest}: not applied ({code}); more is not shown, since it may quote the Secret");
    }
    if failure.reason.contains("Apply failed with") {
        kind = FailureKind::Refused;
        reason = format!(
            "{manifest}: another manager holds fields of it; leave them out, or write force = true: {}",
            failure.reason
        );
    }
    // A conflict message names fields and managers, but no values.
    Failure::new(kind, reason).with_code(failure.code.as_deref())
}

/// Makes "not found" retryable: a newly defined kind appears in discovery shortly before it is served.
fn retry_if_missing(failure: Failure) -> Failure {
    match failure.kind {
        FailureKind::Missing => Failure { kind: FailureKind::Again, ..failure },
        _ => failure,
    }
}

impl Versioned for Apply {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

impl TryAction for Apply {
    async fn warm(&self) {
        self.cluster.warm().await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.diff_all(context, call_deadline(context, READ_TIMEOUT)).await? {
            (pending, total) if pending.is_empty() => {
                Observed::Done { evidence: format!("all {total} objects are as applied") }
            }
            (pending, total) => {
                let evidence = format!("{} of {total} objects differ: {}", pending.len(), abbreviate_list(&pending));
                Observed::NotDone { evidence, before: Value::Null }
            }
        })
    }

    /// Sends one patch per object, in dependency order. Applying is idempotent, and observing shows which objects
    /// remain.
    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let manifests = self.load_manifests(deadline).await?;
        let discovery = DiscoveryCache::default();
        let mut progress = Progress::new("applied", manifests.len());
        for manifest in &manifests {
            let prepared = self.prepare(context, &discovery, manifest, deadline).await;
            let (Target { resource, object_ref }, patch) = prepared.map_err(|error| progress.annotate(error))?;
            let patched =
                self.cluster.patch_with(context, &resource, &object_ref, &self.patch_params(), &patch, deadline).await;
            let explain = |failure| retry_if_missing(add_context(manifest, failure));
            progress.record(patched.map_err(|error| error.map_failure(explain)))?;
        }
        Ok(Applied::Accepted { evidence: format!("applied {} objects of {}", manifests.len(), self.path.display()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
