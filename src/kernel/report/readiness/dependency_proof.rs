//! Shows that a plan does not depend on the region whose loss it handles.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{
    ActionKind, Aspect, Dependency, DependencyLocation, Finding, Plan, Readiness, RegionName, StepName,
};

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

/// A dependency of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanDependency {
    /// The step that needs it; `None` for the daemon itself.
    pub step: Option<StepName>,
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
                            "the location of this host is unknown: set daemon.failure_domain".to_owned()
                        }
                        _ => format!(
                            "its location is unknown: set [readiness.places] \"{}\" = \"REGION\"",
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
