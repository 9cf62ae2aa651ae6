//! The facts of an approval request, including the cost of waiting and the cost of failing over.

use crate::decide::approval::impact::impact;
use crate::decide::context::Inputs;
use crate::decide::deadline::{answer_by, deadline_shown};
use crate::decide::decider::Decider;
use crate::decide::guards::limits::restraint;
use crate::decide::placement::observe::delays::Delays;
use crate::decide::placement::observe::fault::{lossless_plan, unproven_benefit};
use crate::decide::policy::plan_duration;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::{EffectKind, Now, OnNoAnswer, Plan, PlanName, ScenarioSettings, WallTime};
use crate::plan::moves::effect;
use crate::plan::{home_region, target_region};
use crate::report::request_text::describe_loss;
use crate::report::slo::error_budget;
use crate::wording::approval::{ExpectedLoss, Stake};
use crate::wording::{Caution, Headline, Request, RequestOccasion};

/// Returns the cost of waiting, the cost of acting, what the plan does to which server, and what cannot be undone.
pub(crate) fn stakes(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    outage_start: WallTime,
) -> Vec<Stake<'static>> {
    let mut stakes = vec![cost_of_waiting(inputs, now, scenario, outage_start), cost_of_acting(inputs, now, scenario)];
    let impact = impact(inputs, now, scenario);
    if !impact.changes.is_empty() {
        stakes.push(Stake::Changes(impact.changes));
    }
    if let Some(change) = impact.irreversible {
        stakes.push(Stake::Irreversible(change));
    }
    stakes
}

/// Returns the [`stakes`] as the lines of a view.
pub(crate) fn describe_stakes(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    outage_start: WallTime,
) -> Vec<String> {
    stakes(inputs, now, scenario, outage_start).iter().map(ToString::to_string).collect()
}

fn cost_of_acting(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Stake<'static> {
    let downtime = |plan: &Plan| plan_duration(inputs.ledger, plan) + Delays::of(inputs, scenario).expected(plan);
    if let Some(plan) = inputs.decider.scenario_index(&scenario.name).and_then(|at| lossless_plan(inputs, now, at)) {
        return Stake::Switchover { takes: downtime(&plan) };
    }
    let Some(plan) = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan)) else { return Stake::NoPlan };
    let promotes = plan.steps.iter().any(|step| effect(step) == Some(EffectKind::Promote));
    let loss = match inputs.monitor.current_loss(scenario, now.mono) {
        Some(loss) => ExpectedLoss::Predicted { loss, rpo: scenario.rpo },
        None if !scenario.replication.is_empty() => ExpectedLoss::Unknown,
        None if promotes => ExpectedLoss::NotMeasured,
        None => ExpectedLoss::NoPromotion,
    };
    Stake::Failover { takes: downtime(plan), loss }
}

/// Formats the request for an operator who has just been paged: the problem, the proposed action, the deadline, and
/// the result of not responding.
pub(crate) fn format_approval_request(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    incident: &Incident,
    until: WallTime,
    occasion: RequestOccasion,
) -> Headline {
    let Inputs { settings, decider, .. } = inputs;
    let scenario = &settings.scenarios[index];
    let cautions = [
        no_quorum_reason(inputs.monitor, decider, now, index, scenario).map(Caution::NoQuorum),
        unproven_benefit(inputs, now, index).map(Caution::MayNotHelp),
        restraint(inputs, now, index).map(Caution::Overrules),
    ];
    let cautions: Vec<Caution> = cautions.into_iter().flatten().collect();
    let target =
        target_region(settings, scenario).filter(|target| home_region(settings, scenario).as_ref() != Some(target));
    let request = Request::Single {
        about: scenario.into(),
        region: scenario.declared_direction().map(|pair| &pair.from),
        extent: incident.extent.as_ref(),
        since: incident.outage_start,
        action: target.as_ref().ok_or(plan_name(scenario)),
        loss: &describe_loss([&impact(inputs, now, scenario)]),
        approvers: decider.required_approvals(scenario),
        until: deadline_shown(inputs, now, scenario, incident, until),
        incident: &incident.id,
        acts_unanswered: scenario.on_no_answer == OnNoAnswer::Failover && cautions.is_empty(),
    };
    request.subject(now.wall, &cautions, occasion)
}

fn cost_of_waiting(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    outage_start: WallTime,
) -> Stake<'static> {
    let incident = inputs.ledger.open_incident(&scenario.name);
    let monotonic_age = incident.and_then(|incident| inputs.times.since_outage(&incident.id, now.mono));
    let down = monotonic_age.unwrap_or_else(|| now.wall.since(outage_start));
    let to_decide = answer_by(inputs, now, scenario, outage_start).since(outage_start).saturating_sub(down);
    let service = inputs.decider.service(&scenario.service);
    Stake::Waiting {
        down,
        rto: scenario.rto,
        to_decide: scenario.plan.is_some().then_some(to_decide),
        budget: service.and_then(|service| error_budget(inputs.ledger, now, service)),
    }
}

pub(crate) fn plan_name(scenario: &ScenarioSettings) -> &str {
    scenario.plan.as_ref().map_or("", PlanName::as_str)
}

/// Returns the reason that there is no quorum, if there is none.
pub(crate) fn no_quorum_reason(
    monitor: &Monitor,
    decider: &Decider,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> Option<String> {
    decider.scenarios[index].lacks_quorum.then(|| monitor.describe_no_quorum(&scenario.when, now.mono))
}
