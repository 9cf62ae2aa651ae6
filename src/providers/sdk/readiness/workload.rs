//! What readiness has seen of a workload between two moves.

use model::Finding;

/// A workload in the active region and in a standby.
pub(crate) struct Sides<T> {
    pub(crate) active: T,
    pub(crate) standby: T,
}

/// The role that a service gives a workload.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct WorkloadRole {
    /// It runs in the active region only.
    pub is_active_only: bool,
    /// The active region is not the first, so the team's files may still describe it as a standby.
    pub has_moved: bool,
    /// A daemon has said that no run of the service is under way, which could explain any size.
    pub is_at_rest: bool,
}

/// What a workload does in the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    Running,
    /// Somebody has stopped it, and the workload shows that it was not failoverd.
    StoppedByOthers,
    /// Somebody has stopped it, perhaps failoverd.
    Stopped,
    /// Its autoscaler has stopped it, or a deploy that has undone a move.
    Idle,
}

#[derive(Default)]
pub(crate) struct WorkloadCheck {
    pub(crate) findings: Vec<Finding>,
    /// `None` if the workload could not be read, which the check of its step reports.
    pub(crate) activity: Option<Activity>,
}
