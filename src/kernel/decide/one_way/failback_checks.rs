//! The two checks before a failback: the divergence check for writes that only the old primary has, and the data-loss
//! guard for writes that only the new primary has.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::one_way::failback::stored_loss;
use crate::decide::replication::loss::{Comparison, compare_primaries};
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::UnknownLoss;
use crate::event::Refusal;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Divergence, EffectKind, Gate, HumanDuration, Now, Plan, ReplicationPair, Role, ScenarioSettings};
use crate::plan::moves::{effect, gates, may_prepare_target, moves};
use crate::wording::commands::{DivergenceFinding, FailbackRefusal};

/// The result of the divergence check.
pub(crate) struct DivergenceCheck {
    /// The writes that are discarded.
    pub(crate) discards: Vec<Divergence>,
    pub(crate) findings: Vec<DivergenceFinding>,
}

/// Refuses a failback that would overwrite writes which only an old primary has, unless `discard` gives them up.
pub(crate) fn check_divergence(
    monitor: &Monitor,
    now: Now,
    scenario: &ScenarioSettings,
    discard: bool,
) -> Result<DivergenceCheck, Refusal> {
    let (mut discards, mut findings) = (Vec::new(), Vec::new());
    for pair in &scenario.replication {
        let finding = match compare_primaries(monitor, now, pair) {
            Comparison::Follows => DivergenceFinding::Follows { pair: pair.clone() },
            Comparison::Diverged(divergence) if divergence.is_none() => DivergenceFinding::NoWrites { divergence },
            Comparison::Diverged(divergence) if discard => {
                discards.push(divergence.clone());
                DivergenceFinding::Discarded { divergence }
            }
            Comparison::Unknown(reason) if discard => DivergenceFinding::DiscardedUnknown { reason },
            Comparison::Diverged(divergence) => {
                return Err(Refusal::new(FailbackRefusal::Diverged {
                    divergence: &divergence,
                    scenario: &scenario.name,
                }));
            }
            Comparison::Unknown(reason) => {
                return Err(Refusal::new(FailbackRefusal::DivergenceUnknown {
                    reason: &reason,
                    scenario: &scenario.name,
                }));
            }
        };
        findings.push(finding);
    }
    Ok(DivergenceCheck { discards, findings })
}

/// Checks the data-loss guard at the start of a failback. Anything that the plan may still repair is left to its
/// gates.
pub(crate) fn check_failback_loss(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    reversed: &ScenarioSettings,
    plan: &Plan,
    allowed: Option<Duration>,
) -> Result<(), Refusal> {
    if moves(plan).next().is_none() || is_broken(Sabotage::FailbackUnguarded) {
        return Ok(());
    }
    if reversed.replication.len() < scenario.replication.len() && allowed.is_none() {
        return Err(Refusal::new(FailbackRefusal::NoPrimaryNamed { scenario: &scenario.name, plan: &plan.name }));
    }
    let stored = stored_loss(inputs, reversed).map(HumanDuration::get);
    for pair in &reversed.replication {
        let Some(limit) = start_loss_limit(inputs.monitor, now, reversed, pair, plan, allowed) else { continue };
        match stored.map_or_else(|| inputs.monitor.pair_loss(reversed, pair, now.mono), Ok) {
            Ok(loss) if loss <= limit => {}
            Ok(loss) => {
                return Err(Refusal::new(FailbackRefusal::LacksWrites { pair, loss, plan: &plan.name }));
            }
            Err(foreign @ UnknownLoss::OtherCluster { .. }) => {
                return Err(Refusal::new(FailbackRefusal::OtherCluster { hold: &foreign.into() }));
            }
            Err(_) if allowed.is_some() => {}
            Err(error) => {
                return Err(Refusal::new(FailbackRefusal::LossUnknown { hold: &error.into(), plan: &plan.name }));
            }
        }
    }
    Ok(())
}

/// Returns the largest loss with which a failback may start, or `None` if the loss is not checked at the start.
fn start_loss_limit(
    monitor: &Monitor,
    now: Now,
    reversed: &ScenarioSettings,
    pair: &ReplicationPair,
    plan: &Plan,
    allowed: Option<Duration>,
) -> Option<Duration> {
    let (source, target) = (monitor.primary_of(reversed, pair)?, monitor.detector(&pair.standby)?);
    let (is_alive, is_replica) = (source.has_current_facts(now.mono), target.role() == Some(Role::Replica));
    if (is_alive && may_prepare_target(plan, &[EffectKind::Call], |_| true)) || (is_replica && reversed.rpo.is_none()) {
        return None;
    }
    // The RPO is for disasters: a working source can still replicate its writes.
    let rpo = if is_replica || !is_alive { reversed.rpo } else { None };
    let limit = rpo.map(HumanDuration::get).max(allowed).unwrap_or_default();
    // The promotion waits until the target has caught up with a fenced source, so the age of the probe results is
    // not a loss.
    let fences = plan.steps.iter().zip(gates(plan));
    let fences = fences
        .into_iter()
        .any(|(step, gate)| gate == Some(Gate::BeforeFence) && effect(step) == Some(EffectKind::Fence));
    let ages = source.settings.max_age.get() + target.settings.interval.get();
    Some(if is_alive && is_replica && fences { limit.max(ages) } else { limit })
}
