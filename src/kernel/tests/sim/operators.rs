//! Simulated operators who send random commands, sometimes two at once.

use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::node::Node;
use crate::setup::SCENARIO;
use crate::sim::Sim;
use crate::trace::Violation;

impl Sim {
    pub fn run_operator(&mut self) -> Result<(), Violation> {
        self.current = self.pick_daemon();
        let Some(command) = self.random_command() else { return Ok(()) };
        self.send_command("ann", command)?;
        if self.rng.chance(300) {
            self.trace.count("two operators at once");
            if let Some(command) = self.random_command() {
                self.send_command("bob", command)?;
            }
        }
        Ok(())
    }

    fn random_command(&mut self) -> Option<Command> {
        let ledger = self.nodes[self.current].engine.as_ref()?.ledger();
        let incident = ledger.incidents.values().rev().find(|incident| incident.closed.is_none()).map(|i| i.id.clone());
        let run = ledger.active_runs().next();
        let stopped_step = run.and_then(|run| {
            let index = run.steps.iter().position(|step| matches!(step.state, StepState::Parked { .. }))?;
            Some(run.plan.steps[index].name.clone())
        });
        let running = run.is_some();
        let active_run = run.map(|run| (run.id.clone(), run.paused.is_some()));
        let event = incident.as_ref().map(|incident| EventName::of(ledger.incidents[incident].event_id()));
        let loss = self.rng.chance(300).then_some(HumanDuration::secs(30));
        if let Some(step) = stopped_step.filter(|_| self.rng.chance(700)) {
            let retry = self.rng.chance(700);
            if let Some((run, _)) = active_run.filter(|_| self.rng.chance(300)) {
                let steps = vec![StepRef { run, step }];
                return Some(if retry { Command::RetrySteps { steps } } else { Command::SkipSteps { steps } });
            }
            return Some(if retry {
                Command::StepRetry { run: None, all: false, step }
            } else {
                Command::StepSkip { run: None, step }
            });
        }
        if let Some(event) = event.filter(|_| self.rng.chance(300)) {
            return Some(match self.rng.below(6) {
                0 => Command::DenyEvent { event, except: Vec::new() },
                1 => Command::AckEvent { event },
                _ => Command::ApproveEvent {
                    event,
                    version: None,
                    except: Vec::new(),
                    allow_data_loss: loss,
                    allow_unknown_loss: self.rng.chance(200),
                    overrule_denial: self.rng.chance(500),
                },
            });
        }
        if let Some(incident) = incident.filter(|_| self.rng.chance(600)) {
            return Some(match self.rng.below(7) {
                6 => Command::Close { incident, note: None },
                0 => Command::Deny { incident },
                1 => Command::Ack { incident },
                2 => Command::Approve {
                    incident,
                    plan_hash: Some(self.nodes[self.current].checker.settings.plans[0].hash()),
                    epoch: None,
                    allow_data_loss: loss,
                },
                _ => Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss: loss },
            });
        }
        Some(match self.rng.below(if self.nodes.len() > 1 { 13 } else { 12 }) {
            0 | 1 => Command::Pause,
            2..=4 => Command::Resume,
            5 | 6 if running => Command::Abort { run: None, all: false },
            7 if running => Command::StepApprove { run: None, step: "ask".into() },
            8 => Command::Mode { mode: *self.rng.pick(&[None, Some(Mode::Auto), Some(Mode::Approve)]) },
            9 if self.rng.chance(500) => match active_run {
                Some((run, true)) => Command::ResumeRun { run },
                Some((run, false)) => Command::PauseRun { run },
                None => Command::Abort { run: None, all: true },
            },
            9 => Command::StepRetry { run: None, all: false, step: "nothing".into() },
            10 if self.rng.chance(400) => Command::Declare {
                severity: Severity("P0".into()),
                what: format!("something is wrong, {}", self.rng.below(3)),
                since: None,
                public: self.rng.chance(500),
            },
            10 => Command::StepDone { run: None, step: "task".into(), note: None },
            11 if self.rng.chance(500) => Command::Execute {
                plan: self.nodes[self.current].checker.settings.plans[0].name.clone(),
                parameters: Arguments::new(),
                kind: *self.rng.pick(&[RunKind::Graceful, RunKind::Ungraceful]),
                allow_data_loss: loss,
                incident: None,
                anyway: false,
            },
            12 => Command::HandOver { to: None },
            _ => Command::Failover { scenario: SCENARIO.into(), allow_data_loss: loss },
        })
    }

    /// Picks the daemon that an operator contacts, usually the leader.
    fn pick_daemon(&mut self) -> usize {
        let leader = self.nodes.iter().position(Node::is_deciding);
        let any = self.rng.below(self.nodes.len() as u64) as usize;
        leader.filter(|_| self.rng.chance(900)).unwrap_or(any)
    }

    pub fn send_command(&mut self, by: &str, command: Command) -> Result<(), Violation> {
        self.trace.count(match &command {
            Command::Pause => "command: pause",
            Command::Resume => "command: resume",
            Command::StartMaintenance { .. } | Command::EndMaintenance { .. } => "command: maintenance",
            Command::Mode { .. } => "command: mode",
            Command::Ack { .. } => "command: ack",
            Command::Declare { .. } => "command: declare",
            Command::Close { .. } => "command: close",
            Command::Approve { .. } => "command: approve",
            Command::Deny { .. } => "command: deny",
            Command::Failover { .. } => "command: failover",
            Command::Failback { .. } => "command: failback",
            Command::Switchover { .. } | Command::Reprotect { .. } => "command: roles",
            Command::Execute { .. } => "command: execute",
            Command::Drill { .. } => "command: drill",
            Command::StepDone { .. } => "command: done",
            Command::DutyDone { .. } => "command: duty done",
            Command::Grade { .. } => "command: grade",
            Command::HandOver { .. } | Command::LeadWithoutCluster => "command: hand over",
            Command::PauseRun { .. } => "command: pause run",
            Command::ResumeRun { .. } => "command: resume run",
            Command::Abort { .. } => "command: abort",
            Command::StepRetry { .. } => "command: retry",
            Command::StepSkip { .. } => "command: skip",
            Command::StepApprove { .. } => "command: step approve",
            Command::AckEvent { .. } | Command::ApproveEvent { .. } | Command::DenyEvent { .. } => "command: event",
            Command::RetrySteps { .. }
            | Command::SkipSteps { .. }
            | Command::ApproveSteps { .. }
            | Command::ResumeRuns { .. } => "command: many runs",
            Command::AnswerMany { .. } => "command: answer many",
            Command::TokenCreate { .. } | Command::TokenRevoke { .. } => "command: token",
            Command::SignIn | Command::SignOut { .. } => "command: session",
        });
        self.deliver_event(EngineEvent::Command { by: by.to_owned(), role: access::Role::Approver, command })
    }
}
