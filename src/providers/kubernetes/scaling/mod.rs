//! `kubernetes.scale`, and the autoscalers and resource quotas that constrain it.

pub(crate) mod description;
mod hpa;
mod keda;
mod pod_resources;
pub(crate) mod quantity;
mod quota;
pub mod scale;
pub(crate) mod target;
