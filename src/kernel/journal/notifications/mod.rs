//! Notification state of incidents, and the schedule of reminders.

pub mod state;
