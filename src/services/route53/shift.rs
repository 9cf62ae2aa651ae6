//! `route53.shift`. <https://docs.aws.amazon.com/Route53/latest/APIReference/API_ResourceRecordSet.html>

use aws_sdk_route53::types::{ChangeAction, ResourceRecordSet};
use serde_json::{Value, json};

use super::Route53Shift;
use super::records::Route;
use super::zone::{Changes, Compared, Wish};

/// `A east`.
fn key(set: &ResourceRecordSet) -> String {
    format!("{} {}", set.r#type().as_str(), set.set_identifier().unwrap_or_default())
}

/// Its weight, or its role among failover records.
fn share(set: &ResourceRecordSet) -> Value {
    set.failover().map_or_else(|| json!(set.weight()), |role| json!(role.as_str()))
}

/// All are deleted as they were read and then created: the batch fails where somebody has written in between, and there
/// are never two primaries.
fn replaced(all: &[(&ResourceRecordSet, Value)]) -> Changes {
    let old = all.iter().map(|(set, _)| (ChangeAction::Delete, (*set).clone()));
    let new = all.iter().map(|(set, share)| {
        let mut set = (*set).clone();
        (set.weight, set.failover) = (share.as_i64(), share.as_str().map(Into::into));
        (ChangeAction::Create, set)
    });
    old.chain(new).collect()
}

impl Route53Shift {
    /// Each record that it is about, with the share that it shall have.
    fn shares<'s>(&self, here: &'s [ResourceRecordSet]) -> Result<Vec<(&'s ResourceRecordSet, Value)>, String> {
        let (name, mut all) = (&self.name, Vec::new());
        for kind in self.named().types {
            let sets: Vec<&ResourceRecordSet> = here.iter().filter(|set| set.r#type().as_str() == kind).collect();
            if sets.is_empty() {
                continue;
            }
            let fits = |set: &ResourceRecordSet| {
                if self.primary.is_some() { set.failover.is_some() } else { set.weight.is_some() }
            };
            let is_there = |id: &String| sets.iter().any(|set| set.set_identifier.as_ref() == Some(id) && fits(set));
            if let Some(id) = self.weights.keys().chain(&self.primary).find(|id| !is_there(id)) {
                return Err(format!("{name} {kind} has no {} record with the set identifier {id}", self.which()));
            }
            let wanted = |set: &ResourceRecordSet| match self.primary {
                Some(_) => Some(json!(if set.set_identifier == self.primary { "PRIMARY" } else { "SECONDARY" })),
                None => self.weights.get(set.set_identifier()?).map(|weight| json!(weight)),
            };
            if sets.iter().all(|set| wanted(set).unwrap_or_else(|| share(set)) == 0) {
                return Err(format!(
                    "all weights of {name} {kind} would be 0, and Route 53 then answers with each of them"
                ));
            }
            all.extend(sets.iter().filter_map(|set| Some((*set, wanted(set)?))));
        }
        if all.is_empty() { Err(format!("{name} has no {} records", self.which())) } else { Ok(all) }
    }
}

impl Wish for Route53Shift {
    fn which(&self) -> String {
        if self.primary.is_some() { "failover" } else { "weighted" }.to_owned()
    }

    fn compare(&self, here: &[ResourceRecordSet]) -> Result<Compared, String> {
        let wanted = self.shares(here)?;
        let now: Vec<_> = wanted.iter().map(|(set, _)| (*set, share(set))).collect();
        let told = |all: &[(&ResourceRecordSet, Value)]| {
            format!(
                "{} {}",
                self.name,
                all.iter().map(|(set, share)| format!("{} = {share}", key(set))).collect::<Vec<_>>().join(", ")
            )
        };
        let gaining = wanted.iter().filter(|(set, share)| share == "PRIMARY" || share.as_i64() > set.weight);
        let mut targets: Vec<String> = gaining.flat_map(|(set, _)| Route::standing(set).targets().to_vec()).collect();
        targets.dedup();
        let before = now.iter().map(|(set, share)| (key(set), share.clone())).collect();
        Ok(Compared {
            is_met: now == wanted,
            now: told(&now),
            then: told(&wanted),
            before,
            changes: replaced(&wanted),
            targets,
            ..Compared::default()
        })
    }

    fn way_back(&self, here: &[ResourceRecordSet], before: &Value) -> Result<Changes, String> {
        let mut back = Vec::new();
        for (set, ours) in self.shares(here)? {
            let stood = before.get(key(set)).ok_or("it is not known what stood before")?;
            match share(set) {
                now if now == *stood => {}
                now if now == ours => back.push((set, stood.clone())),
                now => return Err(format!("somebody else has set {} to {now}; it is left alone", key(set))),
            }
        }
        Ok(replaced(&back))
    }
}
