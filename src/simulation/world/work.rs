//! The work of steps: what each needs and changes, and how far it has come.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use super::server::ServerId;
use super::services::{RecordId, Size};
use crate::simulation::script::{StepBehavior, StepStatement};
use kernel::model::{Epoch, MonoTime, Outputs, RegionName, RunId, StepName, WallTime};

#[derive(Clone, Debug)]
pub(in crate::simulation) enum Change {
    Fence(ServerId),
    LiftFence(ServerId),
    Promote(ServerId),
    /// A promotion after which the provider makes the other servers its standbys.
    SwapRoles(ServerId),
    Follow {
        server: ServerId,
        source: ServerId,
    },
    /// The server closes its clients' connections.
    Disconnect(ServerId),
    Route {
        record: RecordId,
        to: RegionName,
    },
    Resize {
        process: ProcessId,
        size: Size,
    },
}

/// The indexes that lead to a process.
#[derive(Clone, Copy, Debug)]
pub(in crate::simulation) struct ProcessId {
    pub(in crate::simulation) service: usize,
    pub(in crate::simulation) region: usize,
    pub(super) part: usize,
}

/// A state that a step only waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Awaited {
    CaughtUp {
        server: ServerId,
        source: ServerId,
    },
    Writable(ServerId),
    /// No application with customers is connected to the server.
    Unused(ServerId),
}

/// What a step needs, and what it does.
#[derive(Clone, Debug, Default)]
pub(super) struct StepImpact {
    /// The servers that it connects to.
    pub(super) servers: Vec<ServerId>,
    /// The regions whose APIs or machines it calls.
    pub(super) regions: Vec<RegionName>,
    pub(super) calls_router: bool,
    /// True for a step of a declared part. The world knows all that such a step does, so it can observe the result.
    pub(super) is_of_part: bool,
    pub(super) changes: Vec<Change>,
    pub(super) awaits: Option<Awaited>,
    pub(super) outputs: Outputs,
}

/// One step of one run.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub(super) impact: Rc<StepImpact>,
    pub(super) refusals: u32,
    pub(super) is_applied: bool,
    /// The time at which the change takes effect.
    pub(super) done_at: Option<MonoTime>,
    pub(super) undo: Vec<Change>,
}

/// Changes that a target has accepted, and has yet to make.
#[derive(Clone, Debug)]
pub(super) struct Accepted {
    pub(super) changes: Vec<Change>,
    pub(super) epoch: Epoch,
    /// The changes are dropped if what this needs is lost by then.
    pub(super) needs: Option<Rc<StepImpact>>,
}

/// The behavior and the progress of all steps.
#[derive(Clone, Debug, Default)]
pub(in crate::simulation) struct Steps {
    /// The statements of the script. The last one that matches counts.
    pub(in crate::simulation) behaviors: Vec<StepStatement>,
    /// Without this, a step takes its estimate.
    pub(super) usual_time: Option<Duration>,
    /// The time that a call needs to reach its target.
    pub(super) latency: Duration,
    /// A daemon with another journal uses the same IDs, so the key has the run's start too.
    pub(super) progress: HashMap<(RunId, WallTime, StepName), Progress>,
}

impl Steps {
    pub(super) fn set_behavior(&mut self, new: StepStatement) {
        self.behaviors.retain(|old| old.step != new.step || (new.side.is_some() && old.side != new.side));
        self.behaviors.push(new);
    }

    /// Returns the statements that keep a step from working.
    pub(in crate::simulation) fn failing(&self) -> impl Iterator<Item = &StepStatement> {
        self.behaviors.iter().filter(|own| !matches!(own.behavior, StepBehavior::Usual | StepBehavior::Works))
    }
}
