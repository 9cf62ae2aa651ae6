//! Rate limits for requests, and for the audit records of rejected ones.

use std::net::IpAddr;
use std::num::NonZeroU32;

use governor::{DefaultDirectRateLimiter, DefaultKeyedRateLimiter, Quota, RateLimiter};

use crate::api::auth::caller::Identity;

/// Maximum number of anonymous addresses tracked.
const MAX_ANONYMOUS_CLIENTS: usize = 10_000;

/// Rate limits. Anonymous clients are limited separately, so that they cannot lock out a user behind the same proxy.
pub(super) struct RateLimits {
    authenticated: DefaultKeyedRateLimiter<String>,
    anonymous: DefaultKeyedRateLimiter<IpAddr>,
    /// Limits audit records of rejected requests, so that they cannot fill the disk.
    audits: DefaultDirectRateLimiter,
}

impl RateLimits {
    pub(super) fn new() -> Self {
        let non_zero = |count| NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN);
        Self {
            // A command for a whole region makes a few requests for each service.
            authenticated: RateLimiter::keyed(Quota::per_second(non_zero(50)).allow_burst(non_zero(5_000))),
            anonymous: RateLimiter::keyed(Quota::per_second(non_zero(5)).allow_burst(non_zero(100))),
            audits: RateLimiter::direct(Quota::per_hour(non_zero(10)).allow_burst(non_zero(200))),
        }
    }

    /// Returns true if another rejected request may be written to the audit log.
    pub(super) fn allows_audit(&self) -> bool {
        self.audits.check().is_ok()
    }

    pub(super) fn allows(&self, identity: Option<&Identity>, address: IpAddr) -> bool {
        if let Some(identity) = identity {
            return self.authenticated.check_key(&identity.by).is_ok();
        }
        if self.anonymous.len() >= MAX_ANONYMOUS_CLIENTS {
            self.anonymous.retain_recent();
        }
        self.anonymous.len() < MAX_ANONYMOUS_CLIENTS && self.anonymous.check_key(&address).is_ok()
    }
}
