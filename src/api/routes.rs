//! The API routes, served on the Unix socket and behind the console: HTTP/1.1 with JSON.
//!
//! [`openapi::ROUTES`] lists the routes. Every error response is a [`Refusal`]: `{"code": …, "message": …}`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{MatchedPath, Path, Query, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use futures::{Stream, TryStreamExt as _};
use serde::Deserialize;

use super::auth::caller::{Caller, Identity, is_program_token};
use super::auth::commands;
use super::auth::peer::SUDO_HEADER;
use super::auth::peer::{Gate, Peer, Role};
use super::error::{ApiError, ensure_json, is_json};
use super::handle::{Handle, Reloaded};
use super::{events, openapi};
use crate::metrics::Metrics;
use crate::readiness::receivers::ReceiverTest;
use kernel::model::access::display_name;
use kernel::model::response::saved_copy::SavedCopy;
use kernel::model::token::Token;
use kernel::model::{EventName, IncidentId, Readiness, RunId};
use kernel::report::incident::Report;
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{
    EventView, IncidentView, NoticeView, Page, ReadinessRequested, ReadinessView, RunView, ScenarioView, ServiceClaims,
    StatusView,
};
use kernel::{Answer, OperatorCommand, Refusal};

pub use crate::compat::commands::execute_command;

/// Maximum size of a request body in bytes.
pub const MAX_BODY_BYTES: usize = 64 * 1024;

/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for the daemon's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout for a reload, which validates and compares a configuration of any size.
pub(super) const RELOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// Timeout for the test of a receiver, which may be a slow mail server.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout for a fresh status, after which the last published one is returned.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Number of list entries fetched from the event loop at a time.
const PAGE_SIZE: usize = 500;

/// Maximum number of names that an error message lists.
const MAX_LISTED_NAMES: usize = 20;

/// Interval at which a watcher receives the status even if nothing changes.
const WATCH_HEARTBEAT: Duration = Duration::from_secs(5);

/// Maximum number of denied remote requests audited per minute.
const MAX_AUDITS_PER_MINUTE: std::num::NonZeroU32 = std::num::NonZeroU32::MIN.saturating_add(19);

#[derive(Clone)]
struct ApiState {
    handle: Arc<dyn Handle>,
    gate: Arc<Gate>,
    metrics: Metrics,
    /// Limits the rate at which denied remote requests are audited.
    audit_limiter: Arc<governor::DefaultDirectRateLimiter>,
}

/// Builds the router. Each request must carry its [`Peer`] or its [`Caller`] as an extension.
pub fn router(handle: Arc<dyn Handle>, gate: Arc<Gate>, metrics: Metrics) -> Router {
    let audit_limiter = Arc::new(governor::RateLimiter::direct(governor::Quota::per_minute(MAX_AUDITS_PER_MINUTE)));
    let api = ApiState { handle, gate, metrics, audit_limiter };
    Router::new()
        .route("/v1/status", get(status))
        .route("/v1/protection", get(claims))
        .route("/v1/explain", get(explain))
        .route("/v1/incidents", get(incidents))
        .route("/v1/incidents/{id}", get(incident))
        .route("/v1/incidents/{id}/report", get(report))
        .route("/v1/incidents/{id}/event/reports", get(event_reports))
        .route("/v1/regional-events", get(regional_events))
        .route("/v1/regional-events/{id}", get(regional_event))
        .route("/v1/regional-events/{id}/reports", get(event_reports))
        .route("/v1/runs", get(runs))
        .route("/v1/runs/{id}", get(run))
        .route("/v1/notices", get(notices))
        .route("/v1/notices/test", post(test_receiver))
        .route("/v1/evidence", get(evidence))
        .route("/v1/saved-copies", get(saved_copies))
        .route("/v1/scorecard", get(scorecard))
        .route("/v1/readiness", get(readiness).post(check_readiness))
        .route("/v1/reload", post(reload))
        .route("/v1/watch", get(watch))
        .route("/v1/events", get(stream_events))
        .route("/v1/tokens", get(tokens))
        .route("/v1/openapi.json", get(openapi::serve_document))
        .route("/v1/command", post(command))
        .fallback(async || ApiError::new(StatusCode::NOT_FOUND, "no_route", "there is no such route"))
        .method_not_allowed_fallback(async || {
            ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "wrong_method", "this route does not accept the method")
        })
        .layer(middleware::from_fn_with_state(api.clone(), require_viewer))
        .with_state(api)
}

/// Middleware that requires at least the viewer role and applies the response timeout. It wraps all routes, so none can
/// omit the check.
async fn require_viewer(State(api): State<ApiState>, mut request: Request, next: Next) -> Response {
    let local_caller = || request.extensions().get().copied().map(Caller::Local);
    let Some(caller) = request.extensions().get::<Caller>().cloned().or_else(local_caller) else {
        return ApiError::unauthenticated().into_response();
    };
    request.extensions_mut().insert(caller.clone());
    let operation = format!("{} {}", request.method(), request.uri().path());
    if let Err(error) = api.authorize(&caller, Role::Viewer, &operation) {
        return error.into_response();
    }
    let route = request.extensions().get::<MatchedPath>().cloned();
    let timeout = match request.uri().path() {
        "/v1/reload" => RELOAD_TIMEOUT,
        "/v1/notices/test" => TEST_TIMEOUT,
        _ => RESPONSE_TIMEOUT,
    };
    match tokio::time::timeout(timeout, next.run(request)).await {
        Ok(response) if matches!(caller, Caller::Local(_)) => ensure_json(response).await,
        Ok(response) => ensure_json(add_seconds_fields(route, response).await).await,
        Err(_) => ApiError::new(
            StatusCode::GATEWAY_TIMEOUT,
            "timeout",
            "the daemon did not answer in time; the command may still have run: check with `failoverd status`",
        )
        .into_response(),
    }
}

/// Adds a numeric `_seconds` field next to each duration in a response. Responses on the Unix socket skip this, so they
/// keep their format and speed.
async fn add_seconds_fields(route: Option<MatchedPath>, response: Response) -> Response {
    let Some(route) = route else { return response };
    if !is_json(&response) || !response.status().is_success() {
        return response;
    }
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap_or_default();
    let rewritten = tokio::task::spawn_blocking(move || {
        let mut value = serde_json::from_slice(&body).unwrap_or_default();
        openapi::add_seconds_for_route(route.as_str(), &mut value);
        Json(value).into_response()
    });
    rewritten.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

impl ApiState {
    fn identify(&self, caller: &Caller) -> Option<Identity> {
        caller.identify(&self.gate, &*self.handle)
    }

    fn authorize(&self, caller: &Caller, required: Role, operation: &str) -> Result<Identity, ApiError> {
        match (self.identify(caller), caller) {
            (Some(identity), _) if identity.role >= required => Ok(identity),
            (_, Caller::Local(peer)) => Err(self.deny_local(*peer, required, operation)),
            (Some(Identity { by, role }), _) => {
                let message = format!("{} is {role}; this needs {required}", display_name(&by));
                Err(self.deny_remote(by, operation, message))
            }
            (None, _) => Err(ApiError::unauthenticated()),
        }
    }

    fn deny_remote(&self, by: String, operation: &str, message: String) -> ApiError {
        if self.audit_limiter.check().is_ok() {
            self.handle.audit_refused(by, operation.to_owned());
        }
        ApiError::new(StatusCode::FORBIDDEN, "role", message)
    }

    fn deny_local(&self, peer: Peer, required: Role, operation: &str) -> ApiError {
        if self.gate.should_audit(peer) {
            self.handle.audit_refused(self.gate.name(peer), operation.to_owned());
        } else {
            tracing::debug!(uid = peer.uid, "a refusal was not audited: this user had too many in one minute");
        }
        ApiError::new(StatusCode::FORBIDDEN, "role", self.gate.denial_message(peer, required))
    }
}

async fn status(State(api): State<ApiState>) -> Json<StatusView> {
    Json(latest_status(&*api.handle).await)
}

/// Returns the current status. If the event loop is stuck, returns the last published one, whose `at` shows its age: an
/// operator paged for a stuck daemon needs its last known state.
async fn latest_status(handle: &dyn Handle) -> StatusView {
    match tokio::time::timeout(STATUS_TIMEOUT, handle.status()).await {
        Ok(view) => view,
        Err(_) => StatusView::clone(&handle.watch().borrow()),
    }
}

async fn incidents(State(api): State<ApiState>, Query(page): Query<Page>) -> Json<Vec<IncidentView>> {
    let handle = &api.handle;
    Json(fetch_paged(page, |page| handle.incidents(page), |incident| incident.id.as_str()).await)
}

async fn incident(State(api): State<ApiState>, Path(id): Path<String>) -> Result<Json<IncidentView>, ApiError> {
    let not_found =
        || ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("there is no incident `{}`", truncate(&id)));
    api.handle.incident(&IncidentId::from(id.as_str())).await.map(Json).ok_or_else(not_found)
}

/// Fetches the requested part of a list page by page, so that years of history cannot block the event loop.
async fn fetch_paged<T, F: Future<Output = Vec<T>>>(
    requested: Page,
    fetch: impl Fn(Page) -> F,
    id: impl Fn(&T) -> &str,
) -> Vec<T> {
    let (mut items, mut before) = (Vec::new(), requested.before);
    loop {
        let page_limit = requested.limit.map_or(PAGE_SIZE, |limit| PAGE_SIZE.min(limit.saturating_sub(items.len())));
        let page = fetch(Page { before, limit: Some(page_limit), open: requested.open }).await;
        let is_last = page.len() < PAGE_SIZE;
        items.extend(page);
        if is_last {
            return items;
        }
        before = items.last().map(|last| id(last).to_owned());
    }
}

async fn readiness(State(api): State<ApiState>) -> Json<ReadinessView> {
    Json(api.handle.readiness().await)
}

/// Requires the operator role: the check changes nothing, but it calls external systems.
async fn check_readiness(
    State(api): State<ApiState>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<ReadinessRequested>, ApiError> {
    api.authorize(&caller, Role::Operator, "check the readiness of all plans")?;
    Ok(Json(api.handle.look_at_readiness().await))
}

/// Requires the operator role: the test pages people.
async fn test_receiver(
    State(api): State<ApiState>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Result<Json<Readiness>, ApiError> {
    api.authorize(&caller, Role::Operator, "test a receiver")?;
    let Query(test) = Query::<ReceiverTest>::try_from_uri(request.uri())
        .map_err(|error| ApiError::new(StatusCode::BAD_REQUEST, "bad_request", error.body_text()))?;
    Ok(Json(api.handle.test_receiver(test).await?))
}

/// Requires the operator role: only those who may write the files decide what is loaded.
async fn reload(State(api): State<ApiState>, Extension(caller): Extension<Caller>) -> Result<Json<Reloaded>, ApiError> {
    let Identity { by, .. } = api.authorize(&caller, Role::Operator, "reload the configuration")?;
    tracing::info!(by = %display_name(&by), "reload requested");
    api.handle.reload().await.map(Json).map_err(ApiError::from)
}

async fn report(State(api): State<ApiState>, Path(id): Path<String>) -> Result<Json<Report>, ApiError> {
    api.handle.report(&IncidentId::from(id.as_str())).await.map(Json).map_err(ApiError::from)
}

async fn event_reports(
    State(api): State<ApiState>,
    Path(id): Path<String>,
    Query(page): Query<Page>,
) -> Result<Json<Vec<Report>>, ApiError> {
    // The ID is that of an incident, or the name of an event.
    api.handle.event_reports(&EventName::from(id).first_incident(), page).await.map(Json).map_err(ApiError::from)
}

async fn regional_events(State(api): State<ApiState>, Query(page): Query<Page>) -> Json<Vec<EventView>> {
    Json(api.handle.regional_events(page).await)
}

async fn regional_event(State(api): State<ApiState>, Path(id): Path<String>) -> Result<Json<EventView>, ApiError> {
    let not_found =
        || ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("there is no event `{}`", truncate(&id)));
    api.handle.regional_event(&EventName::from(id.as_str())).await.map(Json).ok_or_else(not_found)
}

async fn runs(State(api): State<ApiState>, Query(page): Query<Page>) -> Json<Vec<RunView>> {
    let handle = &api.handle;
    Json(fetch_paged(page, |page| handle.runs(page), |run| run.id.as_str()).await)
}

async fn notices(State(api): State<ApiState>) -> Json<Vec<NoticeView>> {
    Json(api.handle.notices().await)
}

async fn run(State(api): State<ApiState>, Path(id): Path<String>) -> Result<Json<RunView>, ApiError> {
    let not_found =
        || ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("there is no run `{}`", truncate(&id)));
    api.handle.run(&RunId::from(id.as_str())).await.map(Json).ok_or_else(not_found)
}

async fn scorecard(State(api): State<ApiState>, Query(page): Query<Page>) -> Result<Json<Scorecard>, ApiError> {
    api.handle.scorecard(page).await.map(Json).ok_or_else(shutting_down)
}

fn shutting_down() -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "ending", "the daemon is shutting down")
}

async fn evidence(State(api): State<ApiState>) -> Result<Json<EvidenceView>, ApiError> {
    api.handle.evidence().await.map(Json).ok_or_else(shutting_down)
}

async fn claims(State(api): State<ApiState>) -> Result<Json<Vec<ServiceClaims>>, ApiError> {
    api.handle.claims().await.map(Json).ok_or_else(shutting_down)
}

async fn saved_copies(State(api): State<ApiState>) -> Result<Json<Vec<SavedCopy>>, ApiError> {
    api.handle.saved_copies().await.map(Json).ok_or_else(shutting_down)
}

#[derive(Deserialize)]
struct ExplainQuery {
    scenario: Option<String>,
}

async fn explain(
    State(api): State<ApiState>,
    Query(query): Query<ExplainQuery>,
) -> Result<Json<Vec<ScenarioView>>, ApiError> {
    let status = latest_status(&*api.handle).await;
    if let Some(reason) = query.scenario.as_deref().and_then(|name| status.describe_dormant(&name.into())) {
        return Err(ApiError::new(StatusCode::NOT_FOUND, "not_found", reason));
    }
    let mut scenarios = status.scenarios;
    if let Some(name) = query.scenario {
        let mut names: Vec<String> =
            scenarios.iter().take(MAX_LISTED_NAMES).map(|scenario| scenario.name.to_string()).collect();
        if scenarios.len() > MAX_LISTED_NAMES {
            names.push(format!("and {} more", scenarios.len() - MAX_LISTED_NAMES));
        }
        scenarios.retain(|scenario| scenario.name.as_str() == name);
        if scenarios.is_empty() {
            let message = format!("there is no scenario `{}`; there are: {}", truncate(&name), names.join(", "));
            return Err(ApiError::new(StatusCode::NOT_FOUND, "not_found", message));
        }
    }
    Ok(Json(scenarios))
}

async fn watch(State(api): State<ApiState>, Extension(caller): Extension<Caller>, headers: HeaderMap) -> Response {
    let wants_events = headers.get(header::ACCEPT).is_some_and(|accepted| accepted == openapi::EVENT_STREAM);
    let frame = move |line: Bytes| {
        if wants_events { Bytes::from([&b"data: "[..], &line[..], &b"\n"[..]].concat()) } else { line }
    };
    let kind = if wants_events { openapi::EVENT_STREAM } else { openapi::JSON_LINES };
    let stream = Body::from_stream(status_lines(api, caller).map_ok(frame));
    ([("content-type", kind), ("x-accel-buffering", "no")], stream).into_response()
}

/// Streams the status as one line per change. A slow reader skips intermediate states, so nothing queues up. Ends at
/// shutdown or when the caller loses access.
fn status_lines(api: ApiState, caller: Caller) -> impl Stream<Item = Result<Bytes, serde_json::Error>> {
    let mut views = api.handle.watch();
    views.mark_changed();
    futures::stream::unfold(Some((views, api, caller)), move |state| async move {
        let (mut views, api, caller) = state?;
        let changed = tokio::time::timeout(WATCH_HEARTBEAT, views.changed()).await;
        if matches!(changed, Ok(Err(_))) || api.identify(&caller).is_none() {
            return None;
        }
        let line = match changed {
            Ok(_) => {
                // The event loop cannot publish while the view is borrowed.
                let view = Arc::clone(&views.borrow_and_update());
                encode_line(&view)
            }
            // Nothing changed, but the times in the status have advanced.
            Err(_) => encode_line(&latest_status(&*api.handle).await),
        };
        let next_state = line.is_ok().then_some((views, api, caller));
        Some((line, next_state))
    })
}

fn encode_line(view: &StatusView) -> Result<Bytes, serde_json::Error> {
    let mut line = serde_json::to_vec(view)?;
    line.push(b'\n');
    Ok(line.into())
}

async fn command(
    State(api): State<ApiState>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Result<Json<Answer>, ApiError> {
    let sudo_uid = request.headers().get(SUDO_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
    let body = read_body(request).await?;
    let mut command: OperatorCommand = serde_json::from_slice(&body)
        .map_err(|error| ApiError::new(StatusCode::BAD_REQUEST, "bad_request", format!("not a command: {error}")))?;
    let name = command.name();
    // The audit log records the request verbatim.
    let operation = serde_json::to_string(&command).unwrap_or_else(|_| name.to_owned());
    let mut identity = api
        .authorize(&caller, command.rule().least, &operation)
        .inspect_err(|_| api.metrics.command(name, "forbidden"))?;
    if let Err(reason) = commands::admit(&api.gate, &caller, &identity, &mut command) {
        api.metrics.command(name, "forbidden");
        return Err(api.deny_remote(identity.by, &operation, reason.to_string()));
    }
    // A token of root names its person itself.
    if let (Caller::Local(peer), Some(uid)) = (caller, sudo_uid)
        && !matches!(command, OperatorCommand::TokenCreate { .. })
        && let Some(name) = api.gate.name_with_sudo(peer, uid)
    {
        identity.by = name;
    }
    submit_command(api.handle, api.metrics, identity, command).await.map(Json).map_err(ApiError::from)
}

/// Logs and counts a command and passes it to the daemon. This is the only entry point for commands from the socket,
/// the network and the console.
///
/// # Errors
/// Returns a [`Refusal`] if the daemon rejects the command.
pub(crate) async fn submit_command(
    handle: Arc<dyn Handle>,
    metrics: Metrics,
    Identity { by, role }: Identity,
    command: OperatorCommand,
) -> Result<Answer, Refusal> {
    let name = command.name();
    tracing::info!(%by, command = %serde_json::to_string(&command).unwrap_or_default(), "command");
    // Run on a separate task, so that a disconnecting caller cannot cancel a command halfway.
    let task = tokio::spawn(async move { handle.submit(by, role, command).await });
    let task_failed = |_| Refusal { code: "internal".into(), message: "the daemon failed on this command".into() };
    let result = task.await.map_err(task_failed)?;
    let outcome = match &result {
        Ok(_) => "done",
        Err(refusal) if refusal.code == "role" => "forbidden",
        Err(_) => "refused",
    };
    metrics.command(name, outcome);
    result
}

async fn tokens(
    State(api): State<ApiState>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<Vec<Token>>, ApiError> {
    api.authorize(&caller, Role::Operator, "list the tokens")?;
    let resolve = |token: Token| Token { program: is_program_token(&api.gate, &token), ..token };
    Ok(Json(api.handle.tokens().into_iter().map(resolve).collect()))
}

async fn stream_events(State(api): State<ApiState>, Extension(caller): Extension<Caller>) -> Response {
    events::stream(Arc::clone(&api.handle), move || api.identify(&caller).is_some())
}

async fn read_body(request: Request) -> Result<Bytes, ApiError> {
    let reading = axum::body::to_bytes(request.into_body(), MAX_BODY_BYTES);
    match tokio::time::timeout(BODY_TIMEOUT, reading).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) => Err(ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_large",
            format!("the body was cut off, or is longer than {MAX_BODY_BYTES} bytes"),
        )),
        Err(_) => Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "timeout", "the body did not arrive in time")),
    }
}

/// Truncates caller-supplied text for use in a message.
fn truncate(text: &str) -> String {
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ids from `1999` down to `1000`, as the daemon gives them.
    fn fetch(page: Page) -> std::future::Ready<Vec<String>> {
        let before = page.before.map_or(2000, |before| before.parse().expect("an id"));
        let ids = (1000..before).rev().map(|id: u32| id.to_string());
        std::future::ready(ids.take(page.limit.expect("never all at once")).collect())
    }

    #[tokio::test]
    async fn list_is_fetched_in_pages() {
        for (limit, before, first, count) in [
            (None, None, "1999", 1000),
            (Some(500), None, "1999", 500),
            (Some(501), Some("1900"), "1899", 501),
            (Some(7), None, "1999", 7),
            (Some(5000), Some("1003"), "1002", 3),
        ] {
            let requested = Page { before: before.map(str::to_owned), limit, open: false };
            let items = fetch_paged(requested, fetch, String::as_str).await;
            assert_eq!((items[0].as_str(), items.len()), (first, count));
            assert!(items.is_sorted_by(|previous, next| previous > next), "each once");
        }
    }
}
