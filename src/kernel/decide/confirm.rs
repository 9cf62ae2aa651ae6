//! Tracks how long a scenario's condition has been met, and reports one that is unknown or flapping.

use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::downtime::DowntimeLimits;
use crate::decide::maintenance::apply_maintenance;
use crate::detect::voting::quorum_loss::Outage;
use crate::model::indexes::ScenarioIndex;
use crate::model::{Alert, AlertCause, AlertKey, Importance, NoticeKind, Now, ScenarioSettings, Truth};
use crate::notify::context::Emitter;
use crate::wording::OutageFact;

/// Minimum time for which a condition must be unknown before an operator is notified, regardless of `confirm_for`.
pub(crate) const MIN_UNKNOWN_DURATION: Duration = Duration::from_secs(10);

/// Applies the condition's current value and returns its truth.
pub(crate) fn confirm(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    outage: Outage,
) -> Truth {
    let truth = confirm_silently(cx, now, index, scenario, outage);
    notify_unknown(cx, now, index, scenario);
    notify_flapping(cx, now, index, scenario);
    truth
}

/// Applies the condition's current value without reporting it, and returns its truth.
pub(crate) fn confirm_silently(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    outage: Outage,
) -> Truth {
    let outage = apply_maintenance(cx, now, index, scenario, outage);
    let state = &mut cx.decider.scenarios[index];
    let limits = DowntimeLimits::for_scenario(scenario);
    let confirmed_by_sum = state.track_downtime(now.mono, outage, limits);
    state.confirm(now.mono, outage);
    state.wake = confirmed_by_sum;
    let total = || state.downtime.total(now.mono, state.met_since.unwrap_or(now.mono), limits);
    let is_brief = !state.downtime.is_empty() && total() < scenario.confirm_for.get();
    let is_open = || cx.journal.ledger().open_incident(&scenario.name).is_some();
    cx.notifier.set_brief(index, is_brief && is_open());
    if outage.truth == Truth::False {
        // A later outage is a new one and does not inherit this one's delay.
        cx.notifier.scenario_mut(index).failed_prechecks = 0;
    }
    outage.truth
}

/// Pages once if the condition has been unknown for too long, and reports the end of that. Nothing is done meanwhile.
fn notify_unknown(cx: &mut DecideContext<'_>, now: Now, index: ScenarioIndex, scenario: &ScenarioSettings) {
    let key = || AlertKey::new(AlertCause::Blind, &scenario.name);
    let state = &mut cx.decider.scenarios[index];
    if state.truth != Truth::Unknown {
        state.unknown_since = None;
        if std::mem::take(&mut cx.notifier.scenario_mut(index).is_unevaluable) && !state.is_silenced {
            let subject = OutageFact::NoLongerBlind.of(scenario);
            cx.notify_alert(now, NoticeKind::Blind, Importance::Info, Alert::resolved(key()), subject);
        }
        return;
    }
    // One tilt does not count, because it ends by itself. Further ones do not restart the time.
    let since = *state.unknown_since.get_or_insert(cx.monitor.tilt_until().unwrap_or(now.mono));
    if cx.notifier.scenario(index).is_unevaluable {
        return;
    }
    let warm_up = cx.monitor.warm_up(scenario.when.subjects().into_iter().map(|subject| &subject.probe), now.mono);
    let at = since + scenario.confirm_for.get().max(MIN_UNKNOWN_DURATION).max(warm_up);
    if now.mono < at {
        state.wake = Some(at);
        return;
    }
    cx.notifier.scenario_mut(index).is_unevaluable = true;
    let reason = cx.monitor.describe_unknown(&scenario.when, now.mono);
    let subject = OutageFact::Blind { reason: &reason }.of(scenario);
    cx.notify_alert(now, NoticeKind::Blind, Importance::Page, Alert::firing(key()), subject);
}

/// Sends one page when a scenario starts waiting for a flapping probe, instead of one per incident. Sends another
/// when the flapping ends while an incident remains.
fn notify_flapping(cx: &mut DecideContext<'_>, now: Now, index: ScenarioIndex, scenario: &ScenarioSettings) {
    let state = &cx.decider.scenarios[index];
    let flapping = if state.downtime.is_confirmed() { None } else { cx.monitor.flapping_probe(now.mono, scenario) };
    let is_met = state.truth == Truth::True;
    let notices = cx.notifier.scenario_mut(index);
    match (flapping, notices.is_flapping) {
        (Some((probe, until)), false) if is_met => {
            notices.is_flapping = true;
            let (until, threshold) = (now.wall_of(until), DowntimeLimits::for_scenario(scenario).threshold);
            let subject = OutageFact::Flapping { probe: &probe, until, threshold }.of(scenario);
            let alert = Alert::firing(AlertKey::new(AlertCause::Flapping, &scenario.name));
            cx.notify_alert(now, NoticeKind::Flapping, Importance::Page, alert, subject);
        }
        (None, true) => {
            notices.is_flapping = false;
            // Reasons that were reported without a page may page from now on.
            notices.reasons.clear();
            let incident = cx.journal.ledger().open_incident(&scenario.name).cloned();
            let Some(incident) = incident else { return };
            if !is_met {
                return;
            }
            let condition = &scenario.when;
            let fact = match state.met_since {
                Some(since) if state.downtime.is_confirmed() => {
                    let limits = DowntimeLimits::for_scenario(scenario);
                    let down = state.downtime.total(now.mono, since, limits);
                    OutageFact::FlappingIsOutage { down, window: limits.window, condition }
                }
                _ => OutageFact::FlappingEnded { condition },
            };
            let subject = fact.of(scenario);
            cx.notify(now, NoticeKind::IncidentOpened, Importance::Page, Some(&incident), subject);
        }
        _ => {}
    }
}
