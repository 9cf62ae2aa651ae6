//! Checks the recorded history against the ground truth of the clients.
//!
//! - A failover is **false** if the primary served a majority of the clients throughout the preceding
//!   `confirm_for`, and **hasty** if the service was back at that moment but not throughout.
//! - A **real outage** is a primary that was killed, frozen or cut off. It **must be detected** if a quorum
//!   could see it, and each other, without interruption for the budget plus the margin. That is counted from
//!   its start, or from [`SETTLE_TIME`] after the last partition that split the quorum. It is **missed** if the
//!   plan's first step did not run by then.
//! - A **wrong verdict** is Down for a target on the primary, without an outage at that time or within
//!   [`SETTLE_TIME`] before. A partition may cause at most Inconclusive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kernel::model::{Health, Truth};

use super::fault::{FaultKind, quorum_can_detect};
use super::history::{Budget, History, InjectedFault, to_micros};

/// Time after which a healed partition has no more effect: votes have expired and connections are reestablished.
pub const SETTLE_TIME: Duration = Duration::from_secs(4);

/// The detection result of one outage.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Detection {
    /// Failed over this many seconds after the outage started.
    InTime(f64),
    /// Failed over in time, counted from the end of the partition that split the quorum.
    AfterPartition,
    /// Had to be detected, but was not.
    Missed,
    /// Failed over, although no quorum could observe the outage for long enough.
    DetectedAnyway,
    /// No quorum could observe the outage for long enough, and no failover happened.
    Undetectable,
    /// Late, but the machine stalled meanwhile, and a probe attempt that overlaps a stall is discarded.
    Stalled,
}

/// Statistics for one kind of fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FaultStats {
    pub count: u32,
    pub total: Duration,
    /// The worst verdict while no outage was near.
    pub worst: Health,
}

/// The results of checking a history.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub kinds: BTreeMap<String, FaultStats>,
    pub outages: Vec<(FaultKind, Detection)>,
    pub failovers: usize,
    pub wrong_failovers: usize,
    pub hasty_failovers: usize,
    /// Timelines of repeated failovers in one outage, or of failovers after its end. They are not violations, because
    /// these tests have no cool-down, but they deserve an explanation.
    pub anomalies: Vec<String>,
    pub wrong_verdicts: usize,
    pub asymmetric_verdicts: usize,
    pub served: Duration,
    /// The violations, each with its timeline.
    pub violations: Vec<String>,
}

/// Checks a history. `margin` is added to the budget for vote propagation, the journal write and the call.
pub fn check_history(history: &History, budget: Budget, margin: Duration) -> Report {
    let mut report = Report { failovers: history.failovers.len(), ..Report::default() };
    collect_fault_stats(history, &mut report);
    check_failovers(history, budget, &mut report);
    for outage in history.faults.iter().filter(|fault| fault.kind.is_outage()) {
        let detection = classify_outage(history, outage, budget.total() + margin);
        if detection == Detection::Missed {
            report.add_violation(history, &format!("missed: {}", outage.kind), outage.from, outage.until);
        }
        report.outages.push((outage.kind, detection));
    }
    check_verdicts(history, &mut report);
    for at in &history.recovery_timeouts {
        report.add_violation(
            history,
            "not back to normal after everything was whole",
            at - to_micros(SETTLE_TIME) * 8,
            *at,
        );
    }
    let timestamps = |pick: fn(&InjectedFault) -> i64| history.faults.iter().map(pick);
    if let (Some(from), Some(until)) = (timestamps(|fault| fault.from).min(), timestamps(|fault| fault.until).max()) {
        report.served = Duration::from_micros(history.served_for(from, until).max(0) as u64);
    }
    report
}

impl Report {
    fn add_violation(&mut self, history: &History, description: &str, from: i64, until: i64) {
        let timeline = history.timeline(from - to_micros(SETTLE_TIME) * 2, until + to_micros(SETTLE_TIME));
        self.violations.push(format!("{description}\n{timeline}"));
    }

    /// Returns the times to failover of the outages detected in time, in seconds.
    pub fn detection_times(&self) -> Vec<f64> {
        let time =
            |detection: &Detection| if let Detection::InTime(seconds) = detection { Some(*seconds) } else { None };
        self.outages.iter().filter_map(|(_, detection)| time(detection)).collect()
    }

    /// Counts the outages whose result matches `filter`.
    pub fn count_outages(&self, filter: impl Fn(&Detection) -> bool) -> usize {
        self.outages.iter().filter(|(_, detection)| filter(detection)).count()
    }
}

/// Returns true if an outage overlaps this span or ended shortly before it.
fn is_outage_near(history: &History, from: i64, until: i64) -> bool {
    history.faults_between(from - to_micros(SETTLE_TIME), until).iter().any(|fault| fault.kind.is_outage())
}

fn worse(left: Health, right: Health) -> Health {
    let rank = |health| match health {
        Health::Up => 0,
        Health::Unknown => 1,
        Health::Down => 2,
    };
    if rank(right) > rank(left) { right } else { left }
}

fn collect_fault_stats(history: &History, report: &mut Report) {
    for fault in &history.faults {
        let stats = FaultStats { count: 0, total: Duration::ZERO, worst: Health::Up };
        let stats = report.kinds.entry(fault.kind.label()).or_insert(stats);
        stats.count += 1;
        stats.total += Duration::from_micros((fault.until - fault.from).max(0) as u64);
        for status in history.statuses_between(fault.from, fault.until) {
            if fault.kind.is_outage() || !is_outage_near(history, status.at, status.at) {
                stats.worst = status.verdicts.iter().copied().fold(stats.worst, worse);
            }
        }
    }
}

fn check_failovers(history: &History, budget: Budget, report: &mut Report) {
    for &at in &history.failovers {
        let from = at - to_micros(budget.confirm_for);
        if history.served_throughout(from, at) {
            report.wrong_failovers += 1;
            report.add_violation(history, "a failover while the primary served a majority", from, at);
        } else if history.serves_majority(at) {
            report.hasty_failovers += 1;
        }
        let outages = history.faults.iter().filter(|fault| fault.kind.is_outage());
        let outage = outages.filter(|fault| fault.from <= at).max_by_key(|fault| fault.from);
        let has_earlier_failover = |started: i64| history.failovers.iter().any(|other| (started..at).contains(other));
        if outage.is_none_or(|outage| outage.until < at || has_earlier_failover(outage.from)) {
            let from = outage.map_or(from, |outage| outage.from) - to_micros(SETTLE_TIME);
            report.anomalies.push(history.timeline(from, at + to_micros(SETTLE_TIME)));
        }
    }
}

/// Returns the earliest time from which a quorum could observe the outage without interruption for `window`.
fn detectable_from(history: &History, outage: &InjectedFault, window: i64) -> Option<i64> {
    // Faults healed before the last full recovery have no lingering effect.
    let last_recovery = history.recovered_at.iter().copied().filter(|at| *at <= outage.from).max().unwrap_or(i64::MIN);
    let faults_between = |from, until| {
        let faults = history.faults_between(from, until);
        faults.into_iter().filter(|fault| fault.until > last_recovery).collect::<Vec<_>>()
    };
    let nearby = faults_between(outage.from - to_micros(SETTLE_TIME), outage.until);
    let timestamps =
        nearby.iter().filter(|fault| fault.until < outage.until).map(|fault| fault.until + to_micros(SETTLE_TIME));
    let starts: BTreeSet<i64> = timestamps.filter(|at| *at > outage.from).chain([outage.from]).collect();
    starts.into_iter().find(|&start| {
        let end = start + window;
        if end > outage.until {
            return false;
        }
        // Include the faults active in the window and those healed too recently.
        let active = faults_between(start - to_micros(SETTLE_TIME) + 1, end);
        quorum_can_detect(&active.iter().map(|fault| fault.kind).collect::<Vec<_>>())
    })
}

fn classify_outage(history: &History, outage: &InjectedFault, window: Duration) -> Detection {
    let failover_at = history.failovers.iter().find(|at| (outage.from..=outage.until).contains(*at));
    let Some(start) = detectable_from(history, outage, to_micros(window)) else {
        return failover_at.map_or(Detection::Undetectable, |_| Detection::DetectedAnyway);
    };
    match failover_at {
        Some(at) if *at <= outage.from + to_micros(window) => Detection::InTime((at - outage.from) as f64 / 1e6),
        Some(at) if *at <= start + to_micros(window) => Detection::AfterPartition,
        _ if history.statuses_between(outage.from, start + to_micros(window)).iter().any(|status| status.stalled) => {
            Detection::Stalled
        }
        _ => Detection::Missed,
    }
}

fn check_verdicts(history: &History, report: &mut Report) {
    let mut was_down = false;
    for status in &history.statuses {
        let down = status.verdicts.contains(&Health::Down);
        let condition = status.condition == Truth::True;
        // Count only transitions to Down, not every status that repeats it.
        let went_down = down && !was_down;
        was_down = down;
        if !went_down || is_outage_near(history, status.at, status.at) {
            continue;
        }
        report.wrong_verdicts += 1;
        let active = history.faults_between(status.at - to_micros(SETTLE_TIME), status.at);
        if active.iter().all(|fault| fault.kind.is_asymmetric()) {
            report.asymmetric_verdicts += 1;
        }
        let description = if condition { "Down, and the condition held" } else { "a verdict of Down" };
        report.add_violation(history, &format!("{description}, while the primary served"), status.at, status.at);
    }
}
