//! Signing in and out.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, request};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use serde::{Deserialize, Serialize};

use super::auth::{Session, Visitor};
use super::connection::Connection;
use super::oidc::{OidcError, Provider};
use super::render;
use super::signing::Signed;
use super::state::{Console, Shared};
use crate::api::Role;
use crate::api::auth::caller::{Caller, token_hash};
use crate::vantage::wire::random_id;
use kernel::model::WallTime;

/// The time that a user has to sign in at the identity provider.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Session lifetime for a viewer's token, so that a wall display stays signed in until the token expires.
const VIEWER_SESSION_TTL: Duration = Duration::from_secs(365 * 86_400);

/// A sign-in that this browser has started.
#[derive(Serialize, Deserialize)]
struct LoginAttempt {
    nonce: String,
    verifier: String,
    next: String,
    until: WallTime,
}

impl Signed for LoginAttempt {
    const PURPOSE: &'static str = "login:";
}

/// Returns a field of a form or query string, or an empty string if it is missing.
fn field(form: &[u8], name: &str) -> String {
    url::form_urlencoded::parse(form)
        .find(|(key, _)| key == name)
        .map(|(_, value)| value.into_owned())
        .unwrap_or_default()
}

/// Returns the path to redirect to after sign-in. It is always a console page, never another site.
fn redirect_target(form: &[u8]) -> String {
    let path = field(form, "next");
    let is_plain = path.len() < 200 && path.chars().all(|c| c.is_ascii_alphanumeric() || "/-".contains(c));
    if is_plain && path.starts_with('/') && !path.contains("//") && !path.starts_with("/log") {
        path
    } else {
        "/".into()
    }
}

pub(super) async fn start(State(console): Shared, request: request::Parts) -> Response {
    let (access, next) = (console.access(), redirect_target(request.uri.query().unwrap_or_default().as_bytes()));
    let Some(settings) = &access.oidc else { return render::login(StatusCode::OK, false, &next, "") };
    if !console.limits.allows(None, Connection::from_extensions(&request.extensions).address) {
        return render::too_many_requests();
    }
    let redirect = async {
        let secret = || random_id().ok_or(OidcError::NoRandomness);
        let attempt = LoginAttempt {
            nonce: secret()?,
            verifier: secret()? + &secret()?,
            next: next.clone(),
            until: console.now() + LOGIN_TIMEOUT,
        };
        let provider = Provider::discover(settings, &access.url, &console.parts.clients).await?;
        let url = provider.authorization_url(&attempt.nonce, &attempt.verifier)?;
        Ok::<_, OidcError>(
            ([access.set_cookie(Some((&attempt, LOGIN_TIMEOUT)))], Redirect::to(url.as_str())).into_response(),
        )
    };
    redirect.await.unwrap_or_else(|reason| provider_error(&next, &reason))
}

pub(super) async fn callback(State(console): Shared, request: request::Parts) -> Response {
    let (access, query) = (console.access(), request.uri.query().unwrap_or_default().as_bytes());
    let address = Connection::from_extensions(&request.extensions).address;
    if !console.limits.allows(None, address) {
        return render::too_many_requests();
    }
    let attempt = access.cookie::<LoginAttempt>(&request.headers);
    let attempt = attempt.filter(|attempt| console.now() <= attempt.until && attempt.nonce == field(query, "state"));
    let (Some(settings), Some(attempt)) = (&access.oidc, attempt) else {
        let reason = "The sign-in took too long, or began in another browser. Try again.";
        return render::login(StatusCode::BAD_REQUEST, access.oidc.is_some(), "/", reason);
    };
    let code = field(query, "code");
    if code.is_empty() {
        return provider_error(&attempt.next, &OidcError::Denied(field(query, "error")));
    }
    let user = async {
        let provider = Provider::discover(settings, &access.url, &console.parts.clients).await?;
        provider.fetch_user(&code, &attempt.nonce, &attempt.verifier).await
    };
    let (name, groups) = match user.await {
        Ok(user) => user,
        Err(reason) => return provider_error(&attempt.next, &reason),
    };
    // Keep only the groups that have a role, because hundreds would not fit in a cookie.
    let entries = groups.iter().map(|group| format!("oidc:{group}"));
    let entries: Vec<String> = entries.filter(|entry| console.parts.gate.role_of_entry(entry).is_some()).collect();
    if entries.is_empty() {
        console.audit_rejection(address, &format!("sign in as {name:.128}, who has no role"));
        let reason = format!(
            "{name} has no role here. Have \"oidc:GROUP\" added to a list of [control]. Your groups: {groups:?}."
        );
        return render::login(StatusCode::FORBIDDEN, true, &attempt.next, &reason);
    }
    start_session(&console, Caller::Vouched { name, entries }, access.session, &attempt.next)
}

fn provider_error(next: &str, reason: &OidcError) -> Response {
    tracing::warn!("a sign-in failed at the identity provider: {reason}");
    let text = format!(
        "The identity provider did not sign you in: {reason}. The signed link in your notice works without it."
    );
    render::login(StatusCode::BAD_GATEWAY, true, next, &text)
}

pub(super) async fn with_token(State(console): Shared, request: request::Parts, form: Bytes) -> Response {
    let (access, address) = (console.access(), Connection::from_extensions(&request.extensions).address);
    let caller = Caller::Token(token_hash(field(&form, "token").trim()));
    match console.identify(&caller) {
        identity if !console.limits.allows(identity.as_ref(), address) => render::too_many_requests(),
        Some(identity) => start_session(
            &console,
            caller,
            if identity.role == Role::Viewer { VIEWER_SESSION_TTL } else { access.session },
            &redirect_target(&form),
        ),
        None => {
            console.audit_rejection(address, "sign in with a token that is not valid");
            let reason = "This token is unknown, expired or revoked.";
            render::login(StatusCode::UNAUTHORIZED, access.oidc.is_some(), &redirect_target(&form), reason)
        }
    }
}

fn start_session(console: &Console, caller: Caller, lifetime: Duration, next: &str) -> Response {
    tracing::info!(by = console.identify(&caller).map(|identity| identity.by), "signed in to the console");
    let (access, session) = (console.access(), Session { caller, until: console.now() + lifetime });
    let cookies = [access.set_cookie(Some((&session, lifetime))), access.set_cookie::<LoginAttempt>(None)];
    (AppendHeaders(cookies), Redirect::to(next)).into_response()
}

pub(super) async fn logout(State(console): Shared, _signed_in: Visitor) -> Response {
    ([console.access().set_cookie::<Session>(None)], Redirect::to("/")).into_response()
}

#[cfg(test)]
mod tests {
    #[test]
    fn sign_in_never_redirects_to_another_site() {
        assert_eq!(super::redirect_target(b"next=%2Fincidents%2FINC-1"), "/incidents/INC-1");
        for foreign in ["//evil", "https://evil.example", "/%5Cevil", "/%0d%0ax", "", "/logout"] {
            assert_eq!(super::redirect_target(format!("next={foreign}").as_bytes()), "/", "{foreign}");
        }
    }
}
