//! The signed requests that change nothing, and therefore need no permit.

use std::time::Instant;

use serde_json::{Value, json};

use super::region::Region;
use super::signed::{Reply, Request, SignedRequest};
use crate::sdk::clients::reader::{Batching, CALL_TIMEOUT};
use crate::sdk::clients::{Clients, Failure, LimitedApi};

/// An unsigned request that changes nothing.
pub(crate) struct ReadRequest(Request);

/// A signed [`ReadRequest`].
pub(crate) struct SignedRead(SignedRequest);

/// True if the operation, or the HTTP method of a REST request, changes nothing.
pub(crate) fn is_read_operation(operation: &str) -> bool {
    ["GET", "Describe", "Get", "List"].iter().any(|verb| operation.starts_with(verb))
}

impl ReadRequest {
    pub(crate) fn describe_scalable_targets(input: &Value) -> Self {
        Self(Request::json("application-autoscaling", "1.1", "AnyScaleFrontendService.DescribeScalableTargets", input))
    }

    pub(crate) fn describe_key(key: &str) -> Self {
        Self(Request::json("kms", "1.1", "TrentService.DescribeKey", &json!({ "KeyId": key })))
    }

    pub(crate) fn describe_load_balancer(name: &str) -> Self {
        Self(Request::query("elasticloadbalancing", "2015-12-01", "DescribeLoadBalancers", &[("Names.member.1", name)]))
    }

    pub(crate) fn describe_security_group(id: &str) -> Self {
        Self(Request::query("ec2", "2016-11-15", "DescribeSecurityGroups", &[("GroupId.1", id)]))
    }

    /// Lists the security groups called `name`, in one VPC or in all.
    pub(crate) fn find_security_group(name: &str, vpc: Option<&str>) -> Self {
        let mut filters = vec![("Filter.1.Name", "group-name"), ("Filter.1.Value.1", name)];
        filters.extend(vpc.into_iter().flat_map(|vpc| [("Filter.2.Name", "vpc-id"), ("Filter.2.Value.1", vpc)]));
        Self(Request::query("ec2", "2016-11-15", "DescribeSecurityGroups", &filters))
    }

    pub(crate) fn describe_table(name: &str) -> Self {
        Self(Request::json("dynamodb", "1.0", "DynamoDB_20120810.DescribeTable", &json!({ "TableName": name })))
    }

    pub(crate) fn describe_target_health(target_group: &str) -> Self {
        Self(Request::query(
            "elasticloadbalancing",
            "2015-12-01",
            "DescribeTargetHealth",
            &[("TargetGroupArn", target_group)],
        ))
    }

    /// Accepts a request from the configuration if its operation changes nothing.
    pub(crate) fn from_configured(request: Request) -> Result<Self, Failure> {
        if is_read_operation(&request.operation) {
            Ok(Self(request))
        } else {
            Err(Failure::refused(format!("not sent: {} may change something", request.operation)))
        }
    }

    /// Signs the request without sending it.
    pub(crate) async fn sign(
        self,
        clients: &Clients,
        region: &Region,
        deadline: Instant,
    ) -> Result<SignedRead, Failure> {
        self.0.sign(clients, region, deadline).await.map(SignedRead)
    }

    /// Waits for the rate limit, then signs and sends the request, once for all who make it at the same time.
    pub(crate) async fn fetch(self, clients: &Clients, region: &str, deadline: Instant) -> Result<Reply, Failure> {
        let Request { service, operation, .. } = &self.0;
        let reader =
            clients.reader(LimitedApi::aws(service, region), &format!("{service} {operation}"), "", Batching::Never);
        let (key, region) = (format!("{:?}", self.0), clients.aws(region, deadline).await?);
        let clients = clients.acting_as(clients.role());
        let call = async move {
            let deadline = Instant::now() + CALL_TIMEOUT;
            self.sign(&clients, &region, deadline).await?.send(deadline).await
        };
        reader.get_alone(&key, deadline, call).await
    }
}

impl SignedRead {
    pub(crate) async fn send(self, deadline: Instant) -> Result<Reply, Failure> {
        self.0.exchange(deadline).await
    }
}
