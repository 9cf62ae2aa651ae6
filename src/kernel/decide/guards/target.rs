//! The guards on the side that a service would move to: its health and the data that it lacks.

use crate::decide::approval::authorization::{current_authorization, is_approved_alone};
use crate::decide::context::Inputs;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::placement::observe::lost_primary::fails_for_lost_primary;
use crate::decide::regions::stored::Direction;
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::UnknownLoss;
use crate::model::response::guard_name::GuardName;
use crate::model::sabotage::{Harm, Sabotage, is_broken, is_caused};
use crate::model::{Condition, Hold, HumanDuration, LossShown, MonoTime, Now, ScenarioSettings, Truth};
use crate::plan::application::required_application;

/// Checks that the target is healthy and its data is fresh enough. With `without_quorum`, conditions are evaluated
/// from the remaining vantages, for an operator who knows that some are missing.
pub(crate) fn target_guards(cx: GuardContext<'_>, without_quorum: bool) -> Vec<Guard> {
    let is_overruled = cx.incident.is_some_and(|incident| is_approved_alone(cx.inputs, cx.now, cx.scenario, incident));
    let application = if is_overruled { StandbyApplication::Waived } else { StandbyApplication::Required };
    target_guards_with(cx, without_quorum, application)
}

/// Whether a move needs the standby's application to be up at its start. The plan waits for it in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StandbyApplication {
    Required,
    Waived,
}

/// True if the standby meets its requirements except for the health of its application.
pub(crate) fn lacks_only_application(cx: GuardContext<'_>) -> bool {
    let guards = target_guards_with(cx, true, StandbyApplication::Waived);
    guards.iter().all(|guard| guard.name != GuardName::Standby || guard.hold_reason.is_none())
}

/// Like [`target_guards`], for an operator's command.
pub(crate) fn target_guards_with(
    cx: GuardContext<'_>,
    without_quorum: bool,
    application: StandbyApplication,
) -> Vec<Guard> {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let [vetoes, requirements] = fitness_guards(cx, without_quorum, application);
    let allowed = incident
        .and_then(|incident| current_authorization(inputs, now, scenario, incident))
        .and_then(|authorization| Some((authorization.allow_data_loss?, authorization.loss_shown)));
    vec![
        vetoes,
        requirements,
        Guard::new(GuardName::DataLoss, data_loss_hold(inputs.monitor, scenario, now.mono, allowed)),
    ]
}

/// Returns the guards on `unless` and on `requires`.
pub(crate) fn fitness_guards(
    cx: GuardContext<'_>,
    without_quorum: bool,
    application: StandbyApplication,
) -> [Guard; 2] {
    let GuardContext { inputs, now, scenario, .. } = cx;
    let truth = |condition: &Condition| match without_quorum {
        true => inputs.monitor.truth_without_quorum(condition, now.mono),
        false => inputs.monitor.truth(condition, now.mono),
    };
    let vetoed = scenario.unless.iter().find(|veto| truth(veto) != Truth::False);
    let vetoed = vetoed.map(|veto| Hold::Vetoed { condition: veto.to_string() });
    let is_waived = |requirement: &Condition| {
        required_application(inputs.settings, scenario, requirement).is_some_and(|probe| {
            application == StandbyApplication::Waived
                || fails_for_lost_primary(inputs, now, scenario, probe)
                || is_caused(Harm::SameFaultIgnored)
        })
    };
    let unhealthy =
        scenario.requires.iter().find(|requirement| truth(requirement) != Truth::True && !is_waived(requirement));
    let unhealthy = unhealthy.map(|requirement| Condition::Not(Box::new(requirement.clone())).to_string());
    let unhealthy = unhealthy.map(|condition| Hold::StandbyUnhealthy { condition });
    [Guard::new(GuardName::Unless, vetoed), Guard::new(GuardName::Standby, unhealthy)]
}

/// Enforces S5: no promotion while the lag is unknown or above the RPO, unless an operator accepted that loss.
pub(crate) fn data_loss_hold(
    monitor: &Monitor,
    scenario: &ScenarioSettings,
    now: MonoTime,
    allowed: Option<(HumanDuration, LossShown)>,
) -> Option<Hold> {
    let predicted = monitor.predicted_loss(scenario, now);
    if let Err(foreign @ UnknownLoss::OtherCluster { .. }) = predicted {
        // The standby holds different data. This cannot be accepted as a loss, and it blocks even without an RPO.
        return Some(foreign.into());
    }
    let rpo = scenario.rpo?;
    if is_broken(Sabotage::RpoGuard) {
        return None;
    }
    let max_loss = allowed.map_or(rpo, |(loss, _)| rpo.max(loss));
    match predicted {
        Ok(Some((predicted, probe))) if predicted > max_loss => Some(Hold::LagAboveRpo { probe, predicted, rpo }),
        Ok(_) => None,
        // An operator who accepts a loss while the loss is unknown has accepted any loss, except what is known to be
        // missing. One who was shown a number has not.
        Err(_) if allowed.is_some_and(|(_, shown)| shown == LossShown::Unknown) => {
            scenario.replication.iter().find_map(|pair| match monitor.pair_loss(scenario, pair, now) {
                Ok(loss) if loss > max_loss.get() => {
                    Some(Hold::LagAboveRpo { probe: pair.standby.clone(), predicted: HumanDuration(loss), rpo })
                }
                Err(unknown @ UnknownLoss::BeyondRpo { gap, .. }) if gap.at_least > max_loss.get() => {
                    Some(unknown.into())
                }
                _ => None,
            })
        }
        Err(error) => Some(error.into()),
    }
}

/// The same for the databases that only other members use. What a person accepts for one, they accept for all.
pub(crate) fn member_loss_hold(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    allowed: Option<HumanDuration>,
) -> Option<Hold> {
    let others = direction.members_with_other_databases(inputs);
    let allowed = allowed.map(|loss| (loss, LossShown::Unknown));
    let holds = others.filter_map(|other| data_loss_hold(inputs.monitor, other.scenario, now.mono, allowed));
    holds.max_by_key(|hold| match hold {
        Hold::LagAboveRpo { predicted, .. } => Some(*predicted),
        _ => None,
    })
}
