//! Redis actions and probe: `redis.promote`, and the helpers that all actions share.

pub mod client;
mod command_settings;
pub(crate) mod probe;
mod probe_settings;
mod settings;

use std::sync::Arc;
use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, Value as Reply, cmd};
use serde_json::Value;

use self::epoch::WriteOrder;
use crate::redis::client::{connect, query};
use crate::sdk::action::family::actions;
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ReadyContext};
use kernel::model::{Applied, Aspect, Finding, Observed, Verified};

pub use command_settings::RedisCommand;
pub use probe_settings::RedisProbe;
pub use settings::{FlushScope, RedisFlush, RedisFollow, RedisPromote};

mod command;
mod epoch;
mod flush;
mod follow;
mod permissions;

actions! {
    /// Actions that connect directly to Redis.
    RedisAction {
        /// Promotes a replica (`REPLICAOF NO ONE`).
        Promote(RedisPromote) = "redis.promote",
        /// Sends a command that is safe to repeat, or waits for an expected reply.
        Command(RedisCommand) = "redis.command",
        /// Makes a server a replica of another one.
        Follow(RedisFollow) = "redis.follow",
        /// Deletes all keys of a database or server.
        Flush(RedisFlush) = "redis.flush",
    }
}

/// Builds a `redis.*` action.
///
/// # Errors
/// Fails if the parameters are invalid.
pub fn build(action: RedisAction, _clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    Ok(match action {
        RedisAction::Promote(params) => Box::new(Promote::new(params)),
        RedisAction::Command(params) => Box::new(command::Command::new(params)?),
        RedisAction::Follow(params) => Box::new(follow::Follow::new(params)),
        RedisAction::Flush(params) => Box::new(flush::Flush::new(params)),
    })
}

/// Makes a replica a master. Do not use it on a server managed by Sentinel or Redis Cluster, which would undo it.
/// <https://redis.io/docs/latest/commands/replicaof/>
pub struct Promote {
    params: RedisPromote,
}

/// The reply to `ROLE`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Role {
    Master { replicas: usize },
    Replica { host: String, port: u16, link: String, offset: i64 },
}

/// The state of a replica's dataset according to `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct DatasetState {
    loading: bool,
    syncing: bool,
    /// The replication offset in bytes; 0 or 1 if it has never replicated.
    offset: i64,
}

impl Promote {
    /// Creates the action.
    pub fn new(params: RedisPromote) -> Self {
        Self { params }
    }

    /// Fails if the replica's dataset is incomplete. After a promotion its clients would see an empty store, and the
    /// old master would be emptied too once it followed.
    async fn check_dataset(
        &self,
        connection: &mut MultiplexedConnection,
        link: &str,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let text: String = query(connection, cmd("INFO").arg("everything"), deadline).await?;
        let data = parse_info(&text);
        if data.loading {
            return Err(Failure::retryable("redis: it is loading its data from disk"));
        }
        if data.syncing || link == "sync" {
            return Err(Failure::retryable("redis: its first copy of the master's data is not complete"));
        }
        if link != "connected" && data.offset <= 1 {
            let keys: u64 = query(connection, &cmd("DBSIZE"), deadline).await?;
            if keys == 0 {
                return Err(Failure::refused("redis: it is empty and has never followed its master"));
            }
        }
        Ok(())
    }
}

fn promote_command() -> Cmd {
    cmd("REPLICAOF").arg("NO").arg("ONE").to_owned()
}

async fn fetch_role(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<Role, Failure> {
    let reply: Reply = query(connection, &cmd("ROLE"), deadline).await?;
    parse_role(reply).ok_or_else(|| Failure::unknown("redis: ROLE answered neither master nor slave"))
}

/// Returns one field of an `INFO` reply.
fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().filter_map(|line| line.trim().split_once(':')).find_map(|(key, value)| (key == name).then_some(value))
}

fn parse_role(reply: Reply) -> Option<Role> {
    let Reply::Array(parts) = reply else { return None };
    let mut parts = parts.into_iter();
    match String::from_redis_value(parts.next()?).ok()?.as_str() {
        "master" => {
            let replicas = match parts.nth(1) {
                Some(Reply::Array(list)) => list.len(),
                _ => 0,
            };
            Some(Role::Master { replicas })
        }
        "slave" => Some(Role::Replica {
            host: String::from_redis_value(parts.next()?).ok()?,
            port: u16::from_redis_value(parts.next()?).ok()?,
            link: String::from_redis_value(parts.next()?).ok()?,
            offset: i64::from_redis_value(parts.next()?).ok()?,
        }),
        _ => None,
    }
}

fn parse_info(text: &str) -> DatasetState {
    let field = |name| info_field(text, name);
    DatasetState {
        loading: field("loading") == Some("1"),
        syncing: field("master_sync_in_progress") == Some("1"),
        offset: field("slave_repl_offset").and_then(|value| value.parse().ok()).unwrap_or_default(),
    }
}

impl Action for Promote {
    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let (name, deadline) = ("Redis replica", call_deadline(&context.context, READ_TIMEOUT));
        let fetch = async {
            let mut connection = connect(&self.params.url, deadline).await?;
            let role = fetch_role(&mut connection, deadline).await?;
            let dataset = match &role {
                Role::Replica { link, .. } => self.check_dataset(&mut connection, link, deadline).await,
                Role::Master { .. } => Ok(()),
            };
            Ok::<_, Failure>((role, dataset))
        };
        let (role, dataset) = match fetch.await {
            Ok(state) => state,
            Err(failure) => return vec![finding_from_failure(name, failure)],
        };
        let Role::Replica { host, port, link, offset } = role else {
            let reason = "it is a master: it was promoted already, or never was a replica";
            return vec![Finding::not_ready(name, Aspect::Matches, reason).with("replica of", "nobody")];
        };
        let stale = match dataset {
            Err(failure) => Some(failure.reason),
            Ok(()) if link != "connected" => Some(format!("its link to {host}:{port} is `{link}`")),
            Ok(()) => None,
        };
        vec![
            Finding::ready(name, Aspect::Matches).with("replica of", format!("{host}:{port}")),
            Finding::from_problem(name, Aspect::Fresh, stale).with_measurement("offset", offset),
            permissions::check(name, &self.params.url, &[promote_command()], deadline).await,
        ]
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetch = async {
            let mut connection = connect(&self.params.url, deadline).await?;
            let role = fetch_role(&mut connection, deadline).await?;
            if let Role::Replica { link, .. } = &role {
                self.check_dataset(&mut connection, link, deadline).await?;
                epoch::check(context, &mut connection, deadline).await?;
            }
            Ok::<_, FencedReadError>(role)
        };
        match fetch.await {
            Ok(Role::Master { replicas }) => {
                Observed::Done { evidence: format!("it is master of {replicas} replicas") }
            }
            Ok(Role::Replica { host, port, link, offset }) => Observed::NotDone {
                evidence: format!("it follows {host}:{port}; link {link}, offset {offset}"),
                before: serde_json::json!({ "host": host, "port": port }),
            },
            Err(halt) => halt.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let mut connection = connect(&self.params.url, deadline).await?;
            match fetch_role(&mut connection, deadline).await? {
                Role::Master { .. } => Err(Failure::retryable("it is master already")),
                Role::Replica { link, .. } => {
                    self.check_dataset(&mut connection, &link, deadline).await?;
                    Ok(connection)
                }
            }
        };
        let mut connection = match prepared.await {
            Ok(connection) => connection,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let result =
            epoch::run_guarded(context, &mut connection, &[promote_command()], WriteOrder::After, deadline).await?;
        Ok(match result {
            Ok(epoch_note) => Applied::Accepted { evidence: format!("REPLICAOF NO ONE was taken{epoch_note}") },
            Err(outcome) => outcome,
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetch = async {
            let mut connection = connect(&self.params.url, deadline).await?;
            let role = fetch_role(&mut connection, deadline).await?;
            if let Role::Replica { host, port, .. } = role {
                return Ok(Verified::NotYet { evidence: format!("it still follows {host}:{port}") });
            }
            // Deleting a missing key changes nothing and is not replicated, but is rejected like any write: READONLY,
            // NOREPLICAS, MISCONF.
            let key = format!("failoverd:{}", context.step);
            match query::<i64>(&mut connection, cmd("DEL").arg(key), deadline).await {
                Ok(_) => Ok(Verified::yes("it is master and takes writes")),
                // Without the permission, writability is unproven and traffic must not move (S6).
                Err(failure) if failure.kind == FailureKind::Denied => Ok(Verified::NotYet {
                    evidence: format!(
                        "it is master, but our user may not try a write; grant it `+del ~failoverd:*`: {}",
                        failure.reason
                    ),
                }),
                Err(failure) => Err(failure),
            }
        };
        match fetch.await {
            Ok(verified) => verified,
            Err(failure) => failure.into_verified(),
        }
    }
}

/// Fuzzing entry point: parses a server reply as the actions do.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_reply(data: &[u8]) {
    if let Ok(reply) = redis::parse_redis_value(data) {
        let _role = parse_role(reply);
    }
    let info = String::from_utf8_lossy(data);
    let (_data, _keys) = (parse_info(&info), crate::redis::client::count_keys(&info));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::BulkString(text.as_bytes().to_vec())
    }

    #[test]
    fn parses_role() {
        let master = Reply::Array(vec![bulk("master"), Reply::Int(10), Reply::Array(vec![Reply::Array(vec![])])]);
        assert_eq!(parse_role(master), Some(Role::Master { replicas: 1 }));
        let replica =
            Reply::Array(vec![bulk("slave"), bulk("10.0.0.1"), Reply::Int(6379), bulk("sync"), Reply::Int(-1)]);
        let expected = Role::Replica { host: "10.0.0.1".into(), port: 6379, link: "sync".into(), offset: -1 };
        assert_eq!(parse_role(replica), Some(expected));
        assert_eq!(parse_role(Reply::Array(vec![bulk("sentinel"), Reply::Array(vec![])])), None);
        assert_eq!(parse_role(Reply::Array(vec![])), None);
        assert_eq!(parse_role(Reply::Nil), None);
    }

    #[test]
    fn parses_info() {
        let data = parse_info(
            "# Persistence\r\nloading:1\r\n# Replication\r\nmaster_sync_in_progress:0\r\nslave_repl_offset:42\r\n",
        );
        assert_eq!(data, DatasetState { loading: true, syncing: false, offset: 42 });
        assert_eq!(parse_info("nonsense"), DatasetState::default());
    }
}
