//! Who is at a page, for how long, and how often they may ask.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::{HeaderMap, StatusCode, header, request};
use axum::response::Response;
use governor::{DefaultDirectRateLimiter, DefaultKeyedRateLimiter, Quota, RateLimiter};
use serde::{Deserialize, Serialize};

use super::links::{Claim, Signed, Signer};
use super::source::Connection;
use super::{Console, render};
use crate::config::shape::{self, Oidc};
use crate::control::Role;
use crate::control::caller::{Caller, Identity, token_hash};
use kernel::model::{Notice, WallTime};

/// Who gets in, by the configuration.
pub struct Access {
    pub(super) signer: Signer,
    pub(super) url: String,
    pub(super) oidc: Option<Oidc>,
    pub(super) session: Duration,
    /// Can people get in without a signed link or a token?
    pub signs_people_in: bool,
}

impl Access {
    /// By this table and its key.
    ///
    /// # Errors
    /// Where the key is too short.
    pub fn new(key: &str, table: &shape::Console) -> Result<Self, String> {
        Ok(Self {
            signer: Signer::new(key)?,
            url: table.url.trim_end_matches('/').to_owned(),
            oidc: table.oidc.clone(),
            session: table.session.get(),
            signs_people_in: table.oidc.is_some() || table.tls.as_ref().is_some_and(|tls| tls.client_ca_file.is_some()),
        })
    }

    /// The line of a notice that leads to its page; with a signed link where an approver is needed.
    pub fn invitation(&self, notice: &Notice, approver: Option<&str>) -> Option<String> {
        match approver.and_then(|person| Claim::of(notice, person)) {
            Some(claim) => {
                Some(format!("Answer as {}: {}/answer/{}", claim.person, self.url, self.signer.sign(&claim)))
            }
            None if self.signs_people_in => {
                Some(format!("Console: {}/incidents/{}", self.url, notice.incident.as_ref()?))
            }
            None => None,
        }
    }

    /// Over TLS a browser lets no other host set it.
    fn cookie_name<T: Signed>(&self) -> String {
        let prefix = if self.url.starts_with("https:") { "__Host-" } else { "" };
        format!("{prefix}failoverd-{}", T::PURPOSE.trim_end_matches(':'))
    }

    /// The header that sets a cookie, or with `None` removes it.
    pub(super) fn set_cookie<T: Signed>(&self, value: Option<(&T, Duration)>) -> (header::HeaderName, String) {
        let (value, seconds) =
            value.map(|(value, lasts)| (self.signer.sign(value), lasts.as_secs())).unwrap_or_default();
        let secure = if self.url.starts_with("https:") { "; Secure" } else { "" };
        let name = self.cookie_name::<T>();
        (header::SET_COOKIE, format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"))
    }

    pub(super) fn cookie<T: Signed>(&self, headers: &HeaderMap) -> Option<T> {
        let name = self.cookie_name::<T>();
        let lines =
            headers.get_all(header::COOKIE).into_iter().filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
        let mut all = lines.flat_map(|line| line.split(';'));
        all.find_map(|cookie| self.signer.read(cookie.trim().strip_prefix(&name)?.strip_prefix('=')?))
    }
}

/// A sign-in.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) caller: Caller,
    pub(super) until: WallTime,
}

impl Signed for Session {
    const PURPOSE: &'static str = "session:";
}

/// In each form: proof that the page was rendered here, for this person, not long ago.
#[derive(Serialize, Deserialize)]
struct Form {
    by: String,
    hour: i64,
}

impl Signed for Form {
    const PURPOSE: &'static str = "form:";
}

const HOUR_MS: i64 = 3_600_000;

/// How somebody came.
#[derive(Clone)]
pub(super) enum Way {
    Link(Claim),
    Session(Session),
    /// With a credential in each request.
    Direct(Session),
}

/// Somebody who may look.
#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) who: Identity,
    pub(super) way: Way,
}

impl Visitor {
    pub(super) fn link(&self) -> Option<&Claim> {
        match &self.way {
            Way::Link(claim) => Some(claim),
            Way::Session(_) | Way::Direct(_) => None,
        }
    }
}

impl FromRequestParts<Arc<Console>> for Visitor {
    type Rejection = Response;

    async fn from_request_parts(request: &mut request::Parts, console: &Arc<Console>) -> Result<Self, Response> {
        let (access, connection) = (console.access(), Connection::of(&request.extensions));
        let link = request.uri.path().strip_prefix("/answer/").map(|link| access.signer.read::<Claim>(link));
        let direct = bearer(&request.headers).or_else(|| connection.caller());
        let direct = direct.map(|caller| Way::Direct(Session { caller, until: console.now() + access.session }));
        let visitor = match link.clone() {
            Some(claim) => claim.and_then(|claim| console.admit(Way::Link(claim))),
            None => access
                .cookie(&request.headers)
                .map(Way::Session)
                .into_iter()
                .chain(direct)
                .find_map(|way| console.admit(way)),
        };
        if !console.limits.allows(visitor.as_ref().map(|visitor| &visitor.who), connection.address) {
            return Err(render::too_many());
        }
        visitor.ok_or_else(|| match link {
            Some(claim) => console.refuse_link(claim, connection.address),
            None => render::login(StatusCode::UNAUTHORIZED, access.oidc.is_some(), request.uri.path(), ""),
        })
    }
}

pub(super) fn bearer(headers: &HeaderMap) -> Option<Caller> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Caller::Token(token_hash(token.trim())))
}

impl Console {
    pub(super) fn identify(&self, caller: &Caller) -> Option<Identity> {
        caller.identify(&self.parts.gate, &*self.parts.handle)
    }

    /// `None` where their time is over, or they have no role any more.
    pub(super) fn admit(&self, way: Way) -> Option<Visitor> {
        let (who, until) = match &way {
            // The run that follows from an answer is watched past the question's deadline.
            Way::Link(claim) => {
                let by = self.parts.gate.linked(&claim.person)?;
                (Identity { by, role: Role::Approver }, claim.until + self.access().session)
            }
            Way::Session(session) | Way::Direct(session) => (self.identify(&session.caller)?, session.until),
        };
        (self.now() <= until).then_some(Visitor { who, way })
    }

    fn refuse_link(&self, claim: Option<Claim>, from: IpAddr) -> Response {
        let (status, why) = match claim {
            None => {
                (StatusCode::NOT_FOUND, "It is no link of this daemon, or is not whole: copy all of it.".to_owned())
            }
            Some(Claim { person, .. }) if self.parts.gate.linked(&person).is_none() => {
                (StatusCode::FORBIDDEN, format!("{person} is no approver any more. Ask somebody who is."))
            }
            Some(_) => (StatusCode::GONE, "It has expired. Sign in, or run failoverd status.".to_owned()),
        };
        self.audit_stranger(from, &format!("answer by a link: {why}"));
        render::message(status, "This link does not work", &why)
    }

    pub(super) fn audit_stranger(&self, from: IpAddr, what: &str) {
        if self.limits.audits.check().is_ok() {
            self.parts.handle.audit_refused(format!("somebody at {from}"), what.to_owned());
        }
    }

    pub(super) fn form_token(&self, visitor: &Visitor) -> String {
        self.access().signer.sign(&Form { by: visitor.who.by.clone(), hour: self.now().0 / HOUR_MS })
    }

    /// A link needs none: no other site knows its address.
    pub(super) fn is_own_form(&self, visitor: &Visitor, token: &str) -> bool {
        let is_own = |form: Form| form.by == visitor.who.by && self.now().0 / HOUR_MS <= form.hour + 1;
        visitor.link().is_some() || self.access().signer.read(token).is_some_and(is_own)
    }
}

/// Strangers are counted apart, so that they cannot lock out a person behind the same proxy.
pub(super) struct Limits {
    known: DefaultKeyedRateLimiter<String>,
    strangers: DefaultKeyedRateLimiter<IpAddr>,
    /// Nobody fills the disk with the record of their refusals.
    audits: DefaultDirectRateLimiter,
}

/// So many strangers are told apart.
const STRANGERS: usize = 10_000;

impl Limits {
    pub(super) fn new() -> Self {
        let many = |count| NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN);
        Self {
            // A command for a region makes a few requests for each service.
            known: RateLimiter::keyed(Quota::per_second(many(50)).allow_burst(many(5_000))),
            strangers: RateLimiter::keyed(Quota::per_second(many(5)).allow_burst(many(100))),
            audits: RateLimiter::direct(Quota::per_hour(many(10)).allow_burst(many(200))),
        }
    }

    pub(super) fn allows(&self, who: Option<&Identity>, from: IpAddr) -> bool {
        if let Some(who) = who {
            return self.known.check_key(&who.by).is_ok();
        }
        if self.strangers.len() >= STRANGERS {
            self.strangers.retain_recent();
        }
        self.strangers.len() < STRANGERS && self.strangers.check_key(&from).is_ok()
    }
}
