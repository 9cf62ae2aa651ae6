//! Reloads the configuration: detects edits, validates the new files and applies them to the adapters.

pub(super) mod config_changes;
pub(super) mod loader;
pub(super) mod reloader;
mod startup_settings;
