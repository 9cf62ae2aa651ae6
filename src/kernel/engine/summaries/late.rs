//! Lets one page stand for the moves that are late at the same step. One cause, such as a missing permission in the target
//! region, can hold up hundreds.

use std::collections::BTreeMap;

use super::notices::{Inputs, demoted};
use crate::decide::placement::observe::held_up::open_steps;
use crate::journal::state::run::RunLedger;
use crate::model::{Notice, RegionName, RouteName, RunId, Severity, StepName};
use crate::wording::Addition;

/// The run whose page stands for the others that are late in the same way.
#[derive(Debug, Default)]
pub(super) struct LateRuns(BTreeMap<Lateness, RunId>);

/// What makes such pages repeat each other. Each team is told, and so is the end of the RTO.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lateness {
    target: RegionName,
    steps: Vec<StepName>,
    has_missed_rto: bool,
    severity: Option<Severity>,
    routes: Option<Vec<RouteName>>,
}

impl LateRuns {
    pub(super) fn filter(&mut self, inputs: Inputs<'_>, target: &RegionName, run: &RunLedger, page: Notice) -> Notice {
        // Once a run has got on, people take the cause for repaired. One that is still late then needs a page of its own.
        self.0.retain(|lateness, paged| {
            inputs.ledger.is_active(paged) && open_step_names(&inputs.ledger.runs[&*paged]) == lateness.steps
        });
        let lateness = Lateness {
            target: target.clone(),
            steps: open_step_names(run),
            has_missed_rto: inputs.now.wall >= run.outage_start + run.rto.get(),
            severity: page.severity.clone(),
            routes: page.routes.clone(),
        };
        if self.0.get(&lateness).is_some_and(|paged| *paged != run.id) {
            return demoted(page);
        }
        if inputs.ledger.active_runs().all(|other| other.id == run.id || !other.counts()) {
            return page;
        }
        self.0.insert(lateness, run.id.clone());
        Notice { subject: Addition::OthersMayBeLate.after(&page.subject), ..page }
    }
}

fn open_step_names(run: &RunLedger) -> Vec<StepName> {
    open_steps(run).map(|step| run.plan.steps[step].name.clone()).collect()
}
