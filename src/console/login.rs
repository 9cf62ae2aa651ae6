//! Signing in and out.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, request};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use serde::{Deserialize, Serialize};

use super::auth::{AuthMethod, Visitor};
use super::connection::Connection;
use super::oidc::{OidcError, Provider, describe_error};
use super::sessions::Session;
use super::signing::Signed;
use super::state::{Console, Shared};
use super::{proxy, render};
use crate::api::Role;
use crate::api::auth::caller::{Caller, token_hash};
use crate::api::routes::submit_command;
use crate::vantage::wire::random_id;
use kernel::OperatorCommand;
use kernel::model::WallTime;
use kernel::model::access::Credential;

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
    let is_plain = path.len() < 200
        && path.chars().all(|c| c.is_ascii_alphanumeric() || "/-_.".contains(c))
        && !path.contains("..");
    if is_plain && path.starts_with('/') && !path.contains("//") && !path.starts_with("/log") {
        path
    } else {
        "/".into()
    }
}

pub(super) async fn start(State(console): Shared, request: request::Parts) -> Response {
    let (access, next) = (console.access(), redirect_target(request.uri.query().unwrap_or_default().as_bytes()));
    let Some(settings) = &access.oidc else { return render::login(StatusCode::OK, false, &next, "") };
    let to_provider = async {
        let secret = || random_id().ok_or(OidcError::NoRandomness);
        let attempt = LoginAttempt {
            nonce: secret()?,
            verifier: secret()? + &secret()?,
            next: next.clone(),
            until: console.now() + LOGIN_TIMEOUT,
        };
        let provider =
            Provider::discover(settings, &access.url, &console.parts.clients, &console.provider_throttle).await?;
        let url = provider.authorization_url(&attempt.nonce, &attempt.verifier)?;
        Ok::<_, OidcError>(
            ([access.set_cookie(Some((&attempt, LOGIN_TIMEOUT)))], Redirect::to(url.as_str())).into_response(),
        )
    };
    to_provider.await.unwrap_or_else(|reason| provider_error(&next, &reason))
}

pub(super) async fn callback(State(console): Shared, request: request::Parts) -> Response {
    let (access, query) = (console.access(), request.uri.query().unwrap_or_default().as_bytes());
    let address = Connection::from_extensions(&request.extensions).address;
    let attempt = access.cookie::<LoginAttempt>(&request.headers);
    let attempt = attempt.filter(|attempt| console.now() <= attempt.until && attempt.nonce == field(query, "state"));
    let (Some(settings), Some(attempt)) = (&access.oidc, attempt) else {
        let reason = "The sign-in took too long, or began in another browser. Try again.";
        return render::login(StatusCode::BAD_REQUEST, access.oidc.is_some(), "/", reason);
    };
    let code = field(query, "code");
    if code.is_empty() {
        let error = describe_error(|name| field(query, name)).unwrap_or_else(|| "no code and no error".to_owned());
        return provider_error(&attempt.next, &OidcError::Denied(error));
    }
    let user = async {
        let provider =
            Provider::discover(settings, &access.url, &console.parts.clients, &console.provider_throttle).await?;
        provider.fetch_user(&code, &attempt.nonce, &attempt.verifier).await
    };
    let user = match user.await {
        Ok(user) => user,
        Err(reason) => return provider_error(&attempt.next, &reason),
    };
    // Keep only the groups that have a role, because hundreds would not fit in a cookie.
    let entries = user.groups.iter().map(|group| format!("oidc:{group}"));
    let mut entries: Vec<String> = entries.filter(|entry| console.parts.gate.role_of_entry(entry).is_some()).collect();
    if entries.is_empty() {
        console.audit_rejection(address, &format!("sign in as {:.128}, who has no role", user.name));
        let reason = user.explain_missing_role();
        return render::login(StatusCode::FORBIDDEN, true, &attempt.next, &reason);
    }
    entries.extend(user.login.map(|login| format!("{}{login:.64}", Caller::LOGIN)));
    let caller = Caller::Vouched { name: user.name, entries, subject: Some(user.subject) };
    start_session(&console, caller, access.session, &attempt.next)
}

fn provider_error(next: &str, reason: &OidcError) -> Response {
    tracing::warn!("a sign-in failed at the identity provider: {reason}");
    let text = format!(
        "The identity provider did not sign you in: {reason}. The signed link in your notice works without it."
    );
    // Proxies may replace the body of a 502 with a page of their own, which would hide the provider's error.
    let is_refusal = matches!(reason, OidcError::Denied(_) | OidcError::Response { status: 400..=499, .. });
    render::login(if is_refusal { StatusCode::FORBIDDEN } else { StatusCode::BAD_GATEWAY }, true, next, &text)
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
    if let Some(identity) = console.identify(&caller) {
        tracing::info!(by = identity.by.as_str(), "signed in to the console");
        // The journal retains an approver's names, so that a later change of address makes no second approver. The
        // sign-in does not wait for it.
        let has_subject = Credential::of(&identity.by).subject.is_some();
        if has_subject && identity.role == Role::Approver && console.limits.allows_session_record(&identity, "sign_in")
        {
            let (handle, metrics) = (Arc::clone(&console.parts.handle), console.parts.metrics.clone());
            tokio::spawn(submit_command(handle, metrics, identity, OperatorCommand::SignIn));
        }
    }
    let session = Session { caller, until: console.now() + lifetime, nonce: random_id().unwrap_or_default() };
    let access = console.access();
    let cookies = [access.set_cookie(Some((&session, lifetime))), access.set_cookie::<LoginAttempt>(None)];
    (AppendHeaders(cookies), redirect(next)).into_response()
}

fn redirect(path: &str) -> Redirect {
    Redirect::to(&format!("{}{path}", proxy::base_path()))
}

/// Ends the session on all members, so that a copy of its cookie is useless. Its approvals still count.
pub(super) async fn logout(State(console): Shared, visitor: Visitor) -> Response {
    let cookie = [console.access().set_cookie::<Session>(None)];
    let AuthMethod::Session(session) = visitor.method else { return (cookie, redirect("/")).into_response() };
    if !console.limits.allows_session_record(&visitor.identity, "sign_out") {
        return render::too_many_requests();
    }
    console.ended_sessions.insert(&session, console.now());
    let (handle, metrics) = (Arc::clone(&console.parts.handle), console.parts.metrics.clone());
    let command = OperatorCommand::SignOut { session: session.id(), until: session.until };
    match submit_command(handle, metrics, visitor.identity, command).await {
        Ok(_) => (cookie, redirect("/")).into_response(),
        Err(refusal) => {
            let text = format!(
                "The journal did not record the end of the session: {refusal}. A copy of its cookie would still work on \
                 other members, and here after a restart. To prevent that, change console.key and reload."
            );
            let page = render::message(StatusCode::SERVICE_UNAVAILABLE, "Signed out on this member only", &text);
            (cookie, page).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn sign_in_never_redirects_to_another_site() {
        assert_eq!(super::redirect_target(b"next=%2Fincidents%2FINC-1"), "/incidents/INC-1");
        for foreign in ["//evil", "https://evil.example", "/%5Cevil", "/%0d%0ax", "", "/logout", "/../other"] {
            assert_eq!(super::redirect_target(format!("next={foreign}").as_bytes()), "/", "{foreign}");
        }
    }
}
