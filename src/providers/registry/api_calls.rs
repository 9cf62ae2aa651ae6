//! The calls that probes make to APIs which limit their rate.

use super::actions::ActionConfig;
use super::probes::ProbeKind;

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

/// Returns the most calls that one attempt makes to each API, for the probes that parts generate.
#[doc(hidden)]
pub fn calls_per_attempt(probe: &ProbeKind) -> Vec<(LimitedApi, u64)> {
    match probe {
        ProbeKind::Rds(rds) => {
            let describes = if rds.global_cluster.is_some() { 2 } else { 1 };
            vec![(LimitedApi::Rds, describes), (LimitedApi::Aws, 1)]
        }
        ProbeKind::Elasticache(_) => vec![(LimitedApi::Aws, 3)],
        ProbeKind::Route(route) => match *route.step {
            ActionConfig::Route53(_) => vec![(LimitedApi::Route53, 2)],
            ActionConfig::Arc(_) | ActionConfig::Globalaccelerator(_) => vec![(LimitedApi::Aws, 2)],
            ActionConfig::Cloudflare(_) => vec![(LimitedApi::Cloudflare, 1)],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}
