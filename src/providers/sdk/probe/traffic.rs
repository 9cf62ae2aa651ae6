//! The part of the `route` probe that all traffic providers share.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use crate::sdk::failure::Failure;
use crate::sdk::net::dns;
use crate::sdk::prober::ProbeContext;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::traits::{AnyProbe, Prober};
use model::{CauseKind, Epoch, Observed, ProbeFacts, ProbeObservation, Role};

/// Maximum number of a record's targets that a probe reports.
const MAX_REPORTED_TARGETS: usize = 4;

/// What a traffic provider reports about the destination of a routing step.
pub(crate) struct Traffic {
    /// True if the destination gets any share of the traffic.
    pub is_routed: bool,
    /// The stored epoch: zero if there is none, and `None` if the provider stores none or it cannot be read.
    pub epoch: Option<u64>,
    /// The targets of a record that the step would overwrite. Empty for other kinds of routing.
    pub targets: Vec<String>,
    /// The TTL of a record that resolvers cache.
    pub ttl: Option<Duration>,
}

/// Reads whether the destination of a routing step gets traffic, whoever sent it there.
pub(crate) trait ReadTraffic: Send + Sync + Sized + 'static {
    /// See [`Prober::shares_reads`].
    const SHARES_READS: bool = false;

    /// Fails if the answer is not known.
    fn read_traffic(&self, deadline: Instant) -> impl Future<Output = Result<Traffic, Failure>> + Send;

    /// Returns the probe that reports what `read_traffic` reads.
    fn into_probe(self, context: &ProbeContext) -> Box<dyn AnyProbe> {
        Box::new(TrafficProbe { reader: self, timeout: context.timeout })
    }
}

struct TrafficProbe<R> {
    reader: R,
    timeout: Duration,
}

impl<R: ReadTraffic> Prober for TrafficProbe<R> {
    fn shares_reads(&self) -> bool {
        R::SHARES_READS
    }

    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        // The read ends first, to give its own reason. Both end before the probe's timeout, which would count as down.
        let read = self.reader.read_traffic(started + self.timeout.mul_f64(0.75));
        let result = tokio::time::timeout(self.timeout.mul_f64(0.8), read).await;
        let traffic = match result.unwrap_or_else(|_| Err(Failure::unknown("the provider did not answer in time"))) {
            Ok(traffic) => traffic,
            Err(failure) => {
                let cause = match failure.clone().into_observed() {
                    _ if failure.is_throttled() => CauseKind::LocalThrottled,
                    Observed::Unknown { .. } => CauseKind::ControlPlane,
                    _ => CauseKind::QueryFailed,
                };
                return ProbeError::local(cause, failure.reason).into();
            }
        };
        let role = Some(if traffic.is_routed { Role::Primary } else { Role::Replica });
        let mut facts = ProbeFacts {
            role,
            is_route: true,
            ttl: traffic.ttl,
            epoch: traffic.epoch.map(Epoch),
            ..ProbeFacts::default()
        };
        if !traffic.is_routed && !traffic.targets.is_empty() {
            let targets = normalize(&traffic.targets).into_iter().take(MAX_REPORTED_TARGETS);
            facts.source = Some(targets.collect::<Vec<_>>().join(", "));
        }
        ProbeObservation::Up { latency: started.elapsed(), facts: Some(Box::new(facts)), degraded: None }
    }
}

/// True if the target of a record is an address, and not a name.
pub(crate) fn is_address(target: &str) -> bool {
    target.parse::<IpAddr>().is_ok()
}

/// True if any of the `current` targets of a DNS name is one of the `destination`'s. Names are resolved only to
/// compare them with addresses: two different names may share the addresses of a proxy.
pub(crate) async fn points_to(current: &[String], destination: &[String], deadline: Instant) -> Result<bool, Failure> {
    if current.is_empty() {
        return Err(Failure::refused("there is no such record, so it is not known where traffic goes"));
    }
    let (current, destination) = (normalize(current), normalize(destination));
    if !current.is_disjoint(&destination) {
        return Ok(true);
    }
    let targets = || current.iter().chain(&destination);
    if targets().all(|target| is_address(target)) || !targets().any(|target| is_address(target)) {
        return Ok(false);
    }
    Ok(!resolve(&current, deadline).await?.is_disjoint(&resolve(&destination, deadline).await?))
}

fn normalize(targets: &[String]) -> BTreeSet<String> {
    // The AWS console adds this prefix to the name of a load balancer.
    targets.iter().map(|target| dns::normalize_text(target).trim_start_matches("dualstack.").to_owned()).collect()
}

async fn resolve(targets: &BTreeSet<String>, deadline: Instant) -> Result<BTreeSet<IpAddr>, Failure> {
    let mut addresses = BTreeSet::new();
    for target in targets {
        let resolved = dns::resolve_host(target, 0, deadline).await?;
        if resolved.is_empty() {
            return Err(Failure::unknown(format!("{target} has no address")));
        }
        addresses.extend(resolved.iter().map(std::net::SocketAddr::ip));
    }
    Ok(addresses)
}
