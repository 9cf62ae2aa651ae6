//! Reports probes that are down while no scenario's condition is met, so that no incident opens.
//!
//! That is informational if the backup is healthy, because the configuration tolerates it. It pages if the backup has
//! failed too.

use std::collections::{BTreeMap, BTreeSet};

use crate::decide::confirm::MIN_UNKNOWN_DURATION;
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::maintenance::blocking_window;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    Alert, AlertCause, AlertKey, Condition, ExpectedState, Importance, NoticeKind, Now, ProbeName, ScenarioSettings,
    ServiceName, Subject, Truth,
};
use crate::notify::context::Emitter;
use crate::notify::notifier::ProbeDown;
use crate::wording::{Headline, OutageFact};

/// Returns the probes of the condition that are down, other than for maintenance.
fn down_probes(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> BTreeSet<ProbeName> {
    let is_down = |subject: &&Subject| {
        subject.is == ExpectedState::Down
            && inputs.monitor.evaluate_subject(subject, now.mono) == Truth::True
            && inputs.notifier.maintenance.of_probe(&subject.probe).is_none()
    };
    scenario.when.subjects().into_iter().filter(is_down).map(|subject| subject.probe.clone()).collect()
}

/// True unless the probes of a condition with several parts are known to be up.
pub(crate) fn may_have_down_probe(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> bool {
    let may_be_down = |subject: &&Subject| {
        subject.is == ExpectedState::Down && inputs.monitor.evaluate_subject(subject, now.mono) != Truth::False
    };
    !matches!(scenario.when, Condition::Probe(_))
        && scenario.watches_after.is_none()
        && scenario.when.subjects().iter().any(may_be_down)
}

/// Starts or ends the scenario's timer, and reports the recovery of probes that were reported as down.
pub(crate) fn track_down_probes(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    truth: Truth,
) {
    if truth != Truth::True && may_have_down_probe(cx.inputs(), now, scenario) {
        if cx.notifier.scenario(index).probe_down.is_none() && !down_probes(cx.inputs(), now, scenario).is_empty() {
            let due = now.mono + scenario.confirm_for.get().max(MIN_UNKNOWN_DURATION);
            cx.notifier.scenario_mut(index).probe_down = Some(ProbeDown { due, reported: None });
        }
        return;
    }
    let was_reported = cx.notifier.scenario_mut(index).probe_down.take().is_some_and(|down| down.reported.is_some());
    if was_reported && truth == Truth::False {
        let subject = OutageFact::ProbesUp.of(scenario);
        let alert = Alert::resolved(AlertKey::new(AlertCause::ProbeDown, &scenario.name));
        notify(cx, now, scenario, Importance::Info, alert, subject);
    }
}

/// Sends the notices that are due. A probe that several scenarios share is reported once, for the most severe.
pub(crate) fn report_down_probes(cx: &mut DecideContext<'_>, now: Now) {
    let inputs = cx.inputs();
    let due = ScenarioIndex::enumerate(&inputs.settings.scenarios).filter_map(|(index, scenario)| {
        let down = inputs.notifier.scenario(index).probe_down.filter(|down| down.due <= now.mono)?;
        (inputs.decider.state(index).truth == Truth::False).then(|| {
            let is_backup_down = failed_requirements(inputs, now, scenario).next().is_some()
                && blocking_window(inputs, scenario).is_none();
            let importance = if is_backup_down { Importance::Page } else { Importance::Info };
            (index, down.reported, importance, down_probes(inputs, now, scenario))
        })
    });
    let due: Vec<_> = due.collect();
    if due.iter().all(|(_, reported, importance, _)| *reported >= Some(*importance)) {
        return;
    }
    let settings = cx.settings;
    // The highest importance with which each probe is known to operators.
    let mut known: BTreeMap<ProbeName, Option<Importance>> = BTreeMap::new();
    let mut services_in_outage: BTreeSet<&ServiceName> = BTreeSet::new();
    let is_explained = |scenario: &&ScenarioSettings| {
        inputs.ledger.open_incident(&scenario.name).is_some()
            || inputs.notifier.maintenance.of_service(&scenario.service).is_some()
    };
    for scenario in settings.scenarios.iter().filter(is_explained) {
        services_in_outage.insert(&scenario.service);
        known.extend(scenario.when.down_probes().into_iter().map(|probe| (probe, Some(Importance::Page))));
    }
    let mut record = |probes: &BTreeSet<ProbeName>, importance: Option<Importance>| {
        let mut is_new = false;
        for probe in probes {
            let known = known.entry(probe.clone()).or_default();
            is_new |= *known < importance;
            *known = importance.max(*known);
        }
        is_new
    };
    for (_, reported, _, probes) in &due {
        record(probes, *reported);
    }
    for (index, reported, importance, probes) in due {
        let (scenario, ledger) = (&settings.scenarios[index], cx.journal.ledger());
        // A run takes probes down on purpose, and a region that the service has left does not matter to it.
        let is_expected = services_in_outage.contains(&scenario.service)
            || ledger.active_run_of(&scenario.service).is_some()
            || (scenario.regions.is_none() && ledger.last_failover(&scenario.name).is_some());
        if reported >= Some(importance) || is_expected || !record(&probes, Some(importance)) {
            continue;
        }
        let subject = describe(cx.inputs(), now, scenario, &probes);
        cx.notifier.scenario_mut(index).probe_down.iter_mut().for_each(|down| down.reported = Some(importance));
        let alert = Alert::firing(AlertKey::new(AlertCause::ProbeDown, &scenario.name));
        notify(cx, now, scenario, importance, alert, subject);
    }
}

fn failed_requirements<'a>(
    inputs: Inputs<'a>,
    now: Now,
    scenario: &'a ScenarioSettings,
) -> impl Iterator<Item = &'a Condition> {
    scenario.requires.iter().filter(move |required| inputs.monitor.truth(required, now.mono) == Truth::False)
}

fn describe(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, probes: &BTreeSet<ProbeName>) -> Headline {
    let probes: Vec<ProbeName> = probes.iter().cloned().collect();
    let unmet: Vec<&Condition> = failed_requirements(inputs, now, scenario).collect();
    OutageFact::ProbesDown { probes: &probes, unmet: &unmet, condition: &scenario.when }.of(scenario)
}

fn notify(
    cx: &mut DecideContext<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    importance: Importance,
    alert: Alert,
    subject: Headline,
) {
    let notice = cx.notice(now, NoticeKind::ProbeDown, importance, None, subject).with_alert(alert);
    cx.effects.notify(notice.about_scenario(&scenario.name, &scenario.severity));
}
