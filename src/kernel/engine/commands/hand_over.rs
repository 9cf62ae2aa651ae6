//! The command that hands leadership to another member.

use crate::event::{Answer, EngineEffect, Refusal, RefusalCode, refuse};
use crate::model::{Membership, StepDownReason, VantageId};
use crate::run::context::RunContext;

/// Hands leadership to another member. Refused while a change is in flight, because its outcome would be lost.
pub(crate) fn hand_over(cx: &mut RunContext<'_>, to: Option<VantageId>) -> Result<Answer, Refusal> {
    if *cx.status.membership() == Membership::Alone {
        return Err(refuse(RefusalCode::NotNow, "this daemon is not in a cluster: there is no member to hand over to"));
    }
    if cx.status.is_standalone() {
        return Err(refuse(RefusalCode::NotNow, "the lead cannot be handed over until etcd is back"));
    }
    let is_member = |name: &VantageId| cx.settings.witnesses.iter().any(|other| other.name == *name);
    match &to {
        Some(to) if *to == cx.settings.name => {
            return Ok(Answer::new(format!("{to} leads already")));
        }
        Some(to) if !is_member(to) => {
            return Err(refuse(RefusalCode::NotFound, format!("there is no member {to}; see `failoverd members`")));
        }
        _ => {}
    }
    if let Some(run) = cx.runs.run_with_change_in_flight() {
        let text = format!("a step of run {run} is being applied: try again when it is done");
        return Err(refuse(RefusalCode::NotNow, text));
    }
    let successor = to.as_ref().map_or("another member".to_owned(), ToString::to_string);
    cx.effects.push(EngineEffect::HandOver { to, why: StepDownReason::ByHand });
    Ok(Answer::new(format!("{} steps down; {successor} takes over", cx.settings.name)))
}
