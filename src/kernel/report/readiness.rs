//! Evaluates readiness findings: the overall verdict, drift, dependencies on a lost region, notifications and
//! scheduling. This module performs no checks itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::execution::readiness::UNOBSERVABLE;
use crate::model::{
    ActionKind, Aspect, Dependency, DependencyLocation, Drift, EffectKind, Finding, HumanDuration, Lag, MonoTime,
    OnError, Plan, PlanReadiness, Readiness, RegionName, Step, StepCheck, StepName, StepReadiness, Work,
};
use crate::plan::ancestors;
use crate::report::view::VantageView;

#[doc(hidden)]
pub use crate::compat::report::readiness::*;

/// The suffix of the reason for a missing resource that a program or an operator may still create.
const MAY_CREATE_SUFFIX: &str = "may bring it";

/// Combines findings into one verdict. Any NotReady finding decides, then any Unknown one. An empty set of findings is
/// Unknown.
pub fn combine<'f>(findings: impl Iterator<Item = (Option<&'f StepName>, &'f Finding)>) -> Readiness {
    let (mut unknown, mut has_findings) = (None, false);
    for (step, finding) in findings {
        has_findings = true;
        let describe = |reason: &str| match step {
            Some(step) => format!("{step}: {}: {reason}", finding.subject),
            None => format!("{}: {reason}", finding.subject),
        };
        match &finding.verdict {
            Readiness::Ready => {}
            Readiness::NotReady { reason } => return Readiness::NotReady { reason: describe(reason) },
            Readiness::Unknown { reason } => {
                unknown.get_or_insert_with(|| describe(reason));
            }
        }
    }
    match unknown {
        Some(reason) => Readiness::Unknown { reason },
        None if has_findings => Readiness::Ready,
        None => Readiness::Unknown { reason: "there is nothing that could be looked at beforehand".into() },
    }
}

/// Returns a finding if too few failure domains have a responding vantage to form a quorum. Otherwise this would only
/// be noticed in an outage, when no decision is made. A daemon that decides alone is exempt: its own votes are missing
/// only for seconds after a stall.
pub fn check_quorum(required: u32, vantages: &[VantageView]) -> Option<Finding> {
    let responding: BTreeSet<_> =
        vantages.iter().filter(|vantage| !vantage.silent).map(|vantage| &vantage.domain).collect();
    if required < 2 || responding.len() >= required as usize {
        return None;
    }
    let silent: Vec<_> =
        vantages.iter().filter(|vantage| vantage.silent).map(|vantage| vantage.name.to_string()).collect();
    let reason = format!(
        "{required} failure domains have to agree, and {} can be heard; silent: {}",
        responding.len(),
        if silent.is_empty() { "nobody".to_owned() } else { silent.join(", ") }
    );
    Some(Finding::not_ready("quorum", Aspect::Serves, reason))
}

/// Adjusts findings about missing resources that an earlier step may create.
///
/// Such a step is not ready but deferred until the run. The results of a program are unknown, so a resource that is
/// missing after one is Unknown.
pub fn defer_created_resources(plan: &Plan, steps: &mut [StepReadiness]) {
    for readiness in steps {
        let Some(step) = plan.step(&readiness.step) else { continue };
        let earlier_steps = ancestors(plan, &step.name);
        let find_creator = |is_certain: bool| {
            let candidates = plan.steps.iter().filter(|step| earlier_steps.contains(&step.name));
            let mut candidates = candidates.filter(|step| match &step.work {
                Work::Action(spec) => spec.makes && (spec.kind.as_str() != "exec.run") == is_certain,
                // An operator may create it.
                Work::Task { .. } => !is_certain,
                _ => false,
            });
            candidates.next().map(|step| step.name.clone())
        };
        let StepCheck::Found(findings) = &mut readiness.looked else { continue };
        let missing = |finding: &Finding| {
            finding.aspect == Aspect::Exists && matches!(finding.verdict, Readiness::NotReady { .. })
        };
        if !findings.iter().any(missing) {
            continue;
        }
        if let Some(creator) = find_creator(true) {
            let reason = format!("is not there yet; {creator} makes it");
            findings.retain(|finding| !missing(finding));
            readiness.looked = StepCheck::Later { why: reason };
        } else if let Some(creator) = find_creator(false) {
            for finding in findings.iter_mut().filter(|finding| missing(finding)) {
                let reason = format!("{}; {creator} {MAY_CREATE_SUFFIX}", finding.verdict.reason());
                finding.verdict = Readiness::Unknown { reason };
            }
        }
    }
}

/// Discounts the findings that the outage itself causes. Unreachable steps on the lost side do not count if the run
/// continues without them. Neither does a replica's broken link to its dead primary, which is the reason to promote it.
pub fn discount_outage_findings(plan: &Plan, steps: &mut [StepReadiness]) {
    let promotes =
        |step: &Step| step.work.action().is_some_and(|spec| spec.effect == EffectKind::Promote && !spec.makes);
    for step in steps.iter_mut().filter(|readiness| plan.step(&readiness.step).is_some_and(promotes)) {
        if let StepCheck::Found(findings) = &mut step.looked {
            findings.retain(|finding| finding.aspect != Aspect::Fresh || finding.verdict == Readiness::Ready);
        }
    }
    let is_on_lost_side = |step: &Step| {
        let fences = step.work.action().is_some_and(|spec| spec.effect == EffectKind::Fence);
        step.terms.only_in == Some(crate::model::RunKind::Graceful) || (fences && is_dispensable(step))
    };
    for step in steps.iter_mut().filter(|readiness| plan.step(&readiness.step).is_some_and(is_on_lost_side)) {
        if step.looked.findings().iter().any(|finding| finding.verdict != Readiness::Ready) {
            step.looked = StepCheck::Later { why: "the primary is down, and the run goes on without this step".into() };
        }
    }
}

/// True if the target of a move that the plan needs could not be checked. Targets that can never be checked do not
/// count.
pub fn has_unchecked_move(plan: &Plan, readiness: &PlanReadiness) -> bool {
    let is_needed = |step: &Step| {
        let moves = [EffectKind::Promote, EffectKind::Route, EffectKind::Scale];
        !is_dispensable(step) && step.work.action().is_some_and(|spec| moves.contains(&spec.effect))
    };
    readiness.findings().any(|(step, finding)| {
        let is_unknown = matches!(&finding.verdict, Readiness::Unknown { reason } if reason != UNOBSERVABLE && !reason.ends_with(MAY_CREATE_SUFFIX));
        is_unknown && finding.aspect == Aspect::Exists && step.and_then(|step| plan.step(step)).is_some_and(is_needed)
    })
}

/// Returns the facts that changed since the plan was last ready. Resources that could not be checked count as
/// unchanged.
pub fn drift(current: &PlanReadiness, last_good: &PlanReadiness) -> Vec<Drift> {
    type Key = (Option<StepName>, String, String);
    let facts = |readiness: &PlanReadiness| -> BTreeMap<Key, String> {
        readiness
            .findings()
            .flat_map(|(step, finding)| {
                finding
                    .seen
                    .iter()
                    .map(move |(fact, value)| ((step.cloned(), finding.subject.clone(), fact.clone()), value.clone()))
            })
            .collect()
    };
    let unchecked: BTreeSet<(Option<&StepName>, &str)> = current
        .findings()
        .filter(|(_, finding)| matches!(finding.verdict, Readiness::Unknown { .. }))
        .map(|(step, finding)| (step, finding.subject.as_str()))
        .collect();
    let plan_changed = current.hash != last_good.hash;
    let (current_facts, previous_facts) = (facts(current), facts(last_good));
    let keys: BTreeSet<&Key> = current_facts.keys().chain(previous_facts.keys()).collect();
    let mut drift: Vec<Drift> = keys
        .into_iter()
        .filter(|key| current_facts.get(*key) != previous_facts.get(*key))
        // A changed plan has different steps, which is not drift of their resources.
        .filter(|key| !plan_changed || (current_facts.contains_key(*key) && previous_facts.contains_key(*key)))
        .filter(|(step, subject, _)| !unchecked.contains(&(step.as_ref(), subject.as_str())))
        .map(|key| Drift {
            step: key.0.clone(),
            subject: key.1.clone(),
            fact: key.2.clone(),
            was: previous_facts.get(key).cloned(),
            is: current_facts.get(key).cloned(),
        })
        .collect();
    if plan_changed {
        let short = |hash: &str| hash.chars().take(12).collect::<String>();
        drift.insert(
            0,
            Drift {
                step: None,
                subject: "the plan itself".into(),
                fact: "hash".into(),
                was: Some(short(last_good.hash.as_str())),
                is: Some(short(current.hash.as_str())),
            },
        );
    }
    drift
}

/// Returns the primary regions that would be lost when this plan is needed. A region is excluded if the plan does all
/// its work there (a failover between zones), since it must then be available.
///
/// Only `regional` actions work in a region; for the others, the region merely hosts the API.
pub fn lost_regions(plan: &Plan, primaries: &[RegionName], regional: impl Fn(&ActionKind) -> bool) -> Vec<RegionName> {
    let work_regions: BTreeSet<&RegionName> = plan
        .steps
        .iter()
        .filter_map(|step| step.work.action())
        .filter(|spec| regional(&spec.kind))
        .filter_map(|spec| spec.region.as_ref())
        .collect();
    let is_only_region = |region: &RegionName| work_regions.len() == 1 && work_regions.contains(region);
    primaries.iter().filter(|region| !is_only_region(region)).cloned().collect()
}

/// Returns true if the run can continue without this step, so that its dependencies may be lost.
pub fn is_dispensable(step: &Step) -> bool {
    let notifies = step.work.action().is_some_and(|spec| spec.effect == EffectKind::Notify);
    let graceful = step.terms.only_in == Some(crate::model::RunKind::Graceful);
    notifies || graceful || step.on_error == OnError::Continue || step.terms.post_recovery
}

/// A dependency of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanDependency {
    /// The step that needs it; `None` for the daemon itself.
    pub step: Option<StepName>,
    /// The dependency.
    pub dependency: Dependency,
    /// True if the run can continue without it.
    pub dispensable: bool,
}

/// Builds the dependency proof: one finding per dependency, stating whether it would be lost with a region.
///
/// `host` is this host's location, and `accepts` names the dependencies whose risk is accepted in the configuration.
pub fn prove_independence(
    needs: &[PlanDependency],
    lost: &[RegionName],
    host: &DependencyLocation,
    accepts: &[String],
) -> Vec<Finding> {
    if lost.is_empty() {
        return Vec::new();
    }
    let mut by_dependency: BTreeMap<&Dependency, (BTreeSet<&str>, bool)> = BTreeMap::new();
    for need in needs {
        let entry = by_dependency.entry(&need.dependency).or_insert_with(|| (BTreeSet::new(), true));
        entry.0.insert(need.step.as_ref().map_or("failoverd", |step| step.as_str()));
        entry.1 &= need.dispensable;
    }
    by_dependency
        .into_iter()
        .map(|(dependency, (users, dispensable))| {
            let location = if dependency.place == DependencyLocation::Here { host } else { &dependency.place };
            let verdict = match location {
                DependencyLocation::Region(region) if is_in_regions(region, lost) => {
                    if accepts.contains(&dependency.name) || dispensable {
                        Readiness::Ready
                    } else {
                        let reason = format!(
                            "it is in {region}, which would be lost; to accept that: readiness.accepts = [\"{}\"]",
                            dependency.name
                        );
                        Readiness::NotReady { reason }
                    }
                }
                DependencyLocation::Region(_) | DependencyLocation::Anywhere => Readiness::Ready,
                DependencyLocation::Unsaid | DependencyLocation::Here
                    if accepts.contains(&dependency.name) || dispensable =>
                {
                    Readiness::Ready
                }
                DependencyLocation::Unsaid | DependencyLocation::Here => {
                    let reason = match dependency.place {
                        DependencyLocation::Here => {
                            "nobody has said where this host is: set daemon.failure_domain".to_owned()
                        }
                        _ => format!(
                            "nobody has said where it is: [readiness.places] \"{}\" = \"REGION\"",
                            dependency.name
                        ),
                    };
                    Readiness::Unknown { reason }
                }
            };
            let users: Vec<&str> = users.into_iter().collect();
            let subject = format!("{} {}", dependency.kind, dependency.name);
            let mut finding = Finding::new(subject, Aspect::Independent, verdict)
                .with("place", location)
                .with("used by", users.join(", "));
            if matches!(location, DependencyLocation::Region(region) if is_in_regions(region, lost))
                && finding.verdict == Readiness::Ready
            {
                let reason = if accepts.contains(&dependency.name) {
                    "accepted by readiness.accepts"
                } else {
                    "the plan goes on without it"
                };
                finding = finding.with("may be lost", reason);
            }
            finding
        })
        .collect()
}

/// Returns true if `location` is a lost region or one of its zones (`us-east-1a`).
fn is_in_regions(location: &RegionName, lost: &[RegionName]) -> bool {
    lost.iter().any(|region| {
        let rest = location.as_str().strip_prefix(region.as_str());
        rest.is_some_and(|rest| rest.is_empty() || (rest.len() == 1 && rest.chars().all(|c| c.is_ascii_lowercase())))
    })
}

/// A change of a plan's readiness that is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadinessChange {
    /// The plan is no longer ready.
    NotReady,
    /// The plan is ready again.
    ReadyAgain,
}

/// Returns the change to announce, if any, and the new value of `notified`. A plan is announced as not ready once until
/// it is ready again; Unknown changes nothing.
pub fn readiness_change(notified: bool, verdict: &Readiness) -> (Option<ReadinessChange>, bool) {
    match (verdict, notified) {
        (Readiness::NotReady { .. }, false) => (Some(ReadinessChange::NotReady), true),
        (Readiness::Ready, true) => (Some(ReadinessChange::ReadyAgain), false),
        (_, notified) => (None, notified),
    }
}

/// Returns the time of the next evaluation: `every` after `last`, with ±10 % jitter so that daemons started together do
/// not call the same API at once. `salt` must differ on each call.
pub fn next_due(last: MonoTime, every: Duration, salt: u64) -> MonoTime {
    // SplitMix64's finalizer spreads adjacent numbers far apart.
    let mut mixed = salt.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let per_mille = u32::try_from((mixed ^ (mixed >> 31)) % 201).unwrap_or_default();
    last + every * (900 + per_mille) / 1000
}

/// Maximum number of lag samples per standby: an hour at one every ten seconds.
const MAX_LAG_SAMPLES: usize = 360;

/// The lag of one standby over the last hour.
#[derive(Clone, Debug, Default)]
pub struct LagHistory(VecDeque<Option<Duration>>);

impl LagHistory {
    /// Records a sample; `None` means that the lag is unknown.
    pub fn sample(&mut self, lag: Option<Lag>) {
        if self.0.len() == MAX_LAG_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(lag.map(|lag| lag.time));
    }

    /// Checks that the standby's current lag and its p95 over the last hour are within the RPO.
    pub fn evaluate(&self, standby: &str, rpo: HumanDuration) -> Finding {
        let subject = format!("lag of {standby}");
        let Some(Some(latest)) = self.0.back().copied() else {
            return Finding::unknown(subject, Aspect::Fresh, "the lag is not known now");
        };
        let mut samples: Vec<Duration> = self.0.iter().flatten().copied().collect();
        samples.sort_unstable();
        let p95 = samples[(samples.len() * 95 / 100).min(samples.len() - 1)];
        let max = samples[samples.len() - 1];
        let problem = if latest > rpo.get() {
            Some(format!("it lags by {}, and the RPO is {rpo}", HumanDuration(latest)))
        } else if p95 > rpo.get() {
            Some(format!("within the last hour it lagged by {} (p95), and the RPO is {rpo}", HumanDuration(p95)))
        } else {
            None
        };
        Finding::from_problem(subject, Aspect::Fresh, problem)
            .with("RPO", rpo)
            .with_measurement("now", HumanDuration(latest))
            .with_measurement("p95 of the last hour", HumanDuration(p95))
            .with_measurement("most in the last hour", HumanDuration(max))
    }
}

#[cfg(test)]
mod tests;
