//! Recognises a traffic part that is really the name by which the application finds a database.

use serde_json::Value;

use super::parts::DeclaredPart;
use super::service::Service;
use crate::config::raw::declaration::RECORD_KINDS;
use providers::sdk::config::SecretText;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::net::database_url;
use providers::sdk::part::Tier;

/// Words in the first label of a name that people give to databases.
const DATABASE_WORDS: [&str; 14] = [
    "database",
    "db",
    "mariadb",
    "master",
    "mysql",
    "pg",
    "pgsql",
    "postgres",
    "postgresql",
    "primary",
    "redis",
    "rw",
    "valkey",
    "writer",
];

/// True if clients are known or likely to find a database by a name that moves.
pub(super) fn is_found_by_name(service: &Service<'_>, database: &DeclaredPart) -> bool {
    database.record.is_some() || records(service).any(|record| names_database(record, database, Secrets::Unread))
}

/// Warns of such a traffic part if `health` may need it. It moves only after that check has passed.
pub(super) fn warn_of_database_names(service: &Service<'_>, report: &mut Report<'_>) {
    if service.declaration.health.is_none() || service.parts_of(Tier::Traffic).count() < 2 {
        return;
    }
    let secrets = if report.inspects() { Secrets::Read } else { Secrets::Unread };
    for record in records(service) {
        let mut databases = service.parts_of(Tier::Database).filter(|database| database.record.is_none());
        if let Some(database) = databases.find(|database| names_database(record, database, secrets)) {
            let message = format!(
                "{} looks like the name of a database. As traffic it moves only after `health` has passed, so a \
                 failover never finishes if the application needs it",
                record_name(record)
            );
            let fix = format!("move this part to `database.{}.record.{}`", database.kind.name, record.kind.name);
            report.warn("database_name", &record.at, message, fix);
        }
    }
}

/// Whether a URL may be read from its secret. What is generated must depend on the configuration alone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Secrets {
    Read,
    Unread,
}

fn records<'a>(service: &'a Service<'_>) -> impl Iterator<Item = &'a DeclaredPart> {
    service.parts_of(Tier::Traffic).filter(|part| RECORD_KINDS.contains(&part.kind.name))
}

fn record_name(record: &DeclaredPart) -> String {
    record.regions[0].table["name"].as_str().unwrap_or_default().trim_end_matches('.').to_lowercase()
}

fn names_database(record: &DeclaredPart, database: &DeclaredPart, secrets: Secrets) -> bool {
    let name = record_name(record);
    let mut words = name.split('.').next().unwrap_or_default().split(['-', '_']);
    let leads_to_server = record.regions.iter().zip(&database.regions).all(|(record, server)| {
        let Some(host) = host(&server.table["url"], secrets) else { return false };
        let targets = ["values", "target", "content"].iter().flat_map(|key| match &record.table[key] {
            Value::Array(values) => values.as_slice(),
            value => std::slice::from_ref(value),
        });
        // One machine may run both the application and its database, so an address shows nothing.
        let is_target = host.parse::<std::net::IpAddr>().is_err()
            && targets.filter_map(Value::as_str).any(|target| target.trim_end_matches('.') == host);
        is_target
            || ['.', '-'].iter().any(|separator| host.replace(&format!("{separator}{}", server.region), "") == name)
    });
    leads_to_server || words.any(|word| DATABASE_WORDS.contains(&word.trim_end_matches(|c: char| c.is_ascii_digit())))
}

fn host(url: &Value, secrets: Secrets) -> Option<String> {
    let url = match serde_json::from_value(url.clone()).ok()? {
        SecretText::Plain(url) => url,
        reference if secrets == Secrets::Read => reference.read().ok()?,
        SecretText::Reference(_) => return None,
    };
    Some(url::Url::parse(&database_url::normalize(&url).ok()?).ok()?.host_str()?.to_lowercase())
}
