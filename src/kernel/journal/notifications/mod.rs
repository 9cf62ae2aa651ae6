//! Notification state of incidents, and the schedule of reminders.

pub(crate) mod schedule;
pub mod state;
