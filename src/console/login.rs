//! Signing in and out.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, request};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use serde::{Deserialize, Serialize};

use super::access::{Session, Visitor};
use super::links::Signed;
use super::oidc::Provider;
use super::source::Connection;
use super::{Console, Shared, render};
use crate::control::Role;
use crate::control::caller::{Caller, token_hash};
use crate::vantage::wire::random;
use kernel::model::WallTime;

/// So long a person has at the provider.
const ATTEMPT: Duration = Duration::from_secs(600);
/// A wall screen stays signed in with a viewer's token, until that expires.
const WALL: Duration = Duration::from_secs(365 * 86_400);

/// A sign-in that this browser has begun.
#[derive(Serialize, Deserialize)]
struct Attempt {
    nonce: String,
    verifier: String,
    next: String,
    until: WallTime,
}

impl Signed for Attempt {
    const PURPOSE: &'static str = "login:";
}

/// A field of a form or a query; empty where it is missing.
fn field(form: &[u8], name: &str) -> String {
    url::form_urlencoded::parse(form)
        .find(|(key, _)| key == name)
        .map(|(_, value)| value.into_owned())
        .unwrap_or_default()
}

/// Where to go afterwards: a page of ours, never another site.
fn next(form: &[u8]) -> String {
    let path = field(form, "next");
    let is_plain = path.len() < 200 && path.chars().all(|c| c.is_ascii_alphanumeric() || "/-".contains(c));
    if is_plain && path.starts_with('/') && !path.contains("//") && !path.starts_with("/log") {
        path
    } else {
        "/".into()
    }
}

pub(super) async fn begin(State(console): Shared, request: request::Parts) -> Response {
    let (access, next) = (console.access(), next(request.uri.query().unwrap_or_default().as_bytes()));
    let Some(settings) = &access.oidc else { return render::login(StatusCode::OK, false, &next, "") };
    if !console.limits.allows(None, Connection::of(&request.extensions).address) {
        return render::too_many();
    }
    let begun = async {
        let secret = || random().ok_or("the system gives no random numbers");
        let attempt = Attempt {
            nonce: secret()?,
            verifier: secret()? + &secret()?,
            next: next.clone(),
            until: console.now() + ATTEMPT,
        };
        let provider = Provider::discover(settings, &access.url, &console.parts.clients).await?;
        let url = provider.authorization(&attempt.nonce, &attempt.verifier)?;
        Ok::<_, String>(([access.set_cookie(Some((&attempt, ATTEMPT)))], Redirect::to(url.as_str())).into_response())
    };
    begun.await.unwrap_or_else(|why| failed(&next, &why))
}

pub(super) async fn finish(State(console): Shared, request: request::Parts) -> Response {
    let (access, query) = (console.access(), request.uri.query().unwrap_or_default().as_bytes());
    let from = Connection::of(&request.extensions).address;
    if !console.limits.allows(None, from) {
        return render::too_many();
    }
    let attempt = access.cookie::<Attempt>(&request.headers);
    let attempt = attempt.filter(|attempt| console.now() <= attempt.until && attempt.nonce == field(query, "state"));
    let (Some(settings), Some(attempt)) = (&access.oidc, attempt) else {
        let why = "The sign-in took too long, or began in another browser. Try again.";
        return render::login(StatusCode::BAD_REQUEST, access.oidc.is_some(), "/", why);
    };
    let code = field(query, "code");
    if code.is_empty() {
        return failed(&attempt.next, &format!("it says {:.40}", field(query, "error")));
    }
    let person = async {
        let provider = Provider::discover(settings, &access.url, &console.parts.clients).await?;
        provider.person(&code, &attempt.nonce, &attempt.verifier).await
    };
    let (name, groups) = match person.await {
        Ok(person) => person,
        Err(why) => return failed(&attempt.next, &why),
    };
    // Only the groups that have a role: a cookie has no room for hundreds.
    let entries = groups.iter().map(|group| format!("oidc:{group}"));
    let entries: Vec<String> = entries.filter(|entry| console.parts.gate.role_of_entry(entry).is_some()).collect();
    if entries.is_empty() {
        console.audit_stranger(from, &format!("sign in as {name:.128}, who has no role"));
        let why = format!(
            "{name} has no role here. Have \"oidc:GROUP\" added to a list of [control]. Your groups: {groups:?}."
        );
        return render::login(StatusCode::FORBIDDEN, true, &attempt.next, &why);
    }
    enter(&console, Caller::Vouched { name, entries }, access.session, &attempt.next)
}

fn failed(next: &str, why: &str) -> Response {
    tracing::warn!("a sign-in failed at the identity provider: {why}");
    let text =
        format!("The identity provider did not sign you in: {why}. The signed link in your notice works without it.");
    render::login(StatusCode::BAD_GATEWAY, true, next, &text)
}

pub(super) async fn with_token(State(console): Shared, request: request::Parts, form: Bytes) -> Response {
    let (access, from) = (console.access(), Connection::of(&request.extensions).address);
    let caller = Caller::Token(token_hash(field(&form, "token").trim()));
    match console.identify(&caller) {
        who if !console.limits.allows(who.as_ref(), from) => render::too_many(),
        Some(who) => {
            enter(&console, caller, if who.role == Role::Viewer { WALL } else { access.session }, &next(&form))
        }
        None => {
            console.audit_stranger(from, "sign in with a token that is not valid");
            let why = "This token is unknown, expired or revoked.";
            render::login(StatusCode::UNAUTHORIZED, access.oidc.is_some(), &next(&form), why)
        }
    }
}

fn enter(console: &Console, caller: Caller, lasts: Duration, next: &str) -> Response {
    tracing::info!(by = console.identify(&caller).map(|who| who.by), "signed in to the console");
    let (access, session) = (console.access(), Session { caller, until: console.now() + lasts });
    let cookies = [access.set_cookie(Some((&session, lasts))), access.set_cookie::<Attempt>(None)];
    (AppendHeaders(cookies), Redirect::to(next)).into_response()
}

pub(super) async fn leave(State(console): Shared, _signed_in: Visitor) -> Response {
    ([console.access().set_cookie::<Session>(None)], Redirect::to("/")).into_response()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_sign_in_leads_to_no_other_site() {
        assert_eq!(super::next(b"next=%2Fincidents%2FINC-1"), "/incidents/INC-1");
        for foreign in ["//evil", "https://evil.example", "/%5Cevil", "/%0d%0ax", "", "/logout"] {
            assert_eq!(super::next(format!("next={foreign}").as_bytes()), "/", "{foreign}");
        }
    }
}
