//! Raises the limit of open files, and warns if the probes need more than it allows.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use providers::scheduler::{MAX_IN_FLIGHT, ProbeSpec};

/// The soft limit is raised no further, because programs that we start inherit it, and some close every possible
/// descriptor. Containers have hard limits of a billion.
const MAX_SOFT_LIMIT: u64 = 1 << 20;

/// The descriptors needed besides those of probes: state, listeners, API clients and the calls of runs.
const RESERVE: u64 = 64;

/// Raises the soft limit to the hard one, and warns if that is too low for `probes`.
pub(super) fn provide_for(probes: &[ProbeSpec]) {
    let (limit, needed) = (raise_limit(), needed_by(probes));
    if needed > limit {
        tracing::warn!(
            "{} probes need up to {needed} open files, but the limit is {limit}; a probe that cannot open a connection \
             is unknown. Raise the hard limit: LimitNOFILE= in the systemd unit, or `ulimit -Hn`",
            probes.len()
        );
    }
}

/// Returns the soft limit that applies afterwards.
fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let (current, wanted) = (current.unwrap_or(u64::MAX), maximum.unwrap_or(u64::MAX).min(MAX_SOFT_LIMIT));
    if current >= wanted {
        return current;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }) {
        Ok(()) => wanted,
        Err(error) => {
            tracing::warn!(%error, "cannot raise the limit of open files from {current} to {wanted}");
            current
        }
    }
}

/// Returns the descriptors in use when every target hangs. Attempts overlap if the timeout exceeds the interval.
fn needed_by(probes: &[ProbeSpec]) -> u64 {
    let overlapping = |spec: &ProbeSpec| {
        let attempts = spec.timeout.as_millis().div_ceil(spec.interval.min(spec.fast_interval).as_millis().max(1));
        attempts.clamp(1, MAX_IN_FLIGHT as u128) as u64
    };
    RESERVE + probes.iter().map(overlapping).sum::<u64>()
}
