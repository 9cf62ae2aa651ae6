//! Authenticates the visitors of pages and the callers of the API, and protects forms against CSRF.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::{Extensions, HeaderMap, StatusCode, header, request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use serde::{Deserialize, Serialize};

use super::connection::Connection;
use super::rate_limits::Pool;
use super::render;
use super::sessions::Session;
use super::signing::{Claim, Signed};
use super::state::{Console, Shared};
use crate::api::auth::caller::{Caller, Identity, token_hash};
use crate::api::openapi::ServerUrl;
use crate::api::slots::Activity;
use crate::api::{ApiError, Role};
use kernel::model::access::{Credential, display_name};

/// A request extension through which authentication tells [`limit_streams`] who the caller is.
#[derive(Clone, Default)]
struct Authenticated(Arc<OnceLock<(Pool, String)>>);

fn note_caller(request: &Extensions, pool: Pool, identity: &Identity) {
    if let Some(Authenticated(caller)) = request.get::<Authenticated>() {
        caller.get_or_init(|| (pool, identity.by.clone()));
    }
}

/// A CSRF token: proof that this console recently rendered the form for this user.
#[derive(Serialize, Deserialize)]
struct CsrfToken {
    by: String,
    hour: i64,
}

impl Signed for CsrfToken {
    const PURPOSE: &'static str = "form:";
}

const HOUR_MS: i64 = 3_600_000;

/// The method by which a visitor authenticated.
#[derive(Clone)]
pub(super) enum AuthMethod {
    Link(Claim),
    Session(Session),
    /// A token or certificate sent with each request.
    Direct(Session),
}

/// An authenticated user with at least the viewer role.
#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) identity: Identity,
    pub(super) method: AuthMethod,
}

impl Visitor {
    pub(super) fn link(&self) -> Option<&Claim> {
        match &self.method {
            AuthMethod::Link(claim) => Some(claim),
            AuthMethod::Session(_) | AuthMethod::Direct(_) => None,
        }
    }
}

impl FromRequestParts<Arc<Console>> for Visitor {
    type Rejection = Response;

    async fn from_request_parts(request: &mut request::Parts, console: &Arc<Console>) -> Result<Self, Response> {
        let (access, connection) = (console.access(), Connection::from_extensions(&request.extensions));
        let link = request.uri.path().strip_prefix("/answer/").map(|link| access.signer.verify::<Claim>(link));
        let direct = bearer_caller(&request.headers).or_else(|| connection.caller());
        let until = console.now() + access.session;
        let direct = direct.map(|caller| AuthMethod::Direct(Session { caller, until, nonce: String::new() }));
        let visitor = match link.clone() {
            Some(claim) => claim.and_then(|claim| console.authenticate(AuthMethod::Link(claim))),
            None => access
                .cookie(&request.headers)
                .map(AuthMethod::Session)
                .into_iter()
                .chain(direct)
                .find_map(|method| console.authenticate(method)),
        };
        let identity = visitor.as_ref().map(|visitor| &visitor.identity);
        // The sign-in page has no limit: a script with an expired token may have the same address as an approver.
        if (identity.is_some() || link.is_some()) && !console.limits.allows(identity, connection.address) {
            return Err(render::too_many_requests());
        }
        if let Some(identity) = identity {
            note_caller(&request.extensions, Pool::of(identity), identity);
        }
        visitor.ok_or_else(|| match link {
            Some(claim) => console.reject_link(claim, connection.address),
            None => render::login(StatusCode::UNAUTHORIZED, access.oidc.is_some(), request.uri.path(), ""),
        })
    }
}

/// Authenticates `/v1` requests. Cookies are not accepted, nor is a certificate on a request from a web page, because a
/// browser presents its client certificate for any site.
pub(super) async fn authenticate_api(State(console): Shared, mut request: Request, next: Next) -> Response {
    if !is_api_request(&request) {
        return render::message(
            StatusCode::NOT_FOUND,
            "There is no such page",
            "If you followed a link, copy all of it.",
        );
    }
    let connection = Connection::from_extensions(request.extensions());
    let certificate = || if request.headers().contains_key(header::ORIGIN) { None } else { connection.caller() };
    let caller = bearer_caller(request.headers()).or_else(certificate);
    let identity = caller.as_ref().and_then(|caller| console.identify(caller));
    if !console.limits.allows(identity.as_ref(), connection.address) {
        return too_many("too many requests: wait a second");
    }
    match (caller, identity) {
        (Some(caller), Some(identity)) => {
            let pool = Pool::of(&identity);
            // Scripts use the API, so the approvers' streams are kept for their pages.
            note_caller(request.extensions(), if pool == Pool::Approvers { Pool::Operators } else { pool }, &identity);
            let is_read = request.method().is_safe();
            let _permit = if is_read { console.limits.acquire_read(pool).await } else { None };
            request.extensions_mut().insert(ServerUrl(console.access().url.clone()));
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

/// Returns true if the client is a program, which gets every error as JSON.
pub(super) fn is_api_request(request: &Request) -> bool {
    let wants_json = request.headers().get(header::ACCEPT).is_some_and(|accepted| accepted == "application/json");
    let path = request.uri().path();
    path == "/v1" || path.starts_with("/v1/") || wants_json || request.headers().contains_key(header::AUTHORIZATION)
}

fn too_many(message: &str) -> Response {
    ([(header::RETRY_AFTER, "1")], ApiError::new(StatusCode::TOO_MANY_REQUESTS, "rate", message)).into_response()
}

/// Middleware that counts each streamed response against the limits of its caller, until the response ends.
pub(super) async fn limit_streams(State(console): Shared, mut request: Request, next: Next) -> Response {
    let (caller, connection) = (Authenticated::default(), request.extensions().get::<Arc<Activity>>().cloned());
    request.extensions_mut().insert(caller.clone());
    let response = next.run(request).await;
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_stream = kind.is_some_and(|kind| kind == "text/event-stream" || kind == "application/x-ndjson");
    let Some((pool, by)) = caller.0.get() else { return response };
    if !is_stream {
        return response;
    }
    let Some(permit) = console.limits.try_acquire_stream(*pool, by, connection) else {
        return too_many("too many streams are open with this credential or role: close some");
    };
    response.map(|body| {
        Body::from_stream(body.into_data_stream().map(move |chunk| {
            let _held = &permit;
            chunk
        }))
    })
}

fn bearer_caller(headers: &HeaderMap) -> Option<Caller> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Caller::Token(token_hash(token.trim())))
}

impl Console {
    pub(super) fn identify(&self, caller: &Caller) -> Option<Identity> {
        caller.identify(&self.parts.gate, &*self.parts.handle)
    }

    /// Returns the visitor, or `None` if the credential has expired, was signed out, or no longer has a role.
    pub(super) fn authenticate(&self, method: AuthMethod) -> Option<Visitor> {
        if let AuthMethod::Session(session) = &method {
            let id = session.id();
            if self.ended_sessions.contains(&id) || self.parts.handle.is_signed_out(&id) {
                return None;
            }
        }
        let (mut identity, until) = match &method {
            // A link stays valid past the approval deadline, so that the approver can watch the resulting run.
            AuthMethod::Link(claim) => {
                let by = self.parts.gate.link_approver(&claim.person)?;
                (Identity { by, role: Role::Approver }, claim.until + self.access().session)
            }
            AuthMethod::Session(session) | AuthMethod::Direct(session) => {
                (self.identify(&session.caller)?, session.until)
            }
        };
        // A session that a token started lasts no longer than the token, which is its credential.
        if matches!(&method, AuthMethod::Link(_) | AuthMethod::Session(Session { caller: Caller::Vouched { .. }, .. }))
        {
            let access = self.access();
            let credential = Credential { key: Some(access.key_id.as_str()), ..Credential::of(&identity.by) };
            identity.by = credential.identity(display_name(&identity.by));
        }
        (self.now() <= until).then_some(Visitor { identity, method })
    }

    fn reject_link(&self, claim: Option<Claim>, address: IpAddr) -> Response {
        let (status, reason) = match claim {
            None => {
                (StatusCode::NOT_FOUND, "It is no link of this daemon, or is not whole: copy all of it.".to_owned())
            }
            Some(Claim { person: approver_name, .. }) if self.parts.gate.link_approver(&approver_name).is_none() => {
                (StatusCode::FORBIDDEN, format!("{approver_name} is no approver any more. Ask somebody who is."))
            }
            Some(_) => (StatusCode::GONE, "It has expired. Sign in, or run failoverd status.".to_owned()),
        };
        self.audit_rejection(address, &format!("answer by a link: {reason}"));
        render::message(status, "This link does not work", &reason)
    }

    pub(super) fn audit_rejection(&self, address: IpAddr, action: &str) {
        if self.limits.allows_audit() {
            self.parts.handle.audit_refused(format!("somebody at {address}"), action.to_owned());
        }
    }

    pub(super) fn csrf_token(&self, visitor: &Visitor) -> String {
        self.access().signer.sign(&CsrfToken { by: visitor.identity.by.clone(), hour: self.now().0 / HOUR_MS })
    }

    /// Verifies a CSRF token. A signed link needs none, because no other site knows its URL.
    pub(super) fn verify_csrf(&self, visitor: &Visitor, token: &str) -> bool {
        let is_valid = |form: CsrfToken| form.by == visitor.identity.by && self.now().0 / HOUR_MS <= form.hour + 1;
        visitor.link().is_some() || self.access().signer.verify(token).is_some_and(is_valid)
    }
}
