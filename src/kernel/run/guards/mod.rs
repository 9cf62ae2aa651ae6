//! The checks that protect a run: the precheck, gates, the data-loss guard and the required number of approvers.

pub(crate) mod approvers;
pub(super) mod data_loss;
pub(super) mod evaluate;
pub(crate) mod evidence;
mod failed_fence;
pub(crate) mod gate;
pub(crate) mod precheck;
