//! The roles that steps assume: each needs its own rights, and has to trust the role that failoverd runs as.

use serde_json::{Value, json};

use super::aws::{add, need};
use super::iam::document;
use super::{ACCOUNT, Rights};
use crate::settings::arn::Arn;
use kernel::model::AwsRole;

/// Collects what is needed in this role; without one, as ourselves.
pub fn acting_as(rights: &mut Rights, role: Option<&AwsRole>, whose: &str, collect: impl FnOnce(&mut Rights)) {
    let Some(role) = role else { return collect(rights) };
    let Some(arn) = &role.arn else { return in_profile(rights, role.profile.as_deref(), collect) };
    in_role(rights, arn, collect);
    rights.roles.entry(arn.clone()).or_default().extend(role.external_id.clone());
    let assume = [need("sts:AssumeRole", Arn::parse(arn).into_iter().collect())];
    in_profile(rights, role.profile.as_deref(), |rights| add(rights, &assume, whose));
}

/// What stands in the place of a role's ARN begins so where it is a profile.
pub const PROFILE: &str = "profile-";

fn in_profile(rights: &mut Rights, profile: Option<&str>, collect: impl FnOnce(&mut Rights)) {
    let Some(profile) = profile else { return collect(rights) };
    rights.aws_notes.insert(format!(
        "the configuration does not say who the profile {profile} is: attach its policy by hand, with its account for \
         {ACCOUNT}, and name it in the trust policy of roles that it assumes"
    ));
    in_role(rights, &format!("{PROFILE}{profile}"), collect);
}

fn in_role(rights: &mut Rights, role: &str, collect: impl FnOnce(&mut Rights)) {
    let known = rights.aws.len();
    let account = role.split(':').nth(4).unwrap_or(ACCOUNT).to_owned();
    let own = std::mem::replace(&mut rights.account, account);
    collect(rights);
    rights.account = own;
    rights.aws[known..].iter_mut().for_each(|right| right.role = Some(role.to_owned()));
}

/// Readiness asks IAM about each role, as that role.
pub fn of_readiness(rights: &mut Rights) {
    for role in rights.roles.keys().cloned().collect::<Vec<_>>() {
        let itself: Vec<Arn> = Arn::parse(&role).into_iter().collect();
        let asked = [need("iam:GetRole", itself.clone()), need("iam:SimulatePrincipalPolicy", itself)];
        in_role(rights, &role, |rights| add(rights, &asked, "readiness"));
    }
}

/// The trust policy of a role.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/id_roles_create_for-user_externalid.html>
pub fn trust(rights: &Rights, role: &str) -> Value {
    let partition = role.split(':').nth(1).unwrap_or("aws");
    let own = rights.own_role.as_deref().unwrap_or("failoverd");
    let mut statement = json!({
        "Effect": "Allow",
        "Principal": { "AWS": format!("arn:{partition}:iam::{}:role/{own}", rights.account) },
        "Action": "sts:AssumeRole",
    });
    let ids = rights.roles.get(role).filter(|ids| !ids.is_empty());
    if let Some(ids) = ids {
        statement["Condition"] = json!({ "StringEquals": { "sts:ExternalId": ids } });
    }
    document(vec![statement])
}
