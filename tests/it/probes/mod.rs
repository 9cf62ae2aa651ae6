//! Probes against real servers.

mod aws;
pub mod aws_lag;
mod curl_nginx;
mod curl_odd_responses;
mod dns;
mod icmp;
mod kubernetes;
pub mod marks;
mod mysql;
mod never_up;
mod postgres;
mod postgres_tls;
mod promql;
mod redis;
mod scale;

use std::sync::Arc;
use std::time::{Duration, Instant};

use providers::ProbeKind;
use providers::sdk::prober::{ProbeClients, ProbeContext, run_attempt};
use providers::sdk::traits::AnyProbe;

use kernel::model::{CauseKind, Health, ProbeFacts, ProbeObservation};

/// Long enough for a loaded machine. Passing tests never wait this long.
const LONG_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout for attempts that are expected to hang.
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);

fn probe_context(timeout: Duration) -> ProbeContext {
    ProbeContext::new(ProbeClients::system(), timeout)
}

fn parse_kind(value: serde_json::Value) -> ProbeKind {
    serde_json::from_value(value).expect("the parameters are those of the file")
}

/// Builds a probe from its configuration.
pub fn build_probe(value: serde_json::Value) -> Arc<dyn AnyProbe> {
    parse_kind(value).build(&probe_context(LONG_TIMEOUT)).expect("it can be built").into()
}

async fn observe(probe: &Arc<dyn AnyProbe>) -> ProbeObservation {
    run_attempt(&**probe, LONG_TIMEOUT).await
}

pub async fn expect_facts(probe: &Arc<dyn AnyProbe>) -> ProbeFacts {
    let observation = observe(probe).await;
    assert_eq!(observation.health(), Health::Up, "{observation:?}");
    observation.facts().cloned().expect("it says something of itself")
}

#[track_caller]
fn assert_observed(observation: &ProbeObservation, health: Health, kind: CauseKind) {
    assert_eq!(
        (observation.health(), observation.cause().map(|cause| cause.kind)),
        (health, Some(kind)),
        "{observation:?}"
    );
}

/// Asserts that attempts against a frozen server time out. SIGSTOP takes effect shortly after kill(2) returns, so one
/// or two attempts may still succeed. No other result is allowed, and timeouts must then persist.
async fn assert_times_out(probe: &Arc<dyn AnyProbe>) {
    let deadline = Instant::now() + LONG_TIMEOUT;
    loop {
        let observation = run_attempt(&**probe, SHORT_TIMEOUT).await;
        if observation.health() != Health::Up {
            assert_observed(&observation, Health::Down, CauseKind::Timeout);
            break;
        }
        assert!(Instant::now() < deadline, "it still answers: {observation:?}");
    }
    assert_observed(&run_attempt(&**probe, SHORT_TIMEOUT).await, Health::Down, CauseKind::Timeout);
}
