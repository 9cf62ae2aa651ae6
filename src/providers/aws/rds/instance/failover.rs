//! `rds.failover`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_rds::types::{DbInstance, SourceType};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::LATE_START;
use crate::aws::rds::RdsFailover;
use crate::aws::rds::api::{fetch_instance, instance_outputs, paced_client};
use crate::aws::rds::status::{instance_status, is_serving, is_unrecoverable, parent_cluster};
use crate::aws::rds::tags::{FAILOVER_TAG, add_tags, check_epoch, epoch_tag, new_tag, sanitize_tag, tag_value};
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Applied, Observed, Verified};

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
enum Stage {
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
        match parent_cluster(&db_instance) {
            Some(cluster) => Err(Failure::refused(format!(
                "{} is a member of the cluster {cluster}: use `rds.failover_cluster`",
                self.params.instance
            ))),
            None => Ok(db_instance),
        }
    }

    /// Returns the messages of failover events since `from`, oldest first.
    async fn failover_events(&self, from: Timestamp, deadline: Instant) -> Result<Vec<String>, Failure> {
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let start = from.as_second();
        let request = client
            .describe_events()
            .source_type(SourceType::DbInstance)
            .source_identifier(self.params.instance.to_ascii_lowercase())
            .start_time(aws_sdk_rds::primitives::DateTime::from_secs(start))
            .event_categories("failover");
        let response = aws::read("rds DescribeEvents", deadline, request.send()).await?;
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
    ) -> Result<Stage, Failure> {
        let Some(marker) = tag_value(db_instance, FAILOVER_TAG).and_then(|text| FailoverMarker::parse(text, context))
        else {
            return Ok(Stage::NotStarted);
        };
        let (name, current_zone) = (&self.params.instance, zone(db_instance));
        let is_available = is_serving(instance_status(db_instance));
        if current_zone != marker.zone && is_available {
            return Ok(Stage::Completed(format!("{name} is available in {current_zone}, and was in {}", marker.zone)));
        }
        let events = self.failover_events(marker.at.checked_sub(MAX_CLOCK_SKEW).unwrap_or(marker.at), deadline).await?;
        let has_event = |keyword: &str| events.iter().any(|event| event.contains(keyword));
        Ok(if has_event("completed") && is_available {
            Stage::Completed(format!("{name} is available, and RDS reports a failover completed since {}", marker.at))
        } else if has_event("abandoning") {
            Stage::Abandoned(format!("RDS abandoned the failover of {name}: one has occurred recently"))
        } else if current_zone != marker.zone
            || has_event("started")
            || has_event("completed")
            || instance_status(db_instance) == "rebooting"
        {
            Stage::InProgress(format!(
                "{name} is {} in {current_zone}, and was in {}",
                instance_status(db_instance),
                marker.zone
            ))
        } else {
            Stage::NotStarted
        })
    }

    /// Fails if RDS would refuse the failover.
    fn check_preconditions(&self, db_instance: &DbInstance) -> Result<(), Failure> {
        let name = &self.params.instance;
        match instance_status(db_instance) {
            status if is_unrecoverable(status) => Err(Failure::refused(format!("{name} is {status}"))),
            _ if db_instance.multi_az() != Some(true) => Err(Failure::refused(format!(
                "{name} is not Multi-AZ: it has no standby to fail over to; promote a read replica or restore it instead"
            ))),
            "available" => Ok(()),
            status => Err(Failure::retryable(format!("{name} is {status}; it must be available first"))),
        }
    }
}

fn zone(db_instance: &DbInstance) -> &str {
    db_instance.availability_zone().unwrap_or("unknown")
}

impl TryAction for Failover {
    async fn warm(&self) {
        aws::warm(&self.clients, &self.params.region, aws_sdk_rds::Client::new).await;
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let db_instance = self.fetch_standalone(deadline).await?;
        Ok(match self.progress(context, &db_instance, deadline).await? {
            Stage::Completed(evidence) => Observed::Done { evidence },
            Stage::InProgress(evidence) => Observed::InProgress { evidence },
            Stage::Abandoned(reason) => Observed::Impossible { reason },
            Stage::NotStarted => {
                self.check_preconditions(&db_instance)?;
                Observed::NotDone {
                    evidence: format!(
                        "{} is available in {}, with a standby",
                        self.params.instance,
                        zone(&db_instance)
                    ),
                    before: serde_json::json!({ "zone": zone(&db_instance) }),
                }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);

        let db_instance = self.fetch_standalone(deadline).await?;
        check_epoch(context, &self.params.instance, db_instance.tag_list())?;
        // The observation may have been a stale read, and a second failover would move the instance back to the old
        // zone.
        if let Stage::InProgress(evidence) | Stage::Completed(evidence) =
            self.progress(context, &db_instance, deadline).await?
        {
            return Err(Failure::retryable(evidence).into());
        }
        self.check_preconditions(&db_instance)?;
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let marker = new_tag(FAILOVER_TAG, FailoverMarker::encode(context, zone(&db_instance), Timestamp::now()));
        // Never fail over without the marker, or a crash could cause a second failover.
        let permit = context.acquire_permit()?;
        add_tags(permit, &client, db_instance.db_instance_arn(), vec![marker, epoch_tag(context)], deadline).await?;
        let client = paced_client(&self.clients, &self.params.region, deadline).await?;
        let request = client.reboot_db_instance().db_instance_identifier(&self.params.instance).force_failover(true);
        let permit = context.acquire_permit()?;
        aws::write(permit, "rds RebootDBInstance", deadline, request.send()).await?;
        Ok(Applied::Accepted {
            evidence: format!("RDS accepted the failover of {} away from {}", self.params.instance, zone(&db_instance)),
        })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let db_instance = self.fetch_standalone(deadline).await?;
        let progress = self.progress(context, &db_instance, deadline).await?;
        Ok(match progress {
            _ if is_unrecoverable(instance_status(&db_instance)) => {
                Verified::Failed { reason: format!("{} is {}", self.params.instance, instance_status(&db_instance)) }
            }
            Stage::Completed(evidence) => match instance_outputs(&db_instance) {
                Some(outputs) => Verified::Yes { evidence, outputs },
                None => Verified::NotYet { evidence: format!("{evidence}, and has no endpoint yet") },
            },
            Stage::Abandoned(reason) => Verified::Failed { reason },
            Stage::InProgress(evidence) => Verified::NotYet { evidence },
            Stage::NotStarted => {
                let (name, status) = (&self.params.instance, instance_status(&db_instance));
                // Without the events, only the new zone shows the failover, and that shows minutes late.
                context.not_under_way(format!("{name} is {status} in {} still", zone(&db_instance)), LATE_START * 2)
            }
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
