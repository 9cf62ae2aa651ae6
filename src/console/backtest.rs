//! A backtest of the daemon's recent history. It runs inside the daemon, so it is small, runs one at a time, and never
//! runs during an incident.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::task::JoinError;

use crate::backtest::report::{Job, run};
use crate::backtest::sweep::Sweep;
use crate::backtest::{BacktestError, page, source_daemon};
use crate::config;
use crate::config::LoadOptions;
use crate::store::{HistoryError, history_path, read_history};
use kernel::model::WallTime;

/// Approximate number of probe attempts to replay. The period is also limited to one day.
const TARGET_ATTEMPTS: f64 = 300_000.0;
const DAY_SECONDS: f64 = 86_400.0;
const CACHE_TTL: Duration = Duration::from_secs(60);

/// The reason that a backtest could not be run.
#[derive(Debug, thiserror::Error)]
pub(super) enum PageError {
    #[error("The configuration on disk has errors: run failoverd check")]
    Configuration,
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Backtest(#[from] BacktestError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

type PageResult = Result<String, Arc<PageError>>;

/// The result of the last backtest. Its lock keeps a second one from starting.
#[derive(Default)]
pub(super) struct Cache(Arc<Mutex<Option<(Instant, PageResult)>>>);

impl Cache {
    /// Returns the page of the last backtest, or runs a new one if that has expired.
    pub(super) async fn page(&self, options: LoadOptions, now: impl FnOnce() -> WallTime) -> PageResult {
        let (mut cached, now) = (Arc::clone(&self.0).lock_owned().await, now());
        let task = tokio::task::spawn_blocking(move || {
            cached.take_if(|(at, _)| at.elapsed() > CACHE_TTL);
            let compute = || {
                let result = render_backtest(&options, now).map_err(Arc::new);
                (Instant::now(), result)
            };
            cached.get_or_insert_with(compute).1.clone()
        });
        task.await.map_err(PageError::from)?
    }
}

fn render_backtest(options: &LoadOptions, now: WallTime) -> Result<String, PageError> {
    let options = LoadOptions { further: None, ..options.clone() };
    let loaded = config::load(&options).map_err(|_| PageError::Configuration)?;
    let rate: f64 = loaded.settings.probes.iter().map(|probe| probe.interval.get().as_secs_f64().recip()).sum();
    let window = (Some(now.minus(Duration::from_secs_f64((TARGET_ATTEMPTS / rate).clamp(1.0, DAY_SECONDS))).0), None);
    let recorded = read_history(&history_path(&loaded.file.local_state().unwrap_or_default()), window.0, window.1)?;
    let mut notes =
        vec!["The newest history, with the configuration on disk. For more: failoverd backtest --history.".to_owned()];
    let history = source_daemon::expand(&recorded, &loaded.settings, window, &mut notes)?;
    let variants = Sweep::default().variants(&loaded.file);
    let job = Job {
        options: &options,
        settings: &loaded.settings,
        history: &history,
        labels: None,
        variants,
        phases: 1,
        notes,
    };
    Ok(page::render(&run(job, &|| {})?, &history))
}
