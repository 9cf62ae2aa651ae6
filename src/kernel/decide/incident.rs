//! Opens and closes incidents, and records the evidence of their outages.

use crate::decide::condition::is_dormant;
use crate::decide::confirm::MIN_UNKNOWN_DURATION;
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::downtime::{Downtime, DowntimeLimits};
use crate::decide::drills::stop_drill;
use crate::decide::guards::correlate::better_scenario;
use crate::decide::one_way::location::serving_since;
use crate::decide::outage_start::start_of_outage;
use crate::decide::outlook::incident_objectives;
use crate::decide::regions::all_active::is_reopened;
use crate::decide::replication::evidence::record_replication;
use crate::decide::replication::loss::record_loss;
use crate::decide::replication::two_primaries::notify_two_primaries;
use crate::journal::lookup::Grouping;
use crate::journal::queries::{has_active_run, shares_event};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    EventChange, Importance, IncidentId, JournalEntry, NoticeKind, Now, Objectives, ProbeName, Reach, RunResult,
    ScenarioSettings, Truth,
};
use crate::notify::context::Emitter;
use crate::notify::duties::assign_duties;
use crate::notify::public_status::close_public;
use crate::wording::drills::DrillInterruption;
use crate::wording::endings::Closure;
use crate::wording::{DaemonFact, OutageFact};

/// Opens an incident if the condition is met. Returns the scenario's open incident unless it is ready to be closed.
pub(crate) fn track_incident(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    truth: Truth,
) -> Option<IncidentId> {
    if truth == Truth::True {
        close_after_failback(cx, now, index, scenario);
        replace_for_lost_database(cx, now, index, scenario);
        open_incident(cx, now, index, scenario, None);
    }
    let incident = cx.journal.ledger().open_incident(&scenario.name)?;
    (truth != Truth::False || has_active_run(cx.journal.ledger(), incident)).then(|| incident.id.clone())
}

/// Replaces an incident that was only kept open for a relapse, if a database fails instead. That outage has its own RTO.
fn replace_for_lost_database(cx: &mut DecideContext<'_>, now: Now, index: ScenarioIndex, scenario: &ScenarioSettings) {
    let Some(incident) = cx.journal.ledger().open_incident(&scenario.name) else { return };
    let has_recovered = cx.decider.state(index).downtime.last_recovery() > Some(now.mono_of(incident.opened));
    let is_untouched = incident.run.is_none() && incident.asked.is_none() && incident.answered.is_none();
    if scenario.regions.is_none() || !has_recovered || !is_untouched {
        return;
    }
    let is_new_fault = |probe: &ProbeName| {
        incident
            .extent
            .as_ref()
            .is_some_and(|extent| !extent.down.contains(probe) && !matches!(extent.reach, Reach::Region { .. }))
            && cx.monitor.index_of(probe).is_some_and(|at| cx.monitor.down_since(at, now.mono).is_some())
    };
    let faults: Vec<_> =
        scenario.replication.iter().filter_map(|pair| pair.primary.clone()).filter(is_new_fault).collect();
    if !faults.is_empty() {
        let replaced = close_as_replaced(cx, now, index, scenario, &Closure::NewFaults(&faults));
        open_incident(cx, now, index, scenario, replaced);
    }
}

/// Closes an incident whose failover has been failed back, so that it does not mask a new outage. Probes get time
/// to rise first.
fn close_after_failback(cx: &mut DecideContext<'_>, now: Now, index: ScenarioIndex, scenario: &ScenarioSettings) {
    let ledger = cx.journal.ledger();
    let incident = ledger.open_incident(&scenario.name);
    let run = incident.and_then(|incident| ledger.runs.get(incident.run.as_ref().or(incident.left_by.as_ref())?));
    let is_reverted = |run: &RunLedger| {
        let has_moved = matches!(run.ended, Some((RunResult::Done, _))) && run.counts() && run.moves();
        has_moved && ledger.last_failover(&run.scenario).is_none()
    };
    if !run.is_some_and(is_reverted) {
        return;
    }
    let since = cx.journal.times().since_run(&scenario.service, now.mono).unwrap_or_default();
    match scenario
        .confirm_for
        .get()
        .max(MIN_UNKNOWN_DURATION)
        .checked_sub(since)
        .filter(|remaining| !remaining.is_zero())
    {
        Some(remaining) => cx.decider.scenarios[index].wake = Some(now.mono + remaining),
        None => close_with_reason(cx, now, index, scenario, &Closure::NewOutage),
    }
}

/// Records evidence that later observations will not show, and reports two primaries. Returns the old primary if it
/// has yet to be fenced.
pub(crate) fn record_evidence(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> Option<ProbeName> {
    record_replication(cx, now, scenario);
    record_loss(cx, now, scenario);
    record_extent(cx, now, scenario);
    notify_two_primaries(cx, now, index, scenario)
}

pub(crate) fn open_incident(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    replaces: Option<IncidentId>,
) {
    if cx.journal.ledger().open_incident(&scenario.name).is_some() {
        return;
    }
    let outage_start = start_of_outage(cx.inputs(), now, scenario).unwrap_or(now.mono);
    let outage_start = outage_start.max(cx.decider.scenarios[index].silenced_until.unwrap_or(outage_start));
    let extent = cx.monitor.extent(&scenario.when, now.mono);
    let mut objectives = incident_objectives(cx.inputs(), scenario);
    let id = cx.journal.ledger().next_incident(now.wall);
    join_event(cx.inputs(), now, &id, scenario, &mut objectives);
    let entry = JournalEntry::IncidentOpened {
        incident: id.clone(),
        scenario: scenario.name.clone(),
        severity: scenario.severity.clone(),
        outage_start: now.wall_of(outage_start),
        votes: cx.monitor.evidence(&scenario.when, now),
        replication: cx.monitor.replication_evidence(scenario, now),
        extent: extent.clone(),
        objectives: Some(objectives),
        declared: None,
        replaces,
    };
    if cx.commit(now, entry) {
        let incident = cx.journal.ledger().open_incident(&scenario.name).cloned();
        let left_by = incident.as_ref().and_then(|incident| incident.left_by.as_ref());
        let moved_by = if is_reopened(cx.inputs(), scenario) { None } else { left_by };
        let (condition, extent, service) = (&scenario.when, extent.as_ref(), &scenario.service);
        let fact = match (scenario.declared_direction(), moved_by, serving_since(cx.journal.ledger(), scenario)) {
            (Some(pair), ..) => OutageFact::Down { region: &pair.from, extent },
            (None, Some(run), _) => OutageFact::DownBehind { condition, extent, service, run },
            (None, None, Some(run)) => {
                let has_failback = cx.decider.scenario(&run.scenario).is_some_and(|home| home.failback.is_some());
                let failback = has_failback.then_some(&run.scenario);
                OutageFact::DownAfterMove { condition, extent, service, run: &run.id, failback }
            }
            (None, None, None) => OutageFact::ConditionMet { condition, extent },
        };
        let subject = fact.of(scenario);
        if let Some(incident) = &incident {
            stop_drill(cx, now, DrillInterruption::IncidentOpened { incident: &incident.id, label: scenario.label() });
        }
        let is_covered =
            incident.as_ref().is_some_and(|incident| better_scenario(cx.inputs(), now, index, incident).is_some());
        let importance = match is_covered {
            // The covering incident pages.
            true => Importance::Info,
            false => cx.notifier.unless_flapping(index, Importance::Page),
        };
        // An incident caused by a flapping probe creates no duties.
        if let (Some(incident), Importance::Page) = (&incident, importance) {
            assign_duties(&mut cx.notify_context(), now, &scenario.severity, &incident.id);
        }
        cx.notify(now, NoticeKind::IncidentOpened, importance, incident.as_ref(), subject);
        record_in_event(cx, now, &id);
    }
}

/// Assigns a new incident to the regional event that it joins, and to an alert of that event. It gets an alert of its
/// own if it is more severe, or if it is a second outage, which nobody would look for behind the old page.
fn join_event(inputs: Inputs<'_>, now: Now, id: &IncidentId, scenario: &ScenarioSettings, objectives: &mut Objectives) {
    let Inputs { decider, ledger, monitor, .. } = inputs;
    let Some(region) = &objectives.region else { return };
    let Some(event) = ledger.lookup().joinable(Grouping::Event, region, now.wall).next() else { return };
    let last_up = monitor.last_up_before_outage(&scenario.when, now.mono).map(|at| now.wall_of(at));
    let covers = |alert: &&IncidentId| {
        ledger.incidents.get(alert).zip(ledger.incidents.get(event)).is_some_and(|(first, of_event)| {
            // Each alert covers twice the time of the one before, so a region that fails slowly pages only a few times.
            let span = scenario.confirm_for.get().max(first.opened.since(of_event.opened));
            first.event_id() == event
                && decider.severity_rank(&first.severity) <= decider.severity_rank(&scenario.severity)
                && last_up.is_none_or(|at| at.since(first.opened) <= span)
        })
    };
    let alert = ledger.lookup().joinable(Grouping::Alert, region, now.wall).find(covers).unwrap_or(id);
    (objectives.event, objectives.alert) = (Some(event.clone()), (alert != event).then(|| alert.clone()));
}

/// Stores the event when its second service goes down. An incident that joins an acknowledged event is acknowledged
/// too, unless it is more severe, or the event has been answered and nobody may be watching it any more.
fn record_in_event(cx: &mut DecideContext<'_>, now: Now, id: &IncidentId) {
    let ledger = cx.journal.ledger();
    let incident = &ledger.incidents[id];
    let event = ledger.events.get(incident.event_id());
    let is_second = event.is_none_or(|event| event.newest.is_none()) && shares_event(ledger, incident);
    let change = EventChange::Opened { incident: id.clone() };
    let opened = is_second.then(|| JournalEntry::EventChanged {
        by: cx.settings.name.to_string(),
        event: incident.event_id().clone(),
        change,
    });
    let is_alert_acknowledged = ledger.incidents[incident.alert_id()].acknowledged_by.is_some();
    let attended = event.filter(|event| event.responses.is_empty() && is_alert_acknowledged);
    let acknowledged_by = attended.and_then(|event| event.acknowledged_by.clone());
    let acknowledged = acknowledged_by.map(|by| JournalEntry::IncidentAcknowledged { incident: id.clone(), by });
    for entry in opened.into_iter().chain(acknowledged) {
        if !cx.commit(now, entry) {
            return;
        }
    }
}

pub(crate) fn close_orphans(cx: &mut DecideContext<'_>, now: Now) {
    for id in std::mem::take(&mut cx.decider.orphans) {
        let run = cx.journal.ledger().incidents.get(&id).and_then(|incident| incident.run.as_ref());
        if run.is_some_and(|run| cx.journal.ledger().is_active(run)) {
            // Let its run finish first.
            cx.decider.orphans.push(id);
            continue;
        }
        let why = Closure::ScenarioRemoved.to_string();
        if cx.commit(now, JournalEntry::IncidentClosed { incident: id.clone(), why }) {
            let incident = cx.journal.ledger().incidents.get(&id).cloned();
            cx.notify(
                now,
                NoticeKind::IncidentClosed,
                Importance::Info,
                incident.as_ref(),
                DaemonFact::IncidentOrphaned { incident: &id }.subject(),
            );
            close_public(&mut cx.notify_context(), now, &id);
        }
    }
}

/// Closes the incident of a scenario whose condition is no longer met, once its run has finished.
pub(crate) fn close_incident(cx: &mut DecideContext<'_>, now: Now, index: ScenarioIndex, scenario: &ScenarioSettings) {
    let ledger = cx.journal.ledger();
    let Some(incident) = ledger.open_incident(&scenario.name) else { return };
    let state = &mut cx.decider.scenarios[index];
    if is_dormant(ledger, scenario) || ledger.runs_of(&incident.id).any(RunLedger::counts) {
        // The service has been moved or repaired since these bursts.
        state.downtime = Downtime::default();
    }
    // After a relapse the next one is likely, and belongs to this incident.
    match state.downtime.keep_open_until(DowntimeLimits::for_scenario(scenario)).filter(|until| now.mono < *until) {
        Some(until) => state.wake = Some(until),
        None => {
            let roles = ledger.roles.get(&scenario.service);
            let has_moved = scenario.regions.is_some() && is_dormant(ledger, scenario);
            let reason = match roles {
                Some(roles) if has_moved => Closure::Moved { service: &scenario.service, to: roles.active.clone() },
                _ if scenario.declared_direction().is_some() => Closure::Recovered { service: &scenario.service },
                _ => Closure::ConditionOver(&scenario.when),
            };
            close_with_reason(cx, now, index, scenario, &reason);
        }
    }
}

fn close_with_reason(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    reason: &Closure<'_>,
) {
    let subject = match scenario.declared_direction() {
        Some(_) => OutageFact::Over.of(scenario),
        None => OutageFact::ConditionOver.of(scenario),
    };
    if let Some(incident) = close(cx, now, index, scenario, reason) {
        cx.notify(now, NoticeKind::IncidentClosed, Importance::Info, Some(&incident), subject);
        close_public(&mut cx.notify_context(), now, &incident.id);
    }
}

/// Closes an incident whose outage goes on as another one, which the caller opens. Only operators are told: a status
/// page would say "resolved" just when the outage has become worse.
pub(crate) fn close_as_replaced(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    reason: &Closure<'_>,
) -> Option<IncidentId> {
    let incident = close(cx, now, index, scenario, reason)?;
    let subject = OutageFact::Replaced { reason }.of(scenario);
    let mut notice = cx.notice(now, NoticeKind::IncidentClosed, Importance::Info, Some(&incident), subject);
    if let Some(situation) = &mut notice.situation {
        situation.is_internal = true;
    }
    cx.effects.notify(notice);
    Some(incident.id)
}

/// Returns the incident as it was, if it is closed now.
fn close(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    reason: &Closure<'_>,
) -> Option<Incident> {
    let incident = cx.journal.ledger().open_incident(&scenario.name)?.clone();
    if has_active_run(cx.journal.ledger(), &incident)
        || !cx.commit(now, JournalEntry::IncidentClosed { incident: incident.id.clone(), why: reason.to_string() })
    {
        return None;
    }
    cx.notifier.scenario_mut(index).reasons.clear();
    cx.notifier.set_brief(index, false);
    Some(incident)
}

/// Records that the outage has widened. Shrinking is not recorded: only the maximum extent matters, and a flapping
/// target must not fill the journal.
fn record_extent(cx: &mut DecideContext<'_>, now: Now, scenario: &ScenarioSettings) {
    let Some(incident) = cx.journal.ledger().open_incident(&scenario.name) else { return };
    let recorded = incident.extent.as_ref();
    if recorded.is_some_and(|recorded| matches!(recorded.reach, Reach::Region { .. })) {
        return;
    }
    let Some(extent) = cx.monitor.down_extent(&scenario.when, now.mono) else { return };
    if recorded.is_some_and(|recorded| !extent.is_wider(recorded)) {
        return;
    }
    let extent = match recorded {
        Some(recorded) => extent.merge(recorded),
        None => extent,
    };
    let entry =
        JournalEntry::ExtentSeen { incident: incident.id.clone(), extent: cx.monitor.with_unclear(extent, now.mono) };
    nothing_depends_on(cx.commit(now, entry));
}
