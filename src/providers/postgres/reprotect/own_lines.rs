//! The findings about lines in a server's configuration that only its owner can set right.

use std::time::Instant;

use crate::postgres::client::Session;
use crate::postgres::client::conninfo::stored_login;
use crate::postgres::configuration::{alter_system, upkeep};
use crate::postgres::replication::comparison::warning;
use crate::sdk::readiness::HIDDEN_SETTINGS;
use model::Finding;

/// The SQLSTATE of a wrong password.
const INVALID_PASSWORD: &str = "28P01";

/// Returns one finding for each of these problems.
pub(super) fn hidden_settings(subject: &str, problems: &[String]) -> Vec<Finding> {
    problems.iter().map(|problem| warning(subject, HIDDEN_SETTINGS, problem)).collect()
}

/// Returns the findings about `server`, which is `subject`, whatever its role is. The probes report a server that does
/// not answer.
pub(super) async fn check_own_lines(
    subject: &str,
    server: &Session,
    peer: &Session,
    deadline: Instant,
) -> Vec<Finding> {
    let (configuration, password) =
        tokio::join!(alter_system::read(server, deadline), check_stored_password(server, peer, deadline));
    let problems = configuration.as_ref().map(upkeep::hidden_settings).unwrap_or_default();
    let password = password.map(|problem| warning(subject, "primary_conninfo", &problem));
    hidden_settings(subject, &problems).into_iter().chain(password).collect()
}

/// Returns a problem if a standby would be refused at its next connection. An agent renews only the address that it has
/// written. Only the password of our own user is tried, and only if it is not ours: a refused login may raise an alarm.
async fn check_stored_password(standby: &Session, primary: &Session, deadline: Instant) -> Option<String> {
    let sql = "SELECT setting FROM pg_settings WHERE name = 'primary_conninfo' AND pg_is_in_recovery()";
    let (user, password) = stored_login(&standby.query_value(sql, deadline).await.ok()?)?;
    let (own_user, own_password) = primary.login();
    if own_user != Some(&user) || own_password == Some(password.as_bytes()) {
        return None;
    }
    let refusal = primary.open_with_password(password.as_bytes(), deadline).await.err()?;
    (refusal.code.as_deref() == Some(INVALID_PASSWORD)).then(|| {
        "its primary_conninfo has a password that the primary no longer accepts, so replication ends at its next \
         connection: set the new one there"
            .to_owned()
    })
}
