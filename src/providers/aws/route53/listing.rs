//! Lists a hosted zone for all who read its records. A page starts at a name that somebody waits for, so that the other
//! records of a large zone cost no calls.
//! <https://docs.aws.amazon.com/Route53/latest/APIReference/API_ListResourceRecordSets.html>

use std::collections::HashSet;
use std::time::Instant;

use aws_sdk_route53::Client;
use aws_sdk_route53::types::ResourceRecordSet;

use super::records::{is_in_domain, normalize_name};
use crate::aws;
use crate::sdk::clients::reader::{Answers, Batch, Batching};
use crate::sdk::clients::{Clients, Failure, LimitedApi};

const OPERATION: &str = "route53 ListResourceRecordSets";
/// Page sizes for one name and for several. The latter is the maximum that Route 53 returns.
const PAGE_SIZE: i32 = 100;
const SHARED_PAGE_SIZE: i32 = 300;
/// Each name has its record and the one with its epoch.
pub(super) const NAMES_PER_PAGE: usize = SHARED_PAGE_SIZE as usize / 2;

/// The record sets of a name and its subdomains.
#[derive(Clone)]
pub(super) struct Listing {
    pub sets: Vec<ResourceRecordSet>,
    /// False if more of them follow on the next page.
    pub is_complete: bool,
}

pub(super) async fn fetch(
    clients: &Clients,
    client: &Client,
    zone: &str,
    name: &str,
    deadline: Instant,
) -> Result<Listing, Failure> {
    let reader = clients.reader(LimitedApi::global("route53"), OPERATION, zone, Batching::Always);
    reader.get(name, deadline, (client.clone(), zone.to_owned()), fetch_page).await
}

async fn fetch_page((client, zone): (Client, String), batch: Batch) -> Result<Answers<Listing>, Failure> {
    // Route 53 sorts names by their reversed labels.
    let position = |name: &&String| name.rsplit('.').flat_map(|label| [label, "."]).collect::<String>();
    let Some(start) = batch.leading().iter().min_by_key(position) else { return Ok(Answers::new()) };
    let size = if batch.only().is_some() { PAGE_SIZE } else { SHARED_PAGE_SIZE };
    let request = client.list_resource_record_sets().hosted_zone_id(zone).start_record_name(start).max_items(size);
    let page = aws::read(OPERATION, batch.deadline, request.send()).await?;
    Ok(split_page(page.resource_record_sets(), page.is_truncated(), start, &batch.keys))
}

/// Returns the listings of the `wanted` names on a page. Only `start` itself can be proven absent, so that nothing
/// depends on assumptions about the sort order.
fn split_page(page: &[ResourceRecordSet], is_truncated: bool, start: &str, wanted: &[String]) -> Answers<Listing> {
    let names: Vec<String> = page.iter().map(|set| normalize_name(set.name())).collect();
    let is_complete = |name: &str| !is_truncated || names.last().is_some_and(|last| !is_in_domain(last, name));
    let listed: HashSet<&String> = names.iter().collect();
    let mut answers = Answers::new();
    for name in wanted.iter().filter(|name| *name == start || (listed.contains(name) && is_complete(name))) {
        answers.insert(name.clone(), Ok(Listing { sets: Vec::new(), is_complete: is_complete(name) }));
    }
    for (set, name) in page.iter().zip(&names) {
        for domain in std::iter::successors(Some(name.as_str()), |name| Some(name.split_once('.')?.1)) {
            if let Some(Ok(listing)) = answers.get_mut(domain) {
                listing.sets.push(set.clone());
            }
        }
    }
    answers
}
