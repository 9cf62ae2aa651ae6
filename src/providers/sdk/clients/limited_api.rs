//! The APIs that limit the rate of calls.

/// An API with a rate limit that all probes and steps share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum LimitedApi {
    Route53,
    Rds,
    /// The other services of AWS.
    Aws,
    Cloudflare,
}

#[doc(hidden)]
impl LimitedApi {
    /// Returns its key in `[limits]`.
    pub fn key(self) -> Option<&'static str> {
        match self {
            Self::Route53 => Some("route53"),
            Self::Rds => Some("rds"),
            Self::Aws => Some("aws"),
            Self::Cloudflare => None,
        }
    }

    /// Returns the default limit, in calls per second. Cloudflare allows 1,200 calls in five minutes.
    pub fn default_rate(self) -> u64 {
        match self {
            Self::Route53 | Self::Cloudflare => 4,
            Self::Rds | Self::Aws => 10,
        }
    }
}
