//! Reloads the configuration: detects edits, validates the new files and applies them to the adapters.

mod config_changes;
mod damage;
pub(super) mod kept;
pub(super) mod loader;
pub(super) mod reloader;
pub(super) mod reply;
pub(super) mod roles;
pub(super) mod watcher;
