//! Polls the witnesses, with one request in flight to each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::UnixTime;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use url::Url;

use super::error::CertificateError;
use crate::config::raw::Vantages;
use crate::daemon::clock::Clock;
use crate::metrics::Metrics;
use crate::readiness::PeerCertificates;
use crate::store::etcd::PeerState;
use crate::vantage::identity::Identity;
use crate::vantage::member;
use crate::vantage::poll;
use crate::vantage::poll::{BallotError, PollResult};
use kernel::model::{Settings, VantageId};
use kernel::{BallotValidator, EngineEvent};

/// Upper bound on how long a request waits for a change. The lower bound is [`MIN_POLL_WAIT`].
const MAX_POLL_WAIT: Duration = Duration::from_secs(1);
/// See [`MAX_POLL_WAIT`].
const MIN_POLL_WAIT: Duration = Duration::from_millis(50);

/// Manages the polling tasks and validates their ballots.
pub(crate) struct WitnessPoller {
    results: mpsc::Sender<PollResult>,
    stop: CancellationToken,
    /// Cancels the polling tasks of the current configuration.
    polling_stop: CancellationToken,
    /// Each witness's ballot validator and its current error, if any.
    validators: BTreeMap<VantageId, (BallotValidator, Option<BallotError>)>,
    /// The client identity used for polling.
    identity: Option<Identity>,
    presented: PeerCertificates,
    /// The time at which each unresponsive witness stopped responding.
    lost_since: BTreeMap<VantageId, Instant>,
    /// Set in a cluster, where the other members are also polled for their status.
    peers: Option<PeerState>,
    metrics: Metrics,
}

impl WitnessPoller {
    /// Creates a poller without any witnesses.
    pub(crate) fn new(
        results: mpsc::Sender<PollResult>,
        peers: Option<PeerState>,
        metrics: Metrics,
        stop: CancellationToken,
    ) -> Self {
        let polling_stop = stop.child_token();
        Self {
            results,
            stop,
            polling_stop,
            validators: BTreeMap::new(),
            identity: None,
            presented: PeerCertificates::default(),
            peers,
            lost_since: BTreeMap::new(),
            metrics,
        }
    }

    /// Returns the certificates that the witnesses have presented.
    pub(crate) fn presented(&self) -> PeerCertificates {
        self.presented.clone()
    }

    /// Returns true if this member is alive. The vote poll is the first to notice that it died and the last to notice
    /// that it is back.
    pub(crate) fn is_alive(&self, name: &VantageId) -> bool {
        let is_voting = self.validators.get(name).is_some_and(|(_, error)| error.is_none());
        let is_responding = self.peers.as_ref().is_some_and(|peers| peers.report().hears.contains(name));
        is_voting || (is_responding && self.lost_since.get(name).is_none_or(|at| at.elapsed() > MAX_POLL_WAIT))
    }

    /// Restarts polling for the witnesses of this configuration, with the certificates now on disk. Validators keep
    /// their state, so a reload does not admit replayed ballots.
    ///
    /// # Errors
    /// Returns the problem and its remedy, and leaves polling unchanged.
    pub(crate) fn reload(&mut self, config: &Vantages, settings: &Settings) -> Result<(), CertificateError> {
        let mut tasks = Vec::new();
        if let Some(tls) = config.vantage_tls.as_ref()
            && !settings.witnesses.is_empty()
        {
            let identity = Identity::load(tls)?;
            identity.check_subject(&settings.name, &settings.domain)?;
            if let Some(previous) = &self.identity {
                identity.replaces(previous, UnixTime::now())?;
            }
            let client = Arc::new(poll::client(&identity)?);
            for configured in &settings.witnesses {
                let name = configured.name.as_str();
                let Some(table) = config.witnesses.get(name).or_else(|| config.members.get(name)) else { continue };
                let url = Url::parse(&table.url).map_err(|_| CertificateError::InvalidUrl(configured.name.clone()))?;
                let asker = settings.name.clone();
                let witness = poll::Witness { name: configured.name.clone(), url, asker, wait: poll_wait(settings) };
                tasks.push((witness, configured.domain.clone(), Arc::clone(&client)));
            }
            self.identity = Some(identity);
        }
        self.polling_stop.cancel();
        self.polling_stop = self.stop.child_token();
        let mut old_validators = std::mem::take(&mut self.validators);
        for (witness, domain, client) in tasks {
            let (name, timeout) = (witness.name.clone(), witness.timeout());
            let not_polled = Some(BallotError::Silent("it was not polled yet".into()));
            let new_validator = || (BallotValidator::new(name.clone(), domain.clone(), timeout), not_polled);
            let (mut validator, error) = old_validators.remove(&name).unwrap_or_else(new_validator);
            validator.reconfigure(domain, timeout);
            if let Some(peers) = self.peers.clone()
                && config.members.contains_key(name.as_str())
            {
                tokio::spawn(member::poll_loop(
                    (name.clone(), witness.url.clone()),
                    Arc::clone(&client),
                    peers,
                    self.polling_stop.clone(),
                ));
            }
            self.validators.insert(name, (validator, error));
            tokio::spawn(poll::poll_loop(witness, client, self.results.clone(), self.polling_stop.clone()));
        }
        if let Some(peers) = &self.peers {
            peers.retain(|name| config.members.contains_key(name.as_str()));
        }
        self.presented.retain(|name| self.validators.contains_key(name));
        self.update_metrics();
        Ok(())
    }

    /// Switches to the certificates on disk. Returns `false` if they are already in use.
    pub(crate) fn renew(&mut self, config: &Vantages, settings: &Settings) -> Result<bool, CertificateError> {
        let (Some(tls), Some(previous)) = (&config.vantage_tls, &self.identity) else { return Ok(false) };
        let identity = Identity::load(tls)?;
        if !identity.replaces(previous, UnixTime::now())? {
            return Ok(false);
        }
        self.reload(config, settings).map(|()| true)
    }

    /// Updates the availability metric of each witness.
    fn update_metrics(&self) {
        let availability = self.validators.iter().map(|(name, (_, error))| (name.to_string(), error.is_none()));
        self.metrics.set_witnesses(availability);
    }

    /// Validates a poll result. Returns an event if the ballot counts.
    pub(crate) fn on_poll_result(
        &mut self,
        poll_result: PollResult,
        clock: &Clock,
        settings: &Settings,
    ) -> Option<EngineEvent> {
        let metrics = &self.metrics;
        let name = poll_result.witness.as_str();
        let (validator, error) = self.validators.get_mut(&poll_result.witness)?;
        validator.record_request(clock.mono(poll_result.asked), poll_result.nonce);
        if let Some(certificate) = poll_result.certificate {
            self.presented.record(&poll_result.witness, certificate);
        }
        let validated = poll_result
            .answer
            .and_then(|ballot| validator.count(clock.now().mono, &ballot, settings).map_err(BallotError::Refused));
        let previous = std::mem::replace(error, validated.as_ref().err().cloned());
        let event = match validated {
            Ok(counted) => {
                metrics.record_ballot(name, "counted");
                counted.refused.iter().for_each(|reason| metrics.votes_refused(name, reason.as_str()));
                if previous.is_some() {
                    tracing::info!(witness = name, "the witness answers");
                }
                Some(counted.event)
            }
            Err(error) => {
                let result = match &error {
                    BallotError::Silent(_) => "silent",
                    BallotError::Refused(reason) => reason.as_str(),
                };
                metrics.record_ballot(name, result);
                // Log once per reason, not ten times a second.
                if previous.as_ref() != Some(&error) {
                    tracing::warn!(witness = name, "the witness does not answer: {error}");
                }
                None
            }
        };
        if previous.is_some() != event.is_none() {
            if event.is_some() {
                self.lost_since.remove(&poll_result.witness);
            } else {
                self.lost_since.insert(poll_result.witness.clone(), Instant::now());
            }
            self.update_metrics();
        }
        event
    }
}

/// Returns the long-poll duration, so that votes are refreshed at least as often as our own probes run.
fn poll_wait(settings: &Settings) -> Duration {
    let shortest = settings.probes.iter().map(|probe| probe.interval.get()).min();
    shortest.unwrap_or(MAX_POLL_WAIT).clamp(MIN_POLL_WAIT, MAX_POLL_WAIT)
}
