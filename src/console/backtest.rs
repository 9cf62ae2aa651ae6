//! A backtest of the daemon's recent history. It runs inside the daemon, so it is small, runs one at a time, and never
//! runs during an incident.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use tokio::sync::Mutex;

use super::auth::Visitor;
use super::{Shared, render};
use crate::backtest::report::{Job, run};
use crate::backtest::sweep::Sweep;
use crate::backtest::{page, source_daemon};
use crate::config::{self, LoadOptions};
use crate::store::{history_path, read_history};
use kernel::model::WallTime;

/// Approximate number of probe attempts to replay. The period is also limited to one day.
const TARGET_ATTEMPTS: f64 = 300_000.0;
const DAY_SECONDS: f64 = 86_400.0;
const CACHE_TTL: Duration = Duration::from_secs(60);

type PageResult = Result<String, String>;

#[derive(Default)]
pub(super) struct Cache(Arc<Mutex<Option<(Instant, PageResult)>>>);

pub(super) async fn show(State(console): Shared, _signed_in: Visitor) -> Response {
    let unavailable = |reason: &str| {
        render::message(StatusCode::CONFLICT, "No backtest now", &format!("{reason}. See failoverd backtest --help."))
    };
    let status = Arc::clone(&console.parts.handle.watch().borrow());
    let is_busy = status.run.is_some() || status.scenarios.iter().any(|scenario| scenario.incident.is_some());
    let Some(options) = console.parts.configuration.clone().filter(|_| !is_busy) else {
        return unavailable("The daemon runs no backtest during an incident or a run");
    };
    let (mut cached, now) = (Arc::clone(&console.backtests.0).lock_owned().await, console.now());
    let result = tokio::task::spawn_blocking(move || {
        cached.take_if(|(at, _)| at.elapsed() > CACHE_TTL);
        let compute = || {
            let result = render_backtest(&options, now).map_err(|error| error.to_string());
            (Instant::now(), result)
        };
        cached.get_or_insert_with(compute).1.clone()
    });
    match result.await.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(html) => render::document(&html),
        Err(reason) => unavailable(&reason),
    }
}

fn render_backtest(options: &LoadOptions, now: WallTime) -> Result<String, Box<dyn std::error::Error>> {
    let options = LoadOptions { further: None, ..options.clone() };
    let loaded = config::load(&options).map_err(|_| "The configuration on disk has errors: run failoverd check")?;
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
