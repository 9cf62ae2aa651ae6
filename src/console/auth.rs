//! Authentication of console visitors: identity, session lifetime and rate limits.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::{HeaderMap, StatusCode, header, request};
use axum::response::Response;
use governor::{DefaultDirectRateLimiter, DefaultKeyedRateLimiter, Quota, RateLimiter};
use serde::{Deserialize, Serialize};

use super::connection::Connection;
use super::signing::{Claim, Signed, Signer};
use super::{Console, render};
use crate::api::Role;
use crate::api::auth::caller::{Caller, Identity, token_hash};
use crate::config::raw as shape;
use crate::config::raw::Oidc;
use kernel::model::{Notice, WallTime};

/// The console's authentication settings.
pub struct Access {
    pub(super) signer: Signer,
    pub(super) url: String,
    pub(super) oidc: Option<Oidc>,
    pub(super) session: Duration,
    /// True if users can sign in without a signed link or a token.
    pub signs_people_in: bool,
}

impl Access {
    /// Creates the settings from the `[console]` table and its signing key.
    ///
    /// # Errors
    /// Returns an error if the key is too short.
    pub fn new(key: &str, table: &shape::Console) -> Result<Self, String> {
        Ok(Self {
            signer: Signer::new(key)?,
            url: table.url.trim_end_matches('/').to_owned(),
            oidc: table.oidc.clone(),
            session: table.session.get(),
            signs_people_in: table.oidc.is_some() || table.tls.as_ref().is_some_and(|tls| tls.client_ca_file.is_some()),
        })
    }

    /// Returns the line of a notice that links to its page. The link is signed if the notice needs an approver.
    pub fn link_line(&self, notice: &Notice, approver: Option<&str>) -> Option<String> {
        match approver.and_then(|approver_name| Claim::for_notice(notice, approver_name)) {
            Some(claim) => {
                Some(format!("Answer as {}: {}/answer/{}", claim.person, self.url, self.signer.sign(&claim)))
            }
            None if self.signs_people_in => {
                Some(format!("Console: {}/incidents/{}", self.url, notice.incident.as_ref()?))
            }
            None => None,
        }
    }

    /// Over TLS, the `__Host-` prefix keeps other hosts from setting the cookie.
    fn cookie_name<T: Signed>(&self) -> String {
        let prefix = if self.url.starts_with("https:") { "__Host-" } else { "" };
        format!("{prefix}failoverd-{}", T::PURPOSE.trim_end_matches(':'))
    }

    /// Returns the header that sets a cookie, or removes it if `value` is `None`.
    pub(super) fn set_cookie<T: Signed>(&self, value: Option<(&T, Duration)>) -> (header::HeaderName, String) {
        let (value, seconds) =
            value.map(|(value, lifetime)| (self.signer.sign(value), lifetime.as_secs())).unwrap_or_default();
        let secure = if self.url.starts_with("https:") { "; Secure" } else { "" };
        let name = self.cookie_name::<T>();
        (header::SET_COOKIE, format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"))
    }

    pub(super) fn cookie<T: Signed>(&self, headers: &HeaderMap) -> Option<T> {
        let name = self.cookie_name::<T>();
        let lines =
            headers.get_all(header::COOKIE).into_iter().filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
        let mut cookies = lines.flat_map(|line| line.split(';'));
        cookies.find_map(|cookie| self.signer.verify(cookie.trim().strip_prefix(&name)?.strip_prefix('=')?))
    }
}

/// A signed-in session.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) caller: Caller,
    pub(super) until: WallTime,
}

impl Signed for Session {
    const PURPOSE: &'static str = "session:";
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
        let direct = direct.map(|caller| AuthMethod::Direct(Session { caller, until: console.now() + access.session }));
        let visitor = match link.clone() {
            Some(claim) => claim.and_then(|claim| console.authenticate(AuthMethod::Link(claim))),
            None => access
                .cookie(&request.headers)
                .map(AuthMethod::Session)
                .into_iter()
                .chain(direct)
                .find_map(|method| console.authenticate(method)),
        };
        if !console.limits.allows(visitor.as_ref().map(|visitor| &visitor.identity), connection.address) {
            return Err(render::too_many_requests());
        }
        visitor.ok_or_else(|| match link {
            Some(claim) => console.reject_link(claim, connection.address),
            None => render::login(StatusCode::UNAUTHORIZED, access.oidc.is_some(), request.uri.path(), ""),
        })
    }
}

pub(super) fn bearer_caller(headers: &HeaderMap) -> Option<Caller> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Caller::Token(token_hash(token.trim())))
}

impl Console {
    pub(super) fn identify(&self, caller: &Caller) -> Option<Identity> {
        caller.identify(&self.parts.gate, &*self.parts.handle)
    }

    /// Returns the visitor, or `None` if the credential has expired or no longer has a role.
    pub(super) fn authenticate(&self, method: AuthMethod) -> Option<Visitor> {
        let (identity, until) = match &method {
            // A link stays valid past the approval deadline, so that the approver can watch the resulting run.
            AuthMethod::Link(claim) => {
                let by = self.parts.gate.link_approver(&claim.person)?;
                (Identity { by, role: Role::Approver }, claim.until + self.access().session)
            }
            AuthMethod::Session(session) | AuthMethod::Direct(session) => {
                (self.identify(&session.caller)?, session.until)
            }
        };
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
        if self.limits.audits.check().is_ok() {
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

/// Rate limits. Anonymous clients are limited separately, so that they cannot lock out a user behind the same proxy.
pub(super) struct RateLimits {
    authenticated: DefaultKeyedRateLimiter<String>,
    anonymous: DefaultKeyedRateLimiter<IpAddr>,
    /// Limits audit records of rejected requests, so that they cannot fill the disk.
    audits: DefaultDirectRateLimiter,
}

/// Maximum number of anonymous addresses tracked.
const MAX_ANONYMOUS_CLIENTS: usize = 10_000;

impl RateLimits {
    pub(super) fn new() -> Self {
        let non_zero = |count| NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN);
        Self {
            // A command for a whole region makes a few requests for each service.
            authenticated: RateLimiter::keyed(Quota::per_second(non_zero(50)).allow_burst(non_zero(5_000))),
            anonymous: RateLimiter::keyed(Quota::per_second(non_zero(5)).allow_burst(non_zero(100))),
            audits: RateLimiter::direct(Quota::per_hour(non_zero(10)).allow_burst(non_zero(200))),
        }
    }

    pub(super) fn allows(&self, identity: Option<&Identity>, address: IpAddr) -> bool {
        if let Some(identity) = identity {
            return self.authenticated.check_key(&identity.by).is_ok();
        }
        if self.anonymous.len() >= MAX_ANONYMOUS_CLIENTS {
            self.anonymous.retain_recent();
        }
        self.anonymous.len() < MAX_ANONYMOUS_CLIENTS && self.anonymous.check_key(&address).is_ok()
    }
}
