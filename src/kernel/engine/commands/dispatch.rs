//! Validates, records and executes operator commands, or refuses them with a reason.

use crate::decide::approval::authorization::{current_authorization, partial_approval};
use crate::engine::Engine;
use crate::engine::commands::access::orders::deny_orders;
use crate::engine::commands::access::permissions::{authorize, set_mode};
use crate::engine::commands::access::tokens::{TokenRequest, create_token, revoke_token, sign_out};
use crate::engine::commands::approvals::{Response, record_response};
use crate::engine::commands::declared::{close_declared, declare};
use crate::engine::commands::events::{ack_event, approve_event, deny_event, describe_approval};
use crate::engine::commands::failback::fail_back;
use crate::engine::commands::hand_over::hand_over;
use crate::engine::commands::incidents::{ack, complete_duty, grade_incident};
use crate::engine::commands::lookup::{require_scenario, require_step};
use crate::engine::commands::maintenance::{end_maintenance, resume_everything, start_maintenance};
use crate::engine::commands::manual_run::{execute, fail_over, start_manual_drill};
use crate::engine::commands::many_runs::{StepAction, handle_steps, resume_runs};
use crate::engine::commands::moves::lookup::{FailoverTarget, require_failover_target};
use crate::engine::commands::moves::reprotect::reprotect;
use crate::engine::commands::moves::switchover::switch_over;
use crate::engine::commands::outage_orders::outdated_orders;
use crate::engine::commands::queue::{Enqueued, Turn, enqueue, page_cancelled, turn};
use crate::engine::commands::runs::{abort, abort_all, pause, pause_run, resume, resume_run};
use crate::engine::commands::steps::{overrule_guard, step_approve, step_done, step_retry, step_retry_all, step_skip};
use crate::event::permissions::{Authorized, Caller};
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::writer::Origin;
use crate::model::response::order::OrderChange;
use crate::model::{Epoch, IncidentId, JournalEntry, Now, PlanHash, ScenarioName};
use crate::notify::context::Emitter;
use crate::wording::commands::{AccessAnswer, AccessRefusal, ApprovalAnswer, ApprovalRefusal, DaemonAnswer};
use crate::wording::views::RecordText;

impl Engine {
    /// Executes a command. It is recorded in the journal whatever the result (S13).
    pub(crate) fn handle_command(
        &mut self,
        now: Now,
        caller: Caller<'_>,
        command: OperatorCommand,
    ) -> Result<Answer, Refusal> {
        self.run_command(now, caller, command, Self::dispatch_command)
    }

    /// Like [`Self::handle_command`], but a response to an approval request does not evaluate the scenarios.
    pub(crate) fn handle_queued_command(
        &mut self,
        now: Now,
        caller: Caller<'_>,
        command: OperatorCommand,
    ) -> Result<Answer, Refusal> {
        self.run_command(now, caller, command, |engine, now, by, command| match command {
            OperatorCommand::Approve { incident, plan_hash, epoch, allow_data_loss } => {
                let response = Response { approved: true, plan_hash, epoch, allow_data_loss };
                record_response(&mut engine.run_context(), now, by, &incident, &response)?;
                Ok(Answer::new(ApprovalAnswer::Queued { incident: &incident }))
            }
            OperatorCommand::Deny { incident } => {
                record_response(&mut engine.run_context(), now, by, &incident, &Response::DENIAL)?;
                Ok(Answer::new(ApprovalAnswer::Denied { incident: &incident }))
            }
            command => engine.dispatch_command(now, by, command),
        })
    }

    fn run_command(
        &mut self,
        now: Now,
        caller: Caller<'_>,
        command: OperatorCommand,
        dispatch: impl FnOnce(&mut Self, Now, Authorized<'_>, OperatorCommand) -> Result<Answer, Refusal>,
    ) -> Result<Answer, Refusal> {
        let text = match &command {
            // Each response has its own record.
            OperatorCommand::AnswerMany { approve, questions: requests } => {
                serde_json::json!({ "command": command.name(), "approve": approve, "questions": requests.len() })
                    .to_string()
            }
            // So has each step and each run.
            OperatorCommand::RetrySteps { steps }
            | OperatorCommand::SkipSteps { steps }
            | OperatorCommand::ApproveSteps { steps } => {
                serde_json::json!({ "command": command.name(), "steps": steps.len() }).to_string()
            }
            OperatorCommand::ResumeRuns { runs } => {
                serde_json::json!({ "command": command.name(), "runs": runs.len() }).to_string()
            }
            _ => command.to_json(),
        };
        self.record_command(now, caller.by, text, |engine| {
            match authorize(&mut engine.run_context(), now, caller, &command)? {
                Ok(allowed) => dispatch(engine, now, allowed, command),
                Err(pending) => Ok(pending),
            }
        })
    }

    /// Starts or cancels the queued moves whose turn has come. Returns true if there were any.
    pub(crate) fn run_queued_moves(&mut self, now: Now) -> bool {
        if self.status.doubt().is_some() || self.status.is_shutting_down() {
            return false;
        }
        for (order, scenario) in outdated_orders(&mut self.run_context(), now) {
            self.journal.change_orders(&self.status, now, order.end);
            let ended = |_: &mut Self| Err(Refusal::new(AccessRefusal::OutageIsOver));
            if let Err(refusal) = self.record_command(now, &order.by, order.command, ended) {
                page_cancelled(&mut self.run_context(), now, &order.service, &scenario, &order.by, &refusal);
            }
        }
        let services: Vec<_> = self.journal.orders(&self.status).queue.keys().cloned().collect();
        let mut has_changed = false;
        for service in services {
            let Some(queued) = self.journal.orders(&self.status).queue.get(&service).cloned() else { continue };
            let Some(turn) = turn(&mut self.run_context(), now, &service, &queued) else { continue };
            self.journal.change_orders(&self.status, now, OrderChange::Dequeued { service: service.clone() });
            let reply = self.record_command(now, &queued.by, queued.command.clone(), |engine| match turn {
                Turn::Start(command) => engine.dispatch_command(now, Authorized::by_approvers_of(&queued), command),
                Turn::Overtaken(answer) => Ok(answer),
                Turn::Cancel(refusal) => Err(refusal),
            });
            if let Err(refusal) = reply {
                page_cancelled(&mut self.run_context(), now, &service, &queued.scenario, &queued.by, &refusal);
            }
            has_changed = true;
        }
        has_changed
    }

    /// Executes a command whose JSON is `text`, and records it with its result.
    fn record_command(
        &mut self,
        now: Now,
        by: &str,
        text: String,
        execute: impl FnOnce(&mut Self) -> Result<Answer, Refusal>,
    ) -> Result<Answer, Refusal> {
        self.journal.replace_origin(Origin::Command { refusal: None });
        let reply = execute(self);
        let reply = match self.journal.replace_origin(Origin::Engine) {
            Origin::Command { refusal: Some(refusal) } => Err(refusal),
            _ => reply,
        };
        let result = match &reply {
            Ok(answer) => answer.text.clone(),
            Err(refusal) => RecordText::CommandRefused { refusal }.to_string(),
        };
        let orders = self.journal.take_order_changes();
        self.commit_or_refuse(now, JournalEntry::Command { by: by.to_owned(), command: text, result, orders })?;
        reply
    }

    /// Evaluates the scenarios before a command replies. The resulting records are the engine's own.
    fn evaluate_within_command(&mut self, now: Now) {
        let command = self.journal.replace_origin(Origin::Engine);
        self.evaluate(now);
        self.journal.replace_origin(command);
    }

    fn dispatch_command(&mut self, now: Now, by: Authorized<'_>, command: OperatorCommand) -> Result<Answer, Refusal> {
        match command.clone() {
            OperatorCommand::Pause => pause(&mut self.run_context(), now, by),
            OperatorCommand::Resume => {
                let resumed = resume(&mut self.run_context(), now, by)?;
                resume_everything(&mut self.run_context(), now, by, resumed)
            }
            OperatorCommand::StartMaintenance { scope, duration, reason } => {
                start_maintenance(&mut self.run_context(), now, by, scope, duration, reason.as_deref())
            }
            OperatorCommand::EndMaintenance { scope } => end_maintenance(&mut self.run_context(), now, by, scope),
            OperatorCommand::PauseRun { run } => pause_run(&mut self.run_context(), now, by, run),
            OperatorCommand::ResumeRun { run } => resume_run(&mut self.run_context(), now, by, run),
            OperatorCommand::Mode { mode } => set_mode(&mut self.run_context(), now, by, mode),
            OperatorCommand::Ack { incident } => ack(&mut self.run_context(), now, by, incident),
            OperatorCommand::Declare { .. } => declare(&mut self.run_context(), now, by, &command),
            OperatorCommand::Close { incident, note } => {
                close_declared(&mut self.run_context(), now, by, &incident, note.as_deref())
            }
            OperatorCommand::Approve { incident, plan_hash, epoch, allow_data_loss } => {
                self.respond(now, by, &incident, &Response { approved: true, plan_hash, epoch, allow_data_loss })
            }
            OperatorCommand::AnswerMany { approve, questions: requests } => {
                self.respond_to_many(now, by, approve, requests)
            }
            OperatorCommand::Deny { incident } => self.respond(now, by, &incident, &Response::DENIAL),
            OperatorCommand::AckEvent { event } => ack_event(&mut self.run_context(), now, by, &event),
            OperatorCommand::ApproveEvent { .. } => {
                let recorded = approve_event(&mut self.run_context(), now, by, &command)?;
                // Evaluate now, so that the reply reports the actual result.
                self.evaluate_within_command(now);
                Ok(describe_approval(self.inputs(), now, recorded))
            }
            OperatorCommand::DenyEvent { event, except } => {
                deny_event(&mut self.run_context(), now, by, &event, &except)
            }
            OperatorCommand::RetrySteps { steps } => {
                handle_steps(&mut self.run_context(), now, by, StepAction::Retry, &steps)
            }
            OperatorCommand::SkipSteps { steps } => {
                handle_steps(&mut self.run_context(), now, by, StepAction::Skip, &steps)
            }
            OperatorCommand::ApproveSteps { steps } => {
                handle_steps(&mut self.run_context(), now, by, StepAction::Approve, &steps)
            }
            OperatorCommand::ResumeRuns { runs } => resume_runs(&mut self.run_context(), now, by, &runs),
            OperatorCommand::DenyOrders { service } => deny_orders(&mut self.run_context(), now, service.as_ref()),
            OperatorCommand::MoveAfter { .. } => match enqueue(&mut self.run_context(), now, by, &command)? {
                Enqueued::Now(command) => self.dispatch_command(now, by, command),
                Enqueued::Later(answer) => Ok(answer),
            },
            OperatorCommand::Failover { scenario, .. } => {
                let answer = fail_over(&mut self.run_context(), now, by, &command)?;
                Ok(if answer.run.is_none() { self.start_if_approved(now, &scenario).unwrap_or(answer) } else { answer })
            }
            OperatorCommand::Failback { scenario, .. } => {
                let scenario = require_scenario(&self.settings, &scenario)?;
                fail_back(&mut self.run_context(), now, by, &scenario, &command)
            }
            OperatorCommand::Switchover { .. } => switch_over(&mut self.run_context(), now, by, &command),
            OperatorCommand::Reprotect { .. } => reprotect(&mut self.run_context(), now, by, &command),
            OperatorCommand::Execute { .. } => execute(&mut self.run_context(), now, by, &command),
            OperatorCommand::Drill { plan, target } => {
                start_manual_drill(&mut self.run_context(), now, by, &plan, target.as_ref())
            }
            OperatorCommand::Abort { all: true, .. } => abort_all(&mut self.run_context(), now, by),
            OperatorCommand::Abort { run, .. } => abort(&mut self.run_context(), now, by, run),
            OperatorCommand::StepRetry { all: true, step, .. } => {
                step_retry_all(&mut self.run_context(), now, by, &step)
            }
            OperatorCommand::StepRetry { run, step, .. } => step_retry(&mut self.run_context(), now, by, run, &step),
            OperatorCommand::StepSkip { run, step } => step_skip(&mut self.run_context(), now, by, run, &step),
            OperatorCommand::StepApprove { run, step } => {
                let (run, index) = require_step(self.journal.ledger(), run, &step)?;
                match self.journal.ledger().runs[&run].guard_stop(index) {
                    Some(_) => overrule_guard(&mut self.run_context(), now, by, &run, index),
                    None => step_approve(&mut self.run_context(), now, by, Some(run), &step),
                }
            }
            OperatorCommand::DutyDone { incident, duty, note } => {
                complete_duty(&mut self.run_context(), now, by, &incident, &duty, note)
            }
            OperatorCommand::TokenCreate { name, role, expires, hash, person, program } => {
                let request = TokenRequest { name, hash, role, lifetime: expires, person, program };
                create_token(&mut self.run_context(), now, by, request)
            }
            OperatorCommand::SignIn => Ok(Answer::new(AccessAnswer::SignedIn)),
            OperatorCommand::SignOut { session, until } => sign_out(&mut self.run_context(), now, by, session, until),
            OperatorCommand::TokenRevoke { name } => revoke_token(&mut self.run_context(), now, by, name),
            OperatorCommand::LeadWithoutCluster => {
                Ok(Answer::new(DaemonAnswer::AlreadyLeads { member: &self.settings().name }))
            }
            OperatorCommand::HandOver { to } => hand_over(&mut self.run_context(), to),
            OperatorCommand::Grade { incident, grade, note } => {
                grade_incident(&mut self.run_context(), now, by, &incident, grade, note)
            }
            OperatorCommand::StepDone { run, step, note } => {
                step_done(&mut self.run_context(), now, by, run, &step, note.as_deref())
            }
        }
    }

    /// An order that lacks approvers may have been the last approval that the outage needed.
    fn start_if_approved(&mut self, now: Now, name: &ScenarioName) -> Option<Answer> {
        let FailoverTarget::Scenario(scenario) = require_failover_target(&self.settings, self.inputs(), name).ok()?
        else {
            return None;
        };
        let incident = self.journal.ledger().open_incident(&scenario.name)?;
        current_authorization(self.inputs(), now, scenario, incident)?;
        let id = incident.id.clone();
        self.evaluate_within_command(now);
        let run = &self.journal.ledger().runs_of(&id).find(|run| run.ended.is_none())?.id;
        Some(Answer::for_run(ApprovalAnswer::RunStarted { run }, run))
    }

    pub(crate) fn respond(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        id: &IncidentId,
        response: &Response,
    ) -> Result<Answer, Refusal> {
        let scenario = record_response(&mut self.run_context(), now, by, id, response)?;
        // Evaluate now, so that the reply reports the actual result.
        self.evaluate_within_command(now);
        let incident = self.journal.ledger().incidents[id].clone();
        let partial = partial_approval(self.inputs(), now, &scenario, &incident);
        let run = incident.run.filter(|run| response.approved && self.journal.ledger().is_active(run));
        let answer = match (&run, &partial, &incident.policy_decision) {
            (Some(run), ..) => ApprovalAnswer::RunStarted { run },
            _ if !response.approved => ApprovalAnswer::Denied { incident: id },
            (None, Some(partial), _) => ApprovalAnswer::NeedsMoreApprovers { partial },
            (None, None, Some(decision)) => ApprovalAnswer::NotStartedYet { decision },
            (None, None, None) => ApprovalAnswer::Approved,
        };
        Ok(Answer { text: answer.to_string(), run })
    }

    /// Responds to several requests. A refused response does not affect the others.
    pub(crate) fn respond_to_many(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        approved: bool,
        requests: Vec<(IncidentId, PlanHash, Epoch)>,
    ) -> Result<Answer, Refusal> {
        let (mut accepted, mut refused) = (Vec::new(), Vec::new());
        for (id, plan_hash, epoch) in requests {
            let response = if approved {
                Response { approved, plan_hash: Some(plan_hash), epoch: Some(epoch), allow_data_loss: None }
            } else {
                Response::DENIAL
            };
            match record_response(&mut self.run_context(), now, by, &id, &response) {
                Ok(_) => accepted.push(id),
                Err(refusal) => refused.push((id, refusal)),
            }
        }
        self.evaluate_within_command(now);
        let ledger = self.journal.ledger();
        let started = accepted.iter().filter(|id| ledger.runs_of(id).any(|run| run.ended.is_none())).count();
        let answer = if approved {
            ApprovalAnswer::ManyApproved { count: accepted.len(), started }
        } else {
            ApprovalAnswer::ManyDenied { count: accepted.len() }
        };
        match refused.first() {
            None => Ok(Answer::new(answer)),
            Some((incident, first)) => Err(Refusal::new(ApprovalRefusal::SomeRefused {
                accepted: answer,
                refused: refused.len(),
                incident,
                first,
            })),
        }
    }
}
