//! Describes the release that an ECS service runs.

use std::time::Instant;

use aws_sdk_ecs::Client;

use super::listing::find_service;
use super::settings::EcsUpdateService;
use crate::aws;
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::readiness::description::{Description, container_image};

/// The revisions of a task definition are counted in each region, so only its images can be compared.
/// <https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_DescribeTaskDefinition.html>
pub(crate) async fn describe(
    params: &EcsUpdateService,
    clients: &Clients,
    deadline: Instant,
) -> Result<Description, Failure> {
    let EcsUpdateService { region, cluster, service, .. } = params;
    let service = find_service(clients, region, cluster, service, deadline).await?;
    let definition =
        service.task_definition().ok_or_else(|| Failure::refused("it has no task definition of its own"))?;
    let request = clients.aws(region, deadline).await?.api(Client::new).describe_task_definition();
    let (api, request) = (LimitedApi::aws("ecs", region), request.task_definition(definition));
    let response =
        aws::read_shared(clients, api, "ecs DescribeTaskDefinition", definition, deadline, || request.send()).await?;
    let containers = response.task_definition().into_iter().flat_map(|own| own.container_definitions());
    let images = containers.filter_map(|own| Some(container_image(own.name()?, own.image()?)));
    let mut description = Description::from(images.collect::<Vec<_>>());
    description.is_in_rollout = service.deployments().len() > 1;
    Ok(description)
}
