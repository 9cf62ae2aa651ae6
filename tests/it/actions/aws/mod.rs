//! The AWS actions, against the AWS mock.

mod arc;
mod call;
mod chaos;
pub mod compute;
mod credentials;
mod elasticache;
mod iam;
pub mod rds;
mod route53;
mod s3;
mod secretsmanager;
mod signing;
mod sns;
