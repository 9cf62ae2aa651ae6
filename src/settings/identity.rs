//! Whom AWS takes a step, a probe or a route for.

use super::common::not_empty;
use super::path::Path;
use super::report::Report;
use kernel::model::AwsRole;

/// What `role_arn`, `external_id` and `profile` say; `None` where none of them is written.
pub fn written([arn, external_id, profile]: [&Option<String>; 3]) -> Option<AwsRole> {
    let is_written = arn.is_some() || external_id.is_some() || profile.is_some();
    is_written.then(|| AwsRole { arn: arn.clone(), profile: profile.clone(), external_id: external_id.clone() })
}

/// Tells what is wrong with the identity of `what` (`step`), whose table is at `at`.
pub fn check(report: &mut Report<'_>, at: &Path, role: &AwsRole, what: &str, calls_aws: bool) {
    if role.arn.is_none() && role.external_id.is_some() {
        let fix = "add `role_arn`, or leave it out";
        return report.error("missing_key", &at.key("external_id"), "it goes with the role that asks for it", fix);
    }
    if !calls_aws {
        let at = at.key(if role.arn.is_some() { "role_arn" } else { "profile" });
        return report.error("no_role", &at, format!("this {what} calls nothing of AWS"), "leave it out");
    }
    if let Some(profile) = &role.profile {
        not_empty(report, &at.key("profile"), profile);
    }
    if let Some(arn) = role.arn.as_ref().filter(|arn| !is_role(arn)) {
        let fix = "write `arn:aws:iam::123456789012:role/NAME`";
        report.error("no_role", &at.key("role_arn"), format!("{arn:?} is not the ARN of a role"), fix);
    }
}

fn is_role(arn: &str) -> bool {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    matches!(parts.as_slice(), ["arn", _, "iam", "", account, resource]
        if account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit()) && resource.starts_with("role/"))
}
