//! `sentinel.fence` and `sentinel.catch_up`, which apply their `redis.*` counterparts to the right server of a region.
//!
//! `SENTINEL FAILOVER` leaves the old master writable for seconds, so a switchover needs both before it.

use std::time::{Duration, Instant};

use redis::cmd;
use serde_json::{Value, json};

use super::region::Region;
use super::settings::{SentinelCatchUp, SentinelFence};
use crate::redis::client::{connect, query};
use crate::redis::readiness::Check;
use crate::redis::reprotect::settings::{RedisCatchUp, RedisFence};
use crate::redis::reprotect::{catch_up, fence};
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// The time within which every sentinel has seen that a server is a replica: each reads `INFO` every 10 s. One that has
/// seen only a master, before and after a promotion, takes it for a stray one and has its new writes erased.
const ROLE_NOTICED: Duration = Duration::from_secs(11);

/// Makes the masters of a region refuse writes.
pub(super) struct Fence(pub(super) SentinelFence);

impl Fence {
    /// Returns a fence for each server that responds. Fails if one that does not may be the master.
    async fn fences(&self, context: &ActionContext) -> Result<Vec<fence::Fence>, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let region = Region::fetch(&self.0.servers, deadline).await?;
        if let (Some(failure), None) = (&region.failure, region.master()) {
            let successors = Region::fetch(&self.0.successors, deadline).await;
            if !successors.is_ok_and(|successors| successors.master().is_some()) {
                return Err(failure.clone());
            }
        }
        Ok(region.servers.into_iter().map(|server| fence::Fence(RedisFence { url: server.url })).collect())
    }
}

impl TryAction for Fence {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let fences =
            self.fences(&context.context).await.map_err(|failure| finding_from_failure(&context.subject, failure))?;
        let mut findings = Vec::new();
        for fence in fences {
            findings.extend(fence.try_ready(context).await?);
            let mut check = Check::new(&fence.0.url, call_deadline(&context.context, READ_TIMEOUT));
            let subject = format!("persistence of {}", display_url(&fence.0.url));
            findings.extend(ask(&mut check, &subject, &[Question::RestartKeepsRole]).await);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        for fence in self.fences(context).await? {
            if let Observed::NotDone { evidence, .. } = fence.try_observe(context).await? {
                return Ok(Observed::NotDone { evidence, before: json!({ "fenced": false }) });
            }
        }
        Ok(Observed::Done { evidence: "its servers refuse writes".into() })
    }

    async fn try_apply(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let mut applied = Applied::Accepted { evidence: "its servers refuse writes already".into() };
        for fence in self.fences(context).await? {
            if matches!(fence.try_observe(context).await?, Observed::NotDone { .. }) {
                applied = fence.try_apply(context, before).await?;
            }
        }
        Ok(applied)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        for fence in self.fences(context).await? {
            if let Verified::NotYet { evidence } = fence.try_verify(context).await? {
                // Sentinel has promoted another server of the region meanwhile.
                return Ok(Verified::Lost { reason: evidence });
            }
        }
        Ok(Verified::yes("each server that responds has refused a write"))
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        for fence in self.fences(context).await? {
            fence.try_compensate(context, before).await?;
        }
        Ok(Applied::Accepted { evidence: "the fence was lifted".into() })
    }
}

/// Returns the age of a replica's connection to its master, if it has one and the user may list connections.
/// <https://redis.io/docs/latest/commands/client-list/>
async fn link_age(replica: &SecretText, deadline: Instant) -> Option<Duration> {
    let mut connection = connect(replica, deadline).await.ok()?;
    let list = cmd("CLIENT").arg("LIST").arg("TYPE").arg("master").to_owned();
    let link: String = query(&mut connection, &list, deadline).await.ok()?;
    link.split_whitespace().find_map(|field| field.strip_prefix("age=")?.parse().ok()).map(Duration::from_secs)
}

/// True if the server has been a replica for so short a time that a sentinel may not have seen it as one.
pub(super) async fn is_newly_linked(replica: &SecretText, deadline: Instant) -> bool {
    link_age(replica, deadline).await.is_some_and(|age| age < ROLE_NOTICED)
}

/// Waits until the foremost replica of a region is close behind the master, and is known to be a replica.
pub(super) struct CatchUp(pub(super) SentinelCatchUp);

impl TryAction for CatchUp {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the replication offsets".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (region, source) =
            tokio::try_join!(Region::fetch(&self.0.servers, deadline), Region::fetch(&self.0.source, deadline))?;
        let Some(master) = source.master() else {
            return Ok(Verified::NotYet { evidence: "no server in `source` is a master".into() });
        };
        if is_newly_linked(&region.foremost.url, deadline).await {
            let evidence = "it has only just become a replica, and a sentinel could undo its promotion".into();
            return Ok(Verified::NotYet { evidence });
        }
        let action = catch_up::CatchUp(RedisCatchUp { url: region.foremost.url, master: master.url.clone() });
        action.try_verify(context).await
    }
}
