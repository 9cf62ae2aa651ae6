//! Decides which findings apply now. A plan written for a future state is not faulted because that state does not exist
//! yet.

use std::collections::BTreeSet;

use kernel::model::{
    ActionSpec, Aspect, DependencyKind, DependencyLocation, EffectKind, Finding, Health, Plan, PlanName, ProbeName,
    Readiness, RegionName, ScenarioSettings, Step, StepCheck, StepReadiness,
};
use kernel::plan::backup::BackupPlan;
use kernel::report::readiness::PlanDependency;
use kernel::report::view::StatusView;
use providers::registry::touches;
use providers::sdk::readiness::{ALL_RECORDS_MOVE, OUTLASTS_DEPLOY, SERVICE_RULE};

use super::inputs::ReadinessConfig;
use super::summary::StatusSummary;

/// The role of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlanRole {
    /// A scenario's `plan`.
    Failover,
    /// A scenario's `failback`.
    Failback { is_moved: bool },
    /// A scenario's `fence_returned`.
    Fence { is_moved: bool },
    /// A plan of a service with `regions`, other than the failover from its active region.
    OtherRoles,
    /// The test of a backup in its service's active region.
    Backup,
    /// A plan that only operators run.
    Manual,
}

impl PlanRole {
    pub(super) fn for_plan(
        subject: &ReadinessConfig,
        plan: &Plan,
        status: Option<&StatusView>,
        summary: &StatusSummary,
    ) -> Self {
        if let Some(mark) = BackupPlan::of(plan) {
            let active = status.and_then(|status| status.placement(&mark.service)).map(|placement| &placement.active);
            return if mark.applies(active) { Self::Backup } else { Self::OtherRoles };
        }
        let name = Some(&plan.name);
        // Returns whether any scenario that names the plan under this key is failed over, or `None` if none names it.
        let is_moved = |key: fn(&ScenarioSettings) -> Option<&PlanName>| {
            let naming = subject.scenarios_naming(&plan.name).filter(|scenario| key(scenario) == name);
            naming.map(|scenario| summary.moved.contains(&scenario.name)).max()
        };
        let scenarios = || subject.scenarios_naming(&plan.name);
        if scenarios().any(|scenario| scenario.plan.as_ref() == name && !is_dormant(status, scenario)) {
            Self::Failover
        } else if scenarios().any(|scenario| scenario.regions.is_some()) {
            Self::OtherRoles
        } else if let Some(is_moved) = is_moved(|scenario| scenario.failback.as_ref()) {
            Self::Failback { is_moved }
        } else if let Some(is_moved) = is_moved(|scenario| scenario.fence_returned.as_ref()) {
            Self::Fence { is_moved }
        } else {
            Self::Manual
        }
    }

    /// False for a plan that runs when the primary region is back, and so may depend on it.
    pub(super) fn must_survive_region(self) -> bool {
        matches!(self, Self::Failover | Self::Manual)
    }

    /// True if the plan works on something in `region` and moves nothing away. It is then not meant for the loss of that
    /// region, and may depend on it.
    pub(super) fn repairs_in(self, region: &RegionName, plan: &Plan, needs: &[PlanDependency]) -> bool {
        let moves = |spec: &ActionSpec| match spec.effect {
            EffectKind::Route => true,
            EffectKind::Promote => !spec.in_place && !spec.makes && spec.region.as_ref() != Some(region),
            _ => false,
        };
        if plan.steps.iter().filter_map(|step| step.work.action()).any(moves) {
            return false;
        }
        let work_region = |need: &PlanDependency| {
            let spec = plan.step(need.step.as_ref()?)?.work.action()?;
            // A bucket is a source, and a scenario's request may start a failover in another system.
            let is_work = match spec.kind.as_str().split('.').next()? {
                "s3" => false,
                "http" => self == Self::Manual,
                _ => true,
            };
            match &need.dependency.place {
                DependencyLocation::Region(place) if is_work && need.dependency.kind == DependencyKind::Endpoint => {
                    Some(place.clone())
                }
                _ => None,
            }
        };
        let regions: BTreeSet<RegionName> =
            needs.iter().filter(|need| !need.dispensable).filter_map(work_region).collect();
        regions.contains(region) && (self == Self::Manual || regions.len() == 1)
    }

    /// Defers to the run the checks that depend on the database roles after a failover.
    pub(super) fn defer(self, plan: &Plan, steps: &mut [StepReadiness]) {
        let depends_on_roles = |step: &Step| {
            let Some(spec) = step.work.action() else { return self == Self::OtherRoles };
            let rejoins = spec.kind.as_str().ends_with(".follow");
            match self {
                Self::Failover | Self::Backup => false,
                Self::OtherRoles => true,
                Self::Failback { is_moved: false } => spec.effect != EffectKind::Route,
                // The old primary is down, or a standby, unless it has just returned.
                Self::Fence { is_moved: true } => spec.effect == EffectKind::Fence,
                Self::Failback { .. } | Self::Fence { .. } | Self::Manual => rejoins,
            }
        };
        for step in steps.iter_mut().filter(|result| plan.step(&result.step).is_some_and(depends_on_roles)) {
            let failed = || step.looked.findings().iter().filter(|finding| finding.verdict != Readiness::Ready);
            // A missing permission is not deferred, because it will still be missing then.
            if failed().next().is_some() && failed().all(|finding| finding.aspect != Aspect::Permitted) {
                step.looked = StepCheck::Later { why: "it is for a state that the databases are not in now".into() };
            } else if let StepCheck::Found(findings) = &mut step.looked {
                findings.retain(|finding| finding.verdict == Readiness::Ready || finding.aspect == Aspect::Permitted);
            }
        }
    }
}

/// Drops the findings about the rules of a service with regions that do not apply to this plan.
pub(super) fn drop_other_rules(config: &ReadinessConfig, plan: &Plan, steps: &mut [StepReadiness]) {
    let is_of_service = config.scenarios_naming(&plan.name).any(|scenario| scenario.regions.is_some());
    let actions = || plan.steps.iter().filter_map(|step| step.work.action());
    // The health checks of the records then belong to a switch that the daemon sets.
    let has_switch = actions().any(|spec| ["health_switch.set", "arc.routing_control"].contains(&spec.kind.as_str()));
    let has_database = actions().any(|spec| spec.effect == EffectKind::Promote);
    let applies = |rule: &String| {
        is_of_service && (rule == ALL_RECORDS_MOVE || rule == OUTLASTS_DEPLOY || (has_database && !has_switch))
    };
    for step in steps {
        let has_twin = plan.step(&step.step).is_some_and(|own| has_step_for_same_name(plan, own));
        if let StepCheck::Found(findings) = &mut step.looked {
            let counts = |rule: &String| applies(rule) && !(rule == ALL_RECORDS_MOVE && has_twin);
            findings.retain(|finding| finding.seen.get(SERVICE_RULE).is_none_or(counts));
        }
    }
}

/// True if another step of the plan changes a record of the same name, such as that for the other IP version.
fn has_step_for_same_name(plan: &Plan, own: &Step) -> bool {
    let names = |step: &Step| {
        let route = step.work.action().filter(|spec| spec.effect == EffectKind::Route);
        route.map(|spec| touches(spec, &plan.parameters)).unwrap_or_default()
    };
    let own_names = names(own);
    !own_names.is_empty()
        && plan.steps.iter().any(|other| other.name != own.name && !names(other).is_disjoint(&own_names))
}

/// Keeps a database that the service can do without from making a plan unready. Its probe reports on it.
pub(super) fn excuse_optional_parts(plan: &Plan, steps: &mut [StepReadiness]) {
    let is_optional =
        |result: &&mut StepReadiness| plan.step(&result.step).is_some_and(|step| step.terms.is_of_optional_part());
    for step in steps.iter_mut().filter(is_optional) {
        if let Some(finding) = step.looked.findings().iter().find(|finding| finding.verdict != Readiness::Ready) {
            let why = format!("the service can do without it: {}: {}", finding.subject, finding.verdict.reason());
            step.looked = StepCheck::Later { why };
        }
    }
}

/// True for a direction that does not start from its service's active region. The status omits such scenarios.
pub(crate) fn is_dormant(status: Option<&StatusView>, scenario: &ScenarioSettings) -> bool {
    let Some(pair) = &scenario.regions else { return false };
    let placement = |status: &StatusView| Some(status.placement(&scenario.service)?.active == pair.from);
    !status.map_or(pair.is_initial, |status| placement(status).unwrap_or(false))
}

/// True if the scenario has an open incident, or a primary database that it watches is down.
pub(super) fn is_in_outage(status: &StatusView, scenario: &ScenarioSettings) -> bool {
    let is_down = |name: &ProbeName| status.probe(name).is_some_and(|probe| probe.health == Health::Down);
    // The status leaves a dormant direction out, and the search for one would visit every scenario.
    let placed = scenario.regions.as_ref().zip(status.placement(&scenario.service));
    let is_dormant = placed.is_some_and(|(pair, placement)| pair.from != placement.active);
    (!is_dormant && status.scenario(&scenario.name).is_some_and(|view| view.incident.is_some()))
        || scenario.replication.iter().filter_map(|pair| pair.primary.as_ref()).any(is_down)
}

/// Returns findings for the scenario's guards that would block a failover now.
pub(super) fn guard_findings(status: &StatusView, scenario: &ScenarioSettings) -> Vec<Finding> {
    let Some(view) = status.scenario(&scenario.name) else { return Vec::new() };
    let blocked = |name: &str| view.guards.iter().find(|guard| guard.name == name && !guard.passes);
    let subject = match scenario.regions.as_ref().filter(|_| view.declared_service().is_some()) {
        Some(pair) => pair.to.to_string(),
        None => format!("scenario {}", view.label()),
    };
    let required = scenario.requires.iter().flat_map(|requirement| requirement.subjects());
    let is_unknown = |name: &ProbeName| status.probe(name).is_some_and(|probe| probe.health == Health::Unknown);
    let is_unknown = required.into_iter().any(|requirement| is_unknown(&requirement.probe));
    let backup = blocked("standby").map(|guard| match is_unknown {
        true => Finding::unknown(&subject, Aspect::Serves, &guard.detail),
        false => Finding::not_ready(&subject, Aspect::Serves, &guard.detail),
    });
    // A known loss is evaluated from the lag history. In an outage it is part of the approval request.
    let is_unmeasured = view.predicted_loss.is_none() && !is_in_outage(status, scenario);
    let loss = if is_unmeasured { blocked("data_loss") } else { None };
    backup.into_iter().chain(loss.map(|guard| Finding::unknown(&subject, Aspect::Fresh, &guard.detail))).collect()
}
