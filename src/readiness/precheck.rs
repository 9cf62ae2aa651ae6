//! The precheck of a run that is planned, whoever starts it. It finds obstacles before anything is fenced.

use kernel::model::{
    Arguments, Aspect, EffectKind, Finding, Health, Now, Plan, PlanName, RunKind, ScenarioSettings, Step,
};
use kernel::{Engine, OperatorCommand, OrderedMove};
use providers::sdk::readiness::database::Question;
use providers::sdk::readiness::{ACCEPT_AS, SIMULATED_FOR};

/// A run that is checked before it starts.
#[derive(Clone)]
pub(crate) struct PlannedRun {
    pub(crate) plan: PlanName,
    pub(crate) parameters: Arguments,
    pub(crate) kind: RunKind,
    /// Aspects of its promotions that the data-loss guard evaluates instead.
    guarded_aspects: &'static [Aspect],
    /// True for a switchover, which can wait for a better time.
    is_switchover: bool,
}

impl PlannedRun {
    /// Returns the runs that a command would start, for all services that move together. There are none for a move that
    /// must not wait: a failover during an outage, or one that fences nothing.
    ///
    /// It reads the engine, because the published status can be seconds behind the state that the command will meet.
    pub(crate) fn all_of(command: &OperatorCommand, engine: &Engine, now: Now) -> Vec<Self> {
        let Some(own) = Self::from_command(command, engine, now) else { return Vec::new() };
        let service = match command {
            OperatorCommand::Switchover { service, .. } => service.as_ref(),
            OperatorCommand::Failover { scenario, .. } | OperatorCommand::MoveAfter { scenario, .. } => {
                engine.unhurried_failover(scenario).map(|scenario| &scenario.service)
            }
            _ => None,
        };
        let others = service.map(|service| engine.plans_moving_along(service, &own.plan)).unwrap_or_default();
        let mut runs = vec![own.clone()];
        runs.extend(others.into_iter().map(|plan| Self { plan: plan.clone(), ..own.clone() }));
        runs
    }

    fn from_command(command: &OperatorCommand, engine: &Engine, now: Now) -> Option<Self> {
        let settings = engine.settings();
        let (plan, parameters, kind) = match command {
            OperatorCommand::Execute { plan, parameters, kind, anyway: false, .. } => (plan, parameters.clone(), *kind),
            OperatorCommand::Failback { scenario, .. } if engine.has_failed_over(scenario) => {
                (settings.scenario(scenario)?.failback.as_ref()?, Arguments::new(), RunKind::Graceful)
            }
            OperatorCommand::Failover { scenario, .. } => {
                let scenario =
                    engine.unhurried_failover(scenario).filter(|scenario| !is_in_outage(engine, now, scenario))?;
                let plan = settings.plan(scenario.plan.as_ref()?).filter(|plan| has_fence(plan))?;
                (&plan.name, Arguments::new(), RunKind::Ungraceful)
            }
            OperatorCommand::Switchover { service: Some(service), to, .. } => {
                let plan = engine.switchover_plan(now, service, to.as_ref())?;
                // The run itself waits until the standby has caught up.
                let run = Self::new(plan, &Arguments::new(), RunKind::Graceful);
                return Some(Self { guarded_aspects: &[Aspect::Fresh], is_switchover: true, ..run });
            }
            // One that waits for other services is checked at its turn.
            OperatorCommand::MoveAfter { scenario, kind, allow_data_loss, after, .. } if after.is_empty() => {
                let moved = settings.scenario(scenario)?;
                if matches!(kind, OrderedMove::Failover | OrderedMove::GracefulFailover)
                    && is_in_outage(engine, now, moved)
                {
                    return None;
                }
                let plan = match kind {
                    OrderedMove::Failover | OrderedMove::GracefulFailover => &moved.plan,
                    OrderedMove::Failback | OrderedMove::DiscardingFailback => &moved.failback,
                };
                return Self::from_command(&kind.command(scenario, plan.as_ref()?, *allow_data_loss), engine, now);
            }
            _ => return None,
        };
        let failback_scenario = settings.scenarios.iter().find(|scenario| scenario.failback.as_ref() == Some(plan));
        let guarded_aspects: &[Aspect] = match failback_scenario {
            Some(scenario) if !scenario.replication.is_empty() => &[Aspect::Fresh, Aspect::Matches],
            Some(scenario) if is_active_side_down(engine, scenario) => &[Aspect::Fresh],
            _ => &[],
        };
        Some(Self { plan: plan.clone(), parameters, kind, guarded_aspects, is_switchover: false })
    }

    pub(super) fn new(plan: &PlanName, parameters: &Arguments, kind: RunKind) -> Self {
        Self { plan: plan.clone(), parameters: parameters.clone(), kind, guarded_aspects: &[], is_switchover: false }
    }

    /// True if the step's target must respond now. Traffic moves after the promotion, when nothing can be undone.
    pub(super) fn needs_response(&self, step: &Step) -> bool {
        self.is_switchover && step.work.action().is_some_and(|spec| spec.effect == EffectKind::Route)
    }

    /// Returns true if the run continues despite this finding.
    pub(super) fn tolerates(&self, step: &Step, finding: &Finding) -> bool {
        match step.work.action().map(|spec| spec.effect) {
            // A standby that is weaker than its primary is still a way out.
            _ if finding.seen.contains_key(ACCEPT_AS) => true,
            // Only the real call shows for certain whether it is permitted. A planned move must not find that out after
            // its fence.
            _ if finding.seen.contains_key(SIMULATED_FOR) => self.kind != RunKind::Graceful,
            // Being unprotected afterwards never blocks a move.
            _ if matches!(Question::of(finding), Some(Question::ServesOldPrimary | Question::RestartKeepsRole)) => true,
            // A switchover promises to lose nothing, which takes a fence that holds.
            _ if Question::of(finding) == Some(Question::FenceHolds) => self.kind != RunKind::Graceful,
            // A DNS record moves even if its target does not serve yet, and pods start even if they may not stay up.
            Some(EffectKind::Route | EffectKind::Scale) => finding.aspect == Aspect::Serves,
            Some(EffectKind::Promote) => self.guarded_aspects.contains(&finding.aspect),
            _ => false,
        }
    }
}

fn has_fence(plan: &Plan) -> bool {
    plan.steps.iter().filter_map(|step| step.work.action()).any(|spec| spec.effect == EffectKind::Fence)
}

/// True if the scenario has an open incident, or a primary database that it watches is down.
fn is_in_outage(engine: &Engine, now: Now, scenario: &ScenarioSettings) -> bool {
    let mut primaries = scenario.replication.iter().filter_map(|pair| engine.probe_status(now, pair.primary.as_ref()?));
    engine.ledger().open_incident(&scenario.name).is_some() || primaries.any(|probe| probe.verdict == Health::Down)
}

/// Returns true if the side that was failed over to has an open incident. A replica has no link to a source that is
/// down, which is the very reason to promote it.
fn is_active_side_down(engine: &Engine, scenario: &ScenarioSettings) -> bool {
    let prefix = format!("{}@", scenario.name);
    engine.ledger().open_incidents().any(|incident| incident.scenario.as_str().starts_with(&prefix))
}
