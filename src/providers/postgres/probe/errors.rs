//! Classifies errors from a PostgreSQL server or a connection pooler in front of it.
//!
//! A server is Down only if no client could use it. One that rejects the probe's role, address, database or settings is
//! alive and serves other clients, so the result is Unknown, with a remedy. The codes are listed at
//! <https://www.postgresql.org/docs/current/errcodes-appendix.html>.

use tokio_postgres::error::DbError;

use crate::postgres::client::is_credentials_error;
use crate::sdk::prober::classify::{ProbeError, classify_chain};
use model::CauseKind;

/// The phase in which the error occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// During login.
    Login,
    /// During a query.
    Query,
}

/// Classifies a client error.
pub(crate) fn classify_error(error: &tokio_postgres::Error, phase: Phase) -> ProbeError {
    if let Some(db) = error.as_db_error() {
        return classify_server_error(phase, &ServerError::from_db_error(db));
    }
    if error.is_closed() {
        return ProbeError::target(CauseKind::ConnectionReset, "the server closed the connection");
    }
    if is_credentials_error(error) {
        return ProbeError::local(
            CauseKind::AuthenticationFailed,
            "the login could not be completed with failoverd's credentials",
        );
    }
    if let Some(fault) = classify_chain(error) {
        return fault;
    }
    // The error kinds are private, so only their messages distinguish them.
    let text = error.to_string();
    if text.starts_with("error performing TLS") {
        return ProbeError::local(
            CauseKind::LocalSettings,
            "the server offers no TLS, which the URL requires (sslmode); turn it on there, or write sslmode=disable",
        );
    }
    ProbeError::target(CauseKind::Protocol, text)
}

/// An error reported by the server.
struct ServerError<'a> {
    code: &'a str,
    message: &'a str,
    /// The source routine that raised the error. Messages are translated, but routine names are not.
    routine: &'a str,
}

impl<'a> ServerError<'a> {
    fn from_db_error(error: &'a DbError) -> Self {
        Self { code: error.code().code(), message: error.message(), routine: error.routine().unwrap_or_default() }
    }

    /// True if the message contains one of the patterns. A pooler uses one code for all of its own errors, and does not
    /// translate them.
    fn mentions(&self, patterns: &[&str]) -> bool {
        patterns.iter().any(|text| self.message.contains(text))
    }
}

fn classify_server_error(phase: Phase, error: &ServerError<'_>) -> ProbeError {
    use CauseKind::{AuthenticationFailed, ConnectionRefused, ConnectionReset, Full, LocalPermission, LocalSettings};
    let text = |remedy: &str| {
        let (message, code) = (error.message, error.code);
        if remedy.is_empty() { format!("{message} ({code})") } else { format!("{message} ({code}): {remedy}") }
    };
    let local_fault = |kind, remedy: &str| ProbeError::local(kind, text(remedy));
    let target_fault = |kind| ProbeError::target(kind, text(""));
    match (error.code, phase) {
        ("28000" | "28P01" | "3D000", _) => local_fault(AuthenticationFailed, ""),
        // An established session was terminated: shutdown, crash, dropped database or idle timeout.
        ("57P01" | "57P02" | "57P04" | "57P05" | "25P03", _) => target_fault(ConnectionReset),
        // A full disk, an I/O error, or damaged data.
        ("53100" | "58030" | "XX001" | "XX002", Phase::Login) => target_fault(CauseKind::NotServing),
        // Older releases give a failed write of the catalog cache no code of its own.
        ("XX000", Phase::Login) if ["write_item", "write_relcache_init_file"].contains(&error.routine) => {
            target_fault(CauseKind::NotServing)
        }
        ("57P03", _) if error.mentions(&["in recovery mode"]) => target_fault(CauseKind::NotServing),
        // Starting up, shutting down.
        ("57P03", _) => target_fault(ConnectionRefused),
        ("57014", _) => target_fault(CauseKind::Timeout),
        ("53300", _) if error.routine == "InitializeSessionUserId" || error.mentions(&["for role", "for user"]) => {
            local_fault(LocalPermission, "raise the role's CONNECTION LIMIT")
        }
        // Clients that are already connected keep working.
        ("53300", _) => {
            local_fault(Full, "it has no free connection; a role with pg_use_reserved_connections gets one")
        }
        ("42501", Phase::Login) => local_fault(LocalPermission, "grant CONNECT on the database to failoverd's role"),
        ("42501", Phase::Query) => local_fault(LocalPermission, "grant failoverd's role what the query needs"),
        // ALLOW_CONNECTIONS is false: one database is closed, not the server.
        ("55000", Phase::Login) => local_fault(LocalSettings, "name a database that accepts connections"),
        // An unknown or forbidden setting in `options`, or an invalid value.
        ("42704" | "22023" | "55P02" | "0A000" | "42602" | "22P02", Phase::Login) => {
            local_fault(LocalSettings, "correct the options of the URL")
        }
        // PgBouncer and other poolers use 08P01 for all of their own errors.
        ("08P01", Phase::Login) if error.mentions(&["startup parameter", "startup packet"]) => {
            local_fault(LocalSettings, "the pooler does not accept the options of the URL")
        }
        ("08P01", Phase::Login) if error.mentions(&["no such user", "auth", "not allowed", "no such database"]) => {
            local_fault(AuthenticationFailed, "")
        }
        ("08P01", Phase::Login) if error.mentions(&["no more connections", "too many"]) => local_fault(Full, ""),
        // A syntax error in the configured query would fail on any server.
        ("42601", Phase::Query) => local_fault(LocalSettings, "correct the query"),
        _ => target_fault(CauseKind::QueryFailed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_specific_rejection_is_not_down() {
        let classify = |phase, code, message, routine| {
            let fault = classify_server_error(phase, &ServerError { code, message, routine });
            (fault.ours, fault.kind)
        };
        for (phase, code, message, routine, expected) in [
            (Phase::Login, "53300", "zu viele Verbindungen", "InitializeSessionUserId", CauseKind::LocalPermission),
            (Phase::Login, "53300", "zu viele Verbindungen", "CheckMyDatabase", CauseKind::Full),
            (Phase::Login, "42501", "permission denied for database", "", CauseKind::LocalPermission),
            (Phase::Login, "55000", "not currently accepting connections", "", CauseKind::LocalSettings),
            (Phase::Login, "42704", "unrecognized configuration parameter", "", CauseKind::LocalSettings),
            (Phase::Login, "08P01", "unsupported startup parameter: options", "", CauseKind::LocalSettings),
            (Phase::Login, "08P01", "no such user", "", CauseKind::AuthenticationFailed),
            (Phase::Login, "08P01", "no more connections allowed (max_client_conn)", "", CauseKind::Full),
            (Phase::Query, "42501", "permission denied for table orders", "", CauseKind::LocalPermission),
            (Phase::Query, "42601", "syntax error", "", CauseKind::LocalSettings),
        ] {
            assert_eq!(classify(phase, code, message, routine), (true, expected), "{code} {message}");
        }
        for (phase, code, message, routine, expected) in [
            (Phase::Login, "08P01", "pgbouncer cannot connect to server", "", CauseKind::QueryFailed),
            (Phase::Login, "XX000", "could not open file", "", CauseKind::QueryFailed),
            (Phase::Query, "53100", "No space left on device", "", CauseKind::QueryFailed),
            (Phase::Login, "57P03", "the database system is shutting down", "", CauseKind::ConnectionRefused),
            (Phase::Login, "57P03", "the database system is in recovery mode", "", CauseKind::NotServing),
            (Phase::Login, "XX000", "could not write init file", "write_item", CauseKind::NotServing),
            (Phase::Login, "58030", "could not fsync file", "", CauseKind::NotServing),
            (Phase::Login, "53100", "No space left on device", "", CauseKind::NotServing),
        ] {
            assert_eq!(classify(phase, code, message, routine), (false, expected), "{message}");
        }
    }
}
