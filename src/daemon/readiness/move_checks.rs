//! Checks the planned moves that the engine starts by itself, as a command is checked.

use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};

use super::monitor::ReadinessMonitor;
use crate::readiness::PlannedRun;
use kernel::EngineEvent;
use kernel::model::ServiceName;

/// The services of a whole region may ask at once. Their checks would use up the APIs' rate limits, and time out.
const CONCURRENCY: usize = 8;

/// Runs the checks, and sends each result to the event loop.
pub(crate) struct MoveChecks {
    readiness: ReadinessMonitor,
    slots: Arc<Semaphore>,
    results: mpsc::UnboundedSender<EngineEvent>,
}

impl MoveChecks {
    /// The engine asks once for each waiting move, which bounds the channel.
    pub(crate) fn new(readiness: ReadinessMonitor) -> (Self, mpsc::UnboundedReceiver<EngineEvent>) {
        let (results, receiver) = mpsc::unbounded_channel();
        (Self { readiness, slots: Arc::new(Semaphore::new(CONCURRENCY)), results }, receiver)
    }

    pub(crate) fn start(&self, service: ServiceName, runs: Vec<PlannedRun>) {
        let (readiness, slots, results) = (self.readiness.clone(), Arc::clone(&self.slots), self.results.clone());
        tokio::spawn(async move {
            let _slot = slots.acquire().await;
            let obstacles = readiness.first_obstacles(&runs).await.map(|(_, obstacles)| obstacles).unwrap_or_default();
            let _ended = results.send(EngineEvent::MoveChecked { service, obstacles });
        });
    }
}
