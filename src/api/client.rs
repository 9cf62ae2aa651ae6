//! The API client, with errors written for operators.

use std::error::Error as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{Stream, StreamExt};
use serde::de::DeserializeOwned;

use super::auth::peer::SUDO_HEADER;
use super::handle::Reloaded;
use super::routes::RELOAD_TIMEOUT;
use kernel::model::response::saved_copy::SavedCopy;
use kernel::model::{EventName, IncidentId, RunId, ScenarioName};
use kernel::report::incident::Report;
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{
    EventView, IncidentView, NoticeView, Page, ReadinessRequested, ReadinessView, RunView, ScenarioView, ServiceClaims,
    StatusView,
};
use kernel::{Answer, OperatorCommand, Refusal};

/// Longer than the daemon's own timeout, so that the daemon's timeout message arrives.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A command for a region of thousands of services reaches the rate limit of the network API, and waits for it.
const MAX_RATE_LIMIT_RETRIES: usize = 5;
const RATE_LIMIT_DELAY: Duration = Duration::from_secs(1);

/// Maximum size of a response in bytes. During an outage the status takes about 10 kB for each scenario.
const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// Number of list entries requested at a time.
const PAGE_SIZE: usize = 500;

/// Number of reports requested at a time. The daemon reads the records of the whole event for each request.
const REPORT_PAGE_SIZE: usize = 2_500;

/// Maximum wait for the next watch line. The daemon sends one at least every five seconds.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// An error from an API call.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No daemon is listening on the socket.
    #[error(
        "no failoverd answers on {socket}: {why}\n  Is it running?    systemctl status failoverd\n  Start it:         \
         systemctl start failoverd   (or: failoverd run)\n  Another socket?   --socket PATH, or FAILOVERD_SOCKET"
    )]
    NotRunning {
        /// Path of the socket.
        socket: PathBuf,
        /// The evidence that no daemon is running.
        why: &'static str,
    },
    /// File permissions deny access to the socket.
    #[error(
        "no permission to open {socket}: run it as root or as the daemon's user, or ask for access to its directory"
    )]
    Permission {
        /// Path of the socket.
        socket: PathBuf,
    },
    /// The daemon rejected the request.
    #[error("{0}")]
    Refused(Refusal),
    /// The connection failed or timed out.
    #[error("the daemon on {socket} did not answer: {why}")]
    Broken {
        /// Path of the socket, or the URL of a remote daemon.
        socket: PathBuf,
        /// Description of the failure.
        why: String,
    },
    /// The response could not be parsed.
    #[error("cannot parse the daemon's response ({why}): is the daemon of another version than this program?")]
    Answer {
        /// The parse error.
        why: String,
    },
}

/// A client of one daemon.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    /// The socket path or the URL, for error messages.
    socket: PathBuf,
    /// Origin and path prefix of a remote daemon. `None` for the Unix socket.
    origin: Option<String>,
}

impl Client {
    /// Creates a client for the daemon on this socket, without connecting.
    ///
    /// # Errors
    /// Returns [`ClientError::Broken`] if the HTTP client cannot be built.
    pub fn new(socket: &Path) -> Result<Self, ClientError> {
        let sudo_uid = std::env::var("SUDO_UID").ok().and_then(|uid| uid.parse::<u32>().ok());
        let sudo_header = sudo_uid.map(|uid| (reqwest::header::HeaderName::from_static(SUDO_HEADER), uid.into()));
        let http = reqwest::Client::builder()
            .unix_socket(socket)
            .default_headers(sudo_header.into_iter().collect())
            // Neither proxies nor system certificates apply here, and `failoverd abort` must work on a host without
            // system certificates.
            .no_proxy()
            .tls_certs_only([])
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .map_err(|error| ClientError::Broken { socket: socket.into(), why: format_error_chain(&error) })?;
        Ok(Self { http, socket: socket.into(), origin: None })
    }

    /// Creates a client for the daemon at `url`. `http` supplies the credentials.
    pub fn remote(url: &url::Url, http: reqwest::Client) -> Self {
        let origin = url.origin().ascii_serialization() + url.path().trim_end_matches('/');
        Self { http, socket: origin.as_str().into(), origin: Some(origin) }
    }

    /// Lists the valid API tokens.
    pub async fn tokens(&self) -> Result<Vec<kernel::model::token::Token>, ClientError> {
        self.get("/v1/tokens").await
    }

    /// Returns the path of the socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Fetches the current status.
    pub async fn status(&self) -> Result<StatusView, ClientError> {
        self.get("/v1/status").await
    }

    /// Fetches one scenario or all of them, with their guards.
    pub async fn explain(&self, scenario: Option<&ScenarioName>) -> Result<Vec<ScenarioView>, ClientError> {
        let request = self.http.get(self.url("/v1/explain"));
        let request = match scenario {
            Some(name) => request.query(&[("scenario", name.as_str())]),
            None => request,
        };
        self.send_json(request).await
    }

    /// Lists all incidents, newest first.
    pub async fn incidents(&self) -> Result<Vec<IncidentView>, ClientError> {
        self.newest_incidents(usize::MAX).await
    }

    /// Lists the newest `max_items` incidents.
    pub async fn newest_incidents(&self, max_items: usize) -> Result<Vec<IncidentView>, ClientError> {
        self.fetch_paged("/v1/incidents", max_items, false, |incident: &IncidentView| incident.id.as_str()).await
    }

    /// Lists the open incidents.
    pub async fn open_incidents(&self) -> Result<Vec<IncidentView>, ClientError> {
        let mut open =
            self.fetch_paged("/v1/incidents", usize::MAX, true, |incident: &IncidentView| incident.id.as_str()).await?;
        open.retain(|incident| incident.closed.is_none());
        Ok(open)
    }

    /// Fetches one incident.
    pub async fn incident(&self, id: &IncidentId) -> Result<IncidentView, ClientError> {
        self.send_json(self.http.get(self.url_with_segments("/v1/incidents", &[id.as_str()])?)).await
    }

    /// Lists the newest regional events, without their members.
    pub async fn regional_events(&self, limit: Option<usize>) -> Result<Vec<EventView>, ClientError> {
        let query = Page { limit, ..Page::default() };
        self.send_json(self.http.get(self.url("/v1/regional-events")).query(&query)).await
    }

    /// Fetches one regional event.
    pub async fn regional_event(&self, name: &EventName) -> Result<EventView, ClientError> {
        self.send_json(self.http.get(self.url_with_segments("/v1/regional-events", &[name.as_str()])?)).await
    }

    /// Lists all runs, newest first.
    pub async fn runs(&self) -> Result<Vec<RunView>, ClientError> {
        self.newest_runs(usize::MAX).await
    }

    /// Lists the newest `max_items` runs.
    pub async fn newest_runs(&self, max_items: usize) -> Result<Vec<RunView>, ClientError> {
        self.fetch_paged("/v1/runs", max_items, false, |run: &RunView| run.id.as_str()).await
    }

    /// Fetches a list page by page, because years of history exceed the response size limit.
    async fn fetch_paged<T: DeserializeOwned>(
        &self,
        path: &str,
        max_items: usize,
        open: bool,
        id: impl Fn(&T) -> &str,
    ) -> Result<Vec<T>, ClientError> {
        let mut items: Vec<T> = Vec::new();
        while items.len() < max_items {
            let limit = PAGE_SIZE.min(max_items - items.len());
            let before = items.last().map(|last| id(last).to_owned());
            let query = Page { before: before.clone(), limit: Some(limit), open };
            let page: Vec<T> = self.send_json(self.http.get(self.url(path)).query(&query)).await?;
            // An older daemon does not support paging and returns the whole list each time.
            let is_repeat = before.is_some_and(|before| page.iter().any(|item| id(item) == before));
            let is_last = page.len() != limit;
            if !is_repeat {
                items.extend(page);
            }
            if is_repeat || is_last {
                break;
            }
        }
        items.truncate(max_items);
        Ok(items)
    }

    fn url_with_segments(&self, path: &str, segments: &[&str]) -> Result<url::Url, ClientError> {
        let mut url = url::Url::parse(&self.url(path)).map_err(|error| self.connection_error(error.to_string()))?;
        if let Ok(mut path) = url.path_segments_mut() {
            path.extend(segments);
        }
        Ok(url)
    }

    /// Lists the undelivered notices, newest first.
    pub async fn notices(&self) -> Result<Vec<NoticeView>, ClientError> {
        self.get("/v1/notices").await
    }

    /// Fetches the recovery-time matrix, budgets and drills of all plans.
    pub async fn evidence(&self) -> Result<EvidenceView, ClientError> {
        self.get("/v1/evidence").await
    }

    /// Fetches the copies that reprotects have saved. A daemon of an earlier release lists none.
    pub(crate) async fn saved_copies(&self) -> Result<Vec<SavedCopy>, ClientError> {
        match self.get("/v1/saved-copies").await {
            Err(ClientError::Refused(refusal)) if refusal.code == "no_route" => Ok(Vec::new()),
            result => result,
        }
    }

    /// Fetches the claims of each service. There are none from an earlier release, or from a daemon that is stuck: they
    /// only add to its status, which must still be shown.
    pub(crate) async fn claims(&self) -> Vec<ServiceClaims> {
        let patience = std::time::Duration::from_secs(3);
        tokio::time::timeout(patience, self.get("/v1/protection")).await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Fetches what alert-only mode would have done, with its newest `max_items` incidents.
    pub async fn scorecard(&self, max_items: Option<usize>) -> Result<Scorecard, ClientError> {
        self.send_json(self.http.get(self.url("/v1/scorecard")).query(&Page { limit: max_items, ..Page::default() }))
            .await
    }

    /// Fetches one run.
    pub async fn run(&self, id: &RunId) -> Result<RunView, ClientError> {
        self.send_json(self.http.get(self.url_with_segments("/v1/runs", &[id.as_str()])?)).await
    }

    /// Fetches the result of each plan's latest readiness check.
    pub async fn readiness(&self) -> Result<ReadinessView, ClientError> {
        self.get("/v1/readiness").await
    }

    /// Has the daemon load its configuration files again, and waits for the result.
    ///
    /// # Errors
    /// Returns a [`ClientError`] if the request fails or the daemon refuses the configuration.
    pub async fn reload(&self) -> Result<Reloaded, ClientError> {
        self.send_within(self.http.post(self.url("/v1/reload")), RELOAD_TIMEOUT + TIMEOUT).await
    }

    /// Requests a new readiness check of all plans.
    pub async fn check_readiness(&self) -> Result<ReadinessRequested, ClientError> {
        self.send_json(self.http.post(self.url("/v1/readiness"))).await
    }

    /// Has the daemon send one notice of a receiver's test.
    pub(crate) async fn test_receiver(
        &self,
        test: &crate::readiness::receivers::ReceiverTest,
    ) -> Result<kernel::model::Readiness, ClientError> {
        let request = self.http.post(self.url("/v1/notices/test")).query(test);
        self.send_within(request, super::routes::TEST_TIMEOUT + TIMEOUT).await
    }

    /// Fetches the report on an incident.
    pub async fn report(&self, id: &IncidentId) -> Result<Report, ClientError> {
        self.send_json(self.http.get(self.url_with_segments("/v1/incidents", &[id.as_str(), "report"])?)).await
    }

    /// Fetches the reports on all incidents of an incident's regional event, newest first.
    ///
    /// # Errors
    /// Returns [`ClientError`] if a request fails. Older daemons refuse it with the code `no_route`.
    pub async fn event_reports(&self, id: &IncidentId) -> Result<Vec<Report>, ClientError> {
        let url = self.url_with_segments("/v1/incidents", &[id.as_str(), "event", "reports"])?;
        let mut reports: Vec<Report> = Vec::new();
        loop {
            let before = reports.last().map(|last| last.id.to_string());
            let query = Page { before, limit: Some(REPORT_PAGE_SIZE), open: false };
            let page: Vec<Report> = self.send_json(self.http.get(url.clone()).query(&query)).await?;
            let is_last = page.len() < REPORT_PAGE_SIZE;
            reports.extend(page);
            if is_last {
                return Ok(reports);
            }
        }
    }

    /// Sends a command.
    ///
    /// # Errors
    /// Returns [`ClientError`] if the request fails or the daemon rejects the command.
    pub(crate) async fn submit(&self, command: &OperatorCommand) -> Result<Answer, ClientError> {
        self.send_json(self.http.post(self.url("/v1/command")).json(command)).await
    }

    /// Streams the status at each change, until the daemon exits or stays silent for too long.
    pub async fn watch(&self) -> Result<impl Stream<Item = Result<StatusView, ClientError>> + use<>, ClientError> {
        let request = self.http.get(self.url("/v1/watch")).send();
        let response = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Err(self.classify_error(&error)),
            Err(_) => return Err(self.connection_error("no answer in time".into())),
        };
        if !response.status().is_success() {
            let status = response.status();
            return Err(self.parse_refusal(status, &read_body(response, &self.socket).await?));
        }
        let state = Some((response.bytes_stream().boxed(), Vec::new(), self.socket.clone()));
        Ok(futures::stream::unfold(state, |state| async {
            let (mut bytes, mut buffer, socket) = state?;
            match next_status(&mut bytes, &mut buffer, &socket).await {
                Ok(Some(view)) => Some((Ok(view), Some((bytes, buffer, socket)))),
                Ok(None) => None,
                Err(error) => Some((Err(error), None)),
            }
        }))
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send_json(self.http.get(self.url(path))).await
    }

    async fn send_json<T: DeserializeOwned>(&self, request: reqwest::RequestBuilder) -> Result<T, ClientError> {
        self.send_within(request, TIMEOUT).await
    }

    async fn send_within<T: DeserializeOwned>(
        &self,
        request: reqwest::RequestBuilder,
        timeout: Duration,
    ) -> Result<T, ClientError> {
        let (mut request, mut retries) = (request.timeout(timeout), 0..MAX_RATE_LIMIT_RETRIES);
        let response = loop {
            let copy = request.try_clone();
            let response = request.send().await.map_err(|error| self.classify_error(&error))?;
            // A request over the rate limit was not executed, so a command can be repeated too.
            let repeat = if response.status() == reqwest::StatusCode::TOO_MANY_REQUESTS { copy } else { None };
            match repeat.zip(retries.next()) {
                Some((copy, _)) => request = copy,
                None => break response,
            }
            tokio::time::sleep(RATE_LIMIT_DELAY).await;
        };
        let status = response.status();
        let body = read_body(response, &self.socket).await?;
        if !status.is_success() {
            return Err(self.parse_refusal(status, &body));
        }
        serde_json::from_slice(&body).map_err(|error| ClientError::Answer { why: error.to_string() })
    }

    fn url(&self, path: &str) -> String {
        // The host is a placeholder, which is ignored on a Unix socket.
        format!("{}{path}", self.origin.as_deref().unwrap_or("http://failoverd"))
    }

    fn connection_error(&self, reason: String) -> ClientError {
        ClientError::Broken { socket: self.socket.clone(), why: reason }
    }

    fn parse_refusal(&self, status: reqwest::StatusCode, body: &[u8]) -> ClientError {
        match serde_json::from_slice(body) {
            Ok(refusal) => ClientError::Refused(refusal),
            Err(_) if self.origin.is_some() => self.connection_error(format!(
                "status {status}, and not from failoverd: check the proxy, and that --remote is `console.url` with its path"
            )),
            Err(error) => ClientError::Answer { why: error.to_string() },
        }
    }

    /// Classifies a failed request by its underlying I/O error.
    fn classify_error(&self, error: &reqwest::Error) -> ClientError {
        let mut source = error.source();
        let mut kind = None;
        while let Some(inner) = source {
            if let Some(io) = inner.downcast_ref::<io::Error>() {
                kind = Some(io.kind());
            }
            source = inner.source();
        }
        let socket = self.socket.clone();
        match kind {
            _ if self.origin.is_some() && error.is_connect() => self.connection_error(format!(
                "{}\n  Check that failoverd runs there, that --remote is its `console.url`, and that this host trusts its certificate",
                format_error_chain(error)
            )),
            _ if self.origin.is_some() => self.connection_error(format_error_chain(error)),
            Some(io::ErrorKind::NotFound) => ClientError::NotRunning { socket, why: "there is no such socket" },
            Some(io::ErrorKind::ConnectionRefused) => {
                ClientError::NotRunning { socket, why: "the process that created this socket has exited" }
            }
            Some(io::ErrorKind::PermissionDenied) => ClientError::Permission { socket },
            _ if error.is_timeout() => self.connection_error("no answer in time; its loop may be stuck".into()),
            _ => self.connection_error(format_error_chain(error)),
        }
    }
}

async fn read_body(mut response: reqwest::Response, socket: &Path) -> Result<Vec<u8>, ClientError> {
    let to_error = |reason: String| ClientError::Broken { socket: socket.into(), why: reason };
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| to_error(format_error_chain(&error)))? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(to_error("the answer is too long".into()));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Reads and parses the next line of a watch stream. Returns `None` at the end of the stream.
async fn next_status(
    bytes: &mut (impl Stream<Item = reqwest::Result<axum::body::Bytes>> + Unpin),
    buffer: &mut Vec<u8>,
    socket: &Path,
) -> Result<Option<StatusView>, ClientError> {
    let to_error = |reason: String| ClientError::Broken { socket: socket.into(), why: reason };
    let mut searched = 0;
    loop {
        if let Some(end) = buffer[searched..].iter().position(|&byte| byte == b'\n') {
            let rest = buffer.split_off(searched + end + 1);
            let line = std::mem::replace(buffer, rest);
            return serde_json::from_slice(&line)
                .map(Some)
                .map_err(|error| ClientError::Answer { why: error.to_string() });
        }
        searched = buffer.len();
        if buffer.len() > MAX_RESPONSE_BYTES {
            return Err(to_error("a line is too long".into()));
        }
        match tokio::time::timeout(WATCH_IDLE_TIMEOUT, bytes.next()).await {
            Ok(Some(Ok(chunk))) => buffer.extend_from_slice(&chunk),
            Ok(Some(Err(error))) => return Err(to_error(format_error_chain(&error))),
            Ok(None) => return Ok(None),
            Err(_) => return Err(to_error("silent for too long; its loop may be stuck".into())),
        }
    }
}

/// Formats an error and its causes on one line. `reqwest` puts the useful part in the last cause.
fn format_error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        let inner_text = inner.to_string();
        if !text.contains(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        source = inner.source();
    }
    text
}
