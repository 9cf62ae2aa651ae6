//! Handles the roles that steps assume. Each needs its own permissions and must trust the role that failoverd runs as.

use super::aws::{add, requirement};
use super::{ACCOUNT, Permissions};
use kernel::model::AwsRole;
use providers::sdk::config::values::arn::Arn;

/// Runs `collect` and attributes its permissions to `role`, or to failoverd's own role if it is `None`.
pub(super) fn collect_as(
    permissions: &mut Permissions,
    role: Option<&AwsRole>,
    requester: &str,
    collect: impl FnOnce(&mut Permissions),
) {
    let Some(role) = role else { return collect(permissions) };
    let Some(arn) = &role.arn else { return collect_as_profile(permissions, role.profile.as_deref(), collect) };
    collect_as_role(permissions, arn, collect);
    permissions.roles.entry(arn.clone()).or_default().extend(role.external_id.clone());
    let assume = [requirement("sts:AssumeRole", Arn::parse(arn).into_iter().collect())];
    collect_as_profile(permissions, role.profile.as_deref(), |permissions| add(permissions, &assume, requester));
}

/// Prefix that marks a profile name used in place of a role ARN.
pub(super) const PROFILE_PREFIX: &str = "profile-";

fn collect_as_profile(permissions: &mut Permissions, profile: Option<&str>, collect: impl FnOnce(&mut Permissions)) {
    let Some(profile) = profile else { return collect(permissions) };
    permissions.aws_notes.insert(format!(
        "the configuration does not say who the profile {profile} is: attach its policy by hand, with its account for \
         {ACCOUNT}, and name it in the trust policy of roles that it assumes"
    ));
    collect_as_role(permissions, &format!("{PROFILE_PREFIX}{profile}"), collect);
}

fn collect_as_role(permissions: &mut Permissions, role: &str, collect: impl FnOnce(&mut Permissions)) {
    let first_new = permissions.aws.len();
    let account = role.split(':').nth(4).unwrap_or(ACCOUNT).to_owned();
    let previous_account = std::mem::replace(&mut permissions.account, account);
    collect(permissions);
    permissions.account = previous_account;
    permissions.aws[first_new..].iter_mut().for_each(|permission| permission.role = Some(role.to_owned()));
}

/// Adds the permissions that readiness needs to simulate each role while assuming it.
pub(super) fn add_readiness_permissions(permissions: &mut Permissions) {
    for role in permissions.roles.keys().cloned().collect::<Vec<_>>() {
        let role_arn: Vec<Arn> = Arn::parse(&role).into_iter().collect();
        let required =
            [requirement("iam:GetRole", role_arn.clone()), requirement("iam:SimulatePrincipalPolicy", role_arn)];
        collect_as_role(permissions, &role, |permissions| add(permissions, &required, "readiness"));
    }
}
