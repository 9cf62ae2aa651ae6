//! Starts and stops the server through systemd, where systemd runs it.
//!
//! The agent has no right to do that itself. It asks `failoverd-agent-unit.socket`, whose service runs as root and accepts
//! only units whose names begin with `postgresql`.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::sdk::clients::Failure;
use crate::sdk::failure::one_line;
use crate::sdk::sync::lock;

const SOCKET: &str = "/run/failoverd-agent.sock";
const MAX_REPLY_BYTES: u64 = 2_000;
/// Time allowed for a request. A start lasts until the server accepts connections.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(240);

/// The systemd unit of the server.
pub(super) struct Supervisor {
    unit: Mutex<Option<String>>,
    /// Keeps the requests in order, also if their callers have stopped waiting.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Supervisor {
    pub(super) fn new(config_directory: Option<&Path>) -> Self {
        Self { unit: Mutex::new(config_directory.and_then(debian_unit)), turn: Arc::default() }
    }

    /// Remembers the unit in which the server runs, if it runs in one.
    pub(super) fn learn(&self, postmaster: i32) {
        if let Some(unit) = unit_of_process(postmaster) {
            *lock(&self.unit) = Some(unit);
        }
    }

    /// Returns the unit, if one is known and can be controlled.
    pub(super) fn unit(&self) -> Option<String> {
        lock(&self.unit).clone().filter(|_| Path::new(SOCKET).exists())
    }

    /// Returns the unit if the server runs outside of it, as after a start by `pg_ctl`.
    pub(super) fn bypassed_unit(&self, postmaster: i32) -> Option<String> {
        self.unit().filter(|_| unit_of_process(postmaster).is_none())
    }

    /// Sends `start` or `stop`. The request is completed even if the future is dropped.
    pub(super) async fn request(&self, verb: &str, unit: &str) -> Result<(), Failure> {
        let (line, turn) = (format!("{verb} {unit}\n"), Arc::clone(&self.turn));
        let task = tokio::spawn(async move {
            let _turn = turn.lock().await;
            tokio::time::timeout(REQUEST_TIMEOUT, exchange(&line)).await?
        });
        let problem = match task.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(reply) if reply.lines().last() == Some("done") => return Ok(()),
            Ok(reply) => one_line(&reply),
            Err(error) => error.to_string(),
        };
        Err(Failure::unknown(format!("systemd did not {verb} {unit}: {problem}")))
    }
}

async fn exchange(line: &str) -> std::io::Result<String> {
    let (mut stream, mut reply) = (UnixStream::connect(SOCKET).await?, String::new());
    stream.write_all(line.as_bytes()).await?;
    stream.take(MAX_REPLY_BYTES).read_to_string(&mut reply).await?;
    Ok(reply)
}

/// Returns the unit of a cluster of Debian's `postgresql-common`.
fn debian_unit(config_directory: &Path) -> Option<String> {
    let (version, name) = config_directory.strip_prefix("/etc/postgresql").ok()?.to_str()?.split_once('/')?;
    Some(format!("postgresql@{version}-{name}.service"))
}

fn unit_of_process(pid: i32) -> Option<String> {
    unit_in(&std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?)
}

fn unit_in(control_groups: &str) -> Option<String> {
    let mut names =
        control_groups.lines().filter(|line| line.contains("/system.slice/")).flat_map(|line| line.split('/'));
    names.find(|name| name.starts_with("postgresql") && name.ends_with(".service")).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_system_unit_of_postgresql_is_taken_for_the_servers() {
        let debian = "postgresql@15-main.service";
        assert_eq!(unit_in(&format!("0::/system.slice/system-postgresql.slice/{debian}\n")).as_deref(), Some(debian));
        assert_eq!(unit_in("0::/system.slice/failoverd-agent.service\n"), None);
        assert_eq!(unit_in("0::/user.slice/user@1.service/app.slice/postgresql.service\n"), None);
        assert_eq!(debian_unit(Path::new("/etc/postgresql/15/main/")).as_deref(), Some(debian));
        assert_eq!(debian_unit(Path::new("/srv/postgresql/15/main")), None);
    }
}
