//! Tells people that an outage has become worse, whatever is still open for it.

use crate::decide::context::DecideContext;
use crate::decide::decision::{decide, next_step};
use crate::decide::downtime::Downtime;
use crate::decide::incident::close_as_replaced;
use crate::decide::placement::observe::worsening::new_faults;
use crate::decide::regions::stored::{Direction, open_incident};
use crate::model::{Alert, AlertCause, AlertKey, Importance, NoticeKind, Now, PolicyDecision};
use crate::notify::context::Emitter;
use crate::wording::OutageFact;
use crate::wording::endings::Closure;

/// Pages with the new fault and the ways out. `directions` are the service's active directions.
pub(crate) fn page_new_faults(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let inputs = cx.inputs();
    let Some((owner, incident)) = open_incident(inputs, directions) else { return };
    let (faults, scenario, incident) = (new_faults(inputs, now, directions), owner.scenario, incident.clone());
    let (decision, _) = decide(inputs, now, owner.index, scenario, &incident);
    // The start of a run pages.
    if decision != PolicyDecision::Act {
        let next = next_step(inputs, now, scenario, &incident.id, &decision);
        let subject = OutageFact::Worse { faults: &faults, next: &next }.of(scenario);
        let notice = cx.notice(now, NoticeKind::Holding, Importance::Page, Some(&incident), subject);
        // Adding to an acknowledged alert would page nobody.
        let key = AlertKey::new(AlertCause::Event, format_args!("{}/worse/{}", incident.event_id(), now.wall.0));
        cx.effects.notify(notice.with_alert(Alert::firing(key)));
    }
    if let Some(parts) = &mut cx.decider.state_mut(directions[0].index).working_parts {
        parts.retain(|probe| !faults.contains(probe));
    }
}

/// Closes the refused incident. The next one begins with the new fault: it is confirmed, paged and asked for anew, and
/// has the whole RTO.
pub(crate) fn ask_again(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let inputs = cx.inputs();
    let Some((owner, _)) = open_incident(inputs, directions) else { return };
    let faults = new_faults(inputs, now, directions);
    let failed_at =
        faults.iter().filter_map(|probe| inputs.monitor.down_since(inputs.monitor.index_of(probe)?, now.mono));
    let began = failed_at.min().unwrap_or(now.mono);
    if !close_as_replaced(cx, now, owner.index, owner.scenario, &Closure::NewFaults(&faults)) {
        return;
    }
    for direction in directions {
        let state = cx.decider.state_mut(direction.index);
        (state.silenced_until, state.working_parts, state.downtime) = (Some(began), None, Downtime::default());
        state.met_since = state.met_since.map(|_| now.mono);
    }
}
