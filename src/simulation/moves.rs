//! Checks the expectations about a service's moves and the data that they lose.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::player::Player;
use super::script::{Expectation, MoveKind};
use kernel::journal::state::run::RunLedger;
use kernel::model::time_format::format_span;
use kernel::model::{EffectKind, Purpose, RegionName, ServiceName};
use kernel::plan::{left_region, target_region};

/// Returns the runs of this kind that have begun to move the service, to `to` if that is given.
pub(super) fn moves<'p>(
    player: &'p Player<'_>,
    service: &ServiceName,
    kind: MoveKind,
    to: Option<&RegionName>,
) -> Vec<&'p RunLedger> {
    let (settings, ledger) = (player.engine().settings(), player.engine().ledger());
    let is_selected = |run: &&RunLedger| {
        let Some(scenario) = settings.scenario(&run.scenario) else { return false };
        let switchover = scenario.regions.as_ref().and_then(|pair| pair.switchover.as_ref());
        let is_switchover = switchover == Some(&run.plan.name);
        let is_of_kind = match kind {
            MoveKind::Switchover => is_switchover,
            // A switchover in an outage counts as a failover.
            MoveKind::Failover if is_switchover => !matches!(run.purpose, Purpose::Switchover { .. }),
            MoveKind::Failover => scenario.plan.as_ref() == Some(&run.plan.name) && !run.is_drill(),
        };
        let mut effects = run.plan.steps.iter().filter_map(|step| step.work.action()).map(|spec| spec.effect);
        let is_move = effects.any(|effect| matches!(effect, EffectKind::Promote | EffectKind::Route))
            || left_region(settings, scenario).is_some();
        is_of_kind
            && is_move
            && run.has_changes()
            && to.is_none_or(|to| target_region(settings, scenario).as_ref() == Some(to))
    };
    player.trace().runs.get(service).into_iter().flatten().map(|id| &ledger.runs[id]).filter(is_selected).collect()
}

/// Compares the largest loss of a promotion in the expectation's period with `allowed`. Both results describe it.
pub(super) fn check_loss(
    expectation: &Expectation,
    player: &Player<'_>,
    service: &ServiceName,
    allowed: &RangeInclusive<Duration>,
) -> Result<String, String> {
    let scenarios = player.engine().settings().scenarios.iter().filter(|scenario| scenario.service == *service);
    let pairs = scenarios.flat_map(|scenario| &scenario.replication);
    let probes: Vec<_> = pairs.flat_map(|pair| pair.primary.iter().chain([&pair.standby])).collect();
    if probes.is_empty() {
        return Err(format!("{service} has no `database` or `replication`, so its loss is not simulated"));
    }
    let losses = probes.into_iter().flat_map(|probe| player.losses(probe));
    let lost = losses.filter(|(at, _)| expectation.covers(*at)).map(|(_, lost)| lost).max().unwrap_or_default();
    let text = match lost {
        Duration::ZERO => format!("{service} loses no data"),
        lost => format!("{service} loses {} of writes", format_span(lost)),
    };
    if allowed.contains(&lost) { Ok(text) } else { Err(text) }
}
