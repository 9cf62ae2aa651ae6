//! Kubernetes for tests and the demo: the real API server, or a fake if the real one is not installed.
//!
//! Both write a kubeconfig with the same contexts and users, so callers need not know which one they use.
//! `tests/it/kube_contract/mod.rs` runs the same checks against both to keep the fake accurate.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use ::kube::api::{Api, DeleteParams, ListParams, PostParams};
use ::kube::config::{KubeConfigOptions, Kubeconfig};
use ::kube::{Client, Config};
use anyhow::{Context, Result, anyhow, bail};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Namespace;
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::kube_fake::FakeApiServer;
use super::kube_real::RealCluster;
use super::{START_TIMEOUT, eventually};

/// The context of the user with full permissions.
pub const BACKUP_CONTEXT: &str = "backup-cluster";
/// The context of the read-only user (see [`READER_RULES`]).
pub const RESTRICTED_CONTEXT: &str = "restricted";
/// The user behind [`BACKUP_CONTEXT`], and its token.
pub const ADMIN: (&str, &str) = ("failoverd-admin", "canary-admin-token-of-a-test");
/// The user behind [`RESTRICTED_CONTEXT`], and its token.
pub(super) const READER: (&str, &str) = ("failoverd-reader", "canary-reader-token-of-a-test");
/// Permissions of the restricted user, as (API group, resource, verbs). The real server gets them as a ClusterRole; the
/// fake reads them directly.
pub(super) const READER_RULES: &[(&str, &str, &[&str])] = &[
    ("apps", "deployments", &["get", "list", "watch"]),
    ("apps", "deployments/scale", &["get"]),
    ("", "pods", &["get", "list", "watch"]),
];

/// A Kubernetes API that listens on loopback. Stops on drop.
pub enum Kube {
    /// etcd, kube-apiserver and kube-controller-manager.
    Real(RealCluster),
    /// An in-process fake.
    Fake(FakeApiServer),
}

impl Kube {
    /// Starts the real API server, or fails with installation instructions. There is no automatic fallback, so a test
    /// that needs the real server cannot pass against the fake.
    pub async fn real() -> Result<Self> {
        RealCluster::start().await.map(Self::Real)
    }

    /// Starts the fake API server.
    pub async fn fake() -> Result<Self> {
        FakeApiServer::start().await.map(Self::Fake)
    }

    /// The kubeconfig file with [`BACKUP_CONTEXT`] (current) and [`RESTRICTED_CONTEXT`].
    pub fn kubeconfig(&self) -> &Path {
        match self {
            Self::Real(real) => real.kubeconfig(),
            Self::Fake(fake) => fake.kubeconfig(),
        }
    }

    /// Sets the time that a new pod takes to become ready: zero by default, `Duration::MAX` for never. It also applies
    /// to pods that are not ready yet, so a test can stall a rollout and then release it.
    pub fn set_ready_delay(&self, delay: Duration) {
        match self {
            Self::Real(real) => real.set_ready_delay(delay),
            Self::Fake(fake) => fake.set_ready_delay(delay),
        }
    }

    /// Returns a client for one of the kubeconfig's contexts. It never retries, so a test sees every response.
    pub async fn client(&self, context: &str) -> Result<Client> {
        client(self.kubeconfig(), context).await
    }

    /// The `apiVersion` under which the server offers `resource` of `group`. It changes between releases of Kubernetes.
    pub async fn api_version(&self, group: &str, resource: &str) -> Result<String> {
        let group = ::kube::discovery::group(&self.client(BACKUP_CONTEXT).await?, group).await?;
        let mut served = group.versions().flat_map(|version| group.versioned_resources(version));
        let (api_resource, _) =
            served.find(|(candidate, _)| candidate.plural == resource).with_context(|| format!("no {resource}"))?;
        Ok(api_resource.api_version)
    }

    /// Waits until a new custom resource can be listed. Newer servers answer 429 until its cache is filled.
    pub async fn wait_until_listable(&self, api_version: &str, resource: &str) -> Result<()> {
        let client = self.client(BACKUP_CONTEXT).await?;
        eventually(START_TIMEOUT, &format!("{resource} to be listed"), async || {
            let list = hyper::Request::get(format!("/apis/{api_version}/{resource}")).body(Vec::new())?;
            Ok(client.request_text(list).await.map(drop)?)
        })
        .await
    }

    /// Creates a deployment, and its namespace if missing. Does not wait for pods.
    pub async fn create_deployment(&self, namespace: &str, name: &str, replicas: i32) -> Result<Deployment> {
        let client = self.client(BACKUP_CONTEXT).await?;
        create_namespace(&client, namespace).await?;
        let api: Api<Deployment> = Api::namespaced(client, namespace);
        Ok(api.create(&PostParams::default(), &deployment(name, replicas)).await?)
    }

    /// Returns the deployment's desired number of replicas.
    pub async fn replicas(&self, namespace: &str, name: &str) -> Result<i32> {
        let current = self.get(namespace, name).await?;
        current.spec.and_then(|spec| spec.replicas).context("the deployment has no spec.replicas")
    }

    /// Returns the number of ready replicas.
    pub async fn ready_replicas(&self, namespace: &str, name: &str) -> Result<i32> {
        Ok(ready_count(&self.get(namespace, name).await?))
    }

    /// Waits until exactly `replicas` are ready.
    pub async fn wait_ready(&self, namespace: &str, name: &str, replicas: i32, timeout: Duration) -> Result<()> {
        let api: Api<Deployment> = Api::namespaced(self.client(BACKUP_CONTEXT).await?, namespace);
        let deadline = Instant::now() + timeout;
        loop {
            let ready_now = ready_count(&api.get(name).await?);
            if ready_now == replicas {
                return Ok(());
            }
            if Instant::now() >= deadline {
                bail!("{namespace}/{name}: {ready_now} of {replicas} replicas are ready after {timeout:?}");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Deletes the deployment.
    pub async fn delete(&self, namespace: &str, name: &str) -> Result<()> {
        let api: Api<Deployment> = Api::namespaced(self.client(BACKUP_CONTEXT).await?, namespace);
        api.delete(name, &DeleteParams::default()).await?;
        Ok(())
    }

    async fn get(&self, namespace: &str, name: &str) -> Result<Deployment> {
        let api: Api<Deployment> = Api::namespaced(self.client(BACKUP_CONTEXT).await?, namespace);
        Ok(api.get(name).await?)
    }
}

fn ready_count(deployment: &Deployment) -> i32 {
    deployment.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0)
}

/// A deployment that a real API server accepts.
pub fn deployment(name: &str, replicas: i32) -> Deployment {
    serde_json::from_value(json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": { "name": name, "labels": { "app": name } },
        "spec": {
            "replicas": replicas,
            "selector": { "matchLabels": { "app": name } },
            "template": {
                "metadata": { "labels": { "app": name } },
                "spec": { "containers": [{ "name": "main", "image": "registry.invalid/main:1" }] },
            },
        },
    }))
    .expect("the literal above is a deployment")
}

async fn create_namespace(client: &Client, name: &str) -> Result<()> {
    let api: Api<Namespace> = Api::all(client.clone());
    let namespace = serde_json::from_value(json!({ "metadata": { "name": name } }))?;
    match api.create(&PostParams::default(), &namespace).await {
        Ok(_) => Ok(()),
        Err(::kube::Error::Api(status)) if status.reason == "AlreadyExists" => Ok(()),
        Err(other) => Err(other.into()),
    }
}

/// A client for `context` of the kubeconfig file.
pub(super) async fn client(kubeconfig: &Path, context: &str) -> Result<Client> {
    // kube builds its TLS from the process-wide provider and panics without one; a second call changes nothing.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let options = KubeConfigOptions { context: Some(context.to_owned()), ..Default::default() };
    let mut config = Config::from_custom_kubeconfig(Kubeconfig::read_from(kubeconfig)?, &options).await?;
    // kube would retry a PATCH up to 15 times after 429, 503 and 504, hiding the first response from the test.
    config.default_retry = false;
    if config.cluster_url.scheme_str() == Some("http") {
        // Otherwise kube spends a third of a second reading the system CA store, although TLS is not used.
        config.root_cert = Some(Vec::new());
    }
    Ok(Client::try_from(config)?)
}

/// Returns the total and the ready number of pods in `namespace` with the label `app=<name>`.
pub async fn count_pods(client: Client, namespace: &str, name: &str) -> Result<(usize, usize)> {
    let api: Api<k8s_openapi::api::core::v1::Pod> = Api::namespaced(client, namespace);
    let items = api.list(&ListParams::default().labels(&format!("app={name}"))).await?.items;
    let is_ready = |pod: &&k8s_openapi::api::core::v1::Pod| {
        let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
        conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
    };
    Ok((items.len(), items.iter().filter(is_ready).count()))
}

/// Writes the kubeconfig used for both the real and the fake server, and returns its path.
pub(super) fn write_kubeconfig(dir: &Path, server: &str, ca: Option<&Path>) -> Result<PathBuf> {
    let ca = ca.map(|path| format!(", certificate-authority: {}", path.display())).unwrap_or_default();
    let mut text = format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: {BACKUP_CONTEXT}\n\
         clusters:\n- name: test\n  cluster: {{ server: \"{server}\"{ca} }}\ncontexts:\n"
    );
    for (context, user) in [(BACKUP_CONTEXT, ADMIN.0), (RESTRICTED_CONTEXT, READER.0)] {
        text += &format!("- name: {context}\n  context: {{ cluster: test, user: {user} }}\n");
    }
    text += "users:\n";
    for (user, token) in [ADMIN, READER] {
        text += &format!("- name: {user}\n  user: {{ token: \"{token}\" }}\n");
    }
    let path = dir.join("kubeconfig");
    std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    Ok(path)
}

/// A task on its own thread and runtime, stopped and joined on drop.
///
/// It needs its own thread because a test may block its runtime while waiting for a child process that calls this task,
/// and because the parent-death signal fires when the thread that started a child exits.
pub(super) struct BackgroundTask {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl BackgroundTask {
    /// Starts `work` and waits until it reports readiness. `work` receives the readiness sender and the shutdown
    /// receiver.
    pub async fn start<T, F, W>(name: &str, work: F) -> Result<(Self, T)>
    where
        T: Send + 'static,
        F: FnOnce(oneshot::Sender<Result<T>>, oneshot::Receiver<()>) -> W + Send + 'static,
        W: Future<Output = ()>,
    {
        let (stop, stopped) = oneshot::channel();
        let (report, ready) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(work(report, stopped));
        })?;
        let background = Self { stop: Some(stop), thread: Some(thread) };
        let ready = ready.await.map_err(|_| anyhow!("the thread of {name} ended before it was ready"))?;
        Ok((background, ready?))
    }
}

impl Drop for BackgroundTask {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
