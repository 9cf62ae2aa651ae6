//! A probe's own client for one API server.
//!
//! The client is rebuilt in the background every few minutes. A slow or hung credentials plugin (`aws eks get-token`)
//! therefore never blocks a request, where it would be mistaken for an unresponsive API server. The client is also
//! rebuilt when one of its files changes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use kube::client::{AuthError, Body};
use serde_json::Value;
use tokio_util::task::AbortOnDropHandle;
use url::form_urlencoded::Serializer;

use super::client::{self, CREDENTIALS_REJECTED, cache};
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::config::KubernetesCluster;
use crate::sdk::failure::{find_cause, format_error_chain, one_line};
use crate::sdk::host::watched_files::Fingerprint;
use crate::sdk::net::proxy;
use crate::sdk::net::proxy::{ProxyEndpoint, TunnelResult};
use crate::sdk::net::resolver::ResolveError;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::connection_cache::reuse_or_connect;
use crate::sdk::prober::resolver::NameResolver;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeContext, classify, wait_for_budget};
use model::{CauseKind, HumanDuration};

/// Age at which a replacement client is built. kube would run the plugin itself a minute before the token expires, and
/// the shortest-lived tokens (EKS) last 15 minutes.
const REFRESH_AFTER: Duration = Duration::from_secs(8 * 60);

/// Age at which a client is no longer used.
const MAX_CLIENT_AGE: Duration = Duration::from_secs(12 * 60);

/// An attempt waits this long for the client of a changed kubeconfig before it uses the previous one.
const REBUILD_WAIT: Duration = Duration::from_millis(250);

/// Maximum size of a response body, in bytes.
const MAX_BODY_BYTES: usize = 8 << 20;

/// A probe's connection to one cluster.
pub(crate) struct Session {
    cluster: KubernetesCluster,
    clients: Arc<Clients>,
    names: Arc<NameResolver>,
    timeout: Duration,
    state: tokio::sync::Mutex<SessionState>,
}

#[derive(Default)]
struct SessionState {
    current: Option<Connection>,
    /// The client being built. At most one is built at a time, so that a hung plugin does not consume a thread per
    /// waiting attempt.
    next: Option<AbortOnDropHandle<Result<Connection, Failure>>>,
}

#[derive(Clone)]
struct Connection {
    client: kube::Client,
    /// The host and port of the API server.
    host: Option<(String, u16)>,
    /// The proxy, if one is used.
    proxy: Option<ProxyEndpoint>,
    created_at: Instant,
    files: Arc<Fingerprint>,
}

struct RawResponse {
    status: u16,
    body: Vec<u8>,
}

/// A paginated list request.
pub(crate) struct ListRequest<'a> {
    /// The path on the API server.
    pub path: &'a str,
    /// The label selector.
    pub selector: Option<&'a str>,
    /// The number of objects per page.
    pub page_size: usize,
    /// Maximum number of objects. Exceeding it is an error.
    pub max_items: usize,
    /// The required permission, for messages.
    pub permission: &'a str,
}

impl ListRequest<'_> {
    /// Returns the path of the page for a continue token, or of the first page if the token is empty.
    fn page_path(&self, continue_token: &str) -> String {
        let mut query = Serializer::new(String::new());
        query.append_pair("limit", &self.page_size.to_string());
        if let Some(selector) = self.selector {
            query.append_pair("labelSelector", selector);
        }
        if !continue_token.is_empty() {
            query.append_pair("continue", continue_token);
        }
        format!("{}?{}", self.path, query.finish())
    }
}

#[expect(unreachable_pub, reason = "the check of released signatures takes this for PostgreSQL's public `Session`")]
impl Session {
    /// Creates the session without reading any file.
    pub fn new(cluster: KubernetesCluster, context: &ProbeContext) -> Self {
        Self {
            cluster,
            clients: Arc::clone(&context.clients.apis),
            names: Arc::clone(&context.clients.names),
            timeout: context.timeout,
            state: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the deadline of an attempt that starts now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    async fn connection(&self) -> Result<Connection, ProbeError> {
        let mut guard = self.state.lock().await;
        let state = &mut *guard;
        let age = state.current.as_ref().map(|current| current.created_at.elapsed());
        let changed = state.current.as_ref().is_some_and(|current| !current.files.is_current());
        if let (Some(current), true) = (&state.current, !changed && age.is_some_and(|age| age < REFRESH_AFTER)) {
            return Ok(current.clone());
        }
        let cluster = &self.cluster;
        let wait = if changed && state.next.is_none() { REBUILD_WAIT.min(self.timeout / 4) } else { Duration::ZERO };
        let next = state.next.get_or_insert_with(|| {
            AbortOnDropHandle::new(tokio::spawn(connect(cluster.clone(), Arc::clone(&self.clients))))
        });
        let usable = if age.is_some_and(|age| age < MAX_CLIENT_AGE) { state.current.clone() } else { None };
        let built = match &usable {
            Some(current) => match tokio::time::timeout(wait, next).await {
                Ok(built) => built,
                Err(_) => return Ok(current.clone()),
            },
            None => next.await,
        };
        state.next = None;
        match (built, usable) {
            (Ok(Ok(connection)), _) => {
                state.current = Some(connection.clone());
                Ok(connection)
            }
            // The next attempt builds another one.
            (_, Some(current)) => Ok(current),
            (Ok(Err(failure)), _) => Err(ProbeError::local(CauseKind::LocalCredentials, failure.reason)),
            (Err(_), _) => {
                Err(ProbeError::local(CauseKind::LocalCredentials, "the kubeconfig's client could not be built"))
            }
        }
    }

    /// Sends a GET, and repeats it once if a pooled connection was closed or has gone silent since its last use.
    async fn get(&self, connection: &Connection, path: &str) -> Result<RawResponse, ProbeError> {
        let send = || get_once(&connection.client, path);
        let response = reuse_or_connect(self.timeout / 2, std::pin::pin!(send()), send).await;
        match (response, &connection.proxy, &connection.host) {
            (Err(fault), Some(proxy), Some((host, port))) if !fault.ours => {
                Err(classify_proxy_failure(fault, proxy, &format!("{host}:{port}")).await)
            }
            (response, ..) => response,
        }
    }

    /// Checks that the API server is ready, and returns the latency.
    ///
    /// # Errors
    /// Returns a [`ProbeError`] of the target if the API server does not respond.
    pub async fn readyz(&self, max_latency: Option<HumanDuration>) -> Result<Duration, ProbeError> {
        let deadline = self.deadline();
        let connection = in_stage(Stage::Secret, self.connection()).await?;
        wait_for_budget(&self.clients, LimitedApi::kubernetes(&self.cluster), deadline).await?;
        if let (Some((host, port)), None) = (&connection.host, &connection.proxy) {
            // A pooled connection would hide that the name is gone.
            self.names.lookup_port(host, *port).await?;
        }
        let started = Instant::now();
        let response = self.get(&connection, "/readyz").await?;
        let latency = started.elapsed();
        evaluate_readyz(&response)?;
        match max_latency {
            Some(limit) if latency > limit.get() => {
                let text = format!("it took {}, more than {limit}", HumanDuration(latency));
                Err(ProbeError::target(CauseKind::Slow, text))
            }
            _ => Ok(latency),
        }
    }

    /// Fetches the JSON at a path.
    ///
    /// # Errors
    /// Returns a [`ProbeError`]. Only `not_found` is attributed to the target; all others are local.
    pub async fn get_json(&self, path: &str, permission: &str, deadline: Instant) -> Result<Value, ProbeError> {
        let connection = in_stage(Stage::Secret, self.connection()).await?;
        wait_for_budget(&self.clients, LimitedApi::kubernetes(&self.cluster), deadline).await?;
        let response =
            in_stage(Stage::ControlPlane, self.get(&connection, path)).await.map_err(as_control_plane_fault)?;
        parse_object(&response, permission)
    }

    /// Calls `visit` for each object of a list.
    pub async fn list(
        &self,
        list: &ListRequest<'_>,
        deadline: Instant,
        mut visit: impl FnMut(Value),
    ) -> Result<(), ProbeError> {
        let (mut count, mut continue_token) = (0, String::new());
        loop {
            let mut page = self.get_json(&list.page_path(&continue_token), list.permission, deadline).await?;
            let Value::Array(items) = page["items"].take() else {
                return Err(ProbeError::local(CauseKind::ControlPlane, "the API server's answer is not a list"));
            };
            count += items.len();
            if count > list.max_items {
                let text = format!("there are more than {} of them: narrow the selector", list.max_items);
                return Err(ProbeError::local(CauseKind::QueryFailed, text));
            }
            items.into_iter().for_each(&mut visit);
            match page.pointer("/metadata/continue").and_then(Value::as_str) {
                Some(next) if !next.is_empty() => continue_token = next.to_owned(),
                _ => return Ok(()),
            }
        }
    }
}

async fn connect(cluster: KubernetesCluster, clients: Arc<Clients>) -> Result<Connection, Failure> {
    let files = Arc::new(cache::fingerprint(&cluster)?);
    let mut config = client::load_config(&cluster).await?;
    clients.sign_in_to_eks(&mut config).await?;
    let url = &config.cluster_url;
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("http") { 80 } else { 443 });
    let host = url.host().map(|host| (host.trim_matches(['[', ']']).to_owned(), port));
    let proxy = config.proxy_url.as_ref().and_then(ProxyEndpoint::new);
    let client = client::build(config).await?;
    Ok(Connection { client, host, proxy, created_at: Instant::now(), files })
}

/// Attributes a failure behind a proxy. It is the target's only if the proxy is healthy and confirms it.
async fn classify_proxy_failure(fault: ProbeError, proxy: &ProxyEndpoint, target: &str) -> ProbeError {
    let address = &proxy.address;
    match proxy::probe_tunnel(proxy, target).await {
        TunnelResult::Unreached(status) => {
            ProbeError::target(CauseKind::Unreachable, format!("the proxy {address} does not reach {target}: {status}"))
        }
        TunnelResult::Reached => fault,
        TunnelResult::Broken(reason) => ProbeError::local(
            CauseKind::LocalProxy,
            format!("the proxy {address} fails: {reason}; repair it, or use NO_PROXY"),
        ),
    }
}

async fn get_once(client: &kube::Client, path: &str) -> Result<RawResponse, ProbeError> {
    let request = hyper::Request::get(path).header("accept", "application/json, */*").body(Body::empty());
    let request = request.map_err(|_| ProbeError::local(CauseKind::QueryFailed, "the request cannot be sent"))?;
    let response = client.send(request).await.map_err(|error| classify_error(&error))?;
    let status = response.status().as_u16();
    let mut incoming = std::pin::pin!(response.into_body());
    let mut body = Vec::new();
    while let Some(frame) = incoming.frame().await {
        let Ok(chunk) = frame.map_err(|error| classify_error(&error))?.into_data() else { continue };
        if chunk.len() > MAX_BODY_BYTES - body.len() {
            return Err(ProbeError::local(CauseKind::QueryFailed, "the answer is larger than 8 MiB"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(RawResponse { status, body })
}

/// Classifies an error for which no response was received.
fn classify_error(error: &kube::Error) -> ProbeError {
    if matches!(error, kube::Error::Auth(_)) || find_cause::<AuthError>(error).is_some() {
        // The error text may quote a credentials plugin's output, which is a token.
        let text = "the kubeconfig's credentials (plugin or token file) are not available";
        return ProbeError::local(CauseKind::LocalCredentials, text);
    }
    let text = format_error_chain(error);
    if find_cause::<ResolveError>(error).is_some() {
        return ProbeError::local(CauseKind::LocalResolver, text);
    }
    classify::classify_chain_or(error, text)
}

/// Attributes a transport failure to the control plane, since the API server is not the target.
fn as_control_plane_fault(fault: ProbeError) -> ProbeError {
    if fault.ours {
        return fault;
    }
    ProbeError::local(CauseKind::ControlPlane, format!("the API server does not answer: {}", fault.detail))
}

fn evaluate_readyz(response: &RawResponse) -> Result<(), ProbeError> {
    let status = response.status;
    match status {
        200..=299 => Ok(()),
        401 => Err(ProbeError::local(CauseKind::LocalCredentials, CREDENTIALS_REJECTED)),
        403 => {
            let text = format!("the API server denies access to /readyz (status {status})");
            Err(ProbeError::local(CauseKind::LocalPermission, text))
        }
        429 => Err(ProbeError::local(CauseKind::LocalThrottled, "the API server limits the request rate (status 429)")),
        500..=599 => {
            let body = String::from_utf8_lossy(&response.body);
            // `[-]etcd failed: reason withheld`, one line for each check.
            let failed = body.lines().filter_map(|line| line.strip_prefix("[-]")?.split_whitespace().next());
            let failed: Vec<String> = failed.take(10).map(one_line).collect();
            let failed = if failed.is_empty() { String::new() } else { format!(": {} failed", failed.join(", ")) };
            Err(ProbeError::target(CauseKind::NotServing, format!("it is not ready (status {status}){failed}")))
        }
        _ => Err(ProbeError::target(
            CauseKind::Protocol,
            format!("/readyz answers {status}, which is not the response of an API server"),
        )),
    }
}

fn parse_object(response: &RawResponse, permission: &str) -> Result<Value, ProbeError> {
    let parsed: Option<Value> = serde_json::from_slice(&response.body).ok();
    let describe = |parsed: &Option<Value>| {
        let message = parsed.as_ref().and_then(|value| value["message"].as_str()).unwrap_or("no reason given");
        format!("{} (status {})", one_line(message), response.status)
    };
    let is_api_status = parsed.as_ref().is_some_and(|value| value["kind"] == "Status");
    match (response.status, parsed) {
        (200..=299, Some(value)) => Ok(value),
        (401, _) => Err(ProbeError::local(CauseKind::LocalCredentials, CREDENTIALS_REJECTED)),
        (403, parsed) => {
            Err(ProbeError::local(CauseKind::LocalPermission, format!("{}; {permission} is needed", describe(&parsed))))
        }
        (404, parsed) if is_api_status => Err(ProbeError::target(CauseKind::NotFound, describe(&parsed))),
        (429, parsed) => Err(ProbeError::local(CauseKind::LocalThrottled, describe(&parsed))),
        (400..=499, parsed) if is_api_status => Err(ProbeError::local(CauseKind::QueryFailed, describe(&parsed))),
        (status, _) => {
            let text = format!("the API server answers {status}, and not with what was asked for");
            Err(ProbeError::local(CauseKind::ControlPlane, text))
        }
    }
}

/// Returns the name if it is safe to use as a single path segment.
pub(crate) fn path_segment(name: &str) -> Option<&str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    (name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Health, ProbeObservation};

    #[test]
    fn only_api_not_found_status_means_down() {
        let status = r#"{"kind":"Status","message":"why"}"#;
        for (code, body, health, kind) in [
            (404, status, Health::Down, CauseKind::NotFound),
            (404, "404 page not found", Health::Unknown, CauseKind::ControlPlane),
            (401, status, Health::Unknown, CauseKind::LocalCredentials),
            (403, "<html>", Health::Unknown, CauseKind::LocalPermission),
            (429, status, Health::Unknown, CauseKind::LocalThrottled),
            (400, status, Health::Unknown, CauseKind::QueryFailed),
            (500, status, Health::Unknown, CauseKind::ControlPlane),
            (502, "<html>", Health::Unknown, CauseKind::ControlPlane),
            (200, "<html>", Health::Unknown, CauseKind::ControlPlane),
        ] {
            let response = RawResponse { status: code, body: body.into() };
            let observation = ProbeObservation::from(parse_object(&response, "a right").expect_err(body));
            assert_eq!(
                (observation.health(), observation.cause().map(|cause| cause.kind)),
                (health, Some(kind)),
                "{code} {body}"
            );
        }
    }

    #[test]
    fn readyz_names_failed_checks() {
        let body =
            "[+]ping ok\n[-]etcd failed: reason withheld\n[-]poststarthook/x failed: not finished\nreadyz check failed";
        let fault = evaluate_readyz(&RawResponse { status: 500, body: body.into() }).expect_err("it is not ready");
        assert_eq!((fault.ours, fault.kind), (false, CauseKind::NotServing));
        assert!(fault.detail.contains("etcd, poststarthook/x failed"), "{fault}");
        for status in [401, 403, 429] {
            assert!(
                evaluate_readyz(&RawResponse { status, body: Vec::new() }).expect_err("no answer").ours,
                "{status}"
            );
        }
        assert!(evaluate_readyz(&RawResponse { status: 200, body: Vec::new() }).is_ok());
    }
}
