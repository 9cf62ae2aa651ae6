//! Turns the guards, the mode and the approvals into a decision, records it, and announces it.

use std::borrow::Cow;

use crate::decide::approval::authorization::current_authorization;
use crate::decide::approval::prompt::no_quorum_reason;
use crate::decide::approval::request::{is_asked_in_auto, request_approval};
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::deadline::{deadline_shown, is_loss_growing, loss_near_rpo, time_to_answer, time_within_rpo};
use crate::decide::guards::admit::{NotAdmitted, Occasion, Request, admit};
use crate::decide::guards::correlate::explain_choice;
use crate::decide::guards::evaluate::{all_guards, first_blocking_stage, startup_grace_guard};
use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::{StandbyApplication, lacks_only_application, member_loss_hold, target_guards_with};
use crate::decide::outlook::predict_outlook;
use crate::decide::placement::action::Action;
use crate::decide::placement::advice::{advise, cost_of, with_other_choices};
use crate::decide::placement::observe::alert_state::is_adoptable;
use crate::decide::placement::observe::fault::{lossless_plan, unproven_benefit};
use crate::decide::placement::observe::other_rejoin::awaits_rejoin_by_other;
use crate::decide::placement::observe::servers::{awaits_any_result, has_source_just_returned};
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::service_state::{ACTIVE, Database, OutageStage, RegionId, Replication, Router, Writes};
use crate::decide::placement::work::has_cheaper_remedy;
use crate::decide::policy::{effective_mode, plan_duration};
use crate::decide::regions::source::check_overwrite;
use crate::decide::regions::stored::Direction;
use crate::decide::regions::target::time_for_rejoin;
use crate::journal::queries::has_approval_request;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    Condition, Hold, HumanDuration, Importance, IncidentId, JournalEntry, Mode, MonoTime, NoticeKind, Now, OnNoAnswer,
    PolicyDecision, Purpose, ScenarioSettings, ServiceName,
};
use crate::notify::context::Emitter;
use crate::notify::notices::failed_region;
use crate::wording::advice::{Advice, Cost, NextStep, Suggestion};
use crate::wording::{Headline, OutageFact};

/// The key of the page that suggests a reprotect as the way out of an outage.
const REJOIN_FIRST: &str = "rejoin_first";

/// A decision about an incident that is recorded in the journal.
pub(crate) struct RecordedDecision {
    pub(crate) incident: IncidentId,
    decision: PolicyDecision,
}

impl RecordedDecision {
    pub(crate) fn decision(&self) -> &PolicyDecision {
        &self.decision
    }
}

/// Returns the decision, and the time at which it may change without new events.
pub(crate) fn decide(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> (PolicyDecision, Option<MonoTime>) {
    let guards = first_blocking_stage(GuardContext { inputs, now, scenario, incident: Some(incident) }, index);
    let wake = guards.iter().filter_map(|guard| guard.until).min();
    if let Some(reason) = guards.into_iter().find_map(|guard| guard.hold_reason) {
        return (PolicyDecision::Hold(reason), wake);
    }
    let mode = effective_mode(inputs.settings, inputs.ledger, scenario);

    // S4: without a quorum, only an approval starts a run.
    let lacks_quorum = inputs.decider.scenarios[index].lacks_quorum;
    let approved = current_authorization(inputs, now, scenario, incident).is_some();
    // S18: nor does anything else start a move that may not help.
    let doubt = unproven_benefit(inputs, now, index);
    let needs_approver = lacks_quorum || doubt.is_some() || awaits_response(inputs, index, incident);
    if approved || (mode != Mode::Approve && !needs_approver) {
        return (act(inputs, now, scenario), wake);
    }
    let remaining = time_to_answer(inputs, now, scenario, incident);
    if !remaining.is_zero() && mode != Mode::AlertOnly {
        return (PolicyDecision::AskApproval { until: now.wall + remaining }, Some(now.mono + remaining));
    }
    // In mode `alert-only` nobody is asked, and the decision names what `auto` would have asked about.
    let on_no_answer = if mode == Mode::AlertOnly { OnNoAnswer::Failover } else { scenario.on_no_answer };
    match (on_no_answer, doubt) {
        _ if lacks_quorum => (
            PolicyDecision::Hold(Hold::NoQuorum { why: inputs.monitor.describe_no_quorum(&scenario.when, now.mono) }),
            wake,
        ),
        (OnNoAnswer::Failover, None) => (act(inputs, now, scenario), wake),
        (OnNoAnswer::Failover, Some(doubt)) => {
            (PolicyDecision::Hold(Hold::StandbyUnhealthy { condition: doubt.to_string() }), wake)
        }
        (OnNoAnswer::Hold, _) => (PolicyDecision::Hold(Hold::NoAnswer), wake),
    }
}

/// Returns the decision to act, unless the run would not be admitted.
fn act(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> PolicyDecision {
    match admit(inputs, now, Request::new(Occasion::Outage, scenario)) {
        Ok(_) => PolicyDecision::Act,
        Err(NotAdmitted::Hold(reason)) => PolicyDecision::Hold(reason),
        Err(NotAdmitted::AlertOnly | NotAdmitted::AlertOnlyFlag | NotAdmitted::NotAuto) => PolicyDecision::Alert,
    }
}

/// True if a request is open that a change to mode `auto` does not answer.
fn awaits_response(inputs: Inputs<'_>, index: ScenarioIndex, incident: &Incident) -> bool {
    has_approval_request(inputs.settings, inputs.ledger, incident)
        && !is_asked_in_auto(inputs.ledger, &inputs.settings.scenarios[index], &incident.id)
}

/// Returns the advice that ends the page about a hold, with the commands that lead out of it.
fn ways_out(cx: GuardContext<'_>, id: &IncidentId, reason: &Hold) -> Advice {
    let GuardContext { inputs, now, scenario, .. } = cx;
    // A conflict names its own commands, and any other doubt refuses them all.
    if matches!(reason, Hold::StateInDoubt { .. }) {
        return Advice::default();
    }
    let advice = match remedy(cx, id, reason) {
        Some(remedy) => match Direction::named(inputs.settings, inputs, &scenario.name) {
            Some(direction) => with_other_choices(inputs, now, direction, remedy),
            None => Advice(remedy),
        },
        // It has its turn when that service is back. If that needs a person, the hold becomes another one.
        None if matches!(reason, Hold::AfterService { .. }) => Advice::default(),
        None if scenario.regions.is_some() => {
            let services = awaited_service(inputs, reason).into_iter().chain([&scenario.service]);
            Advice(services.flat_map(|service| advise(inputs, now, service).0).collect())
        }
        None if admit(inputs, now, Request::new(Occasion::Command, scenario)).is_ok() => {
            Advice(vec![Suggestion::FailOverAnyway { scenario: scenario.failover_name().into() }])
        }
        None => Advice::default(),
    };
    if advice.is_empty() { Advice(vec![Suggestion::Explain { label: scenario.label().to_owned() }]) } else { advice }
}

/// Returns the service that a hold waits for, unless that has a run. Its failover ends both outages.
fn awaited_service<'a>(inputs: Inputs<'_>, reason: &'a Hold) -> Option<&'a ServiceName> {
    let Hold::ServiceStuck { service, .. } = reason else { return None };
    inputs.ledger.active_run_of(service).is_none().then_some(service)
}

/// Returns the command that overrules a hold, if there is one, after what an operator must know first.
fn remedy(cx: GuardContext<'_>, id: &IncidentId, reason: &Hold) -> Option<Vec<Suggestion>> {
    let GuardContext { inputs, now, scenario, .. } = cx;
    match reason {
        Hold::StandbyUnhealthy { .. } if lacks_only_application(cx) => {
            let guards = target_guards_with(cx, true, StandbyApplication::Waived);
            let Some(next) = guards.into_iter().find_map(|guard| guard.hold_reason) else {
                return Some(vec![Suggestion::ApproveAnyway { incident: id.clone() }]);
            };
            // A plain approval would only lead to the page about this hold.
            let mut suggestions = remedy(cx, id, &next)?;
            suggestions.insert(0, Suggestion::MindFurtherHold(next));
            Some(suggestions)
        }
        Hold::LagUnknown { .. } | Hold::LagAboveRpo { .. } => {
            let rejoin = suggest_rejoin(inputs, now, &scenario.service);
            let warning = Direction::named(inputs.settings, inputs, &scenario.name)
                .map_or_else(Vec::new, |direction| advice_for_served_member(inputs, now, direction));
            Some(rejoin.into_iter().chain(warning).chain([lasting_remedy(cx, id, reason)?]).collect())
        }
        Hold::AlreadyRun { .. } if needs_rejoin(inputs, now, scenario, reason) => {
            Some(vec![suggest_rejoin(inputs, now, &scenario.service)?])
        }
        _ => Some(vec![lasting_remedy(cx, id, reason)?]),
    }
}

/// Returns the hold's own remedy, with the allowance that it takes to work for ten minutes.
fn lasting_remedy(cx: GuardContext<'_>, id: &IncidentId, reason: &Hold) -> Option<Suggestion> {
    let GuardContext { inputs, now, scenario, .. } = cx;
    reason.remedy(id)?;
    // The allowance must also cover the other databases of the unit.
    let larger = match (reason, Direction::named(inputs.settings, inputs, &scenario.name)) {
        (Hold::LagAboveRpo { predicted, .. }, Some(direction)) => {
            member_loss_hold(inputs, now, direction, Some(*predicted))
        }
        _ => None,
    };
    let reason = larger.as_ref().filter(|larger| larger.remedy(id).is_some()).unwrap_or(reason);
    let growing_loss = match reason {
        Hold::LagAboveRpo { predicted, .. } if is_loss_growing(inputs, now, scenario) => Some(*predicted),
        Hold::LagAboveRpo { .. } | Hold::LagUnknown { .. } | Hold::Paused { .. } => None,
        _ => loss_near_rpo(inputs, now, scenario),
    };
    Some(match growing_loss {
        Some(loss) => Suggestion::AcceptGrowingLoss { incident: id.clone(), loss },
        None => Suggestion::EndHold { hold: reason.clone(), incident: id.clone() },
    })
}

/// Returns the decision, and the commands that lead on from it.
pub(crate) fn next_step<'a>(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    id: &IncidentId,
    decision: &'a PolicyDecision,
) -> NextStep<'a> {
    let cx = GuardContext { inputs, now, scenario, incident: None };
    let acts = effective_mode(inputs.settings, inputs.ledger, scenario) != Mode::AlertOnly;
    match decision {
        PolicyDecision::Hold(reason) if acts => {
            NextStep::Waits { decision: Cow::Borrowed(decision), advice: ways_out(cx, id, reason) }
        }
        // The commands are the same before and after the deadline.
        PolicyDecision::AskApproval { until } => {
            let incident = inputs.ledger.incidents.get(id);
            let until = incident.map_or(*until, |incident| deadline_shown(inputs, now, scenario, incident, *until));
            let decision = Cow::Owned(PolicyDecision::AskApproval { until });
            NextStep::Waits { decision, advice: ways_out(cx, id, &Hold::NoAnswer) }
        }
        _ => NextStep::AlertOnly,
    }
}

/// Pages once if the wait for the region's own failover will take the predicted loss past the RPO.
fn warn_of_rpo(cx: &mut DecideContext<'_>, now: Now, index: ScenarioIndex, id: &IncidentId, reason: &Hold) {
    let (inputs, scenario) = (cx.inputs(), &cx.settings.scenarios[index]);
    let Hold::LowerLayersFirst { until, .. } = reason else { return };
    let remaining = time_within_rpo(inputs, now, scenario, &inputs.ledger.incidents[id]);
    let Some(limit) = remaining.map(|remaining| now.wall + remaining).filter(|limit| limit < until) else { return };
    if scenario.regions.is_some() && !cx.notifier.scenario(index).reasons.contains(reason.name()) {
        let advice = &advise(inputs, now, &scenario.service);
        let fact = OutageFact::HeldPastRpo { reason, now: now.wall, from: limit, advice };
        let subject = headline(inputs, scenario, id, &fact);
        notify_once(cx, now, index, id, reason.name(), NoticeKind::Holding, subject);
    }
}

/// Suggests the reprotect after which the service can move with all its writes, if only its application has failed.
fn suggest_rejoin(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Option<Suggestion> {
    let assessment = assess(inputs.settings, inputs, now, service)?;
    let mut regions: Vec<_> = assessment.member.others().collect();
    regions.sort_by_key(|id| assessment.direction(*id).rejoin_order(inputs, &assessment.directions));
    regions.retain(|id| time_for_rejoin(inputs, now, assessment.direction(*id)).is_some());
    regions.into_iter().find_map(|id| rejoin_of(inputs, now, &assessment, id, None))
}

/// Returns the reprotect of a region, if it is possible. `usual_cost` is shown if that has no writes of its own.
fn rejoin_of(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    id: RegionId,
    usual_cost: Option<Cost>,
) -> Option<Suggestion> {
    let (direction, region) = (assessment.direction(id), assessment.member[id]);
    let plan = inputs.settings.plan(direction.pair.reprotect.as_ref()?)?;
    let is_possible = matches!(region.database, Database::Fenced | Database::Writable | Database::Standby)
        && region.replication == Replication::None
        && (region.extra <= Writes::WithinRpo || assessment.member.is_proven_test(id))
        && check_overwrite(inputs, now, direction, false).is_ok();
    is_possible.then(|| Suggestion::ReprotectFirst {
        service: assessment.service().clone(),
        active: direction.pair.from.clone(),
        standby: direction.pair.to.clone(),
        takes: plan_duration(inputs.ledger, plan),
        cost: (region.extra != Writes::None).then(|| cost_of(inputs, now, assessment, ACTIVE)).or(usual_cost),
    })
}

/// Returns what comes before a command that accepts the loss of a failover, if a member that works would bear it: a warning,
/// and the reprotect that spares it.
fn advice_for_served_member(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Vec<Suggestion> {
    let own = assess(inputs.settings, inputs, now, direction.service());
    let Some(served) = own.as_ref().and_then(|own| own.served_member_at_loss(own.target_of(direction)?)) else {
        return Vec::new();
    };
    let rejoin = assess(inputs.settings, inputs, now, served).and_then(|other| {
        let id = other.member.others().find(|id| *other.name(*id) == direction.pair.to)?;
        // If this service uses the same databases, its own reprotect is offered already. The page does not say "to lose
        // nothing", because the move may still cost this service writes.
        let is_shared = inputs.decider.units().covers(direction.service(), served);
        rejoin_of(inputs, now, &other, id, Some(Cost::Nothing)).filter(|_| !is_shared && other.member.run.is_none())
    });
    let warning = Suggestion::ServedMemberLosesWrites { service: direction.service().clone(), served: served.clone() };
    [warning].into_iter().chain(rejoin).collect()
}

/// True if an approval would start the run, because nothing but restraints hold it.
fn is_only_restrained(cx: GuardContext<'_>, index: ScenarioIndex) -> bool {
    let mut holds = all_guards(cx, index).into_iter().filter_map(|guard| guard.hold_reason);
    effective_mode(cx.inputs.settings, cx.inputs.ledger, cx.scenario) != Mode::AlertOnly
        && holds.all(|reason| reason.restraint_end().is_some())
}

/// Decides on an incident and records the decision if it is new. Returns `None` if it cannot be recorded; the
/// decision must then have no effect.
pub(crate) fn decide_and_record(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    id: IncidentId,
) -> Option<RecordedDecision> {
    let incident = &cx.journal.ledger().incidents[&id];
    let (decision, wake) = decide(cx.inputs(), now, index, scenario, incident);
    let is_new = incident.policy_decision.as_ref().map(decision_key) != Some(decision_key(&decision));
    let acts = !matches!(decision, PolicyDecision::Hold(_));
    let choice = (is_new && acts).then(|| explain_choice(cx.inputs(), now, index, incident)).flatten();
    // No run will say which move it would have been.
    let is_first_alert = decision == PolicyDecision::Alert && incident.would_act.is_none();
    let switchover = is_first_alert.then(|| lossless_plan(cx.inputs(), now, index)).flatten();
    let outlook = (is_new && acts).then(|| predict_outlook(cx.inputs(), now, scenario, &id, switchover.as_ref()));
    if let Some(plan) = switchover {
        let (incident, scenario) = (id.clone(), scenario.name.clone());
        if !cx.commit(now, JournalEntry::IncidentRetargeted { incident, scenario, plan: Some(plan.name) }) {
            return None;
        }
    }
    let state = &mut cx.decider.scenarios[index];
    state.wake = state.wake.into_iter().chain(wake).min();
    let entry = JournalEntry::Decided { incident: id.clone(), decision: decision.clone(), choice, outlook };
    let is_recorded = !is_new || cx.commit(now, entry);
    is_recorded.then_some(RecordedDecision { incident: id, decision })
}

/// Notifies operators of a decision, or requests approval. Returns the run's purpose if the decision is to act.
pub(crate) fn announce(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    RecordedDecision { incident: id, decision }: &RecordedDecision,
) -> Option<Purpose> {
    match decision {
        PolicyDecision::Hold(reason) => {
            let (inputs, incident) = (cx.inputs(), &cx.journal.ledger().incidents[id]);
            if let Some(end) = reason.restraint_end()
                && is_only_restrained(GuardContext { inputs, now, scenario, incident: Some(incident) }, index)
            {
                let remaining = time_to_answer(inputs, now, scenario, incident);
                let deadline = if remaining.is_zero() { end } else { now.wall + remaining };
                // The request takes the place of the page about the hold.
                cx.notifier.scenario_mut(index).reasons.insert(Cow::Borrowed(reason.name()));
                request_approval(cx, now, index, scenario, id, deadline);
                return None;
            }
            warn_of_rpo(cx, now, index, id, reason);
            let needs_rejoin = needs_rejoin(cx.inputs(), now, scenario, reason);
            let key = if needs_rejoin { REJOIN_FIRST } else { reason.name() };
            let is_new = !cx.notifier.scenario(index).reasons.contains(key);
            let pages = || reason.pages() || needs_rejoin || is_move_possible_again(cx.inputs(), now, scenario, reason);
            // People have been paged, and the parts of the region return one by one, each with a new hold. Only a way to
            // lose nothing cannot wait, because somebody may be about to accept the loss of the last page.
            let is_premature = || {
                !needs_rejoin
                    && !cx.notifier.scenario(index).reasons.is_empty()
                    && has_source_just_returned(cx.inputs(), now, index)
            };
            if is_new && pages() && !is_premature() && needs_operator(cx.inputs(), now, index, scenario, id, reason) {
                let acts = effective_mode(cx.settings, cx.journal.ledger(), scenario) != Mode::AlertOnly;
                let guard_cx = GuardContext { inputs: cx.inputs(), now, scenario, incident: None };
                let advice = if acts { ways_out(guard_cx, id, reason) } else { Advice::default() };
                let subject = headline(cx.inputs(), scenario, id, &OutageFact::Held { reason, advice: &advice });
                notify_once(cx, now, index, id, key, NoticeKind::Holding, subject);
                if reason.pages() {
                    cx.notifier.scenario_mut(index).reasons.insert(Cow::Borrowed(reason.name()));
                }
            }
        }
        PolicyDecision::Alert => {
            let subject = headline(cx.inputs(), scenario, id, &OutageFact::WouldAct);
            notify_once(cx, now, index, id, "alert", NoticeKind::WouldAct, subject);
        }
        PolicyDecision::AskApproval { until } => request_approval(cx, now, index, scenario, id, *until),
        PolicyDecision::Act => {
            return Some(run_purpose(cx.inputs(), now, index, scenario, &cx.journal.ledger().incidents[id]));
        }
    }
    None
}

/// Words a page about a decision. That of a declared service opens with what is down, and where.
fn headline(inputs: Inputs<'_>, scenario: &ScenarioSettings, id: &IncidentId, fact: &OutageFact<'_>) -> Headline {
    fact.of_outage(scenario.into(), failed_region(inputs.settings, inputs.ledger, &inputs.ledger.incidents[id]))
}

/// True if an outage has outlasted the abort of its move, and another move is open: because a standby is back, or
/// as the last one that could meet the RTO.
fn is_move_possible_again(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, reason: &Hold) -> bool {
    let Hold::AlreadyRun { run, left: false } = reason else { return false };
    let Some(run) = inputs.ledger.runs.get(run).filter(|run| run.abort.is_some()) else { return false };
    let Some(Assessment { member, decision, .. }) = assess(inputs.settings, inputs, now, &scenario.service) else {
        return false;
    };
    let Some((outage, target)) = member.outage.zip(decision.target) else { return false };
    let choice = decision.choice(target);
    let is_open = choice.is_affordable() || (choice.obstacle.is_none() && !member[ACTIVE].database.answers());
    let is_standby_back = run.may_have_promoted() && member[target].replication == Replication::FromActive;
    is_open
        && member.run.is_none()
        && member.router == Router::Works
        && outage.stage == OutageStage::Confirmed
        && (is_standby_back || outage.is_late)
}

/// True if a reprotect would end the hold. A page that advises to accept a loss is outdated as soon as the
/// database returns and can pass its writes on.
fn needs_rejoin(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, reason: &Hold) -> bool {
    let lacks_standby = match reason {
        Hold::LagUnknown { .. } | Hold::LagAboveRpo { .. } => true,
        Hold::AlreadyRun { run, left: false } => {
            inputs.ledger.runs.get(run).is_some_and(|run| run.abort.is_some() && run.may_have_promoted())
        }
        _ => false,
    };
    lacks_standby && suggest_rejoin(inputs, now, &scenario.service).is_some()
}

/// False for a hold that ends by itself after a restart or a stall, or that delays nothing.
fn needs_operator(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    id: &IncidentId,
    reason: &Hold,
) -> bool {
    match reason {
        Hold::Tilt { .. } => false,
        Hold::Inconclusive { .. } => {
            inputs.notifier.scenario(index).is_unevaluable
                && startup_grace_guard(inputs.monitor, now).hold_reason.is_none()
        }
        Hold::Paused { .. } | Hold::Maintenance { .. } | Hold::StateInDoubt { .. } => {
            !inputs.ledger.runs_of(id).any(|run| run.counts() && run.ended.is_some())
        }
        _ if awaits_any_result(inputs, now, &scenario.service) => false,
        _ if ends_without_failover(inputs, now, &scenario.service) => false,
        Hold::LagUnknown { .. } | Hold::LagAboveRpo { .. } if awaits_rejoin_by_other(inputs, now, index) => false,
        // The page offers the choices of that service first.
        Hold::ServiceStuck { service, .. } if awaits_any_result(inputs, now, service) => false,
        _ => {
            let conditions = scenario.requires.iter().chain(&scenario.unless).flat_map(Condition::subjects);
            let replication = scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
            let probes = conditions.map(|subject| &subject.probe).chain(replication);
            let warm_up = inputs.monitor.warm_up(probes, now.mono);
            inputs.decider.state(index).met_since.is_none_or(|since| since + warm_up <= now.mono)
        }
    }
}

/// True while the daemon is about to end the outage in another way, so that a page must not ask to accept a loss.
fn ends_without_failover(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> bool {
    assess(inputs.settings, inputs, now, service).is_some_and(|assessment| match assessment.required_work().action {
        // The adoption pages, and closes the incident to which the commands of this page would refer.
        Action::Adopt(_) => is_adoptable(inputs, &assessment),
        _ => has_cheaper_remedy(&assessment.member, &assessment.decision),
    })
}

/// Marks the decisions that the previous process recorded as notified. Their notices are in the outbox.
pub(crate) fn restore_notified_reasons(cx: &mut DecideContext<'_>) {
    for incident in cx.journal.ledger().open_incidents() {
        let Some(index) = cx.decider.scenario_index(&incident.scenario) else { continue };
        let held = match &incident.policy_decision {
            // This one is recorded long before it is notified.
            Some(PolicyDecision::Hold(Hold::Inconclusive { .. })) => None,
            Some(PolicyDecision::Hold(reason)) => Some(reason.name()),
            _ => None,
        };
        let would_act = incident.would_act.as_ref().map(|_| decision_key(&PolicyDecision::Alert));
        cx.notifier.scenario_mut(index).reasons.extend(held.into_iter().chain(would_act).map(Cow::Borrowed));
    }
}

fn run_purpose(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> Purpose {
    match current_authorization(inputs, now, scenario, incident) {
        Some(authorization) => Purpose::Approved {
            by: authorization.by,
            allow_data_loss: authorization.allow_data_loss.map(HumanDuration::get),
            without_quorum: no_quorum_reason(inputs.monitor, inputs.decider, now, index, scenario),
        },
        _ if (effective_mode(inputs.settings, inputs.ledger, scenario) == Mode::Approve
            || awaits_response(inputs, index, incident))
            && scenario.on_no_answer == OnNoAnswer::Failover =>
        {
            Purpose::NoAnswer
        }
        _ => Purpose::Automatic,
    }
}

/// Notifies operators of a reason for not acting, once per reason and incident.
fn notify_once(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    incident: &IncidentId,
    name: &'static str,
    kind: NoticeKind,
    subject: Headline,
) {
    if cx.notifier.scenario_mut(index).reasons.insert(Cow::Borrowed(name)) {
        let incident = cx.journal.ledger().incidents.get(incident).cloned();
        let importance = cx.notifier.unless_flapping(index, Importance::Page);
        cx.notify(now, kind, importance, incident.as_ref(), subject);
    }
}

/// Returns the key that distinguishes a new decision. A changed deadline does not make a decision new.
fn decision_key(decision: &PolicyDecision) -> &'static str {
    match decision {
        PolicyDecision::Hold(reason) => reason.name(),
        PolicyDecision::Alert => "alert",
        PolicyDecision::AskApproval { .. } => "ask_approval",
        PolicyDecision::Act => "act",
    }
}
