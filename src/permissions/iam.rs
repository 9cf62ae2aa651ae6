//! Turns AWS permissions into IAM policy documents that stay within IAM's size limit.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{AwsGrant, Permissions, compact, roles};

/// Maximum length of a managed policy in characters, excluding whitespace.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_iam-quotas.html>
pub const MAX_POLICY_CHARS: usize = 6144;

/// The default quota of managed policies per role.
const MAX_POLICIES_PER_ROLE: usize = 10;

/// Maximum length of the part of a `Sid` that names the consumer.
const MAX_SID_CHARS: usize = 48;

/// A managed policy.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize)]
pub struct Policy {
    /// The policy name: `failoverd`, then `failoverd-2` and so on if one is not enough.
    pub name: String,
    /// The account that owns the resources. A policy on another account's resources has no effect unless that account
    /// also allows the access.
    pub account: String,
    /// The assumed role that the policy is for. `None` means the role that failoverd runs as.
    pub role: Option<String>,
    /// The AWS profile that the policy is for.
    pub profile: Option<String>,
    /// The trust policy of that role.
    pub trust: Option<Value>,
    /// The policy document.
    pub document: Value,
    /// The document's length in characters, as IAM counts it.
    pub length: usize,
    /// The consumers that need each statement, by `Sid`.
    pub why: BTreeMap<String, Vec<String>>,
}

/// A policy statement that covers several permissions.
struct Statement {
    value: Value,
    sid: String,
    reasons: BTreeSet<String>,
}

/// Returns the policies, grouped by role and account. Those of failoverd's own role come first.
pub fn policies(permissions: &Permissions) -> Vec<Policy> {
    let mut policies = Vec::new();
    for ((role, account), account_permissions) in by_role_and_account(permissions) {
        let account_permissions = compact::merge_zones(&account_permissions);
        let mut parts = pack_exactly(&account_permissions);
        if parts.len() > MAX_POLICIES_PER_ROLE {
            let mut statements = build_statements(&compact::merge_resources(&compact::widen(&account_permissions)));
            // A long condition cannot be split, so the statements that can be split come last, and fill each policy.
            statements.sort_by_key(|statement| statement.value.get("Condition").is_none());
            parts = pack(statements);
        }
        for (index, part) in parts.into_iter().enumerate() {
            let suffix = if index == 0 { String::new() } else { format!("-{}", index + 1) };
            let foreign = account.map(|account| format!("-{account}")).unwrap_or_default();
            if let Some(profile) = role.and_then(|role| role.strip_prefix(roles::PROFILE_PREFIX)) {
                let policy = build_policy(
                    format!("failoverd-as-profile-{profile}{foreign}{suffix}"),
                    account.unwrap_or(super::ACCOUNT),
                    part,
                );
                policies.push(Policy { profile: Some(profile.to_owned()), ..policy });
                continue;
            }
            let owner = role.and_then(|role| role.split(':').nth(4)).unwrap_or(&permissions.account);
            // Roles in different accounts or under different paths may have the same name.
            let path = role.and_then(|role| role.split_once(":role/")).map(|(_, path)| path.replace('/', "-"));
            let role_suffix = path.map(|path| format!("-as-{owner}-{path}")).unwrap_or_default();
            let name = format!("failoverd{role_suffix}{foreign}{suffix}");
            let policy = build_policy(name, account.unwrap_or(owner), part);
            let trust = role.map(|role| trust_policy(permissions, role));
            policies.push(Policy { role: role.map(str::to_owned), trust, ..policy });
        }
    }
    policies
}

fn by_role_and_account(permissions: &Permissions) -> BTreeMap<(Option<&str>, Option<&str>), Vec<&AwsGrant>> {
    let mut accounts: BTreeMap<_, Vec<&AwsGrant>> = BTreeMap::new();
    for permission in &permissions.aws {
        accounts.entry((permission.role.as_deref(), permission.account.as_deref())).or_default().push(permission);
    }
    accounts
}

/// Packs permissions without allowing anything else.
fn pack_exactly(permissions: &[AwsGrant]) -> Vec<Vec<Statement>> {
    // Prefer one statement per step, which is easier to review, as long as they fit one policy.
    let parts = pack(build_statements(permissions));
    if parts.len() > 1 { pack(build_statements(&compact::merge_resources(permissions))) } else { parts }
}

/// Returns a note if the policies were widened, and one for each role that needs more than IAM attaches by default.
pub(super) fn quota_notes(permissions: &Permissions) -> Vec<String> {
    let mut counts: BTreeMap<Option<String>, usize> = BTreeMap::new();
    for policy in policies(permissions) {
        *counts.entry(policy.role.or(policy.profile)).or_default() += 1;
    }
    let note = |(role, count): (Option<String>, usize)| {
        format!(
            "{} needs {count} managed policies, and IAM attaches {MAX_POLICIES_PER_ROLE} to a role by default: raise \
             that quota, or give the steps of some services a `role_arn` of their own",
            role.as_deref().unwrap_or("the role of failoverd")
        )
    };
    let mut notes: Vec<_> = counts.into_iter().filter(|(_, count)| *count > MAX_POLICIES_PER_ROLE).map(note).collect();
    let is_widened = |own: Vec<&AwsGrant>| pack_exactly(&compact::merge_zones(&own)).len() > MAX_POLICIES_PER_ROLE;
    if by_role_and_account(permissions).into_values().any(is_widened) {
        notes.push(
            "to fit one role, the policies allow the declared instances and groups by their names in any region, and \
             all that is named `*-retired-*` or `*-stranded-*`; for exact ones, give some services a `role_arn`"
                .to_owned(),
        );
    }
    notes
}

fn build_policy(name: String, account: &str, statements: Vec<Statement>) -> Policy {
    let reasons = statements
        .iter()
        .map(|statement| (statement.sid.clone(), statement.reasons.iter().cloned().collect()))
        .collect();
    let values = statements.into_iter().map(|statement| statement.value).collect();
    let document = document(values);
    let length = document.to_string().chars().count();
    Policy { name, account: account.to_owned(), role: None, profile: None, trust: None, document, length, why: reasons }
}

pub(super) fn document(statements: Vec<Value>) -> Value {
    json!({ "Version": "2012-10-17", "Statement": statements })
}

/// Returns the trust policy of a role.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/id_roles_create_for-user_externalid.html>
pub(super) fn trust_policy(permissions: &Permissions, role: &str) -> Value {
    let partition = role.split(':').nth(1).unwrap_or("aws");
    let own_role = permissions.own_role.as_deref().unwrap_or("failoverd");
    let mut statement = json!({
        "Effect": "Allow",
        "Principal": { "AWS": format!("arn:{partition}:iam::{}:role/{own_role}", permissions.account) },
        "Action": "sts:AssumeRole",
    });
    let ids = permissions.roles.get(role).filter(|ids| !ids.is_empty());
    if let Some(ids) = ids {
        statement["Condition"] = json!({ "StringEquals": { "sts:ExternalId": ids } });
    }
    document(vec![statement])
}

/// Builds one statement for each group of permissions with the same resources, condition and consumers.
fn build_statements(permissions: &[AwsGrant]) -> Vec<Statement> {
    let mut groups: BTreeMap<(String, BTreeSet<String>), Vec<&AwsGrant>> = BTreeMap::new();
    for permission in permissions {
        groups.entry((permission.key(), permission.needed_by.clone())).or_default().push(permission);
    }
    let mut used_sids = BTreeSet::new();
    let mut statements: Vec<Statement> = Vec::new();
    for ((_, reasons), group) in groups {
        let Some(first) = group.first() else { continue };
        let actions: Vec<&str> = group.iter().map(|permission| permission.action.as_str()).collect();
        let sid = unique_sid(&reasons, &actions, &mut used_sids);
        let mut value = Map::new();
        value.insert("Sid".into(), json!(sid));
        value.insert("Effect".into(), json!("Allow"));
        value.insert("Action".into(), json!(actions));
        value.insert("Resource".into(), json!(first.on));
        if let Some(condition) = &first.condition {
            value.insert("Condition".into(), condition.clone());
        }
        statements.push(Statement { value: Value::Object(value), sid, reasons });
    }
    statements.sort_by(|a, b| a.sid.cmp(&b.sid));
    statements
}

/// Returns a descriptive, alphanumeric `Sid` that is not yet in `used_sids`.
fn unique_sid(reasons: &BTreeSet<String>, actions: &[&str], used_sids: &mut BTreeSet<String>) -> String {
    let camel = |text: &str| {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        words.map(|word| word[..1].to_ascii_uppercase() + &word[1..]).collect::<String>()
    };
    let first = reasons.first().map(|reasons| camel(reasons)).unwrap_or_default();
    let action_name = actions.first().and_then(|action| action.split_once(':')).map_or("", |(_, action)| action);
    let suffix = if reasons.len() > 1 { format!("And{}More", reasons.len() - 1) } else { String::new() };
    let prefix: String = format!("{}{action_name}", first.chars().take(MAX_SID_CHARS).collect::<String>());
    let mut name = format!("{prefix}{suffix}");
    let mut number = 2;
    while !used_sids.insert(name.clone()) {
        name = format!("{prefix}{suffix}{number}");
        number += 1;
    }
    name
}

/// Packs statements into as many documents as needed. The resources of a statement that does not fit continue in the
/// next document.
fn pack(statements: Vec<Statement>) -> Vec<Vec<Statement>> {
    let capacity = MAX_POLICY_CHARS - serialized_len(&document(Vec::new()));
    let (mut parts, mut part, mut remaining) = (Vec::new(), Vec::new(), capacity);
    for mut statement in statements {
        while serialized_len(&statement.value) > remaining {
            let head = statement.split_off(remaining);
            if head.is_none() && part.is_empty() {
                // The statement cannot be split further.
                break;
            }
            part.extend(head);
            parts.push(std::mem::take(&mut part));
            remaining = capacity;
        }
        remaining = remaining.saturating_sub(serialized_len(&statement.value));
        part.push(statement);
    }
    if !part.is_empty() {
        parts.push(part);
    }
    parts
}

/// Returns the length of a serialized list item, including its comma.
fn serialized_len(value: &Value) -> usize {
    value.to_string().chars().count() + 1
}

impl Statement {
    /// Moves as many resources as fit into `capacity` characters to a new statement. At least one resource remains.
    fn split_off(&mut self, capacity: usize) -> Option<Self> {
        let mut value = self.value.clone();
        value["Resource"] = json!([]);
        let resources = self.value["Resource"].as_array_mut()?;
        let mut used = serialized_len(&value);
        let fitting = resources.iter().skip(1).rev().take_while(|resource| {
            used += serialized_len(resource);
            used <= capacity
        });
        let retained = resources.len() - Some(fitting.count()).filter(|count| *count > 0)?;
        value["Resource"] = resources.split_off(retained).into();
        Some(Self { value, sid: self.sid.clone(), reasons: self.reasons.clone() })
    }
}
