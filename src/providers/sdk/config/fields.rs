//! Applies the shared validators to the fields of one table.

use std::path::Path as FilePath;

use super::diagnostics::report::Report;
use super::path::Path;
use super::values::secret::SecretText;
use super::{secret_validators, validators};
use model::HumanDuration;

/// Validates fields of the table at one path, in the order of the calls.
pub struct Fields<'r, 'a> {
    report: &'r mut Report<'a>,
    table: &'r Path,
}

impl<'r, 'a> Fields<'r, 'a> {
    /// Starts validating the table at `table`.
    pub fn new(report: &'r mut Report<'a>, table: &'r Path) -> Self {
        Self { report, table }
    }

    /// Applies `validator` to the field `key`.
    pub fn with<T>(&mut self, key: &str, value: T, validator: impl FnOnce(&mut Report<'a>, &Path, T)) -> &mut Self {
        validator(self.report, &self.table.key(key), value);
        self
    }

    /// Reports an error at the field `key` if `is_invalid`.
    pub fn error_if(&mut self, is_invalid: bool, code: &'static str, key: &str, message: &str, fix: &str) -> &mut Self {
        if is_invalid {
            self.report.error(code, &self.table.key(key), message, fix);
        }
        self
    }

    /// See [`validators::validate_not_empty`].
    pub fn not_empty(&mut self, key: &str, text: &str) -> &mut Self {
        self.with(key, text, validators::validate_not_empty)
    }

    /// See [`validators::validate_nonzero`].
    pub fn nonzero(&mut self, key: &str, duration: impl Into<Option<HumanDuration>>) -> &mut Self {
        self.with(key, duration.into(), validators::validate_nonzero)
    }

    /// See [`validators::validate_file`].
    pub fn file(&mut self, key: &str, file: Option<&FilePath>) -> &mut Self {
        self.with(key, file, validators::validate_file)
    }

    /// See [`validators::validate_aws_region`].
    pub fn aws_region(&mut self, key: &str, region: &str) -> &mut Self {
        self.with(key, region, validators::validate_aws_region)
    }

    /// See [`secret_validators::validate_url`].
    pub fn url(&mut self, key: &str, url: &SecretText, schemes: &[&str]) -> &mut Self {
        secret_validators::validate_url(self.report, &self.table.key(key), url, schemes);
        self
    }
}
