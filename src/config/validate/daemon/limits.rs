//! Validates `[limits]`.

use crate::config::raw::File;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::validate_at_least_one;

pub(super) fn validate(file: &File, report: &mut Report<'_>) {
    let limits = Path::from_keys(&["limits"]);
    validate_at_least_one(report, &limits.key("route53"), file.limits.route53);
    validate_at_least_one(report, &limits.key("rds"), file.limits.rds);
    validate_at_least_one(report, &limits.key("sns"), file.limits.sns);
    validate_at_least_one(report, &limits.key("kubernetes"), file.limits.kubernetes);
}
