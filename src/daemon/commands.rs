//! Answers the control API's requests and executes the commands that arrive as signals.

use super::cluster::member::ClusterMember;
use super::driver::EngineDriver;
use super::handle::{DaemonHandle, ReplySender, Request};
use super::voting::witness_poller::WitnessPoller;
use crate::api::Handle;
use crate::metrics::Metrics;
use crate::readiness::PlannedRun;
use crate::store::etcd::Reply;
use kernel::model::access::Role;
use kernel::report::event::EventContext;
use kernel::{EngineEvent, OperatorCommand};
use providers::sdk::traits::JournalError;

/// Passes operators' commands to the local engine, or to the leader if this daemon is a follower.
pub(crate) struct Commands<'a> {
    driver: &'a mut EngineDriver,
    member: Option<&'a ClusterMember>,
    poller: &'a WitnessPoller,
}

impl<'a> Commands<'a> {
    pub(crate) fn new(
        driver: &'a mut EngineDriver,
        member: Option<&'a ClusterMember>,
        poller: &'a WitnessPoller,
    ) -> Self {
        Self { driver, member, poller }
    }

    pub(crate) fn on_request(&mut self, request: Request) -> Result<(), JournalError> {
        let (engine, now) = (self.driver.engine(), self.driver.now());
        // Send errors are ignored, because the requester may have disconnected.
        match request {
            Request::Status(reply) => drop(reply.send(self.driver.status_view())),
            Request::Claims(reply) => drop(reply.send(self.driver.status().build_claims(engine, now))),
            Request::Incidents(page, reply) => drop(reply.send(engine.page_of_incidents(&page))),
            Request::Incident(id, reply) => drop(reply.send(engine.incident(&id))),
            Request::Events(page, reply) => drop(reply.send(engine.page_of_events(now, &page))),
            Request::Event(name, reply) => drop(reply.send(engine.regional_event(now, &name))),
            Request::Runs(page, reply) => drop(reply.send(engine.page_of_runs(now, &page))),
            Request::Run(id, reply) => drop(reply.send(engine.run(now, &id))),
            Request::Notices(reply) => drop(reply.send(self.driver.notices().undelivered())),
            Request::Notifier(name, reply) => {
                let route = self.driver.notices().routes().iter().find(|route| route.name == name);
                drop(reply.send(route.map(|route| std::sync::Arc::clone(&route.notifier))));
            }
            Request::OpenOrders(reply) => drop(reply.send(engine.open_orders(now))),
            Request::Choices(reply) => drop(reply.send(engine.choices(now))),
            Request::Evidence(reply) => drop(reply.send(engine.plan_evidence(now))),
            Request::SavedCopies(reply) => drop(reply.send(engine.saved_copies())),
            Request::Scorecard(page, reply) => drop(reply.send(engine.scorecard(&page))),
            Request::ReportContext(id, reply) => drop(reply.send(engine.report_data(&id).map(Box::new))),
            Request::EventContext(id, page, reply) => {
                drop(reply.send(EventContext::from_ledger(engine.ledger(), &id, &page).map(Box::new)));
            }
            Request::Command { by, role, command, precheck, reply } => {
                match precheck.map(|precheck| (precheck, PlannedRun::all_of(&command, engine, now))) {
                    Some((precheck, runs)) if !runs.is_empty() => drop(precheck.send(runs)),
                    _ => self.on_command(by, role, command, reply)?,
                }
            }
            // The event loop reloads by itself, and never passes this on.
            Request::Reload(_) => {}
            Request::Refused { by, what } => self.audit_denied(by, what)?,
        }
        Ok(())
    }

    fn on_command(
        &mut self,
        by: String,
        role: Role,
        command: OperatorCommand,
        reply: ReplySender,
    ) -> Result<(), JournalError> {
        let result = match self.member {
            None => self.driver.request(EngineEvent::OperatorCommand { by, role, command })?,
            Some(member) if matches!(command, OperatorCommand::LeadWithoutCluster) && !self.driver.is_elected() => {
                return member.lead_standalone(self.driver, by, role, reply);
            }
            Some(member) => {
                if let Some(forwarded) = member.forward_to_leader(self.driver, &by, role, &command) {
                    // The requester may have disconnected. The leader has journaled the result.
                    tokio::spawn(async move { drop(reply.send(forwarded.await)) });
                    return Ok(());
                }
                member.submit_command(self.driver, self.poller, by, role, command)?
            }
        };
        if let Some(result) = result {
            self.driver.publish_tokens();
            drop(reply.send(result));
        }
        Ok(())
    }

    /// Journals a denied request, whichever member received it. The API limits the rate of these.
    fn audit_denied(&mut self, by: String, what: String) -> Result<(), JournalError> {
        let follower = if self.driver.is_follower() { self.member } else { None };
        match follower {
            Some(member) => member.forward_denial(self.driver, &by, what),
            None => self.driver.feed(EngineEvent::Refused { by, what })?,
        }
        Ok(())
    }

    /// Handles SIGUSR1, which fails over `daemon.manual_scenario`.
    pub(crate) fn on_failover_signal(&mut self, handle: DaemonHandle) -> Result<(), JournalError> {
        let Some(scenario) = self.driver.engine().settings().manual_scenario.clone() else {
            return self.refuse_failover_signal("daemon.manual_scenario is not set");
        };
        let (command, metrics) =
            (OperatorCommand::Failover { scenario, allow_data_loss: None }, self.driver.metrics().clone());
        // It takes the way of any other command, so that the move of a healthy service is checked first.
        tokio::spawn(async move {
            let name = command.name();
            let reply = handle.submit("signal SIGUSR1".into(), Role::Approver, command).await;
            log_signal_reply("SIGUSR1", name, &reply, &metrics);
        });
        Ok(())
    }

    pub(crate) fn refuse_failover_signal(&mut self, reason: &str) -> Result<(), JournalError> {
        tracing::error!("SIGUSR1: {reason}, so it is refused");
        self.audit_denied("signal SIGUSR1".into(), format!("failover: {reason}"))
    }

    /// Handles SIGUSR2, which pauses or resumes.
    pub(crate) fn on_pause_signal(&mut self) -> Result<(), JournalError> {
        let is_paused = self.driver.engine().ledger().paused.is_some();
        self.on_signal_command("SIGUSR2", if is_paused { OperatorCommand::Resume } else { OperatorCommand::Pause })
    }

    fn on_signal_command(&mut self, signal: &'static str, command: OperatorCommand) -> Result<(), JournalError> {
        let (by, role) = (format!("signal {signal}"), Role::Approver);
        let (name, metrics) = (command.name(), self.driver.metrics().clone());
        let forwarded = self.member.and_then(|member| member.forward_to_leader(self.driver, &by, role, &command));
        if let Some(forwarded) = forwarded {
            tokio::spawn(async move { log_signal_reply(signal, name, &forwarded.await, &metrics) });
        } else if let Some(reply) = self.driver.request(EngineEvent::OperatorCommand { by, role, command })? {
            log_signal_reply(signal, name, &reply, &metrics);
        }
        Ok(())
    }
}

/// Logs and counts the result of a signal's command. The API counts its own commands.
fn log_signal_reply(signal: &str, name: &'static str, reply: &Reply, metrics: &Metrics) {
    metrics.command(name, if reply.is_ok() { "done" } else { "refused" });
    match reply {
        Ok(answer) => tracing::warn!("{signal}: {}", answer.text),
        Err(refusal) => tracing::error!("{signal}: refused: {refusal}"),
    }
}
