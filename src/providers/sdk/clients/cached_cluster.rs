//! The cache entry of a Kubernetes cluster.

use std::time::Instant;

use jiff::Timestamp;

/// A client, and the time at which the token that failoverd signed for it must be replaced.
#[derive(Clone)]
pub(crate) struct CachedClient {
    pub(crate) client: kube::Client,
    pub(crate) token_expiry: Option<Instant>,
}

impl CachedClient {
    /// `valid_until` is the expiry of a client certificate from a credentials plugin, which kube does not renew.
    pub(crate) fn is_expired(&self) -> bool {
        self.token_expiry.is_some_and(|expiry| expiry <= Instant::now())
            || self.client.valid_until().is_some_and(|expiry| expiry <= Timestamp::now())
    }
}
