//! The AWS identity that a step, probe or receiver uses.

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_not_empty;
use model::AwsRole;

/// Builds the role from `role_arn`, `external_id` and `profile`. Returns `None` if none of them is set.
pub fn from_keys([arn, external_id, profile]: [&Option<String>; 3]) -> Option<AwsRole> {
    let is_set = arn.is_some() || external_id.is_some() || profile.is_some();
    is_set.then(|| AwsRole { arn: arn.clone(), profile: profile.clone(), external_id: external_id.clone() })
}

/// Validates the identity in the table at `path`. `kind` names the table's owner in messages, such as `step`.
pub fn validate(report: &mut Report<'_>, path: &Path, role: &AwsRole, kind: &str, calls_aws: bool) {
    if role.arn.is_none() && role.external_id.is_some() {
        let fix = "add `role_arn`, or leave it out";
        return report.error("missing_key", &path.key("external_id"), "it goes with the role that asks for it", fix);
    }
    if !calls_aws {
        let path = path.key(if role.arn.is_some() { "role_arn" } else { "profile" });
        return report.error("no_role", &path, format!("this {kind} makes no AWS calls"), "leave it out");
    }
    if let Some(profile) = &role.profile {
        validate_not_empty(report, &path.key("profile"), profile);
    }
    if let Some(arn) = role.arn.as_ref().filter(|arn| !is_role_arn(arn)) {
        let fix = "write `arn:aws:iam::123456789012:role/NAME`";
        report.error("no_role", &path.key("role_arn"), format!("{arn:?} is not the ARN of a role"), fix);
    }
}

fn is_role_arn(arn: &str) -> bool {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    matches!(parts.as_slice(), ["arn", _, "iam", "", account, resource]
        if account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit()) && resource.starts_with("role/"))
}
