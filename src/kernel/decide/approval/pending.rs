//! A manual command that needs more than one approver.

use crate::event::Command;
use crate::model::{Epoch, MonoTime, PlanHash};

/// A manual command that waits for further approvers to repeat it.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct PendingCommand {
    /// The command, which each approver must repeat exactly.
    pub(crate) command: Command,
    /// The plan that it would run, and the epoch of that run.
    pub(crate) plan_hash: PlanHash,
    pub(crate) epoch: Epoch,
    /// The approvers so far, each with the time of the command.
    pub(crate) by: Vec<(String, MonoTime)>,
}
