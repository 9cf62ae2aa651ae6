//! Resolves the names and the times in a sentence.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::config::expand::PartRole;
use crate::simulation::model::Model;
use crate::simulation::script::{DAEMON, Scope, StepRef};
use kernel::model::{HumanDuration, Plan, ProbeName, RegionName, ScenarioName, ServiceName, Settings, Step, VantageId};
use providers::sdk::config::diagnostics::suggest;

/// Maximum number of alternatives that an error lists.
const MAX_LISTED_NAMES: usize = 12;
/// Maximum time in a sentence.
pub(in crate::simulation) const MAX_TIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// The reason that a sentence is rejected.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(in crate::simulation) struct InvalidSentence {
    pub(in crate::simulation) code: &'static str,
    pub(in crate::simulation) message: String,
    pub(in crate::simulation) fix: String,
}

impl InvalidSentence {
    pub(super) fn new(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { code: "wrong_value", message: message.into(), fix: fix.into() }
    }

    /// Creates the error for a sentence of no known form. It offers the forms that share the most words with it.
    pub(super) fn unknown_form(noun: &str, words: &[&str], forms: &[&str]) -> Self {
        let is_shared = |word: &&str| words.iter().any(|own| strsim::jaro_winkler(own, word) > 0.9);
        let score = |form: &str| form.split(' ').filter(is_shared).count();
        let mut ranked = forms.to_vec();
        ranked.sort_by_key(|form| std::cmp::Reverse(score(form)));
        ranked.truncate(4);
        let fix =
            format!("write for example {}; docs/testing.md lists all forms", suggest::format_alternatives(&ranked));
        Self { code: "unknown_sentence", message: format!("this is not {noun}"), fix }
    }
}

pub(super) type Parsed<T> = Result<T, InvalidSentence>;

/// Parses a duration of one or several words.
pub(super) fn duration(words: &[&str]) -> Parsed<Duration> {
    let text = words.join(" ");
    match text.parse::<HumanDuration>() {
        Ok(time) if time.get() <= MAX_TIME => Ok(time.get()),
        Ok(_) => Err(InvalidSentence::new(format!("`{text}` is longer than 30 days"), "write a shorter time")),
        Err(_) => Err(InvalidSentence::new(
            format!("`{text}` is not a duration"),
            "write a number with a unit, such as `30s`, `5m` or `1h 30m`",
        )),
    }
}

/// Checks that `name` is among the candidates.
pub(super) fn require<'a>(noun: &str, name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Parsed<()> {
    let candidates: BTreeSet<&str> = candidates.into_iter().collect();
    if candidates.contains(name) {
        return Ok(());
    }
    let is_listed =
        candidates.len() <= MAX_LISTED_NAMES || suggest::nearest(name, candidates.iter().copied()).is_some();
    let fix = match is_listed {
        true => suggest::fix(name, noun, candidates),
        false => format!("write for example `{}`", candidates.first().copied().unwrap_or_default()),
    };
    Err(InvalidSentence { code: "unknown_name", message: format!("there is no {noun} `{name}`"), fix })
}

/// The names of a configuration.
#[derive(Clone, Copy)]
pub(in crate::simulation) struct Names<'a>(pub(in crate::simulation) &'a Model);

impl<'a> Names<'a> {
    pub(super) fn settings(self) -> &'a Settings {
        &self.0.settings
    }

    pub(super) fn probe(self, name: &str) -> Parsed<ProbeName> {
        let result = require("probe", name, self.settings().probes.iter().map(|probe| probe.name.as_str()));
        result.map(|()| name.into()).map_err(|error| {
            let noun = if self.region(name).is_ok() { "region" } else { "service" };
            match self.region(name).is_ok() || self.service(name).is_ok() {
                true => InvalidSentence { fix: format!("write `{noun} {name}`"), ..error },
                false => error,
            }
        })
    }

    pub(super) fn region(self, name: &str) -> Parsed<RegionName> {
        require("region", name, self.0.regions()).map(|()| name.into())
    }

    pub(super) fn services(self) -> BTreeSet<&'a ServiceName> {
        self.settings().scenarios.iter().map(|scenario| &scenario.service).collect()
    }

    pub(in crate::simulation) fn service(self, name: &str) -> Parsed<ServiceName> {
        require("service", name, self.services().into_iter().map(ServiceName::as_str)).map(|()| name.into())
    }

    /// Returns the regions of a service that has an active one.
    pub(super) fn regions_of(self, service: &ServiceName) -> &'a [RegionName] {
        let placement = self.settings().service(service).and_then(|own| own.placement.as_ref());
        placement.map_or(&[], |placement| &placement.regions)
    }

    pub(super) fn declared_service(self, name: &str) -> Parsed<ServiceName> {
        let declared = self.0.outlines.keys().map(ServiceName::as_str);
        require("declared service with one active region", name, declared).map(|()| name.into())
    }

    /// True also for a user's own probe of such a database.
    pub(super) fn is_declared_database(self, probe: &ProbeName) -> bool {
        let address = |probe: &ProbeName| self.0.traits.get(probe)?.address.as_ref();
        let mut probes = self.settings().probes.iter().map(|other| &other.name);
        self.is_probe_of_part(probe)
            || (address(probe).is_some()
                && probes.any(|other| address(other) == address(probe) && self.is_probe_of_part(other)))
    }

    fn is_probe_of_part(self, probe: &ProbeName) -> bool {
        let Some(region) = self.0.region_of(probe) else { return false };
        self.0.outlines.iter().any(|(service, parts)| {
            parts
                .iter()
                .any(|part| matches!(part.role, PartRole::Database { .. }) && part.probe(service, region) == *probe)
        })
    }

    pub(super) fn scenario(self, name: &str) -> Parsed<ScenarioName> {
        require("scenario", name, self.settings().scenarios.iter().map(|scenario| scenario.name.as_str()))?;
        Ok(name.into())
    }

    /// Resolves the name of a scenario, or else of a service.
    pub(super) fn scope(self, name: &str) -> Parsed<Scope> {
        let scenarios = self.settings().scenarios.iter();
        let names = scenarios.flat_map(|scenario| [scenario.name.as_str(), scenario.service.as_str()]);
        require("service or scenario", name, names)?;
        let is_scenario = self.settings().scenario(&name.into()).is_some();
        Ok(if is_scenario { Scope::Scenario(name.into()) } else { Scope::Service(name.into()) })
    }

    pub(super) fn plan(self, name: &str) -> Parsed<&'a Plan> {
        let plans = &self.settings().plans;
        require("plan", name, plans.iter().map(|plan| plan.name.as_str()))?;
        plans.iter().find(|plan| plan.name.as_str() == name).ok_or_else(|| InvalidSentence::new("no such plan", ""))
    }

    pub(super) fn receiver(self, name: &str) -> Parsed<String> {
        require("receiver", name, self.0.receivers.names()).map(|()| name.to_owned())
    }

    /// Resolves a witness or another member.
    pub(super) fn other_vantage(self, name: &str) -> Parsed<VantageId> {
        let witnesses = self.settings().witnesses.iter();
        require("witness or other member", name, witnesses.map(|witness| witness.name.as_str())).map(|()| name.into())
    }

    /// Resolves any vantage, including the daemon's own.
    pub(super) fn vantage(self, name: &str) -> Parsed<VantageId> {
        let others = self.settings().witnesses.iter().map(|witness| witness.name.as_str());
        require("vantage", name, others.chain([DAEMON, self.settings().name.as_str()])).map(|()| name.into())
    }

    /// Returns the steps of one plan, or of all.
    pub(super) fn steps(self, plan: Option<&str>) -> Parsed<Vec<&'a Step>> {
        Ok(match plan {
            Some(plan) => self.plan(plan)?.steps.iter().collect(),
            None => self.settings().plans.iter().flat_map(|plan| &plan.steps).collect(),
        })
    }

    /// Parses `STEP` or `STEP of PLAN` at the start of `words`. Also returns the words after it.
    pub(super) fn step<'w>(self, words: &'w [&'w str]) -> Parsed<(StepRef, &'w [&'w str])> {
        let (step, plan, rest) = match words {
            [step, "of", plan, rest @ ..] => (*step, Some(*plan), rest),
            [step, rest @ ..] => (*step, None, rest),
            [] => {
                return Err(InvalidSentence::new("the name of the step is missing", "write `STEP` or `STEP of PLAN`"));
            }
        };
        require("step", step, self.steps(plan)?.into_iter().map(|step| step.name.as_str()))?;
        Ok((StepRef { plan: plan.map(Into::into), step: step.into() }, rest))
    }
}
