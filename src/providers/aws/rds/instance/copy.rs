//! `rds.restore_copy` and `rds.remove_copy`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::primitives::DateTime;
use aws_sdk_rds::types::{DbInstance, DbInstanceAutomatedBackup};
use jiff::Timestamp;
use serde_json::Value;

use super::discard::{discard, is_deleting};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::api::{fetch_instance, find_instance, instance_outputs, paced_client};
use crate::aws::rds::backups::{MAX_SNAPSHOT_PAGES, parse_restore_time, to_timestamp};
use crate::aws::rds::placement::Placement;
use crate::aws::rds::settings::copy::{COPY_WORD, RdsRemoveCopy, RdsRestoreCopy, RdsSite};
use crate::aws::rds::settings::rejoin::{RETIRED, derived_name};
use crate::aws::rds::status::{instance_status, is_serving, is_unrecoverable};
use crate::aws::rds::tags::{SOURCE_TAG, creation_tags, is_created_by_step, tag_value};
use crate::postgres::backup::copy_check::find_problem;
use crate::postgres::client::connect_in;
use crate::sdk::action::added::added_action;
use crate::sdk::action::phases::{READ_TIMEOUT, as_verified, call_deadline, check_backup_age, single_output};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::config::values::secret::ServerUrl;
use crate::sdk::config::{Secret, SecretText};
use crate::sdk::hex::sha256_prefix;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::retention::TAKEN;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::execution::step::{COPY, DISPOSABLE};
use model::{Applied, Aspect, Finding, HumanDuration, Observed, Verified};

/// RDS uploads the log every five minutes. If the newest time is much older, that has stopped.
const MAX_LAG: HumanDuration = HumanDuration::secs(3600);

added_action!(RdsRestoreCopy => RestoreCopy);
added_action!(RdsRemoveCopy => RemoveCopy);

/// Returns the identifier of the copy that the step of `context` makes at a site.
fn copy_name(site: &RdsSite, context: &ActionContext) -> String {
    let run = context.run.as_ref().map_or("dry-run", |run| run.as_str());
    derived_name(&site.instance, COPY_WORD, &sha256_prefix(format!("{run}/{}", context.step), 4))
}

/// Looks for the step's copy at each site in turn.
async fn find_copy<'s>(
    clients: &Clients,
    sites: &'s [RdsSite],
    context: &ActionContext,
) -> Result<Option<(&'s str, DbInstance)>, Failure> {
    for site in sites {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        if let Some(instance) = find_instance(clients, &site.region, &copy_name(site, context), deadline).await? {
            return Ok(Some((&site.region, instance)));
        }
    }
    Ok(None)
}

async fn remove(clients: &Clients, sites: &[RdsSite], context: &ActionContext) -> ActionResult<Applied> {
    match find_copy(clients, sites, context).await? {
        Some((region, copy)) => discard(clients, context, (region, &copy), call_deadline(context, PHASE_TIMEOUT)).await,
        None => Ok(Applied::Accepted { evidence: "no copy is left".into() }),
    }
}

/// The backups that a copy is restored from.
struct Source<'s> {
    site: &'s RdsSite,
    instance: String,
    /// The resource ID, for the retained backups of an instance that is deleted.
    retained: Option<String>,
    time: Timestamp,
}

fn covers(backup: &DbInstanceAutomatedBackup, time: Timestamp) -> bool {
    backup.restore_window().is_some_and(|window| {
        let [earliest, latest] = [window.earliest_time(), window.latest_time()].map(|end| end.and_then(to_timestamp));
        earliest.is_some_and(|earliest| earliest <= time) && latest.is_some_and(|latest| time <= latest)
    })
}

/// Returns the backups that hold the service's data as of `time`, among those of its instances and their retired
/// predecessors. A retired instance goes on taking backups of its old data, so the instance that was created last counts:
/// it was the primary then, or a replica of it.
fn choose_backup<'s>(
    backups: impl IntoIterator<Item = (&'s RdsSite, DbInstanceAutomatedBackup)>,
    time: Timestamp,
) -> Option<Source<'s>> {
    let is_of_service = |(site, backup): &(&RdsSite, DbInstanceAutomatedBackup)| {
        let name = backup.db_instance_identifier().unwrap_or_default();
        let is_replicated = backup.region().is_some_and(|region| region != site.region);
        let is_retired = name.starts_with(&derived_name(&site.instance, RETIRED, ""));
        !is_replicated && (name.eq_ignore_ascii_case(&site.instance) || is_retired)
    };
    let candidates = backups.into_iter().filter(is_of_service).filter(|(_, backup)| covers(backup, time));
    let (site, backup) = candidates.max_by_key(|(_, backup)| backup.instance_create_time().and_then(to_timestamp))?;
    let retained = if backup.status() == Some("retained") { backup.dbi_resource_id } else { None };
    Some(Source { site, instance: backup.db_instance_identifier?, retained, time })
}

struct RestoreCopy {
    params: RdsRestoreCopy,
    clients: Arc<Clients>,
}

impl RestoreCopy {
    async fn list_backups(
        &self,
        region: &str,
        instance: Option<&str>,
        deadline: Instant,
    ) -> Result<Vec<DbInstanceAutomatedBackup>, Failure> {
        let (mut backups, mut marker) = (Vec::new(), None);
        for _ in 0..MAX_SNAPSHOT_PAGES {
            let client = paced_client(&self.clients, region, deadline).await?;
            let request = client.describe_db_instance_automated_backups().max_records(100).set_marker(marker);
            let request = request.set_db_instance_identifier(instance.map(str::to_owned));
            let response = match aws::read("rds DescribeDBInstanceAutomatedBackups", deadline, request.send()).await {
                Err(failure) if failure.kind == FailureKind::Missing => break,
                response => response?,
            };
            backups.extend(response.db_instance_automated_backups.unwrap_or_default());
            marker = response.marker.filter(|marker| !marker.is_empty());
            if marker.is_none() {
                break;
            }
        }
        Ok(backups)
    }

    /// Returns the primary's own backups, unless the time is from before they begin.
    async fn source_at_primary(&self, deadline: Instant) -> Result<Option<Source<'_>>, Failure> {
        let site = self.params.sites.first().ok_or_else(|| Failure::refused("no instance is named"))?;
        let (name, wanted) = (&site.instance, parse_restore_time(&self.params.time)?);
        let primary = fetch_instance(&self.clients, &site.region, name, deadline).await?;
        if let Some(time) = wanted {
            let backups = self.list_backups(&site.region, Some(name), deadline).await?;
            let own = backups.iter().find(|backup| backup.dbi_resource_id == primary.dbi_resource_id);
            let earliest = own.and_then(|backup| backup.restore_window()?.earliest_time());
            if earliest.or(primary.instance_create_time()).and_then(to_timestamp).is_some_and(|start| time < start) {
                return Ok(None);
            }
        }
        let Some(latest) = primary.latest_restorable_time().and_then(to_timestamp) else {
            return Err(Failure::refused(format!("{name} has no automated backups: give it a retention period")));
        };
        match wanted {
            Some(time) if time > Timestamp::now() => return Err(Failure::refused(format!("{time} is in the future"))),
            Some(time) if time <= latest => {}
            _ => check_backup_age(&format!("the latest restorable time of {name}"), Some(latest), Some(MAX_LAG))?,
        }
        if let Some(time) = wanted.filter(|time| *time > latest) {
            return Err(Failure::retryable(format!("the backups of {name} reach {latest}; waiting for {time}")));
        }
        Ok(Some(Source { site, instance: name.clone(), retained: None, time: wanted.unwrap_or(latest) }))
    }

    async fn choose_source(&self, deadline: Instant) -> Result<Source<'_>, Failure> {
        if let Some(source) = self.source_at_primary(deadline).await? {
            return Ok(source);
        }
        let mut backups = Vec::new();
        for site in &self.params.sites {
            backups.extend(self.list_backups(&site.region, None, deadline).await?.into_iter().map(|own| (site, own)));
        }
        let time = &self.params.time;
        let source = parse_restore_time(time)?.and_then(|time| choose_backup(backups, time));
        source.ok_or_else(|| {
            Failure::refused(format!("no backup of the primary or of a former one reaches back to {time}"))
        })
    }

    /// Refuses a copy that would subscribe. It could take the changes that the live server has yet to get.
    async fn check_subscriptions(&self, site: &RdsSite, deadline: Instant) -> Result<(), Failure> {
        if site.parameter_group.is_some() {
            return Ok(());
        }
        let RdsRestoreCopy { url, ca_file, database, .. } = &self.params;
        let live = connect_in(url, ca_file.as_deref(), database.as_deref(), deadline).await?;
        match live.query_count("SELECT count(*) FROM pg_subscription WHERE subenabled", deadline).await? {
            0 => Ok(()),
            _ => Err(Failure::refused(
                "the server has subscriptions, which a copy would start too: name a `parameter_group` with \
                 `max_logical_replication_workers = 0`",
            )),
        }
    }

    /// Another region may be lost, so it is asked only if the copy can be there.
    async fn find_copy(&self, context: &ActionContext) -> Result<Option<DbInstance>, Failure> {
        let Some((primary, others)) = self.params.sites.split_at_checked(1) else { return Ok(None) };
        let mut found = find_copy(&self.clients, primary, context).await?;
        if found.is_none()
            && !others.is_empty()
            && self.source_at_primary(call_deadline(context, PHASE_TIMEOUT)).await?.is_none()
        {
            found = find_copy(&self.clients, others, context).await?;
        }
        match found {
            Some((_, copy)) if !is_created_by_step(&copy, context) => {
                let name = copy.db_instance_identifier().unwrap_or_default();
                Err(Failure::refused(format!("there is a DB instance {name} already, which this run has not made")))
            }
            found => Ok(found.map(|(_, copy)| copy)),
        }
    }

    async fn find_problem(&self, context: &ActionContext, address: &str) -> Result<Option<String>, Failure> {
        let RdsRestoreCopy { url, ca_file, database, check, .. } = &self.params;
        let url = SecretText::Reference(Secret::At(Box::new(ServerUrl { url: url.clone(), host: address.to_owned() })));
        let login = call_deadline(context, READ_TIMEOUT);
        match connect_in(&url, ca_file.as_deref(), database.as_deref(), login).await {
            Ok(copy) => find_problem(&copy, check.as_deref(), call_deadline(context, Duration::MAX)).await,
            Err(failure) if matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => Err(failure),
            Err(failure) => {
                Ok(Some(format!("the copy refuses the login, which must have worked at that time: {failure}")))
            }
        }
    }
}

impl TryAction for RestoreCopy {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let deadline = call_deadline(&ready.context, PHASE_TIMEOUT);
        let checked = async { self.check_subscriptions(self.choose_source(deadline).await?.site, deadline).await };
        match checked.await {
            Ok(()) => Ok(vec![Finding::ready(&ready.subject, Aspect::Fresh)]),
            Err(failure) if failure.kind == FailureKind::Refused => {
                Err(Finding::not_ready(&ready.subject, Aspect::Fresh, failure.reason))
            }
            Err(failure) => Err(finding_from_failure(&ready.subject, failure)),
        }
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.find_copy(context).await? {
            None => Observed::NotDone { evidence: "there is no copy".into(), before: COPY.into() },
            Some(copy) => Observed::InProgress { evidence: format!("the copy is {}", instance_status(&copy)) },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let Source { site, instance, retained, time } = self.choose_source(deadline).await?;
        self.check_subscriptions(site, deadline).await?;
        // A retired instance has the security group of its fence.
        let current = fetch_instance(&self.clients, &site.region, &site.instance, deadline).await?;
        let (placement, name) = (Placement::from_instance(&current, None), copy_name(site, context));
        let is_latest = parse_restore_time(&self.params.time).map_err(Failure::from)?.is_none();
        let request = paced_client(&self.clients, &site.region, deadline)
            .await?
            .restore_db_instance_to_point_in_time()
            .set_source_db_instance_identifier(if retained.is_none() { Some(instance.clone()) } else { None })
            .set_source_dbi_resource_id(retained)
            .target_db_instance_identifier(&name)
            .set_use_latest_restorable_time(is_latest.then_some(true))
            .set_restore_time((!is_latest).then(|| DateTime::from_secs(time.as_second())))
            .set_db_subnet_group_name(placement.subnet_group.clone())
            .set_vpc_security_group_ids(placement.security_group_ids())
            .set_db_parameter_group_name(site.parameter_group.clone())
            .set_publicly_accessible(placement.publicly_accessible)
            .multi_az(false)
            .deletion_protection(false)
            .set_tags(Some(creation_tags(context, &time.to_string(), &BTreeMap::new())));
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds RestoreDBInstanceToPointInTime", deadline, request.send()).await?;
        Ok(Applied::Accepted { evidence: format!("RDS is restoring {name} in {} from {instance}", site.region) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let Some(copy) = self.find_copy(context).await? else {
            return Ok(context.not_under_way("the copy is not listed yet".into(), LATE_START));
        };
        let (name, status) = (copy.db_instance_identifier().unwrap_or_default(), instance_status(&copy));
        let evidence = format!("{name} is {status}");
        if is_unrecoverable(status) || is_deleting(&copy) {
            return Ok(Verified::Failed { reason: evidence });
        }
        let Some(endpoint) = instance_outputs(&copy).filter(|_| is_serving(status)) else {
            return Ok(Verified::NotYet { evidence });
        };
        let address = format!("{}:{}", endpoint["endpoint"], endpoint["port"]);
        if let Some(reason) = self.find_problem(context, &address).await? {
            return Ok(Verified::Failed { reason });
        }
        let (mut outputs, time) =
            (single_output("address", &address), tag_value(&copy, SOURCE_TAG).unwrap_or("unknown"));
        outputs.insert(TAKEN.name.into(), time.to_owned());
        Ok(Verified::Yes { evidence: format!("{name} has the data as of {time}"), outputs })
    }

    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        remove(&self.clients, &self.params.sites, context).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}

struct RemoveCopy {
    params: RdsRemoveCopy,
    clients: Arc<Clients>,
}

impl RemoveCopy {
    /// Returns the context of the step that has made the copy, whose name is in its identifier and its tags.
    fn maker(&self, context: &ActionContext) -> ActionContext {
        ActionContext { step: self.params.of.as_str().into(), ..context.clone() }
    }
}

impl TryAction for RemoveCopy {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let maker = self.maker(context);
        let copy = find_copy(&self.clients, &self.params.sites, &maker).await?;
        Ok(match copy.filter(|(_, copy)| is_created_by_step(copy, &maker) && !is_deleting(copy)) {
            Some(_) => Observed::NotDone { evidence: "the copy exists".into(), before: DISPOSABLE.into() },
            None => Observed::Done { evidence: "the copy is deleted, or RDS is deleting it".into() },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        remove(&self.clients, &self.params.sites, &self.maker(context)).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(as_verified(self.try_observe(context).await?))
    }

    async fn try_compensate(&self, _context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        Ok(Applied::Accepted { evidence: "the copy stays removed".into() })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(5)
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_rds::types::RestoreWindow;

    use super::*;

    #[test]
    fn time_before_a_failover_is_restored_from_the_primary_of_that_time() {
        let site = |region: &str| RdsSite { region: region.into(), instance: "shop".into(), parameter_group: None };
        let (east, west) = (site("east"), site("west"));
        let backup = |name: &str, created, earliest, latest| {
            let [created, earliest, latest] = [created, earliest, latest].map(DateTime::from_secs);
            DbInstanceAutomatedBackup::builder()
                .db_instance_identifier(name)
                .instance_create_time(created)
                .restore_window(RestoreWindow::builder().earliest_time(earliest).latest_time(latest).build())
        };
        let backups = [
            (&east, backup("shop-retired-1", 0, 10, 900).build()),
            (&west, backup("shop-retired-2", 5, 100, 300).status("retained").dbi_resource_id("db-2").build()),
            (&east, backup("shop-staging", 50, 50, 900).build()),
        ];
        let chosen = |seconds| {
            let source = choose_backup(backups.clone(), Timestamp::from_second(seconds).unwrap())?;
            Some((source.site.region.as_str(), source.instance, source.retained))
        };
        assert_eq!(chosen(5), None);
        assert_eq!(chosen(60), Some(("east", "shop-retired-1".into(), None)));
        assert_eq!(chosen(200), Some(("west", "shop-retired-2".into(), Some("db-2".into()))));
    }
}
