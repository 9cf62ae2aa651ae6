//! Records and reports how a resize has ended.

use std::time::Duration;

use crate::decide::regions::outcome::await_application;
use crate::decide::regions::stored::Direction;
use crate::decide::sizes::differences::{remove_difference, store_progress};
use crate::decide::sizes::region::observe_region;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{
    AbortCause, Adjustment, AdjustmentKind, Alert, AlertCause, AlertKey, EffectKind, Importance, Notice, NoticeKind,
    Now, PendingResize, RunId, ScenarioSettings, StepEnd,
};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::steps::StepFailure;
use crate::wording::{Headline, ServiceFact};

/// The number of failed attempts after which a change pages: one that the service needs, and one that only saves money.
const URGENT_FAILURES: u32 = 2;
const TOLERATED_FAILURES: u32 = 5;

/// Returns the cause for which a resize whose steps have all ended does not count as done.
pub(crate) fn resize_failure(run: &RunLedger) -> Option<AbortCause> {
    run.resize()?;
    run.step_indexes().find_map(|index| match &run.steps[index].state {
        StepState::Ended(StepEnd::Failed { reason }) => Some(run.step_failure(index, reason)),
        StepState::Ended(StepEnd::Skipped { .. }) if run.plan.steps[index].terms.is_of_optional_part() => {
            Some(run.step_failure(index, &StepFailure::DatabaseNotUp.to_string()))
        }
        _ => None,
    })
}

/// Removes the resize of a run that has ended, or leaves it for another attempt.
pub(crate) fn record_resize(cx: &mut RunContext<'_>, now: Now, id: &RunId) {
    let run = cx.journal.run(id);
    let Some((sizing, index)) = run.resize().zip(cx.decider.scenario_index(&run.scenario)) else { return };
    let scenario = &cx.settings.scenarios[index];
    let mut pending = cx.journal.ledger().resizes.get(&scenario.service).into_iter().flatten();
    let Some(resize) = pending.find(|resize| resize.sizing == sizing).cloned() else { return };
    match run.abort_cause().cloned() {
        Some(AbortCause::Superseded { .. }) => {}
        Some(cause) => record_failure(cx, now, scenario, id, resize, &cause),
        None => {
            let is_news = run.has_changes() && sizing.change != AdjustmentKind::Disconnect;
            if is_news || resize.failed_at.is_some() {
                let subject = ServiceFact::Adjusted { adjustment: &sizing, run: id }.of(scenario.service.as_str());
                let alert = resize.has_paged.then(|| Alert::resolved(alert_key(scenario, &sizing)));
                notify(cx, now, scenario, Importance::Info, alert, subject);
            }
            remove_difference(&mut cx.decide_context(), now, &scenario.service, &sizing);
            if is_news
                && matches!(sizing.change, AdjustmentKind::Start | AdjustmentKind::Grow)
                && let Some(direction) = Direction::at(cx.settings, index)
            {
                await_application(&mut cx.decide_context(), now, direction, Duration::ZERO);
            }
        }
    }
}

/// True if the run has ended the sessions of a former primary, or has only looked for clients there.
pub(super) fn has_disconnected(run: &RunLedger) -> bool {
    run.resize().is_some_and(|sizing| sizing.change == AdjustmentKind::Disconnect)
        && run.steps_with(EffectKind::Call).all(|step| run.is_done(step))
}

fn record_failure(
    cx: &mut RunContext<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    id: &RunId,
    mut resize: PendingResize,
    cause: &AbortCause,
) {
    let (service, sizing) = (&scenario.service, &resize.sizing);
    // The loss of a region has paged already.
    let is_region_up = cx.journal.run(id).has_changes()
        || observe_region(cx.inputs(), now, service, &sizing.region).is_some_and(|region| region.up_since.is_some());
    let run = cx.journal.run(id);
    let have_come_back = has_disconnected(run);
    let limit = match sizing.change {
        // Clients that stay there cannot write.
        AdjustmentKind::Disconnect => 1,
        change if change.is_deferred() => TOLERATED_FAILURES,
        _ => URGENT_FAILURES,
    };
    resize.failures += 1;
    let needs_person = is_region_up && resize.failures >= limit && !resize.has_paged;
    let fact = match have_come_back {
        true => ServiceFact::ClientsReturned { region: &sizing.region, run: id, needs_person },
        false => ServiceFact::NotAdjusted { adjustment: sizing, cause, run: id, needs_person },
    };
    let subject = fact.of(service.as_str());
    if needs_person {
        notify(cx, now, scenario, Importance::Page, Some(Alert::firing(alert_key(scenario, sizing))), subject);
        resize.has_paged = true;
    } else if resize.failed_at.is_none() {
        notify(cx, now, scenario, Importance::Info, None, subject);
    }
    resize.failed_at = Some(now.wall);
    store_progress(&mut cx.decide_context(), now, service, resize);
}

fn alert_key(scenario: &ScenarioSettings, sizing: &Adjustment) -> AlertKey {
    AlertKey::new(AlertCause::Run, sizing.run_key(&scenario.service))
}

fn notify(
    cx: &mut RunContext<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    importance: Importance,
    alert: Option<Alert>,
    subject: Headline,
) {
    let notice = cx.notice(now, NoticeKind::Protection, importance, None, subject);
    let notice = notice.about_scenario(&scenario.name, &scenario.severity);
    cx.effects.notify(Notice { alert: alert.map(Box::new), ..notice });
}
