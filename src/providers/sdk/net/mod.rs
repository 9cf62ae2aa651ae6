//! TCP, TLS, DNS and HTTP connections with deadlines and size limits.

#[doc(hidden)]
pub mod database_url;
pub mod dial;
pub mod dns;
pub(crate) mod dns_transport;
pub mod http;
pub mod http_body;
pub mod proxy;
pub mod resolver;
pub mod tls;
pub mod url_host;

/// Timeout for establishing a connection. Regional endpoints connect much faster, and a target that drops packets must
/// not consume a step's whole timeout.
pub const CONNECT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
