//! Policy: guards, deadlines, and the resulting decision.

use std::time::Duration;

use crate::decide::decider::Decider;
use crate::decide::replication::replica_veto::replica_veto;
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::UnknownLoss;
use crate::journal::state::incident::{ApprovalRequest, Incident};
use crate::journal::state::run::RunLedger;
use crate::journal::writer::Journal;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Condition, Decision, HoldReason, HumanDuration, LossShown, Mode, MonoTime, Now, OnNoAnswer, Plan, ScenarioSettings,
    Truth, WallTime,
};
use crate::plan::critical_path;

/// Number of consecutive failed prechecks at which an operator is paged.
const PRECHECK_PAGE_THRESHOLD: u32 = 3;

/// The result of evaluating one guard.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    /// The guard's stable name.
    pub(crate) name: &'static str,
    /// The reason that it blocks the scenario, or `None` if it passes.
    pub(crate) hold_reason: Option<HoldReason>,
    /// The time at which it passes without any other change.
    pub(crate) until: Option<MonoTime>,
}

impl Guard {
    pub(crate) fn new(name: &'static str, hold_reason: Option<HoldReason>) -> Self {
        Self { name, hold_reason, until: None }
    }

    pub(crate) fn timed(
        name: &'static str,
        now: MonoTime,
        until: Option<MonoTime>,
        reason: impl FnOnce() -> HoldReason,
    ) -> Self {
        let until = until.filter(|until| now < *until);
        Self { name, hold_reason: until.map(|_| reason()), until }
    }
}

impl Journal {
    /// Returns a scenario's effective mode: the more conservative of the daemon's mode and the scenario's own.
    pub(crate) fn effective_mode(&self, scenario: &ScenarioSettings) -> Mode {
        self.daemon_mode().max(scenario.mode)
    }

    /// Returns the daemon's mode: the one set at run time, or else the configured one.
    pub(crate) fn daemon_mode(&self) -> Mode {
        match &self.ledger.mode {
            Some((mode, _)) if self.ledger.mode_is_bound => self.settings.mode.max(*mode),
            Some((mode, _)) => *mode,
            None => self.settings.mode,
        }
    }

    /// True if the incident has a current approval request. A change of mode does not answer it.
    pub(crate) fn has_approval_request(&self, incident: &Incident) -> bool {
        let service = self.settings.scenario(&incident.scenario).map(|scenario| &scenario.service);
        let is_current = |request: &ApprovalRequest| {
            service.is_some_and(|service| self.ledger.is_epoch_current(service, request.epoch))
        };
        incident.asked.as_ref().is_some_and(|request| !request.for_quorum && is_current(request))
    }

    /// Returns the length of the plan's critical path, using measured durations where there are enough samples and
    /// estimates otherwise.
    pub(crate) fn plan_duration(&self, plan: &Plan) -> Duration {
        let path = critical_path(plan, |step| {
            self.ledger.measured_p95(&plan.name, &step.name, &step.work.kind()).unwrap_or(step.estimate.get())
        });
        path.total
    }

    /// Returns the latest decision time at which the plan still meets the RTO.
    pub(crate) fn decide_by(&self, scenario: &ScenarioSettings, outage_start: WallTime) -> WallTime {
        let deadline = outage_start + scenario.rto.get();
        let budget =
            scenario.plan.as_ref().and_then(|plan| self.settings.plan(plan)).map_or(Duration::ZERO, |plan| {
                self.plan_duration(plan).saturating_mul(self.settings.safety_percent) / 100
            });
        deadline.minus(budget)
    }

    /// Returns the time left until the decision deadline, unaffected by wall-clock jumps.
    pub(crate) fn time_to_decide(&self, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> Duration {
        let decide_by = self.decide_by(scenario, incident.outage_start);
        match self.times.since_outage(&incident.id, now.mono) {
            Some(elapsed) => decide_by.since(incident.outage_start).saturating_sub(elapsed),
            None => decide_by.since(now.wall),
        }
    }
}

impl Journal {
    /// A run that a precheck ended (the primary responded) does not count, and does not hide an earlier run that does.
    fn already_run_guard(&self, incident: Option<&Incident>) -> Guard {
        let ended = |run: &&RunLedger| run.counts() && run.ended.is_some();
        let already = incident.and_then(|incident| {
            let newest = incident.run.as_ref().and_then(|run| self.ledger.runs.get(run))?;
            if newest.ended.is_none() || ended(&newest) {
                return Some(newest).filter(ended);
            }
            self.ledger.runs_of(&incident.id).find(ended)
        });
        let already = already.map(|run| HoldReason::AlreadyRun { run: run.id.clone(), left: false });
        // Only with a failback plan can the daemon know that the service has not failed back.
        let has_failback = incident
            .and_then(|incident| self.settings.scenario(&incident.scenario))
            .is_some_and(|scenario| scenario.failback.is_some());
        let moved_away = incident.filter(|_| has_failback).and_then(|incident| incident.left_by.clone());
        let moved_away = moved_away.map(|run| HoldReason::AlreadyRun { run, left: true });
        Guard::new("already_run", already.or(moved_away))
    }
}

pub(crate) fn startup_grace_guard(monitor: &Monitor, now: Now) -> Guard {
    let until = monitor.started().mono + monitor.settings().startup_grace.get();
    Guard::timed("startup_grace", now.mono, Some(until), || HoldReason::StartupGrace { until: now.wall_of(until) })
}

/// Enforces S5: no promotion while the lag is unknown or above the RPO, unless an operator accepted that loss.
pub(crate) fn data_loss_hold(
    monitor: &Monitor,
    scenario: &ScenarioSettings,
    now: MonoTime,
    allowed: Option<(HumanDuration, LossShown)>,
) -> Option<HoldReason> {
    let predicted = monitor.predicted_loss(scenario, now);
    if let Err(foreign @ UnknownLoss::OtherCluster { .. }) = predicted {
        // The standby holds different data. This cannot be accepted as a loss, and it blocks even without an RPO.
        return Some(foreign.into());
    }
    let rpo = scenario.rpo.filter(|_| !is_broken(Sabotage::RpoGuard))?;
    let max_loss = allowed.map_or(rpo, |(loss, _)| rpo.max(loss));
    match predicted {
        Ok(Some((predicted, probe))) if predicted > max_loss => Some(HoldReason::LagAboveRpo { probe, predicted, rpo }),
        Ok(_) => None,
        // An operator who accepts a loss while the loss is unknown has accepted any loss. One who was shown a
        // number has not.
        Err(_) if allowed.is_some_and(|(_, shown)| shown == LossShown::Unknown) => None,
        Err(error) => Some(error.into()),
    }
}

impl Decider {
    /// Evaluates all guards of a scenario, in order.
    pub(crate) fn guards(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
    ) -> Vec<Guard> {
        self.evaluate_guards(now, index, scenario, incident, false)
    }

    /// Evaluates the guards, optionally stopping at the first that blocks. That saves work when thousands of services
    /// are waiting.
    fn evaluate_guards(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
        short_circuit: bool,
    ) -> Vec<Guard> {
        let state = &self.scenarios[index];
        let stages: [&dyn Fn() -> Vec<Guard>; 9] = [
            &|| vec![self.journal.already_run_guard(incident)],
            &|| vec![self.condition_guard(now, index, scenario), startup_grace_guard(&self.monitor, now)],
            &|| {
                let (flaps, steady) = self.monitor.flap_hold(now, scenario).unzip();
                vec![
                    Guard { name: "flapping", hold_reason: flaps, until: steady },
                    self.confirmation_guard(now, index, scenario),
                ]
            },
            &|| vec![Guard::new("replicas", replica_veto(&self.monitor, now, scenario))],
            &|| self.correlation_guards(now, index, scenario, incident),
            &|| self.target_guards(now, scenario, incident, state.lacks_quorum),
            &|| {
                std::iter::once(self.dependency_guard(scenario, now))
                    .chain(self.journal.limit_guards(now, scenario, incident))
                    .collect()
            },
            &|| {
                let answered = incident.and_then(|incident| incident.answered.as_ref());
                let denied = answered.filter(|response| !response.approved);
                vec![Guard::new("denied", denied.map(|response| HoldReason::Denied { by: response.by.clone() }))]
            },
            &|| {
                let detail = || {
                    format!("without the cluster only a person starts a run: `failoverd failover {}`", scenario.name)
                };
                self.journal
                    .is_standalone()
                    .then(|| Guard::new("cluster", Some(HoldReason::StateInDoubt { what: detail() })))
                    .into_iter()
                    .collect()
            },
        ];
        let mut guards = self.base_guards(now, scenario);
        for stage in stages {
            if short_circuit && guards.iter().any(|guard| guard.hold_reason.is_some()) {
                break;
            }
            guards.extend(stage());
        }
        guards
    }

    fn condition_guard(&self, now: Now, index: usize, scenario: &ScenarioSettings) -> Guard {
        let unmet = match self.scenarios[index].truth {
            Truth::True => None,
            Truth::False => Some(HoldReason::Quiet { condition: scenario.when.to_string() }),
            Truth::Unknown => {
                Some(HoldReason::Inconclusive { why: self.monitor.describe_unknown(&scenario.when, now.mono) })
            }
        };
        Guard::new("condition", unmet)
    }

    fn confirmation_guard(&self, now: Now, index: usize, scenario: &ScenarioSettings) -> Guard {
        let state = &self.scenarios[index];
        let confirmed = state.met_since.map(|since| since + scenario.confirm_for.get()).max(state.not_before);
        let until = confirmed.map_or(now.wall, |at| now.wall_of(at));
        Guard::timed("confirming", now.mono, confirmed, || match self.journal.notices[index].failed_prechecks {
            ..PRECHECK_PAGE_THRESHOLD => HoldReason::Confirming { until },
            attempts => HoldReason::LooksInVain { times: attempts, until },
        })
    }

    /// Returns the guards that apply to every run, including manual ones.
    pub(crate) fn base_guards(&self, now: Now, scenario: &ScenarioSettings) -> Vec<Guard> {
        let no_plan = scenario.plan.as_ref().is_none_or(|plan| !self.plan_hashes.contains_key(plan));
        let shutting_down = self.journal.shutting_down.then(|| "the daemon is ending".to_owned());
        let doubt =
            self.journal.doubt.clone().or(shutting_down).map(|detail| HoldReason::StateInDoubt { what: detail });
        // A drill does not block, because it is preempted.
        let active = match self.journal.serial_runs_only {
            true => self.journal.ledger.active_runs().find(|run| !run.is_drill()),
            // The service may have been renamed since the run started.
            false => self.journal.ledger.active_run_of(&scenario.service).or_else(|| {
                let run = self.journal.ledger.open_incident(&scenario.name)?.run.as_ref()?;
                self.journal.ledger.runs.get(run).filter(|run| self.journal.ledger.is_active(&run.id))
            }),
        };
        let active = active.map(|run| HoldReason::RunActive { run: run.id.clone() });
        let paused = self.journal.ledger.paused.clone().map(|by| HoldReason::Paused { by });
        vec![
            Guard::new("plan", no_plan.then_some(HoldReason::NoPlan)),
            Guard::new("state", doubt),
            Guard::new("run_active", active),
            Guard::timed("tilt", now.mono, self.monitor.tilt_until(), || HoldReason::Tilt {
                until: self.monitor.tilt_until().map_or(now.wall, |at| now.wall_of(at)),
            }),
            Guard::new("paused", paused),
        ]
    }

    /// Checks that the target is healthy and its data is fresh enough. With `without_quorum`, conditions are evaluated
    /// from the remaining vantages, for an operator who knows that some are missing.
    pub(crate) fn target_guards(
        &self,
        now: Now,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
        without_quorum: bool,
    ) -> Vec<Guard> {
        let truth = |condition: &Condition| match without_quorum {
            true => self.monitor.truth_without_quorum(condition, now.mono),
            false => self.monitor.truth(condition, now.mono),
        };
        let vetoed = scenario.unless.iter().find(|veto| truth(veto) != Truth::False);
        let vetoed = vetoed.map(|veto| HoldReason::Vetoed { condition: veto.to_string() });
        let unhealthy = scenario.requires.iter().find(|requirement| truth(requirement) != Truth::True);
        let unhealthy = unhealthy.map(|requirement| Condition::Not(Box::new(requirement.clone())).to_string());
        let unhealthy = unhealthy.map(|condition| HoldReason::StandbyUnhealthy { condition });
        let allowed = incident
            .and_then(|incident| self.authorization(now, scenario, incident))
            .and_then(|authorization| Some((authorization.allow_data_loss?, authorization.loss_shown)));
        vec![
            Guard::new("unless", vetoed),
            Guard::new("standby", unhealthy),
            Guard::new("data_loss", data_loss_hold(&self.monitor, scenario, now.mono, allowed)),
        ]
    }

    /// Returns the decision, and the time at which it may change without new events.
    pub(crate) fn decide(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: &Incident,
    ) -> (Decision, Option<MonoTime>) {
        let guards = self.evaluate_guards(now, index, scenario, Some(incident), true);
        let wake = guards.iter().filter_map(|guard| guard.until).min();
        if let Some(reason) = guards.into_iter().find_map(|guard| guard.hold_reason) {
            return (Decision::Hold(reason), wake);
        }
        let mode = self.journal.effective_mode(scenario);
        if mode == Mode::AlertOnly {
            return (Decision::Alert, wake);
        }
        // S4: without a quorum, only an approval starts a run.
        let lacks_quorum = self.scenarios[index].lacks_quorum;
        let approved = self.authorization(now, scenario, incident).is_some();
        if approved || (mode == Mode::Auto && !lacks_quorum && !self.journal.has_approval_request(incident)) {
            return (Decision::Act, wake);
        }
        let remaining = self.journal.time_to_decide(now, scenario, incident);
        if !remaining.is_zero() {
            return (Decision::AskApproval { until: now.wall + remaining }, Some(now.mono + remaining));
        }
        match scenario.on_no_answer {
            _ if lacks_quorum => (
                Decision::Hold(HoldReason::NoQuorum { why: self.monitor.describe_no_quorum(&scenario.when, now.mono) }),
                wake,
            ),
            OnNoAnswer::Failover => (Decision::Act, wake),
            OnNoAnswer::Hold => (Decision::Hold(HoldReason::NoAnswer), wake),
        }
    }
}
