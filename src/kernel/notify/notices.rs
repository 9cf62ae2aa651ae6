//! Builds notices with the context that their receivers need.

use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::ScenarioIndex;
use crate::model::time_format::format_clock_seconds;
use crate::model::{Importance, Notice, NoticeKind, Now, RegionName, RunId, Settings, Situation, text};
use crate::notify::inputs::NotifyInputs;
use crate::notify::receivers::{default_receivers, incident_receivers, is_customer_facing};
use crate::notify::situation::summarize;
use crate::report::part_names::line_for_page;
use crate::wording::names::{shown_timeline, without_deadline};
use crate::wording::{About, Headline};

/// Builds a notice, optionally about an incident.
pub(crate) fn build_notice(
    inputs: NotifyInputs<'_>,
    now: Now,
    kind: NoticeKind,
    importance: Importance,
    about: Option<&Incident>,
    subject: Headline,
) -> Notice {
    // Use the incident's current state, because the notice may announce its end.
    let current = about.and_then(|incident| inputs.ledger.incidents.get(&incident.id));
    let situation = current.map(|incident| {
        let is_internal = !is_customer_facing(inputs.settings, inputs.ledger, kind, incident);
        Box::new(Situation { is_internal, ..summarize(inputs, now, incident) })
    });
    let routes = match current {
        Some(incident) => incident_receivers(inputs.settings, incident),
        None => default_receivers(inputs.settings),
    };
    let repeated = about.is_some_and(|incident| is_repeated(inputs, kind, incident));
    let subject = subject.into_line();
    let is_silenced = about.is_some_and(|incident| inputs.notifier.maintenance.silences(kind, &incident.scenario));
    let importance = if repeated || is_silenced { Importance::Info } else { importance };
    Notice {
        scenario: about.map(|incident| incident.scenario.clone()),
        severity: about.map(|incident| incident.severity.clone()),
        incident: about.map(|incident| incident.id.clone()),
        run: about.and_then(|incident| incident.run.clone()),
        body: about
            .map(|incident| format_timeline(now, incident, inputs.ledger.newest_run_of(incident)))
            .unwrap_or_default(),
        routes,
        situation,
        ..Notice::for_daemon(now.wall, kind, importance, subject)
    }
}

/// Builds a notice about a run and its incident.
pub(crate) fn build_run_notice(
    inputs: NotifyInputs<'_>,
    now: Now,
    kind: NoticeKind,
    importance: Importance,
    id: &RunId,
    subject: Headline,
) -> Notice {
    let run = inputs.ledger.runs.get(id);
    let is_drill = run.is_some_and(RunLedger::is_drill);
    let subject = match run.map(|run| (run, inputs.settings.scenario(&run.scenario))) {
        Some((_, Some(scenario))) => subject.of_owner(About::from(scenario), is_drill),
        Some((run, None)) => subject.of_owner(&run.service, is_drill),
        None => subject,
    };
    let incident = run.and_then(|run| inputs.ledger.incidents.get(run.incident.as_ref()?));
    Notice {
        run: Some(id.clone()),
        scenario: run.map(|run| run.scenario.clone()),
        ..build_notice(inputs, now, kind, importance, incident, subject)
    }
}

/// True for the start or end of a repeated run that failed its precheck. Only the first one pages. Repeated
/// failures have their own page, with the reason.
fn is_repeated(inputs: NotifyInputs<'_>, kind: NoticeKind, incident: &Incident) -> bool {
    let Some(index) = inputs.settings.scenario_index(&incident.scenario).map(ScenarioIndex) else { return false };
    let Some(run) = inputs.ledger.newest_run_of(incident) else { return false };
    let failed_prechecks = inputs.notifier.scenario(index).failed_prechecks;
    match kind {
        NoticeKind::RunStarted => failed_prechecks > 0 && !run.purpose.is_manual() && !run.has_changes(),
        NoticeKind::RunEnded => failed_prechecks > 1 && !run.counts(),
        _ => false,
    }
}

/// Formats the newest lines of an incident's timeline. `run` gives the steps their titles.
fn format_timeline(now: Now, incident: &Incident, run: Option<&RunLedger>) -> String {
    let newest =
        shown_timeline(&incident.timeline, incident.service(None)).into_iter().rev().filter_map(|(at, line)| {
            let line = match run.filter(|run| run.started <= at) {
                Some(run) => line_for_page(&run.scenario, &run.plan, line)?,
                None => line,
            };
            Some(format!("{} {}", format_clock_seconds(now.wall, at), text::escape_line(&without_deadline(line))))
        });
    let mut lines: Vec<String> = newest.take(12).collect();
    lines.reverse();
    lines.join("\n")
}

/// Returns what the notices of an incident begin with. Its scenario may no longer be configured.
pub(crate) fn about<'a>(settings: &'a Settings, incident: &'a Incident) -> About<'a> {
    About { severity: &incident.severity, name: settings.label(&incident.scenario) }
}

/// Returns the region in which the declared service of an incident has failed, unless it has recovered since.
pub(crate) fn failed_region<'a>(
    settings: &'a Settings,
    ledger: &Ledger,
    incident: &Incident,
) -> Option<&'a RegionName> {
    let direction = settings.scenario(&incident.scenario)?.declared_direction()?;
    incident.recovered_at(ledger.newest_run_of(incident)).is_none().then_some(&direction.from)
}
