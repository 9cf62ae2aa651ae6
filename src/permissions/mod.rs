//! Derives the least privileges that a configuration requires: IAM policies for AWS and RBAC manifests for Kubernetes.
//!
//! Each action, probe and receiver declares its requirements in the providers crate. [`Permissions::from_config`]
//! collects them ([`aws`], [`kubernetes`]), and [`iam`], [`cloudformation`] and [`rbac`] turn them into documents. This
//! module makes no external calls: [`crate::readiness`] checks whether the permissions are granted.

pub mod aws;
pub mod cloudformation;
mod collect;
mod compact;
mod grants;
pub mod iam;
pub mod kubernetes;
mod machine;
mod moved_roles;
pub mod rbac;
mod roles;
mod runtime_values;
#[cfg(test)]
mod tests;

pub use grants::{ACCOUNT, AwsGrant, KubernetesGrant, Manifest, Options, Permissions};
