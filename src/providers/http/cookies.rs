//! A bounded cookie jar that lasts for one attempt and returns each cookie only to the host that set it.

use url::Url;

/// Maximum number of cookies. Further ones are ignored.
const MAX_COOKIES: usize = 32;

/// Maximum size of a cookie. RFC 6265, section 6.1, requires at least 4096 bytes.
const MAX_COOKIE_BYTES: usize = 4096;

#[derive(Default)]
pub(crate) struct CookieJar(Vec<Cookie>);

struct Cookie {
    host: String,
    secure: bool,
    name: String,
    value: String,
}

impl CookieJar {
    /// Stores the cookies that a response sets. `Domain` and `Path` are ignored, which is safe because cookies go only
    /// to the host that set them.
    pub(crate) fn store(&mut self, url: &Url, set_cookie_headers: &[String]) {
        let Some(host) = url.host_str() else { return };
        for text in set_cookie_headers {
            let mut parts = text.split(';').map(str::trim);
            let Some((name, value)) = parts.next().and_then(|pair| pair.split_once('=')) else { continue };
            let (name, value) = (name.trim(), value.trim());
            if name.is_empty() || text.len() > MAX_COOKIE_BYTES {
                continue;
            }
            let attributes: Vec<String> = parts.map(str::to_ascii_lowercase).collect();
            let deleted = attributes.iter().any(|attribute| {
                attribute.strip_prefix("max-age=").and_then(|age| age.parse::<i64>().ok()).is_some_and(|age| age <= 0)
            });
            self.0.retain(|cookie| cookie.host != host || cookie.name != name);
            if !deleted && self.0.len() < MAX_COOKIES {
                self.0.push(Cookie {
                    host: host.to_owned(),
                    secure: attributes.iter().any(|attribute| attribute == "secure"),
                    name: name.to_owned(),
                    value: value.to_owned(),
                });
            }
        }
    }

    /// Returns the `cookie` header for a request to `url`.
    pub(crate) fn header(&self, url: &Url) -> Option<String> {
        let applies = |cookie: &&Cookie| {
            url.host_str() == Some(cookie.host.as_str()) && (!cookie.secure || url.scheme() == "https")
        };
        let pairs: Vec<String> =
            self.0.iter().filter(applies).map(|cookie| format!("{}={}", cookie.name, cookie.value)).collect();
        (!pairs.is_empty()).then(|| pairs.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(cookies: &mut CookieJar, url: &str, lines: &[String]) {
        cookies.store(&url.parse().unwrap(), lines);
    }

    fn header_for(cookies: &CookieJar, url: &str) -> Option<String> {
        cookies.header(&url.parse().unwrap())
    }

    #[test]
    fn cookie_is_sent_only_to_its_host() {
        let mut cookies = CookieJar::default();
        set(
            &mut cookies,
            "https://a.example/login",
            &["s=1; Path=/; Domain=example; HttpOnly".into(), "t=2; Secure".into()],
        );
        assert_eq!(header_for(&cookies, "https://a.example:8443/x").as_deref(), Some("s=1; t=2"));
        assert_eq!(header_for(&cookies, "http://a.example/").as_deref(), Some("s=1"));
        assert_eq!(header_for(&cookies, "https://b.example/"), None);
        set(&mut cookies, "https://a.example/", &["s=3".into(), "t=; Max-Age=0".into()]);
        assert_eq!(header_for(&cookies, "https://a.example/").as_deref(), Some("s=3"));
    }

    #[test]
    fn cookie_count_and_size_are_bounded() {
        let mut cookies = CookieJar::default();
        let many: Vec<String> = (0..100).map(|n| format!("c{n}=1")).collect();
        set(&mut cookies, "https://a.example/", &many);
        assert_eq!(header_for(&cookies, "https://a.example/").unwrap().split("; ").count(), 32);
        let mut cookies = CookieJar::default();
        set(&mut cookies, "https://a.example/", &[format!("a={}", "x".repeat(5000)), "nothing".into(), "=x".into()]);
        assert_eq!(header_for(&cookies, "https://a.example/"), None);
    }
}
