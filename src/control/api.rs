//! The API, on the Unix socket and behind the console: HTTP/1.1 with JSON.
//!
//! [`openapi::ROUTES`] lists the routes. Everything that is not a success is a [`Refusal`]: `{"code": …, "message": …}`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::body::{Body, Bytes};
use axum::extract::{MatchedPath, Path, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use futures::Stream;
use serde::Deserialize;
use tokio::sync::watch;

use super::caller::{Caller, Identity};
use super::metrics::Metrics;
use super::peer::{Gate, Peer, Role, needed};
use super::{events, openapi};
use kernel::model::token::Token;
use kernel::model::{IncidentId, RunId};
use kernel::report::incident::Report;
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{
    IncidentView, NoticeView, Page, ReadinessAsked, ReadinessView, RunView, ScenarioView, StatusView,
};
use kernel::{Answer, Command, Refusal};

/// The longest body of a request.
pub const LONGEST_BODY: usize = 64 * 1024;

/// How long a body may take to come.
const BODY_TIME: Duration = Duration::from_secs(5);

/// How long the daemon may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(15);

/// How long the status may take before the last known one is shown.
const STATUS_TIME: Duration = Duration::from_secs(3);

/// So many entries of a list are asked of the loop at a time.
const PAGE: usize = 500;

/// How often a watcher hears something although nothing changes.
const WATCH_BEAT: Duration = Duration::from_secs(5);

/// So many refusals of remote callers are audited a minute.
const AUDITED: std::num::NonZeroU32 = std::num::NonZeroU32::MIN.saturating_add(19);

/// What the daemon offers.
#[async_trait]
pub trait Handle: Send + Sync + 'static {
    /// Everything at a glance.
    async fn status(&self) -> StatusView;
    /// The incidents, the newest first.
    async fn incidents(&self, page: Page) -> Vec<IncidentView>;
    /// One incident.
    async fn incident(&self, id: &IncidentId) -> Option<IncidentView>;
    /// The runs, the newest first.
    async fn runs(&self, page: Page) -> Vec<RunView>;
    /// One run.
    async fn run(&self, id: &RunId) -> Option<RunView>;
    /// The notices that have not reached their routes, the newest first.
    async fn notices(&self) -> Vec<NoticeView> {
        Vec::new()
    }
    /// What is known of all plans: the recovery-time matrix, budgets, drills; `None` while the daemon ends.
    async fn evidence(&self) -> Option<EvidenceView>;
    /// What alert-only mode would have done, with a part of its incidents; `None` while the daemon ends.
    async fn scorecard(&self, _page: Page) -> Option<Scorecard> {
        None
    }
    /// The report on an incident.
    ///
    /// # Errors
    /// [`Refusal`]: there is no such incident, or the journal cannot be read.
    async fn report(&self, id: &IncidentId) -> Result<Report, Refusal>;
    /// Carries out a command for somebody, and journals it.
    ///
    /// # Errors
    /// [`Refusal`], where a guard or the state of things forbids it.
    async fn command(&self, by: String, role: Role, command: Command) -> Result<Answer, Refusal>;
    /// Whether each plan could be carried out, as it was last looked at.
    async fn readiness(&self) -> ReadinessView;
    /// Has every plan looked at again.
    async fn look_at_readiness(&self) -> ReadinessAsked;
    /// The API tokens that are valid now.
    fn tokens(&self) -> Vec<Token> {
        Vec::new()
    }
    /// The status, pushed at every change.
    fn watch(&self) -> watch::Receiver<Arc<StatusView>>;
    /// Journals that somebody wanted what they may not.
    fn audit_refused(&self, by: String, what: String);
}

#[derive(Clone)]
struct Api {
    handle: Arc<dyn Handle>,
    gate: Arc<Gate>,
    metrics: Metrics,
    /// Bounds the refusals of remote callers that are audited.
    audits: Arc<governor::DefaultDirectRateLimiter>,
}

/// The routes. Each request must carry its [`Peer`] or its [`Caller`] as an extension.
pub fn router(handle: Arc<dyn Handle>, gate: Arc<Gate>, metrics: Metrics) -> Router {
    let audits = Arc::new(governor::RateLimiter::direct(governor::Quota::per_minute(AUDITED)));
    let api = Api { handle, gate, metrics, audits };
    Router::new()
        .route("/v1/status", get(status))
        .route("/v1/explain", get(explain))
        .route("/v1/incidents", get(incidents))
        .route("/v1/incidents/{id}", get(incident))
        .route("/v1/incidents/{id}/report", get(report))
        .route("/v1/runs", get(runs))
        .route("/v1/runs/{id}", get(run))
        .route("/v1/notices", get(notices))
        .route("/v1/evidence", get(evidence))
        .route("/v1/scorecard", get(scorecard))
        .route("/v1/readiness", get(readiness).post(look_at_readiness))
        .route("/v1/watch", get(watch))
        .route("/v1/events", get(changes))
        .route("/v1/tokens", get(tokens))
        .route("/v1/openapi.json", get(async || Json(&*openapi::DOCUMENT)))
        .route("/v1/command", post(command))
        .fallback(async || Problem::new(StatusCode::NOT_FOUND, "no_route", "there is no such route"))
        .method_not_allowed_fallback(async || {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "wrong_method", "this route has another method")
        })
        .layer(middleware::from_fn_with_state(api.clone(), admit))
        .with_state(api)
}

/// Lets in who may at least look, and bounds the time of the answer. Around every route, so that
/// none can forget it.
async fn admit(State(api): State<Api>, mut request: Request, next: Next) -> Response {
    let local = || request.extensions().get().copied().map(Caller::Local);
    let Some(caller) = request.extensions().get::<Caller>().cloned().or_else(local) else {
        return Problem::unknown().into_response();
    };
    request.extensions_mut().insert(caller.clone());
    let what = format!("{} {}", request.method(), request.uri().path());
    if let Err(problem) = api.may(&caller, Role::Viewer, &what) {
        return problem.into_response();
    }
    let route = request.extensions().get::<MatchedPath>().cloned();
    match tokio::time::timeout(ANSWER_TIME, next.run(request)).await {
        Ok(response) if matches!(caller, Caller::Local(_)) => response,
        Ok(response) => with_seconds(route, response).await,
        Err(_) => Problem::new(
            StatusCode::GATEWAY_TIMEOUT,
            "timeout",
            "the daemon did not answer in time; a command may still have been carried out: look with `failoverd status`",
        )
        .into_response(),
    }
}

/// Puts numbers beside the durations of an answer. The socket does without: its answers are as they were, and as quick.
async fn with_seconds(route: Option<MatchedPath>, response: Response) -> Response {
    let is_json = response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let Some(route) = route.filter(|_| is_json && response.status().is_success()) else { return response };
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap_or_default();
    let rewritten = tokio::task::spawn_blocking(move || {
        let mut value = serde_json::from_slice(&body).unwrap_or_default();
        openapi::add_seconds_of(route.as_str(), &mut value);
        Json(value).into_response()
    });
    rewritten.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

impl Api {
    fn identify(&self, caller: &Caller) -> Option<Identity> {
        caller.identify(&self.gate, &*self.handle)
    }

    fn may(&self, caller: &Caller, needed: Role, what: &str) -> Result<Identity, Problem> {
        match (self.identify(caller), caller) {
            (Some(who), _) if who.role >= needed => Ok(who),
            (_, Caller::Local(peer)) => Err(self.refuse_local(*peer, needed, what)),
            (Some(Identity { by, role }), _) => {
                let message = format!("{by} is {role}; this needs {needed}");
                Err(self.refuse_remote(by, what, message))
            }
            (None, _) => Err(Problem::unknown()),
        }
    }

    fn refuse_remote(&self, by: String, what: &str, message: String) -> Problem {
        if self.audits.check().is_ok() {
            self.handle.audit_refused(by, what.to_owned());
        }
        Problem::new(StatusCode::FORBIDDEN, "role", message)
    }

    fn refuse_local(&self, peer: Peer, needed: Role, what: &str) -> Problem {
        if self.gate.audits(peer) {
            self.handle.audit_refused(self.gate.name(peer), what.to_owned());
        } else {
            tracing::debug!(uid = peer.uid, "a refusal was not audited: too many of this user within the minute");
        }
        Problem::new(StatusCode::FORBIDDEN, "role", self.gate.refusal(peer, needed))
    }
}

async fn status(State(api): State<Api>) -> Json<StatusView> {
    Json(newest(&*api.handle).await)
}

/// The status now; where the loop is stuck, the last one that it told, whose `at` says how old it
/// is. Somebody who is woken up by a stuck daemon wants to know what it knew.
async fn newest(handle: &dyn Handle) -> StatusView {
    match tokio::time::timeout(STATUS_TIME, handle.status()).await {
        Ok(view) => view,
        Err(_) => StatusView::clone(&handle.watch().borrow()),
    }
}

async fn incidents(State(api): State<Api>, Query(page): Query<Page>) -> Json<Vec<IncidentView>> {
    let handle = &api.handle;
    Json(whole(page, |page| handle.incidents(page), |incident| incident.id.as_str()).await)
}

async fn incident(State(api): State<Api>, Path(id): Path<String>) -> Result<Json<IncidentView>, Problem> {
    let missing = || Problem::new(StatusCode::NOT_FOUND, "not_found", format!("there is no incident `{}`", brief(&id)));
    api.handle.incident(&IncidentId::from(id.as_str())).await.map(Json).ok_or_else(missing)
}

/// The part of a list that was asked for, fetched a page at a time: years of it must not hold the loop.
async fn whole<T, F: Future<Output = Vec<T>>>(
    wanted: Page,
    fetch: impl Fn(Page) -> F,
    id: impl Fn(&T) -> &str,
) -> Vec<T> {
    let (mut all, mut before) = (Vec::new(), wanted.before);
    loop {
        let most = wanted.limit.map_or(PAGE, |limit| PAGE.min(limit.saturating_sub(all.len())));
        let page = fetch(Page { before, limit: Some(most), open: wanted.open }).await;
        let is_last = page.len() < PAGE;
        all.extend(page);
        if is_last {
            return all;
        }
        before = all.last().map(|last| id(last).to_owned());
    }
}

async fn readiness(State(api): State<Api>) -> Json<ReadinessView> {
    Json(api.handle.readiness().await)
}

/// It changes nothing, but it calls outside: for who may operate.
async fn look_at_readiness(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<ReadinessAsked>, Problem> {
    api.may(&caller, Role::Operator, "look at the readiness of all plans")?;
    Ok(Json(api.handle.look_at_readiness().await))
}

async fn report(State(api): State<Api>, Path(id): Path<String>) -> Result<Json<Report>, Problem> {
    api.handle.report(&IncidentId::from(id.as_str())).await.map(Json).map_err(Problem::from)
}

async fn runs(State(api): State<Api>, Query(page): Query<Page>) -> Json<Vec<RunView>> {
    let handle = &api.handle;
    Json(whole(page, |page| handle.runs(page), |run| run.id.as_str()).await)
}

async fn notices(State(api): State<Api>) -> Json<Vec<NoticeView>> {
    Json(api.handle.notices().await)
}

async fn run(State(api): State<Api>, Path(id): Path<String>) -> Result<Json<RunView>, Problem> {
    let missing = || Problem::new(StatusCode::NOT_FOUND, "not_found", format!("there is no run `{}`", brief(&id)));
    api.handle.run(&RunId::from(id.as_str())).await.map(Json).ok_or_else(missing)
}

async fn scorecard(State(api): State<Api>, Query(page): Query<Page>) -> Result<Json<Scorecard>, Problem> {
    let ending = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "ending", "the daemon is shutting down");
    api.handle.scorecard(page).await.map(Json).ok_or_else(ending)
}

async fn evidence(State(api): State<Api>) -> Result<Json<EvidenceView>, Problem> {
    let ending = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "ending", "the daemon is shutting down");
    api.handle.evidence().await.map(Json).ok_or_else(ending)
}

#[derive(Deserialize)]
struct Which {
    scenario: Option<String>,
}

async fn explain(State(api): State<Api>, Query(which): Query<Which>) -> Result<Json<Vec<ScenarioView>>, Problem> {
    let mut scenarios = newest(&*api.handle).await.scenarios;
    if let Some(name) = which.scenario {
        let known: Vec<String> = scenarios.iter().map(|scenario| scenario.name.to_string()).collect();
        scenarios.retain(|scenario| scenario.name.as_str() == name);
        if scenarios.is_empty() {
            let text = format!("there is no scenario `{}`; there are: {}", brief(&name), known.join(", "));
            return Err(Problem::new(StatusCode::NOT_FOUND, "not_found", text));
        }
    }
    Ok(Json(scenarios))
}

async fn watch(State(api): State<Api>, Extension(caller): Extension<Caller>) -> Response {
    let stream = Body::from_stream(lines(api, caller));
    ([(header::CONTENT_TYPE, "application/x-ndjson")], stream).into_response()
}

/// The newest status as a line, at each change. A slow reader skips what it was too slow for, so
/// that nothing piles up. Ends with the daemon, or once the reader may look no more.
fn lines(api: Api, caller: Caller) -> impl Stream<Item = Result<Bytes, serde_json::Error>> {
    let mut views = api.handle.watch();
    views.mark_changed();
    futures::stream::unfold(Some((views, api, caller)), move |state| async move {
        let (mut views, api, caller) = state?;
        let changed = tokio::time::timeout(WATCH_BEAT, views.changed()).await;
        if matches!(changed, Ok(Err(_))) || api.identify(&caller).is_none() {
            return None;
        }
        let line = match changed {
            Ok(_) => line(&views.borrow_and_update()),
            // Nothing has changed, but the times in it have moved on.
            Err(_) => line(&newest(&*api.handle).await),
        };
        let go_on = line.is_ok().then_some((views, api, caller));
        Some((line, go_on))
    })
}

fn line(view: &StatusView) -> Result<Bytes, serde_json::Error> {
    let mut line = serde_json::to_vec(view)?;
    line.push(b'\n');
    Ok(line.into())
}

async fn command(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Result<Json<Answer>, Problem> {
    let body = body(request).await?;
    let command: Command = serde_json::from_slice(&body)
        .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, "bad_request", format!("not a command: {error}")))?;
    let name = command_name(&command);
    // The audit holds what was wanted, word for word.
    let what = serde_json::to_string(&command).unwrap_or_else(|_| name.to_owned());
    let who = api.may(&caller, needed(&command), &what).inspect_err(|_| api.metrics.command(name, "forbidden"))?;
    if matches!(command, Command::TokenCreate { .. }) && !matches!(caller, Caller::Local(_)) {
        // Otherwise a stolen token would outlive its revocation.
        api.metrics.command(name, "forbidden");
        return Err(api.refuse_remote(
            who.by,
            &what,
            "tokens are created on the daemon's host, through its socket".into(),
        ));
    }
    carry_out(api.handle, api.metrics, who, command).await.map(Json).map_err(Problem::from)
}

/// The one way in for commands, from the socket, the network and the console: logged, counted, and decided by the daemon.
///
/// # Errors
/// [`Refusal`].
pub async fn carry_out(
    handle: Arc<dyn Handle>,
    metrics: Metrics,
    Identity { by, role }: Identity,
    command: Command,
) -> Result<Answer, Refusal> {
    let name = command.name();
    tracing::info!(%by, command = %serde_json::to_string(&command).unwrap_or_default(), "command");
    // On a task of its own: a caller that goes away must not cut a command in two.
    let task = tokio::spawn(async move { handle.command(by, role, command).await });
    let lost = |_| Refusal { code: "internal".into(), message: "the daemon failed on this command".into() };
    let result = task.await.map_err(lost)?;
    let became = match &result {
        Ok(_) => "done",
        Err(refusal) if refusal.code == "role" => "forbidden",
        Err(_) => "refused",
    };
    metrics.command(name, became);
    result
}

async fn tokens(State(api): State<Api>, Extension(caller): Extension<Caller>) -> Result<Json<Vec<Token>>, Problem> {
    api.may(&caller, Role::Operator, "list the tokens")?;
    Ok(Json(api.handle.tokens()))
}

async fn changes(State(api): State<Api>, Extension(caller): Extension<Caller>) -> Response {
    events::stream(Arc::clone(&api.handle), move || api.identify(&caller).is_some())
}

async fn body(request: Request) -> Result<Bytes, Problem> {
    let reading = axum::body::to_bytes(request.into_body(), LONGEST_BODY);
    match tokio::time::timeout(BODY_TIME, reading).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) => Err(Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_large",
            format!("the body was cut off, or is longer than {LONGEST_BODY} bytes"),
        )),
        Err(_) => Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "timeout", "the body did not come in time")),
    }
}

/// The command's name, for metrics: a fixed set.
pub fn command_name(command: &Command) -> &'static str {
    command.name()
}

/// A foreign text, cut for a message.
fn brief(text: &str) -> String {
    text.chars().take(80).collect()
}

/// A refusal with its HTTP status.
#[derive(Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    refusal: Refusal,
}

impl Problem {
    /// Nobody is known by what the caller has shown.
    pub(crate) fn unknown() -> Self {
        let what = "the token or client certificate is missing, expired, revoked, or has no role: see `failoverd token list` \
                    on the daemon's host";
        Self::new(StatusCode::UNAUTHORIZED, "unauthorized", what)
    }

    pub(crate) fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        Self { status, refusal: Refusal { code: code.to_owned(), message: message.into() } }
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal.code.as_str() {
            "not_found" => StatusCode::NOT_FOUND,
            "role" => StatusCode::FORBIDDEN,
            "internal" => StatusCode::INTERNAL_SERVER_ERROR,
            "ending" => StatusCode::SERVICE_UNAVAILABLE,
            // A guard, the point of no return, something that is over: the state forbids it now.
            _ => StatusCode::CONFLICT,
        };
        Self { status, refusal }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.status, Json(self.refusal)).into_response()
    }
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
    async fn a_list_is_fetched_a_page_at_a_time() {
        for (limit, before, first, count) in [
            (None, None, "1999", 1000),
            (Some(500), None, "1999", 500),
            (Some(501), Some("1900"), "1899", 501),
            (Some(7), None, "1999", 7),
            (Some(5000), Some("1003"), "1002", 3),
        ] {
            let wanted = Page { before: before.map(str::to_owned), limit, open: false };
            let all = whole(wanted, fetch, String::as_str).await;
            assert_eq!((all[0].as_str(), all.len()), (first, count));
            assert!(all.is_sorted_by(|one, next| one > next), "each once");
        }
    }
}
