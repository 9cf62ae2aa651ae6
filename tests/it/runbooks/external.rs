//! Helpers that set up and inspect a runbook's external systems: psql, pg_dump, kubectl, the AWS CLI, and test doubles
//! for controllers that cannot run here.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::{ApiResource, DynamicObject};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::example_env::ExampleEnv;
use fleet::aws::moto::Moto;
use fleet::child::command;
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::servers::postgres::bin_dir;
use fleet::venv_bin;

/// Interval at which a test double polls for work.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a statement with `psql` and returns its output.
pub fn psql(url: &str, statement: &str) -> Result<String> {
    psql_with(&["-q"], url, statement)
}

/// Like [`psql`], with these flags. Without `-q` the output includes command tags.
pub fn psql_with(flags: &[&str], url: &str, statement: &str) -> Result<String> {
    let mut psql = command(bin_dir().join("psql"));
    let output =
        psql.args(flags).args(["-X", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", statement]).arg(url).output()?;
    ensure!(output.status.success(), "psql: {statement}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the URL of another database on the same server.
pub fn database_url(url: &str, name: &str) -> String {
    url.replace("/postgres?", &format!("/{name}?"))
}

/// Runs `redis-cli` and returns its output.
pub fn redis_cli(url: &str, args: &[&str]) -> Result<String> {
    let output = command("redis-cli").args(["--no-auth-warning", "-u", url]).args(args).output()?;
    ensure!(output.status.success(), "redis-cli: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Uploads a dump of a database to S3 as a backup.
pub async fn upload_backup(moto: &Moto, url: &str, region: &str, bucket: &str, key: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let mut pg_dump = command(bin_dir().join("pg_dump"));
    let output = pg_dump.args(["-F", "custom", "-f"]).arg(file.path()).args(["-d", url]).output()?;
    ensure!(output.status.success(), "pg_dump: {}", String::from_utf8_lossy(&output.stderr));
    upload_object(moto, file.path(), region, bucket, key).await
}

/// Creates an RDS instance whose copies report this port, because the test double starts no server for a restore.
pub async fn create_db_at_port(moto: &Moto, region: &str, instance: &str, port: u16) -> Result<()> {
    let port = port.to_string();
    let params = [
        ("DBInstanceIdentifier", instance),
        ("Port", port.as_str()),
        ("DBInstanceClass", "db.t3.medium"),
        ("Engine", "postgres"),
        ("AllocatedStorage", "20"),
        ("BackupRetentionPeriod", "1"),
        ("MasterUsername", "postgres"),
        ("MasterUserPassword", "rds-s3cret-password"),
    ];
    moto.query("rds", region, "CreateDBInstance", &params).await.map(drop)
}

/// Creates a bucket and uploads a file to it.
pub async fn upload_object(moto: &Moto, file: &Path, region: &str, bucket: &str, key: &str) -> Result<()> {
    let location = format!("LocationConstraint={region}");
    let mut create = vec!["s3api", "create-bucket", "--bucket", bucket];
    if region != "us-east-1" {
        create.extend(["--create-bucket-configuration", &location]);
    }
    moto.cli(region, &create).await?;
    let body = file.display().to_string();
    moto.cli(region, &["s3api", "put-object", "--bucket", bucket, "--key", key, "--body", &body]).await.map(drop)
}

/// Installs an executable script at a path that the example names.
pub fn install_script(example: &ExampleEnv, path: &str, text: &str) -> Result<PathBuf> {
    let script_path = example.write_file(path, text)?;
    make_executable(&script_path)?;
    Ok(script_path)
}

/// Returns a wrapper script that points the AWS CLI at the test's API. Programs that failoverd starts do not inherit
/// its environment.
pub fn aws_cli(moto: &Moto) -> Result<String> {
    let mut text = "#!/bin/sh\nexport AWS_MAX_ATTEMPTS=1 AWS_PAGER=\n".to_owned();
    for (name, value) in moto.env() {
        text += &format!("export {name}='{value}'\n");
    }
    let (aws, endpoint) = (venv_bin("aws")?, moto.endpoint());
    Ok(text + &format!("exec '{}' --endpoint-url '{endpoint}' \"$@\"\n", aws.display()))
}

/// Runs kubectl with `input` on its standard input and returns its output.
pub async fn kubectl(kube: &Kube, arguments: &str, input: &str) -> Result<String> {
    let mut child = tokio::process::Command::new("kubectl")
        .arg("--kubeconfig")
        .arg(kube.kubeconfig())
        .args(arguments.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).await?;
    }
    let output = child.wait_with_output().await?;
    ensure!(output.status.success(), "kubectl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Returns kubectl's output for a JSON path.
pub async fn jsonpath(kube: &Kube, arguments: &str, path: &str) -> Result<String> {
    kubectl(kube, &format!("{arguments} -o jsonpath={{{path}}}"), "").await
}

/// Returns the decoded value of a key in a Secret.
pub async fn read_secret(kube: &Kube, namespace: &str, name: &str, key: &str) -> Result<String> {
    let template = format!("-n {namespace} get secret {name} -o go-template={{{{.data.{key}|base64decode}}}}");
    kubectl(kube, &template, "").await
}

/// Returns a server's kubeconfig under another context name, for programs that read one themselves.
pub fn kubeconfig(kube: &Kube, context: &str) -> Result<String> {
    Ok(std::fs::read_to_string(kube.kubeconfig())?.replace(BACKUP_CONTEXT, context))
}

/// Creates a Service and its Endpoints, because no controller runs to create them.
pub async fn create_service(kube: &Kube, namespace: &str, name: &str) -> Result<()> {
    let metadata = json!({ "name": name, "namespace": namespace });
    let service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata,
        "spec": { "selector": { "app": name }, "ports": [{ "port": 80, "protocol": "TCP" }] } });
    let endpoints = json!({ "apiVersion": "v1", "kind": "Endpoints", "metadata": metadata,
        "subsets": [{ "addresses": [{ "ip": "192.0.2.1" }], "ports": [{ "port": 80 }] }] });
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": [service, endpoints] });
    kubectl(kube, "apply -f -", &list.to_string()).await.map(drop)
}

/// Creates a Ready node that no kubelet or controller manages.
pub async fn create_node(kube: &Kube, name: &str, labels: Value) -> Result<()> {
    let node =
        json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name, "labels": labels } }).to_string();
    kubectl(kube, "create -f -", &node).await?;
    let api: Api<Node> = Api::all(kube.client(BACKUP_CONTEXT).await?);
    let ready = json!({ "status": { "conditions": [{ "type": "Ready", "status": "True", "reason": "KubeletReady",
        "message": "of the test", "lastHeartbeatTime": null, "lastTransitionTime": null }] } });
    api.patch_status(name, &PatchParams::default(), &Patch::Merge(ready)).await?;
    Ok(())
}

/// A background task that is aborted on drop.
pub struct BackgroundTask(tokio::task::JoinHandle<()>);

impl Drop for BackgroundTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn velero_kind(kind: &str, plural: &str) -> ApiResource {
    ApiResource {
        group: "velero.io".into(),
        version: "v1".into(),
        api_version: "velero.io/v1".into(),
        kind: kind.into(),
        plural: plural.into(),
    }
}

/// Installs Velero's CRDs and starts a test double of its controller, because Velero cannot run here. Each Restore
/// completes without restoring anything.
pub async fn start_velero(kube: &Kube) -> Result<BackgroundTask> {
    for (kind, plural) in [("Backup", "backups"), ("Restore", "restores")] {
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": { "name": format!("{plural}.velero.io") },
            "spec": {
                "group": "velero.io", "scope": "Namespaced", "names": { "kind": kind, "plural": plural },
                "versions": [{ "name": "v1", "served": true, "storage": true, "schema": {
                    "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true },
                } }],
            },
        });
        kubectl(kube, "create -f -", &definition.to_string()).await?;
        kube.wait_until_listable("velero.io/v1", plural).await?;
    }
    kubectl(kube, "create namespace velero", "").await?;
    let client = kube.client(BACKUP_CONTEXT).await?;
    let restores: Api<DynamicObject> = Api::namespaced_with(client, "velero", &velero_kind("Restore", "restores"));
    Ok(BackgroundTask(tokio::spawn(async move {
        loop {
            // Errors are retried at the next poll.
            let items = restores.list(&ListParams::default()).await.map(|list| list.items).unwrap_or_default();
            for restore in items.iter().filter(|restore| restore.data.pointer("/status/phase").is_none()) {
                let done = Patch::Merge(json!({ "status": { "phase": "Completed" } }));
                let name = restore.metadata.name.as_deref().unwrap_or_default();
                let _ = restores.patch(name, &PatchParams::default(), &done).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })))
}

/// Creates a Velero Backup that belongs to a schedule.
pub async fn create_velero_backup(
    kube: &Kube,
    name: &str,
    schedule: &str,
    phase: &str,
    started_at: &str,
) -> Result<()> {
    let backup = json!({
        "apiVersion": "velero.io/v1", "kind": "Backup",
        "metadata": { "name": name, "namespace": "velero", "labels": { "velero.io/schedule-name": schedule } },
        "spec": {}, "status": { "phase": phase, "startTimestamp": started_at },
    });
    kubectl(kube, "create -f -", &backup.to_string()).await.map(drop)
}

/// Returns the sorted names of the Backups that were restored.
pub async fn restored_backups(kube: &Kube) -> Result<Vec<String>> {
    let names = jsonpath(kube, "-n velero get restores.velero.io", ".items[*].spec.backupName").await?;
    let mut names: Vec<String> = names.split_whitespace().map(str::to_owned).collect();
    names.sort();
    Ok(names)
}

/// Creates a CronJob and starts a test double of its Jobs' container, which runs `work` and reports the result.
pub async fn start_cron_job(
    kube: &Kube,
    namespace: &str,
    name: &str,
    work: impl Fn() -> Result<()> + Send + 'static,
) -> Result<BackgroundTask> {
    // Kubernetes 1.20 serves CronJobs only as a beta API. The step discovers the version itself.
    let api_version = kube.api_version("batch", "cronjobs").await?;
    let cron_job = json!({
        "apiVersion": api_version, "kind": "CronJob", "metadata": { "name": name, "namespace": namespace },
        "spec": { "schedule": "0 0 1 1 *", "suspend": true, "jobTemplate": { "spec": {
            "backoffLimit": 0, "template": { "spec": {
                "restartPolicy": "Never", "containers": [{ "name": "main", "image": "registry.invalid/x:1" }],
            } } } } },
    });
    kubectl(kube, "create -f -", &cron_job.to_string()).await?;
    let pods: Api<Pod> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, namespace);
    Ok(BackgroundTask(tokio::spawn(async move {
        loop {
            let job_pods = ListParams::default().labels("job-name").fields("status.phase=Running");
            for pod in pods.list(&job_pods).await.map(|list| list.items).unwrap_or_default() {
                let phase = if work().is_ok() { "Succeeded" } else { "Failed" };
                let done = Patch::Merge(json!({ "status": { "phase": phase } }));
                let name = pod.metadata.name.as_deref().unwrap_or_default();
                let _ = pods.patch_status(name, &PatchParams::default(), &done).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })))
}

/// Returns the string at `key` in the JSON body of each request that `app` received.
pub fn received_values(app: &fleet::servers::http_app::LocalApp, key: &str) -> Result<Vec<String>> {
    let requests = app.recorded_requests();
    let bodies = requests.iter().filter(|requests| !requests.body.is_empty());
    bodies
        .map(|requests| {
            let body: Value = serde_json::from_str(&requests.body)?;
            Ok(body[key].as_str().with_context(|| format!("no {key} in {body}"))?.to_owned())
        })
        .collect()
}

pub fn make_executable(path: &Path) -> Result<()> {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).with_context(|| path.display().to_string())
}
