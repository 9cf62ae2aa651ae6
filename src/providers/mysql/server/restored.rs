//! Recognizes a MariaDB server that was restored from `mariadb-backup`, so that it can replicate without another copy.
//!
//! Such a server has no binary log, and so knows none of its GTIDs. The backup has left them in a file.
//! <https://mariadb.com/kb/en/setting-up-a-replica-with-mariabackup/>

use super::gtid::Gtids;
use super::state::MysqlState;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session, quote};

/// The name of that file from MariaDB 11.1 on, and before.
const FILES: [&str; 2] = ["mariadb_backup_binlog_info", "xtrabackup_binlog_info"];

/// Returns the position of the backup, if the server has logged nothing since and does not replicate.
///
/// The file stays for good. It is outdated once the server has a log of its own, or has replicated beyond it.
pub(crate) async fn backup_position(server: &mut Session, state: &MysqlState) -> Result<Option<Gtids>, ClientError> {
    if state.flavor != Flavor::Mariadb || state.channel().is_some() || !state.variables.is_on("log_bin") {
        return Ok(None);
    }
    let query = "SELECT @@global.gtid_binlog_state AS logged, @@global.datadir AS directory";
    let row = server.query(query).await?.pop().unwrap_or_default();
    if !row.text("logged").is_empty() {
        return Ok(None);
    }
    // `LOAD_FILE` reads only what every user of the machine may read. This session's table is logged nowhere.
    let mut reader = Session::open(&server.address, &[server.ip], server.deadline).await?;
    let create = "SET SESSION sql_log_bin = 0; \
                  CREATE TEMPORARY TABLE mysql.failoverd_backup (file TEXT, position TEXT, gtids TEXT)";
    for (attempt, name) in FILES.into_iter().enumerate() {
        let path = quote(&format!("{}{name}", row.text("directory")));
        let load = format!("LOAD DATA INFILE {path} INTO TABLE mysql.failoverd_backup");
        let load = if attempt == 0 { format!("{create}; {load}") } else { load };
        match reader.query(&load).await {
            // The file is missing, or the user may not read files.
            Err(ClientError::Server { .. }) => continue,
            result => result?,
        };
        let row = reader.query("SELECT gtids FROM mysql.failoverd_backup").await?.pop().unwrap_or_default();
        let position = Gtids::parse(Flavor::Mariadb, row.text("gtids"));
        return Ok(position.filter(|position| position.count() > state.replicated.count()));
    }
    Ok(None)
}
