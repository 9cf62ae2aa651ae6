//! Keeps the password that a replica has stored the same as that of the configuration.
//!
//! After a rotation, a replica streams on over its old connection. It fails only when it has to log in again.

use std::time::{Duration, Instant};

use super::link::Link;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session, quote, setup};
use crate::mysql::server::state::MysqlState;
use crate::sdk::failure::Failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const LOGIN_PATIENCE: Duration = Duration::from_secs(20);

/// What is known of the password that a replica has stored.
pub(crate) enum Stored {
    /// It is the configured one, or none of ours.
    Current,
    Outdated(String),
    /// The server does not show it, for this reason.
    Unreadable(String),
}

async fn read(replica: &mut Session, state: &MysqlState) -> Result<String, ClientError> {
    let rows = match state.flavor {
        Flavor::Mysql => replica.query("SELECT User_password FROM mysql.slave_master_info").await,
        Flavor::Mariadb => {
            let directory = replica.query("SELECT @@global.datadir").await?.pop().unwrap_or_default();
            let path = quote(&format!("{}master.info", directory.first()));
            // It is the sixth line. The table ends with this session.
            let mut reader = Session::open(&replica.address, &[replica.ip], replica.deadline).await?;
            let load = format!(
                "{}; CREATE TEMPORARY TABLE mysql.failoverd_lines (line VARBINARY(4096)) ENGINE = MEMORY; \
                 LOAD DATA INFILE {path} IGNORE INTO TABLE mysql.failoverd_lines CHARACTER SET binary \
                 FIELDS TERMINATED BY x'00' ESCAPED BY '' LINES TERMINATED BY x'0A' IGNORE 5 LINES; \
                 SELECT line FROM mysql.failoverd_lines LIMIT 1",
                setup::FOR_LOCAL_CHANGES
            );
            reader.query_all(&load).await.map(|mut tables| tables.pop().unwrap_or_default())
        }
    };
    Ok(rows?.first().map(|row| row.first().to_owned()).unwrap_or_default())
}

/// Compares the stored password of a replica that uses the account of `link` with the one that `link` has.
pub(crate) async fn compare(replica: &mut Session, state: &MysqlState, link: &Link) -> Result<Stored, Failure> {
    let is_ours = state.channel().is_some_and(|channel| channel.status.text("source_user") == link.address.user);
    let Some(own) = link.address.password.as_ref().filter(|_| is_ours) else { return Ok(Stored::Current) };
    Ok(match read(replica, state).await {
        Err(error @ ClientError::Server { .. }) => Stored::Unreadable(error.to_string()),
        Err(error) => return Err(error.into()),
        // Without a stored one, the owner passes it to `START REPLICA`, or the account needs none.
        Ok(stored) if stored.is_empty() || stored == *own => Stored::Current,
        Ok(stored) => Stored::Outdated(stored),
    })
}

fn change_statement(flavor: Flavor, password: &str) -> String {
    let change = match flavor {
        Flavor::Mysql => "REPLICATION SOURCE TO SOURCE_PASSWORD",
        Flavor::Mariadb => "MASTER TO MASTER_PASSWORD",
    };
    format!("STOP REPLICA; CHANGE {change} = {}; START REPLICA", quote(password))
}

/// Gives a streaming replica the password of `link`. If the source rejects that, the replica gets its `former` one back.
pub(crate) async fn renew(
    context: &ActionContext,
    replica: &mut Session,
    link: &Link,
    former: &str,
) -> ActionResult<()> {
    let password = link.address.password.as_deref().unwrap_or_default();
    replica.execute(context, &change_statement(replica.flavor, password)).await?;
    let give_up = Instant::now() + LOGIN_PATIENCE;
    while Instant::now() < give_up {
        tokio::time::sleep(POLL_INTERVAL).await;
        let state = MysqlState::fetch(replica).await?;
        let Some(channel) = state.channel().filter(|channel| !channel.is_streaming()) else { break };
        if let Some(problem) = channel.problem().filter(|_| channel.is_login_rejected()) {
            replica.execute(context, &change_statement(replica.flavor, former)).await?;
            return Err(ActionError::refused(format!(
                "it keeps its stored password, since with the configured one {problem}"
            )));
        }
    }
    Ok(())
}
