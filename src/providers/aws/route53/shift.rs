//! `route53.shift`. <https://docs.aws.amazon.com/Route53/latest/APIReference/API_ResourceRecordSet.html>

use aws_sdk_route53::types::{ChangeAction, ResourceRecordSet};
use serde_json::{Value, json};

use super::Route53Shift;
use super::record_action::{Changes, DesiredRecords, RecordDiff};
use super::records::Route;
use crate::sdk::failure::Failure;

/// Returns the type and set identifier of a record set, such as `A east`.
fn set_key(set: &ResourceRecordSet) -> String {
    format!("{} {}", set.r#type().as_str(), set.set_identifier().unwrap_or_default())
}

/// Returns the record set's weight, or its role if it is a failover record.
fn share(set: &ResourceRecordSet) -> Value {
    set.failover().map_or_else(|| json!(set.weight()), |role| json!(role.as_str()))
}

/// Returns changes that delete all record sets as they were read and then create them again. The batch fails after a
/// concurrent write, and there are never two primaries.
fn replace_all(entries: &[(&ResourceRecordSet, Value)]) -> Changes {
    let old = entries.iter().map(|(set, _)| (ChangeAction::Delete, (*set).clone()));
    let new = entries.iter().map(|(set, share)| {
        let mut set = (*set).clone();
        (set.weight, set.failover) = (share.as_i64(), share.as_str().map(Into::into));
        (ChangeAction::Create, set)
    });
    old.chain(new).collect()
}

impl Route53Shift {
    /// Returns each affected record set with its desired share.
    fn desired_shares<'s>(
        &self,
        existing: &'s [ResourceRecordSet],
    ) -> Result<Vec<(&'s ResourceRecordSet, Value)>, Failure> {
        let (name, mut entries) = (&self.name, Vec::new());
        for record_type in self.scope().types {
            let sets: Vec<&ResourceRecordSet> =
                existing.iter().filter(|set| set.r#type().as_str() == record_type).collect();
            if sets.is_empty() {
                continue;
            }
            let has_policy = |set: &ResourceRecordSet| {
                if self.primary.is_some() { set.failover.is_some() } else { set.weight.is_some() }
            };
            let exists =
                |id: &String| sets.iter().any(|set| set.set_identifier.as_ref() == Some(id) && has_policy(set));
            if let Some(id) = self.weights.keys().chain(&self.primary).find(|id| !exists(id)) {
                return Err(Failure::refused(format!(
                    "{name} {record_type} has no {} record with the set identifier {id}",
                    self.label()
                )));
            }
            let desired = |set: &ResourceRecordSet| match self.primary {
                Some(_) => Some(json!(if set.set_identifier == self.primary { "PRIMARY" } else { "SECONDARY" })),
                None => self.weights.get(set.set_identifier()?).map(|weight| json!(weight)),
            };
            if sets.iter().all(|set| desired(set).unwrap_or_else(|| share(set)) == 0) {
                return Err(Failure::refused(format!(
                    "all weights of {name} {record_type} would be 0, and Route 53 then answers with each of them"
                )));
            }
            entries.extend(sets.iter().filter_map(|set| Some((*set, desired(set)?))));
        }
        if entries.is_empty() {
            Err(Failure::refused(format!("{name} has no {} records", self.label())))
        } else {
            Ok(entries)
        }
    }
}

impl DesiredRecords for Route53Shift {
    fn label(&self) -> String {
        if self.primary.is_some() { "failover" } else { "weighted" }.to_owned()
    }

    fn compare(&self, existing: &[ResourceRecordSet]) -> Result<RecordDiff, Failure> {
        let desired = self.desired_shares(existing)?;
        let current: Vec<_> = desired.iter().map(|(set, _)| (*set, share(set))).collect();
        let describe = |entries: &[(&ResourceRecordSet, Value)]| {
            format!(
                "{} {}",
                self.name,
                entries.iter().map(|(set, share)| format!("{} = {share}", set_key(set))).collect::<Vec<_>>().join(", ")
            )
        };
        let gaining = desired.iter().filter(|(set, share)| share == "PRIMARY" || share.as_i64() > set.weight);
        let mut targets: Vec<String> =
            gaining.flat_map(|(set, _)| Route::from_record_set(set).targets().to_vec()).collect();
        targets.dedup();
        let before = current.iter().map(|(set, share)| (set_key(set), share.clone())).collect();
        // Route 53 answers with a secondary record, or with one of weight 0, while the others are unhealthy.
        let is_checked = |set: &&ResourceRecordSet| {
            set.health_check_id.is_some() || set.alias_target().is_some_and(|alias| alias.evaluate_target_health())
        };
        let health_checked = desired.iter().map(|(set, _)| *set).find(is_checked);
        Ok(RecordDiff {
            health_checked: health_checked.map(|set| format!("the record {}", set_key(set))),
            is_met: current == desired,
            current: describe(&current),
            desired: describe(&desired),
            before,
            changes: replace_all(&desired),
            targets,
            ..RecordDiff::default()
        })
    }

    fn undo_changes(&self, existing: &[ResourceRecordSet], before: &Value) -> Result<Changes, Failure> {
        let mut reverts = Vec::new();
        for (set, desired) in self.desired_shares(existing)? {
            let previous =
                before.get(set_key(set)).ok_or_else(|| Failure::refused("the previous records are unknown"))?;
            match share(set) {
                current if current == *previous => {}
                current if current == desired => reverts.push((set, previous.clone())),
                current => {
                    return Err(Failure::refused(format!(
                        "somebody else has set {} to {current}; it is left alone",
                        set_key(set)
                    )));
                }
            }
        }
        Ok(replace_all(&reverts))
    }
}
