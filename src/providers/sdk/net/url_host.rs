//! Replaces the host of a URL that may contain a password.

use url::Url;

use crate::sdk::net::database_url;

/// The reason why a host cannot be replaced. The message omits the URL, and continues a description of its source.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplaceHostError {
    /// The text is no URL, or has several hosts.
    #[error("is not a URL with one host")]
    NotAUrl,
    /// The new host is invalid.
    #[error("would not be a valid URL with the host {0:?}")]
    InvalidHost(String),
}

/// Replaces the host of a URL, and the port if `host` has one. Everything else is preserved byte for byte, except that
/// a database's pasted password is encoded if it would hide the host.
///
/// # Errors
/// Fails unless the URL has exactly one host, and the result is a valid URL.
pub fn with_host(url: &str, host: &str) -> Result<String, ReplaceHostError> {
    let encoded = database_url::normalize(url).map_err(|_| ReplaceHostError::NotAUrl)?;
    let host_of = |url: &str| Some(Url::parse(url).ok()?.host()?.to_owned());
    let url = if host_of(url) == host_of(&encoded) { url } else { &encoded };
    let old = Url::parse(url).map_err(|_| ReplaceHostError::NotAUrl)?;
    let (scheme, rest) = url.split_once("://").ok_or(ReplaceHostError::NotAUrl)?;
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    let (user, host_port) = match authority.rsplit_once('@') {
        Some((user, host_port)) => (Some(user), host_port),
        None => (None, authority),
    };
    let (old_host, old_port) = split_host_port(host_port);
    let parsed = old.host_str().ok_or(ReplaceHostError::NotAUrl)?;
    // The manually extracted host must equal the parser's. Otherwise a password that contains a slash or similar would
    // be split.
    if old_host.is_empty() || !parsed.eq_ignore_ascii_case(old_host) || old_host.contains(',') {
        return Err(ReplaceHostError::NotAUrl);
    }
    let (new_host, new_port) = split_host_port(host);
    let user = user.map(|user| format!("{user}@")).unwrap_or_default();
    let port = new_port.or(old_port).map(|port| format!(":{port}")).unwrap_or_default();
    let new = format!("{scheme}://{user}{new_host}{port}{path}");
    let reparsed = Url::parse(&new).ok().filter(|candidate| {
        candidate.host_str().is_some_and(|candidate| candidate.eq_ignore_ascii_case(new_host))
            && candidate.username() == old.username()
            && candidate.password() == old.password()
            && candidate.path() == old.path()
    });
    reparsed.map(|_| new).ok_or_else(|| ReplaceHostError::InvalidHost(new_host.to_owned()))
}

/// Splits `host:port`, `host`, `[::1]:port` or `[::1]` into host and port.
fn split_host_port(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') && (!host.contains(':') || host.ends_with(']')) => (host, Some(port)),
        _ => (text, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_only_the_host() {
        assert_eq!(with_host("postgres://u:p/w@old/shop", "new").as_deref(), Ok("postgres://u:p%2Fw@new/shop"));
        for (url, host, new) in [
            (
                "postgres://u:p%40w@old:5432/shop?sslmode=require",
                "new",
                "postgres://u:p%40w@new:5432/shop?sslmode=require",
            ),
            ("postgres://u:p@w@old/shop", "new.example:6432", "postgres://u:p@w@new.example:6432/shop"),
            ("postgresql://old", "new", "postgresql://new"),
            ("redis://:p|{w@old:6379/0#x", "new", "redis://:p|{w@new:6379/0#x"),
            ("https://u:p@[::1]:8443/a", "[fe80::2]", "https://u:p@[fe80::2]:8443/a"),
            ("https://old/a", "[::1]:9", "https://[::1]:9/a"),
            ("HTTPS://OLD/A@b?c=http://x", "new", "HTTPS://new/A@b?c=http://x"),
        ] {
            assert_eq!(with_host(url, host).as_deref(), Ok(new), "{url}");
        }
    }

    #[test]
    fn invalid_url_is_rejected_without_quoting_it() {
        for (url, host) in [
            ("canary-password", "new"),
            ("host=old password=canary-password", "new"),
            ("postgres://u:canary-password@a,b/shop", "new"),
            ("postgres://u:canary-password@a:1,b:2/shop", "new"),
            ("postgres:///canary-password", "new"),
            ("postgres://u:canary-password@old/shop", "new/x"),
            ("postgres://u:canary-password@old/shop", "x@new"),
            ("postgres://u:canary-password@old/shop", "new:port"),
            ("postgres://u:canary-password@old/shop", ""),
        ] {
            let reason = with_host(url, host).expect_err(url).to_string();
            assert!(!reason.contains("canary") && !reason.contains("password"), "{reason}");
        }
    }
}
