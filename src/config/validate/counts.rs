//! Validates `[counts]`.

use crate::config::raw::File;
use providers::postgres::PostgresCompareCounts;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::secret_validators;
use providers::sdk::config::validators::{validate_file, validate_name_key, validate_nonzero};

/// Maximum number of counts stored in one file. The file is read whole for a comparison and is limited to 64 MiB, and
/// the longest name takes 150 bytes.
const MAX_STORED_COUNTS: u128 = 300_000;

/// Validates each table of `[counts]`.
pub fn validate(file: &File, report: &mut Report<'_>) {
    let base = Path::from_keys(&["counts"]);
    for (name, table) in &file.counts {
        let at = base.key(name);
        validate_name_key(report, &at, name);
        secret_validators::validate_url(report, &at.key("url"), &table.url, &["postgresql", "postgres"]);
        validate_file(report, &at.key("ca_file"), table.ca_file.as_deref());
        let tables = table.tables.iter().map(|name| (name.clone(), 0)).collect();
        if let Err((message, fix)) = PostgresCompareCounts::validate_counts(&tables) {
            report.error("bad_counts", &at.key("tables"), message, fix);
        }
        if !table.file.is_absolute() || table.file.file_name().is_none() {
            report.error("bad_file", &at.key("file"), "this is not an absolute path of a file", "write `/…/name`");
        }
        let is_duplicate =
            file.counts.iter().any(|(other, other_table)| other < name && other_table.file == table.file);
        if is_duplicate {
            report.error("twice", &at.key("file"), "other counts are kept in this file", "write another file");
        }
        validate_nonzero(report, &at.key("every"), Some(table.every));
        validate_nonzero(report, &at.key("keep"), Some(table.keep));
        let samples = table.keep.get().as_nanos() / table.every.get().as_nanos().max(1);
        let total = samples * (table.tables.len() as u128 + 1);
        if total > MAX_STORED_COUNTS {
            let message = format!("{total} numbers would be kept, and at most {MAX_STORED_COUNTS} can be");
            report.error("too_many", &at.key("keep"), message, "count less often, or keep the counts for less time");
        }
    }
}
