//! Owns the adapters that follow the configuration, and applies a new one to them and to the engine.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::kept::Caution;
use crate::api::auth::peer::Gate;
use crate::config::api_load::region_outlooks;
use crate::config::clashes;
use crate::config::load::{LoadOptions, Loaded};
use crate::config::raw::File;
use crate::config::startup_settings::StartupSettings;
use crate::console::Access;
use crate::daemon::delivery::receivers::build_routes;
use crate::daemon::delivery::report_upload::ReportSource;
use crate::daemon::driver::EngineDriver;
use crate::daemon::error::StartError;
use crate::daemon::handle::DaemonHandle;
use crate::daemon::probes::ProbeSet;
use crate::daemon::servers::{console, control, health_switches};
use crate::daemon::tasks::row_counts::RowCounter;
use crate::daemon::tasks::{capacity, receiver_addresses};
use crate::metrics::Metrics;
use kernel::EngineEvent;
use kernel::model::{Mode, Settings};
use kernel::plan::{recovery_budgets, with_target_scenarios};
use providers::health_switch::client::Switches;
use providers::sdk::clients::Clients;
use providers::sdk::config::diagnostics::diagnostic::ConfigDiagnostic;
use providers::sdk::traits::JournalError;

/// The adapters that a reload rebuilds or reconfigures.
pub(crate) struct Reloader {
    /// The command line's alert-only flag.
    alert_only: bool,
    /// What the files take back that were rejected at the start. It lasts until a reload.
    caution: Caution,
    clients: Arc<Clients>,
    gate: Arc<Gate>,
    switches: Arc<Switches>,
    probes: ProbeSet,
    counts: RowCounter,
    /// The task that measures the capacity of other regions.
    capacity: AbortOnDropHandle<()>,
    receiver_addresses: AbortOnDropHandle<()>,
    /// The source of incident reports for receivers that upload them.
    reports: ReportSource,
    /// The console's access control.
    console: Option<watch::Sender<Arc<Access>>>,
    startup_settings: StartupSettings,
    /// The settings whose clashes have paged.
    paged_clashes: BTreeSet<String>,
}

impl Reloader {
    /// Starts the health switches and the background tasks.
    pub(crate) async fn start(
        loaded: &Loaded,
        alert_only: bool,
        clients: &Arc<Clients>,
        probes: ProbeSet,
        reports: ReportSource,
        metrics: &Metrics,
        stop: &CancellationToken,
    ) -> Result<Self, StartError> {
        let file = &loaded.file;
        Ok(Self {
            alert_only,
            caution: Caution::default(),
            clients: Arc::clone(clients),
            gate: control::build_gate(file),
            switches: health_switches::start(&file.health_switch, metrics, stop).await?,
            probes,
            counts: RowCounter::start(file.counts.clone(), stop),
            capacity: capacity::spawn_measurements(&loaded.settings, clients),
            receiver_addresses: receiver_addresses::spawn_refresh(loaded, clients),
            reports,
            console: None,
            startup_settings: StartupSettings::from_file(file),
            paged_clashes: BTreeSet::new(),
        })
    }

    /// Starts the adapters that query the event loop: the upload of reports and the console.
    pub(crate) async fn connect(
        &mut self,
        file: &File,
        options: &LoadOptions,
        handle: &DaemonHandle,
        metrics: &Metrics,
        stop: &CancellationToken,
    ) -> Result<(), StartError> {
        self.reports.get_or_init(|| handle.clone());
        self.console = console::start(file, options, &self.gate, &self.clients, handle.clone(), metrics, stop).await?;
        Ok(())
    }

    pub(crate) fn set_caution(&mut self, caution: Caution) {
        self.caution = caution;
    }

    pub(crate) fn probes(&self) -> &ProbeSet {
        &self.probes
    }

    pub(crate) fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    /// Applies a validated configuration to the adapters, and then to the engine.
    pub(crate) fn apply(&mut self, loaded: &Loaded, driver: &mut EngineDriver) -> Result<(), JournalError> {
        self.caution = Caution::default();
        for warning in self.gate.reload(control::access_lists(&loaded.file)) {
            tracing::warn!("{warning}");
        }
        driver.metrics().follow_settings(&loaded.settings);
        driver.metrics().set_regions(&region_outlooks(loaded, &recovery_budgets(&loaded.settings)));
        if StartupSettings::from_file(&loaded.file) != self.startup_settings {
            tracing::warn!(
                "daemon.state, daemon.socket, metrics.listen, health_switch.listen, health_switch.directory, \
                 console.listen, console.tls, [etcd], who is in [members], [history], [recording] and [journal] take \
                 effect at the next start only"
            );
        }
        self.counts.reconfigure(&loaded.file.counts);
        self.capacity = capacity::spawn_measurements(&loaded.settings, &self.clients);
        self.receiver_addresses = receiver_addresses::spawn_refresh(loaded, &self.clients);
        self.switches.replace(health_switches::initial_states(&loaded.file.health_switch));
        if let (Some(access_tx), Ok(Some(access))) = (&self.console, console::build_access(&loaded.file)) {
            access_tx.send_replace(access);
        }
        match build_routes(loaded, &self.clients, &self.reports) {
            Ok(routes) => driver.replace_routes(routes),
            // Unexpected, because they were built successfully a moment ago.
            Err(error) => tracing::error!("the receivers stay as they were: {error}"),
        }
        if let Err(error) = self.probes.reconfigure(loaded) {
            tracing::error!("the probes stay as they were: {error}");
        }
        driver.feed(EngineEvent::Reload(Box::new(self.engine_settings(loaded))))?;
        driver.notices().rank_severities(driver.engine().settings());
        loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        self.warm_clients(driver);
        self.page_clashes(loaded, driver)
    }

    /// Applies the same configuration with other servers in the roles of its targets.
    pub(crate) fn apply_roles(&mut self, loaded: &Loaded, driver: &mut EngineDriver) -> Result<(), JournalError> {
        self.counts.reconfigure(&loaded.file.counts);
        if let Err(error) = self.probes.reconfigure(loaded) {
            tracing::error!("the probes stay as they were: {error}");
        }
        driver.feed(EngineEvent::Reload(Box::new(self.engine_settings(loaded))))?;
        self.warm_clients(driver);
        Ok(())
    }

    /// Pages once for the new clashes between files that leave something unwatched.
    pub(crate) fn page_clashes(&mut self, loaded: &Loaded, driver: &mut EngineDriver) -> Result<(), JournalError> {
        let found: Vec<_> = loaded.warnings.iter().filter(|warning| warning.code == clashes::UNWATCHED).collect();
        let key = |warning: &&ConfigDiagnostic| format!("{} {}", warning.source, warning.path);
        let paged = std::mem::replace(&mut self.paged_clashes, found.iter().map(key).collect());
        let mut new = found.iter().filter(|warning| !paged.contains(&key(warning)));
        let Some(first) = new.next() else { return Ok(()) };
        let more = match new.count() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        driver.page(format!(
            "{}: configuration files clash: {}{more}. See `failoverd check`",
            driver.name(),
            first.message
        ))
    }

    /// Returns the engine's settings, with the command line's alert-only flag applied.
    pub(crate) fn engine_settings(&self, loaded: &Loaded) -> Settings {
        let mut settings = with_target_scenarios(loaded.settings.clone());
        settings.approvers = Some(self.gate.approvers());
        let access = self.console.as_ref().map(|access| Arc::clone(&access.borrow()));
        let access = access.or_else(|| console::build_access(&loaded.file).ok().flatten());
        settings.console_key = access.map(|access| access.key_id.clone());
        self.caution.apply(&mut settings);
        if self.alert_only {
            // Set it on every scenario, because a runtime mode change cannot make a scenario less cautious.
            settings.mode = Mode::AlertOnly;
            settings.scenarios.iter_mut().for_each(|scenario| scenario.mode = Mode::AlertOnly);
        }
        settings
    }

    /// Initializes in the background every client that a plan or a receiver may need. A daemon that has run for months
    /// must not have to load CA certificates between a verdict and its first call.
    pub(crate) fn warm_clients(&self, driver: &EngineDriver) {
        let notifiers: Vec<_> = driver.notices().routes().iter().map(|route| Arc::clone(&route.notifier)).collect();
        let steps = driver.engine().settings().plans.iter().flat_map(|plan| &plan.steps);
        let built =
            steps.filter_map(|step| step.work.action()).map(|spec| providers::registry::build(spec, &self.clients));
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
        // This reads files and may run a kubeconfig helper, so use a detached thread that neither the probes nor
        // shutdown wait for.
        let spawned = std::thread::Builder::new().name("warm".into()).spawn(move || runtime.block_on(warm_all));
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot start a thread to build the clients; they are built when first needed");
        }
    }
}
