//! The names that a declared service gives its scenarios and plans, and what people read in their place.
//!
//! Records and views keep only the names, also of services that are no longer declared, so they are read back from there.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::model::{PlanName, ScenarioName, ServiceName, WallTime};

/// What a generated plan does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Procedure<'a> {
    Failover {
        from: &'a str,
        to: &'a str,
    },
    Switchover {
        from: &'a str,
        to: &'a str,
    },
    /// With two regions, the name leaves out the active one.
    Fence {
        region: &'a str,
        active: Option<&'a str>,
    },
    Reprotect {
        region: &'a str,
        active: &'a str,
    },
    Drain {
        region: &'a str,
    },
    Restore {
        region: &'a str,
    },
}

const RETURN_SUFFIX: &str = "@reinstate";

/// Names the plan that makes the active region the primary again, after the failover from which it is derived.
pub(crate) fn return_plan_name(failover: &str) -> String {
    format!("{failover}{RETURN_SUFFIX}")
}

/// True for such a name. The view of a run is a released type without its purpose, so a reader has only this.
pub(crate) fn is_return_plan(name: &str) -> bool {
    name.ends_with(RETURN_SUFFIX)
}

const VERBS: [&str; 6] = ["failover", "switchover", "reprotect", "fence", "drain", "restore"];

impl<'a> Procedure<'a> {
    pub fn verb(self) -> &'static str {
        match self {
            Self::Failover { .. } => "failover",
            Self::Switchover { .. } => "switchover",
            Self::Fence { .. } => "fence",
            Self::Reprotect { .. } => "reprotect",
            Self::Drain { .. } => "drain",
            Self::Restore { .. } => "restore",
        }
    }

    pub fn plan_name(self, service: &str) -> String {
        let regions = match self {
            Self::Failover { from, to } | Self::Switchover { from, to } => format!("{from}-to-{to}"),
            Self::Fence { region, active: Some(active) } => format!("{region}-for-{active}"),
            Self::Reprotect { region, active } => format!("{region}-from-{active}"),
            Self::Fence { region, active: None } | Self::Drain { region } | Self::Restore { region } => region.into(),
        };
        format!("{service}-{}-{regions}", self.verb())
    }

    /// Reads the name of a plan of this service. A run may add `@…` to it.
    pub fn of_plan(plan: &'a str, service: &str) -> Option<Self> {
        let plan = plan.split_once('@').map_or(plan, |(plan, _)| plan);
        let (verb, regions) = plan.strip_prefix(service)?.strip_prefix('-')?.split_once('-')?;
        match verb {
            "failover" => regions.split_once("-to-").map(|(from, to)| Self::Failover { from, to }),
            "switchover" => regions.split_once("-to-").map(|(from, to)| Self::Switchover { from, to }),
            "reprotect" => regions.split_once("-from-").map(|(region, active)| Self::Reprotect { region, active }),
            "fence" => Some(match regions.split_once("-for-") {
                Some((region, active)) => Self::Fence { region, active: Some(active) },
                None => Self::Fence { region: regions, active: None },
            }),
            "drain" => Some(Self::Drain { region: regions }),
            "restore" => Some(Self::Restore { region: regions }),
            _ => None,
        }
    }

    /// Reads the name of a scenario of this service, and returns what it does in an outage.
    pub fn of_scenario(scenario: &'a str, service: &str) -> Option<Self> {
        let regions = scenario.strip_prefix(service)?.strip_prefix('-')?;
        let drain = regions.strip_prefix("drain-").map(|region| Self::Drain { region });
        drain.or_else(|| regions.split_once("-to-").map(|(from, to)| Self::Failover { from, to }))
    }
}

impl fmt::Display for Procedure<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Failover { from, to } | Self::Switchover { from, to } => {
                write!(f, "{} from {from} to {to}", self.verb())
            }
            Self::Fence { region, .. }
            | Self::Reprotect { region, .. }
            | Self::Drain { region }
            | Self::Restore { region } => write!(f, "{} of {region}", self.verb()),
        }
    }
}

/// A plan that a declared service has generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
#[display("{}: {}", self.service, self.procedure)]
pub struct Generated<'a> {
    pub service: &'a str,
    pub procedure: Procedure<'a>,
}

impl<'a> Generated<'a> {
    /// Returns each way to read the name. A service may have a verb in its own.
    fn readings(plan: &'a PlanName) -> impl Iterator<Item = Self> {
        let plan = plan.as_str();
        let ends = plan.match_indices('-').map(|(end, _)| end);
        ends.filter(|end| VERBS.iter().any(|verb| plan[end + 1..].starts_with(verb)))
            .filter_map(|end| Some(Self { service: &plan[..end], procedure: Procedure::of_plan(plan, &plan[..end])? }))
    }

    /// Reads the plan of a scenario, whose own name confirms the service.
    pub fn of_run(scenario: &ScenarioName, plan: &'a PlanName) -> Option<Self> {
        Self::readings(plan).find(|own| Procedure::of_scenario(scenario.as_str(), own.service).is_some())
    }

    /// A user's plan may be named `db-restore-test` too, so a fence, a drain and a restore count only beside the
    /// service's other plans. `has_plan` says whether the name of one begins with its argument.
    pub fn of_plan(plan: &'a PlanName, has_plan: impl Fn(&str) -> bool) -> Option<Self> {
        Self::readings(plan).find(|&Self { service, procedure }| {
            let sibling = match procedure {
                Procedure::Fence { region, .. } => format!("{service}-failover-{region}-to-"),
                Procedure::Drain { region } => Procedure::Restore { region }.plan_name(service),
                Procedure::Restore { region } => Procedure::Drain { region }.plan_name(service),
                _ => return true,
            };
            has_plan(&sibling)
        })
    }
}

/// The plans of a configuration or a view, to tell the generated ones from a user's.
pub struct PlanNames<'a>(BTreeMap<&'a str, &'a PlanName>);

impl<'a> FromIterator<&'a PlanName> for PlanNames<'a> {
    fn from_iter<I: IntoIterator<Item = &'a PlanName>>(plans: I) -> Self {
        Self(plans.into_iter().map(|plan| (plan.as_str(), plan)).collect())
    }
}

impl<'a> PlanNames<'a> {
    /// Returns the names that commands take, each once.
    pub fn arguments(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.0.values().map(|plan| self.argument(plan)).collect::<BTreeSet<_>>().into_iter()
    }

    pub fn generated<'p>(&self, plan: &'p PlanName) -> Option<Generated<'p>> {
        Generated::of_plan(plan, |start| self.0.range(start..).next().is_some_and(|(name, _)| name.starts_with(start)))
    }

    /// Returns `shop: failover from east to west`, or the name of a user's plan.
    pub fn title(&self, plan: &PlanName) -> String {
        self.generated(plan).map_or_else(|| plan.to_string(), |generated| generated.to_string())
    }

    /// Returns the name that commands take: that of the service, or of a user's plan.
    pub fn argument<'p>(&self, plan: &'p PlanName) -> &'p str {
        self.generated(plan).map_or(plan.as_str(), |generated| generated.service)
    }
}

pub fn direction_name(service: &str, from: &str, to: &str) -> String {
    format!("{service}-{from}-to-{to}")
}

/// Returns `shop (east → west)`, or the name of a user's scenario.
pub fn scenario_title(scenario: &ScenarioName, service: Option<&ServiceName>) -> String {
    match service.and_then(|service| Some((service, Procedure::of_scenario(scenario.as_str(), service.as_str())?))) {
        Some((service, Procedure::Failover { from, to })) => format!("{service} ({from} → {to})"),
        Some((service, Procedure::Drain { region })) => format!("{service} (without {region})"),
        _ => scenario.to_string(),
    }
}

/// Returns the service and the procedure of a run, or else the names of its scenario and its plan.
pub fn run_titles(scenario: &ScenarioName, plan: &PlanName) -> (String, String) {
    if let Some(Generated { service, procedure }) = Generated::of_run(scenario, plan) {
        let title = match (plan.as_str().contains('@'), procedure) {
            (true, Procedure::Failover { to, .. } | Procedure::Switchover { to, .. }) => format!("return to {to}"),
            _ => procedure.to_string(),
        };
        return (service.to_owned(), title);
    }
    // A resize runs as `shop@grow-west`.
    match plan.as_str().split_once('@').filter(|(service, _)| scenario.as_str().starts_with(service)) {
        Some((service, change)) => (service.to_owned(), change.replacen('-', " in ", 1)),
        None => (scenario.to_string(), plan.to_string()),
    }
}

/// The same for a scenario that may have no plan.
pub fn titles_of(scenario: &ScenarioName, plan: Option<&PlanName>) -> (String, String) {
    plan.map_or_else(|| (scenario.to_string(), "-".to_owned()), |plan| run_titles(scenario, plan))
}

/// Returns the heading for the first of these titles in a table.
pub fn heading<'a>(mut rows: impl Iterator<Item = (&'a ScenarioName, Option<&'a PlanName>)>) -> &'static str {
    let is_declared = rows.all(|(scenario, plan)| titles_of(scenario, plan).0 != scenario.as_str());
    if is_declared { "SERVICE" } else { "SCENARIO" }
}

/// Returns `shop: failover from east to west`, or `outage → plan failover` for a user's own.
pub fn run_title(scenario: &ScenarioName, plan: &PlanName) -> String {
    match run_titles(scenario, plan) {
        (owner, procedure) if procedure == plan.as_str() => format!("{owner} → plan {procedure}"),
        (service, procedure) => format!("{service}: {procedure}"),
    }
}

/// Returns `the failover from east to west`, or `plan NAME` for a user's own.
pub fn plan_phrase(scenario: &ScenarioName, plan: &PlanName) -> String {
    match run_titles(scenario, plan).1 {
        name if name == plan.as_str() => format!("plan {name}"),
        procedure => format!("the {procedure}"),
    }
}

/// Returns a stored timeline as people read it. Of the repeated attempts of a step, only the last one is left.
pub(crate) fn shown_timeline(lines: &[(WallTime, String)], service: Option<&ServiceName>) -> Vec<(WallTime, String)> {
    let (mut shown, mut repeated) = (Vec::new(), BTreeSet::new());
    for (at, line) in lines.iter().rev() {
        let is_shown = match line.rsplit_once(": applying, attempt ") {
            Some((step, "1")) => {
                // An earlier run may have a step of the same name.
                repeated.remove(step);
                true
            }
            Some((step, _)) => repeated.insert(step),
            None => true,
        };
        if is_shown {
            shown.push((*at, timeline_line(line, service)));
        }
    }
    shown.reverse();
    shown
}

/// Removes the time from a timeline's line about an approval. The journal has the time at which `on_no_answer` applies,
/// and a page gives an earlier one that leaves room for the TTL.
pub(crate) fn without_deadline(line: String) -> String {
    let is_about_approval = ["decision: waiting for approval until ", "approval requested for plan "]
        .iter()
        .any(|start| line.starts_with(start));
    let parts = line.split_once(" until ").and_then(|(before, rest)| Some((before, rest.split_once(" UTC")?.1)));
    match parts {
        Some((before, after)) if is_about_approval => format!("{before}{after}"),
        _ => line,
    }
}

/// Rewords the lines of a timeline that name a scenario. They are stored, so they cannot change where they are made.
pub(super) fn timeline_line(line: &str, service: Option<&ServiceName>) -> String {
    let reworded = ["incident opened: ", "another target was chosen: scenario "].iter().find_map(|start| {
        let rest = line.strip_prefix(start)?;
        let (name, rest) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
        let title = Some(scenario_title(&name.into(), service)).filter(|title| title != name)?;
        Some(format!("{}{title}{rest}", start.trim_end_matches("scenario ")))
    });
    reworded.unwrap_or_else(|| line.to_owned())
}

/// Returns the line of a prompt that names the services of a unit.
pub(crate) fn moves_together(unit: &[ServiceName]) -> String {
    const MAX_NAMES: usize = 30;
    let names: Vec<&str> = unit.iter().take(MAX_NAMES).map(ServiceName::as_str).collect();
    match unit.len() - names.len() {
        0 => format!("together: {}", names.join(", ")),
        more => format!("together: {} and {more} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_attempts_are_one_line() {
        let attempts = [("start", 1), ("start", 2), ("route", 1), ("start", 3), ("start", 1), ("start", 2)];
        let lines = attempts.map(|(step, attempt)| (WallTime(0), format!("step {step}: applying, attempt {attempt}")));
        assert_eq!(shown_timeline(&lines, None), [0, 2, 3, 4, 5].map(|index| lines[index].clone()));
    }
}
