//! Builds Kubernetes clients and classifies their errors.

pub(crate) mod cache;
pub(crate) mod eks_token;
pub(crate) mod retry_after;
mod transport;

use std::future::Future;
use std::time::Instant;

use kube::client::AuthError;
use kube::config::{KubeConfigOptions, Kubeconfig};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::sdk::clients::CONNECT_TIMEOUT;
use crate::sdk::config::KubernetesCluster;
use crate::sdk::failure::{Failure, FailureKind, find_cause, format_error_chain, is_connect_error, one_line};
use crate::sdk::net::proxy::PROXIES;

/// The code of a [`Failure`] for a missing permission (status 403).
pub(crate) const FORBIDDEN: &str = "Forbidden";

/// The message for status 401, which is an authentication failure and not a missing permission.
pub(crate) const CREDENTIALS_REJECTED: &str =
    "the API server does not accept the kubeconfig's credentials (status 401): renew its token or certificate";

/// Loads the kubeconfig without running its plugin.
///
/// # Errors
/// Returns [`FailureKind::Refused`] if the kubeconfig or its context is missing.
pub async fn load_config(cluster: &KubernetesCluster) -> Result<kube::Config, Failure> {
    let options = KubeConfigOptions { context: cluster.context.clone(), ..KubeConfigOptions::default() };
    let mut config = match &cluster.kubeconfig {
        Some(path) => {
            let file = Kubeconfig::read_from(path).map_err(|error| {
                Failure::refused(format!("kubeconfig {}: {}", path.display(), format_error_chain(&error)))
            })?;
            kube::Config::from_custom_kubeconfig(file, &options).await.map_err(|error| {
                Failure::refused(format!("kubeconfig {}: {}", path.display(), format_error_chain(&error)))
            })?
        }
        None if cluster.context.is_some() => kube::Config::from_kubeconfig(&options)
            .await
            .map_err(|error| Failure::refused(format!("the default kubeconfig: {}", format_error_chain(&error))))?,
        None => kube::Config::infer().await.map_err(|error| {
            Failure::refused(format!("neither a kubeconfig nor in a cluster: {}", format_error_chain(&error)))
        })?,
    };
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    // kube matches NO_PROXY against the proxy instead of the server. A proxy set in the kubeconfig itself always
    // applies.
    if is_environment_proxy(config.proxy_url.as_ref()) && PROXIES.proxy_for(&config.cluster_url.to_string()).is_none() {
        config.proxy_url = None;
    }
    // kube would retry a PATCH after 503 and 504, although its outcome is unknown.
    config.default_retry = false;
    Ok(config)
}

/// Returns true if `proxy` is the one set in the environment.
fn is_environment_proxy(proxy: Option<&hyper::Uri>) -> bool {
    let env_proxy = ["HTTPS_PROXY", "https_proxy"].map(std::env::var);
    proxy.is_some_and(|proxy| {
        env_proxy
            .iter()
            .flatten()
            .any(|env_proxy| env_proxy.parse().is_ok_and(|env_proxy: hyper::Uri| env_proxy == *proxy))
    })
}

/// Builds a client, running the kubeconfig's credentials plugin if it has one.
///
/// kube runs the plugin synchronously, and a plugin may hang forever. It therefore runs on a dedicated thread, since
/// the runtime waits for its own threads at shutdown.
///
/// # Errors
/// Returns [`FailureKind::Again`] if the plugin fails.
pub async fn build(config: kube::Config) -> Result<kube::Client, Failure> {
    let runtime = Handle::current();
    let (sender, receiver) = oneshot::channel();
    let work = move || {
        let _guard = runtime.enter();
        // The receiver is gone if the caller timed out.
        let _ = sender.send(transport::build(&config).map(retry_after::preserve));
    };
    let build_failed = |_| Failure::retryable("kubernetes: not called: the kubeconfig's client could not be built");
    std::thread::Builder::new()
        .name("kubeconfig".into())
        .spawn(work)
        .map_err(|error| Failure::retryable(format!("kubernetes: not called: no thread could be started: {error}")))?;
    receiver.await.map_err(build_failed)?.map_err(|error| classify("kubernetes", &error))
}

/// Sends a request and waits for the response until `deadline`.
///
/// # Errors
/// Returns [`Failure`]. A timeout is [`FailureKind::Unknown`], since the request may have arrived.
pub async fn call<T>(
    operation: &str,
    deadline: Instant,
    request: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Failure> {
    match tokio::time::timeout_at(deadline.into(), request).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(classify(operation, &error)),
        Err(_) => Err(Failure::unknown(format!("{operation}: no answer in time"))),
    }
}

/// Classifies a client error by its possible effect on the target.
pub fn classify(operation: &str, error: &kube::Error) -> Failure {
    let auth_error = match error {
        kube::Error::Auth(error) => Some(error),
        error => find_cause::<AuthError>(error),
    };
    if let Some(error) = auth_error {
        // The error's message may quote the output of a credentials plugin, which is a token.
        let reason =
            format!("{operation}: not sent: the kubeconfig's credentials (plugin or token file) are not available");
        return Failure::new(classify_auth_error(error), reason);
    }
    match error {
        kube::Error::Api(status) => classify_response(operation, status.code, &status.reason, &status.message),
        kube::Error::BuildRequest(_) => {
            Failure::refused(format!("{operation}: not sent: {}", format_error_chain(error)))
        }
        _ if is_connect_error(error) => {
            Failure::retryable(format!("{operation}: cannot connect: {}", format_error_chain(error)))
        }
        _ => Failure::unknown(format!("{operation}: {}", format_error_chain(error))),
    }
}

/// Plugin failures are retryable: plugins call STS or similar services, which fail briefly during the very outages that
/// failoverd handles. An unusable kubeconfig is permanent.
fn classify_auth_error(error: &AuthError) -> FailureKind {
    match error {
        AuthError::InvalidBasicAuth(_)
        | AuthError::InvalidBearerToken(_)
        | AuthError::MissingCommand
        | AuthError::ExecMissingClusterInfo
        | AuthError::NoValidNativeRootCA(_) => FailureKind::Denied,
        _ => FailureKind::Again,
    }
}

/// Classifies an error response by its possible effect on the target.
/// <https://kubernetes.io/docs/reference/using-api/api-concepts/#http-response-codes>
pub fn classify_response(operation: &str, status: u16, reason: &str, message: &str) -> Failure {
    // kube's reason for a body that is not a `Status`, which means that something in front of the API server responded.
    if reason == "Failed to parse error data" && status != 429 {
        return Failure::unknown(format!(
            "{operation}: status {status}, and not from the API server: {}",
            one_line(message)
        ));
    }
    let kind = match status {
        401 => return Failure::new(FailureKind::Denied, format!("{operation}: {CREDENTIALS_REJECTED}")),
        403 => FailureKind::Denied,
        404 => FailureKind::Missing,
        // 409 is a concurrent write; 429 is throttling.
        409 | 429 => FailureKind::Again,
        400..=499 => FailureKind::Refused,
        _ => FailureKind::Unknown,
    };
    let code = if status == 403 { FORBIDDEN } else { reason };
    Failure::new(kind, format!("{operation}: {reason} (status {status}): {}", one_line(message))).with_code(Some(code))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sdk::clients::Clients;
    use crate::sdk::config::Limits;

    #[test]
    fn classifies_error_responses() {
        use FailureKind::{Again, Denied, Missing, Refused, Unknown};
        let cases = [
            (401, "Unauthorized", Denied),
            (403, "Forbidden", Denied),
            (404, "NotFound", Missing),
            (409, "Conflict", Again),
            (422, "Invalid", Refused),
            (429, "TooManyRequests", Again),
            (429, "Failed to parse error data", Again),
            (500, "InternalError", Unknown),
            (503, "ServiceUnavailable", Unknown),
            (504, "Timeout", Unknown),
            (0, "", Unknown),
            (404, "Failed to parse error data", Unknown),
        ];
        for (status, reason, kind) in cases {
            assert_eq!(classify_response("kubernetes", status, reason, "why").kind, kind, "{status} {reason}");
        }
    }
    /// Writes a kubeconfig with one context per plugin, and a `token` context that uses a static token.
    fn kubeconfig(plugins: &[(&str, &[&str])]) -> tempfile::NamedTempFile {
        let user = |name: &str, user: serde_json::Value| serde_json::json!({ "name": name, "user": user });
        let mut users = vec![user("token", serde_json::json!({ "token": "t" }))];
        users.extend(plugins.iter().map(|(name, command)| {
            let exec = serde_json::json!({
                "apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
                "command": command[0], "args": command[1..],
            });
            user(name, serde_json::json!({ "exec": exec }))
        }));
        let contexts: Vec<_> = users
            .iter()
            .map(
                |user| serde_json::json!({ "name": user["name"], "context": { "cluster": "c", "user": user["name"] } }),
            )
            .collect();
        let text = serde_json::json!({
            "apiVersion": "v1", "kind": "Config", "users": users, "contexts": contexts,
            "clusters": [{ "name": "c", "cluster": { "server": "http://127.0.0.1:1" } }],
        });
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), text.to_string()).expect("written");
        file
    }

    #[tokio::test]
    async fn hung_plugin_blocks_neither_caller_nor_other_clusters() {
        // The plugin hangs until the test has ended.
        let dir = tempfile::tempdir().expect("a folder");
        let script = format!("while [ -d {} ]; do sleep 0.1; done", dir.path().display());
        let file = kubeconfig(&[("hangs", &["sh", "-c", &script]), ("fails", &["false"]), ("none", &["/nonexistent"])]);
        let clients = Clients::new(&Limits::default());
        let cluster = |context: &str| KubernetesCluster {
            kubeconfig: Some(file.path().to_owned()),
            context: Some(context.to_owned()),
        };
        let started = Instant::now();
        let (short, long) = (started + Duration::from_millis(300), started + Duration::from_secs(30));
        let (hangs, token) = (cluster("hangs"), cluster("token"));
        let (hung, other) = tokio::join!(clients.kubernetes(&hangs, short), clients.kubernetes(&token, long));
        assert_eq!(hung.err().map(|failure| failure.kind), Some(FailureKind::Again));
        assert!(other.is_ok(), "another cluster's client");
        for context in ["fails", "none"] {
            let failure = clients.kubernetes(&cluster(context), long).await.err().expect(context);
            assert_eq!(failure.kind, FailureKind::Again, "{failure}");
            assert!(failure.reason.contains("credentials"), "{failure}");
        }
    }
}
