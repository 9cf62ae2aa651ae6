//! Puts together the five claims of each service, from what the engine finds and what readiness has checked.
//!
//! Each probe, receiver, step and store supplies its [`Evidence`], and a claim is the weakest of them. That nothing has
//! objected is none.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, HashSet};

use super::deliveries::{Audience, Deliveries, needs_approver};
use super::evidence::Evidence;
use super::rehearsals::Rehearsals;
use super::results::{CheckedPlan, Results};
use super::store_health::StoreHealth;
use crate::readiness::ReadinessConfig;
use crate::store::etcd::Ability;
use kernel::Engine;
use kernel::model::time_format::format_span;
use kernel::model::{
    Cause, CauseKind, DependencyLocation, Health, Now, ProbeName, Readiness, ScenarioSettings, ServiceName, Settings,
};
use kernel::plan::layout::DaemonPlace;
use kernel::report::part_names::system_title;
use kernel::report::protection::{BrokenClaims, Protection};
use kernel::report::view::{Claim, ClaimState, ClaimView, ProbeView, ScenarioView, ServiceClaims, StatusView};
use kernel::wording::list_names;

use ClaimState::{Broken, NotProved, Proved};

/// What the daemon has observed beside the checks of its plans.
pub(super) struct Observations<'a> {
    pub(super) deliveries: &'a Deliveries,
    pub(super) store: &'a StoreHealth,
    pub(super) rehearsals: RefCell<&'a mut Rehearsals>,
}

/// What this daemon knows about all services.
pub(super) struct Knowledge<'a> {
    engine: &'a Engine,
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
        Self { engine, config, settings: engine.settings(), status, results, unreached }
    }

    /// Returns the claims of each service. `broken` has an entry for each of the status's `protection`.
    pub(super) fn claims(&self, broken: &[BrokenClaims], observed: &Observations<'_>) -> Vec<ServiceClaims> {
        let mut unlike: HashMap<&ServiceName, Vec<_>> = HashMap::new();
        let mut failovers: HashMap<&ServiceName, Vec<&ScenarioView>> = HashMap::new();
        for view in self.status.scenarios.iter().filter(|view| view.plan.is_some()) {
            let Some(service) = &view.service else { continue };
            if view.plan.as_ref().is_some_and(|plan| self.results.is_unlike(self.config, plan)) {
                let pair = self.settings.scenario(&view.name).and_then(|scenario| scenario.regions.as_ref());
                unlike.entry(service).or_default().extend(pair.map(|pair| pair.to.clone()));
            }
            // Of several targets, only the plan of the chosen one would run.
            if self.status.placement(service).is_none_or(|placement| placement.scenario == view.name) {
                failovers.entry(service).or_default().push(view);
            }
        }
        let judge = Judge { known: self, observed, receivers: self.receivers(observed.deliveries) };
        let of_service = |(protection, broken): (&Protection, &BrokenClaims)| {
            let service = &protection.service;
            let claims = judge.of_service(protection, broken, failovers.get(service).map_or(&[], Vec::as_slice));
            ServiceClaims {
                service: service.clone(),
                claims,
                unlike: unlike.remove(service).unwrap_or_default(),
                backup: None,
            }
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
            let denial = || self.results.own_obstacle(plan).filter(|_| is_checked);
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

    /// Returns the evidence that each receiver for operators would take a page, if it outlived the region.
    fn receivers(&self, deliveries: &Deliveries) -> BTreeMap<&'a str, Evidence> {
        let (mut all, now) = (BTreeMap::new(), self.status.at);
        for (name, place) in &self.config.receiver_places {
            let Some(receiver) = self.config.receivers.get(name) else { continue };
            let checked = self.status.receivers.iter().find(|own| own.receiver.as_str() == name);
            let delivery = deliveries.evidence(name, &receiver.route, now);
            let evidence = match checked.map(|own| &own.verdict) {
                Some(Readiness::NotReady { reason }) => {
                    Evidence::missing(format!("receiver {name} is not ready: {reason}"), now)
                }
                _ if *place == DependencyLocation::Unsaid && delivery.state() == Proved => Evidence::missing(
                    format!("{name} may be lost with the service: add the host of its address to [readiness.places]"),
                    now,
                ),
                _ => delivery,
            };
            all.insert(name.as_str(), evidence);
        }
        all
    }
}

/// Collects the evidence of one claim after the other.
struct Judge<'a, 'o> {
    known: &'a Knowledge<'a>,
    observed: &'a Observations<'o>,
    receivers: BTreeMap<&'a str, Evidence>,
}

impl Judge<'_, '_> {
    fn of_service(
        &self,
        protection: &Protection,
        broken: &BrokenClaims,
        failovers: &[&ScenarioView],
    ) -> Vec<ClaimView> {
        let now = self.known.status.at;
        let judge = |claim: Claim| {
            if let Some(why) = broken.get(claim) {
                return Evidence::against(&why.detail, now).into_view(claim, Vec::new());
            }
            // Of several that are equally bad, this keeps the first.
            let worst = failovers.iter().rev().map(|view| self.judge(claim, view)).max_by_key(|own| own.state);
            worst.unwrap_or_else(|| Evidence::missing("it has no failover", now).into_view(claim, Vec::new()))
        };
        let mut claims = Claim::ALL.map(judge).to_vec();
        match &protection.unprotected {
            // A failed check that is being repeated, or that an outage excuses, decides nothing.
            None => claims.iter_mut().for_each(|own| own.state = own.state.min(NotProved)),
            Some(why) if claims.iter().all(|own| own.state != Broken) => {
                for own in claims.iter_mut().filter(|own| own.claim == why.reason.claim()) {
                    *own = Evidence::against(&why.detail, now).into_view(own.claim, Vec::new());
                }
            }
            Some(_) => {}
        }
        claims
    }

    /// Judges a claim that the engine does not find broken.
    fn judge(&self, claim: Claim, view: &ScenarioView) -> ClaimView {
        let Knowledge { results, settings, status, .. } = self.known;
        let checked = view.plan.as_ref().and_then(|plan| results.plans.get(plan));
        let mut details = Vec::new();
        let evidence = match (claim, settings.scenario(&view.name), checked) {
            (Claim::WouldNotice, Some(scenario), _) => self.detection(scenario, view),
            (Claim::WouldBeHeard, ..) => vec![self.paging(view)],
            (Claim::CouldAct, Some(scenario), Some(checked)) => self.requests(scenario, view, checked),
            (Claim::HasData, Some(scenario), Some(checked)) => self.data(scenario, view, checked),
            (Claim::IsAlike, Some(scenario), Some(checked)) => self.likeness(scenario, checked, &mut details),
            _ => Vec::new(),
        };
        let unchecked = || Evidence::missing("it has not been checked yet: `failoverd readiness --now`", status.at);
        Evidence::weakest(evidence).unwrap_or_else(unchecked).into_view(claim, details)
    }

    /// A probe that is not up now could not tell the loss of the region from today.
    fn detection(&self, scenario: &ScenarioSettings, view: &ScenarioView) -> Vec<Evidence> {
        let Knowledge { config, status, .. } = self.known;
        let condition = match config.quorum {
            ..=1 => format!("it watches for: {}", view.condition),
            quorum => format!("{quorum} failure domains would be left to agree on: {}", view.condition),
        };
        let subjects = scenario.when.subjects();
        let of_probe = |name: &ProbeName| match status.probe(name) {
            Some(probe) if probe.health == Health::Up || view.incident.is_some() => {
                Evidence::seen(&condition, probe.last_seen.unwrap_or(status.at))
            }
            Some(probe) if !probe.why.is_empty() => {
                Evidence::missing(format!("probe {name} is not up: {}", probe.why), status.at)
            }
            _ => Evidence::missing(format!("probe {name} has no result yet: `failoverd status --all`"), status.at),
        };
        subjects.into_iter().map(|subject| of_probe(&subject.probe)).collect()
    }

    fn paging(&self, view: &ScenarioView) -> Evidence {
        let Knowledge { config, settings, status, .. } = self.known;
        let audience = Audience::of(config, settings, view);
        match self.observed.deliveries.obstacle(config, &audience) {
            Some(problem) if needs_approver(view) => return Evidence::against(problem, status.at),
            Some(problem) => return Evidence::missing(problem, status.at),
            None => {}
        }
        Evidence::strongest(audience.survivors.iter().filter_map(|name| self.receivers.get(name).cloned()))
            .unwrap_or_else(|| Evidence::missing("nobody would be paged: add a receiver under [notify]", status.at))
    }

    fn requests(&self, scenario: &ScenarioSettings, view: &ScenarioView, checked: &CheckedPlan) -> Vec<Evidence> {
        let Knowledge { engine, config, results, status, .. } = self.known;
        let (plan, at) = (&checked.evidence, checked.summary.at);
        let (mut all, doubts): (Vec<_>, Vec<_>) = plan.doubts(Claim::CouldAct).partition(|own| own.state() == Broken);
        if view.incident.is_none() {
            all.extend(
                results.obstacle_on_way_back(config, &checked.summary.plan).map(|why| Evidence::against(why, at)),
            );
        }
        if config.layout.daemon == DaemonPlace::Unknown {
            all.push(Evidence::missing(
                "this daemon may be lost with the service: set daemon.failure_domain",
                status.at,
            ));
        }
        if let Some(reason) = self.known.unreached_part(scenario) {
            all.push(Evidence::missing(format!("this daemon may not reach every part: {reason}"), status.at));
        }
        all.extend(doubts);
        if !plan.tried.is_empty() {
            let names = list_names(plan.tried.iter().map(|name| name.as_str()));
            all.push(Evidence::seen(format!("checks have tried {names}"), at));
        }
        let (mut rehearsals, service) = (self.observed.rehearsals.borrow_mut(), &scenario.service);
        for step in &plan.untried {
            let name = &step.name;
            all.push(match (rehearsals.last(engine.ledger(), step.request), &scenario.regions) {
                (Some((run, at)), _) => Evidence::seen(format!("{run} has done {name}"), *at),
                (None, Some(pair)) => {
                    let remedy = format!("`failoverd switchover {service} --to {}` would prove it", pair.to);
                    Evidence::missing(format!("{name}: {}; {remedy}", step.reason), at)
                }
                (None, None) => {
                    Evidence::missing(format!("{name}: {}; a run of the plan would prove it", step.reason), at)
                }
            });
        }
        all.extend(self.processes(scenario, checked));
        all.push(self.observed.store.evidence(config, view.region.as_ref().map(|own| own.as_str()), status.at));
        all
    }

    /// A command that cannot run at all may end as `status` does for a stopped process. So it must have been seen to give
    /// the other answer too, in the active region.
    fn processes(&self, scenario: &ScenarioSettings, checked: &CheckedPlan) -> Vec<Evidence> {
        let Knowledge { config, status, .. } = self.known;
        let Some(pair) = &scenario.regions else { return Vec::new() };
        let mut all = Vec::new();
        for (step, name) in config.parts.processes_in(&scenario.service, &pair.from) {
            let probe = status.probe(name);
            let mut figures = probe.and_then(|probe| probe.facts.as_ref()).into_iter().flat_map(|facts| &facts.figures);
            if figures.any(|figure| figure.name == ProbeView::RUNNING && figure.value > 0.0) {
                let at = probe.and_then(|probe| probe.last_seen).unwrap_or(checked.summary.at);
                all.push(Evidence::seen(format!("`status` shows the process of {step} running in {}", pair.from), at));
            } else {
                let remedy = "run that command as the daemon's user";
                let text = format!("{step}: `status` does not show the process running in {}: {remedy}", pair.from);
                all.push(Evidence::missing(text, status.at));
            }
        }
        all
    }

    fn data(&self, scenario: &ScenarioSettings, view: &ScenarioView, checked: &CheckedPlan) -> Vec<Evidence> {
        let (results, at) = (self.known.results, checked.summary.at);
        let mut all: Vec<Evidence> = checked.evidence.doubts(Claim::HasData).collect();
        // The standby's disk is read by the plan that would rejoin it.
        let of_standby = scenario.regions.as_ref().and_then(|pair| results.plans.get(pair.reprotect.as_ref()?));
        if let Some(problem) = of_standby.and_then(|own| own.evidence.lack_of_room.as_ref()) {
            all.push(Evidence::missing(format!("the standby may lack room: {problem}"), at));
        }
        all.push(match view.predicted_loss {
            _ if scenario.replication.is_empty() && !checked.evidence.promotes => {
                Evidence::seen("it has no database to move", at)
            }
            Some(loss) if !scenario.replication.is_empty() => {
                Evidence::seen(format!("the standby replicates, and lacks {} of writes", format_span(loss.get())), at)
            }
            _ => Evidence::missing("what the standby lacks is not measured: see `failoverd explain`", at),
        });
        all
    }

    /// `details` gets every difference but the one that the claim itself names.
    fn likeness(&self, scenario: &ScenarioSettings, checked: &CheckedPlan, details: &mut Vec<String>) -> Vec<Evidence> {
        let Knowledge { config, results, .. } = self.known;
        let (plans, at) = (results.comparisons(config, &checked.summary.plan), checked.summary.at);
        let mut all: Vec<Evidence> = plans.iter().flat_map(|own| own.evidence.doubts(Claim::IsAlike)).collect();
        let (mut compared, mut remarks) = (Vec::new(), Vec::new());
        for system in &checked.evidence.systems {
            let (title, of_kind) = (system_title(system), format!("{system}:not-compared"));
            let name = format!("{}:{of_kind}", scenario.service);
            if plans.iter().any(|own| own.evidence.compared.contains(system)) {
                compared.push(system.as_str());
            } else if config.table.accepts.contains(&name) || config.table.accepts.contains(&of_kind) {
                remarks.push(format!("accepted: the two sides of {title} are not compared"));
            } else if config.is_automatic() && plans.iter().any(|own| !own.was_steady) {
                let text = format!("the two sides of {title} have not been compared yet: `failoverd readiness --now`");
                all.push(Evidence::missing(text, at));
            } else {
                let remedy = format!("if you keep them alike: readiness.accepts = [\"{name}\"]");
                all.push(Evidence::missing(format!("the two sides of {title} are not compared; {remedy}"), at));
            }
        }
        all.sort_by_key(|own| std::cmp::Reverse(own.state()));
        details.extend(all.iter().skip(1).map(|own| format!("{}: {}", own.state(), own.text())));
        details.extend(plans.iter().flat_map(|own| own.evidence.remarks.iter().cloned()).chain(remarks));
        all.push(match compared.is_empty() {
            true => Evidence::seen("it has no database or workload to compare", at),
            false => Evidence::seen(format!("both sides of {} were compared", list_names(compared)), at),
        });
        all
    }
}
