//! Lists AWS resources page by page.

use std::time::Instant;

use serde_json::{Value, json};

use super::MAX_RESOURCES;
use crate::aws::client::read_request::ReadRequest;
use crate::aws::client::signed::{Request, items};
use crate::sdk::clients::{Clients, Failure};

pub(super) const SCALING_GROUPS: Listing = Listing {
    service: "autoscaling",
    version: "2011-01-01",
    action: "DescribeAutoScalingGroups",
    input: &[],
    items: "/AutoScalingGroups/member",
    token: ("NextToken", "NextToken"),
};

/// A paginated list of a query API.
pub(super) struct Listing {
    pub(super) service: &'static str,
    pub(super) version: &'static str,
    pub(super) action: &'static str,
    pub(super) input: &'static [(&'static str, &'static str)],
    /// The JSON pointer to the items, below the result element.
    pub(super) items: &'static str,
    /// The names of the pagination token in the request and in the result.
    pub(super) token: (&'static str, &'static str),
}

impl Listing {
    pub(super) async fn fetch(
        &self,
        clients: &Clients,
        region: &str,
        deadline: Instant,
    ) -> Result<Vec<Value>, Failure> {
        self.fetch_with(clients, region, self.input, deadline).await
    }

    /// Like [`Self::fetch`], with another input.
    pub(super) async fn fetch_with(
        &self,
        clients: &Clients,
        region: &str,
        input: &[(&str, &str)],
        deadline: Instant,
    ) -> Result<Vec<Value>, Failure> {
        let (mut listed, mut token) = (Vec::new(), None::<String>);
        loop {
            let input: Vec<_> = input.iter().copied().chain(token.as_deref().map(|to| (self.token.0, to))).collect();
            let request =
                ReadRequest::from_configured(Request::query(self.service, self.version, self.action, &input))?;
            let response = request.fetch(clients, region, deadline).await?.value;
            let result = &response[format!("{}Result", self.action)];
            listed.extend_from_slice(result.pointer(self.items).map(items).unwrap_or_default());
            token = result[self.token.1].as_str().filter(|token| !token.is_empty()).map(str::to_owned);
            if token.is_none() || listed.len() >= MAX_RESOURCES {
                return Ok(listed);
            }
        }
    }
}

pub(super) async fn call_ecs(
    clients: &Clients,
    region: &str,
    action: &str,
    input: &Value,
    deadline: Instant,
) -> Result<Value, Failure> {
    let request = Request::json("ecs", "1.1", &format!("AmazonEC2ContainerServiceV20141113.{action}"), input);
    Ok(ReadRequest::from_configured(request)?.fetch(clients, region, deadline).await?.value)
}

/// Returns the last segments of the ARNs that a paginated ECS call lists under `key`.
async fn list_ecs(
    clients: &Clients,
    region: &str,
    action: &str,
    key: &str,
    mut input: Value,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    input["maxResults"] = 100.into();
    loop {
        let page = call_ecs(clients, region, action, &input, deadline).await?;
        names.extend(items(&page[key]).iter().filter_map(|arn| arn.as_str()?.rsplit('/').next().map(str::to_owned)));
        match page["nextToken"].as_str() {
            Some(token) if names.len() < MAX_RESOURCES => input["nextToken"] = token.into(),
            _ => return Ok(names),
        }
    }
}

pub(super) async fn list_ecs_clusters(
    clients: &Clients,
    region: &str,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    list_ecs(clients, region, "ListClusters", "clusterArns", json!({}), deadline).await
}

/// Returns the services of a cluster that have a size of their own.
pub(super) async fn list_ecs_services(
    clients: &Clients,
    region: &str,
    cluster: &str,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    let input = json!({ "cluster": cluster, "schedulingStrategy": "REPLICA" });
    list_ecs(clients, region, "ListServices", "serviceArns", input, deadline).await
}
