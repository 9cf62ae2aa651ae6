//! Checks that the server knows a set of commands and that the user may run them, without running any. Inside a
//! transaction, Redis rejects such commands when they are queued, and DISCARD drops the rest.
//! <https://redis.io/docs/latest/develop/using-commands/transactions/#errors-inside-a-transaction>

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value as Reply, cmd};

use crate::redis::client::{connect, query};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use model::{Aspect, Finding};

/// Checks the commands on a dedicated connection, so that no other command ends up between MULTI and DISCARD.
pub(crate) async fn check(name: &str, url: &SecretText, commands: &[Cmd], deadline: Instant) -> Finding {
    let attempt = async {
        let mut connection = connect(url, deadline).await?;
        check_by_queueing(&mut connection, commands, deadline).await
    };
    match attempt.await {
        Ok(refused) => Finding::from_problem(name, Aspect::Permitted, refused),
        Err(failure) => Finding::unknown(name, Aspect::Permitted, failure.reason),
    }
}

/// Returns the reason why the first rejected command would be rejected, if any.
pub(super) async fn check_by_queueing(
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    if let Err(failure) = query::<Reply>(connection, &cmd("MULTI"), deadline).await {
        if failure.kind != FailureKind::Denied {
            return Err(failure);
        }
        return check_by_acl(connection, commands, deadline).await;
    }
    // A proxy without transaction support would execute the commands that follow.
    let queued: String = query(connection, &cmd("PING"), deadline).await?;
    if queued != "QUEUED" {
        return Err(Failure::unknown(
            "redis: cannot check the permissions: the server does not queue commands after MULTI",
        ));
    }
    for command in commands {
        match query::<Reply>(connection, command, deadline).await {
            Ok(_) => {}
            Err(failure) if failure.kind == FailureKind::Unknown => return Err(failure),
            // The command is unknown or forbidden. Other rejections of a write (a replica, a full disk) may no longer
            // apply when the step runs.
            Err(failure) if failure.kind == FailureKind::Denied || failure.code.as_deref() == Some("ERR") => {
                return Ok(Some(format!("{} would be refused: {}", command_name(command), failure.reason)));
            }
            Err(_) => {}
        }
    }
    query::<Reply>(connection, &cmd("DISCARD"), deadline).await.map(|_| None)
}

/// Checks the commands with `ACL DRYRUN` (Redis 7 or later), for a user who may not use transactions.
pub(super) async fn check_by_acl(
    connection: &mut MultiplexedConnection,
    commands: &[Cmd],
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    for command in commands {
        let inconclusive = |failure: Failure| {
            let name = command_name(command);
            Failure {
                reason: format!(
                    "cannot check whether {name} is permitted: grant failoverd's user +multi and +discard: {}",
                    failure.reason
                ),
                ..failure
            }
        };
        let user: String = query(connection, cmd("ACL").arg("WHOAMI"), deadline).await.map_err(inconclusive)?;
        if let Some(refusal) = dry_run(connection, &user, command, deadline).await.map_err(inconclusive)? {
            return Ok(Some(refusal));
        }
    }
    Ok(None)
}

/// Returns the reason why the server would refuse this user the command, if any (Redis 7 or later).
pub(super) async fn dry_run(
    connection: &mut MultiplexedConnection,
    user: &str,
    command: &Cmd,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let mut dry_run = cmd("ACL");
    dry_run.arg("DRYRUN").arg(user);
    for argument in command.args_iter() {
        if let redis::Arg::Simple(argument) = argument {
            dry_run.arg(argument);
        }
    }
    let reply: String = query(connection, &dry_run, deadline).await?;
    Ok((reply != "OK").then_some(reply))
}

/// Returns only the command's name, because its arguments may be secret.
fn command_name(command: &Cmd) -> String {
    match command.args_iter().next() {
        Some(redis::Arg::Simple(name)) => String::from_utf8_lossy(name).into_owned(),
        _ => String::new(),
    }
}
