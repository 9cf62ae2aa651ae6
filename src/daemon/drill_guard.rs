//! Stops a drill whose substitute turns out to be a production server.
//!
//! `check` compares how the file spells the servers, and reads no secret. Only the servers can say that the drill's
//! secret file leads to the same one as the service's.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kernel::Engine;
use kernel::model::{ActionSpec, Phase, ProbeName, StepCall};
use providers::registry::identity::touched_servers;

/// The time for asking a server. A drill step that cannot reach its own fails by itself.
const TIMEOUT: Duration = Duration::from_secs(5);

/// What a drill's step must not change.
pub(super) struct Production {
    /// The servers that the services' probes watch, by their identity.
    watched: BTreeMap<String, ProbeName>,
    /// The actions of the plan that the drill rehearses.
    actions: Vec<ActionSpec>,
}

impl Production {
    /// Returns `None` unless the call is a change by a drill that claims to use a substitute.
    pub(super) fn for_call(engine: &Engine, call: &StepCall) -> Option<Self> {
        let actions = engine.actions_rehearsed_by(&call.run, &call.step).filter(|_| call.phase == Phase::Apply)?;
        Some(Self { watched: engine.production_servers(), actions })
    }

    /// Returns the reason that the action must not run.
    pub(super) async fn objection(&self, spec: &ActionSpec) -> Option<String> {
        let remedy = "the drill would change production, so nothing was done; give the step a server of its own";
        let own = touched_servers(spec, Instant::now() + TIMEOUT).await;
        if own.is_empty() {
            return None;
        }
        if let Some(probe) = own.iter().find_map(|server| self.watched.get(server.instance.as_ref()?)) {
            return Some(format!("its server is the one that probe {probe} watches: {remedy}"));
        }
        for action in &self.actions {
            let real = touched_servers(action, Instant::now() + TIMEOUT).await;
            if real.iter().any(|real| own.iter().any(|own| own.overlaps(real))) {
                return Some(format!("its server is the one that the plan's own {} changes: {remedy}", action.kind));
            }
        }
        None
    }
}
