//! `rds.failover`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::{DbInstance, SourceType, Tag};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::aws::client as aws;
use crate::aws::rds::RdsFailover;
use crate::aws::rds::api::{fetch_instance, instance_outputs, paced_region};
use crate::aws::rds::status::{instance_status, is_serving, is_unrecoverable};
use crate::aws::rds::tags::{EPOCH_TAG, FAILOVER_TAG, check_epoch, sanitize_tag, tag_value};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// Maximum clock skew between this host and RDS. A failover that finished this shortly before the request counts as the
/// requested one, since another would move the instance back to the failed zone.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(60);

/// Fails a Multi-AZ instance over to its standby.
///
/// A failover leaves few traces: RDS emits events, and the zone changes, sometimes minutes later. So the instance is
/// first tagged with its zone and the time, and then rebooted. After a crash between the two calls, the marker exists
/// but neither the zone nor the events have changed, so the step is not done. After a crash following both calls, at
/// least one of them has changed.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/Concepts.MultiAZ.Failover.html>
pub struct Failover {
    params: RdsFailover,
    clients: Arc<Clients>,
}

/// The state before the failover, as recorded in [`FAILOVER_TAG`]: `RUN STEP ZONE TIME`.
#[derive(Debug, PartialEq)]
struct FailoverMarker {
    zone: String,
    at: Timestamp,
}

impl FailoverMarker {
    fn encode(context: &ActionContext, zone: &str, at: Timestamp) -> String {
        let run = context.run.as_ref().map_or("-", |run| run.as_str());
        let whole_seconds = at.strftime("%Y-%m-%dT%H:%M:%SZ");
        sanitize_tag(&format!(
            "{} {} {zone} {whole_seconds}",
            without_spaces(run),
            without_spaces(context.step.as_str())
        ))
    }

    /// Parses the tag. Returns `None` if it is malformed or belongs to another run or step.
    fn parse(text: &str, context: &ActionContext) -> Option<Self> {
        let [run, step, zone, at] = text.split(' ').collect::<Vec<_>>().try_into().ok()?;
        let is_same_run = context.run.as_ref().is_some_and(|id| run == sanitize_tag(&without_spaces(id.as_str())));
        let is_same_step = is_same_run && step == sanitize_tag(&without_spaces(context.step.as_str()));
        is_same_step.then(|| at.parse().ok().map(|at| Self { zone: zone.to_owned(), at })).flatten()
    }
}

fn without_spaces(text: &str) -> String {
    text.replace(' ', "_")
}

/// The progress of this step's failover.
enum Progress {
    /// The failover was not requested, or has left no trace yet.
    NotStarted,
    InProgress(String),
    Completed(String),
    /// RDS has abandoned the failover.
    Abandoned(String),
}

impl Failover {
    /// Creates the action.
    pub fn new(params: RdsFailover, clients: Arc<Clients>) -> Self {
        Self { params, clients }
    }

    async fn fetch_standalone(&self, deadline: Instant) -> Result<DbInstance, Failure> {
        let db_instance = fetch_instance(&self.clients, &self.params.region, &self.params.instance, deadline).await?;
        match db_instance.db_cluster_identifier().filter(|cluster| !cluster.is_empty()) {
            Some(cluster) => Err(Failure::refused(format!(
                "{} is a member of the cluster {cluster}: use `rds.failover_cluster`",
                self.params.instance
            ))),
            None => Ok(db_instance),
        }
    }

    /// Returns the messages of failover events since `from`, oldest first.
    async fn failover_events(&self, from: Timestamp, deadline: Instant) -> Result<Vec<String>, Failure> {
        let client = paced_region(&self.clients, &self.params.region, deadline).await?;
        let start = from.as_second();
        let request = client
            .api(aws_sdk_rds::Client::new)
            .describe_events()
            .source_type(SourceType::DbInstance)
            .source_identifier(self.params.instance.to_ascii_lowercase())
            .start_time(aws_sdk_rds::primitives::DateTime::from_secs(start))
            .event_categories("failover");
        let response = aws::call("rds DescribeEvents", deadline, request.send()).await?;
        let mut events = response.events.unwrap_or_default();
        events.retain(|event| {
            event.date().is_some_and(|date| date.secs() >= start)
                && event.event_categories().iter().any(|category| category == "failover")
        });
        events.sort_by_key(|event| event.date().map(|date| date.secs()));
        Ok(events.into_iter().filter_map(|event| event.message).map(|text| text.to_ascii_lowercase()).collect())
    }

    async fn progress(
        &self,
        context: &ActionContext,
        db_instance: &DbInstance,
        deadline: Instant,
    ) -> Result<Progress, Failure> {
        let Some(marker) = tag_value(db_instance, FAILOVER_TAG).and_then(|text| FailoverMarker::parse(text, context))
        else {
            return Ok(Progress::NotStarted);
        };
        let (name, current_zone) = (&self.params.instance, zone(db_instance));
        let is_available = is_serving(instance_status(db_instance));
        if current_zone != marker.zone && is_available {
            return Ok(Progress::Completed(format!(
                "{name} is available in {current_zone}, and was in {}",
                marker.zone
            )));
        }
        let events = self.failover_events(marker.at.checked_sub(MAX_CLOCK_SKEW).unwrap_or(marker.at), deadline).await?;
        let has_event = |keyword: &str| events.iter().any(|event| event.contains(keyword));
        Ok(if has_event("completed") && is_available {
            Progress::Completed(format!(
                "{name} is available, and RDS tells of a failover completed since {}",
                marker.at
            ))
        } else if has_event("abandoning") {
            Progress::Abandoned(format!("RDS gave the failover of {name} up: one has occurred recently"))
        } else if current_zone != marker.zone
            || has_event("started")
            || has_event("completed")
            || instance_status(db_instance) == "rebooting"
        {
            Progress::InProgress(format!(
                "{name} is {} in {current_zone}, and was in {}",
                instance_status(db_instance),
                marker.zone
            ))
        } else {
            Progress::NotStarted
        })
    }

    /// Returns the reason why RDS would refuse the failover.
    fn find_blocker(&self, db_instance: &DbInstance) -> Option<Failure> {
        let name = &self.params.instance;
        if is_unrecoverable(instance_status(db_instance)) {
            return Some(Failure::refused(format!("{name} is {}", instance_status(db_instance))));
        }
        if db_instance.multi_az() != Some(true) {
            return Some(Failure::refused(format!(
                "{name} is not Multi-AZ: it has no standby to go over to; promote a read replica or restore it instead"
            )));
        }
        (instance_status(db_instance) != "available").then(|| {
            Failure::retryable(format!("{name} is {}; it has to be available first", instance_status(db_instance)))
        })
    }
}

fn zone(db_instance: &DbInstance) -> &str {
    db_instance.availability_zone().unwrap_or("unknown")
}

impl Action for Failover {
    async fn warm(&self) {
        if let Ok(region) = self.clients.aws(&self.params.region, Instant::now() + READ_TIMEOUT).await {
            region.api(aws_sdk_rds::Client::new);
        }
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetched = async {
            let db_instance = self.fetch_standalone(deadline).await?;
            let progress = self.progress(context, &db_instance, deadline).await?;
            Ok((db_instance, progress))
        };
        let (db_instance, progress) = match fetched.await {
            Ok(fetched) => fetched,
            Err(failure) => return Failure::into_observed(failure),
        };
        match progress {
            Progress::Completed(evidence) => Observed::Done { evidence },
            Progress::InProgress(evidence) => Observed::InProgress { evidence },
            Progress::Abandoned(reason) => Observed::Impossible { reason },
            Progress::NotStarted => match self.find_blocker(&db_instance) {
                Some(failure) => failure.into_observed(),
                None => Observed::NotDone {
                    evidence: format!(
                        "{} is available in {}, with a standby",
                        self.params.instance,
                        zone(&db_instance)
                    ),
                    before: serde_json::json!({ "zone": zone(&db_instance) }),
                },
            },
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let db_instance = self.fetch_standalone(deadline).await?;
            check_epoch(context, &self.params.instance, db_instance.tag_list())?;
            // The observation may have been a stale read, and a second failover would move the instance back to the old
            // zone.
            if let Progress::InProgress(evidence) | Progress::Completed(evidence) =
                self.progress(context, &db_instance, deadline).await?
            {
                return Err(Failure::retryable(evidence));
            }
            match self.find_blocker(&db_instance) {
                Some(failure) => Err(failure),
                None => Ok((db_instance, paced_region(&self.clients, &self.params.region, deadline).await?)),
            }
        };
        let (db_instance, region) = match prepared.await {
            Ok(prepared) => prepared,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let marker = Tag::builder()
            .key(FAILOVER_TAG)
            .value(FailoverMarker::encode(context, zone(&db_instance), Timestamp::now()))
            .build();
        let request = region
            .api(aws_sdk_rds::Client::new)
            .add_tags_to_resource()
            .set_resource_name(db_instance.db_instance_arn().map(str::to_owned))
            .tags(marker)
            .tags(Tag::builder().key(EPOCH_TAG).value(context.epoch.to_string()).build());
        context.permit()?;
        // Never fail over without the marker, or a crash could cause a second failover.
        if let Err(failure) = aws::call("rds AddTagsToResource", deadline, request.send()).await {
            return Ok(failure.into_applied());
        }
        let region = match paced_region(&self.clients, &self.params.region, deadline).await {
            Ok(region) => region,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let request = region
            .api(aws_sdk_rds::Client::new)
            .reboot_db_instance()
            .db_instance_identifier(&self.params.instance)
            .force_failover(true);
        context.permit()?;
        Ok(match aws::call("rds RebootDBInstance", deadline, request.send()).await {
            Ok(_) => Applied::Accepted {
                evidence: format!("RDS took the failover of {} away from {}", self.params.instance, zone(&db_instance)),
            },
            Err(failure) => failure.into_applied(),
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetched = async {
            let db_instance = self.fetch_standalone(deadline).await?;
            let progress = self.progress(context, &db_instance, deadline).await?;
            Ok((db_instance, progress))
        };
        let (db_instance, progress) = match fetched.await {
            Ok(fetched) => fetched,
            Err(failure) => return Failure::into_verified(failure),
        };
        match progress {
            _ if is_unrecoverable(instance_status(&db_instance)) => {
                Verified::Failed { reason: format!("{} is {}", self.params.instance, instance_status(&db_instance)) }
            }
            Progress::Completed(evidence) => match instance_outputs(&db_instance) {
                Some(outputs) => Verified::Yes { evidence, outputs },
                None => Verified::NotYet { evidence: format!("{evidence}, and has no endpoint yet") },
            },
            Progress::Abandoned(reason) => Verified::Failed { reason },
            Progress::InProgress(evidence) => Verified::NotYet { evidence },
            Progress::NotStarted => Verified::NotYet {
                evidence: format!(
                    "{} is {} in {} still",
                    self.params.instance,
                    instance_status(&db_instance),
                    zone(&db_instance)
                ),
            },
        }
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
