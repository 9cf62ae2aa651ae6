//! Turns an operator's order into the commands for the incidents and runs that exist at that moment.

use std::collections::BTreeMap;

use super::script::{Order, Response, Scope, StepRef, StepVerb};
use kernel::journal::state::incident::Incident;
use kernel::model::{EventName, Hold, IncidentId, PolicyDecision, RunId};
use kernel::{Engine, OperatorCommand};

/// Returns the commands for an order. It is empty if no incident is in the state that the order needs.
pub(super) fn commands_for(order: &Order, engine: &Engine) -> Vec<OperatorCommand> {
    match order {
        Order::Plain(command) => vec![OperatorCommand::clone(command)],
        Order::Incidents { response, scope } => respond(*response, scope, engine),
        Order::Steps { verb, step } => {
            let runs = engine.ledger().active_runs().filter(|run| step.is_in(&run.plan.name));
            let open = runs.filter(|run| run.index(&step.step).is_some_and(|index| !run.steps[index].is_finished()));
            let commands: Vec<OperatorCommand> =
                open.map(|run| step_command(*verb, step, Some(run.id.clone()))).collect();
            // Without a run, the engine finds a task that a finished run has left, or gives the reason to refuse.
            if commands.is_empty() { vec![step_command(*verb, step, None)] } else { commands }
        }
    }
}

fn step_command(verb: StepVerb, step: &StepRef, run: Option<RunId>) -> OperatorCommand {
    let step = step.step.clone();
    match verb {
        StepVerb::Retry => OperatorCommand::StepRetry { run, all: false, step },
        StepVerb::Skip => OperatorCommand::StepSkip { run, step },
        StepVerb::Approve => OperatorCommand::StepApprove { run, step },
        StepVerb::Done => OperatorCommand::StepDone { run, step, note: None },
    }
}

fn respond(response: Response, scope: &Scope, engine: &Engine) -> Vec<OperatorCommand> {
    let is_in_scope = |incident: &&Incident| {
        let service = engine.settings().scenario(&incident.scenario).map(|scenario| &scenario.service);
        scope.contains(service, Some(&incident.scenario))
    };
    let command = |open: &Incident| {
        let incident = open.id.clone();
        match response {
            Response::Ack => Some(OperatorCommand::Ack { incident }),
            Response::Deny => awaits_approval(open, false).then_some(OperatorCommand::Deny { incident }),
            Response::Approve { allow_data_loss } => awaits_approval(open, allow_data_loss.is_some())
                .then_some(OperatorCommand::Approve { incident, plan_hash: None, epoch: None, allow_data_loss }),
        }
    };
    let mut events: BTreeMap<&IncidentId, Vec<&Incident>> = BTreeMap::new();
    for incident in engine.ledger().open_incidents().filter(is_in_scope) {
        events.entry(incident.event_id()).or_default().push(incident);
    }
    // One response covers a regional event, including the services whose turn has not come.
    let commands = events.into_iter().flat_map(|(first, incidents)| {
        let (event, except) = (EventName::of(first), Vec::new());
        let is_whole_event = matches!(scope, Scope::All) && incidents.len() > 1;
        match response {
            Response::Approve { allow_data_loss } if is_whole_event => vec![OperatorCommand::ApproveEvent {
                event,
                version: None,
                except,
                allow_data_loss,
                allow_unknown_loss: allow_data_loss.is_some(),
                overrule_denial: true,
            }],
            Response::Deny if is_whole_event => vec![OperatorCommand::DenyEvent { event, except }],
            _ => incidents.into_iter().filter_map(&command).collect(),
        }
    });
    commands.collect()
}

/// True if an approval would let the incident's plan run, now or when its turn comes.
fn awaits_approval(incident: &Incident, accepts_loss: bool) -> bool {
    match &incident.policy_decision {
        Some(PolicyDecision::AskApproval { .. }) => true,
        Some(PolicyDecision::Hold(Hold::LagAboveRpo { .. } | Hold::LagUnknown { .. })) => accepts_loss,
        Some(PolicyDecision::Hold(reason)) => matches!(
            reason,
            Hold::NoAnswer
                | Hold::Denied { .. }
                | Hold::NoQuorum { .. }
                | Hold::CoolDown { .. }
                | Hold::FailoverLimit { .. }
                | Hold::Flapping { .. }
                | Hold::AfterService { .. }
                | Hold::TooManyAtOnce { .. }
        ),
        _ => false,
    }
}
