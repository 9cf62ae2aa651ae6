//! Summarizes the switchovers and the reprotects that several services make together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::notices::{Inputs, body, muted, summary};
use super::returned::{Returns, awaiting, thread_of};
use crate::journal::state::run::RunLedger;
use crate::model::{
    Alert, Importance, IncidentId, MonoTime, Notice, NoticeKind, RegionName, RegionPair, RunResult, ServiceName,
};
use crate::wording::{Addition, RegionFact};

/// A summary waits this long for the next run.
const QUIET: Duration = Duration::from_secs(5);

/// It waits no longer than this for the runs that are under way.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// What the runs of a batch make of a region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Goal {
    Active(RegionName),
    Standby(RegionName),
}

#[derive(Debug, Default)]
pub(super) struct PlannedRuns(BTreeMap<Goal, Batch>);

#[derive(Debug)]
struct Batch {
    thread: Option<IncidentId>,
    began: MonoTime,
    changed: MonoTime,
    done: BTreeSet<ServiceName>,
    results: Vec<String>,
    /// The saved writes and the follow-ups. The first has paged.
    leftovers: Vec<String>,
}

/// True if the switchovers of at least so many services run, or wait for their turn.
fn has_switchovers(inputs: Inputs<'_>, count: usize) -> bool {
    let running = inputs.ledger.active_runs().filter(|run| run.is_planned_switchover() && !run.is_parked());
    let waiting = inputs.ledger.roles.values().filter(|roles| roles.request.is_some());
    running.map(drop).chain(waiting.map(drop)).take(count).count() == count
}

/// True if the region is being made a standby, or will be after a switchover that leaves it.
fn expects_reprotect(inputs: Inputs<'_>, region: &RegionName) -> bool {
    let concerns_region = |run: &RunLedger| {
        let pair = inputs.settings.scenario(&run.scenario).and_then(|scenario| scenario.regions.as_ref());
        pair.is_some_and(|pair| {
            (run.purpose.is_upkeep() && pair.to == *region) || (run.is_planned_switchover() && pair.from == *region)
        })
    };
    inputs.ledger.active_runs().any(|run| !run.is_parked() && concerns_region(run))
        || inputs.ledger.roles.values().any(|roles| roles.request.is_some() && roles.active == *region)
}

impl PlannedRuns {
    pub(super) fn filter(&mut self, inputs: Inputs<'_>, pair: &RegionPair, run: &RunLedger, notice: Notice) -> Notice {
        let goal = if run.purpose.is_upkeep() { Goal::Standby(pair.to.clone()) } else { Goal::Active(pair.to.clone()) };
        let now = inputs.now.mono;
        let Some(batch) = self.0.get_mut(&goal) else {
            if notice.kind == NoticeKind::RunEnded || notice.kind == NoticeKind::RunStarted {
                return self.begin(inputs, goal, pair, run, notice);
            }
            return notice;
        };
        batch.changed = now;
        match notice.kind {
            NoticeKind::RunStarted => {}
            NoticeKind::RunEnded if matches!(run.ended, Some((RunResult::Done, _))) => {
                batch.done.insert(run.service.clone());
                batch.results.push(notice.subject.clone());
            }
            NoticeKind::Protection if notice.importance == Importance::Page => {
                batch.leftovers.push(notice.subject.clone());
                // The first is not held back, so that a crash cannot hide that there are any.
                if batch.leftovers.len() == 1 {
                    let subject = Addition::OthersMayHaveSome.after(&notice.subject);
                    return Notice { subject, incident: batch.thread.clone(), ..notice };
                }
            }
            _ => return notice,
        }
        muted(notice)
    }

    /// Opens a batch if other services are on the same way.
    fn begin(&mut self, inputs: Inputs<'_>, goal: Goal, pair: &RegionPair, run: &RunLedger, notice: Notice) -> Notice {
        let has_company = match &goal {
            Goal::Active(_) => has_switchovers(inputs, 2),
            Goal::Standby(region) => {
                self.0.contains_key(&Goal::Active(pair.from.clone())) || awaiting(inputs, region).nth(1).is_some()
            }
        };
        if !has_company {
            return notice;
        }
        let of_switchover = || self.0.get(&Goal::Active(pair.from.clone()))?.thread.clone();
        let (now, thread) = (inputs.now.mono, thread_of(inputs, &run.service).or_else(of_switchover));
        let subject = Addition::OthersFollow.after(&notice.subject);
        let first = summary(inputs, notice.kind, thread.as_ref(), subject);
        let batch = Batch {
            thread,
            began: now,
            changed: now,
            done: BTreeSet::new(),
            results: Vec::new(),
            leftovers: Vec::new(),
        };
        self.0.insert(goal, batch);
        match notice.kind {
            NoticeKind::RunStarted => Notice { run: notice.run, scenario: notice.scenario, ..first },
            _ => self.filter(inputs, pair, run, notice),
        }
    }

    pub(super) fn take_due(&mut self, inputs: Inputs<'_>, returns: &mut Returns) -> Vec<Notice> {
        let now = inputs.now.mono;
        let is_due = |goal: &Goal, batch: &mut Batch| {
            let is_busy = || match goal {
                Goal::Active(_) => has_switchovers(inputs, 1),
                Goal::Standby(region) => returns.is_collecting(region) || expects_reprotect(inputs, region),
            };
            (now >= batch.changed + QUIET && !is_busy()) || (now >= batch.began + MAX_WAIT && !batch.done.is_empty())
        };
        let due: Vec<(Goal, Batch)> = self.0.extract_if(.., is_due).collect();
        let mut ended = returns.take_ended(inputs, |region| self.0.contains_key(&Goal::Standby(region.clone())));
        let mut notices = Vec::new();
        for (goal, batch) in due.into_iter().filter(|(_, batch)| !batch.done.is_empty()) {
            let notice = batch.summary(inputs, &goal);
            let alert = if let Goal::Standby(region) = &goal { ended.remove(region) } else { None };
            // It ends the alert of the region's return, wherever that is open.
            notices.push(match alert {
                Some(key) => notice.with_alert(Alert::resolved(key)),
                None => notice,
            });
        }
        notices
    }
}

impl Batch {
    fn summary(&self, inputs: Inputs<'_>, goal: &Goal) -> Notice {
        let services = &Vec::from_iter(self.done.iter().map(ServiceName::as_str));
        let subject = match goal {
            Goal::Active(region) => RegionFact::SwitchedTo { services }.of(Some(region)),
            Goal::Standby(region) => {
                let others = &Vec::from_iter(awaiting(inputs, region).map(ServiceName::as_str));
                RegionFact::Reprotected { services, others }.of(Some(region))
            }
        };
        let body = body(&[self.leftovers.as_slice(), &self.results].concat());
        Notice { body, ..summary(inputs, NoticeKind::RunEnded, self.thread.as_ref(), subject.into_line()) }
    }
}
