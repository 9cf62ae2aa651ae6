//! The approval request of a regional event: the services that one response covers, and what it is bound to.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};

use crate::decide::approval::authorization::{current_authorization, valid_approvals};
use crate::decide::approval::forecast::forecast;
use crate::decide::approval::impact::impact;
use crate::decide::context::Inputs;
use crate::decide::deadline::time_shown;
use crate::decide::guards::choice::objection_hold;
use crate::decide::guards::limits::restraint;
use crate::decide::guards::target::data_loss_hold;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::fault::unproven_benefit;
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::Direction;
use crate::decide::replication::replica_veto::replica_veto;
use crate::journal::lookup::Group;
use crate::journal::queries::{event_incidents, has_approval_request, is_explained};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::model::access::display_name;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    Epoch, EventName, Hold, HumanDuration, IncidentId, LossShown, Mode, Now, OnNoAnswer, PlanHash, PlanName,
    PolicyDecision, RequestVersion, ScenarioSettings,
};
use crate::plan::target_region;
use crate::report::view::{RequestView, RequestedLoss, RequestedService};

/// The state of one service's approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApprovalState {
    /// An approval, or the acceptance of a data loss, is missing.
    Open,
    Approved,
    Denied,
}

/// An open incident whose plan needs an approval and has not started.
pub(crate) struct Candidate<'a> {
    pub(crate) incident: &'a Incident,
    pub(crate) index: ScenarioIndex,
    pub(crate) scenario: &'a ScenarioSettings,
    plan: &'a PlanName,
    plan_hash: &'a PlanHash,
    pub(crate) state: ApprovalState,
    pub(crate) loss: RequestedLoss,
    /// False if only its data loss keeps it from starting automatically.
    pub(crate) is_asked: bool,
}

impl Candidate<'_> {
    /// True if nothing but a response is missing now, or if it has some of its approvals.
    fn is_due(&self, inputs: Inputs<'_>, now: Now) -> bool {
        use Hold::{LagAboveRpo, LagUnknown, NoAnswer, NoQuorum};
        let waits_for_response = matches!(
            self.incident.policy_decision,
            Some(
                PolicyDecision::AskApproval { .. }
                    | PolicyDecision::Hold(NoAnswer | NoQuorum { .. } | LagAboveRpo { .. } | LagUnknown { .. })
            )
        );
        self.state == ApprovalState::Open
            && (waits_for_response
                || self.incident.is_asked_despite_restraint()
                || !valid_approvals(inputs, now, self.scenario, self.incident).is_empty())
    }
}

/// Returns the incident as a candidate for a response, or `None` if no response would change anything.
pub(crate) fn candidate<'a>(inputs: Inputs<'a>, now: Now, incident: &'a Incident) -> Option<Candidate<'a>> {
    let Inputs { settings, ledger, decider, .. } = inputs;
    let index = decider.scenario_index(&incident.scenario)?;
    let scenario = &settings.scenarios[index];
    let (plan, plan_hash) = (scenario.plan.as_ref()?, decider.plan_hash(scenario)?);
    let mode = effective_mode(settings, ledger, scenario);
    let is_handled = ledger.runs_of(&incident.id).any(RunLedger::counts)
        || ledger.active_run_of(&scenario.service).is_some_and(RunLedger::counts)
        || incident.recovered_at(None).is_some()
        || is_explained(incident)
        || matches!(incident.policy_decision, Some(PolicyDecision::Hold(Hold::AlreadyRun { .. })));
    // An approval does not overrule a window.
    if is_handled
        || mode == Mode::AlertOnly
        || incident.declared.is_some()
        || blocking_window(inputs, scenario).is_some()
    {
        return None;
    }
    let loss = unaccepted_loss(inputs, now, scenario, incident, None);
    let is_asked = mode == Mode::Approve
        || decider.state(index).lacks_quorum
        || has_approval_request(settings, ledger, incident)
        || restraint(inputs, now, index).is_some();
    let is_approved = || {
        current_authorization(inputs, now, scenario, incident).is_some_and(|authorization| {
            let allowed = authorization.allow_data_loss.map(|allowed| (allowed, authorization.loss_shown));
            unaccepted_loss(inputs, now, scenario, incident, allowed) == RequestedLoss::Within
        })
    };
    let state = match &incident.answered {
        Some(response) if !response.approved => ApprovalState::Denied,
        _ if !is_asked && loss == RequestedLoss::Within => return None,
        _ if is_approved() => ApprovalState::Approved,
        _ => ApprovalState::Open,
    };
    Some(Candidate { incident, index, scenario, plan, plan_hash, state, loss, is_asked })
}

fn unaccepted_loss(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
    allowed: Option<(HumanDuration, LossShown)>,
) -> RequestedLoss {
    // The loss may be in another member's database, or in a third region. That takes the whole situation to find, so it is
    // read only for a failover that a loss has held.
    let is_held = matches!(
        incident.policy_decision,
        Some(PolicyDecision::Hold(Hold::LagAboveRpo { .. } | Hold::LagUnknown { .. }))
    );
    let elsewhere = || {
        let direction = Direction::named(inputs.settings, inputs, &scenario.name).filter(|_| is_held)?;
        let assessment = assess(inputs.settings, inputs, now, &scenario.service)?;
        objection_hold(inputs, now, &assessment, direction, allowed.map(|(loss, _)| loss))
    };
    match data_loss_hold(inputs.monitor, scenario, now.mono, allowed).or_else(elsewhere) {
        Some(Hold::LagAboveRpo { predicted, .. }) => RequestedLoss::Above(predicted),
        Some(Hold::LagUnknown { .. }) => RequestedLoss::Unknown,
        _ => RequestedLoss::Within,
    }
}

/// Returns the candidates among the open incidents of an event, oldest first.
pub(crate) fn candidates<'a>(inputs: Inputs<'a>, now: Now, event: &IncidentId) -> Vec<Candidate<'a>> {
    let incidents = inputs.ledger.open_in(&Group::Event(event.clone()));
    incidents.filter_map(|incident| candidate(inputs, now, incident)).collect()
}

/// Returns an event's open request, if a response is due, and then the request to overrule its denials, if any.
pub(crate) fn event_requests(inputs: Inputs<'_>, now: Now, event: &IncidentId) -> Vec<RequestView> {
    let candidates = candidates(inputs, now, event);
    let is_due = candidates.iter().any(|candidate| candidate.is_due(inputs, now));
    let denied = candidates.iter().filter(|candidate| candidate.state == ApprovalState::Denied);
    let denial = denied.filter_map(|candidate| candidate.incident.answered.as_ref()).max_by_key(|denial| denial.at);
    let denials =
        is_due.then_some(None).into_iter().chain(denial.map(|denial| Some(display_name(&denial.by).to_owned())));
    denials.filter_map(|denied_by| build_request(inputs, now, event, &candidates, denied_by)).collect()
}

fn build_request(
    inputs: Inputs<'_>,
    now: Now,
    event: &IncidentId,
    candidates: &[Candidate<'_>],
    denied_by: Option<String>,
) -> Option<RequestView> {
    let covered: Vec<&Candidate<'_>> =
        candidates.iter().filter(|candidate| is_covered(candidate.state, denied_by.is_some())).collect();
    let newest = covered.iter().map(|candidate| &candidate.incident.id).max()?;
    let incidents: Vec<&Incident> = inputs.ledger.open_in(&Group::Event(event.clone())).collect();
    let forecasts = forecast(inputs, now, &incidents);
    let mut services: Vec<RequestedService> = Vec::with_capacity(covered.len());
    for &candidate in &covered {
        let Candidate { incident, scenario, .. } = *candidate;
        let predicted = forecasts.get(&scenario.service);
        let given = valid_approvals(inputs, now, scenario, incident);
        services.push(RequestedService {
            service: scenario.service.clone(),
            scenario: scenario.name.clone(),
            incident: incident.id.clone(),
            severity: incident.severity.clone(),
            plan: candidate.plan.clone(),
            plan_hash: candidate.plan_hash.clone(),
            wave: predicted.map_or(1, |predicted| predicted.wave),
            back_in: predicted.map(|predicted| HumanDuration(predicted.back_in)).unwrap_or_default(),
            deadline: incident.outage_start + scenario.rto.get(),
            loss: candidate.loss,
            needed: inputs.decider.required_approvals(scenario),
            given: given.iter().map(|approval| approval.by.clone()).collect(),
            acts_unanswered: scenario.on_no_answer == OnNoAnswer::Failover
                && candidate.state == ApprovalState::Open
                && candidate.loss == RequestedLoss::Within
                && !inputs.decider.state(candidate.index).lacks_quorum
                && unproven_benefit(inputs, now, candidate.index).is_none()
                && restraint(inputs, now, candidate.index).is_none(),
            blocked: blocking_reason(incident).or_else(|| foreseen_veto(inputs, now, candidate)),
            impact: impact(inputs, now, scenario),
        });
    }
    services.sort_by_cached_key(|entry| (entry.wave, inputs.decider.severity_rank(&entry.severity)));
    let targets: BTreeSet<_> =
        covered.iter().map(|candidate| target_region(inputs.settings, candidate.scenario)).collect();
    let region = incidents.iter().find_map(|incident| incident.objectives.as_ref()?.region.clone());
    let open = covered.iter().filter(|candidate| candidate.state == ApprovalState::Open && candidate.is_asked);
    let remaining = open.map(|candidate| time_shown(inputs, now, candidate.scenario, candidate.incident));
    let epoch = inputs.ledger.epoch.next();
    Some(RequestView {
        event: EventName::of(event),
        version: format!("{newest}:{epoch}:{}", plans_digest(inputs, event, newest)).into(),
        to: targets.first().cloned().flatten().filter(|to| targets.len() == 1 && region.as_ref() != Some(to)),
        region,
        denied_by,
        until: remaining.filter(|remaining| !remaining.is_zero()).min().map(|remaining| now.wall + remaining),
        duration: services.iter().map(|entry| entry.back_in).max().unwrap_or_default(),
        waves: services.iter().map(|entry| entry.wave).collect::<BTreeSet<_>>().len(),
        services,
        not_ready: Vec::new(),
    })
}

/// True if an approval of the event applies to a service in this state.
pub(crate) fn is_covered(state: ApprovalState, overrules_denial: bool) -> bool {
    state == ApprovalState::Open || (state == ApprovalState::Denied && overrules_denial)
}

/// Returns the reason for a hold that neither ends by itself nor with an approval.
pub(crate) fn blocking_reason(incident: &Incident) -> Option<String> {
    use Hold::{Denied, LagAboveRpo, LagUnknown, NoAnswer, NoQuorum, ServiceStuck};
    match incident.policy_decision.as_ref()? {
        // A stuck dependency has a reason of its own.
        PolicyDecision::Hold(
            NoAnswer | NoQuorum { .. } | LagAboveRpo { .. } | LagUnknown { .. } | Denied { .. } | ServiceStuck { .. },
        ) => None,
        PolicyDecision::Hold(reason) if reason.restraint_end().is_some() => None,
        PolicyDecision::Hold(reason) => reason.pages().then(|| reason.to_string()),
        PolicyDecision::Alert | PolicyDecision::AskApproval { .. } | PolicyDecision::Act => None,
    }
}

/// Returns the veto that will hold a service once its outage is confirmed. An approval does not overrule it, so a request
/// that another service has made due must not promise to move this one.
fn foreseen_veto(inputs: Inputs<'_>, now: Now, candidate: &Candidate<'_>) -> Option<String> {
    let is_confirming =
        matches!(candidate.incident.policy_decision, Some(PolicyDecision::Hold(Hold::Confirming { .. })));
    is_confirming.then(|| replica_veto(inputs, now, candidate.scenario))?.map(|veto| veto.to_string())
}

/// Hashes the plans of an event's incidents up to `newest`. Closed and answered ones are included, so that only a
/// change of plan changes the digest.
fn plans_digest(inputs: Inputs<'_>, event: &IncidentId, newest: &IncidentId) -> String {
    let mut hasher = Sha256::new();
    for incident in event_incidents(inputs.ledger, event, Some(newest)) {
        let scenario = inputs.decider.scenario(&incident.scenario);
        let plan_hash = scenario.and_then(|scenario| inputs.decider.plan_hash(scenario)).map_or("", PlanHash::as_str);
        hasher.update(format!("{} {plan_hash}\n", incident.id).as_bytes());
    }
    let digest = hasher.finalize();
    format!("{:016x}", digest.iter().take(8).fold(0_u64, |number, byte| (number << 8) | u64::from(*byte)))
}

/// The part of an event that an approver was shown.
pub(crate) struct ShownRequest {
    /// Later incidents were not shown.
    pub(crate) newest: IncidentId,
    pub(crate) epoch: Epoch,
}

/// Decodes the version of a request. Returns `None` if it is not of this event, or if a plan has changed since.
pub(crate) fn shown_request(inputs: Inputs<'_>, event: &IncidentId, version: &RequestVersion) -> Option<ShownRequest> {
    let (newest, rest) = version.as_str().split_once(':')?;
    let (epoch, digest) = rest.split_once(':')?;
    let newest = &inputs.ledger.incidents.get(&newest.into()).filter(|newest| newest.event_id() == event)?.id;
    let shown = ShownRequest { newest: newest.clone(), epoch: Epoch(epoch.parse().ok()?) };
    (plans_digest(inputs, event, newest) == digest).then_some(shown)
}
