//! Reads from the events of a DB instance whether RDS is failing it over or recovering it. Its status can stay
//! `available` meanwhile.
//! <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_Events.Messages.html>

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::{Event, SourceType};

use crate::aws;
use crate::aws::probe_client::{AwsProbeClient, for_probe, if_prompt};
use crate::sdk::clients::reader::{Answers, Batch, Batching, CALL_TIMEOUT, Reader};
use crate::sdk::clients::{Failure, LimitedApi};
use model::{CauseKind, ProbeObservation};

const OPERATION: &str = "rds DescribeEvents";
/// Older events are not read, so work whose end was never reported counts as over after this time.
const WINDOW_MINUTES: i32 = 20;
/// The pause after a refusal, so that a policy without the permission does not fill the account's audit log.
const PAUSE_WHEN_DENIED: Duration = Duration::from_secs(600);

/// The reader of one probe.
#[derive(Default)]
pub(super) struct RepairEvents {
    denied_at: Mutex<Option<Instant>>,
}

impl RepairEvents {
    /// True if a failover or a recovery has started and not ended. Events that cannot be read leave it to the status.
    pub(super) async fn is_repairing(&self, account: &AwsProbeClient, instance: &str, deadline: Instant) -> bool {
        let denied_at = || self.denied_at.lock().unwrap_or_else(PoisonError::into_inner);
        if denied_at().is_some_and(|at| at.elapsed() < PAUSE_WHEN_DENIED) {
            return false;
        }
        let (now, key) = (Instant::now(), instance.to_ascii_lowercase());
        let Some(read) = if_prompt(deadline, for_probe(fetch(account, &key, now + CALL_TIMEOUT))).await else {
            return reader(account).last_known(&key).unwrap_or(false);
        };
        match read {
            Ok(is_open) => is_open,
            Err(error) => {
                let observation = ProbeObservation::from(error);
                if let Some(cause) = observation.cause().filter(|cause| cause.kind == CauseKind::LocalPermission)
                    && denied_at().replace(now).is_none()
                {
                    tracing::warn!("the events of {instance} cannot be read: {}", cause.detail);
                }
                false
            }
        }
    }
}

fn reader(account: &AwsProbeClient) -> Arc<Reader<bool>> {
    account.clients.reader(LimitedApi::aws("rds", &account.region), OPERATION, "", Batching::Always)
}

async fn fetch(account: &AwsProbeClient, key: &str, deadline: Instant) -> Result<bool, Failure> {
    let client = account.clients.aws(&account.region, deadline).await?.api(Client::new);
    reader(account).get(key, deadline, client, fetch_batch).await
}

/// Without an identifier, RDS lists the events of all instances.
async fn fetch_batch(client: Client, batch: Batch) -> Result<Answers<bool>, Failure> {
    let request = client
        .describe_events()
        .source_type(SourceType::DbInstance)
        .set_source_identifier(batch.only().map(str::to_owned))
        .event_categories("failover")
        .event_categories("recovery")
        .duration(WINDOW_MINUTES);
    let events = batch.all_pages(|marker| async {
        let page = aws::read(OPERATION, batch.deadline, request.clone().set_marker(marker).send()).await?;
        Ok((page.events, page.marker))
    });
    let mut by_instance: HashMap<&str, Vec<Event>> = batch.keys.iter().map(|key| (key.as_str(), Vec::new())).collect();
    for event in events.await? {
        if let Some(own) = by_instance.get_mut(event.source_identifier().unwrap_or_default()) {
            own.push(event);
        }
    }
    Ok(by_instance.into_iter().map(|(instance, events)| (instance.to_owned(), Ok(is_open(&events)))).collect())
}

/// What an event says about the work. Of two at the same time, the end is the later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Started,
    Ended,
}

/// The API gives the message of an event, but not its ID.
fn phase(message: &str) -> Option<Phase> {
    let message = message.to_ascii_lowercase();
    let has_word = |word: &str| message.split(|c: char| !c.is_ascii_alphabetic()).any(|other| other == word);
    if !has_word("failover") && !has_word("recovery") {
        None
    } else if ["complete", "completed", "failed", "abandoning"].into_iter().any(has_word) {
        Some(Phase::Ended)
    } else {
        has_word("started").then_some(Phase::Started)
    }
}

fn is_open(events: &[Event]) -> bool {
    let phases = events.iter().filter_map(|event| Some((event.date()?.as_nanos(), phase(event.message()?)?)));
    phases.max().is_some_and(|(_, phase)| phase == Phase::Started)
}

#[cfg(test)]
mod tests {
    use aws_sdk_rds::primitives::DateTime;

    use super::*;

    #[test]
    fn work_is_open_from_its_start_to_its_end() {
        let recovery = "Recovery of the DB instance has started. Recovery time will vary with the amount of data.";
        let (started, completed) = ("Multi-AZ instance failover started. ", "Multi-AZ instance failover completed");
        for (events, expected) in [
            (&[][..], false),
            (&[(1, started)], true),
            (&[(1, started), (2, "DB instance restarted")], true),
            (&[(2, completed), (1, started)], false),
            (&[(1, completed), (1, started)], false),
            (&[(1, completed), (2, recovery)], true),
            (&[(1, recovery), (2, "Recovery of the DB instance is complete.")], false),
            (&[(1, "DB instance started")], false),
        ] {
            let event =
                |&(at, message): &(i64, &str)| Event::builder().date(DateTime::from_secs(at)).message(message).build();
            assert_eq!(is_open(&events.iter().map(event).collect::<Vec<_>>()), expected, "{events:?}");
        }
    }
}
