//! TCP, TLS, DNS and HTTP connections with deadlines and size limits.

pub mod dial;
pub mod dns;
pub mod http;
pub mod http_body;
pub mod proxy;
pub mod tls;
pub(crate) mod url_host;
