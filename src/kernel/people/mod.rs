//! Operator-facing logic: commands, notifications, escalation, tasks and status summaries.

pub(crate) mod declared;
pub(crate) mod duties;
pub(crate) mod escalation;
pub(crate) mod notices;
pub(crate) mod public;
pub(crate) mod situation;
pub(crate) mod tasks;
pub(crate) mod typed;
