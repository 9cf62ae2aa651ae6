//! Operator-facing logic: commands, notifications, escalation, tasks and status summaries.

pub(crate) mod command_line;
pub(crate) mod declared;
pub(crate) mod duties;
pub(crate) mod escalation;
pub(crate) mod notices;
pub(crate) mod public_status;
pub(crate) mod situation;
pub(crate) mod tasks;
