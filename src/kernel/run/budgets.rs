//! Checks whether each plan still fits its RTO, based on measured durations.

use std::collections::HashMap;

use crate::journal::evidence::{Budget, budgets};
use crate::model::{Importance, JournalEntry, NoticeKind, Now, ScenarioSettings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::ServiceFact;

/// The margin, in percent of the RTO, that a plan needs to fit again. This hysteresis keeps a plan near its RTO from
/// being reported after every run.
const HYSTERESIS_PERCENT: u32 = 5;

/// Notifies operators, ahead of any incident, when a plan stops or resumes fitting its RTO. Each change is reported
/// once, also across restarts.
pub(crate) fn check_budgets(cx: &mut RunContext<'_>, now: Now) {
    let (refresh_all, measured) =
        (std::mem::take(&mut cx.runs.budgets.stale), std::mem::take(&mut cx.runs.budgets.measured));
    if !refresh_all && measured.is_empty() {
        return;
    }
    let settings = cx.settings;
    let is_stale = |scenario: &&ScenarioSettings| {
        refresh_all || scenario.plan.as_ref().is_some_and(|plan| measured.contains(plan))
    };
    let ledger = cx.journal.ledger();
    let updated = budgets(settings, cx.decider.services(), ledger, settings.scenarios.iter().filter(is_stale));
    if refresh_all {
        cx.runs.budgets.all = updated.clone();
    }
    let cached = cx.runs.budgets.all.iter().enumerate();
    let positions: HashMap<_, _> = cached.map(|(index, budget)| (budget.scenario.clone(), index)).collect();
    for updated in updated {
        let Some(&index) = positions.get(&updated.scenario) else { continue };
        cx.runs.budgets.all[index] = updated.clone();
        let was_over_rto = cx.journal.ledger().out_of_reach.contains(&updated.scenario);
        let limit = updated.rto.get().saturating_mul(100 - HYSTERESIS_PERCENT) / 100;
        // Configured estimates are already reported by `check`.
        let fits = if was_over_rto { updated.total.get() <= limit } else { updated.fits || !updated.is_measured() };
        cx.runs.budgets.all[index].fits = fits;
        if fits != was_over_rto {
            continue;
        }
        let entry = JournalEntry::BudgetChanged {
            scenario: updated.scenario.clone(),
            fits,
            budget: updated.total,
            rto: updated.rto,
        };
        if cx.commit(now, entry) {
            notify_budget(cx, now, &updated, fits);
        }
    }
}

fn notify_budget(cx: &mut RunContext<'_>, now: Now, updated: &Budget, fits: bool) {
    let scenario = cx.settings.scenario(&updated.scenario);
    let Budget { plan, total, rto, before, p95, .. } = updated;
    let (name, rto) = (&updated.scenario, *rto);
    let fact = match fits {
        true => ServiceFact::FastEnough { scenario: name, plan, rto, total: *total },
        false => ServiceFact::TooSlow { scenario: name, plan, rto, measured: Some([*total, *before, *p95]) },
    };
    let subject = fact.of(cx.settings.label(name));
    let importance = if fits { Importance::Info } else { Importance::Page };
    let about = scenario.map(|scenario| (updated.scenario.clone(), scenario.severity.clone()));
    cx.notify_of_scenario(now, NoticeKind::Budget, importance, about, subject);
}
