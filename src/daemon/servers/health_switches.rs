//! Serves the health switches from their persisted settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::tcp;
use crate::api::health_switch::{LIMITS, SwitchLookup, router};
use crate::api::serve::{TcpSource, serve};
use crate::config::raw::{HealthSwitches, SwitchState};
use crate::daemon::error::StartError;
use crate::metrics::Metrics;
use providers::health_switch::client::Switches;

/// Interval at which the settings are reread from disk.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the configured switches, each with its state before it is first set.
pub(crate) fn initial_states(config: &HealthSwitches) -> BTreeMap<String, bool> {
    config.switches.iter().map(|(name, switch)| (name.clone(), switch.initially == SwitchState::On)).collect()
}

/// Starts the listener if one is configured. All switches are loaded before the first request can arrive.
///
/// # Errors
/// Returns an error if the address cannot be bound.
pub(crate) async fn start(
    config: &HealthSwitches,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> Result<Arc<Switches>, StartError> {
    let switches = Arc::new(Switches::new(config.directory().to_owned(), initial_states(config)));
    let Some(address) = config.address() else { return Ok(switches) };
    refresh(&switches, metrics).await;
    let listener = tcp::bind(address, "the health switches", "health_switch.listen").await?;
    let served = Arc::clone(&switches);
    let lookup: SwitchLookup = Arc::new(move |name| served.state(name));
    tokio::spawn(serve(TcpSource(listener), router(lookup), LIMITS, stop.clone()));
    tokio::spawn(refresh_loop(Arc::clone(&switches), metrics.clone(), stop.clone()));
    Ok(switches)
}

/// Refreshes the switches until shutdown. If the disk hangs, so does this task, and the switches keep their last state.
async fn refresh_loop(switches: Arc<Switches>, metrics: Metrics, stop: CancellationToken) {
    while tokio::time::timeout(REFRESH_INTERVAL, stop.cancelled()).await.is_err() {
        refresh(&switches, &metrics).await;
    }
}

async fn refresh(switches: &Arc<Switches>, metrics: &Metrics) {
    let shared = Arc::clone(switches);
    if tokio::task::spawn_blocking(move || shared.refresh()).await.is_ok() {
        metrics.set_health_switches(&switches.states());
    }
}
