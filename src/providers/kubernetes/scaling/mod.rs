//! `kubernetes.scale`, and the autoscalers and resource quotas that constrain it.

pub(super) mod hpa;
pub(super) mod keda;
pub(super) mod pod_resources;
pub(crate) mod quota;
pub mod scale;
