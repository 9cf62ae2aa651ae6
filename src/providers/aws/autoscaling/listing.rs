//! Describes the groups of a region, and their scaling policies, for all who ask.

use std::time::Instant;

use aws_sdk_autoscaling::Client;
use aws_sdk_autoscaling::types::AutoScalingGroup;

use crate::aws;
use crate::sdk::clients::reader::{Answers, Batch, Batching};
use crate::sdk::clients::{Clients, Failure, LimitedApi};

const DESCRIBE_GROUPS: &str = "autoscaling DescribeAutoScalingGroups";
const DESCRIBE_POLICIES: &str = "autoscaling DescribePolicies";
/// The most names that a call takes, and the most entries of a page.
/// <https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_DescribeAutoScalingGroups.html>
const PAGE_SIZE: u8 = 100;
/// The policies of several groups can be read only with those of all others, which may take several pages.
const POLICIES_LISTED_FROM: usize = 8;

/// Fetches a group, or returns `None` if it does not exist.
pub(crate) async fn find_group(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<Option<AutoScalingGroup>, Failure> {
    let client = clients.aws(region, deadline).await?.api(Client::new);
    let reader = clients.reader(LimitedApi::aws("autoscaling", region), DESCRIBE_GROUPS, "", Batching::Always);
    reader.get(name, deadline, client, fetch_groups).await
}

async fn fetch_groups(client: Client, batch: Batch) -> Result<Answers<Option<AutoScalingGroup>>, Failure> {
    let names = batch.first(PAGE_SIZE.into());
    let request = client.describe_auto_scaling_groups().set_auto_scaling_group_names(Some(names.to_vec()));
    let request = request.max_records(PAGE_SIZE.into());
    let groups = batch.all_pages(|token| async {
        let page = aws::read(DESCRIBE_GROUPS, batch.deadline, request.clone().set_next_token(token).send()).await?;
        Ok((page.auto_scaling_groups, page.next_token))
    });
    // An unknown name is left out, and is no error.
    let mut answers: Answers<_> = names.iter().map(|name| (name.clone(), Ok(None))).collect();
    for group in groups.await? {
        answers.insert(group.auto_scaling_group_name().unwrap_or_default().to_owned(), Ok(Some(group)));
    }
    Ok(answers)
}

/// True if the group has a scaling policy that is enabled.
pub(super) async fn has_policy(
    clients: &Clients,
    region: &str,
    group: &str,
    deadline: Instant,
) -> Result<bool, Failure> {
    let client = clients.aws(region, deadline).await?.api(Client::new);
    let batching = Batching::IfAllowed { from: POLICIES_LISTED_FROM };
    let reader = clients.reader(LimitedApi::aws("autoscaling", region), DESCRIBE_POLICIES, "", batching);
    reader.get(group, deadline, client, fetch_policies).await
}

async fn fetch_policies(client: Client, batch: Batch) -> Result<Answers<bool>, Failure> {
    let request = client.describe_policies().set_auto_scaling_group_name(batch.only().map(str::to_owned));
    let policies = batch.all_pages(|token| async {
        let page = aws::read(DESCRIBE_POLICIES, batch.deadline, request.clone().set_next_token(token).send()).await?;
        Ok((page.scaling_policies, page.next_token))
    });
    let mut answers: Answers<_> = batch.keys.iter().map(|name| (name.clone(), Ok(false))).collect();
    for policy in policies.await?.iter().filter(|policy| policy.enabled() != Some(false)) {
        let group = batch.only().or(policy.auto_scaling_group_name());
        answers.insert(group.unwrap_or_default().to_owned(), Ok(true));
    }
    Ok(answers)
}
