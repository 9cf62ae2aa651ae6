//! Collects the AWS permissions of steps, probes and receivers, each scoped to the resources it is needed for.
//!
//! Each action declares its required permissions next to its parameters, in the providers crate.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{AwsGrant, Permissions};
use kernel::model::UNRESOLVED;
use providers::registry::api_calls::LISTED_FROM;
use providers::sdk::action::requirements::KmsPermission;
use providers::sdk::config::values::arn::{Arn, Partition};
use providers::{AwsPermission, Requirements};

/// Adds the permissions of a probe, or of every possible variant of a step.
pub fn collect(permissions: &mut Permissions, required: &[Requirements], requester: &str) {
    add(permissions, required.iter().flat_map(|required| &required.aws), requester);
    required
        .iter()
        .flat_map(|required| &required.keys)
        .for_each(|need| add_kms_permissions(permissions, need, requester));
}

/// Grants access to the specified KMS keys in the region, but only through the calling service, so failoverd cannot
/// decrypt anything directly.
/// <https://docs.aws.amazon.com/kms/latest/developerguide/conditions-kms.html#conditions-kms-via-service>
fn add_kms_permissions(permissions: &mut Permissions, need: &KmsPermission, requester: &str) {
    let is_in_region =
        |key: &&Arn| need.region.as_ref().is_none_or(|region| region == key.region() || region.contains(UNRESOLVED));
    let mut keys: Vec<Arn> = permissions.keys.iter().filter(is_in_region).cloned().collect();
    if keys.is_empty() {
        let note = match need.region.as_deref() {
            // RDS needs the key only for the instances that the policy names, and a refusal would come halfway through
            // a recovery.
            Some(region) if need.via == "rds" && !region.contains(UNRESOLVED) => {
                keys.push(Arn::new("kms", region, "key/", UNRESOLVED));
                "every key of the region is permitted, but only through RDS; `--kms-key` narrows that"
            }
            _ => "name a key of your own with `--kms-key`",
        };
        permissions.aws_notes.insert(format!("{requester}: needs {}; {note}", need.told));
    }
    for key in keys {
        // The DNS suffix that China uses here is unverified, so both are allowed.
        let suffixes = BTreeSet::from(["amazonaws.com", Partition::for_region(key.region()).suffix]);
        let via: Vec<String> =
            suffixes.iter().map(|suffix| format!("{}.{}.{suffix}", need.via, key.region())).collect();
        let condition = Some(json!({ "StringEquals": { "kms:ViaService": via } }));
        let key_actions = need
            .actions
            .iter()
            .map(|action| AwsPermission { condition: condition.clone(), ..requirement(action, vec![key.clone()]) });
        add(permissions, &key_actions.collect::<Vec<_>>(), requester);
    }
}

/// Adds one permission for each combination of action, condition and account, covering all of its resources.
pub(super) fn add<'n>(
    permissions: &mut Permissions,
    required: impl IntoIterator<Item = &'n AwsPermission>,
    requester: &str,
) {
    let mut grouped: BTreeMap<(Option<String>, &str, String), AwsGrant> = BTreeMap::new();
    for AwsPermission { action, on, condition, .. } in required {
        let resources = on.iter().flatten().map(|arn| {
            let foreign = arn.account().filter(|account| *account != permissions.account);
            (foreign.map(str::to_owned), arn.to_policy_string(&permissions.account))
        });
        let wildcard = on.is_none().then(|| (None, "*".to_owned()));
        for (account, on) in resources.chain(wildcard) {
            let condition_key = condition.as_ref().map(Value::to_string).unwrap_or_default();
            let permission =
                grouped.entry((account.clone(), action.as_str(), condition_key)).or_insert_with(|| AwsGrant {
                    role: None,
                    account,
                    action: action.clone(),
                    on: Vec::new(),
                    condition: condition.clone(),
                    needed_by: BTreeSet::from([requester.to_owned()]),
                });
            permission.on.push(on);
        }
    }
    permissions.aws.extend(grouped.into_values().map(|mut permission| {
        permission.on.sort();
        permission.on.dedup();
        permission
    }));
}

pub(super) fn requirement(action: &'static str, on: Vec<Arn>) -> AwsPermission {
    AwsPermission { action: action.to_owned(), on: Some(on), condition: None, dispensable: false }
}

/// Adds the permissions that readiness needs to simulate failoverd's own role.
pub fn add_readiness_permissions(permissions: &mut Permissions, role: Option<&str>, region: &str) {
    if role.is_none() {
        let text = "readiness simulates the role that failoverd runs as: `role/failoverd` is a placeholder; `--role` \
                    names another one, and `readiness.iam_simulation = false` turns it off";
        permissions.aws_notes.insert(text.to_owned());
    }
    let own_role = vec![Arn::global("iam", region, "role/", role.unwrap_or("failoverd"))];
    let required = [requirement("iam:GetRole", own_role.clone()), requirement("iam:SimulatePrincipalPolicy", own_role)];
    add(permissions, &required, "readiness");
}

/// Allows a role to list the databases of a region if it may describe so many that they are read as a list.
pub(super) fn add_listings(permissions: &mut Permissions) {
    const ACTIONS: [&str; 3] = ["rds:DescribeDBInstances", "rds:DescribeDBClusters", "rds:DescribeGlobalClusters"];
    let mut lists: BTreeMap<_, (&AwsGrant, BTreeSet<&str>)> = BTreeMap::new();
    for grant in permissions.aws.iter().filter(|grant| ACTIONS.contains(&grant.action.as_str())) {
        for (prefix, name) in grant.on.iter().filter_map(|arn| arn.rsplit_once(':')) {
            lists.entry((&grant.role, &grant.action, prefix)).or_insert((grant, BTreeSet::new())).1.insert(name);
        }
    }
    let mut listings = Vec::new();
    for ((.., prefix), (grant, _)) in lists.into_iter().filter(|(_, (_, names))| names.len() >= LISTED_FROM) {
        let needed_by = BTreeSet::from(["shared reads".to_owned()]);
        listings.push(AwsGrant { on: vec![format!("{prefix}:*")], needed_by, ..grant.clone() });
    }
    permissions.aws.extend(listings);
}
