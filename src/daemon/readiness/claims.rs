//! Puts together the five claims of each service, from what the engine finds and what readiness has checked.
//!
//! The engine and the results decide whether a service is protected. This says which claim is broken, and of the others
//! whether there is evidence for them: that nothing has objected is none.

use std::collections::{HashMap, HashSet};

use super::evidence::Tally;
use super::results::{CheckedPlan, Results};
use crate::readiness::ReadinessConfig;
use crate::store::etcd::Ability;
use kernel::Engine;
use kernel::model::time_format::format_span;
use kernel::model::{Cause, CauseKind, Health, Now, ProbeName, Readiness, ScenarioSettings, ServiceName, Settings};
use kernel::plan::layout::DaemonPlace;
use kernel::report::part_names::system_title;
use kernel::report::protection::{BrokenClaims, Protection};
use kernel::report::view::{Claim, ClaimState, ClaimView, ScenarioView, ServiceClaims, StatusView};
use kernel::wording::list_names;

use ClaimState::{Broken, NotProved, Proved};

/// What this daemon knows about all services.
pub(super) struct Knowledge<'a> {
    config: &'a ReadinessConfig,
    settings: &'a Settings,
    status: &'a StatusView,
    results: &'a Results,
    /// The probes that fail from this daemon, although the other vantages see them up.
    unreached: HashSet<ProbeName>,
}

impl<'a> Knowledge<'a> {
    pub(super) fn new(
        (engine, now): (&'a Engine, Now),
        config: &'a ReadinessConfig,
        status: &'a StatusView,
        results: &'a Results,
    ) -> Self {
        // A rate limit or a stall says nothing about this member's rights and reach.
        let is_busy = |cause: &Cause| matches!(cause.kind, CauseKind::LocalThrottled | CauseKind::Stalled);
        let is_up = |probe: &ProbeName| status.probe(probe).is_some_and(|view| view.health == Health::Up);
        let votes = engine.own_votes(now).into_iter();
        let failing = votes.filter(|vote| vote.health != Health::Up && !vote.cause.as_ref().is_some_and(is_busy));
        let unreached = failing.map(|vote| vote.probe).filter(is_up).collect();
        Self { config, settings: engine.settings(), status, results, unreached }
    }

    /// Returns the claims of each service. `broken` has an entry for each of the status's `protection`.
    pub(super) fn claims(&self, broken: &[BrokenClaims]) -> Vec<ServiceClaims> {
        let mut failovers: HashMap<&ServiceName, Vec<&ScenarioView>> = HashMap::new();
        for view in self.status.scenarios.iter().filter(|view| view.plan.is_some()) {
            let Some(service) = &view.service else { continue };
            // Of several targets, only the plan of the chosen one would run.
            if self.status.placement(service).is_none_or(|placement| placement.scenario == view.name) {
                failovers.entry(service).or_default().push(view);
            }
        }
        let of_service = |(protection, broken): (&Protection, &BrokenClaims)| {
            self.of_service(protection, broken, failovers.get(&protection.service).map_or(&[], Vec::as_slice))
        };
        self.status.protection.iter().zip(broken).map(of_service).collect()
    }

    /// Returns the services that this member could not fail over with its own rights and from its own place, or `None`
    /// while it is too early to say.
    pub(super) fn ability(&self) -> Option<Ability> {
        if self.status.tilt_until.is_some() {
            return None;
        }
        let (is_checked, mut ability) = (self.config.is_automatic(), Ability::default());
        for placement in &self.status.placements {
            let Some(scenario) = self.settings.scenario(&placement.scenario) else { continue };
            let Some(plan) = &scenario.plan else { continue };
            if is_checked && self.results.rounds == 0 && self.results.summary(plan).is_none() {
                return None;
            }
            let denial = || self.results.denial(plan).filter(|_| is_checked);
            if let Some(reason) = self.unreached_part(scenario).or_else(denial) {
                ability.add(&placement.service, &reason);
            }
        }
        Some(ability)
    }

    /// Names a standby or a router of the scenario that only this daemon does not reach.
    fn unreached_part(&self, scenario: &ScenarioSettings) -> Option<String> {
        if self.unreached.is_empty() {
            return None;
        }
        let routers = self.settings.service(&scenario.service).and_then(|own| own.placement.as_ref());
        let router = routers.zip(scenario.regions.as_ref()).and_then(|(own, pair)| own.traffic_probes.get(&pair.from));
        let mut needed = scenario.replication.iter().map(|pair| &pair.standby).chain(router);
        needed.find(|probe| self.unreached.contains(*probe)).map(|probe| format!("its probe {probe} fails"))
    }

    fn of_service(&self, protection: &Protection, broken: &BrokenClaims, failovers: &[&ScenarioView]) -> ServiceClaims {
        let judge = |claim: Claim| {
            if let Some(why) = broken.get(claim) {
                return self.line(claim, Broken, why.detail.clone());
            }
            // Of several that are equally bad, this keeps the first.
            let worst = failovers.iter().rev().map(|view| self.judge(claim, view)).max_by_key(|own| own.state);
            worst.unwrap_or_else(|| self.line(claim, NotProved, "it has no failover".into()))
        };
        let mut claims = Claim::ALL.map(judge).to_vec();
        match &protection.unprotected {
            // A failed check that is being repeated, or that an outage excuses, decides nothing.
            None => claims.iter_mut().for_each(|own| own.state = own.state.min(NotProved)),
            Some(why) if claims.iter().all(|own| own.state != Broken) => {
                for own in claims.iter_mut().filter(|own| own.claim == why.reason.claim()) {
                    *own = self.line(own.claim, Broken, why.detail.clone());
                }
            }
            Some(_) => {}
        }
        ServiceClaims { service: protection.service.clone(), claims }
    }

    fn line(&self, claim: Claim, state: ClaimState, evidence: String) -> ClaimView {
        ClaimView { claim, state, evidence, at: self.status.at }
    }

    /// Judges a claim that the engine does not find broken.
    fn judge(&self, claim: Claim, view: &ScenarioView) -> ClaimView {
        let checked = view.plan.as_ref().and_then(|plan| self.results.plans.get(plan));
        let (state, evidence) = match (claim, checked) {
            (Claim::WouldNotice, _) => return self.line(claim, Proved, self.describe_detection(view)),
            (Claim::WouldBeHeard, _) => {
                let (state, evidence) = self.judge_receivers(view);
                return self.line(claim, state, evidence);
            }
            (_, None) => {
                return self.line(claim, NotProved, "it has not been checked yet: `failoverd readiness --now`".into());
            }
            (Claim::CouldAct, Some(checked)) => self.judge_requests(view, checked),
            (Claim::HasData, Some(checked)) => tally(checked, claim).doubt.unwrap_or_else(|| self.describe_data(view)),
            (Claim::IsAlike, Some(checked)) => self.judge_likeness(checked),
        };
        ClaimView { claim, state, evidence, at: checked.map_or(self.status.at, |checked| checked.summary.at) }
    }

    fn describe_detection(&self, view: &ScenarioView) -> String {
        match self.config.quorum {
            ..=1 => format!("it watches for: {}", view.condition),
            quorum => format!("{quorum} failure domains would be left to agree on: {}", view.condition),
        }
    }

    /// The engine breaks this claim where the failover needs an answer. In mode `auto` it would go on unheard.
    fn judge_receivers(&self, view: &ScenarioView) -> (ClaimState, String) {
        let receivers = &self.config.layout.receivers;
        let region = view.region.as_ref().map(|region| region.as_str());
        let survivors = receivers.iter().filter(|site| region.is_none_or(|region| !site.is_in(region)));
        let verdict =
            |name: &str| self.status.receivers.iter().find(|own| own.receiver.as_str() == name).map(|own| &own.verdict);
        let (failing, working): (Vec<&str>, Vec<&str>) = survivors
            .map(|site| site.name.as_str())
            .partition(|name| matches!(verdict(name), Some(Readiness::NotReady { .. })));
        let region = region.unwrap_or("its region");
        if !working.is_empty() {
            (Proved, format!("{} would not be lost with {region}", list_names(working)))
        } else if let Some(name) = failing.first() {
            (NotProved, format!("receiver {name} is not ready: {}", verdict(name).map_or("", Readiness::reason)))
        } else if receivers.is_empty() {
            (NotProved, "nobody would be paged: add a receiver under [notify]".into())
        } else {
            (NotProved, format!("every receiver would be lost with {region}: add one elsewhere"))
        }
    }

    fn judge_requests(&self, view: &ScenarioView, checked: &CheckedPlan) -> (ClaimState, String) {
        let Tally { passed, doubt } = tally(checked, Claim::CouldAct);
        let way_back = || self.results.obstacle_on_way_back(self.config, &checked.summary.plan);
        let unreached = || self.unreached_part(self.settings.scenario(&view.name)?);
        if let Some(broken @ (Broken, _)) = doubt {
            broken
        } else if let Some(reason) = way_back().filter(|_| view.incident.is_none()) {
            (Broken, reason)
        } else if self.config.layout.daemon == DaemonPlace::Unknown {
            (NotProved, "this daemon may be lost with the service: set daemon.failure_domain".into())
        } else if let Some(reason) = unreached() {
            (NotProved, format!("this daemon may not reach every part: {reason}"))
        } else {
            doubt.unwrap_or((Proved, format!("a daemon would be left, and {passed} checks of its steps have passed")))
        }
    }

    fn describe_data(&self, view: &ScenarioView) -> (ClaimState, String) {
        let has_database = self.settings.scenario(&view.name).is_some_and(|own| !own.replication.is_empty());
        match view.predicted_loss {
            _ if !has_database => (Proved, "it has no database to move".into()),
            Some(loss) => (Proved, format!("the standby replicates, and lacks {} of writes", format_span(loss.get()))),
            None => (NotProved, "what the standby lacks is not measured".into()),
        }
    }

    fn judge_likeness(&self, checked: &CheckedPlan) -> (ClaimState, String) {
        let way_back = self.config.ways_back.get(&checked.summary.plan).and_then(|plan| self.results.plans.get(plan));
        let plans = || [checked].into_iter().chain(way_back);
        if let Some(worst) = plans().filter_map(|own| tally(own, Claim::IsAlike).doubt).max_by_key(|own| own.0) {
            return worst;
        }
        let (compared, others): (Vec<&String>, Vec<&String>) = (checked.evidence.systems.iter())
            .partition(|system| plans().any(|own| own.evidence.compared.contains(*system)));
        let accepted = |system: &str| format!("{system}:not-compared");
        match others.into_iter().find(|system| !self.config.table.accepts.contains(&accepted(system))) {
            Some(system) => (
                NotProved,
                format!(
                    "the two sides of {} are not compared; if you keep them alike: readiness.accepts = [\"{}\"]",
                    system_title(system),
                    accepted(system)
                ),
            ),
            None if compared.is_empty() => (Proved, "it has no database or workload to compare".into()),
            None => {
                let names = list_names(compared.into_iter().map(String::as_str));
                (Proved, format!("both sides of {names} were compared: `failoverd readiness` shows what differs"))
            }
        }
    }
}

fn tally(checked: &CheckedPlan, claim: Claim) -> Tally {
    checked.evidence.claims.get(&claim).cloned().unwrap_or_default()
}
