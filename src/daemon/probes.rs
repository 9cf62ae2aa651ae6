//! Runs the configured probes, and translates between their runner and the engine.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::agents::KnownAgents;
use super::clock::Clock;
use super::error::{BuildError, StartError};
use super::open_files;
use super::shared_attempts::{Attempts, Groups};
use crate::config::load::Loaded;
use crate::config::raw::StateAddress;
use crate::metrics::Metrics;
use kernel::EngineEvent;
use kernel::model::{AwsRole, Mode, ProbeName, Settings, TargetHash};
use providers::scheduler::{ProbeSpec, Scheduler, SchedulerEvent};
use providers::sdk::clients::{AlertOnly, Clients};
use providers::sdk::prober::marks::{Marker, MarkingProbe};
use providers::sdk::prober::{ProbeClients, ProbeContext};
use providers::sdk::traits::AnyProbe;

/// Capacity of the queue of probe reports, which takes memory only while it is used. It must hold all that arrive
/// during the longest evaluation, or the next one would find their votes expired.
const REPORT_QUEUE_CAPACITY: usize = 256 * 1024;

/// The probes of the active configuration.
pub(crate) struct ProbeSet {
    clients: ProbeClients,
    attempts: Attempts,
    marker: Arc<Marker>,
    /// An unchanged probe survives a reload, and so does its connection. Sorted by name.
    probes: Vec<CachedProbe>,
    agents: KnownAgents,
}

/// A probe and the settings from which it was built.
struct CachedProbe {
    name: ProbeName,
    target: TargetHash,
    role: Option<Box<AwsRole>>,
    timeout: Duration,
    probe: Arc<dyn AnyProbe>,
    /// The same probe, if its servers can hold marks.
    marking: Option<Arc<MarkingProbe>>,
}

impl ProbeSet {
    /// Builds the probes. They start when the returned runner is passed to [`spawn`].
    pub(crate) fn new(
        loaded: &Loaded,
        clients: Arc<Clients>,
        stop: &CancellationToken,
    ) -> Result<(Self, Scheduler, mpsc::Receiver<SchedulerEvent>), BuildError> {
        let (report_tx, reports) = mpsc::channel(REPORT_QUEUE_CAPACITY);
        let (probe_runner, runner) = Scheduler::new(report_tx, stop.clone());
        // Members may differ in their endpoints and their lists of members, but not in the prefix.
        let cluster = match StateAddress::parse(&loaded.file.daemon.state) {
            Some(StateAddress::Etcd { prefix, .. }) => Some(prefix),
            _ => None,
        };
        let marker = Marker::new(loaded.settings.name.as_str(), cluster.as_deref());
        let mut probes = Self {
            clients: ProbeClients::system().with_apis(clients),
            attempts: Attempts::new(runner),
            marker,
            probes: Vec::new(),
            agents: KnownAgents::load(loaded),
        };
        probes.reconfigure(loaded)?;
        Ok((probes, probe_runner, reports))
    }

    pub(crate) fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    /// Marks the databases of the declared services that the daemon may change in `mode`, and no others.
    pub(crate) fn update_marks(&self, settings: &Settings, mode: Mode) {
        let watched =
            settings.scenarios.iter().filter(|scenario| scenario.regions.is_some() && scenario.mode == Mode::AlertOnly);
        self.clients.apis.set_alert_only(match mode {
            Mode::AlertOnly => AlertOnly::All,
            _ => AlertOnly::Services(watched.map(|scenario| scenario.service.to_string()).collect()),
        });
        let managed: BTreeSet<ProbeName> = settings
            .scenarios
            .iter()
            .filter(|scenario| scenario.regions.is_some() && scenario.mode.max(mode) != Mode::AlertOnly)
            .flat_map(|scenario| &scenario.replication)
            .flat_map(|pair| pair.primary.iter().chain([&pair.standby]))
            .map(|probe| self.attempts.lead_of(probe))
            .collect();
        for cached in &self.probes {
            match &cached.marking {
                Some(probe) if managed.contains(&cached.name) => probe.start_marking(&self.marker),
                Some(probe) => probe.stop_marking(),
                None => {}
            }
        }
    }

    /// Replaces the probes, reusing those that did not change. After an error the current ones keep running.
    pub(crate) fn reconfigure(&mut self, loaded: &Loaded) -> Result<(), BuildError> {
        let mut specs = Vec::with_capacity(loaded.probes.len());
        let mut probes = Vec::with_capacity(loaded.probes.len());
        let groups = Groups::new(loaded);
        for (index, config) in loaded.probes.iter().enumerate() {
            if !config.kind.is_active() || *groups.lead_of(&config.name) != config.name {
                continue;
            }
            let (target, timeout) = (config.settings.target.clone(), config.settings.timeout.get());
            let role = config.role.clone().map(Box::new);
            let position = self.probes.binary_search_by(|cached| cached.name.cmp(&config.name));
            let (probe, marking) = match position.ok().map(|position| &self.probes[position]) {
                Some(cached) if cached.target == target && cached.timeout == timeout && cached.role == role => {
                    (Arc::clone(&cached.probe), cached.marking.clone())
                }
                _ => {
                    let context = ProbeContext {
                        clients: self.clients.acting_as(config.role.as_ref()),
                        timeout,
                        nudge: Some(self.attempts.runner().recheck_trigger(&config.name)),
                        phase: u32::try_from(index % 1000).unwrap_or_default(),
                    };
                    let built = config.config(&loaded.additions).build(&context);
                    let probe: Arc<dyn AnyProbe> =
                        Arc::from(built.map_err(|error| BuildError::Probe {
                            name: config.name.clone(),
                            reason: error.to_string(),
                        })?);
                    match config.kind.with_marks(&probe) {
                        Some(marking) => (Arc::clone(&marking) as Arc<dyn AnyProbe>, Some(marking)),
                        None => (probe, None),
                    }
                }
            };
            specs.push(ProbeSpec {
                name: config.name.clone(),
                index,
                interval: config.settings.interval.get(),
                fast_interval: config.settings.fast_interval.get(),
                timeout,
                probe: Arc::clone(&probe),
            });
            probes.push(CachedProbe { name: config.name.clone(), target, role, timeout, probe, marking });
        }
        probes.sort_unstable_by(|left, right| left.name.cmp(&right.name));
        self.probes = probes;
        self.agents.update(loaded, &self.clients.apis);
        open_files::provide_for(&specs);
        self.attempts.runner().replace_with_limits(specs, loaded.time_limits());
        self.attempts.regroup(groups, |probe| loaded.settings.probe(probe).is_some());
        Ok(())
    }
}

/// Starts the probes on a thread of their own.
pub(crate) fn spawn(runner: Scheduler) -> Result<(), StartError> {
    runner.spawn_on_thread().map(drop).map_err(StartError::system("cannot start the thread of the probes"))
}

/// Counts a runner's event in the metrics and converts it to the engine's event.
pub(crate) fn to_engine_event(event: SchedulerEvent, clock: &Clock, metrics: &Metrics) -> EngineEvent {
    match event {
        SchedulerEvent::Report(report) => {
            let elapsed = report.finished.saturating_duration_since(report.started);
            metrics.record_attempt(&report.probe, &report.observation, elapsed);
            EngineEvent::Probed {
                probe: report.probe,
                started: clock.mono(report.started),
                observation: report.observation,
            }
        }
        SchedulerEvent::Stalled { lasted } => {
            metrics.loop_stalled();
            EngineEvent::Stalled { by: lasted }
        }
    }
}
