//! `cloudnativepg.demote`, and `cloudnativepg.catch_up`, which compares its token with the successor.

use std::sync::Arc;

use serde_json::{Value, json};

use super::resource::{ClusterObject, Handle, RETAINED_VOLUMES, STALE_TOKEN};
use super::settings::{CloudnativepgCatchUp, CloudnativepgDemote};
use super::token::Checkpoint;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::postgres::client::connect;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Selects a replica's system identifier, its last checkpoint, and the end of the WAL that it has replayed.
const POSITION_QUERY: &str = "SELECT system_identifier, timeline_id, redo_lsn - '0/0'::pg_lsn, \
                              pg_last_wal_replay_lsn() - '0/0'::pg_lsn FROM pg_control_system(), pg_control_checkpoint()";

/// Makes the primary cluster a replica of its successor.
pub(super) struct Demote {
    handle: Handle,
    successor: Handle,
}

impl Demote {
    pub(super) fn new(params: &CloudnativepgDemote, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        Ok(Self {
            handle: Handle::new(&params.resource(), clients)?,
            successor: Handle::new(&params.successor, clients)?,
        })
    }

    /// Reads the cluster and the name of its successor. Fails if the switchover would stop half way.
    async fn fetch(&self, context: &ActionContext) -> ActionResult<(ClusterObject, String)> {
        let (state, successor) = (self.handle.fetch_own(context).await?, self.successor.fetch(context).await?);
        state.check_can_follow(&successor)?;
        if state.is_replica() && state.primary() != successor.name() {
            return Err(state.refusal(&format!("is a replica of {}", state.primary())).into());
        }
        if !state.is_replica() {
            successor.check_can_promote(true)?;
            if !successor.is_replica() {
                return Err(successor.refusal("is a primary already, so the two may have diverged").into());
            }
            if state.is_fenced() {
                return Err(state.refusal("is fenced; lift the fence, or fail over").into());
            }
        }
        Ok((state, successor.name().to_owned()))
    }
}

impl Versioned for Demote {
    fn cluster(&self) -> &Cluster {
        &self.handle.api
    }
}

impl TryAction for Demote {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let fetched = self.fetch(&context.context).await;
        let (state, _) = fetched.map_err(|error| Finding::from_observed(&context.subject, error.into_observed()))?;
        let revert = self.handle.check_revert(&context.context, &state, "replica").await;
        Ok([Finding::ready(&context.subject, Aspect::Matches)].into_iter().chain(revert).collect())
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (state, _) = self.fetch(context).await?;
        Ok(if state.is_replica() {
            Observed::InProgress { evidence: state.describe() }
        } else {
            let before = json!({ "source": state.text("/spec/replica/source") });
            Observed::NotDone { evidence: "it is the primary cluster".into(), before }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (state, successor) = self.fetch(context).await?;
        if !state.is_replica() {
            let annotations = [(STALE_TOKEN, json!(state.demotion_token_hash())), (RETAINED_VOLUMES, Value::Null)];
            let replica = json!({ "primary": successor, "source": successor, "promotionToken": null });
            self.handle.patch(context, &state, &annotations, Some(replica)).await?;
        }
        Ok(Applied::Accepted { evidence: format!("spec.replica.primary was set to {successor}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let state = self.handle.fetch(context).await?;
        Ok(match state.demotion_token() {
            Some(_) => Verified::yes("it has shut down as a primary, and has published a new demotion token"),
            None if state.is_replica() => {
                Verified::NotYet { evidence: format!("there is no new demotion token; {}", state.describe()) }
            }
            None => Verified::Failed { reason: "spec.replica.primary was set back".into() },
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let state = self.handle.fetch_own(context).await?;
        if state.is_replica() {
            let successor = self.successor.fetch(context).await?;
            if !successor.is_replica() {
                return Err(successor.refusal("has been promoted, so an undo would leave two primaries").into());
            }
            // The operator lifts its own fence only when it finishes the demotion.
            if state.is_demoting() {
                return Err(Failure::retryable(format!("the demotion has to end first; {}", state.describe())).into());
            }
            let source = before["source"].as_str().filter(|source| !source.is_empty()).unwrap_or(successor.name());
            let replica = json!({ "primary": state.name(), "source": source, "promotionToken": null });
            self.handle.patch(context, &state, &[], Some(replica)).await?;
        }
        Ok(Applied::Accepted { evidence: "it is the primary cluster again".into() })
    }
}

/// Returns the demotion token of a cluster, and whether the replica at `url` has replayed the checkpoint that it names.
/// Fails permanently if the replica can never be promoted with it.
pub(super) async fn fetch_token(
    context: &ActionContext,
    demoted: &Handle,
    url: &SecretText,
) -> Result<(String, bool), Failure> {
    let state = demoted.fetch(context).await?;
    let Some(token) = state.demotion_token() else {
        return Err(Failure::retryable(format!("there is no new demotion token; {}", state.describe())));
    };
    let goal =
        Checkpoint::from_token(token).ok_or_else(|| state.refusal("has a demotion token that cannot be read"))?;
    let deadline = call_deadline(context, READ_TIMEOUT);
    let session = connect(url, None, deadline).await?;
    let row = session.query_row(POSITION_QUERY, deadline).await?;
    let numbers: Vec<u64> = row.into_iter().flatten().filter_map(|text| text.parse().ok()).collect();
    let [system_identifier, timeline, redo, replayed] = numbers[..] else {
        return Err(Failure::refused("PostgreSQL is not a replica"));
    };
    match goal.mismatch(&Checkpoint { system_identifier, timeline, redo }) {
        Some(problem) => Err(Failure::refused(problem)),
        None => Ok((token.to_owned(), replayed > goal.redo)),
    }
}

/// Waits until a replica cluster has the last write of the demoted one.
pub(super) struct CatchUp {
    demoted: Handle,
    url: SecretText,
}

impl CatchUp {
    pub(super) fn new(params: CloudnativepgCatchUp, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        Ok(Self { demoted: Handle::new(&params.demoted, clients)?, url: params.url })
    }
}

impl TryAction for CatchUp {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        self.demoted
            .fetch(&context.context)
            .await
            .map_err(|failure| finding_from_failure(&context.subject, failure))?;
        Ok(vec![Finding::ready(&context.subject, Aspect::Exists)])
    }

    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the demotion token with the replica".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match fetch_token(context, &self.demoted, &self.url).await {
            Ok((_, true)) => Verified::yes("it has replayed the shutdown checkpoint of the demoted cluster"),
            Ok((_, false)) => Verified::NotYet { evidence: "it has not replayed the shutdown checkpoint".into() },
            Err(failure) if failure.kind == FailureKind::Refused => Verified::Failed { reason: failure.reason },
            Err(failure) => failure.into_verified(),
        })
    }
}
