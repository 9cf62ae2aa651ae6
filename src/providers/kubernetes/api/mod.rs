//! Shared access to the Kubernetes API: requests, retries and epoch annotations.

pub mod cluster;
pub mod conflict_retry;
pub mod markers;
pub mod object;
pub(super) mod read_only;
pub(crate) mod throttle;
pub(crate) mod tries;
