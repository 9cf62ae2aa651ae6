//! Merges permissions, so that the policies of many services fit one role and Route 53 accepts their changes in one
//! batch.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::AwsGrant;

const NAMES_KEY: &str = "route53:ChangeResourceRecordSetsNormalizedRecordNames";
const TYPES_KEY: &str = "route53:ChangeResourceRecordSetsRecordTypes";
const ACTIONS_KEY: &str = "route53:ChangeResourceRecordSetsActions";
const EQUALS: &str = "ForAllValues:StringEquals";
const LIKE: &str = "ForAllValues:StringLike";
/// The default prefix of the record that holds the epoch.
const SENTINEL_PREFIX: &str = "_failoverd.";
/// Maximum total length of the record names in one statement, so that it fits a managed policy.
const MAX_NAME_CHARS: usize = 5000;

/// Merges the record permissions of each hosted zone. IAM allows a change batch only if one statement covers all of its
/// names and types. <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/specifying-rrset-conditions.html>
pub(super) fn merge_zones(permissions: &[&AwsGrant]) -> Vec<AwsGrant> {
    let (records, others): (Vec<&AwsGrant>, Vec<&AwsGrant>) =
        permissions.iter().partition(|permission| !allowed_values(permission, NAMES_KEY).is_empty());
    let mut zones: BTreeMap<&[String], Vec<&AwsGrant>> = BTreeMap::new();
    for permission in records {
        zones.entry(&permission.on).or_default().push(permission);
    }
    others.into_iter().cloned().chain(zones.values().flat_map(|zone| merge_zone(zone))).collect()
}

fn merge_zone(permissions: &[&AwsGrant]) -> Vec<AwsGrant> {
    let chars = |names: &BTreeSet<&str>| names.iter().map(|name| name.len() + r#""","#.len()).sum::<usize>();
    let union = |key: &str| {
        permissions.iter().flat_map(|permission| allowed_values(permission, key)).collect::<BTreeSet<&str>>()
    };
    let [first, _, ..] = permissions else { return permissions.iter().copied().cloned().collect() };
    let (mut names, any_sentinel) = (union(NAMES_KEY), format!("{SENTINEL_PREFIX}*"));
    if chars(&names) > MAX_NAME_CHARS && names.iter().any(|name| name.starts_with(SENTINEL_PREFIX)) {
        names.retain(|name| !name.starts_with(SENTINEL_PREFIX));
        names.insert(&any_sentinel);
    }
    if chars(&names) > MAX_NAME_CHARS {
        let (front, back) = permissions.split_at(permissions.len() / 2);
        return [merge_zone(front), merge_zone(back)].concat();
    }
    let mut condition = json!({ EQUALS: { TYPES_KEY: union(TYPES_KEY), ACTIONS_KEY: union(ACTIONS_KEY) } });
    // An asterisk that is part of a name is written in octal, so this one is a wildcard.
    let operator = if names.iter().any(|name| name.contains('*')) { LIKE } else { EQUALS };
    condition[operator][NAMES_KEY] = json!(names);
    let needed_by = permissions.iter().flat_map(|permission| permission.needed_by.iter().cloned()).collect();
    vec![AwsGrant { condition: Some(condition), needed_by, ..(*first).clone() }]
}

/// Returns the values that a permission's condition allows for `key`.
fn allowed_values<'r>(permission: &'r AwsGrant, key: &str) -> Vec<&'r str> {
    let operators = permission.condition.iter().flat_map(|condition| [&condition[EQUALS], &condition[LIKE]]);
    operators.filter_map(|keys| keys[key].as_array()).flatten().filter_map(Value::as_str).collect()
}

/// Regroups permissions so that resources with the same actions and condition share a statement. The effective
/// permissions do not change.
pub(super) fn merge_resources(permissions: &[AwsGrant]) -> Vec<AwsGrant> {
    let mut by_resource: BTreeMap<(String, &str), Vec<&AwsGrant>> = BTreeMap::new();
    for permission in permissions {
        for resource in &permission.on {
            by_resource.entry((json!(permission.condition).to_string(), resource)).or_default().push(permission);
        }
    }
    let mut groups: BTreeMap<(String, BTreeSet<&str>), AwsGrant> = BTreeMap::new();
    for ((condition, resource), resource_permissions) in by_resource {
        let Some(first) = resource_permissions.first() else { continue };
        let actions = resource_permissions.iter().map(|permission| permission.action.as_str()).collect();
        let group =
            groups.entry((condition, actions)).or_insert_with(|| AwsGrant { on: Vec::new(), ..(*first).clone() });
        group.on.push(resource.to_owned());
        group.needed_by.extend(resource_permissions.iter().flat_map(|permission| permission.needed_by.iter().cloned()));
    }
    let mut merged = Vec::new();
    for ((_, actions), group) in groups {
        merged.extend(actions.into_iter().map(|action| AwsGrant { action: action.to_owned(), ..group.clone() }));
    }
    merged
}
