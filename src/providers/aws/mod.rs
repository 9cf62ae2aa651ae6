//! Amazon Web Services: the shared client, and one folder for each service.

pub mod api_call;
pub mod arc;
pub mod autoscaling;
mod busy;
pub mod client;
pub mod cloudwatch;
mod consistency;
pub mod dynamodb;
pub mod ecs;
pub mod eks;
pub mod elasticache;
pub mod globalaccelerator;
pub mod health;
pub mod iam;
mod local_failover;
pub mod probe_client;
pub mod rds;
pub mod route53;
pub mod s3;
pub mod secretsmanager;
mod serving;
#[cfg(any(feature = "autoscaling", feature = "ecs"))]
mod sizes;
pub mod sns;

pub(crate) use client::call::{PHASE_TIMEOUT, ReadOutput, deliver_without_permit, read, read_shared, warm, write};

#[doc(hidden)]
pub use local_failover::GRACE as LOCAL_FAILOVER_GRACE;
