//! Finds the facts about a plan's resources that changed since it was last ready.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Drift, PlanReadiness, Readiness, StepName};

/// Returns the facts that changed since the plan was last ready. Resources that could not be checked count as
/// unchanged.
pub fn drift(current: &PlanReadiness, last_good: &PlanReadiness) -> Vec<Drift> {
    type Key = (Option<StepName>, String, String);
    let facts = |readiness: &PlanReadiness| -> BTreeMap<Key, String> {
        readiness
            .findings()
            .flat_map(|(step, finding)| {
                finding
                    .seen
                    .iter()
                    .map(move |(fact, value)| ((step.cloned(), finding.subject.clone(), fact.clone()), value.clone()))
            })
            .collect()
    };
    let unchecked: BTreeSet<(Option<&StepName>, &str)> = current
        .findings()
        .filter(|(_, finding)| matches!(finding.verdict, Readiness::Unknown { .. }))
        .map(|(step, finding)| (step, finding.subject.as_str()))
        .collect();
    let plan_changed = current.hash != last_good.hash;
    let (current_facts, previous_facts) = (facts(current), facts(last_good));
    let keys: BTreeSet<&Key> = current_facts.keys().chain(previous_facts.keys()).collect();
    let mut drift: Vec<Drift> = keys
        .into_iter()
        .filter(|key| current_facts.get(*key) != previous_facts.get(*key))
        // A changed plan has different steps, which is not drift of their resources.
        .filter(|key| !plan_changed || (current_facts.contains_key(*key) && previous_facts.contains_key(*key)))
        .filter(|(step, subject, _)| !unchecked.contains(&(step.as_ref(), subject.as_str())))
        .map(|key| Drift {
            step: key.0.clone(),
            subject: key.1.clone(),
            fact: key.2.clone(),
            was: previous_facts.get(key).cloned(),
            is: current_facts.get(key).cloned(),
        })
        .collect();
    if plan_changed {
        drift.insert(
            0,
            Drift {
                step: None,
                subject: "the plan itself".into(),
                fact: "hash".into(),
                was: Some(last_good.hash.short().to_owned()),
                is: Some(current.hash.short().to_owned()),
            },
        );
    }
    drift
}
