//! Reads what `failoverd init` needs to know about a server.

use std::time::Instant;

use super::client::{Flavor, connect_by};
use super::server::contents;
use super::server::description::{describe, impact_of};
use super::server::state::MysqlState;
use crate::sdk::config::SecretText;
use crate::sdk::failure::Failure;
use crate::sdk::readiness::description::harms;
use crate::sdk::survey::{Survey, password_from, with_login};

pub(crate) async fn survey(url: &str, deadline: Instant) -> Result<Survey, Failure> {
    let login = password_from(&["MYSQL_PWD"]).and_then(|password| with_login(url, "", &password));
    let mut session = connect_by(deadline, &SecretText::Plain(login.unwrap_or_else(|| url.to_owned())), None).await?;
    let state = MysqlState::fetch(&mut session).await?;
    let (variables, is_mariadb) = (&state.variables, state.flavor == Flavor::Mariadb);
    let mut missing = Vec::new();
    if !variables.is_on("log_bin") {
        missing.extend(["log_bin = binlog", "sync_binlog = 1"]);
    }
    if !variables.is_on("log_replica_updates") {
        missing.push(if is_mariadb { "log_slave_updates" } else { "log_replica_updates" });
    }
    if !is_mariadb && !state.has_gtids() {
        missing.extend(["gtid_mode = ON", "enforce_gtid_consistency = ON"]);
    }
    let address = &session.address;
    Ok(Survey {
        secret_url: address.password.as_ref().and_then(|password| with_login(url, &address.user, password)),
        is_primary: state.channel().is_none(),
        is_empty: contents::is_empty(&mut session).await?,
        missing_settings: missing.into_iter().map(str::to_owned).collect(),
        server_id: Some(variables.number("server_id")),
        forgets_fence: is_mariadb,
        installation: None,
    })
}

/// Returns the differences after which clients would fail on the standby.
pub(crate) async fn compare(logins: &[SecretText; 2], deadline: Instant) -> Result<Vec<String>, Failure> {
    let (mut primary, mut standby) =
        tokio::try_join!(connect_by(deadline, &logins[0], None), connect_by(deadline, &logins[1], None))?;
    Ok(harms(impact_of, tokio::join!(describe(&mut primary), describe(&mut standby))))
}
