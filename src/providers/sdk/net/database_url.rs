//! Finds the login in the URL of a PostgreSQL, MySQL or Redis server.
//!
//! People paste passwords as they are, and drivers, programs and URL parsers disagree on where such a password ends. So
//! each of them gets the URL from here, in a form that all read alike.

use std::borrow::Cow;

use percent_encoding::percent_encode_byte;

/// The reason for a refusal, as a fragment that follows "the address". It never quotes the URL.
const NO_SERVER: &str = "has no host and port after its login; percent-encode what is special in the password";

#[derive(Clone, Copy, PartialEq, Eq)]
enum System {
    Postgres,
    Mysql,
    Redis,
}

impl System {
    fn of(scheme: &str) -> Option<Self> {
        match scheme {
            "postgres" | "postgresql" => Some(Self::Postgres),
            "mysql" | "mariadb" => Some(Self::Mysql),
            "redis" | "rediss" | "valkey" | "valkeys" => Some(Self::Redis),
            _ => None,
        }
    }
}

/// Returns the URL with its login percent-encoded. A `%` before two hexadecimal digits counts as encoded already. A text
/// that is no URL of a database is returned as it is.
///
/// # Errors
/// Fails if no `@` is followed by a server.
#[doc(hidden)]
pub fn normalize(text: &str) -> Result<Cow<'_, str>, &'static str> {
    let Some((scheme, rest)) = text.trim().split_once("://") else { return Ok(text.into()) };
    let Some(system) = System::of(scheme) else { return Ok(text.into()) };
    let (login, server) = split_login(system, rest).ok_or(NO_SERVER)?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:".contains(&byte);
    let login = login.map(|login| encode(login, is_plain) + "@").unwrap_or_default();
    // libpq knows no fragment, and looks for the login in parameters too.
    let server = match system {
        System::Postgres => encode(server, |byte| !b"#@%".contains(&byte)),
        System::Mysql | System::Redis => server.to_owned(),
    };
    Ok(format!("{scheme}://{login}{server}").into())
}

/// Splits at the first `@` after which the rest is a server.
fn split_login(system: System, rest: &str) -> Option<(Option<&str>, &str)> {
    if !rest.contains('@') || is_server(rest, system == System::Mysql) {
        return Some((None, rest));
    }
    let mut splits = rest.match_indices('@').map(|(index, _)| (Some(&rest[..index]), &rest[index + 1..]));
    splits.find(|(_, server)| is_server(server, system != System::Redis))
}

/// True for `host:port/database?key=value`, if no `@` in it looks like the end of a login.
fn is_server(text: &str, has_named_database: bool) -> bool {
    let (hosts, rest) = text.split_at(text.find(['/', '?', '#']).unwrap_or(text.len()));
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let has_valid_port = |host: &str| {
        let after_address = host.rsplit(']').next().unwrap_or_default();
        after_address.split_once(':').is_none_or(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let is_database = |after_sign: &str| has_named_database && !path.contains('#') && !after_sign.contains(['/', ':']);
    let is_key =
        |key: &str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_lowercase() || b"_-".contains(&byte));
    let is_parameter = |pair: &str| !pair.contains('@') || pair.split_once('=').is_some_and(|(key, _)| is_key(key));
    !hosts.contains('@')
        && hosts.split(',').all(has_valid_port)
        && path.split_once('@').is_none_or(|(_, after_sign)| is_database(after_sign))
        && query.split('&').all(is_parameter)
}

fn encode(text: &str, is_plain: impl Fn(u8) -> bool) -> String {
    let (bytes, mut encoded) = (text.as_bytes(), Vec::new());
    for (index, &byte) in bytes.iter().enumerate() {
        let is_escape =
            byte == b'%' && bytes.get(index + 1..index + 3).is_some_and(|pair| pair.iter().all(u8::is_ascii_hexdigit));
        if is_escape || is_plain(byte) {
            encoded.push(byte);
        } else {
            encoded.extend(percent_encode_byte(byte).bytes());
        }
    }
    String::from_utf8_lossy(&encoded).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::client::conninfo;
    use crate::postgres::client::programs::Target;
    use crate::sdk::config::values::secret::SecretText;
    use crate::sdk::net::url_host::with_host;
    use crate::sdk::sanitize::secrets;

    #[test]
    fn every_reader_finds_a_pasted_password_of_any_characters() {
        let printable = || (' '..='~').chain(['ü']);
        for (first, second) in printable().flat_map(|first| printable().map(move |second| (first, second))) {
            for password in [format!("{first}Z{second}"), format!("7{first}{second}Z")] {
                let url = |scheme: &str| format!("{scheme}://dr:{password}@db.example:7000/1");
                let driver = conninfo::Address::parse(&url("postgresql"), None).unwrap();
                assert_eq!(driver.config.get_password(), Some(password.as_bytes()));
                let program = Target::read(&SecretText::Plain(url("postgresql"))).unwrap();
                assert_eq!((program.password.as_ref(), &program.place), (Some(&password), &driver.place));
                assert!(program.url.starts_with("postgresql://dr@db.example:7000/1?"), "{password}");
                let mysql =
                    crate::mysql::client::address::Address::parse(&url("mysql"), None, &|_| Ok(Default::default()))
                        .unwrap();
                assert_eq!((mysql.password.as_ref(), mysql.host.as_str()), (Some(&password), "db.example"));
                let moved = with_host(&url("redis"), "other.example").unwrap();
                for text in [url("redis"), moved] {
                    assert_eq!(
                        crate::redis::client::Address::parse(&text).unwrap().login.password(),
                        Some(password.as_str())
                    );
                }
            }
        }
    }

    #[test]
    fn urls_that_follow_the_standard_keep_their_meaning() {
        for url in [
            "postgresql://dr:a%40b@[::1]:5432/shop?sslmode=require",
            "postgresql://dr@/shop?host=/run/postgresql",
            "mysql://dr:secret@db/my@shop?ssl-ca=/etc/a@b.pem",
            "rediss://:secret@cache:6380/0#insecure",
            "https://user:a@b@example",
            "host=db password=a@b",
        ] {
            assert_eq!(normalize(url).as_deref(), Ok(url));
        }
        assert_eq!(normalize("mysql://dr:secret@db:port"), Err(NO_SERVER));
    }

    #[test]
    fn pasted_password_is_redacted() {
        secrets::register("a pasted URL", "mysql://dr:kq7/mz#4vx9w@db/shop");
        assert!(!secrets::clean("denied: kq7/mz#4vx9w").contains("4vx9w"));
    }
}
