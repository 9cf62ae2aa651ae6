//! `redis.promote`.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, cmd};
use serde_json::Value;

use crate::redis::client::{connect, query, resume};
use crate::redis::directives::rewrite_config;
use crate::redis::epoch::{WatchedEpoch, WriteOrder};
use crate::redis::readiness::{Check, OF_PROMOTION};
use crate::redis::replication::{Role, fetch_role, parse_info};
use crate::redis::reprotect::min_replicas;
use crate::redis::{RedisPromote, write_block};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::database::ask;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Makes a replica a master. Do not use it on a server managed by Sentinel or Redis Cluster, which would undo it.
/// <https://redis.io/docs/latest/commands/replicaof/>
pub struct Promote {
    params: RedisPromote,
}

/// What a promotion needs to know of its server.
struct ServerState {
    role: Role,
    is_fenced: bool,
    /// See [`Promote::to_suspend`].
    unmet: Option<u64>,
    /// A server that needs no promotion may have any value in the key.
    epoch: Result<WatchedEpoch, Failure>,
}

impl Promote {
    /// Creates the action.
    pub fn new(params: RedisPromote) -> Self {
        Self { params }
    }

    /// Reads the state, usually in one round trip. Fails for a replica whose dataset is incomplete.
    async fn inspect(&self, server: &mut MultiplexedConnection, deadline: Instant) -> Result<ServerState, Failure> {
        let [mut for_role, mut for_fence, mut for_replicas, mut for_epoch] = std::array::from_fn(|_| server.clone());
        let everything = cmd("INFO").arg("everything").to_owned();
        let (role, is_fenced, unmet, epoch, info) = tokio::join!(
            fetch_role(&mut for_role, deadline),
            write_block::is_set(&mut for_fence, deadline),
            self.to_suspend(&mut for_replicas, deadline),
            WatchedEpoch::read(&mut for_epoch, deadline),
            query::<String>(server, &everything, deadline),
        );
        let role = role?;
        if let Role::Replica { link, .. } = &role {
            check_dataset_by(server, &info?, link, deadline).await?;
        }
        Ok(ServerState { role, is_fenced: is_fenced?, unmet: unmet?, epoch })
    }

    /// Returns the number of `min-replicas-to-write`, if this step has to suspend it.
    async fn to_suspend(&self, server: &mut MultiplexedConnection, deadline: Instant) -> Result<Option<u64>, Failure> {
        if self.params.rewrite_config { min_replicas::unmet(server, 0, deadline).await } else { Ok(None) }
    }
}

/// Fails if the replica's dataset is incomplete. After a promotion its clients would see an empty store, and the
/// old master would be emptied too once it followed.
pub(crate) async fn check_dataset(
    connection: &mut MultiplexedConnection,
    link: &str,
    deadline: Instant,
) -> Result<(), Failure> {
    let info: String = query(connection, cmd("INFO").arg("everything"), deadline).await?;
    check_dataset_by(connection, &info, link, deadline).await
}

async fn check_dataset_by(
    connection: &mut MultiplexedConnection,
    info: &str,
    link: &str,
    deadline: Instant,
) -> Result<(), Failure> {
    let data = parse_info(info);
    if data.loading {
        return Err(Failure::retryable("redis: it is loading its data from disk"));
    }
    if data.syncing || link == "sync" {
        return Err(Failure::retryable("redis: its first copy of the master's data is not complete"));
    }
    if link != "connected" && data.offset <= 1 {
        let keys: u64 = query(connection, &cmd("DBSIZE"), deadline).await?;
        if keys == 0 {
            return Err(Failure::refused("redis: it is empty and has never replicated from its master"));
        }
    }
    Ok(())
}

/// Returns a finding if the replica would answer every read with `MASTERDOWN` once its master is lost. Its probe would
/// then be down and its epoch unreadable, so the failover would stop.
pub(crate) async fn check_serves_alone(subject: &str, url: &SecretText, deadline: Instant) -> Option<Finding> {
    let read = async {
        let mut replica = connect(url, deadline).await?;
        query::<Vec<String>>(&mut replica, cmd("CONFIG").arg("GET").arg("replica-serve-stale-data"), deadline).await
    };
    // Other findings name a server that does not answer, and a user who may not use CONFIG.
    let is_silent = read.await.is_ok_and(|reply| reply.get(1).is_some_and(|value| value == "no"));
    let problem =
        "it would not answer once its master is lost, so a failover would stop; set `replica-serve-stale-data yes`";
    is_silent.then(|| Finding::not_ready(subject, Aspect::Matches, problem))
}

fn promote_command() -> Cmd {
    cmd("REPLICAOF").arg("NO").arg("ONE").to_owned()
}

/// Returns a deletion of a missing key. It changes nothing and is not replicated, but is rejected like any write:
/// READONLY, NOREPLICAS, MISCONF.
pub(crate) fn test_write(context: &ActionContext) -> Cmd {
    cmd("DEL").arg(format!("failoverd:{}", context.step)).to_owned()
}

impl TryAction for Promote {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let (name, deadline) = ("Redis replica", call_deadline(&context.context, READ_TIMEOUT));
        let unreadable = |failure| finding_from_failure(name, failure);
        let mut connection = connect(&self.params.url, deadline).await.map_err(unreadable)?;
        let role = fetch_role(&mut connection, deadline).await.map_err(unreadable)?;
        let Role::Replica { host, port, link, offset } = role else {
            let reason = "it is a master: it was promoted already, or never was a replica";
            return Ok(vec![Finding::not_ready(name, Aspect::Matches, reason).with("replica of", "nobody")]);
        };
        let dataset = check_dataset(&mut connection, &link, deadline).await;
        let server = query::<String>(&mut connection, cmd("INFO").arg("server"), deadline).await.unwrap_or_default();
        drop(connection);
        let stale = match dataset {
            Err(failure) => Some(failure.reason),
            Ok(()) if link != "connected" => Some(format!("its link to {host}:{port} is `{link}`")),
            Ok(()) => None,
        };
        let mut findings = vec![
            Finding::ready(name, Aspect::Matches).with("replica of", format!("{host}:{port}")),
            Finding::from_problem(name, Aspect::Fresh, stale).with_measurement("offset", offset),
        ];
        if self.params.rewrite_config && crate::redis::replication::info_field(&server, "config_file") == Some("") {
            let remark = "it has no configuration file, so a restart after a move makes it a replica again";
            findings.push(Finding::ready("its role", Aspect::Exists).with("not stored", remark));
        }
        findings.extend(check_serves_alone(name, &self.params.url, deadline).await);
        let mut check = Check::new(&self.params.url, deadline);
        check.commands = vec![promote_command(), test_write(&context.context)];
        check.suspends_min_replicas = self.params.rewrite_config;
        findings.extend(ask(&mut check, name, &OF_PROMOTION).await);
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut connection = resume(context, &self.params.url, deadline).await?;
        let state = self.inspect(&mut connection, deadline).await?;
        context.keep(&self.params.url, connection.clone());
        let evidence = state.role.describe();
        let observed = match &state.role {
            Role::Master { .. } if !state.is_fenced && state.unmet.is_none() => return Ok(Observed::Done { evidence }),
            Role::Master { .. } => {
                Observed::NotDone { evidence: format!("{evidence}, and refuses writes"), before: Value::Null }
            }
            Role::Replica { host, port, .. } => {
                Observed::NotDone { evidence, before: serde_json::json!({ "host": host, "port": port }) }
            }
        };
        state.epoch.as_ref().map_err(Failure::clone)?.stored.check(context)?;
        // This connection watches the epoch, so a newer one still aborts the promotion.
        context.keep_observation(&self.params.url, (connection, state));
        Ok(observed)
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut connection = resume(context, &self.params.url, deadline).await?;
        let ServerState { role, is_fenced, unmet, epoch } = match context.take_observation(&self.params.url) {
            Some((watching, state)) => {
                connection = watching;
                state
            }
            None => self.inspect(&mut connection, deadline).await?,
        };
        let refuses_writes = is_fenced || unmet.is_some();
        if !refuses_writes && matches!(role, Role::Master { .. }) {
            return Err(Failure::retryable("it is master already").into());
        }
        let epoch = epoch?;
        epoch.stored.check(context)?;
        if refuses_writes {
            write_block::lift(context, &mut connection, deadline).await?;
        }
        let mut notes = match unmet {
            Some(required) => min_replicas::suspend(context, &mut connection, required, deadline).await?,
            None => String::new(),
        };
        notes += &epoch.run(context, &mut connection, &[promote_command()], WriteOrder::After, deadline).await?;
        if self.params.rewrite_config {
            notes += &rewrite_config(context, &mut connection, deadline).await;
        }
        context.keep(&self.params.url, connection);
        Ok(Applied::Accepted { evidence: format!("REPLICAOF NO ONE was accepted{notes}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        verify_master(context, &self.params.url).await
    }
}

/// Checks that a server is a master and accepts a write.
pub(crate) async fn verify_master(context: &ActionContext, url: &SecretText) -> ActionResult<Verified> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    let mut connection = resume(context, url, deadline).await?;
    let role = fetch_role(&mut connection, deadline).await?;
    if let Role::Replica { host, port, .. } = role {
        return Ok(Verified::NotYet { evidence: format!("it is still a replica of {host}:{port}") });
    }
    match query::<i64>(&mut connection, &test_write(context), deadline).await {
        Ok(_) => Ok(Verified::yes("it is master and accepts writes")),
        // Without the permission, writability is unproven and traffic must not move (S6).
        Err(failure) if failure.kind == FailureKind::Denied => Ok(Verified::NotYet {
            evidence: format!(
                "it is master, but failoverd's user may not try a write; grant it `+del ~failoverd:*`: {}",
                failure.reason
            ),
        }),
        Err(failure) => Err(failure.into()),
    }
}
