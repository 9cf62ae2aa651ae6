//! `redis.follow`.

use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::cmd;
use serde_json::Value;

use super::epoch::WriteOrder;
use super::{RedisFollow, Role, epoch, fetch_role, info_field, permissions};
use crate::redis::client::{Address, ServerEndpoint, connect, query};
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use kernel::model::{Applied, Finding, Observed, Verified};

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

    /// Returns the master's host and port, as passed to `REPLICAOF`.
    fn master_address(&self) -> Result<(String, u16), Failure> {
        let text = self.params.master.read().map_err(|error| Failure::refused(error.to_string()))?;
        match Address::parse(&text).map(|address| address.place) {
            Ok(ServerEndpoint::Tcp { host, port, .. }) => Ok((host, port)),
            Ok(ServerEndpoint::Unix(_)) => {
                Err(Failure::refused("redis: the master's address is a socket, and has no host"))
            }
            Err(reason) => Err(Failure::refused(format!("redis: the master's address {reason}"))),
        }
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
            return Err(Failure::refused("both addresses lead to the same server, which cannot follow itself"));
        }
        if local.previous_replid == master.replid {
            return Err(Failure::refused(
                "this server was promoted from the one that it is to follow: what was written since would be \
                 lost; are `url` and `master` mixed up?",
            ));
        }
        Ok(())
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<(MultiplexedConnection, Role, bool), Failure> {
        let (host, port) = self.master_address()?;
        let mut connection = connect(&self.params.url, deadline).await?;
        let role = fetch_role(&mut connection, deadline).await?;
        let is_following = matches!(&role, Role::Replica { host: at, port: on, .. } if *at == host && *on == port);
        Ok((connection, role, is_following))
    }
}

async fn fetch_identity(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<ServerIdentity, Failure> {
    let info: String = query(connection, cmd("INFO").arg("everything"), deadline).await?;
    let get = |name| {
        let missing = || Failure::unknown(format!("redis: INFO does not tell {name}"));
        info_field(&info, name).map(str::to_owned).ok_or_else(missing)
    };
    Ok(ServerIdentity {
        run_id: get("run_id")?,
        replid: get("master_replid")?,
        previous_replid: get("master_replid2")?,
    })
}

fn describe_role(role: &Role) -> String {
    match role {
        Role::Master { replicas } => format!("it is master of {replicas} replicas"),
        Role::Replica { host, port, link, offset } => {
            format!("it follows {host}:{port}; link {link}, offset {offset}")
        }
    }
}

impl Action for Follow {
    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let mut findings = vec![Finding::from_observed(&context.subject, self.observe(&context.context).await)];
        if let Ok((host, port)) = self.master_address() {
            let command = cmd("REPLICAOF").arg(&host).arg(port).to_owned();
            let deadline = call_deadline(&context.context, READ_TIMEOUT);
            findings.push(permissions::check(&context.subject, &self.params.url, &[command], deadline).await);
        }
        findings
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetch = async {
            let (mut connection, role, is_following) = self.fetch_state(deadline).await?;
            if !is_following {
                self.check_can_follow(&mut connection, deadline).await?;
                epoch::check(context, &mut connection, deadline).await?;
            }
            Ok::<_, FencedReadError>((role, is_following))
        };
        match fetch.await {
            Ok((Role::Replica { link, .. }, true)) if link != "connected" => {
                Observed::InProgress { evidence: format!("it follows already; link {link}") }
            }
            Ok((role, true)) => Observed::Done { evidence: describe_role(&role) },
            Ok((role, false)) => Observed::NotDone { evidence: describe_role(&role), before: Value::Null },
            Err(halt) => halt.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let (mut connection, role, is_following) = self.fetch_state(deadline).await?;
            if is_following {
                return Err(Failure::retryable(describe_role(&role)));
            }
            self.check_can_follow(&mut connection, deadline).await?;
            Ok((connection, self.master_address()?))
        };
        let (mut connection, (host, port)) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let command = cmd("REPLICAOF").arg(&host).arg(port).to_owned();
        let result = epoch::run_guarded(context, &mut connection, &[command], WriteOrder::Before, deadline).await?;
        Ok(match result {
            Ok(epoch_note) => Applied::Accepted { evidence: format!("REPLICAOF {host} {port} was taken{epoch_note}") },
            Err(outcome) => outcome,
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        match self.fetch_state(call_deadline(context, READ_TIMEOUT)).await {
            Ok((_, role @ Role::Replica { .. }, true)) => match &role {
                Role::Replica { link, .. } if link == "connected" => Verified::yes(describe_role(&role)),
                _ => Verified::NotYet {
                    evidence: format!(
                        "{} (a password that the master asks for is `masterauth` here)",
                        describe_role(&role)
                    ),
                },
            },
            Ok((_, role, _)) => Verified::NotYet { evidence: describe_role(&role) },
            Err(failure) => failure.into_verified(),
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
