//! Ends a denial or an abort once another part has failed. An answer belongs to the situation in which it was given.

use crate::decide::context::DecideContext;
use crate::decide::downtime::Downtime;
use crate::decide::incident::{self, close_as_replaced};
use crate::decide::placement::observe::worsening::new_faults;
use crate::decide::regions::stored::{Direction, open_incident};
use crate::model::Now;
use crate::wording::endings::Closure;

/// Closes the refused incident. The next one begins with the new fault: it is confirmed, paged and asked for anew, and
/// has the whole RTO.
pub(crate) fn ask_again(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let inputs = cx.inputs();
    let Some((owner, incident)) = open_incident(inputs, directions) else { return };
    let faults = new_faults(inputs, now, directions);
    let failed_at =
        faults.iter().filter_map(|probe| inputs.monitor.down_since(inputs.monitor.index_of(probe)?, now.mono));
    // A health check that has only now fallen silent was down before.
    let began = failed_at.min().filter(|at| *at > now.mono_of(incident.opened)).unwrap_or(now.mono);
    let Some(replaced) = close_as_replaced(cx, now, owner.index, owner.scenario, &Closure::NewFaults(&faults)) else {
        return;
    };
    for direction in directions {
        let state = cx.decider.state_mut(direction.index);
        (state.silenced_until, state.working_parts, state.downtime) = (Some(began), None, Downtime::default());
        state.met_since = state.met_since.map(|_| now.mono);
    }
    incident::open_incident(cx, now, owner.index, owner.scenario, Some(replaced));
}
