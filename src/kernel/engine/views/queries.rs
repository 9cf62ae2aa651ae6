//! The engine's read-only interface.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::budgets::observed_budgets;
use crate::decide::condition::is_dormant;
use crate::decide::one_way::location::moved_services;
use crate::decide::placement::advice::choice_views;
use crate::decide::policy::daemon_mode;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::voting::verdict::ProbeStatus;
use crate::engine::Engine;
use crate::engine::commands::access::orders::{OpenOrder, valid_approvals_of};
use crate::engine::commands::moves::lookup::{FailoverTarget, needs_recovery, require_failover_target};
use crate::engine::commands::moves::switchover::choose_switchover;
use crate::engine::views::alerts::{open_alerts, restate_alerts};
use crate::engine::views::events::{event_view, open_events, open_requests, page_of_events};
use crate::engine::views::incidents::{declared_incidents, escalation_views, incident_view};
use crate::engine::views::placements::{placement_views, target_views};
use crate::engine::views::probes::{probe_views, vantage_views};
use crate::engine::views::protection::service_protection;
use crate::engine::views::runs::run_view;
use crate::engine::views::scenarios::scenario_view;
use crate::journal::queries::has_approval_request;
use crate::journal::state::compacted::{CompactedMap, Keyed};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::saved_copy::SavedCopy;
use crate::model::{
    AlertKey, BallotVote, EventName, IncidentId, Notice, Now, PlanName, ProbeName, RegionName, RunId, ScenarioName,
    ScenarioSettings, ServiceName,
};
use crate::notify::duties::open_duties;
use crate::notify::escalation::is_escalating;
use crate::notify::tasks::open_tasks;
use crate::plan::backup::tests_by_service;
use crate::plan::layout::Layout;
use crate::report::backup;
use crate::report::incident_context::IncidentContext;
use crate::report::matrix::EvidenceView;
use crate::report::protection::{BrokenClaims, mark_dependents};
use crate::report::scorecard::{Scorecard, scorecard};
use crate::report::slo::service_levels;
use crate::report::view::{ChoiceView, EventView, IncidentView, Page, RunView, ScenarioView, StatusView};

impl Engine {
    /// Returns a probe's current vote and verdict, or `None` if there is no such probe.
    pub fn probe_status(&self, now: Now, probe: &ProbeName) -> Option<ProbeStatus> {
        let index = self.monitor.index_of(probe)?;
        Some(ProbeStatus {
            vote: self.monitor.detector_at(index).health(),
            verdict: self.monitor.verdict(index, now.mono).health(),
        })
    }

    /// Returns this daemon's votes, as published to other vantages.
    pub fn own_votes(&self, now: Now) -> Vec<BallotVote> {
        self.monitor.local_votes(now)
    }

    /// True if the scenario has failed over since its last failback.
    pub fn has_failed_over(&self, scenario: &ScenarioName) -> bool {
        self.journal.ledger().last_failover(scenario).is_some()
    }

    /// Returns the plan that a switchover of the service to `to`, or else to the best region, would run now.
    /// Returns `None` if it would be refused.
    pub fn switchover_plan(&self, now: Now, service: &ServiceName, to: Option<&RegionName>) -> Option<&PlanName> {
        let directions = active_directions(&self.settings, self.inputs(), service);
        choose_switchover(self.inputs(), now, &directions, to).ok()?.direction.pair.switchover.as_ref()
    }

    /// Returns the plans that the other services of a unit run, if one of them is moved by `plan`.
    #[doc(hidden)]
    pub fn plans_moving_along(&self, service: &ServiceName, plan: &PlanName) -> Vec<&PlanName> {
        let (settings, inputs) = (&*self.settings, self.inputs());
        let mut plans = Vec::new();
        for direction in active_directions(settings, inputs, service) {
            let others = direction.moving_along(settings, inputs).into_iter();
            if direction.pair.switchover.as_ref() == Some(plan) {
                plans.extend(others.filter_map(|other| other.pair.switchover.as_ref()));
            } else if direction.scenario.plan.as_ref() == Some(plan) {
                plans.extend(others.filter_map(|other| other.scenario.plan.as_ref()));
            }
        }
        plans
    }

    /// Returns the actions of the plan that a run rehearses. Returns `None` unless the run is a drill, and this step
    /// claims to use a substitute.
    #[doc(hidden)]
    pub fn actions_rehearsed_by(
        &self,
        run: &RunId,
        step: &crate::model::StepName,
    ) -> Option<Vec<crate::model::ActionSpec>> {
        let run = self.journal.ledger().runs.get(run)?;
        let crate::model::Purpose::Drill { terms, .. } = &run.purpose else { return None };
        let drill = self.settings.drills.find(&run.plan.name, &terms.target).filter(|drill| !drill.is_as_is(step))?;
        let real = self.settings.plan(&drill.plan.name)?;
        Some(real.steps.iter().filter_map(|step| step.work.action()).cloned().collect())
    }

    /// Returns the backup of each service that has a database.
    #[doc(hidden)]
    pub fn backups(&self, now: Now) -> std::collections::BTreeMap<crate::model::ServiceName, backup::BackupView> {
        let ledger = self.journal.ledger();
        let with_database = self.settings.scenarios.iter().filter(|scenario| !scenario.replication.is_empty());
        let undeclared = with_database.map(|scenario| (scenario.service.clone(), backup::BackupView::NOT_DECLARED));
        let declared = tests_by_service(&self.settings).into_iter().filter_map(|(service, tests)| {
            let current = tests.iter().find(|test| test.mark.applies(ledger.active_region(&service)))?;
            let schedule = current.drill.schedule.as_ref();
            let view = backup::view(ledger, &tests, schedule, || {
                self.runs.drill_due_at(current.index).or_else(|| schedule?.next_after(now.wall, &[]))
            });
            Some((service, view))
        });
        undeclared.chain(declared).collect()
    }

    /// Returns the database servers that the scenarios protect, by [`crate::model::ProbeFacts::instance`].
    #[doc(hidden)]
    pub fn production_servers(&self) -> std::collections::BTreeMap<String, crate::model::ProbeName> {
        let pairs = self.settings.scenarios.iter().flat_map(|scenario| &scenario.replication);
        let probes = pairs.flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
        probes.filter_map(|probe| Some((self.monitor.detector(probe)?.instance()?.to_owned(), probe.clone()))).collect()
    }

    /// Returns the scenario that `failoverd failover NAME` would run, unless its service has `regions` and needs
    /// recovery already: it has an incident, a conflict or a run.
    pub fn unhurried_failover(&self, name: &ScenarioName) -> Option<&ScenarioSettings> {
        let FailoverTarget::Scenario(scenario) = require_failover_target(&self.settings, self.inputs(), name).ok()?
        else {
            return None;
        };
        let direction = Direction::named(&self.settings, self.inputs(), &scenario.name);
        (!direction.is_some_and(|direction| needs_recovery(self.inputs(), direction))).then_some(scenario)
    }

    /// Returns the scorecard of alert-only mode.
    pub fn scorecard(&self, page: &Page) -> Scorecard {
        scorecard(self.journal.ledger(), page)
    }

    /// Returns the daemon's overall status.
    pub fn status(&self, now: Now) -> StatusView {
        self.status_in(&Layout::default(), now)
    }

    /// Like [`Self::status`], with protection that allows for the locations of members, anchors and receivers.
    pub fn status_in(&self, layout: &Layout, now: Now) -> StatusView {
        self.status_with_claims(layout, now).0
    }

    /// Like [`Self::status_in`], with the broken claims behind each entry of [`StatusView::protection`].
    #[doc(hidden)]
    pub fn status_with_claims(&self, layout: &Layout, now: Now) -> (StatusView, Vec<BrokenClaims>) {
        let (runs, duties) = (self.active_runs(now), open_duties(self.journal.ledger()));
        let scenarios = ScenarioIndex::enumerate(&self.settings.scenarios);
        let scenarios = scenarios.filter(|(_, scenario)| !is_dormant(self.journal.ledger(), scenario));
        let evaluated: Vec<_> = scenarios.map(|(index, _)| scenario_view(self.inputs(), now, index)).collect();
        let placements = placement_views(self.inputs(), now);
        let vantages = vantage_views(&self.monitor, now);
        let budgets = observed_budgets(self.inputs(), self.runs.budgets());
        let (mut protection, broken) = service_protection(self.inputs(), now, &evaluated, layout, &vantages, &budgets);
        let scenarios: Vec<ScenarioView> = evaluated.into_iter().map(|evaluated| evaluated.view).collect();
        mark_dependents(&mut protection, &scenarios);
        let (mode, mode_by) = if self.status.has_alert_only_flag {
            (crate::model::Mode::AlertOnly, Some("`run --alert-only`".to_owned()))
        } else {
            let ledger = self.journal.ledger();
            (daemon_mode(&self.settings, ledger), ledger.mode.as_ref().map(|(_, by)| by.clone()))
        };
        let status = StatusView {
            protection,
            placements,
            targets: target_views(self.journal.ledger()),
            name: self.settings.name.to_string(),
            at: now.wall,
            started: self.monitor.started().wall,
            mode,
            mode_by,
            paused_by: self.journal.ledger().paused.clone(),
            maintenance: self.journal.ledger().maintenance.open_windows(&self.settings.maintenance, now.wall),
            tilt_until: self.monitor.tilt_until().filter(|until| now.mono < *until).map(|until| now.wall_of(until)),
            in_doubt: self.status.doubt().map(str::to_owned),
            isolated: self.monitor.is_isolated(),
            epoch: self.journal.ledger().epoch,
            tasks: open_tasks(self.journal.ledger()),
            escalations: escalation_views(self.inputs().for_notices(), now),
            declared: declared_incidents(self.journal.ledger()),
            follow_ups: duties.clone(),
            duties,
            budgets: budgets.all,
            services: service_levels(&self.settings, self.journal.ledger(), now),
            scorecard: crate::report::scorecard::grade_counts(self.journal.ledger()),
            readiness: Vec::new(),
            receivers: Vec::new(),
            members: None,
            config: None,
            vantages,
            probes: probe_views(self.inputs(), now),
            scenarios,
            moved: moved_services(&self.settings, self.journal.ledger()),
            events: open_events(self.inputs(), &self.runs, now),
            requests: open_requests(self.inputs(), now),
            run: runs.first().cloned(),
            runs,
        };
        (status, broken)
    }

    /// Returns the active runs, most urgent first: by RTO deadline, then by severity.
    fn active_runs(&self, now: Now) -> Vec<RunView> {
        let mut active: Vec<&RunLedger> = self.journal.ledger().active_runs().collect();
        if active.len() > 1 {
            let scenarios = ScenarioIndex::enumerate(&self.settings.scenarios);
            let severity: HashMap<&ScenarioName, ScenarioIndex> =
                scenarios.map(|(index, scenario)| (&scenario.name, index)).collect();
            active.sort_by_cached_key(|run| (run.outage_start + run.rto.get(), severity.get(&run.scenario).copied()));
        }
        active.into_iter().map(|run| run_view(self.inputs(), &self.runs, now, run)).collect()
    }

    /// Returns all incidents, newest first.
    pub fn incidents(&self) -> Vec<IncidentView> {
        self.page_of_incidents(&Page::default())
    }

    /// Returns one page of incidents, newest first.
    pub fn page_of_incidents(&self, page: &Page) -> Vec<IncidentView> {
        let ledger = self.journal.ledger();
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
        self.journal.ledger().incidents.get(id).map(|incident| self.incident_view(incident))
    }

    fn incident_view(&self, incident: &Incident) -> IncidentView {
        let scenario = self.settings.scenario(&incident.scenario);
        let needed = scenario.map_or(1, |scenario| self.decider.required_approvals(scenario));
        incident_view(&self.settings, self.journal.ledger(), incident, needed)
    }

    /// Returns the open or past regional event with this name.
    pub fn regional_event(&self, now: Now, name: &EventName) -> Option<EventView> {
        event_view(self.inputs(), &self.runs, now, name)
    }

    /// Returns one page of regional events, newest first and without their members.
    pub fn page_of_events(&self, now: Now, page: &Page) -> Vec<EventView> {
        page_of_events(self.inputs(), &self.runs, now, page)
    }

    /// Returns all runs, newest first.
    pub fn runs(&self, now: Now) -> Vec<RunView> {
        self.page_of_runs(now, &Page::default())
    }

    /// Returns one page of runs, newest first.
    pub fn page_of_runs(&self, now: Now, page: &Page) -> Vec<RunView> {
        let runs = paginate(&self.journal.ledger().runs, page);
        runs.map(|run| run_view(self.inputs(), &self.runs, now, &run)).collect()
    }

    /// Returns the data that an incident report needs in addition to the incident's records.
    pub fn report_data(&self, id: &IncidentId) -> Option<IncidentContext> {
        IncidentContext::from_ledger(self.journal.ledger(), id)
    }

    /// Returns the copies that reprotects have saved, by service.
    pub fn saved_copies(&self) -> Vec<SavedCopy> {
        self.journal.ledger().roles.values().flat_map(|roles| &roles.saved_copies).cloned().collect()
    }

    /// Returns the measured evidence for all plans.
    pub fn plan_evidence(&self, now: Now) -> EvidenceView {
        crate::report::matrix::build_evidence(&self.settings, self.journal.ledger(), now.wall, self.decider.record_ttl)
    }

    /// Returns the choices of each service that needs a decision, the cheapest of a service first.
    #[doc(hidden)]
    pub fn choices(&self, now: Now) -> Vec<ChoiceView> {
        self.settings.services.iter().flat_map(|service| choice_views(self.inputs(), now, &service.name)).collect()
    }

    /// Returns the run with this id.
    pub fn run(&self, now: Now, id: &RunId) -> Option<RunView> {
        self.journal.ledger().runs.get(id).map(|run| run_view(self.inputs(), &self.runs, now, run))
    }

    /// Returns the keys of the alerts whose cause lasts or cannot be ruled out. Any other alert that the engine has
    /// opened, in this process or another, has ended.
    pub fn open_alerts(&self, now: Now) -> BTreeSet<AlertKey> {
        let mut open = open_alerts(self.inputs(), now);
        if self.awaits_second_approver(now) {
            open.insert(AlertKey::of_pending_command());
        }
        open
    }

    /// Returns those of these alerts of incidents and runs that need nobody any more.
    #[doc(hidden)]
    pub fn settled_alerts(&self, now: Now, keys: BTreeSet<AlertKey>) -> BTreeSet<AlertKey> {
        crate::notify::alerts::settled_alerts(self.inputs().for_notices(), now, keys)
    }

    /// Returns notices that open the alerts of the journal at a receiver that may have missed them. A new process or
    /// leader opens the other alerts by itself.
    pub fn restate_alerts(&self, now: Now) -> Vec<Notice> {
        restate_alerts(self.inputs(), now)
    }

    /// True if the daemon cannot use its cluster's store, so that its copy of the journal may be out of date.
    pub fn is_disconnected(&self) -> bool {
        self.status.store_error().is_some()
    }

    /// True if the incident has been escalated and escalation continues.
    pub fn is_escalated(&self, incident: &Incident) -> bool {
        let notifications = &incident.told;
        (notifications.unanswered || !notifications.rungs.is_empty())
            && (notifications.answered.is_none() || is_escalating(&self.settings, self.journal.ledger(), incident))
    }

    /// True if the incident has an unanswered approval request, even while the decision is on hold.
    pub fn is_unanswered(&self, incident: &Incident) -> bool {
        has_approval_request(&self.settings, self.journal.ledger(), incident) && incident.answered.is_none()
    }

    /// Returns the commands that wait for another approver.
    #[doc(hidden)]
    pub fn open_orders(&self, now: Now) -> Vec<OpenOrder> {
        self.journal
            .orders(&self.status)
            .open
            .values()
            .filter_map(|order| OpenOrder::new(self.inputs(), now, order))
            .collect()
    }

    /// True if a command waits for another approver.
    pub fn awaits_second_approver(&self, now: Now) -> bool {
        self.journal
            .orders(&self.status)
            .open
            .values()
            .any(|order| !valid_approvals_of(self.inputs(), now, order).is_empty())
    }
}

/// Returns one page of a map's values, newest first.
fn paginate<'a, T>(map: &'a CompactedMap<T>, page: &Page) -> impl Iterator<Item = Cow<'a, T>>
where
    T: Keyed<Key: for<'b> From<&'b str>>,
{
    map.newest(page.before.as_deref().map(T::Key::from)).take(page.limit.unwrap_or(usize::MAX))
}
