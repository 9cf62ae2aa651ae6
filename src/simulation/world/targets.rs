//! The state that a script has given the target of each probe.

use std::collections::HashMap;
use std::time::Duration;

use crate::backtest::driver::unmapped_cause;
use crate::simulation::script::TargetState;
use kernel::model::{Cause, CauseKind, ProbeName, ProbeObservation, Settings, VantageId};

#[derive(Clone, Debug)]
struct Target {
    name: ProbeName,
    state: TargetState,
    /// The vantages that see another state.
    views: Vec<(VantageId, TargetState)>,
    attempts: u32,
    timeout: Duration,
    /// The causes of a down, a degraded and an unknown result.
    causes: [CauseKind; 3],
}

/// The targets, in the order of the probes.
#[derive(Clone, Debug)]
pub(super) struct Targets {
    targets: Vec<Target>,
    by_name: HashMap<ProbeName, usize>,
}

impl Targets {
    pub(super) fn new(settings: &Settings) -> Self {
        let down = [CauseKind::Timeout, CauseKind::Unhealthy, CauseKind::NotServing, CauseKind::Unreachable];
        let degraded = [CauseKind::Slow, CauseKind::PluginWarning, CauseKind::MaintenancePending];
        let unknown = [CauseKind::LocalCredentials, CauseKind::LocalResource, CauseKind::LocalResolver];
        let targets = settings.probes.iter().map(|probe| Target {
            name: probe.name.clone(),
            state: TargetState::Up,
            views: Vec::new(),
            attempts: 0,
            timeout: probe.timeout.get(),
            causes: [unmapped_cause(probe, &down), unmapped_cause(probe, &degraded), unmapped_cause(probe, &unknown)],
        });
        let by_name = settings.probes.iter().enumerate().map(|(index, probe)| (probe.name.clone(), index));
        Self { targets: targets.collect(), by_name: by_name.collect() }
    }

    pub(super) fn name(&self, probe: usize) -> &ProbeName {
        &self.targets[probe].name
    }

    /// True if the script has left the target healthy, for every vantage.
    pub(super) fn is_up(&self, probe: &ProbeName) -> bool {
        let target = self.by_name.get(probe).map(|index| &self.targets[*index]);
        target.is_none_or(|target| {
            let is_in_time = matches!(target.state, TargetState::Slow(latency) if latency <= target.timeout);
            (target.state == TargetState::Up || is_in_time) && target.views.is_empty()
        })
    }

    /// True if the script says what this vantage sees.
    pub(super) fn has_view(&self, probe: usize, vantage: &VantageId) -> bool {
        self.targets[probe].views.iter().any(|(viewer, _)| viewer == vantage)
    }

    pub(super) fn repair(&mut self) {
        for target in &mut self.targets {
            target.state = TargetState::Up;
            target.views.clear();
        }
    }

    /// Sets the state that one vantage sees, or the real state, which all vantages then see.
    pub(super) fn set(&mut self, probe: &ProbeName, state: TargetState, seen_from: Option<&VantageId>) {
        let Some(&index) = self.by_name.get(probe) else { return };
        let target = &mut self.targets[index];
        target.views.retain(|(vantage, _)| seen_from.is_some_and(|changed| changed != vantage));
        match seen_from {
            Some(vantage) => target.views.push((vantage.clone(), state)),
            None => target.state = state,
        }
    }

    /// Counts an attempt, which all vantages make together. Returns the probe's name.
    pub(super) fn begin_attempt(&mut self, probe: usize) -> ProbeName {
        let target = &mut self.targets[probe];
        target.attempts = target.attempts.wrapping_add(1);
        target.name.clone()
    }

    /// Returns the result of an attempt that gets no response. It takes the whole timeout, which is the worst case.
    pub(super) fn time_out(&self, probe: usize) -> (ProbeObservation, Duration) {
        (ProbeObservation::down(self.targets[probe].causes[0], ""), self.targets[probe].timeout)
    }

    /// Returns the result and the duration of an attempt from a vantage. `answer` is what a target that the script has
    /// left alone would say, if anything.
    pub(super) fn observe(
        &self,
        probe: usize,
        vantage: &VantageId,
        answer: Option<ProbeObservation>,
    ) -> (ProbeObservation, Duration) {
        let target = &self.targets[probe];
        let view = target.views.iter().find(|(viewer, _)| viewer == vantage);
        match (view.map_or(target.state, |(_, state)| *state), answer) {
            (TargetState::Unknown, _) => (ProbeObservation::unknown(target.causes[2], ""), Duration::ZERO),
            (_, Some(unknown @ ProbeObservation::Unknown { .. })) => (unknown, Duration::ZERO),
            (TargetState::Down, _) | (_, None) => self.time_out(probe),
            (TargetState::Slow(latency), _) if latency > target.timeout => self.time_out(probe),
            (TargetState::Flaky(every), _) if target.attempts.is_multiple_of(every) => self.time_out(probe),
            (TargetState::Slow(slow), Some(ProbeObservation::Up { latency, facts, degraded })) => {
                (ProbeObservation::Up { latency: latency.max(slow), facts, degraded }, slow)
            }
            (TargetState::Slow(slow), Some(answer)) => (answer, slow),
            (TargetState::Degraded, Some(ProbeObservation::Up { latency, facts, .. })) => {
                let degraded = Some(Cause::new(target.causes[1], ""));
                (ProbeObservation::Up { latency, facts, degraded }, Duration::ZERO)
            }
            (_, Some(answer)) => (answer, Duration::ZERO),
        }
    }
}
