//! From what steps, probes and routes need to rights of AWS, each on what it is needed for and no more.
//!
//! What an action needs stands beside its parameters (`services`).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::Rights;
use crate::services::action::needs::KeyNeed;
use crate::services::{AwsNeed, Needs};
use crate::settings::arn::{Arn, Partition};
use kernel::model::OPEN;

/// One action of AWS on some resources.
#[derive(Clone, Debug, PartialEq)]
pub struct AwsRight {
    /// The ARN of the role that needs it; `None`: failoverd's own.
    pub role: Option<String>,
    /// The account of the resources, where they name another one than that of failoverd's own credentials.
    pub account: Option<String>,
    /// `rds:PromoteReadReplica`.
    pub action: String,
    /// The names of AWS of what it is needed on; sorted.
    pub on: Vec<String>,
    /// What else has to hold, as a policy writes it.
    pub condition: Option<Value>,
    /// What needs it: `plan regional-failover, step promote`.
    pub needed_by: BTreeSet<String>,
}

impl AwsRight {
    /// What rights of one statement share: the resources and the condition.
    pub fn key(&self) -> String {
        format!("{:?} {}", self.on, self.condition.as_ref().unwrap_or(&Value::Null))
    }
}

/// What a step needs, in each way that it may come to be, or a probe.
pub fn needed(rights: &mut Rights, needs: &[Needs], whose: &str) {
    add(rights, needs.iter().flat_map(|needs| &needs.aws), whose);
    needs.iter().flat_map(|needs| &needs.keys).for_each(|need| on_keys(rights, need, whose));
}

/// On the given keys of its region, and only through its service: failoverd itself can decrypt nothing with them.
/// <https://docs.aws.amazon.com/kms/latest/developerguide/conditions-kms.html#conditions-kms-via-service>
fn on_keys(rights: &mut Rights, need: &KeyNeed, whose: &str) {
    let is_there =
        |key: &&Arn| need.region.as_ref().is_none_or(|region| region == key.region() || region.contains(OPEN));
    let keys: Vec<Arn> = rights.keys.iter().filter(is_there).cloned().collect();
    if keys.is_empty() {
        rights.aws_notes.insert(format!("{whose}: needs {}; name a key of your own with `--kms-key`", need.told));
    }
    for key in keys {
        // Which ending China uses here is not verified, so both are allowed.
        let endings = BTreeSet::from(["amazonaws.com", Partition::of(key.region()).suffix]);
        let via: Vec<String> = endings.iter().map(|end| format!("{}.{}.{end}", need.via, key.region())).collect();
        let condition = Some(json!({ "StringEquals": { "kms:ViaService": via } }));
        let each = need
            .actions
            .iter()
            .map(|action| AwsNeed { condition: condition.clone(), ..self::need(action, vec![key.clone()]) });
        add(rights, &each.collect::<Vec<_>>(), whose);
    }
}

/// One right for an action, a condition and an account, on all that it is needed on.
pub(super) fn add<'n>(rights: &mut Rights, needs: impl IntoIterator<Item = &'n AwsNeed>, whose: &str) {
    let mut all: BTreeMap<(Option<String>, &str, String), AwsRight> = BTreeMap::new();
    for AwsNeed { action, on, condition, .. } in needs {
        let named = on.iter().flatten().map(|arn| {
            let foreign = arn.account().filter(|account| *account != rights.account);
            (foreign.map(str::to_owned), arn.text(&rights.account))
        });
        let everything = on.is_none().then(|| (None, "*".to_owned()));
        for (account, on) in named.chain(everything) {
            let under = condition.as_ref().map(Value::to_string).unwrap_or_default();
            let right = all.entry((account.clone(), action.as_str(), under)).or_insert_with(|| AwsRight {
                role: None,
                account,
                action: action.clone(),
                on: Vec::new(),
                condition: condition.clone(),
                needed_by: BTreeSet::from([whose.to_owned()]),
            });
            right.on.push(on);
        }
    }
    rights.aws.extend(all.into_values().map(|mut right| {
        right.on.sort();
        right.on.dedup();
        right
    }));
}

pub(super) fn need(action: &'static str, on: Vec<Arn>) -> AwsNeed {
    AwsNeed { action: action.to_owned(), on: Some(on), condition: None, dispensable: false }
}

/// What readiness asks IAM about ourselves.
pub fn of_readiness(rights: &mut Rights, role: Option<&str>, region: &str) {
    if role.is_none() {
        let text = "readiness asks IAM about the role that failoverd runs as: `role/failoverd` stands for it; `--role` \
                    says another one, and `readiness.iam_simulation = false` does without";
        rights.aws_notes.insert(text.to_owned());
    }
    let us = vec![Arn::global("iam", region, "role/", role.unwrap_or("failoverd"))];
    let asked = [need("iam:GetRole", us.clone()), need("iam:SimulatePrincipalPolicy", us)];
    add(rights, &asked, "readiness");
}
