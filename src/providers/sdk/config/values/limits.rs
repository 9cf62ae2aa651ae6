//! `[limits]`: request rate limits for external APIs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum request rate for each external API, in calls per second.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// Amazon Route 53 (default 4). AWS allows an account 10 requests a second, which its deployments share. It counts the
    /// changed records apart, and allows 100 a second.
    pub route53: Option<u32>,
    /// Amazon RDS, in each account and region (default 10).
    pub rds: Option<u32>,
    /// Amazon SNS, in each account and region (default 10).
    pub sns: Option<u32>,
    /// Each Kubernetes cluster (default 20).
    pub kubernetes: Option<u32>,
    /// Each other AWS service, in each account and region (default 10).
    pub aws: Option<u32>,
}
