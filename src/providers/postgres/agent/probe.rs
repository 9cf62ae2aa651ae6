//! Probes a `failoverd agent`. Each attempt is also the daemon's heartbeat.

use std::sync::Arc;
use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::client::{AgentAddress, sign_off};
use super::heartbeat::Heartbeat;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONNECTION, LOCAL, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use model::{CauseKind, HumanDuration};

const SIGN_OFF_ATTEMPTS: u32 = 10;
const SIGN_OFF_INTERVAL: Duration = Duration::from_secs(2);

/// Calls a `failoverd agent`, with the certificate of `[vantage_tls]`. The agent is up if it answers, whatever the
/// state of its PostgreSQL server.
///
/// An agent with `self_fence_after` takes each attempt as a sign that the daemon can reach it. Keep the `interval`
/// below a quarter of that time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AgentProbe {
    /// URL of the agent: `https://host:7947`.
    pub url: String,
    /// `service` in the agent's configuration.
    pub service: String,
    /// `region` in the agent's configuration.
    pub region: String,
}

impl AgentProbe {
    fn address(&self) -> AgentAddress {
        AgentAddress { url: self.url.clone(), service: self.service.clone(), region: self.region.clone() }
    }

    /// Tells the agent that its service has left the configuration, so that its primary restarts as usual again.
    #[doc(hidden)]
    pub async fn sign_off(&self, clients: &Clients) {
        let mut result = Ok(());
        // The first pause lets the last heartbeat arrive, which says the opposite.
        for _ in 0..SIGN_OFF_ATTEMPTS {
            tokio::time::sleep(SIGN_OFF_INTERVAL).await;
            result = sign_off(clients, &self.address(), Instant::now() + SIGN_OFF_INTERVAL).await;
            if result.is_ok() {
                break;
            }
        }
        if let Err(error) = result {
            let Self { service, region, .. } = self;
            tracing::warn!("the agent in {region} was not told that {service} is gone; disable it there: {error}");
        }
    }
}

const CAUSES: &[CauseRow] = &[
    down(CauseKind::ConnectionRefused, "the agent cannot be reached"),
    down(CauseKind::Protocol, "the agent did not send a valid response"),
    unknown(CauseKind::LocalCredentials, "`[vantage_tls]` is missing, or one side rejected the other's certificate"),
    unknown(CauseKind::LocalSettings, "the agent belongs to another service or region"),
];

impl ProbeParameters for AgentProbe {
    const ABOUT: &'static str = "Checks the agent on a PostgreSQL machine.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, CONNECTION, LOCAL];

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.address().check(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        let clients = Arc::clone(&context.clients.apis);
        Ok(Box::new(Heartbeat::new(self.address(), clients, context.timeout)))
    }
}
