//! Builds the adapters from a configuration, at startup and on each reload.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use super::console::LinkingNotifier;
use super::delivery::notices::{NoticeDispatcher, ReceiverKind, Route};
use super::delivery::report_upload::{ReportSource, ReportUploader};
use super::tasks::row_counts::RowCounter;
use super::{console, health_switches};
use crate::api::auth::peer::{AccessLists, Gate};
use crate::config::load::{LoadOptions, Loaded, load};
use crate::config::raw::File;
use crate::metrics::Metrics;
use kernel::model::{Mode, ProbeName, Settings, TargetHash};
use kernel::plan::{outlooks, with_target_scenarios};
use providers::health_switch::client::Switches;
use providers::notify;
use providers::notify::NotifyFrom;
use providers::sdk::clients::Clients;
use providers::sdk::prober::runner::{ProbeSpec, RunnerHandle};
use providers::sdk::prober::{ProbeClients, ProbeContext};
use providers::sdk::traits::AnyProbe;

/// Reloads the configuration and applies it to the adapters.
pub(crate) struct Reloader {
    pub(crate) options: LoadOptions,
    pub(crate) alert_only: bool,
    pub(crate) clients: Arc<Clients>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) switches: Arc<Switches>,
    pub(crate) probe_builder: ProbeBuilder,
    /// The periodic row count tasks.
    pub(crate) counts: RowCounter,
    /// The task that measures the capacity of other regions.
    pub(crate) capacity: tokio_util::task::AbortOnDropHandle<()>,
    /// The source of incident reports for receivers that upload them.
    pub(crate) reports: ReportSource,
    /// Updates the console's access control on reload.
    pub(crate) console: Option<tokio::sync::watch::Sender<Arc<crate::console::Access>>>,
    pub(crate) active_config: super::config_changes::ConfigFingerprint,
    /// `daemon.reload_on_change`.
    pub(crate) reload_on_change: bool,
    /// The last rejection that was paged.
    pub(crate) last_rejection: Option<String>,
    /// The settings that only a restart can change.
    pub(crate) startup_settings: StartupSettings,
}

/// Settings that are fixed for the lifetime of the process.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StartupSettings {
    state: String,
    socket: std::path::PathBuf,
    listen: Option<String>,
    switches_listen: Option<String>,
    switches_directory: std::path::PathBuf,
    history: (kernel::model::HumanDuration, u32),
    console: Option<(String, Option<crate::config::raw::ConsoleTls>)>,
    recording: (kernel::model::HumanDuration, u32),
    journal: crate::config::raw::JournalTable,
    etcd: Option<crate::config::raw::Etcd>,
    members: Vec<String>,
}

impl StartupSettings {
    pub(crate) fn from_file(file: &File) -> Self {
        Self {
            state: file.daemon.state.clone(),
            socket: file.daemon.socket.clone(),
            listen: file.metrics.listen.clone(),
            switches_listen: file.health_switch.address().map(str::to_owned),
            switches_directory: file.health_switch.directory().to_owned(),
            history: (file.history.keep, file.history.max_size_mib),
            console: file.console.as_ref().map(|console| (console.listen.clone(), console.tls.clone())),
            recording: (file.recording.keep, file.recording.max_size_mib),
            journal: file.journal.clone(),
            etcd: file.etcd.clone(),
            members: file.members.keys().cloned().collect(),
        }
    }
}

impl Reloader {
    /// Loads and validates the configuration.
    pub(crate) async fn load(&self) -> Result<Loaded, String> {
        load_config(&self.options).await
    }

    /// Applies a loaded configuration to the adapters and returns the engine's settings.
    pub(crate) fn apply(
        &mut self,
        loaded: &Loaded,
        runner: &RunnerHandle,
        notices: &mut NoticeDispatcher,
        metrics: &Metrics,
    ) -> Settings {
        for warning in self.gate.reload(access_lists(&loaded.file)) {
            tracing::warn!("{warning}");
        }
        metrics.set_regions(&outlooks(&loaded.settings));
        let startup_settings = StartupSettings::from_file(&loaded.file);
        if startup_settings != self.startup_settings {
            tracing::warn!(
                "daemon.state, daemon.socket, metrics.listen, health_switch.listen, health_switch.directory, \
                 console.listen, console.tls, [etcd], who is in [members], [history], [recording] and [journal] are taken at the next \
                 start only"
            );
        }
        self.counts.reconfigure(&loaded.file.counts);
        self.capacity = super::tasks::capacity::spawn_measurements(&loaded.settings, &self.clients);
        self.switches.replace(health_switches::initial_states(&loaded.file.health_switch));
        if let (Some(access_tx), Ok(Some(access))) = (&self.console, console::build_access(&loaded.file)) {
            access_tx.send_replace(access);
        }
        match build_routes(&loaded.file, &self.clients, &self.reports) {
            Ok(routes) => notices.reconfigure(routes, metrics),
            // Unexpected, because they were built successfully a moment ago.
            Err(error) => tracing::error!("the routes to people stay as they were: {error}"),
        }
        match self.probe_builder.build_specs(loaded, runner) {
            Ok(specs) => runner.replace(specs),
            Err(error) => tracing::error!("the probes stay as they were: {error}"),
        }
        self.engine_settings(loaded)
    }

    /// Returns the engine's settings, with the command line's alert-only flag applied.
    pub(crate) fn engine_settings(&self, loaded: &Loaded) -> Settings {
        let mut settings = with_target_scenarios(loaded.settings.clone());
        settings.approvers = Some(self.gate.approvers());
        if self.alert_only {
            // Set it on every scenario, because a runtime mode change cannot make a scenario less cautious.
            settings.mode = Mode::AlertOnly;
            settings.scenarios.iter_mut().for_each(|scenario| scenario.mode = Mode::AlertOnly);
        }
        settings
    }
}

/// Loads and validates a configuration. An adapter that cannot be built is an error too, so that a configuration is
/// never half applied.
pub(crate) async fn load_config(options: &LoadOptions) -> Result<Loaded, String> {
    let options = options.clone();
    let loaded = tokio::task::spawn_blocking(move || load(&options)).await.map_err(|error| error.to_string())?;
    loaded.map_err(|diagnostics| diagnostics.to_string())
}

/// Builds the probes, at startup and on each reload.
pub(crate) struct ProbeBuilder {
    clients: ProbeClients,
    /// The current probes. An unchanged probe keeps its connection.
    probes: HashMap<ProbeName, CachedProbe>,
}

/// A probe and the settings from which it was built.
struct CachedProbe {
    target: TargetHash,
    role: Option<kernel::model::AwsRole>,
    timeout: Duration,
    probe: Arc<dyn AnyProbe>,
}

impl ProbeBuilder {
    /// Creates an empty builder. Probes that call a provider's API use these clients.
    pub(crate) fn new(clients: Arc<Clients>) -> Self {
        Self { clients: ProbeClients::system().with_apis(clients), probes: HashMap::new() }
    }

    /// Builds the probes, reusing those that did not change.
    pub(crate) fn build_specs(&mut self, loaded: &Loaded, runner: &RunnerHandle) -> Result<Vec<ProbeSpec>, String> {
        let mut specs = Vec::new();
        let mut probes = HashMap::new();
        for (index, config) in loaded.probes.iter().enumerate().filter(|(_, config)| config.kind.is_active()) {
            let (target, timeout) = (config.settings.target.clone(), config.settings.timeout.get());
            let probe = match self.probes.get(&config.name) {
                Some(cached) if cached.target == target && cached.timeout == timeout && cached.role == config.role => {
                    Arc::clone(&cached.probe)
                }
                _ => {
                    let context = ProbeContext {
                        clients: self.clients.acting_as(config.role.as_ref()),
                        timeout,
                        nudge: Some(runner.recheck_trigger(&config.name)),
                        phase: u32::try_from(index % 1000).unwrap_or_default(),
                    };
                    let built = config.kind.build(&context);
                    Arc::from(built.map_err(|error| format!("probe {}: {error}", config.name))?)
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
            probes.insert(config.name.clone(), CachedProbe { target, role: config.role.clone(), timeout, probe });
        }
        self.probes = probes;
        Ok(specs)
    }
}

/// Initializes in the background every client that a plan or a receiver may need. A daemon that has run for months must
/// not have to load CA certificates between a verdict and its first call.
pub(crate) fn warm_clients(settings: &Settings, routes: &[Route], clients: &Arc<Clients>) {
    let notifiers: Vec<_> = routes.iter().map(|route| Arc::clone(&route.notifier)).collect();
    let steps = settings.plans.iter().flat_map(|plan| &plan.steps);
    let built = steps.filter_map(|step| step.work.action()).map(|spec| providers::registry::build(spec, clients));
    let actions: Vec<_> = built.filter_map(Result::ok).collect();
    let runtime = tokio::runtime::Handle::current();
    let warm_all = async move {
        for notifier in notifiers {
            notifier.warm().await;
        }
        for action in actions {
            action.warm().await;
        }
    };
    // This reads files and may run a kubeconfig helper, so use a detached thread that neither the probes nor shutdown
    // wait for.
    let spawned = std::thread::Builder::new().name("warm".into()).spawn(move || runtime.block_on(warm_all));
    if let Err(error) = spawned {
        tracing::warn!(%error, "clients are built when they are first needed: no thread for it");
    }
}

/// Returns the access lists of the control API.
pub(crate) fn access_lists(file: &File) -> AccessLists {
    AccessLists {
        viewers: file.control.viewers.clone(),
        operators: file.control.operators.clone(),
        approvers: file.control.approvers.clone(),
        linked: file.notify.values().filter_map(|route| route.approver.clone()).collect(),
    }
}

/// Builds the receivers.
///
/// # Errors
/// Returns one line for each receiver that cannot be built.
pub(crate) fn build_routes(file: &File, clients: &Arc<Clients>, reports: &ReportSource) -> Result<Vec<Route>, String> {
    let mut routes = Vec::new();
    let mut errors = String::new();
    let access = console::build_access(file)?;
    for (name, route) in &file.notify {
        let mut built = notify::build(route, &file.daemon.name, &file.templates, clients);
        let mut kind = if route.supports_acknowledgement() { ReceiverKind::Pager } else { ReceiverKind::Channel };
        if let Some(bucket) = route.s3.clone().filter(|_| route.reports) {
            let bucket = providers::notify::receivers::s3::Bucket::new(
                bucket,
                Arc::new(clients.acting_as(route.role().as_ref())),
            );
            built = Ok(Box::new(ReportUploader { bucket, reports: Arc::clone(reports) }));
            kind = ReceiverKind::Reports;
        }
        match built {
            Ok(notifier) => routes.push(Route {
                kind,
                name: name.clone(),
                min_importance: route.from.unwrap_or(NotifyFrom::Page),
                notifier: match access.clone() {
                    Some(access)
                        if route.approver.is_some()
                            || (access.signs_people_in && route.audience() == kernel::model::Audience::Internal) =>
                    {
                        Arc::new(LinkingNotifier { inner: notifier, access, approver: route.approver.clone() })
                    }
                    _ => Arc::from(notifier),
                },
                audience: route.audience(),
                fallback: route.fallback.clone(),
            }),
            Err(error) => {
                let _infallible = writeln!(errors, "notify.{name}: {error}");
            }
        }
    }
    if errors.is_empty() { Ok(routes) } else { Err(errors) }
}
