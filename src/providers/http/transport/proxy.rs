//! Reaches a server through an HTTP proxy. A failure of the proxy says nothing about the server behind it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use hyper::HeaderMap;
use hyper::header::PROXY_AUTHORIZATION;

use super::connection::Connection;
use super::connector::Connector;
use super::request::{EncodedRequest, HeaderList, Origin, parse_url, take_credentials};
use crate::sdk::config::{IpFamily, SecretText};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::tls::TlsOptions;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, read_secret};
use model::CauseKind;

/// A configured proxy.
pub(crate) struct Proxy {
    url: SecretText,
    headers: HeaderList,
    connector: Connector,
}

/// A proxy whose secrets have been read.
pub(crate) struct ProxySession<'a> {
    connector: &'a Connector,
    origin: Origin,
    pub(crate) headers: HeaderMap,
}

impl Proxy {
    /// The certificate of an `https://` proxy is always verified, because the proxy receives credentials.
    pub(crate) fn new(
        url: &SecretText,
        headers: &BTreeMap<String, SecretText>,
        ca_file: Option<&Path>,
        family: Option<IpFamily>,
        context: &ProbeContext,
    ) -> Result<Self, ProbeBuildError> {
        let may_use_tls = match url {
            SecretText::Plain(text) => {
                parse_url(text).map_err(|reason| ProbeBuildError::new("proxy", reason))?.scheme() == "https"
            }
            SecretText::Reference(_) => true,
        };
        let tls = may_use_tls.then(|| TlsOptions { ca_file, ..TlsOptions::default() }.client_config(context));
        Ok(Self {
            url: url.clone(),
            headers: HeaderList::new("proxy_headers", headers)?,
            connector: Connector::new(context, tls.transpose()?, family),
        })
    }

    pub(crate) async fn session(&self) -> Result<ProxySession<'_>, ProbeError> {
        let mut url = parse_url(&read_secret(&self.url).await?)
            .map_err(|reason| ProbeError::local(CauseKind::LocalCredentials, format!("the proxy {reason}")))?;
        let mut headers: HeaderMap =
            take_credentials(&mut url).map(|basic| (PROXY_AUTHORIZATION, basic)).into_iter().collect();
        self.headers.insert_into(&mut headers).await?;
        Ok(ProxySession { connector: &self.connector, origin: Origin::from_url(&url), headers })
    }
}

impl ProxySession<'_> {
    /// Opens a connection to the proxy itself.
    pub(crate) async fn connect(&self) -> Result<Connection, ProbeError> {
        self.connector.connect(&self.origin, &mut Instant::now()).await.map_err(|error| proxy_error(&error))
    }

    /// Opens a tunnel to `origin`.
    pub(crate) async fn open_tunnel(&self, origin: &Origin) -> Result<Connection, ProbeError> {
        let request = EncodedRequest::connect(origin, &self.headers);
        let request = request.ok_or_else(|| ProbeError::local(CauseKind::LocalSettings, "the host cannot be sent"))?;
        let mut connection = self.connect().await?;
        match connection.send(&request).await.map_err(|error| proxy_error(&error))?.status() {
            200..=299 => Ok(connection),
            status @ 502..=504 => Err(ProbeError::target(
                CauseKind::Unreachable,
                format!("the proxy cannot reach the target (status {status})"),
            )),
            status => Err(refused_by_proxy(status)),
        }
    }

    /// Awaits `work`. A proxy is silent both when the target is and when it hangs itself. So if `work` is slow, this
    /// sends the proxy a request that it answers alone, and fails shortly before `deadline` if that is not answered.
    pub(crate) async fn watch<T>(
        &self,
        deadline: Instant,
        work: impl Future<Output = Result<T, ProbeError>>,
    ) -> Result<T, ProbeError> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let verdict_at = deadline - remaining / 10;
        let hangs = async {
            tokio::time::sleep(remaining / 2).await;
            if tokio::time::timeout_at(verdict_at.into(), self.ping()).await.is_ok_and(|result| result.is_ok()) {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep_until(verdict_at.into()).await;
        };
        tokio::select! {
            result = work => result,
            () = hangs => Err(proxy_error(&"it does not respond")),
        }
    }

    /// Succeeds if the proxy responds or closes the connection.
    async fn ping(&self) -> Result<(), ProbeError> {
        let Origin { host, port, .. } = &self.origin;
        let request = format!("OPTIONS * HTTP/1.1\r\nhost: {host}:{port}\r\nmax-forwards: 0\r\n\r\n");
        let request = EncodedRequest { bytes: request.into_bytes().into(), expects_no_body: true };
        let _any_reaction = self.connect().await?.send(&request).await;
        Ok(())
    }
}

/// Attributes a failure to the proxy.
pub(crate) fn proxy_error(reason: &dyn std::fmt::Display) -> ProbeError {
    ProbeError::local(CauseKind::LocalProxy, format!("the proxy failed: {reason}; repair it, or correct `proxy`"))
}

/// Returns the error for a request that the proxy did not pass on.
pub(crate) fn refused_by_proxy(status: u16) -> ProbeError {
    let detail = format!("the proxy refused the request with status {status}; check its rules and its credentials");
    ProbeError::local(CauseKind::LocalProxy, detail)
}
