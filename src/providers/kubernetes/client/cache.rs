//! The Kubernetes client of each cluster, rebuilt when its kubeconfig, or a file that it names, changes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use jiff::Timestamp;
use kube::config::Kubeconfig;

use super as kubernetes;
use crate::sdk::clients::{ClientCache, Clients, Failure};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::config::diagnostics::diagnostic::Level;
use crate::sdk::config::trust;
use crate::sdk::config::trust::FilePurpose;
use crate::sdk::host::watched_files::Fingerprint;
use crate::sdk::sync::lock;

/// A client, and the time at which the token that failoverd signed for it must be replaced.
#[derive(Clone)]
struct CachedClient {
    client: kube::Client,
    token_expiry: Option<Instant>,
}

impl CachedClient {
    /// `valid_until` is the expiry of a client certificate from a credentials plugin, which kube does not renew.
    fn is_expired(&self) -> bool {
        self.token_expiry.is_some_and(|expiry| expiry <= Instant::now())
            || self.client.valid_until().is_some_and(|expiry| expiry <= Timestamp::now())
    }
}

impl Clients {
    /// Returns the client of a Kubernetes cluster.
    ///
    /// # Errors
    /// Returns [`Failure`] if the kubeconfig cannot be loaded before `deadline`. No call was made.
    pub async fn kubernetes(&self, cluster: &KubernetesCluster, deadline: Instant) -> Result<kube::Client, Failure> {
        let clusters = self.cache::<ClientCache<KubernetesCluster, CachedClient>>();
        let cache = Arc::clone(lock(&clusters).entry(cluster.clone()).or_default());
        if let Some(cached) = cache.current().filter(|cached| !cached.is_expired()) {
            return Ok(cached.client);
        }
        // Build without holding a lock, so that a hung plugin cannot block other callers. If two build at once, the
        // later one wins.
        let connect = async {
            let files = fingerprint(cluster)?;
            let mut config = kubernetes::load_config(&self.without_own_context(cluster)).await?;
            let token_expiry = self.sign_in_to_eks(&mut config).await?;
            Ok((files, CachedClient { client: kubernetes::build(config).await?, token_expiry }))
        };
        let built = tokio::time::timeout_at(deadline.into(), Box::pin(connect)).await.unwrap_or_else(|_| {
            Err(Failure::retryable("not called: the kubeconfig could not be read, or its plugin did not end, in time"))
        });
        let failure = built.as_ref().err().cloned();
        match (cache.update(built)?, failure) {
            (previous, Some(failure)) if previous.is_expired() => Err(failure),
            (cached, _) => Ok(cached.client),
        }
    }

    /// A region's name is its default context. Without any kubeconfig, that of the daemon's own region can only mean
    /// the cluster of its pod. No other context may fall back to that, or both regions could be one cluster.
    fn without_own_context(&self, cluster: &KubernetesCluster) -> KubernetesCluster {
        let is_own = cluster.kubeconfig.is_none()
            && cluster.context.as_deref() == self.failure_domain.as_deref()
            && !kubeconfig_paths(cluster).iter().any(|path| path.exists());
        KubernetesCluster { context: cluster.context.clone().filter(|_| !is_own), ..cluster.clone() }
    }
}

/// Fingerprints a cluster's kubeconfigs and the certificates, keys and tokens that they name.
///
/// # Errors
/// Fails if a kubeconfig is world-writable. It can name a program to run, and may have changed since the configuration
/// was validated.
pub(crate) fn fingerprint(cluster: &KubernetesCluster) -> Result<Fingerprint, Failure> {
    let kubeconfigs = kubeconfig_paths(cluster);
    let mut files = Fingerprint::new(&kubeconfigs);
    for path in &kubeconfigs {
        let Ok(kubeconfig) = Kubeconfig::read_from(path) else { continue };
        let mut findings = trust::inspect(path, FilePurpose::Decision, None).into_iter();
        if let Some(finding) =
            findings.find(|finding| finding.level == Level::Error && finding.code == "writable_by_all")
        {
            return Err(Failure::refused(format!("kubeconfig {}; {}", finding.message, finding.fix)));
        }
        let clusters = kubeconfig.clusters.into_iter().filter_map(|entry| entry.cluster);
        files.extend(clusters.filter_map(|cluster| cluster.certificate_authority));
        let users = kubeconfig.auth_infos.into_iter().filter_map(|entry| entry.auth_info);
        files.extend(users.flat_map(|user| [user.client_certificate, user.client_key, user.token_file]).flatten());
    }
    Ok(files)
}

/// Returns the files that kube reads. It reloads the token and CA of a pod's service account by itself.
fn kubeconfig_paths(cluster: &KubernetesCluster) -> Vec<PathBuf> {
    if let Some(path) = &cluster.kubeconfig {
        return vec![path.clone()];
    }
    let paths = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let paths: Vec<PathBuf> = std::env::split_paths(&paths).filter(|path| !path.as_os_str().is_empty()).collect();
    if paths.is_empty() { std::env::home_dir().iter().map(|home| home.join(".kube/config")).collect() } else { paths }
}
