//! What the daemon does next for one service.

use crate::decide::placement::ending::Ending;
use crate::decide::placement::service_state::RegionId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// The service runs where the journal says.
    Stay,
    /// A run, a probe or an operator has yet to finish.
    Wait,
    /// Move there, as soon as the mode, the quorum, the limits and the approvers allow it.
    FailOver(RegionId),
    /// Begin a new incident, because the refusal of the open one was the answer to another fault.
    AskAgain,
    /// Start the member's run of the unit's move there.
    TakePart(RegionId),
    /// Make the active region writable again.
    LiftFence,
    /// Send the clients back to the active region.
    RestoreTraffic,
    /// Start what is stopped in the active region.
    StartProcesses,
    /// Record it as the active region, because somebody has moved the service there.
    Adopt(RegionId),
    /// Keep the active region, and accept the epochs of the targets.
    AdoptEpochs,
    /// Stop the writes of the region that the run is leaving.
    FenceOldSide,
    /// Let the run go on without a proof of the router, because it has nobody left to cut off.
    SkipRouterCheck,
    /// End the run. The next decision follows from the state that it leaves.
    EndRun(Ending),
}
