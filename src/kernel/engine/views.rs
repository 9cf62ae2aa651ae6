//! Builds the status views from the engine's state.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use crate::decide::decider::Decider;
use crate::detect::monitor::Monitor;
use crate::detect::voting::verdict::ProbeStatus;
use crate::engine::Engine;
use crate::journal::state::compacted::{CompactedMap, Keyed};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::{
    Applied, BallotVote, Health, HumanDuration, IncidentId, Now, Phase, ProbeName, RunId, ScenarioName,
    ScenarioSettings, StepEnd, Verdict, Work,
};
use crate::report::incident::time_breakdown;
use crate::report::incident_context::IncidentContext;
use crate::report::scorecard::{Scorecard, scorecard};
use crate::report::view::{
    ApprovalView, GuardView, IncidentView, Page, ProbeView, RunView, ScenarioView, StatusView, StepStateView, StepView,
    TimelineView, VantageView,
};
use crate::run::Runs;
use crate::run::activity::{Activity, ActivityState};
use crate::run::guards::precheck::Precheck;

impl Engine {
    /// Returns a probe's current vote and verdict, or `None` if there is no such probe.
    pub fn probe_status(&self, now: Now, probe: &ProbeName) -> Option<ProbeStatus> {
        let index = self.decider.monitor.index_of(probe)?;
        Some(ProbeStatus {
            vote: self.decider.monitor.detector_at(index).health(),
            verdict: self.decider.monitor.verdict(index, now.mono).health(),
        })
    }

    /// Returns this daemon's votes, as published to other vantages.
    pub fn own_votes(&self, now: Now) -> Vec<BallotVote> {
        self.decider.monitor.local_votes(now)
    }

    /// Returns the scorecard of alert-only mode.
    pub fn scorecard(&self, page: &Page) -> Scorecard {
        scorecard(&self.decider.journal.ledger, page)
    }

    /// Returns the daemon's overall status.
    pub fn status(&self, now: Now) -> StatusView {
        let runs = self.active_runs(now);
        let scenarios = self.decider.monitor.settings().scenarios.iter().enumerate();
        let scenarios = scenarios.filter(|(_, scenario)| !self.decider.is_dormant(scenario));
        let scenarios: Vec<ScenarioView> = scenarios.map(|(index, _)| self.decider.scenario_view(now, index)).collect();
        StatusView {
            protection: self.decider.protection(&scenarios),
            name: self.decider.monitor.settings().name.to_string(),
            at: now.wall,
            started: self.decider.monitor.started().wall,
            mode: self.decider.journal.daemon_mode(),
            mode_by: self.decider.journal.ledger.mode.as_ref().map(|(_, by)| by.clone()),
            paused_by: self.decider.journal.ledger.paused.clone(),
            tilt_until: self
                .decider
                .monitor
                .tilt_until()
                .filter(|until| now.mono < *until)
                .map(|until| now.wall_of(until)),
            in_doubt: self.decider.journal.doubt.clone(),
            isolated: self.decider.monitor.is_isolated(),
            epoch: self.decider.journal.ledger.epoch,
            tasks: self.decider.journal.tasks(),
            escalations: self.decider.journal.escalations(now),
            declared: self.decider.journal.declared_incidents(),
            follow_ups: self.decider.journal.duties(),
            duties: self.decider.journal.duties(),
            budgets: self.runs.budgets.all.clone(),
            services: self.decider.journal.service_levels(now),
            scorecard: crate::report::scorecard::grade_counts(&self.decider.journal.ledger),
            readiness: Vec::new(),
            members: None,
            vantages: vantage_views(&self.decider.monitor, now),
            probes: (0..self.decider.monitor.detectors().len())
                .map(|index| probe_view(&self.decider.monitor, now, index))
                .collect(),
            scenarios,
            moved: self.decider.moved_services(),
            events: self.decider.journal.regional_events(),
            run: runs.first().cloned(),
            runs,
        }
    }

    /// Returns the active runs, most urgent first: by RTO deadline, then by severity.
    fn active_runs(&self, now: Now) -> Vec<RunView> {
        let mut active: Vec<&RunLedger> = self.decider.journal.ledger.active_runs().collect();
        if active.len() > 1 {
            let scenarios = self.decider.monitor.settings().scenarios.iter().enumerate();
            let severity: HashMap<&ScenarioName, usize> =
                scenarios.map(|(index, scenario)| (&scenario.name, index)).collect();
            active.sort_by_cached_key(|run| (run.outage_start + run.rto.get(), severity.get(&run.scenario).copied()));
        }
        active.into_iter().map(|run| self.runs.run_view(&self.decider, now, run)).collect()
    }

    /// Returns all incidents, newest first.
    pub fn incidents(&self) -> Vec<IncidentView> {
        self.page_of_incidents(&Page::default())
    }

    /// Returns one page of incidents, newest first.
    pub fn page_of_incidents(&self, page: &Page) -> Vec<IncidentView> {
        let ledger = &self.decider.journal.ledger;
        if page.open {
            let open: BTreeMap<&IncidentId, &Incident> =
                ledger.open_incidents().map(|incident| (&incident.id, incident)).collect();
            let before = page.before.as_deref().map(IncidentId::from);
            let older =
                open.into_values().rev().filter(|incident| before.as_ref().is_none_or(|before| incident.id < *before));
            return older.take(page.limit.unwrap_or(usize::MAX)).map(|incident| self.incident_view(incident)).collect();
        }
        paginate(&ledger.incidents, page).map(|incident| self.incident_view(&incident)).collect()
    }

    /// Returns the incident with this id.
    pub fn incident(&self, id: &IncidentId) -> Option<IncidentView> {
        self.decider.journal.ledger.incidents.get(id).map(|incident| self.incident_view(incident))
    }

    fn incident_view(&self, incident: &Incident) -> IncidentView {
        let scenario = self.decider.monitor.settings().scenario(&incident.scenario);
        incident_view(incident, scenario.map_or(1, |scenario| self.decider.required_approvals(scenario)))
    }

    /// Returns all runs, newest first.
    pub fn runs(&self, now: Now) -> Vec<RunView> {
        self.page_of_runs(now, &Page::default())
    }

    /// Returns one page of runs, newest first.
    pub fn page_of_runs(&self, now: Now, page: &Page) -> Vec<RunView> {
        let runs = paginate(&self.decider.journal.ledger.runs, page);
        runs.map(|run| self.runs.run_view(&self.decider, now, &run)).collect()
    }

    /// Returns the data that an incident report needs in addition to the incident's records.
    pub fn report_data(&self, id: &IncidentId) -> Option<IncidentContext> {
        IncidentContext::from_ledger(&self.decider.journal.ledger, id)
    }

    /// Returns the measured evidence for all plans.
    pub fn plan_evidence(&self, now: Now) -> crate::report::matrix::EvidenceView {
        crate::report::matrix::evidence(self.decider.monitor.settings(), &self.decider.journal.ledger, now.wall)
    }

    /// Returns the run with this id.
    pub fn run(&self, now: Now, id: &RunId) -> Option<RunView> {
        self.decider.journal.ledger.runs.get(id).map(|run| self.runs.run_view(&self.decider, now, run))
    }
}

fn vantage_views(monitor: &Monitor, now: Now) -> Vec<VantageView> {
    let mut views = vec![own_vantage(monitor, now)];
    // Witnesses do not vote on this daemon's anchors.
    let voted = monitor.settings().probes.iter().filter(|probe| !monitor.settings().anchors.contains(&probe.name));
    let shortest = voted.map(|probe| probe.max_age.get()).min().unwrap_or_default();
    let silent = monitor.silent_witnesses(shortest, now.mono);
    views.extend(monitor.settings().witnesses.iter().map(|witness| {
        let healths = monitor.detectors().iter().enumerate().flat_map(|(index, detector)| {
            let fresh =
                monitor.peer_votes(index).iter().filter(|vote| vote.is_fresh(now.mono, detector.settings.max_age));
            fresh.filter(|vote| vote.vantage == witness.name).map(|vote| vote.health)
        });
        let (up, down, unknown) = tally(healths);
        VantageView {
            name: witness.name.clone(),
            domain: witness.domain.clone(),
            own: false,
            heard: monitor.last_contact(&witness.name).map(|at| now.wall_of(at)),
            silent: silent.iter().any(|entry| entry.name == witness.name),
            up,
            down,
            unknown,
        }
    }));
    views
}

fn own_vantage(monitor: &Monitor, now: Now) -> VantageView {
    let votes = monitor.local_votes(now);
    let (up, down, unknown) = tally(votes.iter().map(|vote| vote.health));
    let newest_age = votes.iter().map(|vote| vote.age_ms).min().map(std::time::Duration::from_millis);
    VantageView {
        name: monitor.settings().name.clone(),
        domain: monitor.settings().domain.clone(),
        own: true,
        heard: newest_age.map(|age| now.wall.minus(age)),
        silent: votes.is_empty(),
        up,
        down,
        unknown,
    }
}

fn probe_view(monitor: &Monitor, now: Now, index: usize) -> ProbeView {
    let detector = monitor.detector_at(index);
    let verdict = monitor.verdict(index, now.mono);
    let cause = detector.latest.as_ref().and_then(|latest| latest.cause.as_ref()).map(ToString::to_string);
    let reason = match &verdict {
        // Show the cause even if the probe has not fallen yet.
        Verdict::Up | Verdict::Down { .. } => cause.unwrap_or_default(),
        Verdict::Inconclusive(reason) => monitor.describe_inconclusive(index, *reason, now.mono),
    };
    ProbeView {
        name: detector.settings.name.clone(),
        region: detector.settings.region.clone(),
        zone: detector.settings.zone.clone(),
        anchor: monitor.settings().anchors.contains(&detector.settings.name),
        health: verdict.health(),
        degraded: verdict == Verdict::Up && monitor.is_degraded(index, now.mono),
        why: reason,
        since: detector.health().map(|_| now.wall_of(detector.since())),
        last_seen: detector.latest.as_ref().map(|latest| now.wall_of(latest.started)),
        latency_ms: detector.latency.map(|latency| latency.as_secs_f64() * 1000.0),
        facts: detector.facts.as_deref().cloned(),
        fast: detector.in_doubt() && detector.window.is_none(),
        flapping_until: monitor.flapping_until(index, now.mono).map(|until| now.wall_of(until)),
    }
}

impl Decider {
    fn scenario_view(&self, now: Now, index: usize) -> ScenarioView {
        let scenario = &self.monitor.settings().scenarios[index];
        let incident = self.journal.ledger.open_incident(&scenario.name);
        let outage_start = match incident {
            Some(incident) => Some(incident.outage_start),
            None => self.monitor.outage_start(&scenario.when, now.mono).map(|at| now.wall_of(at)),
        };
        let loss = self.monitor.predicted_loss(scenario, now.mono).ok().flatten().map(|(loss, _)| loss);
        let plan = scenario.plan.as_ref().and_then(|plan| self.monitor.settings().plan(plan));
        let service = self.monitor.settings().services.iter().find(|service| service.name == scenario.service);
        let region = crate::plan::home_region(self.monitor.settings(), scenario);
        let target_region = incident.and_then(|_| crate::plan::target_region(self.monitor.settings(), scenario));
        ScenarioView {
            name: scenario.name.clone(),
            service: Some(scenario.service.clone()),
            fails_over_to: target_region.filter(|target_region| region.as_ref() != Some(target_region)),
            acts_unanswered: scenario.on_no_answer == crate::model::OnNoAnswer::Failover
                && !self.scenarios[index].lacks_quorum,
            region,
            after: service.map(|service| service.after.clone()).unwrap_or_default(),
            severity: scenario.severity.clone(),
            mode: self.journal.effective_mode(scenario),
            condition: scenario.when.to_string(),
            truth: self.evaluate_condition(now, scenario).truth,
            incident: incident.map(|incident| incident.id.clone()),
            // The maximum extent comes from the journal. The unknown part is current.
            extent: incident.and_then(|incident| Some(self.monitor.with_unclear(incident.extent.clone()?, now.mono))),
            choice: incident.and_then(|incident| self.choice(now, index, incident)),
            decision: incident.map(|incident| self.decide(now, index, scenario, incident).0),
            guards: self.guard_views(now, index, scenario, incident),
            plan: scenario.plan.clone(),
            plan_hash: self.plan_hash(scenario).cloned(),
            rto: scenario.rto,
            rpo: scenario.rpo,
            budget: plan.map(|plan| HumanDuration(self.journal.plan_duration(plan))).unwrap_or_default(),
            predicted_loss: loss,
            predicted_writes: self.monitor.predicted_writes(scenario, now.mono),
            two_primaries: self.split_pairs(now, scenario).and_then(|pairs| pairs.into_iter().next()),
            stakes: outage_start.map(|start| self.stakes(now, scenario, start)).unwrap_or_default(),
            outage_start,
            deadline: outage_start.map(|at| at + scenario.rto.get()),
            decide_by: outage_start.map(|at| self.journal.decide_by(scenario, at)),
        }
    }

    fn guard_views(
        &self,
        now: Now,
        index: usize,
        scenario: &ScenarioSettings,
        incident: Option<&Incident>,
    ) -> Vec<GuardView> {
        let guards = self.guards(now, index, scenario, incident);
        let is_met = self.scenarios[index].met_since.is_some();
        let views = guards.into_iter().map(|guard| GuardView {
            name: guard.name.to_owned(),
            passes: guard.hold_reason.is_none(),
            detail: guard
                .hold_reason
                .map_or_else(|| passing_detail(guard.name, is_met).to_owned(), |reason| reason.to_string()),
            until: guard.until.map(|at| now.wall_of(at)),
        });
        let mut views: Vec<GuardView> = views.collect();
        if self.journal.is_follower() {
            // A follower does nothing, whatever the other guards say.
            let detail = self.journal.not_leading().message;
            views.insert(0, GuardView { name: "leads".to_owned(), passes: false, detail, until: None });
        }
        if self.scenarios[index].lacks_quorum {
            let authorization = incident.and_then(|incident| self.authorization(now, scenario, incident));
            views.push(GuardView {
                name: "quorum".to_owned(),
                passes: authorization.is_some(),
                detail: format!(
                    "a person has to decide: {}",
                    self.monitor.describe_no_quorum(&scenario.when, now.mono)
                ),
                until: None,
            });
        }
        views
    }
}

impl Runs {
    fn run_view(&self, decider: &Decider, now: Now, run: &RunLedger) -> RunView {
        let driver = self.driver(&run.id);
        RunView {
            id: run.id.clone(),
            scenario: run.scenario.clone(),
            incident: run.incident.clone(),
            plan: run.plan.name.clone(),
            plan_hash: run.plan_hash.clone(),
            epoch: run.epoch,
            trigger: run.trigger.to_string(),
            outage_start: run.outage_start,
            deadline: run.outage_start + run.rto.get(),
            predicted_loss: run.predicted_loss,
            predicted_writes: run.predicted_writes,
            replication: run.replication.clone(),
            measured_loss: run.measured.clone(),
            started: run.started,
            ended: run.ended.map(|(_, at)| at),
            result: run.ended.map(|(result, _)| result),
            aborting_by: run.aborting.as_ref().map(|(by, _)| by.clone()),
            paused_by: run.paused.clone(),
            point_of_no_return: run.plan.point_of_no_return.clone(),
            past_no_return: run.past_no_return() || driver.is_some_and(|driver| driver.observed_past_no_return(run)),
            last_look: driver.is_some_and(|driver| matches!(driver.precheck, Precheck::Running(_))),
            steps: (0..run.steps.len()).map(|index| self.step_view(decider, now, run, index)).collect(),
            split: time_breakdown(run, run.opened, now.wall),
            drill_on: run.drill().map(|terms| terms.target.clone()),
            verdict: run.judged.as_ref().map(|result| result.verdict.clone()),
            set_aside: run.set_aside.clone(),
        }
    }

    fn step_view(&self, decider: &Decider, now: Now, run: &RunLedger, index: usize) -> StepView {
        let (step, ledger) = (&run.plan.steps[index], &run.steps[index]);
        let activity = self.driver(&run.id).map(|driver| &driver.steps[index]);
        let (state, detail) = match &ledger.state {
            StepState::Ended(StepEnd::Done { evidence, already: true, .. }) => {
                (StepStateView::AlreadyDone, evidence.clone())
            }
            StepState::Ended(StepEnd::Done { evidence, .. }) => (StepStateView::Done, evidence.clone()),
            StepState::Ended(StepEnd::Failed { reason }) => (StepStateView::Failed, reason.clone()),
            StepState::Ended(StepEnd::Skipped { by }) => (StepStateView::Skipped, format!("by {by}")),
            StepState::Parked { reason } => (StepStateView::Parked, reason.clone()),
            StepState::Undoing => (StepStateView::Applying, "undoing".to_owned()),
            StepState::Undone(Applied::Accepted { evidence }) => (StepStateView::Compensated, evidence.clone()),
            StepState::Undone(Applied::Refused { reason, .. } | Applied::Unknown { reason }) => {
                (StepStateView::Failed, format!("not undone: {reason}"))
            }
            StepState::Pending | StepState::Intended | StepState::Applied(_) => match activity {
                Some(Activity { gate: Some(gate), .. }) => (StepStateView::Waiting, gate.why.clone()),
                Some(activity) => activity_view(activity, &ledger.state),
                None => (StepStateView::Pending, String::new()),
            },
        };
        let other = self.driver(&run.id).filter(|_| state == StepStateView::Pending && run.is_ready(index));
        let other = other.and_then(|driver| driver.waits_for(&decider.journal.ledger, index));
        let detail = match other {
            Some((other, step)) => format!("{} changes the same at {}", other.id, other.plan.steps[step].name),
            None => detail,
        };
        let target = match &step.work {
            Work::Action(spec) => {
                run.resolved_action(index).ok().flatten().map_or_else(|| spec.target.clone(), |spec| spec.target)
            }
            Work::Wait { duration } => duration.to_string(),
            // Outputs of unfinished steps are not available yet.
            Work::Approval { message } | Work::Task { message, .. } => {
                run.render_message(index, message).unwrap_or_else(|_| message.clone())
            }
            Work::Gather { of: healths, .. } if healths.is_empty() => {
                "whether its condition holds, for all that follow".into()
            }
            Work::Gather { of: healths, minimum: 0 } if healths.len() == 1 => "1 step".into(),
            Work::Gather { of: healths, minimum: 0 } => format!("{} steps", healths.len()),
            Work::Gather { of: healths, minimum } => format!("{minimum} of {} steps", healths.len()),
            Work::VerifyProbe { probe, hold } if hold.get().is_zero() => probe.to_string(),
            Work::VerifyProbe { probe, hold } => format!("{probe} for {hold}"),
        };
        StepView {
            name: step.name.clone(),
            kind: step.work.kind().to_string(),
            target,
            after: step.after.clone(),
            state,
            attempts: ledger.attempts,
            started: activity.and_then(|activity| activity.started).map(|at| now.wall_of(at)),
            ended: ledger.changed.filter(|_| state.is_terminal()),
            took: ledger.took.map(HumanDuration),
            estimate: decider
                .journal
                .ledger
                .measured_p95(&run.plan.name, &step.name, &step.work.kind())
                .map_or(step.estimate, HumanDuration),
            detail,
            stopped_by: run.guard_stop(index).map(|stop| stop.reason),
        }
    }
}

/// Returns one page of a map's values, newest first.
fn paginate<'a, T>(map: &'a CompactedMap<T>, page: &Page) -> impl Iterator<Item = Cow<'a, T>>
where
    T: Keyed<Key: for<'b> From<&'b str>>,
{
    map.newest(page.before.as_deref().map(T::Key::from)).take(page.limit.unwrap_or(usize::MAX))
}

/// Counts the up, down and unknown votes.
fn tally(votes: impl Iterator<Item = Health>) -> (usize, usize, usize) {
    votes.fold((0, 0, 0), |(up, down, unknown), health| match health {
        Health::Up => (up + 1, down, unknown),
        Health::Down => (up, down + 1, unknown),
        Health::Unknown => (up, down, unknown + 1),
    })
}

fn activity_view(activity: &Activity, state: &StepState) -> (StepStateView, String) {
    let last = match (&activity.last_error, state) {
        (Some(reason), _) | (_, StepState::Applied(Applied::Refused { reason, .. } | Applied::Unknown { reason })) => {
            reason.clone()
        }
        _ => String::new(),
    };
    match &activity.state {
        ActivityState::Idle => (StepStateView::Pending, last),
        ActivityState::Unclear { why: reason } => (StepStateView::Waiting, reason.clone()),
        ActivityState::Calling { phase: Phase::Observe, .. } => (StepStateView::Observing, last),
        ActivityState::Calling { phase: Phase::Apply | Phase::Compensate, .. } => (StepStateView::Applying, last),
        ActivityState::Calling { phase: Phase::Verify, .. } => (StepStateView::Verifying, last),
        ActivityState::Ready { .. } => {
            (StepStateView::Waiting, "for the last look at the primary, or the end of a pause".into())
        }
        ActivityState::Backoff { .. } => (StepStateView::Waiting, last),
        ActivityState::Waiting { .. } => (StepStateView::Waiting, String::new()),
        ActivityState::Asking { .. } => (StepStateView::Waiting, "for a person".into()),
        ActivityState::Holding { .. } => (StepStateView::Verifying, "for the probe to be up".into()),
        ActivityState::Promoted { .. } => (StepStateView::Verifying, String::new()),
    }
}

/// Builds an incident's view. `needed` is the number of required approvals.
fn incident_view(incident: &Incident, needed: u32) -> IncidentView {
    let approvals = incident.approvals.len();
    let is_pending = incident.answered.is_none() || (0 < approvals && approvals < needed as usize);
    IncidentView {
        id: incident.id.clone(),
        scenario: incident.scenario.clone(),
        service: incident.service(None).cloned(),
        event: incident.objectives.as_ref().and_then(|objectives| objectives.event.clone()),
        severity: incident.severity.clone(),
        outage_start: incident.outage_start,
        extent: incident.extent.clone(),
        opened: incident.opened,
        closed: incident.closed,
        acknowledged_by: incident.acknowledged_by.clone(),
        decision: incident.decision.clone(),
        approval: incident.asked.as_ref().filter(|_| is_pending).map(|request| ApprovalView {
            plan_hash: request.plan_hash.clone(),
            epoch: request.epoch,
            until: request.until,
            needed,
            given: incident.approvals.iter().map(|approval| approval.by.clone()).collect(),
        }),
        run: incident.run.clone(),
        timeline: incident.timeline.iter().map(|(at, text)| TimelineView { at: *at, text: text.clone() }).collect(),
    }
}

/// Returns the description of a guard that passes.
fn passing_detail(guard: &str, is_met: bool) -> &'static str {
    match guard {
        "plan" => "there is a plan",
        "state" => "journal and clock are sound",
        "run_active" => "no run is active",
        "tilt" => "the clock and the loop are steady",
        "paused" => "not paused",
        "already_run" => "no run was carried out for this incident",
        "condition" => "the condition holds",
        "startup_grace" => "the start-up grace is over",
        "flapping" => "what it waits for is steady",
        "replicas" => "no replica hears the primary",
        "confirming" if !is_met => "there is nothing to confirm",
        "confirming" => "the condition has held for long enough",
        "lower_layers_first" => "nothing below has a grace period left",
        "explained_by" => "no other scenario explains better what is down",
        "correlating" => "no broader scenario's probe is in doubt",
        "unless" => "no veto",
        "standby" => "what it would fail over to is healthy",
        "data_loss" => "the predicted loss is within the RPO",
        "cool_down" => "no cool-down",
        "failover_limit" => "the failover limit leaves room",
        "failovers_at_once" => "another service may move",
        "after" => "the services that it needs are there",
        "denied" => "nobody denied it",
        _ => "passes",
    }
}
