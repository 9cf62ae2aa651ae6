//! Describes the services of a cluster for all who ask.

use std::time::Instant;

use aws_sdk_ecs::Client;
use aws_sdk_ecs::types::Service;

use crate::aws;
use crate::sdk::clients::reader::{Answers, Batch, Batching};
use crate::sdk::clients::{Clients, Failure, LimitedApi};

const OPERATION: &str = "ecs DescribeServices";
/// <https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_DescribeServices.html>
const SERVICES_PER_CALL: usize = 10;

/// Fetches a service by its name or ARN.
pub(super) async fn find_service(
    clients: &Clients,
    region: &str,
    cluster: &str,
    service: &str,
    deadline: Instant,
) -> Result<Service, Failure> {
    let client = clients.aws(region, deadline).await?.api(Client::new);
    // One service that the policy leaves out would fail the call for all.
    let reader = clients.reader(LimitedApi::aws("ecs", region), OPERATION, cluster, Batching::IfAllowed { from: 2 });
    reader.get(service, deadline, (client, cluster.to_owned()), fetch_services).await
}

async fn fetch_services((client, cluster): (Client, String), batch: Batch) -> Result<Answers<Service>, Failure> {
    let keys = batch.first(SERVICES_PER_CALL);
    let request = client.describe_services().cluster(&cluster).set_services(Some(keys.to_vec()));
    let response = aws::read(OPERATION, batch.deadline, request.send()).await?;
    let answer = |key: &str| {
        // Both formats of an ARN end with the name.
        let is_meant =
            |id: Option<&str>| keys.len() == 1 || id.is_some_and(|id| id.rsplit('/').next() == key.rsplit('/').next());
        let found = response.services().iter().find(|service| is_meant(service.service_name()));
        found.cloned().ok_or_else(|| {
            let failure = response.failures().iter().find(|failure| is_meant(failure.arn()));
            let reason = failure.and_then(|failure| failure.reason()).unwrap_or("an empty list");
            Failure::refused(format!("there is no ECS service {key} in {cluster}: {reason}"))
        })
    };
    Ok(keys.iter().map(|key| (key.clone(), answer(key))).collect())
}
