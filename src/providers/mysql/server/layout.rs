//! Checks that a server is part of a layout whose roles failoverd can change.

use super::state::MysqlState;
use crate::mysql::client::{Flavor, Session};
use crate::sdk::failure::Failure;

const METADATA_QUERY: &str = "SHOW DATABASES LIKE 'mysql_innodb_cluster_metadata'";

/// Reads the state of a server, and refuses one that a manager controls or that has several sources.
pub(crate) async fn fetch_unmanaged(session: &mut Session) -> Result<MysqlState, Failure> {
    fetch_unmanaged_with(session, &[]).await
}

/// Like [`fetch_unmanaged`], and prefetches the queries that the caller makes `next`.
pub(crate) async fn fetch_unmanaged_with(session: &mut Session, next: &[&str]) -> Result<MysqlState, Failure> {
    session.prefetch(&[&[MysqlState::query(session.flavor).as_str(), METADATA_QUERY], next].concat()).await?;
    let state = MysqlState::fetch(session).await?;
    let mut manager = state.manager();
    if manager.is_none() && state.flavor == Flavor::Mysql && !session.query(METADATA_QUERY).await?.is_empty() {
        let remedy =
            "use MySQL Shell (`forcePrimaryInstance`), or `dba.dropMetadataSchema()` if it is no longer in use";
        manager = Some(("InnoDB ReplicaSet", remedy));
    }
    if let Some((name, remedy)) = manager {
        return Err(Failure::refused(format!("{name} manages this server and would undo the change; {remedy}")));
    }
    if state.channels.len() > 1
        || state.channel().is_some_and(|channel| !channel.status.text("connection_name").is_empty())
    {
        return Err(Failure::refused(
            "it has several replication sources or a named connection, which is not supported",
        ));
    }
    Ok(state)
}

/// Fails unless the server's transactions have GTIDs.
pub(crate) fn require_gtids(state: &MysqlState) -> Result<(), Failure> {
    let remedy = match state.flavor {
        _ if state.has_gtids() => return Ok(()),
        Flavor::Mysql => "set gtid_mode = ON and enforce_gtid_consistency = ON",
        Flavor::Mariadb => "set log_bin, and on a replica MASTER_USE_GTID = slave_pos",
    };
    Err(Failure::refused(format!("it does not use GTIDs, so the data loss cannot be measured; {remedy}")))
}

/// Returns the first reason that a replica would make a bad primary.
pub(crate) fn replica_problem(state: &MysqlState) -> Option<String> {
    let Some(channel) = state.channel() else {
        return Some("it is not a replica: it was promoted already, or never was one".to_owned());
    };
    if let Err(failure) = require_gtids(state) {
        Some(failure.reason)
    } else if !state.variables.is_on("log_bin") || !state.variables.is_on("log_replica_updates") {
        Some("other servers could not replicate from it; set log_bin and log_replica_updates (MariaDB: log_slave_updates)".to_owned())
    } else if state.is_writable() {
        Some(
            "it accepts writes, which would be errant transactions; set super_read_only (MariaDB: read_only)"
                .to_owned(),
        )
    } else {
        let delay = channel.status.number("sql_delay");
        (delay > 0).then(|| format!("it applies transactions {delay} s late, and a promotion would wait that long"))
    }
}
