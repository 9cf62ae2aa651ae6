//! Refuses `redis.*` actions on a server whose role Sentinel or Redis Cluster decides.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinels-and-replicas-auto-discovery>

use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::cmd;
use serde_json::Value;

use super::client::{connect, query};
use super::replication::info_field;
use crate::redis::client::resume;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{Action, ActionContext, Denied, ReadyContext};
use model::{Applied, Finding, Observed, Verified};

/// The channel to which every sentinel subscribes on every server that it monitors.
const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// Fails if the `INFO` reply is that of a sentinel or of a node of Redis Cluster.
pub(super) fn check_standalone(info: &str) -> Result<(), Failure> {
    match info_field(info, "redis_mode").or(info_field(info, "server_mode")) {
        Some("cluster") => Err(Failure::refused(
            "the server is a node of Redis Cluster, which failoverd can probe but not change. Place the masters in \
             three regions so that it fails over by itself, or run `CLUSTER FAILOVER TAKEOVER` on one replica of \
             each shard and keep the old region away",
        )),
        Some("sentinel") => Err(Failure::refused(
            "the address is that of a Sentinel, which holds no data; list it under `sentinels` of `database.sentinel`",
        )),
        _ => Ok(()),
    }
}

/// Wraps an action so that it neither starts nor is ready on a managed server.
pub(super) struct Unmanaged<A> {
    pub(super) action: A,
    pub(super) url: SecretText,
    /// The action to use under Sentinel, or `None` if Sentinel does not interfere with this one.
    pub(super) replacement: Option<&'static str>,
    pub(super) clients: Arc<Clients>,
}

async fn check_unmanaged(
    mut connection: MultiplexedConnection,
    url: &SecretText,
    replacement: Option<&'static str>,
    clients: &Clients,
    deadline: Instant,
) -> Result<(), Failure> {
    let (mut shared, info) = (connection.clone(), cmd("INFO"));
    let count = cmd("PUBSUB").arg("NUMSUB").arg(HELLO_CHANNEL).to_owned();
    let subscribers = async {
        if replacement.is_none() {
            return Ok(0);
        }
        query::<(String, u64)>(&mut shared, &count, deadline).await.map(|(_, subscribers)| subscribers)
    };
    let (info, subscribers) = tokio::join!(query::<String>(&mut connection, &info, deadline), subscribers);
    let info = match info {
        // The action reports the permissions that it lacks.
        Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => return Ok(()),
        reply => reply?,
    };
    check_standalone(&info)?;
    let Some(replacement) = replacement else { return Ok(()) };
    let mut sentinels = 0;
    if info_field(&info, "pubsub_channels").is_some_and(|count| count != "0") {
        match subscribers {
            Ok(subscribers) => sentinels = subscribers,
            Err(failure) if failure.kind == FailureKind::Denied => {
                let reason = "cannot tell whether Sentinel manages the server and would undo this; grant the user \
                              `+pubsub|numsub`";
                return Err(Failure::new(FailureKind::Denied, reason));
            }
            // Sentinel cannot work on a server without Pub/Sub.
            Err(failure) if failure.kind == FailureKind::Refused => {}
            Err(failure) => return Err(failure),
        }
    }
    // Sentinels that were lost together with the master return with it.
    let key = format!("sentinels of {}", display_url(url));
    let were_lost = info_field(&info, "master_link_status") == Some("down") && clients.last_change(&key).is_some();
    if sentinels == 0 && !were_lost {
        clients.forget_change(&key);
        return Ok(());
    }
    clients.remember_change(&key, "seen");
    Err(Failure::refused(format!(
        "Sentinel manages this server and would undo the change, which can erase every later write; use \
         `{replacement}`, or declare the service with `database.sentinel`"
    )))
}

impl<A: Action> Action for Unmanaged<A> {
    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let both = async {
            // The action gets the same connection, so that this check adds no round trip.
            let connection = resume(context, &self.url, deadline).await?;
            context.keep(&self.url, connection.clone());
            let unmanaged = check_unmanaged(connection, &self.url, self.replacement, &self.clients, deadline);
            tokio::try_join!(unmanaged, async { Ok(self.action.observe(context).await) })
        };
        match both.await {
            Ok(((), observed)) => observed,
            Err(failure) => {
                context.take_kept::<MultiplexedConnection>(&self.url);
                failure.into_observed()
            }
        }
    }

    fn apply(&self, context: &ActionContext, before: &Value) -> impl Future<Output = Result<Applied, Denied>> + Send {
        self.action.apply(context, before)
    }

    fn verify(&self, context: &ActionContext) -> impl Future<Output = Verified> + Send {
        self.action.verify(context)
    }

    fn compensate(
        &self,
        context: &ActionContext,
        before: &Value,
    ) -> impl Future<Output = Result<Applied, Denied>> + Send {
        self.action.compensate(context, before)
    }

    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let unmanaged = async {
            let connection = connect(&self.url, deadline).await?;
            check_unmanaged(connection, &self.url, self.replacement, &self.clients, deadline).await
        };
        match unmanaged.await {
            Ok(()) => self.action.ready(context).await,
            Err(failure) => vec![finding_from_failure(&context.subject, failure)],
        }
    }

    fn verify_interval(&self) -> Duration {
        self.action.verify_interval()
    }
}
