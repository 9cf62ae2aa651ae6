//! `[limits]`: request rate limits for external APIs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum request rate for each external API, in calls per second.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// Amazon Route 53 (default 4). AWS allows 5 per second for each account.
    #[serde(default)]
    pub route53: Option<u32>,
    /// Amazon RDS (default 10).
    #[serde(default)]
    pub rds: Option<u32>,
    /// Amazon SNS (default 10).
    #[serde(default)]
    pub sns: Option<u32>,
    /// Kubernetes (default 20).
    #[serde(default)]
    pub kubernetes: Option<u32>,
    /// All other AWS services together (default 10).
    #[serde(default)]
    pub aws: Option<u32>,
}
