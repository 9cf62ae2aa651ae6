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

/// Shortens the permissions of a fleet until they may fit one role. They still name each instance and group, but in any
/// region, and cover everything that has a name which failoverd gives. A deletion keeps its exact names.
pub(super) fn widen(permissions: &[AwsGrant]) -> Vec<AwsGrant> {
    let unconditional = permissions.iter().filter(|permission| permission.condition.is_none());
    let granted: BTreeSet<(&str, &String)> =
        unconditional.flat_map(|own| own.on.iter().map(|resource| (own.action.as_str(), resource))).collect();
    let widen_one = |own: &AwsGrant| {
        let is_needed =
            |resource: &&String| own.condition.is_none() || !granted.contains(&(own.action.as_str(), *resource));
        let keeps_name = own.action.contains(":Delete");
        let on = own.on.iter().filter(is_needed).map(|resource| shorten(resource, keeps_name));
        AwsGrant { on: Vec::from_iter(on.collect::<BTreeSet<_>>()), ..own.clone() }
    };
    permissions.iter().map(widen_one).collect()
}

fn shorten(arn: &str, keeps_name: bool) -> String {
    // No other account can grant access to a resource of these services, so the account may go too.
    let ["arn", partition, service @ ("rds" | "autoscaling" | "ecs" | "elasticache"), _, _, resource] =
        arn.splitn(6, ':').collect::<Vec<_>>()[..]
    else {
        return arn.to_owned();
    };
    let own_suffix = ["-retired-*", "-stranded-*"].into_iter().find(|suffix| resource.ends_with(suffix));
    let resource = match (own_suffix, resource.split_once(':')) {
        (Some(suffix), Some((kind, _))) if !keeps_name => format!("{kind}:*{suffix}"),
        // A wildcard for the name in all regions would allow far more than the declared ones.
        (None, _) if resource.ends_with('*') => return arn.to_owned(),
        _ => resource.replace("*:autoScalingGroupName/", "*/"),
    };
    format!("arn:{partition}:{service}:*:*:{resource}")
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
