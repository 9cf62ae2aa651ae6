//! Makes the labels of the event metrics follow the configuration.
//!
//! `increase()` needs two samples, so a counter that first appears at 1 hides its first event from every rule.

use std::collections::{BTreeSet, HashMap};

use prometheus::core::{Collector, MetricVec, MetricVecBuilder};

use super::registry::Metrics;
use kernel::model::Settings;

/// Removes the series whose `label` has none of these values.
fn retain<T: MetricVecBuilder>(family: &MetricVec<T>, label: &str, values: &BTreeSet<&str>) {
    for series in family.collect().iter().flat_map(|family| family.get_metric()) {
        let labels: HashMap<&str, &str> = series.get_label().iter().map(|pair| (pair.name(), pair.value())).collect();
        if labels.get(label).is_some_and(|value| !values.contains(value)) {
            let _already_gone = family.remove(&labels);
        }
    }
}

impl Metrics {
    /// Creates the counters that need no configuration.
    pub(super) fn create_fixed_counters(&self) {
        for result in ["taken", "refused"] {
            self.0.events.config_reloads_total.with_label_values(&[result]);
        }
        for result in ["sent", "failed", "withheld"] {
            self.0.events.heartbeats_total.with_label_values(&[result]);
        }
    }

    /// Creates the counters of these receivers, and removes the series of all others.
    pub(crate) fn follow_receivers<'a>(&self, names: impl Iterator<Item = &'a str>) {
        let (events, names) = (&self.0.events, names.collect());
        retain(&events.notifications_total, "route", &names);
        retain(&events.notifications_given_up, "route", &names);
        retain(&events.notifications_undelivered, "route", &names);
        for name in names {
            for result in ["delivered", "failed", "handed_over", "given_up"] {
                events.notifications_total.with_label_values(&[name, result]);
            }
        }
    }

    /// Removes the counters of all other witnesses.
    pub(super) fn follow_witnesses(&self, names: &BTreeSet<&str>) {
        retain(&self.0.events.ballots_total, "witness", names);
        retain(&self.0.events.votes_refused_total, "witness", names);
    }

    /// Creates the counters of the severities, and removes the series of what the settings no longer have.
    ///
    /// The counters of probes and runs appear with their first event. No alert reads them, and there may be tens of
    /// thousands.
    pub(crate) fn follow_settings(&self, settings: &Settings) {
        let events = &self.0.events;
        self.0.attempts.retain(|probe| settings.probe(probe).is_some());
        let plans: BTreeSet<&str> = settings.plans.iter().map(|plan| plan.name.as_str()).collect();
        retain(&events.drills_total, "plan", &plans);
        retain(&events.drill_last_timestamp_seconds, "plan", &plans);
        retain(&events.backup_verified_timestamp_seconds, "plan", &plans);
        // A plan that runs without a scenario is counted under its own name.
        let scenarios = settings.scenarios.iter().map(|scenario| scenario.name.as_str());
        retain(&events.runs_total, "scenario", &scenarios.chain(plans).collect());
        let of_scenarios = settings.scenarios.iter().map(|scenario| &scenario.severity);
        let declared = settings.severities.iter().map(|severity| &severity.name);
        let severities: BTreeSet<&str> = declared.chain(of_scenarios).map(|severity| severity.0.as_str()).collect();
        for family in [&events.escalations_total, &events.responses_missed_total, &events.status_updates_total] {
            retain(family, "severity", &severities);
        }
        for severity in settings.severities.iter().map(|severity| severity.name.0.as_str()) {
            events.escalations_total.with_label_values(&[severity]);
            events.responses_missed_total.with_label_values(&[severity]);
            for result in ["on_time", "late", "missed"] {
                events.status_updates_total.with_label_values(&[severity, result]);
            }
        }
    }
}
