//! Starting a drill: the guards of the real thing, and its own. What it may touch is told by
//! [`stand_ins`](super::stand_ins).

use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::event::rights::Allowed;
use crate::event::{Answer, Refusal, refuse};
use crate::journal::book::Journal;
use crate::model::{
    Condition, DrillSettings, DrillTarget, DrillVerdict, Given, HumanDuration, Mode, Now, Plan, PlanName, RunId,
    ScenarioSettings, Settings, StepName, Trigger, Truth,
};
use crate::plan::critical_path;
use crate::run::Runs;
use crate::run::driver::NewRun;
use crate::run::stand_ins::lacks_stand_in;

impl DrillSettings {
    /// Is the step one of those, or does it come from one, that are harmless as they are?
    pub fn is_as_is(&self, step: &StepName) -> bool {
        self.as_is.iter().any(|named| is_or_comes_from(step, named.as_str()))
    }
}

/// Is the step this one, or one of those that this one stands for (`for_each`, `run_plan`)?
pub fn is_or_comes_from(step: &StepName, named: &str) -> bool {
    step.as_str().strip_prefix(named).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl Settings {
    /// What a plan is rehearsed for: the scenario that names it, the most severe first.
    pub fn scenario_of_plan(&self, plan: &PlanName) -> Option<&ScenarioSettings> {
        self.scenarios.iter().find(|scenario| scenario.plan.as_ref() == Some(plan))
    }
}

impl Runs {
    /// `failoverd drill`.
    pub(crate) fn drill_by_hand(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: Allowed<'_>,
        plan: &PlanName,
        target: Option<&DrillTarget>,
    ) -> Result<Answer, Refusal> {
        let drill = decider.monitor.choose_drill(plan, target)?.clone();
        let run = self.start_drill(decider, now, by.name(), &drill)?;
        let text = format!("run {run} started: a drill of {plan} on {}", drill.terms.target);
        Ok(Answer { text, run: Some(run) })
    }

    /// Starts a drill, where the guards of the real thing and its own let it.
    pub(crate) fn start_drill(
        &mut self,
        decider: &mut Decider,
        now: Now,
        by: &str,
        drill: &DrillSettings,
    ) -> Result<RunId, Refusal> {
        let known = decider.monitor.settings.scenario_of_plan(&drill.plan.name).cloned();
        let scenario = known.unwrap_or_else(|| decider.monitor.scenario_of(&drill.plan));
        let touching = lacks_stand_in(&decider.monitor.settings, drill, &self.facts);
        if let Some(why) = touching.or_else(|| decider.keeps_from_drill(now, &scenario, drill)) {
            return Err(refuse("guard", why));
        }
        let plan = drill.plan.with(&Given::new()).map_err(|why| refuse("guard", why))?;
        let trigger = Trigger::Drill { by: by.to_owned(), terms: Box::new(drill.terms.clone()) };
        let new = NewRun { scenario: &scenario, incident: None, trigger, plan, kind: drill.kind };
        let run = self.start_plan(decider, now, new);
        run.ok_or_else(|| refuse("guard", "the run could not be started; see `failoverd explain`"))
    }
}

impl Monitor {
    fn choose_drill<'a>(&'a self, plan: &PlanName, target: Option<&DrillTarget>) -> Result<&'a DrillSettings, Refusal> {
        let all = &self.settings.drills;
        if self.settings.plan(plan).is_none() {
            let known: Vec<&str> = self.settings.plans.iter().map(|plan| plan.name.as_str()).collect();
            return Err(refuse("not_found", format!("there is no plan {plan}; there are: {}", known.join(", "))));
        }
        let targets: Vec<&str> = all.of(plan).map(|drill| drill.terms.target.as_str()).collect();
        let found = match (target, targets.as_slice()) {
            (Some(target), _) => all.find(plan, target),
            (None, [_]) => all.of(plan).next(),
            (None, _) => None,
        };
        found.ok_or_else(|| match (target, targets.is_empty()) {
            (_, true) => {
                let what = format!("plan {plan} has no drill: add [plans.{plan}.drills.NAME] to the configuration");
                refuse("not_found", what)
            }
            (Some(target), false) => {
                let what = format!("plan {plan} has no drill on {target}; there is: {}", targets.join(", "));
                refuse("not_found", what)
            }
            (None, false) => refuse("guard", format!("name one of its targets with --target: {}", targets.join(", "))),
        })
    }
}

impl Decider {
    /// Why a drill must not begin now.
    fn keeps_from_drill(&self, now: Now, scenario: &ScenarioSettings, drill: &DrillSettings) -> Option<String> {
        if self.journal.is_apart() {
            return Some("this member leads without the cluster".into());
        }
        if self.journal.mode_of(scenario) == Mode::AlertOnly {
            return Some("alert-only: `failoverd mode approve` first, or change the mode in the configuration".into());
        }
        if let Some(open) = self.journal.ledger.open_incidents().next() {
            return Some(format!("incident {} of {} is open", open.id, open.scenario));
        }
        if let Some(run) = self.journal.ledger.active_runs().next() {
            return Some(format!("run {} is active", run.id));
        }
        if let Some(run) = self.journal.ledger.waiting_drill() {
            return Some(format!("drill {} gave way and has not cleaned up yet", run.id));
        }
        let local = drill.schedule.as_ref().and_then(|schedule| schedule.local(now.wall)).unwrap_or_else(|| utc(now));
        if let Some(window) = drill.blocked.iter().find(|window| window.holds(&local)) {
            return Some(format!("no drill of it is begun from {window}"));
        }
        let mut guards = self.standing_guards(now, scenario);
        guards.extend(self.target_guards(now, scenario, None, false));
        if let Some(reason) = guards.into_iter().find_map(|guard| guard.holds) {
            return Some(reason.to_string());
        }
        let alarm = drill.terms.stop_when.iter().find(|alarm| self.monitor.truth(alarm, now.mono) != Truth::False)?;
        Some(match self.monitor.truth(alarm, now.mono) {
            Truth::Unknown => format!("it cannot be told whether {alarm}, which stops it"),
            _ => format!("{alarm}, which stops it"),
        })
    }
}

impl Journal {
    /// A person stops a drill. What it changed is a stand-in's, so that no point is one of no return.
    pub(crate) fn abort_drill(&mut self, now: Now, by: Allowed<'_>, id: RunId) -> Answer {
        if self.judge_drill(now, &id, DrillVerdict::Aborted { reason: format!("by {by}") }) {
            let text = format!("aborting drill {id}: it cleans up now");
            return Answer { text, run: Some(id) };
        }
        Answer { text: format!("drill {id} is over, and cleans up"), run: Some(id) }
    }
}

fn utc(now: Now) -> jiff::Zoned {
    jiff::Timestamp::from_millisecond(now.wall.0)
        .unwrap_or(jiff::Timestamp::UNIX_EPOCH)
        .to_zoned(jiff::tz::TimeZone::UTC)
}

/// How long the rehearsed part of a drill is expected to take.
pub(crate) fn expected(drill: &DrillSettings) -> std::time::Duration {
    critical_path(&drill.plan, |step| step.estimate.get()).total
}

impl Monitor {
    /// What stands for the scenario of a plan that none names.
    pub(crate) fn scenario_of(&self, plan: &Plan) -> ScenarioSettings {
        let estimate = || crate::plan::critical_path(plan, |step| step.estimate.get()).total;
        ScenarioSettings {
            name: plan.name.as_str().into(),
            severity: crate::model::Severity("by hand".into()),
            service: self.settings.name.as_str().into(),
            mode: Mode::Auto,
            on_no_answer: crate::model::OnNoAnswer::Hold,
            when: Condition::Any(Vec::new()),
            unless: Vec::new(),
            requires: Vec::new(),
            confirm_for: HumanDuration::ZERO,
            local_failover_first: None,
            rto: plan.rto.unwrap_or_else(|| HumanDuration(estimate())),
            rpo: None,
            replication: Vec::new(),
            replica_veto: false,
            approvals: 1,
            failback: None,
            fence_returned: None,
            watches_after: None,
            plan: Some(plan.name.clone()),
        }
    }
}
