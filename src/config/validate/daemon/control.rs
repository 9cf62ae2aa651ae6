//! Validates `[control]`.

use crate::config::raw::File;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::validate_not_empty;

pub(super) fn validate(file: &File, report: &mut Report<'_>) {
    let control = Path::from_keys(&["control"]);
    for (role, entries) in [
        ("viewers", &file.control.viewers),
        ("operators", &file.control.operators),
        ("approvers", &file.control.approvers),
    ] {
        for (index, name) in entries.iter().enumerate() {
            validate_not_empty(report, &control.key(role).index(index), name.trim_start_matches('@'));
        }
    }
}
