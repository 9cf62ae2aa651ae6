//! Public status updates for a service's customers: the outage once it is confirmed, the recovery as soon as it
//! happens, and the resolution. Several incidents of one outage are announced as one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::journal::lookup::Group;
use crate::journal::queries::incident_age;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::model::{
    Hold, HumanDuration, Importance, IncidentId, JournalEntry, MonoTime, Notice, NoticeKind, Now, PolicyDecision,
    ScenarioName, ServiceName, Settings, Situation, Stage, WallTime,
};
use crate::notify::context::{Emitter, NotifyContext};
use crate::notify::inputs::NotifyInputs;
use crate::notify::notices::about;
use crate::notify::notices::build_notice;
use crate::notify::receivers::severity_settings;
use crate::notify::situation::incident_stage;
use crate::wording::OutageFact;

/// Time after recovery until an outage is resolved, unless its severity sets an update interval, which is then used.
const SETTLED_AFTER: Duration = Duration::from_secs(30 * 60);

/// An outage as it is presented to customers.
struct Outage<'a> {
    /// Its open incidents, oldest first. The first one represents the outage.
    open: Vec<&'a Incident>,
    /// The outage's public id.
    id: &'a IncidentId,
    /// The time and stage of the last public update.
    last_update: Option<(WallTime, Stage)>,
}

impl Outage<'_> {
    /// Returns the last published stage, unless the outage is unannounced or resolved.
    fn ongoing_stage(&self) -> Option<Stage> {
        self.last_update.map(|(_, stage)| stage).filter(|stage| *stage != Stage::Resolved)
    }
}

/// The next public update of an outage.
struct PendingUpdate {
    /// The time until it is due.
    due_in: Duration,
    /// The incident that represents the outage.
    representative: IncidentId,
    /// The outage's public id.
    outage: IncidentId,
    stage: Stage,
}

/// Publishes the updates that are due.
pub(crate) fn publish_due_updates(cx: &mut NotifyContext<'_>, now: Now, flapping: &BTreeSet<ScenarioName>) {
    for PendingUpdate { representative, outage, stage, .. } in
        pending_updates(cx.inputs(), now, flapping).filter(|next| next.due_in.is_zero())
    {
        let last_update = cx.journal.ledger().incidents[&representative].told.updated;
        let entry = JournalEntry::CustomersNotified { incident: representative.clone(), stage, last_update };
        if !cx.commit(now, entry) {
            return;
        }
        publish_update(cx, now, &representative, &outage, notice_kind(stage), stage);
    }
}

/// Returns the time of the next public update.
pub(crate) fn next_public_update(
    inputs: NotifyInputs<'_>,
    now: Now,
    flapping: &BTreeSet<ScenarioName>,
) -> Option<MonoTime> {
    pending_updates(inputs, now, flapping).map(|next| now.mono + next.due_in).min()
}

/// Repeats the current stage, at the update cadence of the incident that represents the outage.
pub(crate) fn update_public(cx: &mut NotifyContext<'_>, now: Now, incident: &IncidentId) {
    if public_peer(cx.settings, cx.journal.ledger(), incident).is_some_and(|peer| peer < incident) {
        return;
    }
    let Some(outage) = public_outage(cx.settings, cx.journal.ledger(), incident) else { return };
    let is_representative = outage.open.first().is_some_and(|first| first.id == *incident);
    if is_representative && let Some(stage) = outage.ongoing_stage() {
        let id = outage.id.clone();
        publish_update(cx, now, incident, &id, NoticeKind::StatusUpdate, stage);
    }
}

/// Resolves the outage of a closed incident if none of its incidents is still open. Publishes nothing if the outage
/// was never announced.
pub(crate) fn close_public(cx: &mut NotifyContext<'_>, now: Now, incident: &IncidentId) {
    if public_peer(cx.settings, cx.journal.ledger(), incident).is_some() {
        return;
    }
    let Some(outage) = public_outage(cx.settings, cx.journal.ledger(), incident) else { return };
    if outage.ongoing_stage().is_some() && outage.open.is_empty() {
        let id = outage.id.clone();
        publish_update(cx, now, incident, &id, NoticeKind::IncidentClosed, Stage::Resolved);
    }
}

/// Returns the public ids of the outages that have been announced and not resolved.
pub(crate) fn open_outages(inputs: NotifyInputs<'_>) -> impl Iterator<Item = &IncidentId> {
    outages(inputs).filter(|outage| outage.ongoing_stage().is_some()).map(|outage| outage.id)
}

/// Returns a notice with the last published stage of each of those outages.
pub(crate) fn outage_notices(inputs: NotifyInputs<'_>, now: Now) -> Vec<Notice> {
    let notice = |outage: Outage<'_>| {
        let stage = outage.ongoing_stage()?;
        Some(build_update(inputs, now, outage.open.first()?, outage.id, notice_kind(stage), stage))
    };
    outages(inputs).filter_map(notice).collect()
}

/// Returns the outages that have open incidents.
fn outages(inputs: NotifyInputs<'_>) -> impl Iterator<Item = Outage<'_>> {
    let mut outages: BTreeMap<&IncidentId, Vec<&Incident>> = BTreeMap::new();
    if !inputs.settings.public_routes.is_empty() {
        for incident in inputs.ledger.open_incidents().filter(|incident| is_public(inputs.settings, incident)) {
            outages.entry(incident.outage_id()).or_default().push(incident);
        }
    }
    outages.into_values().filter_map(move |open| {
        // The newest incident shows whether a new outage has started since the last resolution.
        let newest = open.iter().copied().max_by_key(|incident| &incident.id)?;
        Some(build_outage(inputs.ledger, newest, open))
    })
}

fn pending_updates(
    inputs: NotifyInputs<'_>,
    now: Now,
    flapping: &BTreeSet<ScenarioName>,
) -> std::vec::IntoIter<PendingUpdate> {
    outages(inputs).filter_map(|outage| pending_update(inputs, now, &outage, flapping)).collect::<Vec<_>>().into_iter()
}

fn pending_update(
    inputs: NotifyInputs<'_>,
    now: Now,
    outage: &Outage<'_>,
    flapping: &BTreeSet<ScenarioName>,
) -> Option<PendingUpdate> {
    let representative = *outage.open.first()?;
    let stage = outage_stage(inputs.settings, inputs.ledger, outage);
    let next = |due_in, stage| PendingUpdate {
        due_in,
        representative: representative.id.clone(),
        outage: outage.id.clone(),
        stage,
    };
    let Some((at, last_stage)) = outage.last_update else {
        let steady = outage.open.iter().filter(|incident| !flapping.contains(&incident.scenario));
        return steady
            .map(|incident| time_until_confirmed(inputs, now, incident))
            .min()
            .map(|due_in| next(due_in, stage));
    };
    match last_stage {
        Stage::Resolved => None,
        Stage::Monitoring if stage == Stage::Monitoring => {
            let every = severity_settings(inputs.settings, representative).and_then(|severity| severity.update_every);
            let settled = every.map(HumanDuration::get).filter(|every| !every.is_zero()).unwrap_or(SETTLED_AFTER);
            Some(next(settled.saturating_sub(now.wall.since(at)), Stage::Resolved))
        }
        // After a recovery, only incidents that opened later are announced.
        Stage::Monitoring if outage.open.iter().all(|incident| incident.opened <= at) => None,
        _ => (stage != last_stage).then(|| next(Duration::ZERO, stage)),
    }
}

/// True if the incident is announced to customers. Failures in a region that the service has left, and private
/// incidents, are not.
fn is_public(settings: &Settings, incident: &Incident) -> bool {
    let is_private = incident.declared.as_ref().is_some_and(|declared| !declared.public);
    let is_covered = matches!(incident.policy_decision, Some(PolicyDecision::Hold(Hold::ExplainedBy { .. })));
    let receivers = severity_settings(settings, incident).and_then(|severity| severity.routes.as_ref());
    let reaches =
        receivers.is_none_or(|receivers| receivers.iter().any(|route| settings.public_routes.contains(route)));
    incident.left_by.is_none() && !is_private && !is_covered && reaches
}

/// Returns the time until an incident counts as a confirmed outage. It is zero once a run acts on it, or if an
/// operator declared it.
fn time_until_confirmed(inputs: NotifyInputs<'_>, now: Now, incident: &Incident) -> Duration {
    let is_acted_upon = inputs.ledger.runs_of(&incident.id).any(|run| run.counts());
    match inputs.settings.scenario(&incident.scenario) {
        Some(scenario) if !is_acted_upon => {
            scenario.confirm_for.get().saturating_sub(incident_age(inputs.times, now, incident))
        }
        _ => Duration::ZERO,
    }
}

/// Returns the stage of the least recovered service. A service has recovered once one of its runs restored it,
/// whatever the state of the region that it left.
fn outage_stage(settings: &Settings, ledger: &Ledger, outage: &Outage<'_>) -> Stage {
    let mut services: BTreeMap<Option<&ServiceName>, Stage> = BTreeMap::new();
    for incident in &outage.open {
        // The side that the service moved to is down.
        if settings.scenario(&incident.scenario).is_some_and(|scenario| scenario.watches_after.is_some()) {
            return Stage::Investigating;
        }
        let run = ledger.newest_run_of(incident);
        let stage = incident_stage(incident, run);
        let furthest = services.entry(incident.service(run)).or_insert(stage);
        *furthest = stage.max(*furthest);
    }
    services.into_values().min().unwrap_or(Stage::Investigating)
}

/// Returns the outage that an incident belongs to.
fn public_outage<'a>(settings: &'a Settings, ledger: &'a Ledger, incident: &IncidentId) -> Option<Outage<'a>> {
    if settings.public_routes.is_empty() {
        return None;
    }
    let incident = ledger.incidents.get(incident).filter(|incident| is_public(settings, incident))?;
    let open = ledger.open_in(&Group::Outage(incident.outage_id().clone()));
    Some(build_outage(ledger, incident, open.filter(|other| is_public(settings, other)).collect()))
}

/// Returns the first open public incident of the same outage that did not open earlier. [`public_outage`] is certain to
/// include it, which spares most of a region's incidents from building their outage.
fn public_peer<'a>(settings: &Settings, ledger: &'a Ledger, incident: &IncidentId) -> Option<&'a IncidentId> {
    if settings.public_routes.is_empty() {
        return None;
    }
    let incident = ledger.incidents.get(incident).filter(|incident| is_public(settings, incident))?;
    let mut members = ledger.lookup().members(&Group::Outage(incident.outage_id().clone()), incident.opened);
    members.find(|member| is_public(settings, &ledger.incidents[*member]))
}

/// Builds the outage of `incident` from its open incidents. Incidents that opened after a published resolution form
/// a new outage.
fn build_outage<'a>(ledger: &'a Ledger, incident: &'a Incident, mut open: Vec<&'a Incident>) -> Outage<'a> {
    let first = ledger.incidents.get(incident.outage_id()).unwrap_or(incident);
    open.sort_unstable_by_key(|incident| &incident.id);
    let published = |member: &&Incident| member.told.public;
    let members = || open.iter().copied().chain([first, incident]);
    let resolved_at =
        members().filter_map(|member| published(&member)).filter(|(_, stage)| *stage == Stage::Resolved).max();
    let Some((resolved_at, _)) = resolved_at.filter(|(resolved_at, _)| incident.opened > *resolved_at) else {
        let last_update = members().filter_map(|member| published(&member)).max();
        return Outage { open, id: &first.id, last_update };
    };
    open.retain(|member| member.opened > resolved_at);
    let last_update = open.iter().copied().chain([incident]).filter_map(|member| published(&member)).max();
    let id = open.iter().copied().chain([incident]).map(|member| &member.id).min().unwrap_or(&incident.id);
    Outage { open, id, last_update }
}

fn publish_update(
    cx: &mut NotifyContext<'_>,
    now: Now,
    incident: &IncidentId,
    outage: &IncidentId,
    kind: NoticeKind,
    stage: Stage,
) {
    let Some(current) = cx.journal.ledger().incidents.get(incident) else { return };
    let notice = build_update(cx.inputs(), now, current, outage, kind, stage);
    cx.effects.notify(notice);
}

fn build_update(
    inputs: NotifyInputs<'_>,
    now: Now,
    current: &Incident,
    outage: &IncidentId,
    kind: NoticeKind,
    stage: Stage,
) -> Notice {
    let subject = OutageFact::CustomersNotified { stage }.of(about(inputs.settings, current));
    // An outage that is still ongoing pages according to its severity.
    let importance = if stage < Stage::Monitoring { Importance::Page } else { Importance::Info };
    let mut notice = build_notice(inputs, now, kind, importance, Some(current), subject);
    let run = inputs.ledger.newest_run_of(current);
    let recovered_at = if stage >= Stage::Monitoring { current.recovered_at(run) } else { None };
    if let Some(situation) = notice.situation.take() {
        let outage = Some(outage.clone());
        let next_update = if stage == Stage::Resolved { None } else { situation.next_update };
        let public_situation = Situation {
            stage,
            outage,
            next_update,
            back: recovered_at,
            is_internal: false,
            is_for_public: true,
            ..*situation
        };
        notice.situation = Some(Box::new(public_situation));
    }
    notice
}

fn notice_kind(stage: Stage) -> NoticeKind {
    match stage {
        Stage::Investigating => NoticeKind::IncidentOpened,
        Stage::Identified => NoticeKind::RunStarted,
        Stage::Monitoring => NoticeKind::RunRecovered,
        Stage::Resolved => NoticeKind::IncidentClosed,
    }
}
