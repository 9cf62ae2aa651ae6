//! Checks what a server needs beside its settings: a certificate that its clients trust, and the hosts that it calls.

use std::collections::BTreeSet;
use std::time::Instant;

use x509_parser::pem::parse_x509_pem;

use crate::postgres::client::Session;
use crate::sdk::clients::Failure;
use crate::sdk::failure::one_line;
use crate::sdk::readiness::logins::Client;
use crate::sdk::readiness::server_certificate::{Certificates, ServerCertificate};
use crate::sdk::readiness::{COMPARED, NEEDS_HOST};
use model::{Aspect, Finding};

/// The file may hold the key too, so only its first certificate leaves the server.
const CERTIFICATE: &str = "SELECT concat(substring(pg_read_file(current_setting('ssl_cert_file')) \
    FROM '-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----'))";
const HAS_TLS: &str = "SELECT current_setting('ssl')";
/// A connection string may hold a password, so only its host leaves the server.
const SUBSCRIPTIONS: &str = "SELECT concat(coalesce(substring(subconninfo FROM '^postgres(?:ql)?://(?:[^/]*@)?([^:/?,]+)'), \
    substring(subconninfo FROM '(?:^|\\s)host(?:addr)?\\s*=\\s*''?([^\\s'',]+)'))) FROM pg_subscription WHERE subenabled";
const FOREIGN_SERVERS: &str = "SELECT option_value FROM pg_foreign_server, pg_options_to_table(srvoptions) \
    WHERE option_name IN ('host', 'hostaddr')";
/// Each database takes a connection of its own.
const MAX_DATABASES: usize = 4;

async fn fetch_certificate(session: &Session, deadline: Instant) -> Result<Option<ServerCertificate>, Failure> {
    if session.query_value(HAS_TLS, deadline).await? != "on" {
        return Ok(None);
    }
    let text = session.query_value(CERTIFICATE, deadline).await?;
    let (_, pem) = parse_x509_pem(text.as_bytes()).map_err(|_| Failure::refused("it holds no certificate"))?;
    ServerCertificate::parse(&pem.contents, session.host()).map(Some)
}

pub(super) async fn fetch_certificates(
    primary: &Session,
    standby: &Session,
    deadline: Instant,
) -> Result<Certificates, Failure> {
    let (own, other) = tokio::try_join!(fetch_certificate(primary, deadline), fetch_certificate(standby, deadline))?;
    // The comparison of the settings names a standby with `ssl = off`.
    Ok(Certificates { primary: own.filter(|_| other.is_some()), standby: other })
}

/// Returns a finding for each host of a subscription, or of a foreign server in a database that has clients. The
/// standby has the same ones, and the daemon knows in which region a host lies.
pub(super) async fn named_hosts(subject: &str, primary: &Session, seen: &[Client], deadline: Instant) -> Vec<Finding> {
    let mut hosts = BTreeSet::new();
    for sql in [SUBSCRIPTIONS, FOREIGN_SERVERS] {
        hosts.extend(primary.query_column(sql, deadline).await.unwrap_or_default());
    }
    let own = primary.query_value("SELECT current_database()::text", deadline).await.unwrap_or_default();
    let others: BTreeSet<&str> =
        seen.iter().map(|client| client.database.as_str()).filter(|name| *name != own).collect();
    let mut searches = Vec::new();
    for name in others.into_iter().take(MAX_DATABASES) {
        searches.push(async move {
            primary.open_database(name, deadline).await?.query_column(FOREIGN_SERVERS, deadline).await
        });
    }
    hosts.extend(futures::future::join_all(searches).await.into_iter().flatten().flatten());
    let finding = |host: &String| {
        Finding::ready(format!("{subject} (host {})", one_line(host)), Aspect::Permitted)
            .with_measurement(NEEDS_HOST, one_line(host))
            .with_measurement(COMPARED, "1 value")
    };
    hosts.iter().filter(|host| !host.is_empty() && !host.starts_with('/')).map(finding).collect()
}
