//! Replaces a diverged cluster with a clone of the primary one.
//!
//! The operator bootstraps a cluster only when it is created. So the volumes are retained, the new manifest is stored in
//! a ConfigMap, and only then is anything deleted. An interrupted attempt continues from that ConfigMap.
//! <https://cloudnative-pg.io/documentation/current/bootstrap/#bootstrap-from-a-live-cluster-pg_basebackup>

use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::resource::{ClusterObject, FENCED_INSTANCES, Handle, RETAINED_BYTES, RETAINED_VOLUMES, clusters};
use super::settings::{CloudnativepgRejoin, MANIFEST_SUFFIX};
use crate::kubernetes::api::cluster::MAX_CHANGED_OBJECTS;
use crate::kubernetes::api::markers;
use crate::kubernetes::api::object::{ObjectRef, items, resource, value_at};
use crate::kubernetes::scaling::quantity::json_quantity;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::{WriteFailure, one_line};
use crate::sdk::readiness::SERVICE_RULE;
use crate::sdk::rejoin::receipt::{Proof, Receipt};
use crate::sdk::rejoin::steps::{Comparison, OldData, Replacement, replace};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};
use model::Readiness;

/// The time that one attempt waits for deleted objects to disappear.
const DELETION_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The annotation that lets a new cluster write to an archive that is not empty.
const SKIP_ARCHIVE_CHECK: &str = "cnpg.io/skipEmptyWalArchiveCheck";
/// The key in the ConfigMap.
const RECORD_KEY: &str = "rejoin.json";

/// What is needed to finish once the Cluster is deleted.
#[derive(Serialize, Deserialize)]
struct Record {
    manifest: DynamicObject,
    /// The UIDs of the claims to delete. No other claim is deleted, also if the record is stale.
    claims: Vec<String>,
    /// The UID of the Cluster that is replaced.
    replaces: Option<String>,
    /// The names of the Services that it owned.
    #[serde(default)]
    services: Vec<String>,
}

fn config_maps() -> ApiResource {
    resource("", "v1", "ConfigMap", "configmaps")
}

fn claims() -> ApiResource {
    resource("", "v1", "PersistentVolumeClaim", "persistentvolumeclaims")
}

fn services() -> ApiResource {
    resource("", "v1", "Service", "services")
}

fn jobs() -> ApiResource {
    resource("batch", "v1", "Job", "jobs")
}

fn record_ref(handle: &Handle) -> ObjectRef {
    ObjectRef { name: format!("{}{MANIFEST_SUFFIX}", handle.object_ref.name), ..handle.object_ref.clone() }
}

async fn find_record(handle: &Handle, context: &ActionContext) -> Result<Option<DynamicObject>, Failure> {
    handle.api.find(&config_maps(), &record_ref(handle), call_deadline(context, READ_TIMEOUT)).await
}

/// True if an attempt has stored its record and has not finished.
pub(super) async fn is_interrupted(handle: &Handle, context: &ActionContext) -> Result<bool, Failure> {
    Ok(find_record(handle, context).await?.is_some())
}

fn parse_record(stored: &DynamicObject) -> Option<Record> {
    serde_json::from_str(stored.data["data"][RECORD_KEY].as_str()?).ok()
}

/// True if an attempt has created this Cluster, and ended before it had handed the Services over.
pub(super) async fn is_unfinished(
    handle: &Handle,
    context: &ActionContext,
    state: &ClusterObject,
) -> Result<bool, Failure> {
    let record = find_record(handle, context).await?.as_ref().and_then(parse_record);
    Ok(record.is_some_and(|record| is_successor(&state.0, &record)))
}

fn is_successor(cluster: &DynamicObject, record: &Record) -> bool {
    record.replaces.is_some() && cluster.uid() != record.replaces
}

/// Lists the objects of a kind that the operator has made for the cluster.
async fn list(handle: &Handle, context: &ActionContext, kind: &ApiResource) -> Result<Vec<DynamicObject>, Failure> {
    let (namespace, labels) =
        (handle.object_ref.namespace.as_deref(), format!("cnpg.io/cluster={}", handle.object_ref.name));
    handle.api.list(kind, namespace, Some(&labels), MAX_CHANGED_OBJECTS, call_deadline(context, READ_TIMEOUT)).await
}

/// Deletes an object. The objects that a Cluster owns are left, because the other clusters trust its Secrets.
async fn delete(
    handle: &Handle,
    context: &ActionContext,
    kind: &ApiResource,
    object: &DynamicObject,
) -> ActionResult<()> {
    if object.metadata.deletion_timestamp.is_some() {
        return Ok(());
    }
    let (object_ref, uid) = (ObjectRef::from_object(object), object.uid().unwrap_or_default());
    let params = if kind.kind == "Cluster" { DeleteParams::orphan() } else { DeleteParams::background() };
    match handle.api.delete_with(context, kind, &object_ref, &uid, params, call_deadline(context, WRITE_TIMEOUT)).await
    {
        Err(ActionError::Write(WriteFailure(failure))) if failure.kind == FailureKind::Missing => Ok(()),
        result => result,
    }
}

fn archives_wal(state: &ClusterObject) -> bool {
    let mut plugins = items(value_at(&state.0, "/spec/plugins")).iter();
    !value_at(&state.0, "/spec/backup/barmanObjectStore").is_null()
        || plugins.any(|plugin| plugin["isWALArchiver"] == true)
}

/// Fails if the cluster cannot be deleted and created again without harm.
pub(super) async fn check(
    handle: &Handle,
    context: &ActionContext,
    state: &ClusterObject,
    params: &CloudnativepgRejoin,
) -> Result<(), Failure> {
    if archives_wal(state) && !params.reuse_archive {
        return Err(state.refusal(
            "has to be cloned anew, and a clone needs an empty WAL archive; create it again with another `serverName`, \
             or set `reuse_archive`",
        ));
    }
    // Every manifest has `instances`, so whatever would set that back would also create the Cluster again.
    // A deploy waits for a person.
    let revert = handle.check_revert(context, state, "instances").await;
    match revert.filter(|finding| !finding.seen.contains_key(SERVICE_RULE)) {
        Some(finding) if !matches!(finding.verdict, Readiness::Ready) => Err(state.refusal(&format!(
            "has to be cloned anew, but {} would create it again as it was; suspend that, or clone it through it",
            finding.subject
        ))),
        _ => Ok(()),
    }
}

/// Returns the manifest of a Cluster that is like `state`, but is bootstrapped from `primary` and follows it.
fn clone_manifest(state: &ClusterObject, primary: &str) -> DynamicObject {
    let mut spec = value_at(&state.0, "/spec").clone();
    let mut bootstrap = json!({ "source": primary });
    // The operator maintains the application's database and password by these keys, after a later promotion.
    for method in ["initdb", "recovery", "pg_basebackup"] {
        for key in ["database", "owner", "secret"] {
            if let Some(value) = spec["bootstrap"][method].get(key) {
                bootstrap[key] = value.clone();
            }
        }
    }
    spec["bootstrap"] = json!({ "pg_basebackup": bootstrap });
    if let Some(replica) = spec["replica"].as_object_mut() {
        replica.remove("promotionToken");
        replica.extend(["primary", "source"].map(|key| (key.to_owned(), json!(primary))));
    }
    let mut manifest = DynamicObject::new(&state.0.name_any(), &clusters()).data(json!({ "spec": spec }));
    manifest.metadata.namespace = state.0.namespace();
    manifest.metadata.labels.clone_from(&state.0.metadata.labels);
    let mut annotations = state.0.annotations().clone();
    annotations.retain(|key, _| key != FENCED_INSTANCES && !key.starts_with("failoverd/"));
    if archives_wal(state) {
        annotations.insert(SKIP_ARCHIVE_CHECK.to_owned(), "enabled".to_owned());
    }
    manifest.metadata.annotations = Some(annotations);
    manifest
}

/// Returns the Services that the operator has made for the Cluster.
async fn owned_services(
    handle: &Handle,
    context: &ActionContext,
    state: &ClusterObject,
) -> Result<Vec<DynamicObject>, Failure> {
    let (mut owned, uid) = (list(handle, context, &services()).await?, state.0.uid().unwrap_or_default());
    owned.retain(|service| service.owner_references().iter().any(|owner| owner.uid == uid));
    Ok(owned)
}

/// Tries, without changing anything, the requests that follow the deletion of the Cluster.
pub(super) async fn rehearse(
    handle: &Handle,
    context: &ActionContext,
    state: &ClusterObject,
    primary: &str,
) -> Result<(), Failure> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    handle.api.dry_run_create(&clusters(), &clone_manifest(state, primary), deadline).await?;
    list(handle, context, &jobs()).await?;
    if let Some(service) = owned_services(handle, context, state).await?.first() {
        let (service, patch) = (ObjectRef::from_object(service), owner_patch(&state.0));
        handle.api.dry_run_patch(&services(), &service, &PatchParams::default(), &patch, deadline).await?;
    }
    Ok(())
}

/// The volumes of a Cluster on their way through the steps of a rejoin.
struct Volumes<'a> {
    handle: &'a Handle,
    context: &'a ActionContext,
    state: &'a ClusterObject,
    primary: &'a str,
    claims: Vec<DynamicObject>,
    /// The volumes as the API server has returned them from the patch.
    retained: Vec<DynamicObject>,
}

impl Volumes<'_> {
    fn names(&self) -> String {
        self.retained.iter().map(DynamicObject::name_any).collect::<Vec<_>>().join(", ")
    }
}

impl OldData for Volumes<'_> {
    /// The fence is a step of its own, and a server that it has stopped cannot be compared.
    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        Ok(Comparison::MayDiffer)
    }

    /// Makes the volumes of the primary instance outlive their claims.
    async fn save(&mut self) -> ActionResult<Option<String>> {
        let (context, primary) = (self.context, self.state.text("/status/currentPrimary"));
        let is_primary =
            |claim: &DynamicObject| claim.labels().get("cnpg.io/instanceName").is_some_and(|name| name == primary);
        let is_known = self.claims.iter().any(is_primary);
        let kind = resource("", "v1", "PersistentVolume", "persistentvolumes");
        let patch = Patch::Merge(json!({
            "metadata": { "annotations": markers::annotations(context) },
            "spec": { "persistentVolumeReclaimPolicy": "Retain" },
        }));
        for claim in &self.claims {
            if let Some(name) = value_at(claim, "/spec/volumeName").as_str()
                && (!is_known || is_primary(claim))
            {
                let volume = ObjectRef { namespace: None, name: name.to_owned() };
                let deadline = call_deadline(context, WRITE_TIMEOUT);
                self.retained.push(self.handle.api.patch_object(context, &kind, &volume, &patch, deadline).await?);
            }
        }
        Ok((!self.retained.is_empty()).then(|| describe_volumes(&self.names())))
    }

    fn count(&self) -> Option<u64> {
        None
    }

    async fn prove(&mut self, _place: &str) -> Result<Proof, Failure> {
        let is_lost = |volume: &&DynamicObject| {
            value_at(volume, "/spec/persistentVolumeReclaimPolicy") != "Retain"
                || volume.metadata.deletion_timestamp.is_some()
        };
        if let Some(volume) = self.retained.iter().find(is_lost) {
            return Err(Failure::refused(format!(
                "the PersistentVolume {} would be deleted with its claim",
                volume.name_any()
            )));
        }
        let capacities = self.retained.iter().map(|volume| json_quantity(value_at(volume, "/spec/capacity/storage")));
        Ok(Proof { bytes: capacities.sum::<Option<f64>>().map(|bytes| bytes as u64), host: None })
    }

    async fn record(&mut self, receipt: &Receipt) -> ActionResult<()> {
        let (handle, context, state) = (self.handle, self.context, self.state);
        let mut manifest = clone_manifest(state, self.primary);
        let names = if receipt.stranded().saved_to.is_some() { self.names() } else { String::new() };
        manifest.annotations_mut().insert(RETAINED_VOLUMES.to_owned(), names);
        if let Some(bytes) = receipt.bytes() {
            manifest.annotations_mut().insert(RETAINED_BYTES.to_owned(), bytes.to_string());
        }
        let services = owned_services(handle, context, state).await?.iter().map(DynamicObject::name_any).collect();
        let claims = self.claims.iter().filter_map(DynamicObject::uid).collect();
        let record = Record { manifest, claims, replaces: state.0.uid(), services };
        if let Some(earlier) = find_record(handle, context).await? {
            delete(handle, context, &config_maps(), &earlier).await?;
        }
        let mut stored = DynamicObject::new(&record_ref(handle).name, &config_maps())
            .data(json!({ "data": { RECORD_KEY: json!(record).to_string() } }));
        stored.metadata.namespace.clone_from(&handle.object_ref.namespace);
        handle.api.create_object(context, &config_maps(), &stored, call_deadline(context, WRITE_TIMEOUT)).await?;
        Ok(())
    }
}

impl Replacement for Volumes<'_> {
    async fn prepare(&mut self) -> ActionResult<()> {
        Ok(rehearse(self.handle, self.context, self.state, self.primary).await?)
    }

    async fn swap(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        delete(self.handle, self.context, &clusters(), &self.state.0).await?;
        finish(self.handle, self.context).await
    }
}

/// Describes the place of a saved copy.
pub(super) fn describe_volumes(names: &str) -> String {
    format!("the PersistentVolumes {}", one_line(names))
}

/// Replaces a Cluster by a clone of `primary`.
pub(super) async fn run(
    handle: &Handle,
    context: &ActionContext,
    state: &ClusterObject,
    primary: &str,
    discard: bool,
) -> ActionResult<()> {
    let claims = list(handle, context, &claims()).await?;
    replace(&mut Volumes { handle, context, state, primary, claims, retained: Vec::new() }, discard).await.map(drop)
}

/// Deletes the instances of a Cluster that is gone. Returns true once nothing is left of them.
async fn remove_instances(handle: &Handle, context: &ActionContext, record: &Record) -> ActionResult<bool> {
    // The operator would replace the pods of a Cluster that still exists.
    if handle.api.find(&clusters(), &handle.object_ref, call_deadline(context, READ_TIMEOUT)).await?.is_some() {
        return Ok(false);
    }
    // The job of an unfinished clone has the name that the next one needs.
    for job in list(handle, context, &jobs()).await? {
        if job.labels().contains_key("cnpg.io/instanceName") {
            delete(handle, context, &jobs(), &job).await?;
        }
    }
    let pods = resource("", "v1", "Pod", "pods");
    let mut instances = list(handle, context, &pods).await?;
    // Poolers have the label of the cluster too.
    instances.retain(|pod| pod.labels().contains_key("cnpg.io/instanceName"));
    for pod in &instances {
        delete(handle, context, &pods, pod).await?;
    }
    let left = list(handle, context, &claims()).await?;
    for claim in &left {
        if !record.claims.contains(&claim.uid().unwrap_or_default()) {
            let name = ObjectRef::from_object(claim);
            return Err(ActionError::refused(format!(
                "the claim {name} is new, and the clone would adopt it; remove it"
            )));
        }
        delete(handle, context, &claims(), claim).await?;
    }
    Ok(instances.is_empty() && left.is_empty())
}

/// Waits until the old cluster is gone, and creates the new one.
async fn create(handle: &Handle, context: &ActionContext, record: &Record) -> ActionResult<DynamicObject> {
    let give_up = call_deadline(context, DELETION_TIMEOUT.min(context.remaining() / 2));
    while !remove_instances(handle, context, record).await? {
        if Instant::now() >= give_up {
            return Err(Failure::retryable("the old Cluster, its pods or its claims are still being deleted").into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let mut manifest = record.manifest.clone();
    manifest.annotations_mut().extend(markers::annotations(context));
    handle.api.create_object(context, &clusters(), &manifest, call_deadline(context, WRITE_TIMEOUT)).await
}

fn owner_patch(cluster: &DynamicObject) -> Patch<Value> {
    let ApiResource { api_version, kind, .. } = clusters();
    let (name, uid) = (cluster.name_any(), cluster.uid());
    let owner = json!({ "apiVersion": api_version, "kind": kind, "name": name, "uid": uid, "controller": true });
    Patch::Merge(json!({ "metadata": { "ownerReferences": [owner] } }))
}

/// Creates the new Cluster from the record, and gives it the Services of the old one. The operator starts no instance
/// while one of them has no owner, and a new load balancer would have another address.
pub(super) async fn finish(handle: &Handle, context: &ActionContext) -> ActionResult<()> {
    let missing =
        || Failure::refused(format!("the ConfigMap {} with its manifest is missing or damaged", record_ref(handle)));
    let stored = find_record(handle, context).await?.ok_or_else(missing)?;
    let record = parse_record(&stored).ok_or_else(missing)?;
    if ObjectRef::from_object(&record.manifest) != handle.object_ref {
        return Err(missing().into());
    }
    let cluster = match handle.api.find(&clusters(), &handle.object_ref, call_deadline(context, READ_TIMEOUT)).await? {
        Some(cluster) if is_successor(&cluster, &record) => cluster,
        _ => create(handle, context, &record).await?,
    };
    for service in list(handle, context, &services()).await? {
        // The record of an earlier release names none.
        let was_owned = record.replaces.is_none() || record.services.contains(&service.name_any());
        if was_owned && service.owner_references().is_empty() {
            let (service, deadline) = (ObjectRef::from_object(&service), call_deadline(context, WRITE_TIMEOUT));
            handle.api.patch_object(context, &services(), &service, &owner_patch(&cluster), deadline).await?;
        }
    }
    delete(handle, context, &config_maps(), &stored).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clone_follows_the_primary_and_keeps_no_token_or_fence() {
        let spec = json!({
            "instances": 3,
            "bootstrap": { "initdb": { "database": "shop", "dataChecksums": true } },
            "replica": { "self": "east", "primary": "east", "source": "other", "promotionToken": "used" },
        });
        let mut object =
            DynamicObject::new("shop", &clusters()).within("db").data(json!({ "spec": spec, "status": {} }));
        object.metadata.uid = Some("1".into());
        object
            .annotations_mut()
            .extend([FENCED_INSTANCES, "failoverd/fenced", "team"].map(|key| (key.to_owned(), String::new())));
        let manifest = clone_manifest(&ClusterObject(object), "west");
        let expected = json!({ "spec": {
            "instances": 3,
            "bootstrap": { "pg_basebackup": { "source": "west", "database": "shop" } },
            "replica": { "self": "east", "primary": "west", "source": "west" },
        } });
        assert_eq!((&manifest.data, manifest.uid()), (&expected, None));
        assert_eq!(manifest.annotations().keys().collect::<Vec<_>>(), ["team"]);
    }
}
