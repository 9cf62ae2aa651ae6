//! Probes every address of a name separately. If one of three addresses is dead, a third of the clients fail, which a
//! probe that uses the first working address would miss.

use std::future::Future;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::classify::ProbeError;
use super::distance;
use model::{Cause, CauseKind, HumanDuration, ProbeObservation};

/// The percentage of the attempt's timeout that each address gets, so that a hung address cannot prevent a result for
/// the others.
const TIMEOUT_PERCENT: u32 = 90;

/// Probes all addresses concurrently. The result is degraded if only some succeed, and the first error if none does.
/// Local errors, such as no route for one address family, are ignored while another address responds.
pub(crate) async fn probe_all_addresses<F>(
    addresses: &[SocketAddr],
    timeout: Duration,
    check: impl Fn(SocketAddr) -> F,
) -> ProbeObservation
where
    F: Future<Output = Result<Duration, ProbeError>>,
{
    let per_address_timeout = timeout * TIMEOUT_PERCENT / 100;
    let deadline = Instant::now() + per_address_timeout;
    let checks = addresses.iter().map(|address| {
        let check = distance::timeout_at(deadline, check(*address));
        async move {
            let timed_out = || {
                ProbeError::target(
                    CauseKind::Timeout,
                    format!("no complete answer within {}", HumanDuration(per_address_timeout)),
                )
            };
            (*address, check.await.unwrap_or_else(|_| Err(timed_out())))
        }
    });
    let (mut slowest, mut errors) = (None, Vec::new());
    for (address, result) in join_all(checks).await {
        match result {
            Ok(latency) => slowest = slowest.max(Some(latency)),
            Err(error) => errors.push((address, error)),
        }
    }
    // Prefer target errors to local ones.
    errors.sort_by_key(|(_, error)| error.ours);
    let with_address = |address: SocketAddr, detail: &str| {
        // Some details already start with the address.
        let message = detail.strip_prefix(&format!("{address}: ")).unwrap_or(detail);
        format!("{address}: {message}")
    };
    match (slowest, errors.into_iter().next()) {
        (Some(latency), Some((address, error))) if !error.ours => {
            let detail = format!("one of {} addresses, {}", addresses.len(), with_address(address, &error.detail));
            ProbeObservation::Up { latency, facts: None, degraded: Some(Cause::new(error.kind, detail)) }
        }
        (Some(latency), _) => ProbeObservation::up(latency),
        (None, Some((address, error))) => ProbeError { detail: with_address(address, &error.detail), ..error }.into(),
        (None, None) => ProbeError::target(CauseKind::NameNotFound, "the name has no address").into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Health;

    fn addresses() -> [SocketAddr; 3] {
        [1, 2, 3].map(|last| SocketAddr::from(([127, 0, 0, last], 80)))
    }

    async fn observe(check: impl Fn(u8) -> Result<Duration, ProbeError>) -> ProbeObservation {
        let check = &check;
        probe_all_addresses(&addresses(), Duration::from_secs(5), |address| async move {
            let SocketAddr::V4(v4) = address else { return Err(ProbeError::local(CauseKind::LocalResource, "")) };
            check(v4.ip().octets()[3])
        })
        .await
    }

    #[tokio::test]
    async fn partial_failure_is_degraded_and_total_failure_is_down() {
        let success = Ok(Duration::from_millis(7));
        let refused = || Err(ProbeError::target(CauseKind::ConnectionRefused, "127.0.0.2:80: refused"));
        assert_eq!(observe(|_| success.clone()).await, ProbeObservation::up(Duration::from_millis(7)));
        let degraded = observe(|last| if last == 2 { refused() } else { success.clone() }).await;
        assert_eq!(degraded.health(), Health::Up);
        assert_eq!(
            degraded.cause().unwrap().to_string(),
            "connection_refused: one of 3 addresses, 127.0.0.2:80: refused"
        );
        assert_eq!(observe(|_| refused()).await.health(), Health::Down);
        let local_error = || Err(ProbeError::local(CauseKind::LocalResource, "no route"));
        assert_eq!(observe(|last| if last == 3 { local_error() } else { success.clone() }).await.cause(), None);
        assert_eq!(observe(|last| if last == 3 { refused() } else { local_error() }).await.health(), Health::Down);
        assert_eq!(observe(|_| local_error()).await.health(), Health::Unknown);
    }

    #[tokio::test]
    async fn hung_address_does_not_hide_the_others() {
        let timeout = Duration::from_millis(100);
        let observation = probe_all_addresses(&addresses(), timeout, |address| async move {
            if address == addresses()[0] {
                std::future::pending::<()>().await;
            }
            Ok(Duration::ZERO)
        })
        .await;
        assert_eq!(
            (observation.health(), observation.cause().map(|cause| cause.kind)),
            (Health::Up, Some(CauseKind::Timeout))
        );
    }
}
