//! `cloudnativepg.rejoin`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::clone;
use super::readiness::Check;
use super::resource::{ClusterObject, Handle, RETAINED_BYTES, RETAINED_VOLUMES, clusters, without_own_fence};
use super::settings::CloudnativepgRejoin;
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::kubernetes::api::markers;
use crate::postgres::PostgresCatchUp;
use crate::postgres::client::{Session, connect};
use crate::postgres::replication::receiver::replication_problem;
use crate::postgres::reprotect::catch_up::CatchUp;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::receipt::{self, Proof};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Selects a replica's system identifier, its timeline, and the position from which it asks for WAL.
const RECEIVED_QUERY: &str = "SELECT system_identifier, greatest(timeline_id, min_recovery_end_timeline), \
    pg_last_wal_receive_lsn() - '0/0'::pg_lsn FROM pg_control_system(), pg_control_checkpoint(), pg_control_recovery()";

/// Makes a cluster a replica of the primary one.
pub(super) struct Rejoin {
    handle: Handle,
    primary: Handle,
    params: CloudnativepgRejoin,
}

/// What remains to be done.
enum Work {
    /// It is set to follow the primary cluster.
    Nothing,
    /// It is a replica cluster, but follows another one or is fenced.
    Repoint(ClusterObject),
    /// It cannot follow, and is cloned anew.
    Clone(ClusterObject),
    /// An earlier attempt has deleted it.
    FinishClone,
}

impl Rejoin {
    pub(super) fn new(params: CloudnativepgRejoin, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        let (handle, primary) = (Handle::new(&params.resource(), clients)?, Handle::new(&params.primary, clients)?);
        Ok(Self { handle, primary, params })
    }

    /// True for a replica on the primary's timeline whose next WAL the primary has removed, and no archive has.
    async fn has_lost_wal(&self, state: &ClusterObject, source: &Session, deadline: Instant) -> Result<bool, Failure> {
        let has_archive = |entry: &Value| !entry["barmanObjectStore"].is_null() || !entry["plugin"].is_null();
        if state.external_cluster(state.primary()).is_some_and(has_archive) {
            return Ok(false);
        }
        let standby = connect(&self.params.url, None, deadline).await?;
        let row = standby.query_row(RECEIVED_QUERY, deadline).await?;
        let numbers: Vec<i128> = row.into_iter().flatten().filter_map(|text| text.parse().ok()).collect();
        let [identifier, timeline, received] = numbers[..] else { return Ok(false) };
        let sql = format!(
            "SELECT (system_identifier = {identifier} AND left(needed, 8) = '{timeline:08X}' AND substr(needed, 9) < \
             (SELECT min(substr(name, 9) COLLATE \"C\") FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{{24}}$'))::text \
             FROM pg_control_system(), pg_walfile_name('0/1'::pg_lsn + {received}) AS needed"
        );
        Ok(source.query_value(&sql, deadline).await? == "true")
    }

    /// Returns the name of the primary cluster in the topology, and the work.
    async fn plan(&self, context: &ActionContext) -> ActionResult<(String, Work)> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let primary = self.primary.fetch(context).await?;
        let source = connect(&self.params.source, None, deadline).await?;
        if primary.is_replica() || source.is_in_recovery(deadline).await? {
            return Err(primary.refusal("is not a primary, so nothing is replaced with its data").into());
        }
        let name = primary.name().to_owned();
        let object = self.handle.api.find(&clusters(), &self.handle.object_ref, deadline).await?;
        let Some(state) = object.filter(|object| object.metadata.deletion_timestamp.is_none()).map(ClusterObject)
        else {
            if clone::is_interrupted(&self.handle, context).await? {
                return Ok((name, Work::FinishClone));
            }
            let cluster = &self.handle.object_ref;
            return Err(
                Failure::refused(format!("there is no Cluster {cluster}; create it as a replica of {name}")).into()
            );
        };
        markers::check_epoch(context, &state.0)?;
        state.check_can_follow(&primary)?;
        if state.is_replica() {
            if clone::is_unfinished(&self.handle, context, &state).await? {
                return Ok((name, Work::FinishClone));
            }
            if state.primary() != name || state.has_own_fence() {
                return Ok((name, Work::Repoint(state)));
            }
            let is_new = state.annotation(RETAINED_VOLUMES).is_some() && markers::is_of_run(context, &state.0);
            let may_clone = !is_new
                && !state.is_demoting()
                && (self.params.discard || self.has_lost_wal(&state, &source, deadline).await == Ok(true));
            let is_streaming = async {
                let standby = connect(&self.params.url, None, deadline).await?;
                replication_problem(&standby, &source, deadline).await
            };
            if !may_clone || is_streaming.await == Ok(None) {
                return Ok((name, Work::Nothing));
            }
        } else if !state.is_fenced() || state.ready_instances() > 0 {
            return Err(state
                .refusal("is a primary that is not fenced; put `cloudnativepg.fence` before this step")
                .into());
        }
        clone::check(&self.handle, context, &state, &self.params).await?;
        Ok((name, Work::Clone(state)))
    }
}

impl Versioned for Rejoin {
    fn cluster(&self) -> &Cluster {
        &self.handle.api
    }
}

impl TryAction for Rejoin {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The roles are the other way round until the step is needed, so only the topology is checked.
        let unusable = |failure| finding_from_failure(&context.subject, failure);
        let state = self.handle.fetch(&context.context).await.map_err(unusable)?;
        let successor = self.primary.fetch(&context.context).await.map_err(unusable)?;
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let mut check = Check { handle: &self.handle, state: &state, successor: Some(&successor), deadline };
        let mut findings = ask(&mut check, &context.subject, &[Question::ServesOldPrimary]).await;
        if let Err(failure) = clone::rehearse(&self.handle, &context.context, &state, successor.name()).await {
            // Only findings about permissions count before the roles have changed.
            let finding = finding_from_failure(&format!("{} (can be cloned)", context.subject), failure);
            findings.push(Finding { aspect: Aspect::Permitted, ..finding });
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let evidence = match self.plan(context).await? {
            (name, Work::Nothing) => return Ok(Observed::InProgress { evidence: format!("its primary is {name}") }),
            (_, Work::Repoint(state)) => format!("its primary is {}", state.primary()),
            (_, Work::Clone(_)) => "it has to be cloned anew".to_owned(),
            (_, Work::FinishClone) => "its replacement by a clone was interrupted".to_owned(),
        };
        Ok(Observed::NotDone { evidence, before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (primary, work) = self.plan(context).await?;
        match work {
            Work::Nothing => {}
            Work::Repoint(state) => {
                let replica = json!({ "primary": primary, "source": primary, "promotionToken": null });
                self.handle.patch(context, &state, &without_own_fence(&state), Some(replica)).await?;
            }
            Work::Clone(state) => clone::run(&self.handle, context, &state, &primary, self.params.discard).await?,
            Work::FinishClone => clone::finish(&self.handle, context).await?,
        }
        Ok(Applied::Accepted { evidence: format!("it is a replica cluster of {primary}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let state = self.handle.fetch(context).await?;
        if state.is_unrecoverable() || !state.is_replica() {
            return Ok(Verified::Failed { reason: format!("it cannot follow the primary; {}", state.describe()) });
        }
        // The operator reports a cluster as healthy that has diverged and receives nothing.
        let (url, source) = (self.params.url.clone(), self.params.source.clone());
        let caught_up = CatchUp(PostgresCatchUp { url, source, ca_file: None }).try_verify(context).await;
        let evidence = match caught_up.unwrap_or_else(ActionError::into_verified) {
            Verified::Yes { evidence, .. } => evidence,
            Verified::NotYet { evidence } => {
                let advice = "if it has diverged, `failoverd reprotect SERVICE --discard` clones it anew";
                return Ok(Verified::NotYet { evidence: format!("{evidence}; {}; {advice}", state.describe()) });
            }
            other => return Ok(other),
        };
        let stranded = state.annotation(RETAINED_VOLUMES).map_or(StrandedWrites::NONE, |volumes| StrandedWrites {
            count: None,
            saved_to: (!volumes.is_empty()).then(|| clone::describe_volumes(volumes)),
        });
        let bytes =
            stranded.saved_to.as_ref().and(state.annotation(RETAINED_BYTES)).and_then(|bytes| bytes.parse().ok());
        let outputs = receipt::outputs(&stranded, &Proof { bytes, host: None }, "transactions", "");
        Ok(Verified::Yes { evidence: format!("{evidence}; {stranded}"), outputs })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
