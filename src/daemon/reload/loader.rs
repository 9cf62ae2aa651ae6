//! Loads a new configuration, and rejects one that looks damaged.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::config_changes::ConfigFingerprint;
use super::damage::{Damage, find_damage};
use super::kept::{KeptConfig, StartFinding};
use super::watcher::watch;
use crate::config::load::{LoadOptions, Loaded, SourceTexts, load};
use crate::config::startup_settings::StartupSettings;
use crate::daemon::driver::EngineDriver;
use crate::daemon::error::{BuildError, StartError};
use kernel::Engine;
use kernel::model::AlertCause;
use kernel::report::view::{ConfigView, FileEdit, RefusedReload};
use providers::sdk::config::diagnostics::diagnostic::{Diagnostics, Level};
use providers::sdk::traits::JournalError;

/// The reason why a new configuration is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReloadError {
    #[error(transparent)]
    Invalid(#[from] Diagnostics),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The process could not start with it.
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Damaged(#[from] Damage),
    #[error("it has no scenario any more, so no outage would be detected; restart failoverd if this is intended")]
    NoScenarios,
}

impl ReloadError {
    /// Logs that the old configuration stays active.
    pub(crate) fn log(&self) {
        tracing::error!("the configuration was not reloaded, the old one stays in use:\n{self}");
    }

    /// Returns one line for the status. Every viewer can read it, so it gives the place of an error and not its text.
    fn summary(&self) -> String {
        let Self::Invalid(diagnostics) = self else { return self.to_string() };
        let errors: Vec<_> = diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error).collect();
        let first = errors.first().map(|error| format!("{} ({})", error.location(), error.code)).unwrap_or_default();
        match errors.len() {
            1 => format!("there is an error at {first}"),
            count => format!("there are {count} errors, the first at {first}"),
        }
    }
}

/// Loads and validates a configuration. An adapter that cannot be built is an error too, so that a configuration is
/// never half applied.
pub(crate) async fn load_config(options: &LoadOptions) -> Result<Loaded, ReloadError> {
    let options = options.clone();
    Ok(tokio::task::spawn_blocking(move || load(&options)).await??)
}

/// A configuration that the caller must apply.
pub(crate) struct Accepted {
    pub(crate) loaded: Loaded,
    /// The names of the changed settings, for the log.
    pub(crate) changes: String,
    /// The texts of the configuration that it replaces.
    pub(crate) previous: Arc<SourceTexts>,
}

/// Loads the daemon's configuration, and compares the files with the active one.
pub(crate) struct ConfigLoader {
    options: LoadOptions,
    active: ConfigFingerprint,
    kept: KeptConfig,
    startup_settings: StartupSettings,
    /// `daemon.reload_on_change`.
    reload_on_change: bool,
    /// The last rejection that was paged.
    last_rejection: Option<String>,
    edits: mpsc::Receiver<Vec<FileEdit>>,
    view: ConfigView,
}

impl ConfigLoader {
    pub(crate) fn new(options: LoadOptions, active: &Loaded, kept: KeptConfig) -> Self {
        Self {
            edits: watch(options.file.clone(), &active.texts),
            options,
            kept,
            active: ConfigFingerprint::new(active),
            startup_settings: StartupSettings::from_file(&active.file),
            reload_on_change: active.file.daemon.reload_on_change,
            last_rejection: None,
            view: ConfigView::default(),
        }
    }

    /// Keeps the configuration with which the daemon has started, or reports that it is not that of the files.
    pub(crate) fn finish_start(&mut self, driver: &mut EngineDriver) -> Result<(), JournalError> {
        match self.kept.finding.take() {
            Some(StartFinding::Invalid(diagnostics)) => self.report_rejection(&diagnostics.into(), driver)?,
            Some(StartFinding::Damaged(damage)) => self.report_rejection(&damage.into(), driver)?,
            Some(StartFinding::LastScenarioRemoved) => {
                // The page is stored first. After a crash in between it is repeated, and not lost.
                driver.page(format!(
                    "{} watches nothing any more: its last service or scenario was removed. If that was not intended, \
                     restore the files and run `failoverd reload`",
                    driver.name()
                ))?;
                self.kept.store(&self.active.files);
            }
            None => self.kept.store(&self.active.files),
        }
        driver.set_config_view(&self.view);
        Ok(())
    }

    pub(crate) fn options(&self) -> &LoadOptions {
        &self.options
    }

    /// Waits until the files have been edited, and returns their differences from the active configuration.
    pub(crate) async fn next_edit(&mut self) -> Option<Vec<FileEdit>> {
        self.edits.recv().await
    }

    /// Records an edit. Returns true if it should be loaded now, and otherwise shows it in the status and the log.
    pub(crate) fn on_edit(&mut self, edits: Vec<FileEdit>, driver: &mut EngineDriver) -> bool {
        self.view.edits = edits;
        if self.reload_on_change {
            return true;
        }
        if let Some(edit) = self.view.edits.first() {
            tracing::warn!(file = %edit.file, "the configuration was changed and is not loaded; run `failoverd reload`");
        }
        driver.set_config_view(&self.view);
        false
    }

    /// Returns the new configuration, or the reason for rejecting it, which is also logged and paged.
    pub(crate) async fn load(
        &mut self,
        driver: &mut EngineDriver,
    ) -> Result<Result<Accepted, ReloadError>, JournalError> {
        let result = load_config(&self.options).await.and_then(|loaded| self.accept(loaded, driver.engine()));
        if let Err(error) = &result {
            self.report_rejection(error, driver)?;
        }
        driver.set_config_view(&self.view);
        Ok(result)
    }

    fn accept(&mut self, loaded: Loaded, engine: &Engine) -> Result<Accepted, ReloadError> {
        let fingerprint = ConfigFingerprint::new(&loaded);
        let loses_last_scenario = loaded.settings.scenarios.is_empty() && !engine.settings().scenarios.is_empty();
        let is_in_outage = || engine.ledger().open_incidents().next().is_some();
        if !self.active.has_same_settings(&fingerprint)
            && let Some(damage) = find_damage((&self.active.files, &loaded.texts), loses_last_scenario, is_in_outage)
        {
            return Err(damage.into());
        }
        if loses_last_scenario {
            return Err(ReloadError::NoScenarios);
        }
        let changes = self.active.describe_changes(&fingerprint);
        let previous = std::mem::replace(&mut self.active, fingerprint).files;
        let fixed = self.startup_settings.differences(&StartupSettings::from_file(&loaded.file));
        self.view =
            ConfigView { needs_restart: fixed.into_iter().map(str::to_owned).collect(), ..ConfigView::default() };
        self.edits = watch(self.options.file.clone(), &loaded.texts);
        self.reload_on_change = loaded.file.daemon.reload_on_change;
        self.last_rejection = None;
        self.kept.store(&loaded.texts);
        Ok(Accepted { loaded, changes, previous })
    }

    /// Pages about a rejected configuration, once per reason. The operator may believe that it is active, and the next
    /// start will read it. The reason stays in the log, because it quotes the file.
    fn report_rejection(&mut self, error: &ReloadError, driver: &mut EngineDriver) -> Result<(), JournalError> {
        self.view.refused = Some(RefusedReload { at: driver.now().wall, reason: error.summary() });
        driver.metrics().config_reload(false);
        error.log();
        if self.last_rejection.replace(error.to_string()) == self.last_rejection {
            return Ok(());
        }
        driver.raise(
            AlertCause::ConfigRejected,
            format!(
                "{} refused its new configuration and keeps the old one. Correct it: the log says why",
                driver.name()
            ),
        )
    }
}
