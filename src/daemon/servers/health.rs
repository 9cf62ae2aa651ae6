//! Serves `/metrics`, `/healthz` and `/readyz`, and paces the heartbeat that `/healthz` and the watchdog check.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::tcp;
use crate::api::health::{Health, Heartbeat, router};
use crate::api::serve::{ConnectionLimits, TcpSource, serve};
use crate::config::raw::File;
use crate::daemon::error::StartError;
use crate::daemon::systemd::Systemd;
use crate::metrics::Metrics;
use kernel::report::view::StatusView;

/// Maximum interval between heartbeats of an event loop.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// `/healthz` reports the event loop as stuck after this long without a heartbeat.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Returns the timer of an event loop's heartbeat, which is fast enough for the service manager's watchdog.
pub(crate) fn heartbeat_timer(systemd: &Systemd) -> Interval {
    let period = HEARTBEAT_INTERVAL.min(systemd.watchdog_interval().unwrap_or(HEARTBEAT_INTERVAL));
    let mut timer = tokio::time::interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}

/// Starts the listener if one is configured. Returns the heartbeat that the event loop must keep up.
pub(crate) async fn start(
    file: &File,
    status: watch::Receiver<Arc<StatusView>>,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<Heartbeat, StartError> {
    let heartbeat = Heartbeat::new();
    if let Some(address) = file.metrics.listen.as_deref().filter(|address| !address.is_empty()) {
        let listener = tcp::bind(address, "/metrics", "metrics.listen").await?;
        let health = Health { pulse: heartbeat.clone(), stuck_after: STUCK_AFTER, status, metrics: metrics.clone() };
        tokio::spawn(serve(TcpSource(listener), router(health), ConnectionLimits::default(), stop.clone()));
    }
    Ok(heartbeat)
}
