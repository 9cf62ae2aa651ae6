//! Compares the services and their scenarios: what is watched, what guards a failover, and how long it takes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::changes::Topic::{Other, Permissions, Protection, RecoveryTime};
use super::changes::{Changes, Subject, by_name, changed_keys, describe_keys, list, movement, to_json};
use super::daemon::describe_mode;
use kernel::model::time_format::format_span;
use kernel::model::{Condition, HumanDuration, Mode, OnNoAnswer, ScenarioName, ScenarioSettings, Settings};
use kernel::plan::{predict_regions, recovery_budgets};
use providers::registry::record_ttl;

/// Compares the scenarios. Returns the services that were added or removed as a whole.
pub(super) fn compare<'a>(old: &'a Settings, new: &'a Settings, changes: &mut Changes) -> BTreeSet<&'a str> {
    let (before, after) = (by_service(old), by_service(new));
    let mut replaced = BTreeSet::new();
    for (name, scenarios) in after.iter().filter(|(name, _)| !before.contains_key(*name)) {
        replaced.insert(*name);
        changes.about(("Service", *name), Protection, false, describe_new_service(new, scenarios));
    }
    for (name, scenarios) in &before {
        let has_plan = |scenarios: &[&ScenarioSettings]| scenarios.iter().any(|scenario| scenario.plan.is_some());
        match after.get(name) {
            None => {
                replaced.insert(*name);
                changes.about(("Service", *name), Protection, true, "removed, and no longer watched or failed over");
            }
            Some(now) if has_plan(scenarios) && !has_plan(now) => {
                changes.about(("Service", *name), Protection, true, "no longer protected: no scenario has a plan");
            }
            Some(_) => {}
        }
    }
    for (name, pair) in by_name(&old.scenarios, &new.scenarios, |scenario| scenario.name.as_str()) {
        match pair {
            (Some(old), Some(new)) => compare_scenario(old, new, changes),
            (Some(only), None) | (None, Some(only)) if replaced.contains(only.service.as_str()) => {}
            (Some(old), None) => {
                let text = format!("removed, so it no longer responds when {}", old.when);
                changes.about(("Scenario", name), Protection, true, text);
            }
            (None, Some(new)) => {
                let response = new.plan.as_ref().map_or("alerts".to_owned(), |plan| format!("runs plan {plan}"));
                changes.about(("Scenario", name), Protection, false, format!("new; it {response} when {}", new.when));
            }
            (None, None) => {}
        }
    }
    compare_services(old, new, &replaced, changes);
    compare_times(old, new, changes);
    replaced
}

fn by_service(settings: &Settings) -> BTreeMap<&str, Vec<&ScenarioSettings>> {
    let mut services: BTreeMap<&str, Vec<&ScenarioSettings>> = BTreeMap::new();
    for scenario in &settings.scenarios {
        services.entry(scenario.service.as_str()).or_default().push(scenario);
    }
    services
}

fn describe_new_service(settings: &Settings, scenarios: &[&ScenarioSettings]) -> String {
    let Some(first) = scenarios.iter().find(|scenario| scenario.plan.is_some()) else {
        return "new; outages alert, but there is no plan".to_owned();
    };
    let placement = settings.service(&first.service).and_then(|service| service.placement.as_ref());
    let regions = placement.map(|placement| format!(" in {}", list(&placement.regions))).unwrap_or_default();
    let rpo = first.rpo.map(|rpo| format!(" and an RPO of {rpo}")).unwrap_or_default();
    format!("new{regions}, with an RTO of {}{rpo}; {}", first.rto, describe_mode(first.mode.max(settings.mode)))
}

/// The directions of a service with several regions share their settings, so they are named by their service.
fn subject_of(scenario: &ScenarioSettings) -> Subject<'_> {
    if scenario.regions.is_some() {
        ("Service", scenario.service.as_str())
    } else {
        ("Scenario", scenario.name.as_str())
    }
}

fn compare_scenario(old: &ScenarioSettings, new: &ScenarioSettings, changes: &mut Changes) {
    if old == new {
        return;
    }
    let (subject, mut rest) = (subject_of(new), BTreeSet::new());
    for key in changed_keys(&to_json(old), &to_json(new)) {
        let (topic, risky, text) = match key.as_str() {
            "when" => (Protection, true, format!("the condition is now that {}; it was that {}", new.when, old.when)),
            "unless" => {
                compare_conditions(subject, "a failover is", "vetoed while", &old.unless, &new.unless, changes);
                continue;
            }
            "requires" => {
                compare_conditions(subject, "it is", "required that", &old.requires, &new.requires, changes);
                continue;
            }
            "mode" if new.mode == Mode::Auto => {
                (Protection, true, format!("the daemon's mode applies instead of {}", old.mode))
            }
            "mode" => (
                Protection,
                new.mode == Mode::AlertOnly,
                format!("the mode is now {}: {}", new.mode, describe_mode(new.mode)),
            ),
            "approvals" => {
                let text = format!("the number of approvers {}", movement(old.approvals, new.approvals));
                (Permissions, new.approvals < old.approvals, text)
            }
            "on_no_answer" if new.on_no_answer == OnNoAnswer::Failover => {
                (Protection, true, "the plan now runs if nobody answers in time".to_owned())
            }
            "on_no_answer" => (Protection, true, "the plan no longer runs if nobody answers".to_owned()),
            "rpo" => match (old.rpo, new.rpo) {
                (Some(old), Some(new)) => (
                    Protection,
                    new > old,
                    format!("the RPO, the data that a failover may lose, {}", movement(old, new)),
                ),
                (_, Some(rpo)) => (Protection, false, format!("a failover may now lose at most {rpo} of data")),
                (_, None) => (Protection, true, "no RPO limits the data that a failover may lose any more".to_owned()),
            },
            "rto" => (RecoveryTime, new.rto > old.rto, format!("the RTO {}", movement(old.rto, new.rto))),
            "confirm_for" => {
                let text = format!("the time for confirming an outage {}", movement(old.confirm_for, new.confirm_for));
                (RecoveryTime, false, text)
            }
            "replication" => {
                let text =
                    format!("the data loss is measured on {}", list(new.replication.iter().map(|pair| &pair.standby)));
                (Protection, old.replication.iter().any(|pair| !new.replication.contains(pair)), text)
            }
            "replica_veto" => {
                let state = if new.replica_veto { "now" } else { "no longer" };
                (Protection, !new.replica_veto, format!("a standby that still replicates {state} vetoes a failover"))
            }
            "plan" => match &new.plan {
                Some(plan) => (Protection, old.plan.is_some(), format!("an outage now runs plan {plan}")),
                None => (Protection, true, "an outage only alerts, and runs no plan any more".to_owned()),
            },
            "severity" => (Protection, true, format!("the severity is {} instead of {}", new.severity, old.severity)),
            _ => {
                rest.insert(key);
                continue;
            }
        };
        changes.about(subject, topic, risky, text);
    }
    if !rest.is_empty() {
        changes.about(subject, Protection, false, describe_keys(&rest));
    }
}

/// A new guard may block a failover, and a removed one may allow a harmful one, so both are risky.
fn compare_conditions(
    subject: Subject<'_>,
    start: &str,
    relation: &str,
    old: &[Condition],
    new: &[Condition],
    changes: &mut Changes,
) {
    for (state, own, other) in [("no longer", old, new), ("now", new, old)] {
        for condition in own.iter().filter(|condition| !other.contains(condition)) {
            changes.about(subject, Protection, true, format!("{start} {state} {relation} {condition}"));
        }
    }
}

fn compare_services(old: &Settings, new: &Settings, replaced: &BTreeSet<&str>, changes: &mut Changes) {
    let pairs = by_name(&old.services, &new.services, |service| service.name.as_str());
    for (name, (old, new)) in pairs.into_iter().filter(|(name, (old, new))| old != new && !replaced.contains(name)) {
        let subject = ("Service", name);
        let [was_after, is_after] = [old, new].map(|own| own.map(|own| own.after.as_slice()).unwrap_or_default());
        for (state, own, other) in [("no longer", was_after, is_after), ("now", is_after, was_after)] {
            for dependency in own.iter().filter(|dependency| !other.contains(dependency)) {
                changes.about(subject, Protection, true, format!("a failover {state} waits for {dependency}"));
            }
        }
        let [before, after] = [old, new].map(|own| own.and_then(|own| own.placement.as_deref()));
        let [were_in, are_in] = [before, after].map(|own| own.map(|own| own.regions.as_slice()).unwrap_or_default());
        if were_in != are_in {
            let text = format!("the regions are {} instead of {}", list(are_in), list(were_in));
            let is_risky = were_in.first() != are_in.first() || were_in.iter().any(|region| !are_in.contains(region));
            changes.about(subject, Protection, is_risky, text);
        } else if before != after {
            changes.about(subject, Other, false, describe_keys(&changed_keys(&to_json(&before), &to_json(&after))));
        }
        if old.and_then(|own| own.slo) != new.and_then(|own| own.slo) {
            changes.about(subject, Other, false, "the SLO changes");
        }
    }
}

/// Compares the predicted times from the start of an outage until a service, and a whole region, is back.
fn compare_times(old: &Settings, new: &Settings, changes: &mut Changes) {
    let (budgets_before, budgets_after) = (recovery_budgets(old), recovery_budgets(new));
    let totals = old.scenarios.iter().zip(&budgets_before);
    let before: BTreeMap<&ScenarioName, Duration> =
        totals.filter_map(|(scenario, budget)| Some((&scenario.name, budget.as_ref()?.total))).collect();
    for (scenario, budget) in new.scenarios.iter().zip(&budgets_after) {
        let Some(total) = budget.as_ref().map(|budget| budget.total) else { continue };
        let (predicted, rto) = (format_span(total), scenario.rto);
        let (risky, text) = match before.get(&scenario.name) {
            None => (false, format!("the predicted recovery time is {predicted}, of an RTO of {rto}")),
            Some(was) if format_span(*was) == predicted => continue,
            Some(was) => {
                let movement = movement(HumanDuration(*was), HumanDuration(total));
                (total > *was, format!("the predicted recovery time {movement}, of an RTO of {rto}"))
            }
        };
        changes.about(subject_of(scenario), RecoveryTime, risky, text);
    }
    let regions = predict_regions(old, &budgets_before, record_ttl);
    for now in predict_regions(new, &budgets_after, record_ttl) {
        let was = regions.iter().find(|was| was.region == now.region);
        if let Some(was) = was.filter(|was| was.back.to_string() != now.back.to_string()) {
            let text = format!("the time until all services are back {}", movement(was.back, now.back));
            changes.about(("Region", now.region.as_str()), RecoveryTime, now.back > was.back, text);
        }
    }
}
