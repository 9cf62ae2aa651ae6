//! Requests to one hosted zone. An account may make five per second, so steps that wait for the rate limit share their
//! calls: one listing, one change batch, one sync status request.
//! <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/DNSLimitations.html#limits-api-requests>

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use aws_sdk_route53::Client;
use aws_sdk_route53::types::{Change, ChangeAction, ChangeBatch, ChangeStatus};
use tokio::sync::oneshot;

use super::batch_queue::{BatchQueue, Group};
use super::listing::{self, Listing};
use super::records::{bare_zone_id, normalize_name};
use crate::aws;
use crate::sdk::clients::{Api, Clients, Failure, FailureKind, LimitedApi};
use crate::sdk::failure::WriteFailure;
use crate::sdk::sync::lock;
use crate::sdk::traits::{ActionContext, ActionResult, Denied, Permit};

/// Maximum number of values in one change batch, and of characters in those values.
const MAX_BATCH_VALUES: usize = 1000;
const MAX_BATCH_CHARS: usize = 32_000;
/// After a batch of this many steps, further ones collect for a while, because each batch must be polled by itself.
const CROWD: usize = 3;
const CROWD_PAUSE: Duration = Duration::from_secs(3);

struct ChangeRequest {
    changes: Vec<Change>,
    context: ActionContext,
    /// Maximum number of steps in this request's batch.
    group_limit: usize,
}

enum ChangeResponse {
    /// The change ID, or the failure.
    Sent(Result<String, WriteFailure>),
    Denied(Denied),
    /// A shared batch was rejected as a whole, possibly because of another step.
    Retry {
        group_limit: usize,
    },
}

#[derive(Default)]
struct ChangeQueue {
    waiting: BatchQueue<ChangeRequest, ChangeResponse>,
    paused_until: Mutex<Option<Instant>>,
}

/// The queues by hosted zone. They are stored with the clients of one identity, so that a batch never mixes roles.
#[derive(Clone, Default)]
struct ZoneQueues(Arc<Mutex<HashMap<String, Arc<ChangeQueue>>>>);

/// A handle to a hosted zone, for calls that must finish by `deadline`.
pub(super) struct HostedZone<'a> {
    id: &'a str,
    clients: &'a Clients,
    client: Client,
    changes: Arc<ChangeQueue>,
    deadline: Instant,
}

impl<'a> HostedZone<'a> {
    pub(super) async fn open(
        clients: &'a Clients,
        region: &str,
        id: &'a str,
        deadline: Instant,
    ) -> Result<Self, Failure> {
        let region = clients.aws(region, deadline).await?;
        let ZoneQueues(zones) = region.api(|_| ZoneQueues::default());
        let changes =
            Arc::clone(zones.lock().unwrap_or_else(PoisonError::into_inner).entry(id.to_owned()).or_default());
        Ok(Self { id, clients, client: region.api(Client::new), changes, deadline })
    }

    async fn wait_for_slot(&self) -> Result<(), Failure> {
        let paused_until = *lock(&self.changes.paused_until);
        if let Some(until) = paused_until.filter(|until| *until + CROWD_PAUSE < self.deadline) {
            tokio::time::sleep_until(until.into()).await;
        }
        self.clients.pace(Api::Route53, self.deadline).await
    }

    /// Lists the record sets starting at `name`.
    pub(super) async fn list(&self, name: &str) -> Result<Listing, Failure> {
        listing::fetch(self.clients, &self.client, self.id, name, self.deadline).await
    }

    /// Sends the changes atomically, and returns the ID of their batch.
    pub(super) async fn change(&self, context: &ActionContext, changes: Vec<Change>) -> ActionResult<String> {
        let mut group_limit = usize::MAX;
        loop {
            let request = ChangeRequest { changes: changes.clone(), context: context.clone(), group_limit };
            let mut batch = BatchSize::new(group_limit);
            let (admit, call) = (|request: &ChangeRequest| batch.admit(request), |group| self.send_batch(group));
            let response = self.changes.waiting.submit(request, self.wait_for_slot(), admit, call, self.deadline).await;
            // Another step may have sent the batch, so a missing response is the outcome of a write.
            match response.map_err(WriteFailure)? {
                ChangeResponse::Sent(result) => return Ok(result?),
                ChangeResponse::Denied(denied) => return Err(denied.into()),
                ChangeResponse::Retry { group_limit: smaller } => group_limit = smaller,
            }
        }
    }

    async fn send_batch(&self, group: Group<ChangeRequest, ChangeResponse>) {
        let Some((permit, batch, replies)) = authorize_batch(group) else { return };
        let request = self.client.change_resource_record_sets().hosted_zone_id(self.id).set_change_batch(batch);
        let result = aws::write(permit, "route53 ChangeResourceRecordSets", self.deadline, request.send()).await;
        let result =
            result.map(|response| response.change_info().map_or("unknown", |info| bare_zone_id(info.id())).to_owned());
        if result.is_ok() && replies.len() >= CROWD {
            *lock(&self.changes.paused_until) = Some(Instant::now() + CROWD_PAUSE);
        }
        let group_limit = match result.as_ref().map_err(|WriteFailure(failure)| failure.kind) {
            _ if replies.len() == 1 => None,
            // An IAM policy with one statement per name does not allow a batch of several names.
            Err(FailureKind::Denied) => Some(1),
            // Bisection finds the offending step in few calls.
            Err(FailureKind::Refused | FailureKind::Missing) => Some(replies.len() / 2),
            Ok(_) | Err(FailureKind::Again | FailureKind::Unknown) => None,
        };
        for reply in replies {
            let _ = reply.send(match group_limit {
                Some(group_limit) => ChangeResponse::Retry { group_limit },
                None => ChangeResponse::Sent(result.clone()),
            });
        }
    }

    /// True if a change has reached all name servers.
    pub(super) async fn is_in_sync(&self, change: &str) -> Result<bool, Failure> {
        let (api, request) = (LimitedApi::global("route53"), self.client.get_change().id(change));
        let response =
            aws::read_shared(self.clients, api, "route53 GetChange", change, self.deadline, || request.send()).await?;
        Ok(response.change_info().is_some_and(|info| info.status() == &ChangeStatus::Insync))
    }
}

/// Acquires a permit for each step, and returns the batch of the permitted steps with their reply channels. The other
/// steps receive their denial. The batch is one call, so it spends the last permit.
fn authorize_batch(
    group: Group<ChangeRequest, ChangeResponse>,
) -> Option<(Permit, Option<ChangeBatch>, Vec<oneshot::Sender<ChangeResponse>>)> {
    let (mut permit, mut changes, mut replies, mut comment) = (None, Vec::new(), Vec::new(), String::new());
    for (request, reply) in group {
        match request.context.acquire_permit() {
            Ok(acquired) => permit = Some(acquired),
            Err(denied) => {
                let _ = reply.send(ChangeResponse::Denied(denied));
                continue;
            }
        }
        changes.extend(request.changes);
        replies.push(reply);
        comment = match replies.len() {
            1 => format!("failoverd epoch {}", request.context.epoch),
            steps => format!("failoverd, {steps} steps"),
        };
    }
    Some((permit?, ChangeBatch::builder().comment(comment).set_changes(Some(changes)).build().ok(), replies))
}

/// The size and names of the batch being assembled.
#[derive(Default)]
struct BatchSize {
    group_limit: usize,
    steps: usize,
    values: usize,
    chars: usize,
    names: BTreeSet<String>,
}

impl BatchSize {
    fn new(group_limit: usize) -> Self {
        Self { group_limit, ..Self::default() }
    }

    /// Adds a step if it fits, and if no other step of the batch changes one of its names.
    fn admit(&mut self, request: &ChangeRequest) -> bool {
        let (mut values, mut chars, mut names) = (self.values, self.chars, BTreeSet::new());
        for change in &request.changes {
            let Some(set) = change.resource_record_set() else { continue };
            // Route 53 counts an UPSERT twice.
            let multiplier = if *change.action() == ChangeAction::Upsert { 2 } else { 1 };
            values += multiplier * set.resource_records().len().max(1);
            chars += multiplier * set.resource_records().iter().map(|record| record.value().len()).sum::<usize>();
            names.insert(normalize_name(set.name()));
        }
        let has_room = self.steps < self.group_limit && values <= MAX_BATCH_VALUES && chars <= MAX_BATCH_CHARS;
        if self.steps > 0 && !(has_room && request.group_limit == self.group_limit && self.names.is_disjoint(&names)) {
            return false;
        }
        (self.steps, self.values, self.chars) = (self.steps + 1, values, chars);
        self.names.append(&mut names);
        true
    }
}
