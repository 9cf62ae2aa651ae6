//! The commands that acknowledge, approve or deny a regional event.
//!
//! A response to an event is recorded as a response to each incident that it covers. Every service therefore keeps its
//! own guards and its own number of approvers, and a service that goes down later has no approval.

use std::collections::BTreeSet;

use crate::decide::approval::authorization::valid_approvals;
use crate::decide::approval::event::{
    ApprovalState, Candidate, ShownRequest, blocking_reason, candidates, event_requests, is_covered, shown_request,
};
use crate::decide::approval::request::{ask_further_approvers, early_request};
use crate::decide::context::Inputs;
use crate::detect::replication::known_gap::allowance_for_gap;
use crate::engine::commands::approvals::{Response, record_response, validate_response};
use crate::engine::commands::incidents::acknowledge;
use crate::engine::commands::selection::require_whole_unit;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::lookup::Group;
use crate::journal::state::ledger::Ledger;
use crate::model::access::display_name;
use crate::model::time_format::with_growth;
use crate::model::{EventChange, EventName, HumanDuration, IncidentId, JournalEntry, Now, ServiceName};
use crate::notify::context::Emitter;
use crate::report::request_text::describe_missing;
use crate::report::view::RequestedLoss;
use crate::run::context::RunContext;
use crate::wording::commands::{ApprovalAnswer, ApprovalRefusal, IncidentAnswer, LookupRefusal, WrongHandler};

/// Any allowance accepts an unknown loss. This one does not accept a larger loss that becomes known later.
const UNKNOWN_LOSS_ALLOWANCE: HumanDuration = HumanDuration::secs(1);

/// The response to record for one incident.
struct ServiceResponse {
    incident: IncidentId,
    service: ServiceName,
    allow_data_loss: Option<HumanDuration>,
    /// The request to record first, if the service's turn has not come yet.
    request: Option<JournalEntry>,
}

impl ServiceResponse {
    fn new(inputs: Inputs<'_>, now: Now, candidate: &Candidate<'_>, allow_data_loss: Option<HumanDuration>) -> Self {
        Self {
            incident: candidate.incident.id.clone(),
            service: candidate.scenario.service.clone(),
            allow_data_loss,
            request: early_request(inputs, now, candidate),
        }
    }
}

/// The responses of one command, of which nothing is recorded yet.
struct ValidatedResponses {
    valid: Vec<ServiceResponse>,
    refused: Vec<(ServiceName, Refusal)>,
}

/// A recorded response to an event.
pub(crate) struct RecordedResponse {
    event: IncidentId,
    incidents: BTreeSet<IncidentId>,
    services: usize,
    refused: Vec<(ServiceName, Refusal)>,
}

/// Returns the first incident of an event that has open incidents.
fn require_open_event(ledger: &Ledger, name: &EventName) -> Result<IncidentId, Refusal> {
    let id = name.first_incident();
    if ledger.incidents.get(&id).is_none_or(|first| *first.event_id() != id) {
        return Err(Refusal::new(LookupRefusal::NoEvent { event: name }));
    }
    if ledger.open_in(&Group::Event(id.clone())).next().is_none() {
        return Err(Refusal::new(LookupRefusal::EventEnded { event: name }));
    }
    Ok(id)
}

/// Returns the excepted services. A misspelled name is refused, because the intended service would be included.
fn require_services<'a>(inputs: Inputs<'_>, names: &'a [ServiceName]) -> Result<BTreeSet<&'a ServiceName>, Refusal> {
    let is_unknown = |name: &&ServiceName| inputs.decider.services().scenarios(inputs.settings, name).next().is_none();
    match names.iter().find(is_unknown) {
        Some(name) => Err(Refusal::new(LookupRefusal::NoExceptedService { service: name })),
        None => Ok(names.iter().collect()),
    }
}

pub(crate) fn ack_event(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    name: &EventName,
) -> Result<Answer, Refusal> {
    let event = require_open_event(cx.journal.ledger(), name)?;
    Ok(Answer::new(match acknowledge_event(cx, now, by, &event, None)? {
        0 => IncidentAnswer::EventAlreadyAcknowledged { event: name },
        incidents => IncidentAnswer::EventAcknowledged { event: name, incidents },
    }))
}

/// Acknowledges an event and its incidents up to `newest`. Returns the number that were not acknowledged before.
fn acknowledge_event(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    event: &IncidentId,
    newest: Option<&IncidentId>,
) -> Result<usize, Refusal> {
    let open = cx.journal.ledger().open_in(&Group::Event(event.clone())).map(|incident| incident.id.clone());
    let ids: Vec<IncidentId> = open.filter(|id| newest.is_none_or(|newest| id <= newest)).collect();
    let count = acknowledge(cx, now, by, &ids, EventName::of(event).as_str())?;
    if count > 0 {
        cx.commit_or_refuse(
            now,
            JournalEntry::EventChanged { by: by.to_string(), event: event.clone(), change: EventChange::Acknowledged },
        )?;
    }
    Ok(count)
}

/// Approves the services of an event that need an approval, in all waves.
pub(crate) fn approve_event(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<RecordedResponse, Refusal> {
    let OperatorCommand::ApproveEvent {
        event: name,
        version,
        except,
        allow_data_loss,
        allow_unknown_loss,
        overrule_denial,
    } = command
    else {
        return Err(Refusal::new(WrongHandler::ApproveEvent));
    };
    let inputs = cx.inputs();
    let event = require_open_event(inputs.ledger, name)?;
    let except = require_services(inputs, except)?;
    let outdated = || Refusal::new(ApprovalRefusal::EventPlanChanged { event: name });
    let shown =
        version.as_ref().map(|version| shown_request(inputs, &event, version).ok_or_else(outdated)).transpose()?;
    let mut covered = candidates(inputs, now, &event);
    covered.retain(|candidate| {
        let service = &candidate.scenario.service;
        let was_shown = |shown: &ShownRequest| {
            candidate.incident.id <= shown.newest && inputs.ledger.is_epoch_current(service, shown.epoch)
        };
        !except.contains(service) && shown.as_ref().is_none_or(was_shown)
    });
    let denied = covered.iter().find(|candidate| candidate.state == ApprovalState::Denied && !overrule_denial);
    let denied_by =
        denied.and_then(|candidate| candidate.incident.answered.as_ref()).map(|denial| display_name(&denial.by));
    covered.retain(|candidate| is_covered(candidate.state, *overrule_denial));
    for candidate in &covered {
        require_whole_unit(inputs, &candidate.scenario.service, except.iter().copied())?;
    }
    let responses = covered.iter().filter_map(|candidate| {
        // An allowance applies only where it is needed now, so that it does not raise the RPO of the other services.
        let allowed = match candidate.loss {
            RequestedLoss::Within => None,
            RequestedLoss::Above(predicted) => allow_data_loss.filter(|allowed| *allowed >= predicted),
            RequestedLoss::Unknown if *allow_unknown_loss => {
                let known = allowance_for_gap(inputs.monitor, candidate.scenario, now.mono);
                let known = known.map(|gap| HumanDuration(with_growth(gap)));
                Some(allow_data_loss.or(known).unwrap_or(UNKNOWN_LOSS_ALLOWANCE))
            }
            RequestedLoss::Unknown => None,
        };
        // Repeating an approval would withdraw the loss that it accepted.
        let given = valid_approvals(inputs, now, candidate.scenario, candidate.incident);
        let is_repeated = allowed.is_none()
            && given.iter().any(|approval| inputs.ledger.sign_ins.is_same_person(&approval.by, by.identity()));
        (!is_repeated).then(|| ServiceResponse::new(inputs, now, candidate, allowed))
    });
    let responses: Vec<ServiceResponse> = responses.collect();
    if responses.is_empty() {
        return Err(match denied_by {
            _ if !covered.is_empty() => {
                let missing = event_requests(inputs, now, &event).first().map(describe_missing).unwrap_or_default();
                Refusal::new(ApprovalRefusal::AlreadyApproved { event: name, missing: &missing })
            }
            Some(by) => Refusal::new(ApprovalRefusal::EventDenied { event: name, by }),
            None => Refusal::new(ApprovalRefusal::NothingToApprove { event: name }),
        });
    }
    let responses = validate_responses(cx, by, true, responses)?;
    acknowledge_event(cx, now, by, &event, shown.as_ref().map(|shown| &shown.newest))?;
    let recorded = record_responses(cx, now, by, event, true, responses)?;
    ask_further_approvers(&mut cx.decide_context(), now, &recorded.event);
    Ok(recorded)
}

/// Denies the services of an event that need an approval and have not started, including approved ones.
pub(crate) fn deny_event(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    name: &EventName,
    except: &[ServiceName],
) -> Result<Answer, Refusal> {
    let inputs = cx.inputs();
    let event = require_open_event(inputs.ledger, name)?;
    let except = require_services(inputs, except)?;
    let mut covered = candidates(inputs, now, &event);
    covered
        .retain(|candidate| candidate.state != ApprovalState::Denied && !except.contains(&candidate.scenario.service));
    for candidate in &covered {
        require_whole_unit(inputs, &candidate.scenario.service, except.iter().copied())?;
    }
    let responses: Vec<ServiceResponse> =
        covered.iter().map(|candidate| ServiceResponse::new(inputs, now, candidate, None)).collect();
    if responses.is_empty() {
        return Err(Refusal::new(ApprovalRefusal::NothingToDeny { event: name }));
    }
    let responses = validate_responses(cx, by, false, responses)?;
    acknowledge_event(cx, now, by, &event, None)?;
    let recorded = record_responses(cx, now, by, event, false, responses)?;
    Ok(Answer::new(ApprovalAnswer::EventDenied { event: name, services: recorded.services }))
}

/// Validates each response. The command is refused only if all of them are.
fn validate_responses(
    cx: &RunContext<'_>,
    by: Authorized<'_>,
    approved: bool,
    responses: Vec<ServiceResponse>,
) -> Result<ValidatedResponses, Refusal> {
    let (mut valid, mut refused) = (Vec::new(), Vec::new());
    for response in responses {
        match validate_response(cx, by, &response.incident, &Response { approved, ..Response::default() }) {
            Ok(_) => valid.push(response),
            Err(refusal) => refused.push((response.service, refusal)),
        }
    }
    match refused.first() {
        Some((_, refusal)) if valid.is_empty() => Err(refusal.clone()),
        _ => Ok(ValidatedResponses { valid, refused }),
    }
}

fn record_responses(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    event: IncidentId,
    approved: bool,
    ValidatedResponses { valid, refused }: ValidatedResponses,
) -> Result<RecordedResponse, Refusal> {
    let (mut incidents, mut services) = (BTreeSet::new(), BTreeSet::new());
    for ServiceResponse { incident, service, allow_data_loss, request } in valid {
        if let Some(request) = request {
            cx.commit_or_refuse(now, request)?;
        }
        record_response(cx, now, by, &incident, &Response { approved, allow_data_loss, ..Response::default() })?;
        incidents.insert(incident);
        services.insert(service);
    }
    let services = services.len();
    cx.commit_or_refuse(
        now,
        JournalEntry::EventChanged {
            by: by.to_string(),
            event: event.clone(),
            change: EventChange::Answered { approved, services },
        },
    )?;
    Ok(RecordedResponse { event, incidents, services, refused })
}

/// Reports the result of an approval, once the scenarios have been evaluated.
pub(crate) fn describe_approval(inputs: Inputs<'_>, now: Now, recorded: RecordedResponse) -> Answer {
    let RecordedResponse { event, incidents, services, refused } = recorded;
    let name = EventName::of(&event);
    let runs: Vec<_> = incidents.iter().filter_map(|id| inputs.ledger.runs_of(id).find(|run| run.counts())).collect();
    let remaining = candidates(inputs, now, &event);
    let (covered, others): (Vec<_>, Vec<_>) =
        remaining.iter().partition(|candidate| incidents.contains(&candidate.incident.id));
    let approved = || covered.iter().filter(|candidate| candidate.state == ApprovalState::Approved);
    let run = if services == 1 { runs.first().map(|run| run.id.clone()) } else { None };
    let outcome = match &run {
        Some(run) => ApprovalAnswer::RunStarted { run },
        None => {
            ApprovalAnswer::EventApproved { event: &name, services, started: runs.len(), to_follow: approved().count() }
        }
    };
    let mut lines = vec![outcome.to_string()];
    let blocked: Vec<_> = approved()
        .filter_map(|candidate| Some((candidate.scenario.service.as_str(), blocking_reason(candidate.incident)?)))
        .collect();
    if let Some((_, reason)) = blocked.first() {
        let services: Vec<&str> = blocked.iter().map(|(service, _)| *service).collect();
        lines.push(ApprovalAnswer::ServicesBlocked { services: &services, first: reason }.to_string());
    }
    let open = event_requests(inputs, now, &event).into_iter().find(|request| request.denied_by.is_none());
    lines.extend(open.as_ref().map(describe_missing).unwrap_or_default());
    let left_out = others
        .iter()
        .filter(|candidate| candidate.state != ApprovalState::Approved)
        .map(|candidate| candidate.scenario);
    let left_out: Vec<&str> = left_out.map(|scenario| scenario.service.as_str()).collect();
    if !left_out.is_empty() {
        lines.push(ApprovalAnswer::ServicesNotCovered { services: &left_out }.to_string());
    }
    if let Some((_, refusal)) = refused.first() {
        let services: Vec<&str> = refused.iter().map(|(service, _)| service.as_str()).collect();
        lines.push(ApprovalAnswer::ServicesRefused { services: &services, first: refusal }.to_string());
    }
    Answer { text: lines.join("\n"), run }
}
