//! Policy: guards, deadlines, and the decision that follows.

use std::time::Duration;

use crate::decide::decider::Decider;
use crate::decide::held::Unproven;
use crate::detect::monitor::Monitor;
use crate::journal::book::Journal;
use crate::journal::incident::{Asked, Incident};
use crate::journal::run::RunLedger;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{
    Condition, Decision, HoldReason, HumanDuration, LossShown, Mode, MonoTime, Now, OnNoAnswer, Plan, ScenarioSettings,
    Truth, WallTime,
};
use crate::plan::critical_path;

/// From so many last looks in vain on, somebody should find out why.
const PAGED_LOOKS: u32 = 3;

/// One guard, looked at.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    /// Its stable name.
    pub(crate) name: &'static str,
    /// Why it does not let the scenario act; `None` where it does.
    pub(crate) holds: Option<HoldReason>,
    /// When time alone will let it pass.
    pub(crate) until: Option<MonoTime>,
}

impl Guard {
    pub(crate) fn new(name: &'static str, holds: Option<HoldReason>) -> Self {
        Self { name, holds, until: None }
    }

    pub(crate) fn timed(
        name: &'static str,
        now: MonoTime,
        until: Option<MonoTime>,
        reason: impl FnOnce() -> HoldReason,
    ) -> Self {
        let until = until.filter(|until| now < *until);
        Self { name, holds: until.map(|_| reason()), until }
    }
}

impl Journal {
    /// The mode that holds for a scenario: the daemon's (the one set at run time in place of the
    /// configuration's), or the scenario's own where that is more careful.
    pub(crate) fn mode_of(&self, scenario: &ScenarioSettings) -> Mode {
        self.daemon_mode().max(scenario.mode)
    }

    /// The mode of the whole daemon: the one that was set at run time, else the configuration's.
    pub(crate) fn daemon_mode(&self) -> Mode {
        match &self.ledger.mode {
            Some((mode, _)) if self.ledger.mode_is_bound => self.settings.mode.max(*mode),
            Some((mode, _)) => *mode,
            None => self.settings.mode,
        }
    }

    /// Does a question to people stand? No change of the mode answers it.
    pub(crate) fn is_asked(&self, incident: &Incident) -> bool {
        let service = self.settings.scenario(&incident.scenario).map(|scenario| &scenario.service);
        let stands = |asked: &Asked| service.is_some_and(|service| self.ledger.is_next_of(service, asked.epoch));
        incident.asked.as_ref().is_some_and(|asked| !asked.for_quorum && stands(asked))
    }

    /// The plan's critical path: by measured times where there are enough, else by estimates.
    pub(crate) fn budget(&self, plan: &Plan) -> Duration {
        let path = critical_path(plan, |step| {
            self.ledger.measured(&plan.name, &step.name, &step.work.kind()).unwrap_or(step.estimate.get())
        });
        path.total
    }

    /// The last moment to decide, so that the plan still meets the RTO.
    pub(crate) fn decide_by(&self, scenario: &ScenarioSettings, outage_start: WallTime) -> WallTime {
        let deadline = outage_start + scenario.rto.get();
        let budget = scenario
            .plan
            .as_ref()
            .and_then(|plan| self.settings.plan(plan))
            .map_or(Duration::ZERO, |plan| self.budget(plan).saturating_mul(self.settings.safety_percent) / 100);
        deadline.minus(budget)
    }

    /// What is left until the last moment to decide, whatever the wall clock did meanwhile.
    pub(crate) fn left_to_decide(&self, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> Duration {
        let decide_by = self.decide_by(scenario, incident.outage_start);
        match self.times.since_outage(&incident.id, now.mono) {
            Some(passed) => decide_by.since(incident.outage_start).saturating_sub(passed),
            None => decide_by.since(now.wall),
        }
    }
}

impl Journal {
    /// A run that a last look ended (the primary answered) does not count, nor does it hide one before it that did.
    fn already_run(&self, incident: Option<&Incident>) -> Guard {
        let ended = |run: &&RunLedger| run.counts() && run.ended.is_some();
        let already = incident.and_then(|incident| {
            let newest = incident.run.as_ref().and_then(|run| self.ledger.runs.get(run))?;
            if newest.ended.is_none() || ended(&newest) {
                return Some(newest).filter(ended);
            }
            self.ledger.runs_of(&incident.id).find(ended)
        });
        let already = already.map(|run| HoldReason::AlreadyRun { run: run.id.clone(), left: false });
        // Only where the way back leads through us it is known that it was not taken.
        let knows = incident
            .and_then(|incident| self.settings.scenario(&incident.scenario))
            .is_some_and(|scenario| scenario.failback.is_some());
        let left = incident.filter(|_| knows).and_then(|incident| incident.left_by.clone());
        let left = left.map(|run| HoldReason::AlreadyRun { run, left: true });
        Guard::new("already_run", already.or(left))
    }
}

impl Monitor {
    pub(crate) fn grace(&self, now: Now) -> Guard {
        let until = self.started.mono + self.settings.startup_grace.get();
        Guard::timed("startup_grace", now.mono, Some(until), || HoldReason::StartupGrace { until: now.wall_of(until) })
    }

    /// S5: no promotion while the lag is unknown or above the RPO, unless a person allowed that loss.
    pub(crate) fn data_loss(
        &self,
        scenario: &ScenarioSettings,
        now: MonoTime,
        allowed: Option<(HumanDuration, LossShown)>,
    ) -> Option<HoldReason> {
        let predicted = self.predicted_loss(scenario, now);
        if let Err(foreign @ Unproven::OtherCluster { .. }) = predicted {
            // That is no loss to be accepted, nor one to have no objective for: its data is not in there.
            return Some(foreign.into());
        }
        let rpo = scenario.rpo.filter(|_| !is_broken(Sabotage::RpoGuard))?;
        let most = allowed.map_or(rpo, |(loss, _)| rpo.max(loss));
        match predicted {
            Ok(Some((predicted, probe))) if predicted > most => Some(HoldReason::LagAboveRpo { probe, predicted, rpo }),
            Ok(_) => None,
            // Whoever allows a loss in seconds while nobody knows the loss, has allowed any. Whoever was
            // shown a number has not.
            Err(_) if allowed.is_some_and(|(_, shown)| shown == LossShown::Unknown) => None,
            Err(unproven) => Some(unproven.into()),
        }
    }

    /// What a person who allows a loss now is shown.
    pub(crate) fn loss_shown(&self, scenario: &ScenarioSettings, now: MonoTime) -> LossShown {
        if self.predicted_loss(scenario, now).is_err() { LossShown::Unknown } else { LossShown::Known }
    }
}

impl Decider {
    /// Every guard of a scenario, in the order in which they are asked.
    pub(crate) fn guards(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
    ) -> Vec<Guard> {
        self.ask_guards(now, index, scenario, incident, false)
    }

    /// The same, or only up to the first that holds: what comes after it is not asked for nothing, for each of a
    /// thousand services that wait.
    fn ask_guards(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
        up_to_first: bool,
    ) -> Vec<Guard> {
        let state = &self.scenarios[index];
        let rest: [&dyn Fn() -> Vec<Guard>; 9] = [
            &|| vec![self.journal.already_run(incident)],
            &|| vec![self.is_met(now, index, scenario), self.monitor.grace(now)],
            &|| {
                let (flaps, steady) = self.monitor.flap_hold(now, scenario).unzip();
                vec![Guard { name: "flapping", holds: flaps, until: steady }, self.confirming(now, index, scenario)]
            },
            &|| vec![Guard::new("replicas", self.monitor.replica_veto(now, scenario))],
            &|| self.correlation_guards(now, index, scenario, incident),
            &|| self.target_guards(now, scenario, incident, state.is_alone),
            &|| {
                std::iter::once(self.after(scenario, now)).chain(self.journal.limits(now, scenario, incident)).collect()
            },
            &|| {
                let answered = incident.and_then(|incident| incident.answered.as_ref());
                let denied = answered.filter(|answer| !answer.approved);
                vec![Guard::new("denied", denied.map(|answer| HoldReason::Denied { by: answer.by.clone() }))]
            },
            &|| {
                let what = || {
                    format!("without the cluster only a person starts a run: `failoverd failover {}`", scenario.name)
                };
                self.journal
                    .is_apart()
                    .then(|| Guard::new("cluster", Some(HoldReason::StateInDoubt { what: what() })))
                    .into_iter()
                    .collect()
            },
        ];
        let mut guards = self.standing_guards(now, scenario);
        for more in rest {
            if up_to_first && guards.iter().any(|guard| guard.holds.is_some()) {
                break;
            }
            guards.extend(more());
        }
        guards
    }

    fn is_met(&self, now: Now, index: usize, scenario: &ScenarioSettings) -> Guard {
        let unmet = match self.scenarios[index].truth {
            Truth::True => None,
            Truth::False => Some(HoldReason::Quiet { condition: scenario.when.to_string() }),
            Truth::Unknown => {
                Some(HoldReason::Inconclusive { why: self.monitor.why_unknown(&scenario.when, now.mono) })
            }
        };
        Guard::new("condition", unmet)
    }

    fn confirming(&self, now: Now, index: usize, scenario: &ScenarioSettings) -> Guard {
        let state = &self.scenarios[index];
        let confirmed = state.held_since.map(|since| since + scenario.confirm_for.get()).max(state.not_before);
        let until = confirmed.map_or(now.wall, |at| now.wall_of(at));
        Guard::timed("confirming", now.mono, confirmed, || match self.journal.notices[index].failed_prechecks {
            ..PAGED_LOOKS => HoldReason::Confirming { until },
            times => HoldReason::LooksInVain { times, until },
        })
    }

    /// The guards that hold for everything, also for what a person starts by hand.
    pub(crate) fn standing_guards(&self, now: Now, scenario: &ScenarioSettings) -> Vec<Guard> {
        let no_plan = scenario.plan.as_ref().is_none_or(|plan| !self.hashes.contains_key(plan));
        let ending = self.journal.ending.then(|| "the daemon is ending".to_owned());
        let doubt = self.journal.doubt.clone().or(ending).map(|what| HoldReason::StateInDoubt { what });
        // A drill gives way.
        let active = match self.journal.one_at_a_time {
            true => self.journal.ledger.active_runs().find(|run| !run.is_drill()),
            // Its service may have another name since the run began.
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
            Guard::timed("tilt", now.mono, self.monitor.tilt_until, || HoldReason::Tilt {
                until: self.monitor.tilt_until.map_or(now.wall, |at| now.wall_of(at)),
            }),
            Guard::new("paused", paused),
        ]
    }

    /// Is there something healthy to fail over to, and is its data fresh enough? `by_person`: by the
    /// vantages that are left, where somebody who knows that some are missing decides.
    pub(crate) fn target_guards(
        &self,
        now: Now,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
        by_person: bool,
    ) -> Vec<Guard> {
        let truth = |condition: &Condition| match by_person {
            true => self.monitor.truth_by_those_left(condition, now.mono),
            false => self.monitor.truth(condition, now.mono),
        };
        let vetoed = scenario.unless.iter().find(|veto| truth(veto) != Truth::False);
        let vetoed = vetoed.map(|veto| HoldReason::Vetoed { condition: veto.to_string() });
        let unhealthy = scenario.requires.iter().find(|needed| truth(needed) != Truth::True);
        let unhealthy = unhealthy.map(|needed| Condition::Not(Box::new(needed.clone())).to_string());
        let unhealthy = unhealthy.map(|condition| HoldReason::StandbyUnhealthy { condition });
        let allowed = incident
            .and_then(|incident| self.consent(now, scenario, incident))
            .and_then(|consent| Some((consent.allow_data_loss?, consent.loss_shown)));
        vec![
            Guard::new("unless", vetoed),
            Guard::new("standby", unhealthy),
            Guard::new("data_loss", self.monitor.data_loss(scenario, now.mono, allowed)),
        ]
    }

    /// What policy says, and when time alone may change it.
    pub(crate) fn decide(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: &Incident,
    ) -> (Decision, Option<MonoTime>) {
        let guards = self.ask_guards(now, index, scenario, Some(incident), true);
        let wake = guards.iter().filter_map(|guard| guard.until).min();
        if let Some(reason) = guards.into_iter().find_map(|guard| guard.holds) {
            return (Decision::Hold(reason), wake);
        }
        let mode = self.journal.mode_of(scenario);
        if mode == Mode::AlertOnly {
            return (Decision::Alert, wake);
        }
        // S4: by what is left of a quorum it acts for a person only.
        let is_alone = self.scenarios[index].is_alone;
        let approved = self.consent(now, scenario, incident).is_some();
        if approved || (mode == Mode::Auto && !is_alone && !self.journal.is_asked(incident)) {
            return (Decision::Act, wake);
        }
        let left = self.journal.left_to_decide(now, scenario, incident);
        if !left.is_zero() {
            return (Decision::AskApproval { until: now.wall + left }, Some(now.mono + left));
        }
        match scenario.on_no_answer {
            _ if is_alone => (
                Decision::Hold(HoldReason::NoQuorum { why: self.monitor.why_no_quorum(&scenario.when, now.mono) }),
                wake,
            ),
            OnNoAnswer::Failover => (Decision::Act, wake),
            OnNoAnswer::Hold => (Decision::Hold(HoldReason::NoAnswer), wake),
        }
    }
}
