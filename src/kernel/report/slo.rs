//! Availability of a service against its objective, from the downtime of its incidents.

use std::fmt::Debug;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::lookup::Group;
use crate::journal::state::ledger::Ledger;
use crate::model::{HumanDuration, Now, ServiceName, ServiceSettings, Settings, Slo, SloTarget, WallTime};

#[doc(hidden)]
pub use crate::compat::report::slo::*;

/// The usage of a service's error budget.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BudgetUsage {
    /// The downtime within the window; overlapping outages count once.
    pub down: HumanDuration,
    /// The downtime allowed within the window.
    pub budget: HumanDuration,
    /// The share of the window in which the service was available, from 0 to 1.
    pub availability: f64,
    /// The share of the budget that is spent. Above 1 if it was exceeded, and infinite if there was downtime with a
    /// zero budget.
    pub share: f64,
}

/// A service's availability compared with its objective.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceLevel {
    pub service: ServiceName,
    /// The required availability.
    pub target: SloTarget,
    /// The length of the rolling window.
    pub window: HumanDuration,
    /// The actual availability, from 0 to 1.
    pub availability: f64,
    /// The downtime within the window.
    pub down: HumanDuration,
    /// The allowed downtime.
    pub budget: HumanDuration,
    /// The share of the budget that is spent; above 1 if it was exceeded.
    pub spent: f64,
}

impl ServiceLevel {
    /// Returns the remaining share of the budget; negative if it was exceeded.
    pub fn remaining(&self) -> f64 {
        1.0 - self.spent
    }

    /// Returns the share of the budget that one minute of outage costs.
    pub fn cost_per_minute(&self) -> f64 {
        60.0 / self.budget.get().as_secs_f64()
    }
}

/// Returns the service level of each service that has an objective.
pub fn levels(settings: &Settings, ledger: &Ledger, now: WallTime) -> Vec<ServiceLevel> {
    settings.services.iter().filter_map(|service| level(ledger, service, now)).collect()
}

fn level(ledger: &Ledger, service: &ServiceSettings, now: WallTime) -> Option<ServiceLevel> {
    let Slo { target, window } = service.slo?;
    let outages = outages(ledger, &service.name, now.minus(window.get()));
    let usage = budget_usage(&outages, target.ratio(), window.get(), now);
    Some(ServiceLevel {
        service: service.name.clone(),
        target,
        window,
        availability: usage.availability,
        down: usage.down,
        budget: usage.budget,
        spent: usage.share,
    })
}

/// Formats a share as a percentage, with one decimal below 10 %.
pub fn format_percent(share: f64) -> String {
    let percent = share * 100.0;
    if percent.abs() >= 10.0 || percent == 0.0 { format!("{percent:.0}%") } else { format!("{percent:.1}%") }
}

/// Returns the service level of each service that has an objective.
pub(crate) fn service_levels(settings: &Settings, ledger: &Ledger, now: Now) -> Vec<ServiceLevel> {
    levels(settings, ledger, now.wall)
}

/// Describes the cost of waiting in error budget, for an approver. Returns `None` if the service has no objective.
pub(crate) fn error_budget(ledger: &Ledger, now: Now, service: &ServiceSettings) -> Option<String> {
    let level = level(ledger, service, now.wall)?;
    let (spent, minute) = (format_percent(level.spent), format_percent(level.cost_per_minute()));
    Some(format!("{spent} of the error budget of {} is spent, each minute costs {minute}", format_window(level.window)))
}

/// Formats a window in days if it is a whole number of days.
pub fn format_window(window: HumanDuration) -> String {
    window.to_string()
}

/// Returns the start and end of a service's outages that ended at or after `from`. The end is `None` for an ongoing
/// outage.
pub fn outages(ledger: &Ledger, service: &ServiceName, from: WallTime) -> Vec<(WallTime, Option<WallTime>)> {
    let open = ledger.open_in(&Group::Service(Some(service.clone()))).chain(ledger.open_in(&Group::Service(None)));
    let open = open.filter_map(|incident| {
        let run = ledger.newest_run_of(incident);
        let belongs_to_service = incident.left_by.is_none() && incident.service(run) == Some(service);
        belongs_to_service.then(|| (incident.outage_start, incident.recovered_at(run)))
    });
    ledger.index.outages(service, from).map(|(start, end)| (start, Some(end))).chain(open).collect()
}

/// Computes the error budget that `outages` spent in the `window` ending at `now`. `objective` is the required
/// availability (0.9995 for 99.95 %). An ongoing outage counts until `now`.
pub fn budget_usage(
    outages: &[(WallTime, Option<WallTime>)],
    objective: f64,
    window: Duration,
    now: WallTime,
) -> BudgetUsage {
    let from = now.minus(window);
    let intervals = outages.iter().map(|(start, end)| (*start, end.unwrap_or(now)));
    let clipped = intervals.map(|(start, end)| (start.max(from), end.min(now)));
    let mut outages: Vec<(WallTime, WallTime)> = clipped.filter(|(start, end)| start < end).collect();
    outages.sort_unstable();
    let (mut down, mut covered) = (Duration::ZERO, from);
    for (start, end) in outages {
        down += end.since(start.max(covered));
        covered = covered.max(end);
    }
    let budget = window.mul_f64((1.0 - objective).clamp(0.0, 1.0));
    let total_secs = window.as_secs_f64();
    let share = |part: Duration, total_secs: f64| if part.is_zero() { 0.0 } else { part.as_secs_f64() / total_secs };
    BudgetUsage {
        down: HumanDuration(down),
        budget: HumanDuration(budget),
        availability: 1.0 - share(down, total_secs),
        share: share(down, budget.as_secs_f64()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{IncidentId, JournalEntry, JournalRecord, Objectives, Severity};

    const HOUR: i64 = 3_600_000;
    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Builds a ledger from `(service, start, end)` outages, in hours.
    fn ledger(outages: &[(&str, i64, Option<i64>)]) -> Ledger {
        let mut entries = Vec::new();
        for (number, (service, from, to)) in outages.iter().enumerate() {
            let incident = IncidentId::new(format!("INC-{number}"));
            let opened = JournalEntry::IncidentOpened {
                incident: incident.clone(),
                scenario: format!("scenario-{number}").into(),
                severity: Severity("P0".into()),
                outage_start: WallTime(from * HOUR),
                votes: vec![],
                replication: vec![],
                extent: None,
                objectives: Some(Objectives {
                    service: (*service).into(),
                    rto: HumanDuration::secs(60),
                    rpo: None,
                    plan: None,
                    slo: None,
                    region: None,
                    event: None,
                    alert: None,
                }),
                declared: None,
                replaces: None,
            };
            entries.push((*from, opened));
            entries.extend(to.map(|to| (to, JournalEntry::IncidentClosed { incident, why: "over".into() })));
        }
        let record = |(index, (at, entry)): (usize, (i64, JournalEntry))| {
            JournalRecord::new(index as u64 + 1, WallTime(at * HOUR), entry)
        };
        let records: Vec<JournalRecord> = entries.into_iter().enumerate().map(record).collect();
        Ledger::from_records(&records).expect("it follows")
    }

    fn usage_for(outages: &[(&str, i64, Option<i64>)], objective: f64) -> BudgetUsage {
        budget_usage(
            &super::outages(&ledger(outages), &"shop".into(), WallTime(76 * HOUR)),
            objective,
            DAY,
            WallTime(100 * HOUR),
        )
    }

    #[test]
    fn overlapping_outages_count_once_within_window() {
        // The window starts at hour 76: one hour of the first outage, three of the overlapping two, and two of the open
        // one.
        let outages = [
            ("shop", 70, Some(77)),
            ("shop", 80, Some(82)),
            ("shop", 81, Some(83)),
            ("mail", 90, Some(95)),
            ("shop", 98, None),
        ];
        let usage = usage_for(&outages, 0.75);
        assert_eq!(usage.down, HumanDuration::secs(6 * 3600));
        assert_eq!(usage.budget, HumanDuration::secs(6 * 3600));
        assert!((usage.share - 1.0).abs() < 1e-9 && (usage.availability - 0.75).abs() < 1e-9, "{usage:?}");
    }

    #[test]
    fn zero_budget_is_exceeded_only_by_downtime() {
        let none = usage_for(&[("shop", 1, Some(2))], 1.0);
        assert_eq!((none.share.to_bits(), none.availability.to_bits()), (0_f64.to_bits(), 1_f64.to_bits()));
        assert!(usage_for(&[("shop", 99, None)], 1.0).share.is_infinite());
    }
}
