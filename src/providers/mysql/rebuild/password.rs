//! Keeps the password that a replica has stored the same as that of the configuration.
//!
//! After a rotation, a replica streams on over its old connection. It fails only when it has to log in again.

use std::time::{Duration, Instant};

use super::link::Link;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session, quote, setup};
use crate::mysql::server::state::State;
use crate::sdk::failure::Failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const LOGIN_PATIENCE: Duration = Duration::from_secs(20);

/// Returns the stored password, or `None` if the server does not show it to this user.
async fn stored(replica: &mut Session, state: &State) -> Result<Option<String>, ClientError> {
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
    match rows {
        Err(error @ ClientError::Server { .. }) => {
            tracing::debug!("the replication password of {} cannot be read: {error}", replica.address.host);
            Ok(None)
        }
        rows => Ok(rows?.first().map(|row| row.first().to_owned())),
    }
}

/// Returns the stored password of a replica that uses the account of `link` with another one than `link` has.
pub(crate) async fn outdated(replica: &mut Session, state: &State, link: &Link) -> Result<Option<String>, Failure> {
    if state.channel().is_none_or(|channel| channel.status.text("source_user") != link.address.user) {
        return Ok(None);
    }
    // Without a stored one, the owner passes it to `START REPLICA`, or the account needs none.
    let is_outdated =
        |stored: &String| !stored.is_empty() && link.address.password.as_ref().is_some_and(|own| own != stored);
    Ok(stored(replica, state).await?.filter(is_outdated))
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
        let state = State::fetch(replica).await?;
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
