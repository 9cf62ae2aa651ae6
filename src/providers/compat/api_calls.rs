//! The calls of a probe that shares none of them.

use crate::registry::api_calls::reads_of_probe;
use crate::registry::probes::ProbeKind;
use crate::sdk::clients;
use crate::sdk::config::Limits;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum LimitedApi {
    Route53,
    Rds,
    Aws,
    Cloudflare,
}

impl LimitedApi {
    pub fn key(self) -> Option<&'static str> {
        match self {
            Self::Route53 => Some("route53"),
            Self::Rds => Some("rds"),
            Self::Aws => Some("aws"),
            Self::Cloudflare => None,
        }
    }

    pub fn default_rate(self) -> u64 {
        clients::LimitedApi::global(self.key().unwrap_or("cloudflare")).rate(&Limits::default()).into()
    }
}

pub fn calls_per_attempt(probe: &ProbeKind) -> Vec<(LimitedApi, u64)> {
    match probe {
        ProbeKind::Rds(rds) => {
            let describes = if rds.global_cluster.is_some() { 2 } else { 1 };
            vec![(LimitedApi::Rds, describes), (LimitedApi::Aws, 1)]
        }
        ProbeKind::Elasticache(_) => vec![(LimitedApi::Aws, 3)],
        _ => Vec::from_iter(reads_of_probe(probe, false).first().map(|read| match read.api.service() {
            "route53" => (LimitedApi::Route53, 2),
            "cloudflare" => (LimitedApi::Cloudflare, 1),
            _ => (LimitedApi::Aws, 2),
        })),
    }
}
