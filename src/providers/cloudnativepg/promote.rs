//! `cloudnativepg.promote` and `cloudnativepg.clear_token`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::demote::fetch_token;
use super::phase::Phase;
use super::readiness::Check;
use super::resource::{ClusterObject, Handle, RETAINED_VOLUMES, STALE_TOKEN, without_own_fence};
use super::settings::{CloudnativepgCluster, CloudnativepgPromote};
use crate::kubernetes::api::cluster::Cluster;
use crate::kubernetes::api::conflict_retry::Versioned;
use crate::postgres::actions::verify_write::{ConnectParams, prove_writable};
use crate::postgres::client::connect;
use crate::sdk::action::phases::{READ_TIMEOUT, as_verified, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, HumanDuration, Observed, Verified};

/// The time that the operator gets to notice that a promoted primary needs a restart. Until then its phase is stale.
const NOTICE_TIME: Duration = Duration::from_secs(15);
/// The time that the operator gets to restart the standbys, which go first. One that never becomes ready would hold up
/// the primary's restart for ever, and clients must not wait for that.
const STANDBYS_TIME: Duration = Duration::from_mins(2);
/// A shorter `smartShutdownTimeout` gets no remark.
const SHORT_SHUTDOWN: Duration = Duration::from_secs(30);
/// A replica cluster runs with `archive_mode = always`, and a primary with `on` (`pkg/postgres/configuration.go`).
const NEEDS_RESTART: &str = "SELECT pending_restart OR setting = 'always' FROM pg_settings WHERE name = 'archive_mode'";

/// The time since which the promoted server has accepted every login of the step.
struct ServingSince(Instant);

/// Says how long the restart after the promotion may take.
fn describe_restart(subject: &str, state: &ClusterObject) -> Option<Finding> {
    let timeout = state.smart_shutdown_timeout();
    let remark = format!(
        "the operator restarts it after a promotion, and open sessions can then keep clients out for {}: lower \
         `spec.smartShutdownTimeout`",
        HumanDuration(timeout)
    );
    (timeout > SHORT_SHUTDOWN).then(|| Finding::ready(subject, Aspect::Serves).with_measurement("remark", remark))
}

/// Makes a replica cluster the primary.
pub(super) struct Promote {
    handle: Handle,
    url: SecretText,
    demoted: Option<Handle>,
}

impl Promote {
    pub(super) fn new(params: CloudnativepgPromote, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        let demoted = params.demoted.as_ref().map(|demoted| Handle::new(demoted, clients)).transpose()?;
        Ok(Self { handle: Handle::new(&params.resource(), clients)?, url: params.url, demoted })
    }
}

impl Versioned for Promote {
    fn cluster(&self) -> &Cluster {
        &self.handle.api
    }
}

impl TryAction for Promote {
    async fn warm(&self) {
        self.handle.api.warm().await;
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let (subject, deadline) = (&context.subject, call_deadline(&context.context, READ_TIMEOUT));
        let unusable = |failure| finding_from_failure(subject, failure);
        let state = self.handle.fetch(&context.context).await.map_err(unusable)?;
        state.check_can_promote(self.demoted.is_some()).map_err(unusable)?;
        let session = connect(&self.url, None, deadline).await.map_err(unusable)?;
        let problem = match (state.is_replica(), session.is_in_recovery(deadline).await.map_err(unusable)?) {
            (false, _) => Some("it is a primary cluster already".to_owned()),
            (true, false) => Some("it is a replica cluster, but `url` leads to a primary".to_owned()),
            (true, true) => None,
        };
        let revert = self.handle.check_revert(&context.context, &state, "replica").await;
        let mut check = Check { handle: &self.handle, state: &state, successor: None, deadline };
        let answers = ask(&mut check, subject, &[Question::Promotable, Question::CommitsAlone]).await;
        Ok([Finding::from_problem(subject, Aspect::Matches, problem)]
            .into_iter()
            .chain(revert)
            .chain(answers)
            .chain(describe_restart(subject, &state))
            .collect())
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.handle.fetch_own(context).await?;
        state.check_can_promote(self.demoted.is_some())?;
        // The token of an interrupted switchover names a checkpoint that a lost primary will never send.
        let token = state.promotion_token();
        let awaits_token =
            self.demoted.is_none() && !token.is_empty() && token != state.text("/status/lastPromotionToken");
        Ok(if state.is_replica() || state.is_fenced() || awaits_token {
            Observed::NotDone { evidence: format!("its primary is {}", state.primary()), before: Value::Null }
        } else {
            Observed::InProgress { evidence: state.describe() }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let token = match &self.demoted {
            Some(demoted) => Some(fetch_token(context, demoted, &self.url).await?.0),
            None => None,
        };
        let state = self.handle.fetch_own(context).await?;
        state.check_can_promote(token.is_some())?;
        let mut annotations = without_own_fence(&state);
        annotations.extend([(RETAINED_VOLUMES, Value::Null), (STALE_TOKEN, json!(state.demotion_token_hash()))]);
        // Both in one patch: without the token, the operator would promote at once.
        let replica = json!({ "primary": state.name(), "promotionToken": token });
        self.handle.patch(context, &state, &annotations, Some(replica)).await?;
        let how = if token.is_some() { "with the demotion token" } else { "without a token" };
        Ok(Applied::Accepted { evidence: format!("spec.replica.primary was set to {}, {how}", state.name()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let state = self.handle.fetch(context).await?;
        if state.is_unrecoverable() {
            return Ok(Verified::Failed { reason: state.describe() });
        }
        if state.is_replica() {
            return Ok(Verified::Failed {
                reason: format!("spec.replica.primary was set back to {}", state.primary()),
            });
        }
        let token = state.promotion_token();
        if !token.is_empty() && token != state.text("/status/lastPromotionToken") {
            return Ok(Verified::NotYet { evidence: format!("the token is not verified yet; {}", state.describe()) });
        }
        let serving_since = context.take_kept(&self.url).map_or_else(Instant::now, |ServingSince(since)| since);
        // No session is opened meanwhile, because the shutdown would wait for it.
        if state.phase() == Phase::Restarting {
            let limit = HumanDuration(state.smart_shutdown_timeout());
            let evidence = format!("its restart waits up to {limit} for open sessions; {}", state.describe());
            return Ok(Verified::NotYet { evidence });
        }
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = connect(&self.url, None, deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Ok(Verified::NotYet { evidence: format!("PostgreSQL is still in recovery; {}", state.describe()) });
        }
        let patience = match state.phase() {
            Phase::BeforeRestart => STANDBYS_TIME,
            _ if session.query_value(NEEDS_RESTART, deadline).await? == "t" => NOTICE_TIME,
            _ => Duration::ZERO,
        };
        if serving_since.elapsed() < patience {
            context.keep(&self.url, ServingSince(serving_since));
            let evidence = format!("it is promoted, and the operator has yet to restart it; {}", state.describe());
            return Ok(Verified::NotYet { evidence });
        }
        Ok(prove_writable(context, ConnectParams { url: &self.url, ca_file: None }, &session, deadline).await?)
    }
}

/// Removes a promotion token that has been used.
pub(super) struct ClearToken(Handle);

impl ClearToken {
    pub(super) fn new(params: &CloudnativepgCluster, clients: &Arc<Clients>) -> Result<Self, ParameterError> {
        Handle::new(params, clients).map(Self)
    }
}

impl Versioned for ClearToken {
    fn cluster(&self) -> &Cluster {
        &self.0.api
    }
}

impl TryAction for ClearToken {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.0.fetch_own(context).await?.promotion_token() {
            "" => Observed::Done { evidence: "it has no promotion token".into() },
            _ => Observed::NotDone { evidence: "it has a promotion token".into(), before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let state = self.0.fetch_own(context).await?;
        // Without its token, a cluster that still waits for it would be promoted at once.
        if state.promotion_token() != state.text("/status/lastPromotionToken") {
            return Err(Failure::retryable("the operator has not used the token yet").into());
        }
        self.0.patch(context, &state, &[], Some(json!({ "promotionToken": null }))).await?;
        Ok(Applied::Accepted { evidence: "spec.replica.promotionToken was removed".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.try_observe(context).await.map(as_verified)
    }
}
