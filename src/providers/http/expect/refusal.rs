//! Recognizes responses that refuse the probe and not the service's users.

use crate::http::transport::response::Response;
use crate::sdk::net::http_body::contains;
use crate::sdk::prober::classify::{CLIENT_CERTIFICATE_REMEDY, ProbeError};
use model::CauseKind;

/// The headers with which Cloudflare, AWS WAF and Vercel mark a challenge or a block. AWS WAF's challenge has status 202.
/// <https://developers.cloudflare.com/cloudflare-challenges/challenge-types/challenge-pages/detect-response>
const BOT_FILTER_HEADERS: [&str; 3] = ["cf-mitigated", "x-amzn-waf-action", "x-vercel-mitigated"];

/// Text in the pages with which Cloudflare challenges or blocks a client without such a header.
const BOT_FILTER_TEXTS: [&str; 4] =
    ["_cf_chl_opt", "Attention Required! | Cloudflare", "error code: 1010", "error code: 1020"];

/// Text in the pages with which nginx rejects a client certificate, after a handshake that succeeded.
const CLIENT_CERTIFICATE_TEXTS: [&str; 2] = ["No required SSL certificate was sent", "The SSL certificate error"];

/// The credentials that a request carries. A server that rejects them is still alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequestAuth {
    /// The request has no credentials.
    Anonymous,
    /// The request has only what the server issued in this attempt. A server that rejects that is broken.
    Session,
    /// The request has configured credentials in its URL or headers, or a client certificate.
    Credentials,
    /// The request has credentials in its body. Servers reject such logins with more status codes.
    Login,
}

/// Fails if a bot filter has answered instead of the server.
pub(super) fn check_bot_filter(response: &Response) -> Result<(), ProbeError> {
    let is_mark = |name: &[u8]| BOT_FILTER_HEADERS.iter().any(|mark| name.eq_ignore_ascii_case(mark.as_bytes()));
    let status = response.status();
    if response.headers().any(|(name, _)| is_mark(name))
        || (matches!(status, 403 | 503) && body_has_any(response, &BOT_FILTER_TEXTS))
    {
        let detail =
            format!("a bot filter answered with status {status}; exempt the probe's address or a header of it");
        return Err(ProbeError::local(CauseKind::AuthenticationFailed, detail));
    }
    Ok(())
}

/// Fails if an unexpected status is about the probe's request rate or credentials.
pub(super) fn check_status(response: &Response, auth: RequestAuth) -> Result<(), ProbeError> {
    let status = response.status();
    let refused = |kind, reason: &str| Err(ProbeError::local(kind, format!("the status is {status}: {reason}")));
    let has = |name: &'static str| response.header(name).is_some();
    let is_out_of_quota = || has("retry-after") || response.header("x-ratelimit-remaining") == Some(b"0");
    let throttled = "the probe exceeds a rate limit; exempt it, or raise its `interval`";
    let rejected = "the probe's credentials were rejected; renew them";
    match (status, auth) {
        (429, _) => refused(CauseKind::LocalThrottled, throttled),
        (403, _) if is_out_of_quota() => refused(CauseKind::LocalThrottled, throttled),
        (495 | 496, _) => refused(CauseKind::AuthenticationFailed, CLIENT_CERTIFICATE_REMEDY),
        (400, _) if body_has_any(response, &CLIENT_CERTIFICATE_TEXTS) => {
            refused(CauseKind::AuthenticationFailed, CLIENT_CERTIFICATE_REMEDY)
        }
        (400, _)
            if body_has_any(
                response,
                &["plain HTTP request was sent to HTTPS port", "HTTP request to an HTTPS server"],
            ) =>
        {
            Err(ProbeError::target(CauseKind::Protocol, "the status is 400: the server expects HTTPS on this port"))
        }
        (401 | 403 | 407, RequestAuth::Credentials) | (400 | 401 | 403 | 407 | 422, RequestAuth::Login) => {
            refused(CauseKind::AuthenticationFailed, rejected)
        }
        (401 | 407, RequestAuth::Anonymous) if has("www-authenticate") || has("proxy-authenticate") => {
            refused(CauseKind::AuthenticationFailed, "the server asks for credentials, and the probe has none")
        }
        // RFC 6585: a gateway on the probe's network, such as a captive portal.
        (511, _) => refused(CauseKind::LocalProxy, "the network of failoverd's host asks for a login"),
        _ => Ok(()),
    }
}

fn body_has_any(response: &Response, texts: &[&str]) -> bool {
    texts.iter().any(|text| contains(response.body(), text.as_bytes()))
}
