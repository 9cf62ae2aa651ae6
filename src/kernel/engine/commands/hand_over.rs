//! The command that hands leadership to another member.

use crate::event::{Answer, EngineEffect, Refusal};
use crate::model::{Membership, StepDownReason, VantageId};
use crate::run::context::RunContext;
use crate::wording::commands::{DaemonAnswer, DaemonRefusal, LookupRefusal};

/// Hands leadership to another member. Refused while a change is in flight, because its outcome would be lost.
pub(crate) fn hand_over(cx: &mut RunContext<'_>, to: Option<VantageId>) -> Result<Answer, Refusal> {
    if *cx.status.membership() == Membership::Alone {
        return Err(Refusal::new(DaemonRefusal::NoCluster));
    }
    if cx.status.is_standalone() {
        return Err(Refusal::new(DaemonRefusal::HandOverWithoutStore));
    }
    let is_member = |name: &VantageId| cx.settings.witnesses.iter().any(|other| other.name == *name);
    match &to {
        Some(to) if *to == cx.settings.name => {
            return Ok(Answer::new(DaemonAnswer::AlreadyLeads { member: to }));
        }
        Some(to) if !is_member(to) => {
            return Err(Refusal::new(LookupRefusal::NoMember { member: to }));
        }
        _ => {}
    }
    if let Some(run) = cx.runs.run_with_change_in_flight() {
        return Err(Refusal::new(DaemonRefusal::ChangeInFlight { run }));
    }
    let answer = Answer::new(DaemonAnswer::StepsDown { member: &cx.settings.name, successor: to.as_ref() });
    cx.effects.push(EngineEffect::HandOver { to, why: StepDownReason::ByHand });
    Ok(answer)
}
