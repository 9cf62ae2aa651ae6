//! The daemon's side of the vote exchange: it polls the other vantages, and serves ballots if it is a cluster member.

use super::ballot_server::BallotListener;
use super::cert_renewal::CertificateWatcher;
use super::error::CertificateError;
use super::witness_poller::WitnessPoller;
use crate::config::load::Loaded;
use crate::config::raw::Vantages;
use crate::daemon::clock::Clock;
use crate::vantage::poll::PollResult;
use kernel::EngineEvent;
use kernel::model::{Settings, VantageId};

/// The client and the server of the vote exchange, which share one set of certificates.
pub(crate) struct VoteExchange {
    poller: WitnessPoller,
    server: Option<BallotListener>,
    certificates: CertificateWatcher,
}

impl VoteExchange {
    pub(crate) fn new(poller: WitnessPoller, server: Option<BallotListener>, certificates: CertificateWatcher) -> Self {
        Self { poller, server, certificates }
    }

    pub(crate) fn poller(&self) -> &WitnessPoller {
        &self.poller
    }

    /// Validates a poll result. Returns an event if the ballot counts.
    pub(crate) fn on_poll_result(
        &mut self,
        result: PollResult,
        clock: &Clock,
        settings: &Settings,
    ) -> Option<EngineEvent> {
        self.poller.on_poll_result(result, clock, settings)
    }

    /// Applies a new configuration. Returns `false` if the client or the server keeps its old state.
    pub(crate) fn reconfigure(&mut self, loaded: &Loaded) -> bool {
        let vantages = Vantages::from_file(&loaded.file);
        let client_result = self.poller.reload(&vantages, &loaded.settings);
        if let Err(error) = &client_result {
            tracing::error!("the witnesses are polled as before: {error}");
        }
        self.certificates.reconfigure(vantages);
        let server_result = self.renew_server(&loaded.settings.name);
        if let Err(error) = &server_result {
            tracing::error!("votes are still served with the previous certificate: {error}");
        }
        client_result.is_ok() && server_result.is_ok()
    }

    /// Switches to the certificates on disk. Returns `false` if they are already in use.
    pub(crate) fn renew_certificates(&mut self, settings: &Settings) -> Result<bool, CertificateError> {
        let client_result = self.poller.renew(self.certificates.config(), settings);
        let server_result = self.renew_server(&settings.name);
        Ok(client_result? | server_result?)
    }

    fn renew_server(&mut self, name: &VantageId) -> Result<bool, CertificateError> {
        let (Some(server), config) = (&mut self.server, self.certificates.config()) else { return Ok(false) };
        server.reload_certificate(config, name, config.members.get(name.as_str()))
    }
}
