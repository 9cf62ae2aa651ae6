//! `failoverd check --what-if`: plays the loss of each region, zone, probe, dependency and vantage, and finds the
//! failures that no scenario covers and the moves that are needless.

mod play;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use self::play::{Until, at_start, is_move, is_moving, play, prepare, recovery_after, set_probes};
use super::model::{Model, is_initial};
use super::player::Player;
use super::script::{Action, Claim, Expectation, TargetState};
use super::slice::{Slicer, probes_of};
use super::trace::{Kind, name_run};
use super::verdict::{Recovery, recovery, unhandled_incidents};
use kernel::journal::state::run::RunLedger;
use kernel::model::time_format::format_span;
use kernel::model::{
    Drills, EffectKind, Health, Mode, ProbeName, RegionName, ScenarioSettings, ServiceName, Settings, Truth, VantageId,
};
use kernel::plan::Parts;

use kernel::plan::{left_region, target_region};

/// Maximum number of names in a sentence.
const MAX_NAMES: usize = 3;
/// The time after which the votes of a lost vantage have expired, unless its probes are very slow.
const VOTE_EXPIRY: Duration = Duration::from_secs(120);

/// The kind of thing that is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Loss {
    Region,
    Zone,
    Probe,
    Dependency,
    Vantage,
    /// The region that services have failed over to.
    SecondRegion,
    Daemon,
}

/// The judgement of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Judgement {
    Covered,
    NotCovered,
    Needless,
}

/// One result of a loss.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Finding {
    pub(crate) judgement: Judgement,
    pub(crate) text: String,
}

/// The loss of one thing, and its results.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Case {
    pub(crate) loss: Loss,
    pub(crate) name: String,
    pub(crate) findings: Vec<Finding>,
}

fn finding(judgement: Judgement, text: impl Into<String>) -> Finding {
    Finding { judgement, text: text.into() }
}

/// Plays every loss against a configuration.
pub(crate) fn what_if(model: &Model) -> Vec<Case> {
    let settings = without_people(&model.settings);
    let analysis = Analysis::new(model, &settings);
    let case = |loss: Loss, name: &str, findings: Vec<Finding>| Case { loss, name: name.to_owned(), findings };
    let mut cases = Vec::new();
    for (loss, places) in [(Loss::Region, model.regions()), (Loss::Zone, model.zones())] {
        cases.extend(places.into_iter().map(|place| case(loss, place, analysis.lose_place(loss, place))));
    }
    for (service, dependents) in &analysis.dependents {
        cases.push(case(Loss::Dependency, service.as_str(), analysis.lose_dependency(service, dependents)));
    }
    for witness in &settings.witnesses {
        cases.push(case(Loss::Vantage, witness.name.as_str(), analysis.lose_vantage(&witness.name)));
    }
    for probe in settings.probes.iter().filter(|probe| probe.window.is_none()) {
        cases.push(case(Loss::Probe, probe.name.as_str(), analysis.lose_probe(&probe.name)));
    }
    cases
}

/// Plays the loss of each region that services fail over to, once they are there, and the loss of the daemon.
pub(crate) fn further_losses(model: &Model) -> Vec<Case> {
    let settings = without_people(&model.settings);
    let slicer = Slicer::new(&settings);
    let mut arrivals: BTreeMap<RegionName, BTreeSet<&ServiceName>> = BTreeMap::new();
    for scenario in model.initial_scenarios().filter(|scenario| scenario.failback_after.is_none()) {
        if let Some(target) = left_region(&settings, scenario).and_then(|_| target_region(&settings, scenario)) {
            arrivals.entry(target).or_default().insert(&scenario.service);
        }
    }
    let mut cases = Vec::new();
    for (region, services) in arrivals {
        let (two_way, one_way): (BTreeSet<_>, BTreeSet<_>) = services
            .into_iter()
            .partition(|service| slicer.scenarios_of(service).any(|scenario| scenario.regions.is_some()));
        let mut findings = Vec::new();
        if !two_way.is_empty() {
            let followed = model.with_targets_in(&region);
            let model = followed.as_ref().unwrap_or(model);
            let moved = starting_in(Slicer::new(&without_people(&model.settings)).slice(&two_way), &region);
            findings = Analysis::new(model, &moved).lose_place(Loss::Region, region.as_str());
        }
        if !one_way.is_empty() {
            let names = list_names(one_way.into_iter().map(ServiceName::as_str));
            findings.push(finding(Judgement::NotCovered, format!("no scenario moves {names} from there")));
        }
        cases.push(Case { loss: Loss::SecondRegion, name: region.to_string(), findings });
    }
    cases.push(Case {
        loss: Loss::Daemon,
        name: settings.name.to_string(),
        findings: lose_daemon(model, settings.clone()),
    });
    cases
}

/// Returns the settings of services that are active in `region`, with their other regions as standbys.
fn starting_in(mut settings: Settings, region: &RegionName) -> Settings {
    for pair in settings.scenarios.iter_mut().filter_map(|scenario| scenario.regions.as_mut()) {
        pair.is_initial = pair.from == *region;
    }
    for placement in settings.services.iter_mut().filter_map(|service| service.placement.as_mut()) {
        placement.regions.sort_by_key(|other| other != region);
    }
    settings
}

fn lose_daemon(model: &Model, mut settings: Settings) -> Vec<Finding> {
    let (lost, stores) = (settings.name.clone(), &model.layout.stores);
    let has_majority = stores.len() > 2 || stores.iter().all(|store| store.name != lost.as_str());
    let successor = settings.witnesses.iter_mut().find(|other| model.layout.members.contains(&other.name));
    let successor = match successor {
        Some(successor) if has_majority => successor,
        _ => {
            let alarm = if model.has_heartbeat { "its heartbeat stops" } else { "no [heartbeat] reports that" };
            return vec![finding(Judgement::NotCovered, format!("nothing fails over until it is back, and {alarm}"))];
        }
    };
    std::mem::swap(&mut successor.name, &mut settings.name);
    std::mem::swap(&mut successor.domain, &mut settings.domain);
    let mut findings = Analysis::new(model, &settings).lose_vantage(&lost);
    for finding in &mut findings {
        finding.text = format!("another member leads; {}", finding.text);
    }
    findings
}

/// Returns the settings of a daemon that acts by itself, and has nothing scheduled.
fn without_people(configured: &Settings) -> Settings {
    let mut settings = Settings {
        mode: Mode::Auto,
        drills: Drills::default(),
        maintenance: Vec::new(),
        manual_scenario: None,
        ..configured.clone()
    };
    for scenario in settings.scenarios.iter_mut().filter(|scenario| scenario.mode != Mode::AlertOnly) {
        (scenario.mode, scenario.approvals) = (Mode::Auto, 1);
    }
    let placements = settings.services.iter_mut().filter_map(|service| service.placement.as_mut());
    placements.for_each(|placement| placement.switchover = None);
    settings
}

fn list_names<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    match names.len().saturating_sub(MAX_NAMES) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..MAX_NAMES].join(", ")),
    }
}

struct Analysis<'a> {
    model: &'a Model,
    settings: &'a Settings,
    slicer: Slicer<'a>,
    /// The services that have each probe in the condition of a scenario that is awake.
    watchers: BTreeMap<ProbeName, BTreeSet<&'a ServiceName>>,
    /// The probes that guard or verify a move, or belong to the way back.
    supporting: BTreeSet<ProbeName>,
    /// The services that come after each service.
    dependents: BTreeMap<&'a ServiceName, BTreeSet<&'a ServiceName>>,
}

impl<'a> Analysis<'a> {
    fn new(model: &'a Model, settings: &'a Settings) -> Self {
        let mut watchers: BTreeMap<ProbeName, BTreeSet<&ServiceName>> = BTreeMap::new();
        for scenario in settings.scenarios.iter().filter(|scenario| is_initial(scenario)) {
            for probe in scenario.when.subjects().iter().flat_map(|subject| model.sources(&subject.probe)) {
                watchers.entry(probe).or_default().insert(&scenario.service);
            }
        }
        let mut supporting: BTreeSet<ProbeName> = settings.anchors.iter().cloned().collect();
        supporting.extend(settings.scenarios.iter().flat_map(probes_of).flat_map(|probe| model.sources(&probe)));
        // Such as the probes of an optional part, which follows its service and starts no move.
        supporting.extend(settings.plans.iter().flat_map(|plan| &plan.steps).flat_map(|step| step.terms.probes()));
        let mut dependents: BTreeMap<&ServiceName, BTreeSet<&ServiceName>> = BTreeMap::new();
        let parts = Parts::new(settings);
        for service in &settings.services {
            supporting.extend(parts.probes_of(&service.name).cloned());
            for dependency in &service.after {
                dependents.entry(dependency).or_default().insert(&service.name);
            }
        }
        Self { model, settings, slicer: Slicer::new(settings), watchers, supporting, dependents }
    }

    fn awake_scenarios(&self, service: &ServiceName) -> Vec<&'a ScenarioSettings> {
        self.slicer.scenarios_of(service).filter(|scenario| is_initial(scenario)).collect()
    }

    fn lose_place(&self, loss: Loss, place: &str) -> Vec<Finding> {
        let probes = self.model.probes_in(place);
        let settings = match self.model.surviving_daemon(self.settings, &[place]) {
            Ok(settings) => settings,
            Err(lost) if !probes.iter().any(|probe| self.watchers.contains_key(probe)) => {
                return vec![finding(Judgement::Covered, format!("no service is active there, but {lost}"))];
            }
            Err(lost) => return vec![finding(Judgement::NotCovered, lost.to_string())],
        };

        let failed: BTreeSet<ProbeName> = probes.iter().cloned().collect();
        let event = at_start(Action::Place { name: place.to_owned(), probes, is_up: false });
        let (mut player, decided_by) = prepare(self.model, settings, vec![event]);
        let protected = protected_services(&player);
        play(&mut player, decided_by, Until::Recovery);

        let is_down = |service: &ServiceName| {
            self.awake_scenarios(service).into_iter().any(|scenario| {
                let is_at_home = self.model.home_of(scenario).is_none_or(|home| home.as_str() == place);
                is_at_home && self.model.failing_probes(scenario).iter().any(|probe| failed.contains(probe))
            })
        };
        let watching: BTreeSet<&ServiceName> =
            failed.iter().filter_map(|probe| self.watchers.get(probe)).flatten().copied().collect();
        let mut findings = self.needless_moves(&player, &failed, loss == Loss::Region);
        if loss == Loss::Zone {
            findings.extend(describe_reaction(&player, "no scenario is met"));
            return findings;
        }
        // A service that has a plan for its own region is not down because it also watches another one.
        let down: BTreeSet<&ServiceName> = watching
            .into_iter()
            .filter(|service| is_down(service) && !self.is_at_home_elsewhere(service, place))
            .collect();
        // The plan of one service may replace the databases of another.
        let mut replaced: BTreeMap<&ProbeName, &ServiceName> = BTreeMap::new();
        for run in moving_runs(&player).into_iter().filter(|run| run.service_restored_at().is_some()) {
            let pairs = self.settings.scenario(&run.scenario).into_iter().flat_map(|scenario| &scenario.replication);
            replaced.extend(pairs.filter_map(|pair| Some((pair.primary.as_ref()?, &run.service))));
        }
        // A probe that follows another service is back with it.
        let has_followed = |probe: &ProbeName| {
            self.model.role_source.as_ref().is_some_and(|source| source.roles.moving_probes.contains(probe))
                && player.engine().probe_status(player.now(), probe).is_some_and(|status| status.verdict == Health::Up)
        };
        let needs_own_plan = |service: &&ServiceName| {
            let probes = self.awake_scenarios(service).into_iter().flat_map(|own| self.model.failing_probes(own));
            let mut lost = probes.filter(|probe| failed.contains(probe) && !has_followed(probe));
            lost.any(|probe| replaced.get(&probe).is_none_or(|owner| **owner == **service))
        };
        findings.extend(recoveries(&player, &down.iter().copied().filter(needs_own_plan).collect()));
        let pages = || player.trace().entries.iter().filter(|entry| entry.kind == Kind::Paged);
        let has_lost_receiver = self.model.layout.receivers.iter().any(|receiver| receiver.is_in(place));
        if has_lost_receiver && !down.is_empty() && pages().all(|page| page.labels.is_empty()) {
            findings.push(finding(Judgement::NotCovered, "nobody is paged, because the receivers are lost with it"));
        }
        let exposed = lost_protection(&player, &protected, &down);
        if !exposed.is_empty() {
            let names = list_names(exposed.iter().map(|(service, _)| service.as_str()));
            findings.push(finding(Judgement::Covered, format!("this leaves {names} unprotected")));
        }
        if findings.is_empty() {
            let is_used = failed.iter().any(|probe| self.supporting.contains(probe));
            findings.push(match is_used {
                true => finding(Judgement::Covered, "no service is active there"),
                false => finding(Judgement::NotCovered, "no scenario uses its probes"),
            });
        }
        findings
    }

    /// True if every scenario with a plan moves the service away from another region.
    fn is_at_home_elsewhere(&self, service: &ServiceName, place: &str) -> bool {
        let planned = self.awake_scenarios(service).into_iter().filter(|scenario| scenario.plan.is_some());
        let homes: Vec<Option<RegionName>> = planned.map(|scenario| self.home_of(scenario)).collect();
        !homes.is_empty() && homes.iter().all(|home| home.as_ref().is_some_and(|home| home.as_str() != place))
    }

    /// Returns the region that a scenario moves away from. If its condition spans several, the target does not count.
    fn home_of(&self, scenario: &ScenarioSettings) -> Option<RegionName> {
        self.model.home_of(scenario).or_else(|| {
            let target = target_region(self.settings, scenario);
            let probes = scenario.when.down_probes();
            let regions = probes.iter().filter_map(|probe| self.model.region_of(probe));
            let mut regions: BTreeSet<&RegionName> = regions.filter(|own| Some(*own) != target.as_ref()).collect();
            if regions.len() == 1 { regions.pop_first().cloned() } else { None }
        })
    }

    fn lose_probe(&self, probe: &ProbeName) -> Vec<Finding> {
        let Some(services) = self.watchers.get(probe) else {
            return vec![match self.supporting.contains(probe) {
                true => finding(Judgement::Covered, "it is in no condition that starts a plan now"),
                false => finding(Judgement::NotCovered, "no scenario uses this probe"),
            }];
        };
        let event = at_start(set_probes(vec![probe.clone()], TargetState::Down));
        let (mut player, decided_by) = prepare(self.model, self.slicer.slice(services), vec![event]);
        play(&mut player, decided_by, Until::FirstChange);
        let needless = self.needless_moves(&player, &BTreeSet::from([probe.clone()]), false);
        if needless.is_empty() { describe_reaction(&player, "no scenario is met by this alone") } else { needless }
    }

    /// The dependents fail with the service, except for their databases, and recover when it has moved.
    fn lose_dependency(&self, service: &ServiceName, dependents: &BTreeSet<&'a ServiceName>) -> Vec<Finding> {
        let own = self.awake_scenarios(service);
        let failed: BTreeSet<ProbeName> = own.iter().flat_map(|scenario| self.model.failing_probes(scenario)).collect();
        let mut dragged = Vec::new();
        for scenario in dependents.iter().flat_map(|dependent| self.awake_scenarios(dependent)) {
            let is_database = |probe: &ProbeName| {
                scenario.replication.iter().any(|pair| pair.primary.as_ref() == Some(probe))
                    || self.model.traits.get(probe).is_some_and(|traits| traits.address.is_some())
            };
            let probes = self.model.failing_probes(scenario).into_iter();
            dragged.extend(probes.filter(|probe| !is_database(probe) && !failed.contains(probe)));
        }
        let all = failed.iter().chain(&dragged).cloned().collect();
        let mut events = vec![at_start(set_probes(all, TargetState::Down))];
        for plan in own.iter().filter_map(|scenario| self.settings.plan(scenario.plan.as_ref()?)) {
            let mut steps = plan.steps.iter().filter(|step| !step.terms.post_recovery);
            let last = steps.clone().rfind(|step| is_move(step)).or_else(|| steps.next_back());
            events.extend(last.map(|last| recovery_after(plan, last, dragged.clone())));
        }
        let lost = BTreeSet::from([service]);
        let services: BTreeSet<&ServiceName> = dependents.iter().copied().chain([service]).collect();
        let (mut player, decided_by) = prepare(self.model, self.slicer.slice(&services), events);
        play(&mut player, decided_by, Until::Recovery);

        let waiting = list_names(dependents.iter().map(|dependent| dependent.as_str()));
        let mut findings = recoveries(&player, &lost);
        for finding in &mut findings {
            finding.text = format!("{}; needed by {waiting}", finding.text);
        }
        for run in moving_runs(&player).into_iter().filter(|run| run.service != *service) {
            let text = format!("{} moves ({}), although only {service} has failed", run.service, name_run(run));
            findings.push(finding(Judgement::Needless, text));
        }
        findings
    }

    fn lose_vantage(&self, name: &VantageId) -> Vec<Finding> {
        let event = at_start(Action::Vantage { name: name.clone(), is_up: false });
        let (mut player, _) = prepare(self.model, self.settings.clone(), vec![event]);
        let protected = protected_services(&player);
        let expiry = self.settings.probes.iter().map(|probe| probe.max_age.get()).max().unwrap_or_default();
        player.run_until(expiry.min(VOTE_EXPIRY) + Duration::from_secs(5));
        let exposed = lost_protection(&player, &protected, &BTreeSet::new());
        let names = list_names(exposed.iter().map(|(service, _)| service.as_str()));
        let is_blind = player.status().scenarios.iter().any(|scenario| {
            scenario.truth == Truth::Unknown && scenario.service.as_ref().is_some_and(|own| protected.contains(own))
        });
        vec![match exposed.first() {
            Some(_) if !is_blind => finding(
                Judgement::Covered,
                format!("the other vantages still make a quorum, but this leaves {names} unprotected"),
            ),
            Some((_, reason)) => finding(Judgement::NotCovered, format!("this leaves {names} unprotected: {reason}")),
            None => finding(Judgement::Covered, "the other vantages still make a quorum"),
        }]
    }

    /// Returns the moves for which the failed probes are no sufficient reason.
    fn needless_moves(&self, player: &Player<'_>, failed: &BTreeSet<ProbeName>, is_region: bool) -> Vec<Finding> {
        let judge = |run: &RunLedger| {
            let scenario = self.settings.scenario(&run.scenario)?;
            let (home, watched) = (self.home_of(scenario), self.model.failing_probes(scenario));
            let is_at_home =
                |probe: &ProbeName| self.model.region_of(probe).is_none_or(|own| Some(own) == home.as_ref());
            let primaries: Vec<&ProbeName> =
                scenario.replication.iter().filter_map(|pair| pair.primary.as_ref()).collect();
            let mut actions = run.plan.steps.iter().filter_map(|step| step.work.action());
            let promotes = actions.any(|spec| spec.effect == EffectKind::Promote && !spec.in_place);
            let reason = match &home {
                Some(home) if !watched.iter().any(|probe| failed.contains(probe) && is_at_home(probe)) => {
                    format!("nothing has failed in {home}")
                }
                _ if is_region || primaries.iter().any(|primary| failed.contains(*primary)) => return None,
                // A declared service is meant to leave a region whose application fails, beside a healthy database.
                _ if scenario.regions.is_some() => {
                    format!(
                        "{} is up",
                        watched.iter().find(|probe| !failed.contains(*probe) && !primaries.contains(probe))?
                    )
                }
                _ if promotes && !primaries.is_empty() => format!("its database {} is up", primaries[0]),
                _ => format!("{} is up", watched.iter().find(|probe| !failed.contains(*probe))?),
            };
            let text = format!("{} moves ({}), although {reason}", run.service, name_run(run));
            Some(finding(Judgement::Needless, text))
        };
        moving_runs(player).into_iter().filter_map(judge).collect()
    }
}

fn moving_runs<'p>(player: &'p Player<'_>) -> Vec<&'p RunLedger> {
    let runs = player.trace().runs.values().flatten().map(|id| &player.engine().ledger().runs[id]);
    runs.filter(|run| is_moving(run)).collect()
}

/// Names the plans that start, or else the scenarios that alert.
fn describe_reaction(player: &Player<'_>, otherwise: &str) -> Vec<Finding> {
    let entries = |kind: Kind| player.trace().entries.iter().filter(move |entry| entry.kind == kind);
    let runs = entries(Kind::RunStarted).filter_map(|entry| player.engine().ledger().runs.get(entry.run.as_ref()?));
    let plans: BTreeSet<String> = runs.map(name_run).collect();
    let scenarios: BTreeSet<&str> =
        entries(Kind::Triggered).filter_map(|entry| Some(entry.scenario.as_ref()?.as_str())).collect();
    vec![match (plans.is_empty(), scenarios.is_empty()) {
        (false, _) => finding(Judgement::Covered, format!("{} runs", list_names(plans.iter().map(String::as_str)))),
        (true, false) => finding(Judgement::Covered, format!("scenario {} alerts", list_names(scenarios))),
        (true, true) => finding(Judgement::NotCovered, otherwise),
    }]
}

/// Returns a finding for each service that is not back within its RTO, and one for all that are.
fn recoveries(player: &Player<'_>, down: &BTreeSet<&ServiceName>) -> Vec<Finding> {
    let claim = Claim::Back { services: Vec::new(), limit: None };
    let (whole, unhandled) = (Expectation { claim, from: Duration::ZERO, until: None }, unhandled_incidents(player));
    let (mut findings, mut back, mut last) = (Vec::new(), Vec::new(), Duration::ZERO);
    for service in down {
        match recovery(&whole, service, None, &unhandled, player) {
            Recovery::InTime { at, .. } => {
                back.push(service.as_str());
                last = last.max(at);
            }
            Recovery::Missing(_)
                if !unhandled.contains_key(*service) && !player.trace().runs.contains_key(*service) =>
            {
                findings.push(finding(Judgement::NotCovered, format!("{service} is not back: no scenario is met")));
            }
            Recovery::Late { text, .. } | Recovery::Missing(text) => {
                findings.push(finding(Judgement::NotCovered, text))
            }
        }
    }
    if !back.is_empty() {
        let verb = if back.len() == 1 { "is" } else { "are" };
        let text = format!("{} {verb} back after {}", list_names(back), format_span(last));
        findings.insert(0, finding(Judgement::Covered, text));
    }
    findings
}

fn protected_services(player: &Player<'_>) -> BTreeSet<ServiceName> {
    let protection = player.status().protection.into_iter();
    protection.filter(|own| own.unprotected.is_none()).map(|own| own.service).collect()
}

/// Returns the services that were protected, are not down and are no longer protected, each with the reason.
fn lost_protection(
    player: &Player<'_>,
    protected: &BTreeSet<ServiceName>,
    down: &BTreeSet<&ServiceName>,
) -> Vec<(ServiceName, String)> {
    let protection = player.status().protection.into_iter();
    let others = protection.filter(|own| protected.contains(&own.service) && !down.contains(&own.service));
    others.filter_map(|own| Some((own.service, own.unprotected?.detail))).collect()
}
