//! The live console and the network API.
//!
//! This module handles authentication (signed links, OpenID Connect, client certificates, tokens) and renders pages
//! from snapshots. The effect of a command and the role it requires are defined elsewhere.

mod auth;
mod backtest;
mod connection;
mod forms;
mod live;
mod login;
mod oidc;
mod pages;
mod records;
mod render;
mod signing;
mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use tokio::sync::{Semaphore, watch};

pub use self::auth::Access;
pub use self::connection::CertifiedSource;
use crate::api::routes;
use crate::api::routes::ApiError;
use crate::api::serve::ConnectionLimits;
use crate::api::{Gate, Handle};
use crate::config::LoadOptions;
use crate::metrics::Metrics;
use kernel::model::WallTime;
use providers::sdk::clients::Clients;

/// Connection limits. The per-caller limit is high because all clients behind a proxy share one address.
pub const BOUNDS: ConnectionLimits = ConnectionLimits {
    connections: 384,
    per_caller: 192,
    head: Duration::from_secs(10),
    unread: Duration::from_secs(30),
    grace: Duration::from_millis(200),
};
/// Maximum number of live page streams. The remaining connections are reserved for other requests.
const MAX_STREAMS: usize = 100;
const MAX_FORM_BYTES: usize = 256 * 1024;
/// Timeout for a request. It is longer than the API's own timeout, so that the API's error reaches the client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const SECURITY_HEADERS: [(header::HeaderName, &str); 5] = [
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

/// The console's dependencies.
pub struct Parts {
    /// The handle to the daemon.
    pub handle: Arc<dyn Handle>,
    /// The authentication settings, updated on reload.
    pub access: watch::Receiver<Arc<Access>>,
    /// Maps callers to roles.
    pub gate: Arc<Gate>,
    /// Counts commands.
    pub metrics: Metrics,
    /// The clients used to reach the identity provider.
    pub clients: Arc<Clients>,
    /// The options for loading the configuration for a backtest.
    pub configuration: Option<LoadOptions>,
    /// The wall clock.
    pub now: Box<dyn Fn() -> WallTime + Send + Sync>,
}

struct Console {
    parts: Parts,
    limits: auth::RateLimits,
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

/// Builds the router for all pages and `/v1`. Each request carries the caller information from `control::serve`.
pub fn router(parts: Parts) -> Router {
    let api = routes::router(Arc::clone(&parts.handle), Arc::clone(&parts.gate), parts.metrics.clone());
    let console = Arc::new(Console {
        parts,
        limits: auth::RateLimits::new(),
        snapshots: snapshot::Cache::default(),
        backtests: backtest::Cache::default(),
        streams: Arc::new(Semaphore::new(MAX_STREAMS)),
    });
    let asset =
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
        .route("/login", get(login::start).post(login::with_token))
        .route("/login/callback", get(login::callback))
        .route("/logout", post(login::logout))
        .route("/console.css", asset("text/css", include_str!("assets/console.css")))
        .route("/console.js", asset("text/javascript", include_str!("assets/console.js")))
        .route("/favicon.ico", get(async || StatusCode::NO_CONTENT))
        .with_state(Arc::clone(&console))
        .fallback_service(api.layer(from_fn_with_state(console, authenticate_api)))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(from_fn(security_middleware))
}

/// Middleware for every route: rejects cross-site writes, applies the timeout and adds the security headers.
async fn security_middleware(request: Request, next: Next) -> Response {
    let is_cross_site = request.headers().get("sec-fetch-site").is_some_and(|site| site != "same-origin");
    let mut response = if is_cross_site && !request.method().is_safe() {
        render::message(StatusCode::FORBIDDEN, "Nothing was done", "The request came from another site.")
    } else {
        tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| {
            let text =
                "If you pressed a button, it may still have worked. Open the page again, or run failoverd status.";
            render::message(StatusCode::GATEWAY_TIMEOUT, "The daemon does not answer", text)
        })
    };
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Authenticates `/v1` requests. Cookies are not accepted, nor is a certificate on a request from a web page, because a
/// browser presents its client certificate for any site.
async fn authenticate_api(State(console): Shared, mut request: Request, next: Next) -> Response {
    if !request.uri().path().starts_with("/v1/") {
        return render::message(
            StatusCode::NOT_FOUND,
            "There is no such page",
            "If you followed a link, copy all of it.",
        );
    }
    let connection = connection::Connection::from_extensions(request.extensions());
    let certificate = || connection.caller().filter(|_| !request.headers().contains_key(header::ORIGIN));
    let caller = auth::bearer_caller(request.headers()).or_else(certificate);
    let identity = caller.as_ref().and_then(|caller| console.identify(caller));
    if !console.limits.allows(identity.as_ref(), connection.address) {
        let problem = ApiError::new(StatusCode::TOO_MANY_REQUESTS, "rate", "too many requests: wait a second");
        return ([(header::RETRY_AFTER, "1")], problem).into_response();
    }
    match (caller, identity) {
        (Some(caller), Some(_)) => {
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
        (credential, _) => {
            if credential.is_some() {
                console
                    .audit_rejection(connection.address, "use the API with a token or certificate that is not valid");
            }
            ([(header::WWW_AUTHENTICATE, "Bearer")], ApiError::unauthenticated()).into_response()
        }
    }
}
