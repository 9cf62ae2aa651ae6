//! The live console and the network API.
//!
//! [`router`] maps each path to its handler: the pages and their forms (`pages`, with the content of the live ones from
//! `live`), signing in (`login`, `oidc`), and the routes of [`crate::api`] under `/v1`.
//! `auth` identifies the caller by a signed link, a session, a client certificate or a token. The kernel defines the
//! effect of a command and the role that it requires.

mod access;
mod auth;
mod backtest;
mod connection;
mod live;
mod login;
mod oidc;
mod pages;
mod proxy;
mod rate_limits;
mod render;
mod sessions;
mod signing;
mod snapshot;
mod state;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};

use self::pages::live::show;
use self::pages::{forms, on_call, records};
use self::state::{Console, Shared};
use crate::api::serve::ConnectionLimits;
use crate::api::{ApiError, routes};

pub use self::access::Access;
pub use self::connection::CertifiedSource;
pub(crate) use self::pages::on_call::MANUAL_URL;
pub use self::state::Parts;

/// Connection limits. The per-caller limit is high because all clients behind a proxy share one address.
pub const BOUNDS: ConnectionLimits = ConnectionLimits {
    connections: 1024,
    per_caller: 768,
    head: Duration::from_secs(10),
    unread: Duration::from_secs(30),
    grace: Duration::from_millis(200),
};
const STYLE: &str = concat!(include_str!("../assets/theme.css"), include_str!("assets/console.css"));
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

/// Builds the router for all pages and `/v1`. Each request carries the caller information from [`crate::api::serve`].
pub fn router(parts: Parts) -> Router {
    let api = routes::router(Arc::clone(&parts.handle), Arc::clone(&parts.gate), parts.metrics.clone());
    let console = Arc::new(Console::new(parts));
    let asset =
        |kind: &'static str, text: &'static str| get(move || async move { ([(header::CONTENT_TYPE, kind)], text) });
    let access = console.parts.access.clone();
    let unprefixed: Router = Router::new()
        .route("/healthz", get(health))
        .route("/", get(show).post(forms::submit))
        .route("/on-call", get(on_call::show))
        .route("/wall", get(show))
        .route("/services", get(show))
        .route("/services/{name}", get(show).post(forms::submit))
        .route("/events/{name}", get(show).post(forms::submit))
        .route("/events/{name}/report", get(records::event_report))
        .route("/incidents/{id}", get(show).post(forms::submit))
        .route("/answer/{token}", get(show).post(forms::submit))
        .route("/incidents", get(records::incidents))
        .route("/incidents/{id}/report", get(records::report))
        .route("/readiness", get(records::readiness))
        .route("/matrix", get(records::matrix))
        .route("/drills", get(records::drills))
        .route("/backtest", get(records::backtest))
        .route("/login", get(login::start).post(login::with_token))
        .route("/login/callback", get(login::callback))
        .route("/logout", post(login::logout))
        .route("/console.css", asset("text/css; charset=utf-8", STYLE))
        .route("/console.js", asset("text/javascript", include_str!("assets/console.js")))
        .route("/favicon.svg", asset("image/svg+xml", include_str!("assets/favicon.svg")))
        .route("/favicon.ico", get(async || StatusCode::NO_CONTENT))
        .with_state(Arc::clone(&console))
        .fallback_service(api.layer(from_fn_with_state(Arc::clone(&console), auth::authenticate_api)))
        .layer(from_fn_with_state(console, auth::limit_streams))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(from_fn(security_middleware));
    Router::new().fallback_service(unprefixed).layer(from_fn_with_state(access, proxy::strip_base_path))
}

/// The health check for load balancers. It needs no credential and has no rate limit.
async fn health(State(console): Shared) -> Response {
    let is_ok = !console.parts.handle.is_stuck();
    let status = if is_ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(serde_json::json!({ "ok": is_ok }))).into_response()
}

/// Middleware for every route: rejects cross-site writes, applies the timeout and adds the security headers.
async fn security_middleware(request: Request, next: Next) -> Response {
    let is_cross_site = request.headers().get("sec-fetch-site").is_some_and(|site| site != "same-origin");
    let is_api = auth::is_api_request(&request);
    let error = move |status: StatusCode, code: &str, title: &str, text: &str| match is_api {
        true => ApiError::new(status, code, format!("{title}. {text}")).into_response(),
        false => render::message(status, title, text),
    };
    let mut response = if is_cross_site && !request.method().is_safe() {
        error(StatusCode::FORBIDDEN, "cross_site", "Nothing was done", "The request came from another site.")
    } else {
        tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| {
            let text = "A command may still have been carried out. Open the page again, or run failoverd status.";
            error(StatusCode::GATEWAY_TIMEOUT, "timeout", "The daemon does not answer", text)
        })
    };
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
