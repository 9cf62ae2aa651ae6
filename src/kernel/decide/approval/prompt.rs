//! The text of an approval request, including the cost of waiting and the cost of failing over.

use crate::decide::approval::impact::impact;
use crate::decide::context::Inputs;
use crate::decide::deadline::answer_by;
use crate::decide::decider::Decider;
use crate::decide::guards::limits::restraint;
use crate::decide::placement::observe::fault::{lossless_plan, unproven_benefit};
use crate::decide::policy::plan_duration;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::{EffectKind, HumanDuration, Now, OnNoAnswer, PlanName, ScenarioSettings, WallTime};
use crate::plan::cache_time;
use crate::plan::moves::effect;
use crate::plan::{home_region, target_region};
use crate::report::request_text::describe_loss;
use crate::report::slo::error_budget;
use crate::wording::{Caution, Headline, Request, RequestOccasion};

/// Returns one line on the cost of waiting and one on the cost of acting, and then the changes.
pub(crate) fn describe_stakes(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    outage_start: WallTime,
) -> Vec<String> {
    let costs = [cost_of_waiting(inputs, now, scenario, outage_start), cost_of_acting(inputs, now, scenario)];
    costs.into_iter().chain(describe_changes(inputs, now, scenario)).collect()
}

/// Returns one line on what the plan does to which server, and one on what cannot be undone.
pub(crate) fn describe_changes(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Vec<String> {
    let (impact, mut lines) = (impact(inputs, now, scenario), Vec::new());
    if !impact.changes.is_empty() {
        lines.push(format!("changes: {}", impact.changes.join("; ")));
    }
    if let Some(change) = impact.irreversible {
        lines.push(format!("irreversible: {change}"));
    }
    lines
}

fn cost_of_acting(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> String {
    if let Some(plan) = inputs.decider.scenario_index(&scenario.name).and_then(|at| lossless_plan(inputs, now, at)) {
        let duration =
            round_to_seconds(plan_duration(inputs.ledger, &plan) + cache_time(&plan, inputs.decider.record_ttl));
        return format!(
            "failing over: down for about {duration} more; while the database works, this is a switchover that loses \
             no write"
        );
    }
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let Some(plan) = plan else { return "failing over: the scenario names no plan".to_owned() };
    let duration = round_to_seconds(plan_duration(inputs.ledger, plan) + cache_time(plan, inputs.decider.record_ttl));
    let promotes = plan.steps.iter().any(|step| effect(step) == Some(EffectKind::Promote));
    let loss = match (inputs.monitor.current_loss(scenario, now.mono), scenario.rpo) {
        (Some(loss), Some(rpo)) => format!("loses {loss} of writes, where the RPO is {rpo}"),
        (Some(loss), None) => format!("loses {loss} of writes"),
        (None, _) if !scenario.replication.is_empty() => "loses an unknown amount of writes".to_owned(),
        (None, _) if promotes => "data loss unknown (not measured)".to_owned(),
        (None, _) => "promotes no database".to_owned(),
    };
    format!("failing over: down for about {duration} more; {loss}")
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
        until,
        incident: &incident.id,
        acts_unanswered: scenario.on_no_answer == OnNoAnswer::Failover && cautions.is_empty(),
    };
    request.subject(now.wall, &cautions, occasion)
}

fn cost_of_waiting(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, outage_start: WallTime) -> String {
    let incident = inputs.ledger.open_incident(&scenario.name);
    let monotonic_age = incident.and_then(|incident| inputs.times.since_outage(&incident.id, now.mono));
    let down = monotonic_age.unwrap_or_else(|| now.wall.since(outage_start));
    let rto = scenario.rto.get();
    let remaining = match rto.checked_sub(down).filter(|remaining| !remaining.is_zero()) {
        Some(remaining) => format!("{} are left of the RTO of {}", round_to_seconds(remaining), scenario.rto),
        None => {
            format!("the RTO of {} is missed by {} already", scenario.rto, round_to_seconds(down.saturating_sub(rto)))
        }
    };
    let decide = answer_by(inputs, now, scenario, outage_start).since(outage_start).saturating_sub(down);
    let decide = match (decide.is_zero(), scenario.plan.is_some()) {
        (_, false) => String::new(),
        (true, true) => "; the last moment to decide has passed".to_owned(),
        (false, true) => format!("; {} until the last moment to decide", round_to_seconds(decide)),
    };
    let budget_note = inputs
        .decider
        .service(&scenario.service)
        .and_then(|service| error_budget(inputs.ledger, now, service))
        .map(|budget| format!("; {budget}"))
        .unwrap_or_default();
    format!("waiting: down for {}; {remaining}{decide}{budget_note}", round_to_seconds(down))
}

/// Rounds a duration to whole seconds.
fn round_to_seconds(duration: std::time::Duration) -> HumanDuration {
    let rounded = if duration.subsec_millis() >= 500 { duration.as_secs() + 1 } else { duration.as_secs() };
    HumanDuration::secs(rounded)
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
