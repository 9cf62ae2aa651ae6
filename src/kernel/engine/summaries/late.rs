//! Lets one page stand for the moves that are late at the same step. One cause, such as a missing permission in the target
//! region, can hold up hundreds.
//!
//! The causes may also differ. Once the run that has paged leaves the step, people take the cause for repaired, so a run that is
//! still late a minute later gets the page that it is owed.

use std::collections::BTreeMap;

use super::notices::{Inputs, demoted};
use crate::decide::placement::observe::held_up::open_steps;
use crate::journal::state::run::RunLedger;
use crate::model::time_format::format_clock;
use crate::model::{MonoTime, Notice, RegionName, RouteName, RunId, Severity, StepName};
use crate::run::holdup::PATIENCE;
use crate::wording::Addition;

#[derive(Debug, Default)]
pub(super) struct LateRuns(BTreeMap<Lateness, SharedPage>);

/// What makes such pages repeat each other. Each team is told, and so is the end of the RTO.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lateness {
    target: RegionName,
    steps: Vec<StepName>,
    has_missed_rto: bool,
    severity: Option<Severity>,
    routes: Option<Vec<RouteName>>,
}

#[derive(Debug)]
struct SharedPage {
    /// The run whose page stands for the others.
    run: RunId,
    /// The time at which it stopped standing for them, because it has left the step or is paused.
    released_at: Option<MonoTime>,
    /// The pages of the others, which have paged nobody.
    owed: BTreeMap<RunId, Notice>,
}

impl LateRuns {
    pub(super) fn filter(&mut self, inputs: Inputs<'_>, target: &RegionName, run: &RunLedger, page: Notice) -> Notice {
        self.follow_runs(inputs);
        for shared in self.0.values_mut() {
            shared.owed.remove(&run.id);
        }
        if inputs.ledger.active_runs().all(|other| other.id == run.id || !other.counts()) {
            return page;
        }
        let lateness = Lateness {
            target: target.clone(),
            steps: open_step_names(run),
            has_missed_rto: inputs.now.wall >= run.outage_start + run.rto.get(),
            severity: page.severity.clone(),
            routes: page.routes.clone(),
        };
        let first = || SharedPage { run: run.id.clone(), released_at: None, owed: BTreeMap::new() };
        let shared = self.0.entry(lateness).or_insert_with(first);
        if shared.run != run.id && shared.released_at.is_none() {
            shared.owed.insert(run.id.clone(), page.clone());
            return demoted(page);
        }
        (shared.run, shared.released_at) = (run.id.clone(), None);
        Notice { subject: Addition::OthersMayBeLate.after(&page.subject), ..page }
    }

    /// Returns the pages that are owed. Each stands for the remaining ones in its turn.
    pub(super) fn take_due(&mut self, inputs: Inputs<'_>) -> Vec<Notice> {
        self.follow_runs(inputs);
        let now = inputs.now;
        let is_due = |shared: &&mut SharedPage| shared.released_at.is_some_and(|at| now.mono >= at + PATIENCE);
        let next_page = |shared: &mut SharedPage| {
            let (run, page) = shared.owed.pop_first()?;
            (shared.run, shared.released_at) = (run, None);
            let mut subject = Addition::IsStillLate { since: &format_clock(now.wall, page.at) }.after(&page.subject);
            if !shared.owed.is_empty() {
                subject = Addition::OthersMayBeLate.after(&subject);
            }
            Some(Notice { subject, at: now.wall, ..page })
        };
        self.0.values_mut().filter(is_due).filter_map(next_page).collect()
    }

    fn follow_runs(&mut self, inputs: Inputs<'_>) {
        self.0.retain(|lateness, shared| {
            let at_step = |id: &RunId| {
                let run = inputs.ledger.runs.get(id).filter(|run| run.ended.is_none());
                run.filter(|run| open_step_names(run) == lateness.steps)
            };
            // A run that has stopped, or is being aborted, has a page of its own.
            shared.owed.retain(|id, _| at_step(id).is_some_and(|run| !run.is_parked() && run.abort.is_none()));
            // Whoever pauses a run has dealt with its page.
            if at_step(&shared.run).is_none_or(|run| run.paused.is_some()) {
                shared.released_at.get_or_insert(inputs.now.mono);
            }
            shared.released_at.is_none() || !shared.owed.is_empty()
        });
    }
}

fn open_step_names(run: &RunLedger) -> Vec<StepName> {
    open_steps(run).map(|step| run.plan.steps[step].name.clone()).collect()
}
