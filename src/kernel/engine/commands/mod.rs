//! Operator commands: authorization, the two-person rule, and the handler of each command.

pub(crate) mod access;
pub(super) mod approvals;
pub(crate) mod command_line;
pub(crate) mod declared;
pub(crate) mod dispatch;
pub(crate) mod events;
pub(crate) mod failback;
pub(crate) mod hand_over;
pub(crate) mod incidents;
pub(crate) mod lookup;
pub(crate) mod maintenance;
pub(crate) mod manual_run;
pub(crate) mod many_runs;
pub(crate) mod moves;
mod outage_orders;
mod queue;
mod repeated_signal;
pub(crate) mod runs;
mod selection;
pub(crate) mod steps;
