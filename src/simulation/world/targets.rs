//! The targets of the probes, and the results of attempts.

use std::collections::HashMap;
use std::time::Duration;

use super::databases::Databases;
use crate::backtest::driver::unmapped_cause;
use crate::simulation::model::Model;
use crate::simulation::script::TargetState;
use kernel::model::{
    Cause, CauseKind, MonoTime, ProbeFacts, ProbeName, ProbeObservation, RegionName, Role, ServiceName, Settings,
    VantageId,
};

const LATENCY: Duration = Duration::from_millis(1);

#[derive(Debug)]
struct Target {
    name: ProbeName,
    state: TargetState,
    /// The vantages that see another state.
    views: Vec<(VantageId, TargetState)>,
    attempts: u32,
    timeout: Duration,
    /// The causes of a down, a degraded and an unknown result.
    causes: [CauseKind; 3],
    /// Set if the probe shows whether the traffic of this service goes to this region.
    traffic: Option<(ServiceName, RegionName)>,
}

/// The state of each probe's target, and the region that gets each service's traffic.
#[derive(Debug)]
pub(super) struct Targets {
    targets: Vec<Target>,
    by_name: HashMap<ProbeName, usize>,
    traffic: HashMap<ServiceName, RegionName>,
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
            traffic: None,
        });
        let by_name = settings.probes.iter().enumerate().map(|(index, probe)| (probe.name.clone(), index));
        let mut all = Self { targets: targets.collect(), by_name: by_name.collect(), traffic: HashMap::new() };
        for service in &settings.services {
            let Some(placement) = &service.placement else { continue };
            all.traffic.extend(placement.regions.first().map(|region| (service.name.clone(), region.clone())));
            for (region, probe) in &placement.traffic_probes {
                if let Some(index) = all.by_name.get(probe) {
                    all.targets[*index].traffic = Some((service.name.clone(), region.clone()));
                }
            }
        }
        all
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

    pub(super) fn route(&mut self, service: ServiceName, region: RegionName) {
        self.traffic.insert(service, region);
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

    /// Returns the result and the duration of an attempt from a vantage.
    pub(super) fn observe(
        &self,
        probe: usize,
        vantage: &VantageId,
        model: &Model,
        databases: &Databases,
        now: MonoTime,
    ) -> (ProbeObservation, Duration) {
        let target = &self.targets[probe];
        let view = target.views.iter().find(|(viewer, _)| viewer == vantage);
        let server = databases.behind(&target.name);
        let (mut elapsed, mut degraded) = (Duration::ZERO, None);
        match view.map_or(target.state, |(_, state)| *state) {
            TargetState::Unknown => return (ProbeObservation::unknown(target.causes[2], ""), Duration::ZERO),
            TargetState::Down => return self.time_out(probe),
            TargetState::Slow(latency) if latency > target.timeout => return self.time_out(probe),
            TargetState::Flaky(every) if target.attempts.is_multiple_of(every) => return self.time_out(probe),
            _ if view.is_none() && server.is_some_and(|server| databases.is_down(server)) => {
                return self.time_out(probe);
            }
            TargetState::Slow(latency) => elapsed = latency,
            TargetState::Degraded => degraded = Some(Cause::new(target.causes[1], "")),
            TargetState::Up | TargetState::Flaky(_) => {}
        }
        let mut facts = server.map(|server| Box::new(databases.facts(server, now)));
        let mut failure = None;
        if let Some((service, region)) = &target.traffic {
            let has_traffic = self.traffic.get(service) == Some(region);
            if model.traits.get(&target.name).is_some_and(|traits| traits.is_route) {
                let role = Some(if has_traffic { Role::Primary } else { Role::Replica });
                facts = Some(Box::new(ProbeFacts { role, ..ProbeFacts::default() }));
            } else if !has_traffic {
                failure = Some(CauseKind::WrongAnswer);
            }
        } else if let Some((facts, traits)) =
            facts.as_ref().and_then(|facts| Some(facts).zip(model.traits.get(&target.name)))
        {
            if traits.expect.is_some_and(|role| facts.role != Some(role)) {
                failure = Some(CauseKind::WrongRole);
            } else if facts.lag.zip(traits.max_lag).is_some_and(|(lag, limit)| lag.time > limit) {
                failure = Some(CauseKind::LagTooHigh);
            }
        }
        let observation = match failure {
            Some(kind) => ProbeObservation::Down { cause: Cause::new(kind, ""), facts },
            None => ProbeObservation::Up { latency: elapsed.max(LATENCY), facts, degraded },
        };
        (observation, elapsed)
    }
}
