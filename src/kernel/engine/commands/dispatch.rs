//! Validates, records and executes operator commands, or refuses them with a reason.

use crate::decide::decider::Decider;
use crate::decide::failback::Direction;
use crate::decide::guards::policy::data_loss_hold;
use crate::detect::monitor::Monitor;
use crate::engine::Engine;
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, refuse};
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::Journal;
use crate::model::access::Role;
use crate::model::{
    Arguments, Entry, HumanDuration, Importance, IncidentId, Mode, NoticeKind, Now, Phase, Plan, RunId, RunKind,
    ScenarioName, ScenarioSettings, ServiceName, StepEnd, StepName, Trigger, Work,
};
use crate::run::Runs;
use crate::run::activity::ActivityState;
use crate::run::drills::start::synthetic_scenario;
use crate::run::driver::{Driver, NewRun, done, find_step};
use crate::run::parameters::bind_parameters;

fn text_answer(text: impl Into<String>) -> Answer {
    Answer { text: text.into(), run: None }
}

impl Engine {
    /// Executes a command. It is recorded in the journal whatever the result (S13).
    pub(crate) fn handle_command(
        &mut self,
        now: Now,
        caller: (&str, Role),
        command: Command,
    ) -> Result<Answer, Refusal> {
        let text = match &command {
            // Each response has its own record.
            Command::AnswerMany { approve, questions: requests } => {
                serde_json::json!({ "command": command.name(), "approve": approve, "questions": requests.len() })
                    .to_string()
            }
            _ => serde_json::to_string(&command).unwrap_or_default(),
        };
        let reply = match self.authorize(now, caller, &command) {
            Ok(Ok(allowed)) => self.dispatch_command(now, allowed, command),
            Ok(Err(pending)) => Ok(pending),
            Err(refusal) => Err(refusal),
        };
        let result = match &reply {
            Ok(answer) => answer.text.clone(),
            Err(refusal) => format!("refused: {}", refusal.message),
        };
        self.decider.journal.commit(now, Entry::Command { by: caller.0.to_owned(), command: text, result });
        reply
    }

    fn dispatch_command(&mut self, now: Now, by: Authorized<'_>, command: Command) -> Result<Answer, Refusal> {
        match command.clone() {
            Command::Pause => self.decider.journal.pause(now, by),
            Command::Resume => self.runs.resume(&mut self.decider, now, by),
            Command::PauseRun { run } => self.decider.journal.pause_run(now, by, run),
            Command::ResumeRun { run } => self.runs.resume_run(&mut self.decider, now, by, run),
            Command::Mode { mode } => Ok(self.set_mode(now, by, mode)),
            Command::Ack { incident } => self.decider.journal.ack(now, by, incident),
            Command::Declare { .. } => self.decider.journal.declare(now, by, &command),
            Command::Close { incident, note } => {
                self.decider.journal.close_declared(now, by, &incident, note.as_deref())
            }
            Command::Approve { incident, plan_hash, epoch, allow_data_loss } => {
                self.respond(now, by, &incident, true, (plan_hash, epoch), allow_data_loss)
            }
            Command::AnswerMany { approve, questions: requests } => self.respond_to_many(now, by, approve, requests),
            Command::Deny { incident } => self.respond(now, by, &incident, false, (None, None), None),
            Command::Failover { .. } => self.failover(now, by, &command),
            Command::Failback { scenario, .. } => {
                let scenario = require_scenario(&self.decider.monitor, &scenario)?;
                self.failback(now, by, &scenario, &command)
            }
            Command::Execute { .. } => self.execute(now, by, &command),
            Command::Drill { plan, target } => {
                self.runs.start_manual_drill(&mut self.decider, now, by, &plan, target.as_ref())
            }
            Command::Abort { all: true, .. } => self.runs.abort_all(&mut self.decider, now, by),
            Command::Abort { run, .. } => self.runs.abort(&mut self.decider, now, by, run),
            Command::StepRetry { all: true, step, .. } => self.runs.step_retry_all(&mut self.decider, now, by, &step),
            Command::StepRetry { run, step, .. } => self.runs.step_retry(&mut self.decider, now, by, run, &step),
            Command::StepSkip { run, step } => self.runs.step_skip(&mut self.decider, now, by, run, &step),
            Command::StepApprove { run, step } => {
                let (run, index) = self.decider.journal.require_step(run, &step)?;
                match self.decider.journal.ledger.runs[&run].guard_stop(index) {
                    Some(_) => self.overrule_guard(now, by, &run, index),
                    None => self.runs.step_approve(&mut self.decider, now, by, Some(run), &step),
                }
            }
            Command::DutyDone { incident, duty, note } => {
                self.decider.journal.complete_duty(now, by, &incident, &duty, note)
            }
            Command::TokenCreate { name, role, expires, hash } => {
                self.decider.journal.create_token(now, by, name, (role, expires), hash)
            }
            Command::TokenRevoke { name } => self.decider.journal.revoke_token(now, by, name),
            Command::LeadWithoutCluster => Ok(text_answer(format!("{} leads already", self.settings().name))),
            Command::HandOver { to } => self.runs.hand_over(&mut self.decider, to),
            Command::Grade { incident, grade, note } => self.decider.journal.grade(now, by, &incident, grade, note),
            Command::StepDone { run, step, note } => {
                self.runs.step_done(&mut self.decider, now, by, run, &step, note.as_deref())
            }
        }
    }

    /// Starts a manual failover. It bypasses the condition, its confirmation, the startup grace, the cool-down and the
    /// limit, but not the guards that protect data.
    fn failover(&mut self, now: Now, by: Authorized<'_>, command: &Command) -> Result<Answer, Refusal> {
        let Command::Failover { scenario: name, .. } = command else { return Err(refuse("internal", "no failover")) };
        let scenario = require_scenario(&self.decider.monitor, name)?;
        let plan = scenario.plan.as_ref().and_then(|plan| self.decider.monitor.settings().plan(plan));
        let plan = plan.ok_or_else(|| refuse("guard", format!("scenario {name} names no plan")))?;
        let plan = plan.bind(&Arguments::new()).map_err(|reason| refuse("guard", reason))?;
        self.start_manual_run(now, by, &scenario, plan, command)
    }

    /// Runs a plan with parameters. If it moves a scenario's service, it must pass the guards of `failover` or
    /// `failback`.
    fn execute(&mut self, now: Now, by: Authorized<'_>, command: &Command) -> Result<Answer, Refusal> {
        let Command::Execute { plan: name, parameters, allow_data_loss, .. } = command else {
            return Err(refuse("internal", "no plan to carry out"));
        };
        let Some(plan) = self.decider.monitor.settings().plan(name) else {
            let plan_names: Vec<&str> =
                self.decider.monitor.settings().plans.iter().map(|plan| plan.name.as_str()).collect();
            return Err(refuse("not_found", format!("there is no plan {name}; there are: {}", plan_names.join(", "))));
        };
        let plan =
            bind_parameters(plan, parameters, &self.runs.facts).map_err(|reason| refuse("bad_parameters", reason))?;
        let scenario = match self.decider.scenario_moved_by(&plan) {
            Some((scenario, Direction::Back)) => return self.start_failback(now, by, &scenario, plan, command),
            Some((scenario, Direction::Away)) => Some(scenario),
            None => None,
        };
        let promotes = |step: &crate::model::Step| step.work.action().is_some_and(|spec| spec.service.is_some());
        // S5: for a plan without a scenario, the replica's lag is unknown.
        if scenario.is_none() && allow_data_loss.is_none() && plan.steps.iter().any(promotes) {
            let reason = "no scenario names it, so that nobody knows what would be lost";
            let message =
                format!("plan {name} promotes a replica, and {reason} (--allow-data-loss DURATION accepts it)");
            return Err(refuse("guard", message));
        }
        let scenario = scenario.unwrap_or_else(|| ScenarioSettings {
            service: self.owning_service(&plan),
            ..synthetic_scenario(&self.decider.monitor, &plan)
        });
        self.start_manual_run(now, by, &scenario, plan, command)
    }

    /// Returns the service whose resources a plan without a scenario changes, so that its run excludes other runs of
    /// that service. A plan that changes no service's resources is its own service.
    fn owning_service(&self, plan: &Plan) -> ServiceName {
        let settings = self.decider.monitor.settings();
        let touches = self.runs.facts.touched_by(plan);
        let owner = settings.scenarios.iter().find(|scenario| {
            let other_touches = scenario.plan.as_ref().and_then(|plan| settings.plan(plan));
            let other_touches = other_touches.map(|plan| self.runs.facts.touched_by(plan)).unwrap_or_default();
            touches.iter().any(|(_, touch)| other_touches.iter().any(|(_, other)| touch.overlaps(other)))
        });
        owner.map_or_else(|| plan.name.as_str().into(), |scenario| scenario.service.clone())
    }

    fn start_manual_run(
        &mut self,
        now: Now,
        by: Authorized<'_>,
        scenario: &ScenarioSettings,
        plan: Plan,
        command: &Command,
    ) -> Result<Answer, Refusal> {
        let (kind, allow_data_loss) = match command {
            Command::Execute { kind, allow_data_loss, .. } => (*kind, *allow_data_loss),
            Command::Failover { allow_data_loss, .. } => (RunKind::Ungraceful, *allow_data_loss),
            _ => (RunKind::Ungraceful, None),
        };
        if self.decider.journal.effective_mode(scenario) == Mode::AlertOnly {
            let message = "alert-only: `failoverd mode approve` first, or change the mode in the configuration";
            return Err(refuse("guard", message));
        }
        let incident = match command {
            Command::Execute { incident: Some(id), .. } => {
                Some(self.decider.journal.require_open_for_scenario(id, &scenario.name)?)
            }
            _ => self.decider.journal.ledger.open_incident(&scenario.name).cloned(),
        };
        let mut guards = self.decider.base_guards(now, scenario);
        guards.extend(self.decider.target_guards(now, scenario, incident.as_ref(), true));
        let allowed = allow_data_loss.map(|loss| (loss, self.decider.monitor.loss_shown(scenario, now.mono)));
        let loss = data_loss_hold(&self.decider.monitor, scenario, now.mono, allowed);
        let reason =
            guards.into_iter().filter(|guard| guard.name != "data_loss").find_map(|guard| guard.hold_reason).or(loss);
        if let Some(reason) = reason {
            let hint = match reason {
                crate::model::HoldReason::LagAboveRpo { .. } | crate::model::HoldReason::LagUnknown { .. } => {
                    " (--allow-data-loss DURATION accepts it)"
                }
                _ => "",
            };
            return Err(refuse("guard", format!("{reason}{hint}")));
        }
        let by = match self.collect_approval(now, by, &self.plan_change(scenario, &plan), command)? {
            Ok(approvers) => approvers.into_names(),
            Err(pending) => return Ok(pending),
        };
        let incident = incident.or_else(|| self.standalone_incident(now, scenario));
        let trigger = Trigger::Manual { by, allow_data_loss: allow_data_loss.map(HumanDuration::get) };
        let new = NewRun { scenario, incident: incident.as_ref(), trigger, plan, kind };
        match self.runs.start_plan(&mut self.decider, now, new) {
            Some(run) => Ok(Answer { text: format!("run {run} started"), run: Some(run) }),
            None => Err(refuse("guard", "the run could not be started; see `failoverd explain`")),
        }
    }
}

impl Journal {
    fn pause(&mut self, now: Now, by: Authorized<'_>) -> Result<Answer, Refusal> {
        if let Some(operator) = &self.ledger.paused {
            return Ok(text_answer(format!("already paused by {operator}")));
        }
        self.commit(now, Entry::Paused { by: by.to_string() });
        Ok(text_answer(
            "paused: no run and no step is started until `failoverd resume`; a step that is under way finishes",
        ))
    }

    fn pause_run(&mut self, now: Now, by: Authorized<'_>, run: RunId) -> Result<Answer, Refusal> {
        let run = self.require_active_run(Some(run))?;
        if self.serial_runs_only {
            let message =
                "a member of an older version could not read it: upgrade it, or `failoverd pause` without --run";
            return Err(refuse("not_now", message));
        }
        if let Some(operator) = &self.ledger.runs[&run].paused {
            return Ok(Answer { text: format!("run {run} is already paused by {operator}"), run: Some(run) });
        }
        self.commit(now, Entry::RunPaused { run: run.clone(), by: by.to_string() });
        let text = format!("run {run} is paused: a step that is under way finishes, and no other is started");
        Ok(Answer { text, run: Some(run) })
    }

    fn ack(&mut self, now: Now, by: Authorized<'_>, id: IncidentId) -> Result<Answer, Refusal> {
        let incident = self.require_open(&id)?;
        if let Some(operator) = incident.acknowledged_by {
            return Ok(text_answer(format!("already acknowledged by {operator}")));
        }
        let acknowledged = Entry::IncidentAcknowledged { incident: id.clone(), by: by.to_string() };
        if self.commit(now, acknowledged) {
            let incident = self.ledger.incidents.get(&id).cloned();
            let subject = format!("{id} acknowledged by {by}");
            self.notify(now, NoticeKind::IncidentAcknowledged, Importance::Info, incident.as_ref(), subject);
        }
        Ok(text_answer(format!("{id} acknowledged")))
    }

    fn require_active_run(&self, run: Option<RunId>) -> Result<RunId, Refusal> {
        let Some(run) = run else {
            let mut active = self.ledger.active_runs();
            let first = active.next().ok_or_else(|| refuse("not_now", "no run is active"))?;
            if active.next().is_none() {
                return Ok(first.id.clone());
            }
            let labels: Vec<String> =
                self.ledger.active_runs().map(|run| format!("{} ({})", run.id, run.scenario)).collect();
            let message = format!("{} runs are active: name one, or say --all: {}", labels.len(), labels.join(", "));
            return Err(refuse("several_runs", message));
        };
        match self.ledger.runs.get(&run) {
            Some(_) if self.ledger.is_active(&run) => Ok(run),
            Some(existing) if existing.ended.is_none() => {
                Err(refuse("not_now", format!("drill {run} gave way; it cleans up once the other run is over")))
            }
            Some(_) => Err(refuse("not_now", format!("run {run} has ended"))),
            None => Err(refuse("not_found", format!("there is no run {run}"))),
        }
    }

    fn require_step(&self, run: Option<RunId>, name: &StepName) -> Result<(RunId, usize), Refusal> {
        let id = self.require_active_run(run)?;
        let run = &self.ledger.runs[&id];
        if run.aborting.is_some() && !run.is_drill() {
            return Err(refuse("not_now", format!("run {id} is aborting")));
        }
        let (index, _) =
            find_step(run, name).ok_or_else(|| refuse("not_found", format!("run {id} has no step {name}")))?;
        Ok((id, index))
    }

    /// Returns the run that a task command refers to: the named one, else the active one, else the one that left the
    /// task open.
    fn find_task_run(&self, run: Option<RunId>, name: &StepName) -> Result<RunId, Refusal> {
        if let Some(run) = run {
            let exists = self.ledger.runs.contains_key(&run);
            return if exists { Ok(run) } else { Err(refuse("not_found", format!("there is no run {run}"))) };
        }
        let active = self.ledger.active_runs().filter(|run| run.index(name).is_some()).map(|run| run.id.clone());
        let mut active_ids: Vec<RunId> = active.collect();
        let mut open: Vec<RunId> =
            self.tasks().into_iter().filter(|task| task.step == *name).map(|task| task.run).collect();
        match (active_ids.len(), open.len()) {
            (1, _) => Ok(active_ids.remove(0)),
            (0, 1) => Ok(open.remove(0)),
            (0, 0) => Err(refuse("not_found", format!("no task {name} is open"))),
            _ => Err(refuse("not_found", format!("several runs left a task {name} open: name one with --run"))),
        }
    }
}

impl Runs {
    fn resume(&mut self, decider: &mut Decider, now: Now, by: Authorized<'_>) -> Result<Answer, Refusal> {
        if decider.journal.ledger.paused.is_none() {
            return Ok(text_answer("not paused"));
        }
        decider.journal.commit(now, Entry::Resumed { by: by.to_string() });
        self.drivers.iter_mut().for_each(|driver| restart_timeouts(now, driver));
        Ok(text_answer("resumed"))
    }

    fn resume_run(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        run: RunId,
    ) -> Result<Answer, Refusal> {
        let run = decider.journal.require_active_run(Some(run))?;
        if decider.journal.ledger.runs[&run].paused.is_none() {
            return Ok(Answer { text: format!("run {run} is not paused"), run: Some(run) });
        }
        decider.journal.commit(now, Entry::RunResumed { run: run.clone(), by: by.to_string() });
        if let Some(driver) = self.driver_mut(&run) {
            restart_timeouts(now, driver);
        }
        Ok(Answer { text: format!("run {run} goes on"), run: Some(run) })
    }

    /// Aborts each run independently, so that one past its point of no return does not block the others.
    fn abort_all(&mut self, decider: &mut Decider, now: Now, by: Authorized<'_>) -> Result<Answer, Refusal> {
        let run_ids: Vec<RunId> = decider.journal.ledger.active_runs().map(|run| run.id.clone()).collect();
        for_each_run(run_ids, "no run is active", |run| self.abort(decider, now, by, Some(run)))
    }

    fn step_retry_all(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        step: &StepName,
    ) -> Result<Answer, Refusal> {
        let is_stopped = |run: &&RunLedger| {
            run.index(step).is_some_and(|index| matches!(run.steps[index].state, StepState::Parked { .. }))
        };
        let run_ids: Vec<RunId> =
            decider.journal.ledger.active_runs().filter(is_stopped).map(|run| run.id.clone()).collect();
        let empty_message = format!("no step {step} is parked");
        for_each_run(run_ids, &empty_message, |run| self.step_retry(decider, now, by, Some(run), step))
    }

    fn abort(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        run: Option<RunId>,
    ) -> Result<Answer, Refusal> {
        let id = decider.journal.require_active_run(run)?;
        let run = &decider.journal.ledger.runs[&id];
        if run.aborting.is_some() {
            return Ok(Answer { text: format!("run {id} is aborting already"), run: Some(id) });
        }
        if run.is_drill() {
            return Ok(decider.journal.abort_drill(now, by, id));
        }
        if !run.stops.is_empty() && run.past_no_return() {
            return Ok(decider.journal.abandon_run(now, by, id));
        }
        // This includes a point of no return that was only observed, as after a manual promotion.
        let observed_past =
            run.stops.is_empty() && self.driver(&id).is_some_and(|driver| driver.observed_past_no_return(run));
        if run.past_no_return() || observed_past {
            let step = run.plan.point_of_no_return.as_ref().map_or("", StepName::as_str);
            return Err(refuse(
                "point_of_no_return",
                format!(
                    "run {id} is past its point of no return (step {step}): it can only go forward. \
                     `failoverd pause` stops it at the next step"
                ),
            ));
        }
        decider.journal.commit(now, Entry::RunAborting { run: id.clone(), by: by.to_string(), compensate: true });
        Ok(Answer { text: format!("aborting run {id}: what was done is undone, in the reverse order"), run: Some(id) })
    }

    /// Stops a step that is only waiting, so that an operator can retry or skip it. A change in flight is left to
    /// finish.
    fn interrupt(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        (id, index): (&RunId, usize),
    ) -> Result<(), Refusal> {
        let run = &decider.journal.ledger.runs[id];
        let (step, is_stopped) =
            (run.plan.steps[index].name.clone(), matches!(run.steps[index].state, StepState::Parked { .. }));
        let activity = self.driver_mut(id).map(|driver| &mut driver.steps[index]);
        let objection = match activity.as_ref().map(|activity| &activity.state) {
            _ if is_stopped => None,
            _ if run.is_drill() || run.steps[index].is_finished() => Some("is not parked"),
            Some(ActivityState::Calling { phase: Phase::Apply, .. }) => {
                Some("is not parked, and is sending its change: wait for the outcome")
            }
            Some(ActivityState::Calling { .. } | ActivityState::Backoff { .. } | ActivityState::Holding { .. }) => None,
            _ => Some("is not parked, and does not wait for its target"),
        };
        if let Some(objection) = objection {
            return Err(refuse("not_now", format!("step {step} {objection}")));
        }
        if let Some(ActivityState::Calling { call, .. }) =
            activity.map(|activity| std::mem::replace(&mut activity.state, ActivityState::Idle))
        {
            decider.journal.effects.push(crate::Effect::Cancel(call));
        }
        if !is_stopped {
            let reason = format!("interrupted by {by}");
            decider
                .journal
                .commit(now, Entry::StepParked { run: id.clone(), step, reason, guard: None, recheck: None });
        }
        Ok(())
    }

    fn step_retry(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        run: Option<RunId>,
        name: &StepName,
    ) -> Result<Answer, Refusal> {
        let (id, index) = decider.journal.require_step(run, name)?;
        self.interrupt(decider, now, by, (&id, index))?;
        decider.journal.commit(
            now,
            Entry::StepUnparked { run: id.clone(), step: name.clone(), by: by.to_string(), accepted: false },
        );
        if let Some(driver) = self.driver_mut(&id) {
            driver.steps[index] = crate::run::activity::Activity::idle();
        }
        Ok(Answer { text: format!("step {name} is tried again: it looks first"), run: Some(id) })
    }

    fn step_skip(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        run: Option<RunId>,
        name: &StepName,
    ) -> Result<Answer, Refusal> {
        let (id, index) = decider.journal.require_step(run, name)?;
        self.interrupt(decider, now, by, (&id, index))?;
        let end = StepEnd::Skipped { by: by.to_string() };
        self.end_step_manually(decider, now, &id, index, name, end);
        Ok(Answer { text: format!("step {name} skipped; the run goes on without it"), run: Some(id) })
    }

    fn step_approve(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        run: Option<RunId>,
        name: &StepName,
    ) -> Result<Answer, Refusal> {
        let (id, index) = decider.journal.require_step(run, name)?;
        let run = &decider.journal.ledger.runs[&id];
        let is_approval = matches!(run.plan.steps[index].work, Work::Approval { .. });
        let is_waiting = matches!(run.steps[index].state, StepState::Pending | StepState::Parked { .. });
        if !is_approval || !is_waiting || !run.is_ready(index) {
            return Err(refuse("not_now", format!("step {name} does not wait for an approval")));
        }
        self.end_step_manually(decider, now, &id, index, name, done(format!("approved by {by}"), false));
        Ok(Answer { text: format!("step {name} approved"), run: Some(id) })
    }

    /// Marks a task as done, also if its run has finished.
    fn step_done(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Authorized<'_>,
        run: Option<RunId>,
        name: &StepName,
        note: Option<&str>,
    ) -> Result<Answer, Refusal> {
        let id = decider.journal.find_task_run(run, name)?;
        let run = &decider.journal.ledger.runs[&id];
        let Some((index, _)) = find_step(run, name) else {
            return Err(refuse("not_found", format!("run {id} has no step {name}")));
        };
        let is_waiting = matches!(run.steps[index].state, StepState::Pending | StepState::Parked { .. });
        if !matches!(run.plan.steps[index].work, Work::Task { .. }) || !is_waiting || !run.is_ready(index) {
            return Err(refuse("not_now", format!("step {name} is no task that waits for somebody")));
        }
        crate::model::text::validate_note(note).map_err(|reason| refuse("bad_note", reason))?;
        let note = note.map(|note| format!(": {note}")).unwrap_or_default();
        self.end_step_manually(decider, now, &id, index, name, done(format!("done by {by}{note}"), false));
        Ok(Answer { text: format!("task {name} of run {id} is done"), run: Some(id) })
    }

    fn end_step_manually(
        &mut self,
        decider: &mut Decider,
        now: Now,
        run: &RunId,
        index: usize,
        step: &StepName,
        end: StepEnd,
    ) {
        let started = self.driver(run).and_then(|driver| driver.steps[index].started);
        let took = now.mono.since(started.unwrap_or(now.mono));
        let was_recovered = decider.journal.ledger.runs[run].is_recovered();
        decider.journal.commit(now, Entry::StepEnded { run: run.clone(), step: step.clone(), end, took });
        decider.journal.notify_recovery(now, run, was_recovered);
    }
}

/// Restarts the timeouts of waiting steps, because a pause does not count against them.
fn restart_timeouts(now: Now, driver: &mut Driver) {
    let is_waiting = |doing: &ActivityState| {
        matches!(
            doing,
            ActivityState::Unclear { .. }
                | ActivityState::Ready { .. }
                | ActivityState::Backoff { .. }
                | ActivityState::Asking { .. }
                | ActivityState::Holding { .. }
        )
    };
    for activity in driver.steps.iter_mut().filter(|activity| is_waiting(&activity.state)) {
        let timeout = activity.deadline.zip(activity.started).map(|(end, start)| end.since(start));
        activity.deadline = timeout.map(|timeout| now.mono + timeout);
    }
}

/// Applies `action` to each run. The command is refused only if it is refused for every run.
fn for_each_run(
    runs: Vec<RunId>,
    empty_message: &str,
    mut action: impl FnMut(RunId) -> Result<Answer, Refusal>,
) -> Result<Answer, Refusal> {
    let (mut messages, mut refused) = (Vec::new(), Vec::new());
    for run in runs {
        match action(run) {
            Ok(answer) => messages.push(answer.text),
            Err(refusal) => refused.push(refusal),
        }
    }
    match (messages.is_empty(), refused.first()) {
        (true, None) => Err(refuse("not_now", empty_message)),
        (true, Some(first)) if refused.len() == 1 => Err(first.clone()),
        (true, Some(first)) => Err(Refusal { code: first.code.clone(), message: join_messages(&refused) }),
        (false, None) => Ok(text_answer(messages.join("\n"))),
        (false, Some(_)) => Ok(text_answer(format!("{}\nrefused: {}", messages.join("\n"), join_messages(&refused)))),
    }
}

fn join_messages(refused: &[Refusal]) -> String {
    refused.iter().map(|refusal| refusal.message.as_str()).collect::<Vec<_>>().join("; ")
}

pub(crate) fn require_scenario(monitor: &Monitor, name: &ScenarioName) -> Result<ScenarioSettings, Refusal> {
    monitor.settings().scenario(name).cloned().ok_or_else(|| {
        let scenario_names: Vec<&str> =
            monitor.settings().scenarios.iter().map(|scenario| scenario.name.as_str()).collect();
        refuse("not_found", format!("there is no scenario {name}; there are: {}", scenario_names.join(", ")))
    })
}
