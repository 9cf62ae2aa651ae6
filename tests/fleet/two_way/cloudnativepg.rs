//! Two CloudNativePG clusters of one instance each: `Cluster` resources on a real API server, real PostgreSQL, and a
//! double of the operator.
//!
//! The double follows <https://cloudnative-pg.io/documentation/current/replica_cluster/> and
//! <https://cloudnative-pg.io/documentation/current/fencing/>. Each region reaches the one API server through its own
//! proxy.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::api::{Api, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Client, ResourceExt};
use rustix::process::{Pid, Signal};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::Mutex;

use super::agent::secret_reference;
use super::database::{Database, Fault, Location, REGIONS};
use super::writers::{self, Connect};
use super::{by_region, example_lines};
use crate::child::{command, run};
use crate::inject::proxy::{Mode, Proxy};
use crate::kube::{ADMIN, BACKUP_CONTEXT, BackgroundTask, client};
use crate::kube_real::RealCluster;
use crate::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions, bin_dir, query};
use crate::{START_TIMEOUT, eventually, scratch_dir};

const EXAMPLE: &str = include_str!("../../../config/examples/cloudnativepg.toml");
const NAMESPACE: &str = "db";
const RECONCILE_INTERVAL: Duration = Duration::from_millis(200);
const HEALTHY: &str = "Cluster in healthy state";
const APPLYING: &str = "Applying configuration";
/// The phase in which the instance manager restarts the primary. `kubectl cnpg restart` sets it too.
pub const RESTARTING: &str = "Primary instance is being restarted in-place";
/// The time between a promotion and the restart that it needs, in which the primary takes writes.
const STANDBYS_TIME: Duration = Duration::from_secs(1);

/// Returns the name of a region's Cluster.
pub fn cluster_name(region: usize) -> String {
    format!("shop-{}", REGIONS[region])
}

fn api(client: &Client, group: &str, kind: &str) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
    if ["Namespace", "PersistentVolume", "CustomResourceDefinition", "ClusterRole", "ClusterRoleBinding"]
        .contains(&kind)
    {
        Api::all_with(client.clone(), &resource)
    } else {
        Api::namespaced_with(client.clone(), NAMESPACE, &resource)
    }
}

fn clusters(client: &Client) -> Api<DynamicObject> {
    api(client, "postgresql.cnpg.io", "Cluster")
}

async fn create(client: &Client, group: &str, kind: &str, mut object: Value) -> Result<()> {
    object["apiVersion"] = json!(format!("{group}/v1").trim_start_matches('/'));
    object["kind"] = json!(kind);
    api(client, group, kind).create(&PostParams::default(), &serde_json::from_value(object)?).await?;
    Ok(())
}

/// What the operator's admission webhook refuses (`internal/webhook/v1/cluster_webhook.go`), as rules and messages.
const WEBHOOK_RULES: [(&str, &str); 6] = [
    (
        "!has(self.spec.replica.promotionToken) || self.spec.replica.primary == self.metadata.name",
        "a replica cluster cannot have a promotion token",
    ),
    (
        "!has(self.spec.replica.promotionToken) || !has(self.spec.replica.minApplyDelay)",
        "a delay excludes a promotion token",
    ),
    ("!has(self.spec.replica.enabled)", "enabled excludes primary"),
    (
        "self.spec.externalClusters.exists(other, other.name == self.spec.replica.source)",
        "the source is no external cluster",
    ),
    (
        "self.spec.externalClusters.exists(other, other.name == self.spec.replica.primary)",
        "the primary is no external cluster",
    ),
    (
        "self.spec.replica.primary == oldSelf.spec.replica.primary || !self.?status.switchReplicaClusterStatus.inProgress.orValue(false)",
        "the role cannot change during a demotion",
    ),
];

/// Returns a minimal definition of `Cluster`.
fn definition() -> Value {
    let object = |properties: Value| json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": properties });
    let (text, switch) = (json!({ "type": "string", "maxLength": 1000 }), json!({ "type": "boolean" }));
    let replica =
        json!({ "primary": text, "source": text, "promotionToken": text, "minApplyDelay": text, "enabled": switch });
    let others = json!({ "type": "array", "maxItems": 10, "items": object(json!({ "name": text })) });
    let spec = object(json!({ "replica": object(replica), "externalClusters": others }));
    let status = object(json!({ "switchReplicaClusterStatus": object(json!({ "inProgress": switch })) }));
    let rules = WEBHOOK_RULES.map(|(rule, message)| json!({ "rule": rule, "message": message }));
    let schema = json!({ "type": "object", "properties": { "spec": spec, "status": status }, "x-kubernetes-validations": rules });
    json!({
        "metadata": { "name": "clusters.postgresql.cnpg.io" },
        "spec": {
            "group": "postgresql.cnpg.io",
            "scope": "Namespaced",
            "names": { "kind": "Cluster", "plural": "clusters" },
            "versions": [{
                "name": "v1", "served": true, "storage": true, "subresources": { "status": {} },
                "schema": { "openAPIV3Schema": schema },
            }],
        },
    })
}

/// The operator and the instance manager of one region.
struct Operator {
    name: String,
    server: Postgres,
    /// The port of the other region's proxy.
    upstream: u16,
    /// False while the region is killed or frozen.
    is_alive: bool,
    is_running: bool,
    /// The UID of the Cluster that the data belongs to, which also names its volume.
    uid: Option<String>,
    /// The time of the promotion, or of the start of the smart shutdown.
    waiting_since: Option<Instant>,
    last_error: String,
}

impl Operator {
    async fn set_running(&mut self, is_running: bool) -> Result<()> {
        match (std::mem::replace(&mut self.is_running, false), is_running) {
            (true, false) => self.server.stop().await?,
            (false, true) => self.server.restart().await?,
            _ => {}
        }
        self.is_running = is_running;
        Ok(())
    }

    /// Like `serviceReconciler` in `internal/controller/cluster_create.go`, goes no further if the Service is not the
    /// Cluster's. Nor if it is gone, because clients would have lost its address.
    async fn reconcile_service(&self, client: &Client, cluster: &DynamicObject) -> Result<()> {
        let name = format!("{}-rw", self.name);
        if let Some(service) = api(client, "", "Service").get_opt(&name).await? {
            let owner = service.owner_references().iter().find(|owner| owner.controller == Some(true));
            ensure!(owner.map(|owner| owner.uid.clone()) == cluster.uid(), "the Service is not owned by the Cluster");
            return Ok(());
        }
        ensure!(self.uid.is_none(), "the Service was deleted");
        let owner = json!({ "apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster", "name": self.name, "uid": cluster.uid(), "controller": true });
        let metadata = json!({ "name": name, "labels": { "cnpg.io/cluster": self.name }, "ownerReferences": [owner] });
        create(client, "", "Service", json!({ "metadata": metadata, "spec": { "ports": [{ "port": 5432 }] } })).await
    }

    /// Creates the instance of a new Cluster. Fails if that would destroy data that was not retained.
    async fn bootstrap(&mut self, client: &Client, cluster: &DynamicObject) -> Result<()> {
        let instance = format!("{}-1", self.name);
        if let Some(old) = &self.uid {
            ensure!(
                api(client, "", "PersistentVolumeClaim").get_opt(&instance).await?.is_none(),
                "the old claim exists"
            );
            ensure!(api(client, "batch", "Job").get_opt(&instance).await?.is_none(), "the old job exists");
            let volume = api(client, "", "PersistentVolume").get(&format!("pv-{old}")).await?;
            ensure!(volume.data["spec"]["persistentVolumeReclaimPolicy"] == "Retain", "the old volume was deleted");
            let spec = &cluster.data["spec"];
            ensure!(spec["bootstrap"] == json!({ "pg_basebackup": { "source": spec["replica"]["source"] } }), "{spec}");
            self.is_running = false;
            self.server.replace_with_clone(self.upstream).await?;
        }
        self.uid = cluster.uid();
        let volume = format!("pv-{}", cluster.uid().unwrap_or_default());
        let metadata =
            json!({ "name": instance, "labels": { "cnpg.io/cluster": self.name, "cnpg.io/instanceName": instance } });
        let (size, modes) = (json!({ "storage": "1Gi" }), ["ReadWriteOnce"]);
        let spec = json!({ "capacity": size, "accessModes": modes, "hostPath": { "path": "/none" }, "persistentVolumeReclaimPolicy": "Delete" });
        create(client, "", "PersistentVolume", json!({ "metadata": { "name": volume }, "spec": spec })).await?;
        let spec = json!({ "accessModes": modes, "resources": { "requests": size }, "volumeName": volume });
        create(client, "", "PersistentVolumeClaim", json!({ "metadata": metadata, "spec": spec })).await?;
        // It stays, like the job of a clone that never finished.
        let template =
            json!({ "spec": { "restartPolicy": "Never", "containers": [{ "name": "copy", "image": "none" }] } });
        create(
            client,
            "batch",
            "Job",
            json!({ "metadata": metadata, "spec": { "suspend": true, "template": template } }),
        )
        .await?;
        // The controller that removes this finalizer does not run here.
        let unprotected = Patch::Merge(json!({ "metadata": { "finalizers": null } }));
        api(client, "", "PersistentVolumeClaim").patch(&instance, &PatchParams::default(), &unprotected).await?;
        let spec = json!({ "containers": [{ "name": "postgres", "image": "none" }] });
        create(client, "", "Pod", json!({ "metadata": metadata, "spec": spec })).await
    }

    async fn demotion_token(&self) -> Result<String> {
        let mut control_data = command(bin_dir().join("pg_controldata"));
        control_data.env("LC_ALL", "C").arg(self.server.data_dir());
        let output = run(control_data, START_TIMEOUT).await?;
        let field = |name: &str| output.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let content = json!({
            "databaseSystemIdentifier": field("Database system identifier:"),
            "latestCheckpointTimelineID": field("Latest checkpoint's TimeLineID:"),
            "latestCheckpointREDOLocation": field("Latest checkpoint's REDO location:"),
        });
        Ok(STANDARD.encode(content.to_string()))
    }

    /// A replica cluster runs with `archive_mode = always`, and a primary with `on` (`pkg/postgres/configuration.go`).
    async fn leave_recovery(&self) -> Result<()> {
        self.server.sql("ALTER SYSTEM SET archive_mode = on").await?;
        self.server.sql("SELECT pg_reload_conf()").await?;
        self.server.promote().await
    }

    /// Promotes the server, if it is exactly at the token's checkpoint or there is no token. Returns the new status.
    async fn promote(&self, token: &Value, status: &Value) -> Result<Value> {
        let Some(text) = token.as_str().filter(|_| *token != status["lastPromotionToken"]) else {
            self.leave_recovery().await?;
            return Ok(json!({ "phase": APPLYING }));
        };
        let content: Value = serde_json::from_slice(&STANDARD.decode(text)?)?;
        let redo = content["latestCheckpointREDOLocation"].as_str().context("the token has no location")?;
        self.server.sql("CHECKPOINT").await?;
        let lead: i64 =
            self.server.value(&format!("SELECT redo_lsn - '{redo}' FROM pg_control_checkpoint()")).await?.parse()?;
        ensure!(lead >= 0, "it is behind the token");
        if lead > 0 {
            return Ok(json!({ "phase": "Cluster is unrecoverable and needs manual intervention" }));
        }
        self.leave_recovery().await?;
        Ok(json!({ "lastPromotionToken": token, "phase": APPLYING }))
    }

    /// Restarts a primary, as after each promotion, which changes `archive_mode`. Like
    /// `TryShuttingDownSmartFast` in `pkg/management/postgres/instance.go`, it first refuses logins and waits for the open
    /// sessions. Returns the new status once the phase has ended.
    async fn restart_in_place(&mut self, cluster: &DynamicObject) -> Result<Option<Value>> {
        let is_restarting = cluster.data["status"]["phase"] == RESTARTING;
        let pid_file = self.server.data_dir().join("postmaster.pid");
        let Some(since) = self.waiting_since else {
            if is_restarting {
                let pid = std::fs::read_to_string(&pid_file)?.lines().next().unwrap_or_default().parse()?;
                rustix::process::kill_process(Pid::from_raw(pid).context("no process")?, Signal::TERM)?;
            }
            self.waiting_since = Some(Instant::now());
            return Ok(None);
        };
        let timeout = Duration::from_secs(cluster.data["spec"]["smartShutdownTimeout"].as_u64().unwrap_or(180));
        let phase = if !is_restarting && since.elapsed() >= STANDBYS_TIME {
            RESTARTING
        } else if is_restarting && (since.elapsed() >= timeout || !pid_file.exists()) {
            if pid_file.exists() {
                self.server.stop().await?;
            }
            self.server.restart().await?;
            HEALTHY
        } else {
            return Ok(None);
        };
        self.waiting_since = None;
        Ok(Some(json!({ "phase": phase })))
    }

    /// Takes one step towards the spec.
    async fn reconcile(&mut self, client: &Client) -> Result<()> {
        let cluster = clusters(client).get_opt(&self.name).await?;
        let Some(cluster) = cluster.filter(|cluster| cluster.metadata.deletion_timestamp.is_none()) else {
            return self.set_running(false).await;
        };
        if cluster.uid() != self.uid {
            self.reconcile_service(client, &cluster).await?;
            return self.bootstrap(client, &cluster).await;
        }
        let (replica, status) = (&cluster.data["spec"]["replica"], &cluster.data["status"]);
        let (is_replica, is_standby) =
            (replica["primary"] != self.name, self.server.data_dir().join("standby.signal").exists());
        let is_fenced = cluster.annotations().get("cnpg.io/fencedInstances").is_some_and(|list| list == r#"["*"]"#);
        let is_restart_due = status["phase"] == APPLYING || status["phase"] == RESTARTING;
        let change = if status["switchReplicaClusterStatus"]["inProgress"] == true {
            self.set_running(false).await?;
            self.server.set_upstream(self.upstream)?;
            json!({ "demotionToken": self.demotion_token().await?, "switchReplicaClusterStatus": { "inProgress": false } })
        } else if is_replica && !is_standby {
            json!({ "switchReplicaClusterStatus": { "inProgress": true } })
        } else if !is_replica && is_standby && self.is_running && !is_fenced {
            self.promote(&replica["promotionToken"], status).await?
        } else if is_restart_due && self.is_running && !is_fenced {
            let Some(change) = self.restart_in_place(&cluster).await? else { return Ok(()) };
            change
        } else {
            self.waiting_since = None;
            self.set_running(!is_fenced).await?;
            let ready = i32::from(!is_fenced);
            if status["readyInstances"] == ready && !is_restart_due {
                return Ok(());
            }
            json!({ "readyInstances": ready, "currentPrimary": format!("{}-1", self.name), "phase": HEALTHY })
        };
        clusters(client)
            .patch_status(&self.name, &PatchParams::default(), &Patch::Merge(json!({ "status": change })))
            .await?;
        Ok(())
    }
}

async fn operate(operator: &Mutex<Operator>, client: &Client) {
    loop {
        tokio::time::sleep(RECONCILE_INTERVAL).await;
        let mut operator = operator.lock().await;
        if operator.is_alive
            && let Err(error) = operator.reconcile(client).await
        {
            operator.last_error = format!("{error:#}");
        }
    }
}

/// The distributed topology.
pub struct Topology {
    // Declared first: the double must stop before the servers that it uses.
    _background: BackgroundTask,
    operators: Arc<[Mutex<Operator>; 2]>,
    direct_urls: [String; 2],
    public_urls: [String; 2],
    entries: [Proxy; 2],
    api_entries: [Proxy; 2],
    client: Client,
    _kubernetes: RealCluster,
    dir: TempDir,
}

impl Topology {
    /// Starts both clusters. The kubeconfig has only the permissions that `binary` prints for the example.
    pub async fn start(binary: &str) -> Result<Self> {
        let (kubernetes, dir) = (RealCluster::start().await?, scratch_dir("cloudnativepg")?);
        let admin = client(kubernetes.kubeconfig(), BACKUP_CONTEXT).await?;
        create(&admin, "apiextensions.k8s.io", "CustomResourceDefinition", definition()).await?;
        create(&admin, "", "Namespace", json!({ "metadata": { "name": NAMESPACE } })).await?;
        grant_permissions(&admin, binary).await?;
        let settings = [("wal_keep_size", "64MB"), ("archive_mode", "always"), ("archive_command", "true")];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let primary = Postgres::primary(PgOptions { settings, ..Default::default() }).await?;
        primary.sql("CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
        primary.sql(&format!("CREATE ROLE failoverd LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_monitor")).await?;
        let first = Proxy::to_port(primary.port()).await?;
        let standby = primary.standby(StandbyOptions { through: Some(first.port()), ..Default::default() }).await?;
        let entries = [first, Proxy::to_port(standby.port()).await?];
        let direct_urls = [primary.url(), standby.url()];
        let public_urls = [0, 1].map(|region| primary.url_through(entries[region].port()));
        let external =
            [0, 1].map(|region| json!({ "name": cluster_name(region), "connectionParameters": { "host": "double" } }));
        for region in 0..2 {
            let replica = json!({ "primary": cluster_name(0), "source": cluster_name(1 - region) });
            let spec =
                json!({ "instances": 1, "smartShutdownTimeout": 1, "replica": replica, "externalClusters": external });
            let cluster = json!({ "metadata": { "name": cluster_name(region) }, "spec": spec });
            let attempt = async || create(&admin, "postgresql.cnpg.io", "Cluster", cluster.clone()).await;
            eventually(START_TIMEOUT, "the definition to be served", attempt).await?;
        }
        let operator = |region: usize, server| {
            let (name, upstream) = (cluster_name(region), entries[1 - region].port());
            let last_error = String::new();
            Mutex::new(Operator {
                name,
                server,
                upstream,
                is_alive: true,
                is_running: true,
                uid: None,
                waiting_since: None,
                last_error,
            })
        };
        let operators = Arc::new([operator(0, primary), operator(1, standby)]);
        let (shared, kubeconfig) = (Arc::clone(&operators), kubernetes.kubeconfig().to_owned());
        let (background, ()) = BackgroundTask::start("operator", move |report, stopped| async move {
            let Ok(own) = client(&kubeconfig, BACKUP_CONTEXT).await else { return };
            let _ = report.send(Ok(()));
            tokio::select! {
                _ = stopped => {}
                () = operate(&shared[0], &own) => {}
                () = operate(&shared[1], &own) => {}
            }
        })
        .await?;
        let api_port = kubernetes.url().rsplit(':').next().context("no port")?.parse()?;
        let api_entries = [Proxy::to_port(api_port).await?, Proxy::to_port(api_port).await?];
        write_kubeconfig(dir.path(), &kubernetes.kubeconfig().with_file_name("ca.crt"), &api_entries)?;
        secret_reference(&dir.path().join("pgpass"), &format!("*:*:*:failoverd:{PASSWORD}\n"))?;
        Ok(Self {
            _background: background,
            operators,
            direct_urls,
            public_urls,
            entries,
            api_entries,
            client: admin,
            _kubernetes: kubernetes,
            dir,
        })
    }

    /// Returns the kubeconfig, which has a context for each region.
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.path().join("kubeconfig")
    }

    /// Returns the `Cluster` resources of both regions.
    pub fn clusters(&self) -> Api<DynamicObject> {
        clusters(&self.client)
    }
}

/// Grants a group named like each region what `failoverd rbac` prints for that region's cluster.
async fn grant_permissions(admin: &Client, binary: &str) -> Result<()> {
    for region in REGIONS {
        let mut rbac = command(binary);
        rbac.arg("rbac").arg(crate::repository_file("config/examples/cloudnativepg.toml"));
        rbac.arg(format!("--document={region}")).args(["--group", region]);
        // Both regions share the API server, so their roles need different names.
        let manifests = run(rbac, START_TIMEOUT).await?.replace("name: failoverd\n", &format!("name: {region}\n"));
        for manifest in manifests.split("---\n").filter(|manifest| manifest.contains("\nkind: ")) {
            let object: Value = serde_saphyr::from_str(manifest)?;
            let kind = object["kind"].as_str().context("a manifest has no kind")?.to_owned();
            create(admin, "rbac.authorization.k8s.io", &kind, object).await?;
        }
    }
    Ok(())
}

fn write_kubeconfig(dir: &Path, ca: &Path, entries: &[Proxy; 2]) -> Result<()> {
    let cluster = |region: usize| {
        let server = format!("https://{}", entries[region].addr());
        json!({ "name": REGIONS[region], "cluster": { "server": server, "certificate-authority": ca } })
    };
    let contexts = REGIONS.map(|name| json!({ "name": name, "context": { "cluster": name, "user": name } }));
    let users =
        REGIONS.map(|name| json!({ "name": name, "user": { "token": ADMIN.1, "as": name, "as-groups": [name] } }));
    let config = json!({ "apiVersion": "v1", "kind": "Config", "clusters": [cluster(0), cluster(1)], "contexts": contexts, "users": users });
    secret_reference(&dir.join("kubeconfig"), &config.to_string()).map(drop)
}

#[async_trait(?Send)]
impl Database for Topology {
    fn declaration(&self, _dir: &Path) -> Result<String> {
        let urls = by_region(|region| format!("\"postgresql://failoverd@{}/postgres\"", self.entries[region].addr()));
        Ok(example_lines(EXAMPLE, &[("url", urls)]))
    }

    fn env(&self) -> Vec<(String, String)> {
        let path = |name| self.dir.path().join(name).display().to_string();
        vec![("KUBECONFIG".into(), path("kubeconfig")), ("PGPASSFILE".into(), path("pgpass"))]
    }

    fn connect(&self) -> Connect {
        writers::postgres
    }

    fn urls(&self, region: usize, client: Location) -> Vec<String> {
        let urls = if client == Location::Inside { &self.direct_urls } else { &self.public_urls };
        vec![urls[region].clone()]
    }

    fn proxies(&self, region: usize) -> Vec<&Proxy> {
        vec![&self.entries[region], &self.api_entries[region]]
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        let mut operator = self.operators[region].lock().await;
        (operator.is_alive, operator.is_running) = (false, false);
        operator.server.kill9();
        self.api_entries[region].set(Mode::Refuse).await
    }

    async fn restart(&mut self, region: usize) -> Result<()> {
        self.operators[region].lock().await.is_alive = true;
        self.api_entries[region].set(Mode::Pass).await
    }

    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        let mut operator = self.operators[region].lock().await;
        operator.is_alive = signal == Signal::CONT;
        if operator.is_alive {
            return operator.server.sigcont();
        }
        operator.server.sigstop()?;
        self.api_entries[region].set(Mode::Blackhole).await
    }

    /// No promotion token may be left behind either.
    async fn is_standby(&self, region: usize) -> Result<bool> {
        for name in [cluster_name(0), cluster_name(1)] {
            let cluster = self.clusters().get(&name).await?;
            ensure!(cluster.data["spec"]["replica"]["promotionToken"].is_null(), "{name} has a promotion token");
        }
        let streaming = "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'";
        Ok(!query(&self.direct_urls[region], streaming).await?.is_empty())
    }

    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>> {
        let rows = query(&self.direct_urls[region], "SELECT id FROM writes").await?;
        rows.into_iter().flatten().flatten().map(|id| id.parse().context("an ID is a number")).collect()
    }

    /// The volume is retained as a whole, which the double checks before it clones.
    fn counts_stranded_writes(&self, _fault: Fault) -> bool {
        false
    }

    fn log(&self) -> String {
        let errors = self.operators.iter().filter_map(|operator| Some(operator.try_lock().ok()?.last_error.clone()));
        format!("\nlast errors of the double: {:?}", errors.collect::<Vec<_>>())
    }
}
