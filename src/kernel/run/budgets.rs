//! Checks whether each plan still fits its RTO, based on measured durations.

use std::collections::BTreeSet;

use crate::decide::decider::Decider;
use crate::journal::evidence::{Budget, budget};
use crate::journal::writer::Journal;
use crate::model::{Entry, Importance, NoticeKind, Now, PlanName, ScenarioSettings};
use crate::run::Runs;

/// The margin, in percent of the RTO, that a plan needs to fit again. This hysteresis keeps a plan near its RTO from
/// being reported after every run.
const HYSTERESIS_PERCENT: u32 = 5;

/// The budgets, as of the newest measurement.
#[derive(Debug, Default, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct Budgets {
    #[serde(rename = "budgets")]
    pub(crate) all: Vec<Budget>,
    pub(crate) stale: bool,
    /// The plans with new measurements.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    measured: BTreeSet<PlanName>,
}

impl Budgets {
    /// Returns budgets that all have yet to be computed.
    pub(crate) fn unknown() -> Self {
        Self { stale: true, ..Self::default() }
    }
}

impl Runs {
    /// Marks all budgets as stale, because the settings that they are compared with have changed.
    pub(crate) fn invalidate_budgets(&mut self) {
        self.budgets.stale = true;
    }

    /// Marks the budgets of a plan as stale after a new measurement.
    pub(crate) fn invalidate_plan_budget(&mut self, plan: &PlanName) {
        self.budgets.measured.insert(plan.clone());
    }

    /// Notifies operators, ahead of any incident, when a plan stops or resumes fitting its RTO. Each change is reported
    /// once, also across restarts.
    pub(crate) fn check_budgets(&mut self, decider: &mut Decider, now: Now) {
        let (refresh_all, measured) =
            (std::mem::take(&mut self.budgets.stale), std::mem::take(&mut self.budgets.measured));
        if !refresh_all && measured.is_empty() {
            return;
        }
        let settings = std::sync::Arc::clone(decider.monitor.settings());
        let is_stale = |scenario: &&ScenarioSettings| {
            refresh_all || scenario.plan.as_ref().is_some_and(|plan| measured.contains(plan))
        };
        let ledger = &decider.journal.ledger;
        let updated: Vec<Budget> = settings
            .scenarios
            .iter()
            .filter(is_stale)
            .filter_map(|scenario| budget(&settings, ledger, scenario))
            .collect();
        if refresh_all {
            self.budgets.all = updated.clone();
        }
        for updated in updated {
            let cached = self.budgets.all.iter().position(|cached| cached.scenario == updated.scenario);
            let Some(index) = cached else { continue };
            self.budgets.all[index] = updated.clone();
            let was_over_rto = decider.journal.ledger.out_of_reach.contains(&updated.scenario);
            let limit = updated.rto.get().saturating_mul(100 - HYSTERESIS_PERCENT) / 100;
            // Configured estimates are already reported by `check`.
            let fits = if was_over_rto { updated.total.get() <= limit } else { updated.fits || !updated.is_measured() };
            self.budgets.all[index].fits = fits;
            if fits != was_over_rto {
                continue;
            }
            let entry = Entry::BudgetChanged {
                scenario: updated.scenario.clone(),
                fits,
                budget: updated.total,
                rto: updated.rto,
            };
            if decider.journal.commit(now, entry) {
                decider.journal.notify_budget(now, &updated, fits);
            }
        }
    }
}

impl Journal {
    fn notify_budget(&mut self, now: Now, updated: &Budget, fits: bool) {
        let scenario = self.settings.scenario(&updated.scenario);
        let (total, rto) = (updated.total, updated.rto);
        let subject = if fits {
            format!("{}: plan {} fits into the RTO of {rto} again: it takes {total}", updated.scenario, updated.plan)
        } else {
            format!(
                "{}: plan {} no longer fits into the RTO of {rto}: by what was measured it takes {total} ({} before it \
                 begins, p95 {}): failoverd plan {}",
                updated.scenario, updated.plan, updated.before, updated.p95, updated.plan
            )
        };
        let importance = if fits { Importance::Info } else { Importance::Page };
        let about = scenario.map(|scenario| (updated.scenario.clone(), scenario.severity.clone()));
        self.notify_of_scenario(now, NoticeKind::Budget, importance, about, subject);
    }
}
