//! Builds canonical touches for resources that parameters can name in several ways.

use std::path::{Component, Path};

use crate::sdk::action::parameters::display_url;
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::sanitize::redact::redact;
use model::{ResourceKind, Touch};

/// Returns the touch of a file, or of a directory with all its content.
pub fn file(path: &Path) -> Touch {
    let parts = path.components().filter_map(|part| match part {
        Component::Normal(name) => Some(name.to_string_lossy()),
        _ => None,
    });
    Touch::new(ResourceKind::File, parts)
}

/// Returns the touch of a DNS record, for any provider.
pub fn record(server: &str, zone: &str, name: &str) -> Touch {
    let normalize = |name: &str| name.trim_end_matches('.').to_ascii_lowercase();
    Touch::new(ResourceKind::DnsRecord, [server.to_ascii_lowercase(), normalize(zone), normalize(name)])
}

/// Returns the touch of a URL. Query parameters are compared but not displayed.
pub fn url(url: &SecretText) -> Touch {
    let query = match url {
        SecretText::Plain(text) => text.split_once('?').map(|(_, query)| redact(&format!("?{query}"), &[])),
        SecretText::Reference(_) => None,
    };
    Touch::new(ResourceKind::Url, std::iter::once(display_url(url)).chain(query))
}

/// Returns the touch of a whole database server. An address given by reference is identified by the
/// reference, so two references count as two servers.
pub fn server(kind: ResourceKind, address: &SecretText) -> Touch {
    Touch::new(kind, [parse_server_and_database(kind, address).0])
}

/// Returns the touch of one database, or of the whole server if the address names none.
pub fn database(kind: ResourceKind, address: &SecretText) -> Touch {
    let (server, database) = parse_server_and_database(kind, address);
    Touch::new(kind, std::iter::once(server).chain(database))
}

/// Returns `host:port` and the database, never the user or password.
fn parse_server_and_database(kind: ResourceKind, address: &SecretText) -> (String, Option<String>) {
    let text = match address {
        SecretText::Reference(secret) => return (secret.to_string(), None),
        SecretText::Plain(text) => text,
    };
    let Some((_, rest)) = text.split_once("://") else { return (redact(text, &[]), None) };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let rest = rest.rsplit('@').next().unwrap_or_default();
    let (host, database) = rest.split_once('/').unwrap_or((rest, ""));
    let query_value = |key: &str| url::form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == key);
    let query_value = |key: &str| query_value(key).map(|(_, value)| value.into_owned()).unwrap_or_default();
    // The `host` parameter holds the directory of a Unix socket.
    let host = if host.is_empty() { query_value("host") } else { host.to_ascii_lowercase() };
    let (name, port) = match host.rsplit_once(':') {
        Some((name, port)) if !port.is_empty() && port.bytes().all(|c| c.is_ascii_digit()) => (name, port.to_owned()),
        _ => (host.as_str(), query_value("port")),
    };
    let (default_port, default_database) = match kind {
        ResourceKind::Redis => ("6379", Some("0")),
        ResourceKind::Mysql => ("3306", None),
        _ => ("5432", None),
    };
    let port = if port.is_empty() { default_port } else { &port };
    let database = Some(database).filter(|name| !name.is_empty()).or(default_database);
    (format!("{name}:{port}"), database.map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> SecretText {
        SecretText::Plain(text.to_owned())
    }

    #[test]
    fn equivalent_addresses_overlap() {
        let shop = database(ResourceKind::Postgres, &plain("postgresql://app:secret@DB.example/shop?sslmode=require"));
        assert_eq!(shop.to_string(), "PostgreSQL db.example:5432/shop");
        let overlaps = |text: &str| shop.overlaps(&database(ResourceKind::Postgres, &plain(text)));
        assert!(overlaps("postgres://admin@db.example:5432/shop") && overlaps("postgresql://db.example"));
        assert!(!overlaps("postgresql://db.example/billing") && !overlaps("postgresql://db.example:5433/shop"));
        assert!(shop.overlaps(&server(ResourceKind::Postgres, &plain("postgresql://db.example/billing"))), "all of it");
        let cache = database(ResourceKind::Redis, &plain("redis://:p/w@cache"));
        assert_eq!(cache, database(ResourceKind::Redis, &plain("rediss://cache:6379/0")));
        let socket = server(ResourceKind::Postgres, &plain("postgresql:///shop?host=/run/postgresql&port=5433"));
        assert_eq!(socket.to_string(), "PostgreSQL /run/postgresql:5433");
    }

    #[test]
    fn paths_and_names_are_normalized() {
        assert_eq!(file(Path::new("/var//lib/./x")), file(Path::new("/var/lib/x")));
        assert_eq!(record("route53", "Z1", "API.example."), record("route53", "z1", "api.example"));
        let hook = |query: &str| url(&plain(&format!("https://u:p@x.example/a?{query}")));
        assert!(!hook("of=one").overlaps(&hook("of=other")));
        assert_eq!(hook("token=abc").to_string(), "https://x.example/a");
    }
}
