//! The action shared by all Route 53 steps: reads the records of one name, writes them in one batch with the epoch, and
//! waits for the change.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use aws_sdk_route53::types::{Change, ChangeAction, ResourceRecordSet, RrType};
use futures::future::BoxFuture;
use serde_json::Value;

use super::api::HostedZone;
use super::listing::Listing;
use super::records::{
    Sentinel, build_change, checked_value, is_in_domain, longest_ttl, normalize_name, sentinel_value, swap_sentinel,
};
use super::settings::RecordScope;
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::action::router::Rewrite;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::readiness::{
    ONLY_DAEMON_MOVES, SERVICE_RULE, acceptable_finding, check_targets, finding_from_failure, left_behind,
    with_ttl_advice,
};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The changes of one batch.
pub(super) type Changes = Vec<(ChangeAction, ResourceRecordSet)>;

/// The desired state of the records of a name.
pub(super) trait DesiredRecords: Send + Sync + 'static {
    /// Identifies the affected records for operators, such as `A`.
    fn label(&self) -> String;

    /// Compares the existing records with the desired state, or explains why it cannot be reached.
    fn compare(&self, existing: &[ResourceRecordSet]) -> Result<RecordDiff, Failure>;

    /// Returns the changes that undo the step, or the reason why it must not be undone.
    fn undo_changes(&self, existing: &[ResourceRecordSet], before: &Value) -> Result<Changes, Failure>;
}

/// The difference between the existing and the desired records.
#[derive(Default)]
pub(super) struct RecordDiff {
    pub is_met: bool,
    /// True if one of the records does not exist yet.
    pub is_new: bool,
    /// Descriptions of the current and the desired state, for operators.
    pub current: String,
    pub desired: String,
    /// The record of the other IP version, if the step leaves it unchanged.
    pub other_family: Option<String>,
    /// A record whose health check lets Route 53 move the clients to a reserve by itself.
    pub health_checked: Option<String>,
    pub before: Value,
    pub changes: Changes,
    /// The change of the alias for the other IP version, which is made with them if Route 53 allows it.
    pub twin: Option<(ChangeAction, ResourceRecordSet)>,
    /// The targets that would receive traffic.
    pub targets: Vec<String>,
}

impl RecordDiff {
    /// Describes the current state, including an unchanged record of the other IP version, which may still point to the
    /// failed region.
    fn describe(&self, suffix: &str) -> String {
        let other_family = self
            .other_family
            .as_ref()
            .map(|other_family| format!("; this step leaves {other_family} as it is (`dual_stack = true` moves both)"));
        format!("{}{suffix}{}", self.current, other_family.unwrap_or_default())
    }

    /// Returns a finding for each way in which clients could reach another region than the active one.
    fn check_service_rules(&self, name: &str) -> impl Iterator<Item = Finding> {
        let fix = "point it to the same target, or set `dual_stack = true`";
        let health_checked = self.health_checked.as_ref().map(|record| {
            let problem = format!(
                "Route 53 checks the health of {record}, and would send the clients to a read-only standby: remove \
                 the health check, and turn off the evaluation of the target's health"
            );
            acceptable_finding(format!("records of {name}"), Aspect::Matches, &format!("{name}:health-check"), problem)
                .with(SERVICE_RULE, ONLY_DAEMON_MOVES)
        });
        self.other_family.as_ref().map(|record| left_behind(name, record, fix)).into_iter().chain(health_checked)
    }
}

/// Changes the records of a name, unless a newer epoch has changed them.
///
/// The record and a TXT record that holds the epoch are changed in one atomic batch. The batch deletes the TXT record
/// exactly as it was read, so nothing changes after a concurrent write. A record that already has the target, but an
/// older epoch marker or none, is written again: the marker prevents an older run that stalled between its permit and
/// its call from moving the record.
/// <https://docs.aws.amazon.com/Route53/latest/APIReference/API_ChangeResourceRecordSets.html>
///
/// `verify` waits for `INSYNC` as long as this process knows the change ID. After a crash it relies on the record as
/// the API lists it, and Route 53 usually takes up to 60 more seconds to reach all of its servers.
///
/// With accelerated recovery, a change that was pending when the control plane moved is lost, and must be sent again.
/// <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/accelerated-recovery.html>
pub(super) struct RecordAction {
    zone: String,
    region: String,
    name: String,
    desired: Box<dyn DesiredRecords>,
    /// The sentinel's name, or `None` if it is disabled.
    sentinel: Option<String>,
    clients: Arc<Clients>,
}

/// The current records of the name, with its sentinel.
struct ZoneState {
    sets: Vec<ResourceRecordSet>,
    diff: RecordDiff,
    sentinel: Option<Sentinel>,
}

impl RecordAction {
    pub(super) fn new(scope: &RecordScope<'_>, desired: impl DesiredRecords, clients: Arc<Clients>) -> Self {
        let name = normalize_name(scope.name);
        let sentinel = match scope.sentinel.as_deref() {
            None => Some(format!("_failoverd.{name}")),
            Some("") => None,
            Some(name) => Some(normalize_name(name)),
        };
        Self {
            zone: scope.zone_id().to_owned(),
            region: scope.api_region(),
            name,
            desired: Box::new(desired),
            sentinel,
            clients,
        }
    }

    pub(super) fn into_sentinel_rewrite(self) -> Option<SentinelRewrite> {
        Some(SentinelRewrite { name: self.sentinel.clone()?, records: self })
    }

    /// Returns the cache key for the ID of the last change.
    fn change_key(&self) -> String {
        format!("route53 {} {} {}", self.zone, self.name, self.desired.label())
    }

    async fn open_zone(&self, deadline: Instant) -> Result<HostedZone<'_>, Failure> {
        HostedZone::open(&self.clients, &self.region, &self.zone, deadline).await
    }

    /// Returns the records of the name, and the TXT record at the name of the sentinel.
    async fn fetch_records(
        &self,
        deadline: Instant,
    ) -> Result<(Vec<ResourceRecordSet>, Option<ResourceRecordSet>), Failure> {
        let with_name = |sets: &[ResourceRecordSet], name: &str| -> Vec<ResourceRecordSet> {
            sets.iter().filter(|set| normalize_name(set.name()) == name).cloned().collect()
        };
        let with_type =
            |sets: &[ResourceRecordSet], record: &RrType| sets.iter().find(|set| set.r#type() == record).cloned();
        // Names are sorted by their rightmost labels first, so the sentinel is listed with the record. That saves one
        // of the few calls per second that an account may make.
        let api = self.open_zone(deadline).await?;
        let Listing { sets: listed, is_complete } = api.list(&self.name).await?;
        let existing = with_name(&listed, &self.name);
        let sentinel_sets = match &self.sentinel {
            None => Vec::new(),
            Some(name) => match with_name(&listed, name) {
                matching if !matching.is_empty() || (is_complete && is_in_domain(name, &self.name)) => matching,
                _ => with_name(&api.list(name).await?.sets, name),
            },
        };
        if !is_complete && existing.len() == listed.len() {
            return Err(Failure::refused(format!(
                "{} has 100 or more records, which is more than a step changes",
                self.name
            )));
        }
        Ok((existing, with_type(&sentinel_sets, &RrType::Txt)))
    }

    async fn fetch_state(&self, deadline: Instant) -> Result<ZoneState, Failure> {
        let (sets, sentinel) = self.fetch_records(deadline).await?;
        let diff = self.desired.compare(&sets)?;
        Ok(ZoneState { sets, diff, sentinel: sentinel.as_ref().map(Sentinel::parse).transpose()? })
    }

    /// Returns the records of the name, and their epoch unless the sentinel is disabled or is not ours.
    pub(super) async fn fetch_with_epoch(
        &self,
        deadline: Instant,
    ) -> Result<(Vec<ResourceRecordSet>, Option<u64>), Failure> {
        let (sets, sentinel) = self.fetch_records(deadline).await?;
        let epoch = match sentinel {
            Some(set) => Sentinel::parse(&set).ok().map(|sentinel| sentinel.epoch),
            None if self.sentinel.is_some() => Some(0),
            None => None,
        };
        Ok((sets, epoch))
    }

    /// Reads the records, and fails if they were written under a higher epoch than this run's.
    async fn fetch_unless_fenced(&self, context: &ActionContext, deadline: Instant) -> ActionResult<ZoneState> {
        let zone = self.fetch_state(deadline).await?;
        if let Some(sentinel) = &zone.sentinel {
            context.check_epoch(&self.name, sentinel.epoch)?;
        }
        Ok(zone)
    }

    /// True if the sentinel already excludes older epochs. Always true in a dry run, or if the sentinel is disabled.
    fn is_epoch_marked(&self, context: &ActionContext, zone: &ZoneState) -> bool {
        let is_current = zone.sentinel.as_ref().is_some_and(|sentinel| sentinel.epoch >= context.epoch.0);
        is_current || self.sentinel.is_none() || context.run.is_none()
    }

    /// Changes the record and the sentinel in one batch.
    async fn send_change(
        &self,
        context: &ActionContext,
        zone: &ZoneState,
        changes: &Changes,
        description: &str,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let api = self.open_zone(deadline).await?;
        let changes = self
            .with_sentinel(context, zone, changes)
            .map_err(|error| Failure::refused(format!("route53: {error}")))?;
        self.clients.forget_change(&self.change_key());
        let id = match api.change(context, changes).await {
            Err(ActionError::Write(WriteFailure(failure))) if self.is_conflict(&failure, zone, deadline).await => {
                return Err(WriteFailure(Failure { kind: FailureKind::Again, ..failure }).into());
            }
            result => result?,
        };
        self.clients.remember_change(&self.change_key(), &id);
        Ok(Applied::Accepted { evidence: format!("Route 53 accepted {description} as change {id}") })
    }

    /// True if a batch was rejected because the records have changed since they were `read`. Route 53 uses the same
    /// code for a batch that it will never accept, such as an alias to a target that does not exist.
    async fn is_conflict(&self, failure: &Failure, read: &ZoneState, deadline: Instant) -> bool {
        if failure.code.as_deref() != Some("InvalidChangeBatch") {
            return false;
        }
        is_stale_batch(failure)
            || !self
                .fetch_state(deadline)
                .await
                .is_ok_and(|current| current.sets == read.sets && current.sentinel == read.sentinel)
    }

    fn with_sentinel(
        &self,
        context: &ActionContext,
        zone: &ZoneState,
        desired: &Changes,
    ) -> Result<Vec<Change>, aws_sdk_route53::error::BuildError> {
        let mut changes = match &self.sentinel {
            Some(name) => {
                swap_sentinel(name, zone.sentinel.as_ref(), &sentinel_value(context.epoch, context.run.as_ref()))?
            }
            None => Vec::new(),
        };
        for (action, set) in desired {
            changes.push(build_change(action.clone(), set.clone())?);
        }
        Ok(changes)
    }

    /// Checks whether the last change has reached all servers. Returns `None` if this process or Route 53 does not know
    /// its ID.
    async fn sync_status(&self, deadline: Instant) -> Option<Result<bool, Failure>> {
        let id = self.clients.last_change(&self.change_key())?;
        match async { self.open_zone(deadline).await?.is_in_sync(&id).await }.await {
            Err(failure) if failure.code.as_deref() == Some("NoSuchChange") => {
                self.clients.forget_change(&self.change_key());
                None
            }
            result => Some(result),
        }
    }
}

/// Replaces the sentinel with one of the same epoch, or creates one with epoch 0, which means the same as none.
pub(super) struct SentinelRewrite {
    name: String,
    records: RecordAction,
}

impl Rewrite for SentinelRewrite {
    fn rewrite<'a>(&'a self, context: &'a ActionContext) -> BoxFuture<'a, ActionResult<Applied>> {
        Box::pin(async move {
            let (records, deadline) = (&self.records, call_deadline(context, PHASE_TIMEOUT));
            let (_, sentinel) = records.fetch_records(deadline).await?;
            let sentinel = sentinel.as_ref().map(Sentinel::parse).transpose()?;
            let value = checked_value(sentinel.as_ref(), SystemTime::now());
            let changes = swap_sentinel(&self.name, sentinel.as_ref(), &value)
                .map_err(|error| Failure::refused(format!("route53: {error}")))?;
            match records.open_zone(deadline).await?.change(context, changes).await {
                Ok(id) => Ok(Applied::Accepted {
                    evidence: format!("Route 53 accepted the same epoch in {} as change {id}", self.name),
                }),
                Err(ActionError::Write(WriteFailure(failure))) if is_stale_batch(&failure) => {
                    Err(WriteFailure(Failure { kind: FailureKind::Again, ..failure }).into())
                }
                Err(error) => Err(error),
            }
        })
    }
}

/// True if Route 53 says that a record of the batch is not as it was read.
fn is_stale_batch(failure: &Failure) -> bool {
    let conflicts = ["Tried to delete resource record set", "Tried to create resource record set"];
    conflicts.iter().any(|phrase| failure.reason.contains(phrase))
}

impl TryAction for RecordAction {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.region, aws_sdk_route53::Client::new).await;
    }

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let record = format!("record {} {}", self.name, self.desired.label());
        let zone = self.fetch_state(call_deadline(&context.context, PHASE_TIMEOUT)).await;
        let ZoneState { diff, sets, .. } = zone.map_err(|failure| match failure.kind {
            FailureKind::Missing => Finding::not_ready(format!("zone {}", self.zone), Aspect::Exists, failure.reason),
            _ => finding_from_failure(&record, failure),
        })?;
        let finding = Finding::ready(&record, Aspect::Exists).with("zone", &self.zone).with("leads to", &diff.current);
        let finding = with_ttl_advice(finding, longest_ttl(&sets));
        let mut findings = vec![match &diff.other_family {
            // The record to be moved must exist. A new name is most likely a typo.
            _ if diff.is_new => {
                Finding::not_ready(record, Aspect::Exists, format!("there is no such record in the zone {}", self.zone))
            }
            Some(other_family) => finding.with("left as it is", other_family),
            None => finding,
        }];
        findings.extend(diff.check_service_rules(&self.name));
        findings.extend(check_targets(&diff.targets, &self.name, context).await);
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let zone = self.fetch_unless_fenced(context, deadline).await?;
        let (diff, before) = (&zone.diff, zone.diff.before.clone());
        if !diff.is_met {
            return Ok(Observed::NotDone { evidence: diff.describe(""), before });
        }
        if !self.is_epoch_marked(context, &zone) {
            return Ok(Observed::NotDone {
                evidence: format!("{} already; the mark of epoch {} is to be set", diff.current, context.epoch),
                before,
            });
        }
        Ok(match self.sync_status(deadline).await.transpose()? {
            Some(false) => Observed::InProgress { evidence: format!("{}; the change is pending", diff.current) },
            Some(true) | None => Observed::Done { evidence: diff.describe("") },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let zone = self.fetch_unless_fenced(context, deadline).await?;
        let RecordDiff { changes, twin, desired, .. } = &zone.diff;
        if let Some(twin) = twin {
            let both = changes.iter().chain([twin]).cloned().collect();
            let description = format!("{desired}, with its {} record,", twin.1.r#type().as_str());
            match self.send_change(context, &zone, &both, &description, deadline).await {
                // A policy that allows only one record type must not keep all clients where they are.
                Err(ActionError::Write(WriteFailure(failure)))
                    if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => {}
                result => return result,
            }
        }
        self.send_change(context, &zone, changes, desired, deadline).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        // Check the sync status first and on its own, because an account may make only ten calls per second. The
        // records are read only once the change has reached all servers.
        let in_sync = match self.sync_status(deadline).await.transpose()? {
            Some(false) => return Ok(Verified::NotYet { evidence: format!("{}; the change is pending", self.name) }),
            Some(true) => true,
            None => false,
        };
        let zone = self.fetch_unless_fenced(context, deadline).await?;
        if !zone.diff.is_met {
            let evidence = format!("{} does not point there", self.name);
            return Ok(if in_sync {
                context.not_under_way(evidence, STALE_READ)
            } else {
                Verified::Lost { reason: format!("{evidence}, and Route 53 knows no change that is pending") }
            });
        }
        let unconfirmed = ", as the API lists it; the change's id is unknown, so INSYNC was not checked";
        Ok(Verified::yes(zone.diff.describe(if in_sync { "; INSYNC" } else { unconfirmed })))
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let zone = self.fetch_unless_fenced(context, deadline).await?;
        let changes = self.desired.undo_changes(&zone.sets, before)?;
        if changes.is_empty() {
            return Ok(Applied::Accepted { evidence: "it is as before".into() });
        }
        self.send_change(context, &zone, &changes, &format!("the undo of {}", self.name), deadline).await
    }

    fn is_paced(&self) -> bool {
        true
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
