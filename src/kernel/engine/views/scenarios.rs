//! Builds the views of scenarios and their guards.

use crate::decide::approval::authorization::current_authorization;
use crate::decide::approval::prompt::{describe_stakes, no_quorum_reason};
use crate::decide::condition::evaluate_condition;
use crate::decide::context::Inputs;
use crate::decide::deadline::{answer_by, deadline_shown};
use crate::decide::decision::decide;
use crate::decide::guards::correlate::explain_choice;
use crate::decide::guards::evaluate::all_guards;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::guards::limits::restraint;
use crate::decide::outage_start::start_of_outage;
use crate::decide::placement::advice::choice_views;
use crate::decide::placement::alert_state::Notified;
use crate::decide::placement::observe::fault::unproven_benefit;
use crate::decide::placement::observe::local_failover::reporters;
use crate::decide::policy::{effective_mode, plan_duration};
use crate::decide::regions::stored::Direction;
use crate::decide::replication::two_primaries::split_pairs;
use crate::engine::cluster::follower::not_leading;
use crate::engine::views::protection::Evaluated;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::guard_name::GuardName;
use crate::model::{Decision, HumanDuration, Now, OnNoAnswer, ScenarioSettings, Truth};
use crate::report::view::{ChoiceView, GuardView, ScenarioView};
use crate::wording::names::moves_together;
use crate::wording::views::{GuardDetail, NothingToCheck};

pub(crate) fn scenario_view(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Evaluated {
    let scenario = &inputs.settings.scenarios[index];
    let incident = inputs.ledger.open_incident(&scenario.name);
    let truth = evaluate_condition(inputs, now, scenario).truth;
    let outage_start = match incident {
        Some(incident) => Some(incident.outage_start),
        // Customers may be down although no region has failed: behind a wrong record, or in a switchover that stalls.
        None if scenario.regions.is_some() && truth == Truth::False => {
            inputs.decider.notified.get(&scenario.service).and_then(Notified::reported_outage).map(|at| now.wall_of(at))
        }
        None => start_of_outage(inputs, now, scenario).map(|at| now.wall_of(at)),
    };
    let loss = inputs.monitor.predicted_loss(scenario, now.mono).ok().flatten().map(|(loss, _)| loss);
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let service = inputs.decider.service(&scenario.service);
    let region = crate::plan::home_region(inputs.settings, scenario);
    let target_region = incident.and_then(|_| crate::plan::target_region(inputs.settings, scenario));
    let mut stakes = outage_start.map(|start| describe_stakes(inputs, now, scenario, start)).unwrap_or_default();
    let is_above_rpo = loss.zip(scenario.rpo).is_some_and(|(loss, rpo)| loss > rpo);
    if incident.is_some() && is_above_rpo && inputs.monitor.is_loss_growing(scenario, now.mono) {
        stakes.push(ScenarioView::LOSS_GROWS.to_owned());
    }
    if scenario.regions.is_some() {
        let unit = inputs.decider.units().group_of(&scenario.service);
        if unit.len() > 1 {
            stakes.push(moves_together(unit));
        }
        let choices = choice_views(inputs, now, &scenario.service);
        stakes.extend(choices.into_iter().map(|choice| format!("{}{}", ChoiceView::LABEL, choice.sentence)));
    }
    let mut guards = all_guards(GuardContext { inputs, now, scenario, incident }, index);
    let view = ScenarioView {
        name: scenario.name.clone(),
        service: Some(scenario.service.clone()),
        fails_over_to: target_region.filter(|target_region| region.as_ref() != Some(target_region)),
        acts_unanswered: scenario.on_no_answer == OnNoAnswer::Failover
            && !inputs.decider.state(index).lacks_quorum
            && unproven_benefit(inputs, now, index).is_none()
            && restraint(inputs, now, index).is_none(),
        fails_back: scenario.failback_after.is_some(),
        region,
        after: service.map(|service| service.after.clone()).unwrap_or_default(),
        severity: scenario.severity.clone(),
        mode: effective_mode(inputs.settings, inputs.ledger, scenario),
        condition: scenario.when.to_string(),
        truth,
        incident: incident.map(|incident| incident.id.clone()),
        // The maximum extent comes from the journal. The unknown part is current.
        extent: incident.and_then(|incident| Some(inputs.monitor.with_unclear(incident.extent.clone()?, now.mono))),
        choice: incident.and_then(|incident| explain_choice(inputs, now, index, incident)),
        decision: incident.map(|incident| match decide(inputs, now, index, scenario, incident).0.into() {
            Decision::AskApproval { until } => {
                Decision::AskApproval { until: deadline_shown(inputs, now, scenario, incident, until) }
            }
            decision => decision,
        }),
        guards: guard_views(inputs, now, index, incident, &guards),
        plan: scenario.plan.clone(),
        plan_hash: inputs.decider.plan_hash(scenario).cloned(),
        rto: scenario.rto,
        rpo: scenario.rpo,
        budget: plan.map(|plan| HumanDuration(plan_duration(inputs.ledger, plan))).unwrap_or_default(),
        predicted_loss: loss,
        predicted_writes: inputs.monitor.predicted_writes(scenario, now.mono),
        two_primaries: split_pairs(inputs, now, scenario).and_then(|pairs| pairs.into_iter().next()),
        stakes,
        outage_start,
        recovered: incident.and_then(|incident| match (&incident.left_by, inputs.ledger.newest_run_of(incident)) {
            // The service had left this region before the incident, so it was never down.
            (Some(_), None) => Some(incident.outage_start),
            (_, run) => incident.recovered_at(run),
        }),
        deadline: outage_start.map(|at| at + scenario.rto.get()),
        decide_by: outage_start.map(|at| answer_by(inputs, now, scenario, at)),
    };
    guards.retain(|guard| guard.hold_reason.is_some());
    Evaluated { view, blocking: guards }
}

fn guard_views(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    incident: Option<&Incident>,
    guards: &[Guard],
) -> Vec<GuardView> {
    let scenario = &inputs.settings.scenarios[index];
    let is_met = inputs.decider.state(index).met_since.is_some();
    let views = guards.iter().map(|guard| {
        let unused = match guard.hold_reason {
            None => why_not_applicable(inputs, scenario, guard.name, is_met),
            Some(_) => None,
        };
        let detail = match (&guard.hold_reason, unused) {
            (Some(reason), _) => reason.to_string(),
            (None, Some(why)) => GuardDetail::NotApplicable { why }.to_string(),
            (None, None) => GuardDetail::Passed { guard: guard.name }.to_string(),
        };
        GuardView {
            name: guard.name.as_str().to_owned(),
            passes: guard.hold_reason.is_none(),
            not_applicable: unused.is_some(),
            detail,
            until: guard.until.map(|at| now.wall_of(at)),
        }
    });
    let mut views: Vec<GuardView> = views.collect();
    if inputs.status.is_follower() {
        // A follower does nothing, whatever the other guards say.
        let detail = not_leading(inputs.settings, inputs.status).message;
        views.insert(
            0,
            GuardView {
                name: GuardName::Leads.as_str().to_owned(),
                passes: false,
                not_applicable: false,
                detail,
                until: None,
            },
        );
    }
    let for_approvers = [
        (GuardName::Quorum, no_quorum_reason(inputs.monitor, inputs.decider, now, index, scenario)),
        (GuardName::Benefit, unproven_benefit(inputs, now, index).map(|doubt| doubt.to_string())),
    ];
    for (name, reason) in for_approvers {
        let Some(reason) = reason else { continue };
        let authorization = incident.and_then(|incident| current_authorization(inputs, now, scenario, incident));
        views.push(GuardView {
            name: name.as_str().to_owned(),
            passes: authorization.is_some(),
            not_applicable: false,
            detail: GuardDetail::NeedsApprover { reason: &reason }.to_string(),
            until: None,
        });
    }
    views
}

/// Returns the reason that a guard has nothing to check, if that is so.
fn why_not_applicable(
    inputs: Inputs<'_>,
    scenario: &ScenarioSettings,
    guard: GuardName,
    is_met: bool,
) -> Option<NothingToCheck> {
    let has_dependencies =
        || inputs.decider.service(&scenario.service).is_some_and(|service| !service.after.is_empty());
    let has_provider_reports = || {
        let direction =
            inputs.decider.scenario_index(&scenario.name).and_then(|index| Direction::at(inputs.settings, index));
        direction.is_some_and(|direction| reporters(inputs, direction).next().is_some())
    };
    Some(match guard {
        GuardName::Flapping if inputs.settings.flap_damping.is_none() => NothingToCheck::FlapDampingOff,
        GuardName::Replicas if !scenario.replica_veto => NothingToCheck::ReplicaVetoOff,
        GuardName::Replicas if scenario.replication.is_empty() => NothingToCheck::NoReplication,
        GuardName::LowerLayersFirst if scenario.local_failover_first.is_none() && !has_provider_reports() => {
            NothingToCheck::NoLocalFailover
        }
        GuardName::Unless if scenario.unless.is_empty() => NothingToCheck::NoUnless,
        GuardName::Standby if scenario.requires.is_empty() => NothingToCheck::NoRequires,
        GuardName::DataLoss if scenario.rpo.is_none() => NothingToCheck::NoRpo,
        GuardName::After if !has_dependencies() => NothingToCheck::NoDependencies,
        GuardName::FailoversAtOnce if inputs.settings.failovers_at_once.is_none() => NothingToCheck::NoLimitAtOnce,
        GuardName::AlreadyRun
        | GuardName::Confirming
        | GuardName::Replicas
        | GuardName::LowerLayersFirst
        | GuardName::ExplainedBy
        | GuardName::Correlating
        | GuardName::Denied
            if !is_met =>
        {
            NothingToCheck::ConditionNotMet
        }
        _ => return None,
    })
}
