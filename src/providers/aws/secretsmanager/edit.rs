//! Edits parts of a secret's value. Errors name keys, never values.

use serde_json::Value;
use url::Url;

/// Returns the JSON object with new values for some keys, and new hosts in the URLs of others.
///
/// # Errors
/// Returns one line without any value, to be appended to the secret's name.
pub(super) fn edit_json<'k>(
    current: &str,
    values: Vec<(&'k str, String)>,
    hosts: impl Iterator<Item = (&'k str, &'k str)>,
) -> Result<String, String> {
    const NOT_AN_OBJECT: &str = "is not a JSON object: give `whole`, or `host` where it is one URL";
    // Omit the parser's error, because it may quote the input.
    let Ok(Value::Object(mut object)) = serde_json::from_str::<Value>(current) else {
        return Err(NOT_AN_OBJECT.into());
    };
    for (key, value) in values {
        object.insert(key.to_owned(), Value::String(value));
    }
    for (key, host) in hosts {
        let Some(old) = object.get(key) else {
            return Err(format!("has no key `{key}` whose host could be replaced"));
        };
        let Value::String(old) = old else {
            return Err(format!("has no text under `{key}`"));
        };
        let new = with_host(old, host).map_err(|reason| format!("has a value under `{key}` that {reason}"))?;
        object.insert(key.to_owned(), Value::String(new));
    }
    Ok(Value::Object(object).to_string())
}

/// Replaces the host of a URL, and the port if `host` has one. Everything else is preserved byte for byte, without
/// normalization.
///
/// # Errors
/// Returns one line without the URL, to be appended to a description of its source.
pub(crate) fn with_host(url: &str, host: &str) -> Result<String, String> {
    const NOT_A_URL: &str = "is not a URL with one host";
    let old = Url::parse(url).map_err(|_| NOT_A_URL)?;
    let (scheme, rest) = url.split_once("://").ok_or(NOT_A_URL)?;
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    let (user, host_port) = match authority.rsplit_once('@') {
        Some((user, host_port)) => (Some(user), host_port),
        None => (None, authority),
    };
    let (old_host, old_port) = split_host_port(host_port);
    let parsed = old.host_str().ok_or(NOT_A_URL)?;
    // The manually extracted host must equal the parser's. Otherwise a password that contains a slash or similar would
    // be split.
    if old_host.is_empty() || !parsed.eq_ignore_ascii_case(old_host) || old_host.contains(',') {
        return Err(NOT_A_URL.into());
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
    reparsed.map(|_| new).ok_or_else(|| format!("would be no URL with the host {new_host:?}"))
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
            ("postgres://u:canary/password@old/shop", "new"),
            ("postgres:///canary-password", "new"),
            ("postgres://u:canary-password@old/shop", "new/x"),
            ("postgres://u:canary-password@old/shop", "x@new"),
            ("postgres://u:canary-password@old/shop", "new:port"),
            ("postgres://u:canary-password@old/shop", ""),
        ] {
            let reason = with_host(url, host).expect_err(url);
            assert!(!reason.contains("canary") && !reason.contains("password"), "{reason}");
        }
    }

    #[test]
    fn other_keys_are_preserved() {
        let current = r#"{"password":"canary","DATABASE_URL":"postgres://u:p@old/shop","n":1,"deep":{"a":[1,null]}}"#;
        let new =
            edit_json(current, vec![("user", "me".into()), ("n", "2".into())], [("DATABASE_URL", "new")].into_iter());
        let new: Value = serde_json::from_str(&new.expect("changed")).expect("JSON");
        let expected = serde_json::json!({
            "password": "canary", "DATABASE_URL": "postgres://u:p@new/shop", "n": "2", "deep": { "a": [1, null] },
            "user": "me",
        });
        assert_eq!(new, expected);
        for text in ["canary", "[\"canary\"]", "\"canary\"", "{\"canary\":", ""] {
            let reason = edit_json(text, vec![("a", "b".into())], std::iter::empty()).expect_err(text);
            assert!(reason.contains("not a JSON object") && !reason.contains("canary"), "{reason}");
        }
        for (key, why) in [("none", "no key `none`"), ("n", "no text under `n`"), ("password", "not a URL")] {
            let reason = edit_json(current, Vec::new(), [(key, "new")].into_iter()).expect_err(key);
            assert!(reason.contains(why) && !reason.contains("canary"), "{reason}");
        }
    }
}
