//! Answers the questions about a failover from the settings and the state of the servers.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, cmd};

use super::client::{connect, query};
use super::replication::info_field;
use super::reprotect::min_replicas;
use super::{permissions, write_block};
use crate::sdk::action::parameters::display_url;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::failure::one_line;
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question};

/// The questions about a replica that a step promotes.
pub(super) const OF_PROMOTION: [Question; 3] = [Question::Promotable, Question::CommitsAlone, Question::Complete];

/// A server, with what the step would do to it.
pub(super) struct Check<'a> {
    url: &'a SecretText,
    deadline: Instant,
    /// The commands with which the step promotes it.
    pub(super) commands: Vec<Cmd>,
    /// True if the step suspends `min-replicas-to-write`.
    pub(super) suspends_min_replicas: bool,
    /// The server from which it would replicate after a failover.
    pub(super) successor: Option<&'a SecretText>,
}

/// Returns a setting, or `None` if the server does not show it to this user.
async fn setting(server: &mut MultiplexedConnection, name: &str, deadline: Instant) -> Result<Option<String>, Failure> {
    match query::<Vec<String>>(server, cmd("CONFIG").arg("GET").arg(name), deadline).await {
        Ok(reply) => Ok(reply.into_iter().nth(1)),
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// True if the data is larger than `maxmemory`, which a server ignores for as long as it is a replica.
fn exceeds_memory(info: &str) -> bool {
    let bytes = |field| info_field(info, field).and_then(|text| text.parse::<u64>().ok()).unwrap_or_default();
    (1..bytes("used_memory_dataset")).contains(&bytes("maxmemory"))
}

impl<'a> Check<'a> {
    pub(super) fn new(url: &'a SecretText, deadline: Instant) -> Self {
        Self { url, deadline, commands: Vec::new(), suspends_min_replicas: false, successor: None }
    }

    async fn commit_problem(&self, server: &mut MultiplexedConnection) -> Result<Option<String>, Failure> {
        let info: String = query(server, &cmd("INFO"), self.deadline).await?;
        if info_field(&info, "min_slaves_good_slaves") == Some("0")
            && setting(server, write_block::MIN_REPLICAS, self.deadline).await?.is_none()
        {
            return Ok(Some("it has `min-replicas-to-write`, which the user may not suspend; grant `+config`".into()));
        }
        let Some(required) = min_replicas::unmet(server, 0, self.deadline).await? else { return Ok(None) };
        if !self.suspends_min_replicas {
            return Ok(Some(format!(
                "with `min-replicas-to-write {required}` it would refuse writes until it has replicas; set that to 0, \
                 or `rewrite_config = true`"
            )));
        }
        let suspend = cmd("CONFIG").arg("SET").arg(write_block::MIN_REPLICAS).arg(0).to_owned();
        permissions::check_by_queueing(server, &[suspend], self.deadline).await
    }

    /// Logs in to the successor as the server would.
    async fn can_follow(&self, server: &mut MultiplexedConnection) -> Result<Answer, Failure> {
        let (Some(url), Some(password)) = (self.successor, setting(server, "masterauth", self.deadline).await?) else {
            return Ok(Answer::NotApplicable);
        };
        // Redis 5 has no users.
        let Some(user) = setting(server, "masteruser", self.deadline).await? else { return Ok(Answer::NotApplicable) };
        let user = if user.is_empty() || password.is_empty() { "default" } else { user.as_str() };
        let mut successor = connect(url, self.deadline).await?;
        let dry_run = cmd("ACL").arg("DRYRUN").arg(user).arg("PSYNC").arg("?").arg(-1).to_owned();
        let permitted = query::<String>(&mut successor, &dry_run, self.deadline).await;
        // A user without a password accepts any.
        let login = query::<()>(&mut successor, cmd("AUTH").arg(user).arg(&password), self.deadline).await;
        let remedy = match login {
            Err(failure) if failure.kind == FailureKind::Denied => "set its `masterauth` and `masteruser`".to_owned(),
            // The server's text may quote the password.
            Err(failure) => return Err(Failure::new(failure.kind, "redis: the replication login cannot be tested")),
            Ok(()) if permitted.is_ok_and(|reply| reply != "OK") => {
                format!("grant the user {} `+psync +replconf +ping` there", one_line(user))
            }
            Ok(()) => return Ok(Answer::Yes),
        };
        Ok(Answer::No(format!("{} could not replicate from {}; {remedy}", display_url(self.url), display_url(url))))
    }

    /// Checks that a server keeps its data in a restart, which can be over before anybody notices it.
    async fn keeps_data(&self, server: &mut MultiplexedConnection) -> Result<Answer, Failure> {
        for (name, off) in [("appendonly", "no"), ("save", "")] {
            match setting(server, name, self.deadline).await? {
                None => return Ok(Answer::NotApplicable),
                Some(value) if value != off => return Ok(Answer::Yes),
                Some(_) => {}
            }
        }
        Ok(Answer::No("as the master, it would restart empty and erase its replicas; set `appendonly yes`".into()))
    }
}

impl DatabaseCheck for Check<'_> {
    async fn answer(&mut self, question: Question) -> Result<Answer, Failure> {
        // A check of permissions can leave its connection in a transaction.
        let mut server = connect(self.url, self.deadline).await?;
        match question {
            // No client is exempt from `min-replicas-to-write`. The fence checks its own permission.
            Question::FenceHolds => Ok(Answer::Yes),
            Question::Promotable => {
                permissions::check_by_queueing(&mut server, &self.commands, self.deadline).await.map(Answer::unless)
            }
            Question::CommitsAlone => self.commit_problem(&mut server).await.map(Answer::unless),
            Question::ServesOldPrimary => self.can_follow(&mut server).await,
            Question::Complete => {
                let info: String = query(&mut server, cmd("INFO").arg("memory"), self.deadline).await?;
                if !exceeds_memory(&info) {
                    return Ok(Answer::Yes);
                }
                let problem = "its data exceeds its `maxmemory`, so as the master it would evict keys or refuse writes";
                Ok(Answer::NoUnlessAccepted { name: "maxmemory", problem: problem.into() })
            }
            Question::RestartKeepsRole => self.keeps_data(&mut server).await,
        }
    }
}
