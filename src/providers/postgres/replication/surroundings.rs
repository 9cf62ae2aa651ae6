//! Checks what a server needs beside its settings: a certificate that its clients trust, and the hosts that it calls.

use std::collections::BTreeSet;
use std::time::Instant;

use x509_parser::pem::parse_x509_pem;

use crate::postgres::client::Session;
use crate::sdk::clients::Failure;
use crate::sdk::failure::one_line;
use crate::sdk::readiness::description::Objection;
use crate::sdk::readiness::logins::Client;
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

struct Certificate {
    issuer: String,
    is_self_signed: bool,
    is_valid: bool,
}

async fn fetch_certificate(session: &Session, deadline: Instant) -> Result<Option<Certificate>, Failure> {
    if session.query_value(HAS_TLS, deadline).await? != "on" {
        return Ok(None);
    }
    let text = session.query_value(CERTIFICATE, deadline).await?;
    let parse = || {
        let (_, pem) = parse_x509_pem(text.as_bytes()).ok()?;
        let own = pem.parse_x509().ok()?;
        let (is_self_signed, is_valid) = (own.issuer() == own.subject(), own.validity().is_valid());
        Some(Certificate { issuer: own.issuer().to_string(), is_self_signed, is_valid })
    };
    parse().map(Some).ok_or_else(|| Failure::refused("it holds no certificate"))
}

/// A server does not learn whether a client verifies its certificate, so a difference is never known to do harm. Nobody
/// is taken to verify one that is self-signed, as those of the packages are.
pub(super) async fn compare_certificates(
    primary: &Session,
    standby: &Session,
    deadline: Instant,
) -> Result<Vec<Objection>, Failure> {
    let (Some(own), Some(other)) =
        tokio::try_join!(fetch_certificate(primary, deadline), fetch_certificate(standby, deadline))?
    else {
        return Ok(Vec::new());
    };
    let text = if own.is_self_signed || !own.is_valid {
        return Ok(Vec::new());
    } else if own.issuer != other.issuer {
        format!(
            "clients may not trust the standby's certificate: the issuer is {}, and {} there",
            own.issuer, other.issuer
        )
    } else if !other.is_valid {
        "the standby's certificate has expired, or is not valid yet: renew it".to_owned()
    } else {
        return Ok(Vec::new());
    };
    Ok(vec![Objection { name: "certificate".into(), harm: None, text }])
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
