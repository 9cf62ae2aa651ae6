//! The live console and the API over the network.
//!
//! Lives here: who gets in (signed links, OpenID Connect, client certificates, tokens), and pages that are rendered from
//! snapshots. Does not live here: what a command does, or which role it needs.

mod access;
mod backtest;
mod forms;
mod links;
mod live;
mod login;
mod oidc;
mod pages;
mod records;
mod render;
mod snapshot;
mod source;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use tokio::sync::{Semaphore, watch};

pub use self::access::Access;
pub use self::source::CertifiedSource;
use crate::clients::Clients;
use crate::config::LoadOptions;
use crate::control::api::{self, Handle, Problem};
use crate::control::serve::Bounds;
use crate::control::{Gate, Metrics};
use kernel::model::WallTime;

/// Behind a proxy everybody has one address.
pub const BOUNDS: Bounds = Bounds {
    connections: 384,
    per_caller: 192,
    head: Duration::from_secs(10),
    unread: Duration::from_secs(30),
    grace: Duration::from_millis(200),
};
/// So many pages are kept live; the other connections are left for answers.
const STREAMS: usize = 100;
const LONGEST_FORM: usize = 256 * 1024;
/// Longer than the API's own bound, so that its words arrive.
const ANSWER_TIME: Duration = Duration::from_secs(30);
const HEADERS: [(header::HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; form-action 'self'; \
         frame-ancestors 'none'; base-uri 'none'",
    ),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
];

/// What the console works with.
pub struct Parts {
    /// The daemon.
    pub handle: Arc<dyn Handle>,
    /// Who gets in; a reload changes it.
    pub access: watch::Receiver<Arc<Access>>,
    /// Who has which role.
    pub gate: Arc<Gate>,
    /// Counts commands.
    pub metrics: Metrics,
    /// Reaches the identity provider.
    pub clients: Arc<Clients>,
    /// What a backtest is made of.
    pub configuration: Option<LoadOptions>,
    /// The wall clock.
    pub now: Box<dyn Fn() -> WallTime + Send + Sync>,
}

struct Console {
    parts: Parts,
    limits: access::Limits,
    snapshots: snapshot::Cache,
    backtests: backtest::Cache,
    streams: Arc<Semaphore>,
}

type Shared = State<Arc<Console>>;

impl Console {
    fn now(&self) -> WallTime {
        (self.parts.now)()
    }

    fn access(&self) -> Arc<Access> {
        Arc::clone(&self.parts.access.borrow())
    }
}

/// Every page, and `/v1`. Each request carries what `control::serve` knows of its caller.
pub fn router(parts: Parts) -> Router {
    let api = api::router(Arc::clone(&parts.handle), Arc::clone(&parts.gate), parts.metrics.clone());
    let console = Arc::new(Console {
        parts,
        limits: access::Limits::new(),
        snapshots: snapshot::Cache::default(),
        backtests: backtest::Cache::default(),
        streams: Arc::new(Semaphore::new(STREAMS)),
    });
    let file =
        |kind: &'static str, text: &'static str| get(move || async move { ([(header::CONTENT_TYPE, kind)], text) });
    Router::new()
        .route("/", get(pages::show).post(forms::submit))
        .route("/wall", get(pages::show))
        .route("/incidents/{id}", get(pages::show).post(forms::submit))
        .route("/answer/{token}", get(pages::show).post(forms::submit))
        .route("/incidents", get(records::incidents))
        .route("/incidents/{id}/report", get(records::report))
        .route("/readiness", get(records::readiness))
        .route("/matrix", get(records::matrix))
        .route("/drills", get(records::drills))
        .route("/backtest", get(backtest::show))
        .route("/login", get(login::begin).post(login::with_token))
        .route("/login/callback", get(login::finish))
        .route("/logout", post(login::leave))
        .route("/console.css", file("text/css", include_str!("assets/console.css")))
        .route("/console.js", file("text/javascript", include_str!("assets/console.js")))
        .route("/favicon.ico", get(async || StatusCode::NO_CONTENT))
        .with_state(Arc::clone(&console))
        .fallback_service(api.layer(from_fn_with_state(console, admit_program)))
        .layer(DefaultBodyLimit::max(LONGEST_FORM))
        .layer(from_fn(protect))
}

/// Around every route, so that none can forget it.
async fn protect(request: Request, next: Next) -> Response {
    let is_foreign = request.headers().get("sec-fetch-site").is_some_and(|site| site != "same-origin");
    let mut response = if is_foreign && !request.method().is_safe() {
        render::message(StatusCode::FORBIDDEN, "Nothing was done", "The request came from another site.")
    } else {
        tokio::time::timeout(ANSWER_TIME, next.run(request)).await.unwrap_or_else(|_| {
            let text =
                "If you pressed a button, it may still have worked. Open the page again, or run failoverd status.";
            render::message(StatusCode::GATEWAY_TIMEOUT, "The daemon does not answer", text)
        })
    };
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// `/v1` takes no cookie, and nothing that a web page sends: a browser shows its client certificate for any site.
async fn admit_program(State(console): Shared, mut request: Request, next: Next) -> Response {
    if !request.uri().path().starts_with("/v1/") {
        return render::message(
            StatusCode::NOT_FOUND,
            "There is no such page",
            "If you followed a link, copy all of it.",
        );
    }
    let connection = source::Connection::of(request.extensions());
    let certificate = || connection.caller().filter(|_| !request.headers().contains_key(header::ORIGIN));
    let caller = access::bearer(request.headers()).or_else(certificate);
    let who = caller.as_ref().and_then(|caller| console.identify(caller));
    if !console.limits.allows(who.as_ref(), connection.address) {
        let problem = Problem::new(StatusCode::TOO_MANY_REQUESTS, "rate", "too many requests: wait a second");
        return ([(header::RETRY_AFTER, "1")], problem).into_response();
    }
    match (caller, who) {
        (Some(caller), Some(_)) => {
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
        (shown, _) => {
            if shown.is_some() {
                console.audit_stranger(connection.address, "use the API with a token or certificate that is not valid");
            }
            ([(header::WWW_AUTHENTICATE, "Bearer")], Problem::unknown()).into_response()
        }
    }
}
