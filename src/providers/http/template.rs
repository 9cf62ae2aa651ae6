//! Builds the requests of the HTTP probe from its settings: the first one, and those that follow redirects.

use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST};
use url::Url;

use super::cookies::CookieJar;
use super::expect::RequestAuth;
use super::probe_settings::{BasicAuth, HttpProbe, parse_connect_to};
use super::transport::request::{
    HeaderList, RequestParts, basic_credentials, parse_method, parse_url, sensitive_value,
};
use super::transport::response::Response;
use crate::sdk::config::SecretText;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::tls::server_name;
use crate::sdk::prober::{ProbeBuildError, read_secret};
use crate::sdk::sanitize::redact::is_secret_key;
use model::CauseKind;

/// The request as configured. Its secrets are read each time that it is built.
pub(super) struct Template {
    url: SecretText,
    pub(super) method: Method,
    headers: HeaderList,
    body: Option<Box<SecretText>>,
    basic_auth: Option<Box<BasicAuth>>,
    /// The host and port to connect to instead of the URL's.
    connect_to: Option<(Box<str>, Option<u16>)>,
    server_name: Option<Box<str>>,
    /// The credentials apart from those in the URL.
    auth: RequestAuth,
    /// True if a part of the request is a secret reference.
    pub(super) has_references: bool,
}

impl Template {
    pub(super) fn new(config: &HttpProbe) -> Result<Self, ProbeBuildError> {
        let is_reference = |text: &SecretText| matches!(text, SecretText::Reference(_));
        if let SecretText::Plain(text) = &config.url {
            parse_url(text).map_err(|reason| ProbeBuildError::new("url", reason))?;
        }
        if config.server_name.as_deref().is_some_and(|name| server_name(name).is_none()) {
            return Err(ProbeBuildError::new("server_name", "is not a name that a certificate can be for"));
        }
        let connect_to = config.connect_to.as_deref().map(|text| {
            parse_connect_to(text).ok_or_else(|| ProbeBuildError::new("connect_to", "is not `host` or `host:port`"))
        });
        let has_secrets =
            is_reference(&config.url) || config.headers.values().any(is_reference) || config.basic_auth.is_some();
        let has_credentials =
            has_secrets || config.headers.keys().any(|name| is_secret_key(name)) || config.client_certificate.is_some();
        let has_secret_body = config.body.as_deref().is_some_and(is_reference);
        Ok(Self {
            url: config.url.clone(),
            method: parse_method(&config.method)?,
            headers: HeaderList::new("headers", &config.headers)?,
            body: config.body.clone(),
            basic_auth: config.basic_auth.clone(),
            connect_to: connect_to.transpose()?,
            server_name: config.server_name.clone(),
            auth: if has_credentials || has_secret_body { RequestAuth::Credentials } else { RequestAuth::Anonymous },
            has_references: has_secrets || has_secret_body,
        })
    }

    /// Builds the first request. It does not wait unless the template has references.
    pub(super) async fn build(&self) -> Result<(RequestParts, RequestAuth), ProbeError> {
        let (mut request, has_credentials) = RequestParts::new(self.method.clone(), &read_secret(&self.url).await?)?;
        if let Some(basic) = &self.basic_auth {
            let password = read_secret(&SecretText::Reference(basic.password.clone())).await?;
            let value = basic_credentials(basic.username.as_bytes(), password.as_bytes());
            request.headers.extend(value.map(|value| (AUTHORIZATION, value)));
        }
        self.headers.insert_into(&mut request.headers).await?;
        if let Some(body) = &self.body {
            request.body = read_secret(body).await?.into();
        }
        self.reroute(&mut request, true);
        Ok((request, if has_credentials { RequestAuth::Credentials } else { self.auth }))
    }

    /// Applies `connect_to` and `server_name` to a request for the configured host.
    fn reroute(&self, request: &mut RequestParts, is_configured_port: bool) {
        if let Some((host, port)) = &self.connect_to {
            request.origin.host = host.clone();
            if is_configured_port && let Some(port) = port {
                request.origin.port = *port;
            }
        }
        if let (Some(name), Some(configured)) = (&mut request.origin.tls_name, &self.server_name) {
            name.clone_from(configured);
        }
    }

    /// Returns the request that follows a redirect, or `None` if `response` is not one. `first` is the request that was
    /// built from the settings, and `last` the one that `response` belongs to.
    ///
    /// The configured headers go only to the origin of `first`, and to its host after an upgrade to HTTPS.
    pub(super) fn follow(
        &self,
        first: &RequestParts,
        last: &RequestParts,
        response: &Response,
        cookies: &mut CookieJar,
    ) -> Result<Option<RequestParts>, ProbeError> {
        let status = response.status();
        let (301..=303 | 307 | 308, Some(location)) = (status, response.header("location")) else {
            return Ok(None);
        };
        // The location is not quoted, because it may hold a token.
        let invalid = || ProbeError::target(CauseKind::HttpStatus, format!("status {status} with an invalid location"));
        let url = last.url.join(&String::from_utf8_lossy(location)).map_err(|_| invalid())?;
        let becomes_get =
            (status == 303 && last.method != Method::HEAD) || (status < 303 && last.method == Method::POST);
        let method = if becomes_get { Method::GET } else { last.method.clone() };
        let (mut next, _) = RequestParts::new(method, url.as_str()).map_err(|_| invalid())?;
        if url.host_str() == first.url.host_str() {
            let is_same_port = url.port_or_known_default() == first.url.port_or_known_default();
            self.reroute(&mut next, is_same_port);
            if is_same_port && url.scheme() == first.url.scheme() {
                next.headers.clone_from(&first.headers);
            } else if is_upgrade(&first.url, &url) {
                let others = first.headers.iter().filter(|(name, _)| **name != HOST);
                next.headers.extend(others.map(|(name, value)| (Some(name.clone()), value.clone())));
            }
        }
        if becomes_get {
            next.headers.remove(CONTENT_TYPE);
        } else {
            next.body = last.body.clone();
            next.headers.extend(last.headers.get(CONTENT_TYPE).map(|value| (CONTENT_TYPE, value.clone())));
        }
        next.headers.remove(CONTENT_LENGTH);
        cookies.store(&last.url, &response.cookies());
        if let Some(value) = cookies.header(&url).and_then(|text| sensitive_value(&text)) {
            next.headers.append(COOKIE, value);
        }
        Ok(Some(next))
    }
}

/// Returns true for a redirect from port 80 to HTTPS on port 443.
fn is_upgrade(from: &Url, to: &Url) -> bool {
    (from.scheme(), from.port(), to.scheme(), to.port()) == ("http", None, "https", None)
}
