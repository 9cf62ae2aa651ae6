//! Validation of the sections that apply to the daemon as a whole.

mod control;
pub mod defaults;
mod instance;
mod limits;
pub mod policy;
mod storage;
mod telemetry;

use super::Names;
use crate::config::raw::File;
use providers::sdk::config::diagnostics::report::Report;

/// Validates the daemon-wide sections.
pub fn validate(file: &File, names: &Names, report: &mut Report<'_>) {
    instance::validate(file, names, report);
    defaults::validate(file, report);
    policy::validate(file, report);
    control::validate(file, report);
    telemetry::validate(file, report);
    limits::validate(file, report);
    storage::validate(file, report);
}
