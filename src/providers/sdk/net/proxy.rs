//! Proxy selection from the environment.
//!
//! `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` are interpreted as in curl. As in Go
//! (<https://pkg.go.dev/golang.org/x/net/http/httpproxy>), loopback is never proxied, since no proxy could reach it. A
//! proxy failure says nothing about the target behind it.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper_util::client::proxy::matcher::Matcher;
use percent_encoding::percent_decode_str;
use reqwest::{ClientBuilder, NoProxy, Proxy};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;

use super::CONNECT_TIMEOUT;
use super::dial::dial;
use super::tls::{TrustStore, VerifyMode};

/// Hosts that are never proxied.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// The proxies in the environment at the time of first use.
pub static PROXIES: LazyLock<Proxies> = LazyLock::new(|| Proxies::new(|name| std::env::var(name).ok()));

/// Selects the proxy for a URL.
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    no_proxy: String,
    matcher: Matcher,
}

/// The result of a `CONNECT` request to a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TunnelResult {
    /// The proxy reached the target.
    Reached,
    /// The proxy works but could not reach the target. Holds the proxy's status code.
    Unreached(u16),
    /// The proxy denied the request or is unreachable. Holds the reason.
    Broken(String),
}

impl Proxies {
    fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let lookup = |names: [&str; 2]| names.iter().find_map(|name| variable(name).filter(|value| !value.is_empty()));
        let fallback = lookup(["ALL_PROXY", "all_proxy"]);
        let http = lookup(["HTTP_PROXY", "http_proxy"]).or_else(|| fallback.clone());
        let https = lookup(["HTTPS_PROXY", "https_proxy"]).or(fallback);
        let no_proxy = format!("{LOOPBACK},{}", lookup(["NO_PROXY", "no_proxy"]).unwrap_or_default());
        let matcher = Matcher::builder()
            .http(http.clone().unwrap_or_default())
            .https(https.clone().unwrap_or_default())
            .no(no_proxy.clone())
            .build_lossy();
        Self { http, https, no_proxy, matcher }
    }

    /// Returns the `host:port` of the proxy for `url`, or `None` for a direct connection.
    pub fn proxy_for(&self, url: &str) -> Option<String> {
        let proxy = self.matcher.intercept(&url.parse().ok()?)?;
        let uri = proxy.uri();
        Some(format!(
            "{}:{}",
            uri.host()?,
            uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 })
        ))
    }

    /// Configures a client with these proxies instead of those it would detect itself.
    pub fn configure(&self, builder: ClientBuilder) -> ClientBuilder {
        let no_proxy = || NoProxy::from_string(&self.no_proxy);
        // An unparsable proxy URL is ignored, as other programs do.
        let http = self.http.as_ref().and_then(|url| Proxy::http(url).ok());
        let https = self.https.as_ref().and_then(|url| Proxy::https(url).ok());
        let proxies = http.into_iter().chain(https).map(|proxy| proxy.no_proxy(no_proxy()));
        proxies.fold(builder.no_proxy(), ClientBuilder::proxy)
    }
}

/// The address and credentials of one proxy.
#[derive(Clone)]
pub struct ProxyEndpoint {
    /// `host:port`.
    pub address: String,
    /// The name in the proxy's certificate, if the proxy is reached over TLS.
    tls_name: Option<ServerName<'static>>,
    /// The Base64-encoded Basic credentials.
    credentials: Option<String>,
}

impl ProxyEndpoint {
    /// Parses a proxy URL. Returns `None` if it has no host, or is not an HTTP proxy.
    pub fn new(url: &hyper::Uri) -> Option<Self> {
        let host = url.host()?;
        let (default_port, tls_name) = match url.scheme_str() {
            None | Some("http") => (80, None),
            Some("https") => (443, Some(ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?)),
            Some(_) => return None,
        };
        let address = format!("{host}:{}", url.port_u16().unwrap_or(default_port));
        let user = url.authority()?.as_str().rsplit_once('@').map(|(user, _)| user);
        let credentials = user.map(|user| BASE64_STANDARD.encode(percent_decode_str(user).collect::<Vec<u8>>()));
        Some(Self { address, tls_name, credentials })
    }

    /// Returns the value of the `Proxy-Authorization` header.
    pub(crate) fn authorization(&self) -> Option<String> {
        self.credentials.as_ref().map(|credentials| format!("Basic {credentials}"))
    }
}

/// Sends `CONNECT` for `target` (`host:port`) without using the tunnel. The caller must apply a timeout.
pub async fn probe_tunnel(proxy: &ProxyEndpoint, target: &str) -> TunnelResult {
    static TRUST_STORE: LazyLock<TrustStore> = LazyLock::new(TrustStore::default);
    let login = proxy.credentials.as_ref().map(|credentials| format!("Proxy-Authorization: Basic {credentials}\r\n"));
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{}\r\n", login.unwrap_or_default());
    let exchange = async {
        let (host, port) = proxy.address.rsplit_once(':').unwrap_or_default();
        let stream = dial(host, port.parse().unwrap_or_default(), CONNECT_TIMEOUT).await?;
        let mut stream = match &proxy.tls_name {
            None => Either::Left(stream),
            Some(name) => {
                let config = TRUST_STORE.config(VerifyMode::Full, None).map_err(std::io::Error::other)?;
                Either::Right(Box::new(TlsConnector::from(config).connect(name.clone(), stream).await?))
            }
        };
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut head = Vec::new();
        while head.len() < 64 && !head.contains(&b'\n') {
            if stream.read_buf(&mut head).await? == 0 {
                break;
            }
        }
        Ok::<_, std::io::Error>(head)
    };
    let head = match exchange.await {
        Ok(head) => head,
        Err(error) => return TunnelResult::Broken(error.to_string()),
    };
    // `HTTP/1.1 502 Bad Gateway`
    let line = String::from_utf8_lossy(&head);
    match line.split(' ').nth(1).and_then(|status| status.parse().ok()) {
        Some(200..=299) => TunnelResult::Reached,
        Some(status @ (502..=504)) => TunnelResult::Unreached(status),
        Some(status) => TunnelResult::Broken(format!("it answers {status}")),
        None => TunnelResult::Broken("its response is not HTTP".into()),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn from_variables(variables: &[(&str, &str)]) -> Proxies {
        Proxies::new(|name| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn proxy_selection_follows_environment() {
        let proxies = from_variables(&[
            ("HTTPS_PROXY", "http://user:canary@proxy.example:3128"),
            ("NO_PROXY", "10.0.0.0/8, .internal"),
        ]);
        for (url, expected) in [
            ("https://api.example/x", Some("proxy.example:3128")),
            ("http://api.example/x", None),
            ("https://10.1.2.3:6443", None),
            ("https://db.internal", None),
            ("https://127.0.0.1:6443", None),
            ("https://127.9.9.9", None),
            ("https://[::1]:6443", None),
            ("https://localhost:6443", None),
        ] {
            assert_eq!(proxies.proxy_for(url).as_deref(), expected, "{url}");
        }
        let fallback = from_variables(&[("all_proxy", "proxy.example")]);
        assert_eq!(fallback.proxy_for("http://api.example").as_deref(), Some("proxy.example:80"));
        assert_eq!(from_variables(&[]).proxy_for("https://api.example"), None);
    }

    fn endpoint(url: &str) -> ProxyEndpoint {
        ProxyEndpoint::new(&url.parse().expect("a URL")).expect("a host")
    }

    /// Starts a proxy that sends one fixed response.
    async fn mock_proxy(response: &'static str) -> ProxyEndpoint {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("somebody");
            let mut request = [0; 256];
            let length = stream.read(&mut request).await.expect("a question");
            let request = String::from_utf8_lossy(&request[..length]);
            assert!(request.starts_with("CONNECT db.example:443 HTTP/1.1\r\n"), "{request}");
            assert!(request.contains("\r\nProxy-Authorization: Basic dTpwQDE=\r\n"), "{request}");
            let _ = stream.write_all(response.as_bytes()).await;
        });
        endpoint(&format!("http://u:p%401@{address}"))
    }

    #[tokio::test]
    async fn https_proxy_gets_no_credentials_in_clear_text() {
        assert_eq!(endpoint("https://u:p@proxy.example").address, "proxy.example:443");
        assert!(ProxyEndpoint::new(&"socks5://u:p@proxy.example".parse().expect("a URL")).is_none());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = endpoint(&format!("https://u:p@{}", listener.local_addr().expect("its address")));
        let first_byte = async { listener.accept().await.expect("a client").0.read_u8().await.expect("a byte") };
        let (result, first_byte) = tokio::join!(probe_tunnel(&proxy, "db.example:443"), first_byte);
        assert_eq!(first_byte, 0x16, "a TLS handshake record");
        assert_matches!(result, TunnelResult::Broken(_));
    }

    #[tokio::test]
    async fn distinguishes_proxy_failure_from_unreachable_target() {
        for (response, expected) in [
            ("HTTP/1.1 200 Connection established\r\n\r\n", TunnelResult::Reached),
            ("HTTP/1.0 502 Bad Gateway\r\n\r\n", TunnelResult::Unreached(502)),
            ("HTTP/1.1 504 Gateway Timeout\r\n\r\n", TunnelResult::Unreached(504)),
            ("HTTP/1.1 403 Forbidden\r\n\r\n", TunnelResult::Broken("it answers 403".into())),
            ("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", TunnelResult::Broken("it answers 407".into())),
            ("hello", TunnelResult::Broken("its response is not HTTP".into())),
        ] {
            assert_eq!(probe_tunnel(&mock_proxy(response).await, "db.example:443").await, expected);
        }
        let result = probe_tunnel(&endpoint("http://127.0.0.1:1"), "db.example:443").await;
        assert_matches!(result, TunnelResult::Broken(_));
    }
}
