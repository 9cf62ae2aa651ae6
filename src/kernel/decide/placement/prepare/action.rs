//! Prepares the one action that the decision calls for. Those that change only the journal are carried out here.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::action::Action;
use crate::decide::placement::alert_state::MIN_DURATION;
use crate::decide::placement::ending::Ending;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::operation::Operation;
use crate::decide::placement::prepare::end::end_run;
use crate::decide::placement::prepare::reinstate::{lift_fence, restore_traffic};
use crate::decide::placement::prepare::standby::fence_old_side;
use crate::decide::placement::prepare::take_part::prepare_part;
use crate::decide::placement::service_state::{ACTIVE, Run};
use crate::decide::placement::work::RequiredWork;
use crate::decide::regions::enlist::{enlist_again, enlist_by_identity};
use crate::decide::regions::lapse::ask_again;
use crate::decide::regions::stored::wake_at;
use crate::decide::regions::target::aim_failover;
use crate::decide::sizes::processes::start_processes;
use crate::model::Now;
use crate::model::execution::action_facts::ActionFacts;

pub(crate) fn prepare_action(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    assessment: &Assessment<'_>,
    work: &RequiredWork,
) -> Option<Operation> {
    if awaits_operator(cx, now, assessment, work) {
        return None;
    }
    match work.action {
        Action::TakePart(region) => {
            if assessment.member.is_failover_approved() {
                enlist_again(cx, now, assessment.direction(region));
            }
            return prepare_part(cx, now, facts, assessment.direction(region)).map(Operation::from);
        }
        Action::LiftFence => return lift_fence(cx, now, facts, assessment).map(Operation::from),
        Action::RestoreTraffic => return restore_traffic(cx.inputs(), now, facts, assessment).map(Operation::from),
        Action::FenceOldSide => return fence_old_side(cx.inputs(), now, facts, assessment).map(Operation::from),
        Action::EndRun(ending) => return end_run(cx.inputs(), now, assessment, ending),
        Action::SkipRouterCheck => return skip_router_checks(cx.inputs(), assessment),
        Action::FailOver(region) => aim_failover(cx, now, assessment, region),
        Action::AskAgain => ask_again(cx, now, &assessment.directions),
        Action::StartProcesses => start_processes(cx, now, &assessment.directions),
        Action::Adopt(region) => enlist_by_identity(cx, now, assessment.direction(region)),
        Action::AdoptEpochs | Action::Stay | Action::Wait => {}
    }
    None
}

fn skip_router_checks(inputs: Inputs<'_>, assessment: &Assessment<'_>) -> Option<Operation> {
    let run = inputs.ledger.active_run_of(assessment.service()).filter(|run| run.abort.is_none())?;
    Some(Operation::SkipRouterChecks { run: run.id.clone(), active: assessment.name(ACTIVE).clone() })
}

/// True while traffic that has gone astray may be the first half of a move by hand, or is a share that people have
/// given to a standby.
fn awaits_operator(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) -> bool {
    let first = assessment.direction(ACTIVE);
    let has_left = evidence(cx.inputs(), now, first).has_any_name_left;
    let since = &mut cx.decider.state_mut(first.index).astray_since;
    let is_astray = matches!(work.action, Action::RestoreTraffic | Action::EndRun(Ending::TrafficIsAstray));
    if !is_astray || matches!(assessment.member.run, Some(Run::Reinstate { .. })) {
        *since = None;
        return false;
    }
    let due = *since.get_or_insert(now.mono) + first.scenario.confirm_for.get().max(MIN_DURATION);
    if now.mono < due {
        wake_at(cx, first, due);
    }
    now.mono < due || !has_left
}
