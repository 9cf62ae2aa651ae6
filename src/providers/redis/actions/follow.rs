//! `redis.follow`.

use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::cmd;
use serde_json::Value;

use crate::redis::client::{Address, ServerEndpoint, connect, query};
use crate::redis::epoch::WriteOrder;
use crate::redis::replication::{Role, fetch_role, info_field};
use crate::redis::{RedisFollow, epoch, permissions};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::traits::{Action, ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// Makes a server a replica.
pub(crate) struct Follow {
    params: RedisFollow,
}

/// A server's identity according to `INFO`.
struct ServerIdentity {
    run_id: String,
    /// The current replication ID, followed by the previous one.
    replid: String,
    previous_replid: String,
}

impl Follow {
    pub(crate) fn new(params: RedisFollow) -> Self {
        Self { params }
    }

    /// Checks that the server may follow the master. Following discards its data, so it must not be the server that was
    /// promoted.
    async fn check_can_follow(&self, local: &mut MultiplexedConnection, deadline: Instant) -> Result<(), Failure> {
        let mut master = connect(&self.params.master, deadline).await?;
        if let Role::Replica { host, port, .. } = fetch_role(&mut master, deadline).await? {
            return Err(Failure::refused(format!("the master is itself a replica of {host}:{port}")));
        }
        let (local, master) = (fetch_identity(local, deadline).await?, fetch_identity(&mut master, deadline).await?);
        if local.run_id == master.run_id {
            return Err(Failure::refused("both addresses lead to the same server, which cannot replicate from itself"));
        }
        if local.previous_replid == master.replid {
            return Err(Failure::refused(
                "this server was promoted from the one that it is to replicate from: what was written since would be \
                 lost; are `url` and `master` mixed up?",
            ));
        }
        Ok(())
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<(MultiplexedConnection, Role, bool), Failure> {
        let (host, port) = master_address(&self.params.master)?;
        let mut connection = connect(&self.params.url, deadline).await?;
        let role = fetch_role(&mut connection, deadline).await?;
        let is_following = matches!(&role, Role::Replica { host: at, port: on, .. } if *at == host && *on == port);
        Ok((connection, role, is_following))
    }
}

/// Returns a master's host and port, as passed to `REPLICAOF`.
pub(crate) fn master_address(url: &SecretText) -> Result<(String, u16), Failure> {
    let text = url.read().map_err(|error| Failure::refused(error.to_string()))?;
    match Address::parse(&text).map(|address| address.place) {
        Ok(ServerEndpoint::Tcp { host, port, .. }) => Ok((host, port)),
        Ok(ServerEndpoint::Unix(_)) => {
            Err(Failure::refused("redis: the master's address is a socket, and has no host"))
        }
        Err(reason) => Err(Failure::refused(format!("redis: the master's address {reason}"))),
    }
}

async fn fetch_identity(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<ServerIdentity, Failure> {
    let info: String = query(connection, cmd("INFO").arg("everything"), deadline).await?;
    let get = |name| {
        let missing = || Failure::unknown(format!("redis: INFO does not report {name}"));
        info_field(&info, name).map(str::to_owned).ok_or_else(missing)
    };
    Ok(ServerIdentity {
        run_id: get("run_id")?,
        replid: get("master_replid")?,
        previous_replid: get("master_replid2")?,
    })
}

impl TryAction for Follow {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings = vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)];
        if let Ok((host, port)) = master_address(&self.params.master) {
            let command = cmd("REPLICAOF").arg(&host).arg(port).to_owned();
            let deadline = call_deadline(&context.context, READ_TIMEOUT);
            findings.push(permissions::check(&context.subject, &self.params.url, &[command], deadline).await);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (mut connection, role, is_following) = self.fetch_state(deadline).await?;
        if !is_following {
            self.check_can_follow(&mut connection, deadline).await?;
            epoch::check(context, &mut connection, deadline).await?;
            return Ok(Observed::NotDone { evidence: role.describe(), before: Value::Null });
        }
        Ok(match role {
            Role::Replica { link, .. } if link != "connected" => {
                Observed::InProgress { evidence: format!("it is already a replica; link {link}") }
            }
            role => Observed::Done { evidence: role.describe() },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let (mut connection, role, is_following) = self.fetch_state(deadline).await?;
        if is_following {
            return Err(Failure::retryable(role.describe()).into());
        }
        self.check_can_follow(&mut connection, deadline).await?;
        let (host, port) = master_address(&self.params.master)?;
        let command = cmd("REPLICAOF").arg(&host).arg(port).to_owned();
        let epoch_note = epoch::run_guarded(context, &mut connection, &[command], WriteOrder::Before, deadline).await?;
        Ok(Applied::Accepted { evidence: format!("REPLICAOF {host} {port} was accepted{epoch_note}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (_, role, is_following) = self.fetch_state(call_deadline(context, READ_TIMEOUT)).await?;
        let evidence = role.describe();
        Ok(match role {
            _ if !is_following => Verified::NotYet { evidence },
            Role::Replica { link, .. } if link == "connected" => Verified::yes(evidence),
            _ => Verified::NotYet {
                evidence: format!("{evidence} (a password that the master asks for is `masterauth` here)"),
            },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
