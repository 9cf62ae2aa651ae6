//! Adapts the settings for a replay. Everything that decides when to fail over is kept. Whatever needs data that was
//! not recorded is removed and reported as an assumption.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::backtest::active_regions;
use crate::backtest::history::History;
use kernel::model::{
    ActionSpec, EffectKind, HumanDuration, Mode, OnError, Plan, ProbeName, Repeat, Retry, ScenarioSettings, Settings,
    Step, Terms, Work,
};
use kernel::plan::critical_path;

/// Returns the settings to replay with.
pub(super) fn for_replay(settings: &Settings, history: &History) -> Settings {
    let mut adapted = settings.clone();
    adapted.mode = Mode::Auto;
    // All vantages would see the same recording, so one vote is enough.
    adapted.quorum = 1;
    if !settings.anchors.iter().any(|anchor| history.series.contains_key(anchor)) {
        adapted.anchors.clear();
        adapted.anchors_at_least = 0;
    }
    for scenario in &mut adapted.scenarios {
        scenario.mode = Mode::Auto;
        scenario.rpo = None;
        scenario.replication.clear();
    }
    active_regions::pin(&mut adapted, history);
    adapted.plans = settings.plans.iter().map(substitute_plan).collect();
    adapted
}

/// Replaces a plan with one change followed by a wait as long as its critical path, so that a run acts and ends, and
/// the cool-down starts at a realistic time.
fn substitute_plan(plan: &Plan) -> Plan {
    let length = HumanDuration(critical_path(plan, |step| step.estimate.get()).total);
    let act = ActionSpec {
        kind: "backtest.act".into(),
        effect: EffectKind::Call,
        repeat: Repeat::ByObservation,
        target: String::new(),
        service: None,
        region: None,
        estimate: HumanDuration::ZERO,
        messages: Vec::new(),
        syntax: std::collections::BTreeMap::new(),
        makes: false,
        works: false,
        in_place: false,
        role: None,
        params: serde_json::Value::Null,
    };
    let step = |name: &str, after: &[&str], work: Work, estimate: HumanDuration| Step {
        name: name.into(),
        after: after.iter().map(|&name| name.into()).collect(),
        work,
        timeout: HumanDuration(estimate.get().saturating_add(Duration::from_secs(3600))),
        retry: Retry::default(),
        on_error: OnError::Continue,
        estimate,
        terms: Terms::default(),
    };
    Plan {
        name: plan.name.clone(),
        steps: vec![
            step("act", &[], Work::Action(act), HumanDuration::ZERO),
            step("rest", &["act"], Work::Wait { duration: length }, length),
        ],
        point_of_no_return: None,
        parameters: Vec::new(),
        rto: plan.rto,
    }
}

/// Returns the indices of the probes that affect decisions and contact a target.
pub(super) fn active_probes(settings: &Settings) -> Vec<usize> {
    let mut names: BTreeSet<&ProbeName> = settings.anchors.iter().collect();
    names.extend(required_probes(settings));
    let probes = settings.probes.iter().enumerate();
    probes.filter(|(_, probe)| names.contains(&probe.name)).map(|(index, _)| index).collect()
}

/// Returns the probes that the scenarios depend on, with each window replaced by its sources.
fn required_probes(settings: &Settings) -> BTreeSet<&ProbeName> {
    let referenced = settings.scenarios.iter().flat_map(scenario_probes);
    let sources = |name| match settings.probe(name).and_then(|probe| probe.window.as_ref()) {
        Some(window) => window.of.iter().collect(),
        None => vec![name],
    };
    referenced.flat_map(sources).collect()
}

/// Returns the probes that a scenario's conditions refer to.
pub fn scenario_probes(scenario: &ScenarioSettings) -> BTreeSet<&ProbeName> {
    let conditions = std::iter::once(&scenario.when).chain(&scenario.unless).chain(&scenario.requires);
    conditions.flat_map(|condition| condition.subjects()).map(|subject| &subject.probe).collect()
}

/// Returns the attempts per minute of the probes that affect decisions, while all targets are healthy.
pub fn attempts_per_minute(settings: &Settings) -> f64 {
    let interval = |index: usize| settings.probes[index].interval.get().as_secs_f64().max(0.01);
    active_probes(settings).into_iter().map(|index| 60.0 / interval(index)).sum()
}

/// Returns the replay's assumptions, as full sentences.
pub fn assumptions(settings: &Settings, history: &History) -> Vec<String> {
    let mut notes = Vec::new();
    let list = |names: &[&ProbeName]| names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
    if settings.quorum > 1 {
        notes.push(format!(
            "The quorum is {}: all vantages are assumed to have seen what was recorded.",
            settings.quorum
        ));
    }
    let is_recorded = |name: &ProbeName| history.series.contains_key(name);
    let missing: Vec<&ProbeName> = required_probes(settings).into_iter().filter(|name| !is_recorded(name)).collect();
    if !missing.is_empty() {
        notes.push(format!("Nothing was recorded of {}: assumed to be up all the time.", list(&missing)));
    }
    let anchors: Vec<&ProbeName> = settings.anchors.iter().filter(|name| !is_recorded(name)).collect();
    if !anchors.is_empty() {
        notes.push(format!(
            "Nothing was recorded of the anchors {}: assumed to be up all the time. The daemon would not have acted \
             while it was isolated.",
            list(&anchors)
        ));
    }
    let rpo: Vec<&str> = settings
        .scenarios
        .iter()
        .filter(|scenario| scenario.rpo.is_some())
        .map(|scenario| scenario.name.as_str())
        .collect();
    if !rpo.is_empty() {
        notes.push(format!(
            "Replication lag is not in the history: the RPO of {} is assumed to be met.",
            rpo.join(", ")
        ));
    }
    let alert_only: Vec<&str> = settings
        .scenarios
        .iter()
        .filter(|scenario| scenario.plan.is_none())
        .map(|scenario| scenario.name.as_str())
        .collect();
    if !alert_only.is_empty() {
        notes.push(format!("{} has no plan: it alerts only, and never fails over.", alert_only.join(", ")));
    }
    notes
}
