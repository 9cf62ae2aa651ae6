//! Carries out the decisions that change only the journal: it adopts what the servers say, or reports a conflict.

use std::sync::Arc;
use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::action::Action;
use crate::decide::placement::advice::{conflict_report, first_offer, offers_discard};
use crate::decide::placement::conflict::{Conflict, breaks_silence};
use crate::decide::placement::decision::Relocation;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::control::{can_adopt, take_control, unknown_epoch};
use crate::decide::placement::observe::servers::{Observed, awaits_any_result};
use crate::decide::placement::observe::serving::serving;
use crate::decide::placement::offers::Serving;
use crate::decide::placement::service_state::{
    ACTIVE, Application, Clients, Control, Database, RegionId, Traffic, Writes,
};
use crate::decide::placement::work::RequiredWork;
use crate::decide::regions::stored::{active_directions, roles_after_move, store_roles, wake_at};
use crate::decide::sizes::differences::compare_after_move;
use crate::decide::state::ReportedConflict;
use crate::event::EngineEffect;
use crate::model::response::service_roles::Consent;
use crate::model::{Alert, AlertCause, AlertKey, Importance, Notice, NoticeKind, Now, ServiceRoles, Symptom};
use crate::notify::context::Emitter;
use crate::wording::{OldSide, ServiceFact};

/// The time that a difference must last before it counts, so that all probes have seen the change. An operator may
/// also be in the middle of a move.
pub(crate) const MIN_DURATION: Duration = Duration::from_secs(10);

/// The change of the journal that a decision calls for.
#[derive(Clone, Copy)]
enum Finding {
    /// The reported conflict is over.
    Resolved,
    Conflict(ReportedConflict),
    /// The service has been moved to this region.
    Moved(RegionId),
    /// It runs where an old journal says.
    Confirmed,
}

fn find(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) -> Option<Finding> {
    let service = assessment.service();
    let is_reported = inputs.ledger.roles.get(service).is_some_and(|roles| roles.conflict.is_some());
    let is_adoptable = || unknown_epoch(inputs.ledger, service).is_none_or(|epoch| can_adopt(inputs, epoch));
    if let Some(region) = found_elsewhere(inputs, now, assessment) {
        return Some(Finding::Moved(region));
    }
    let conflict = match work.action {
        Action::Adopt(_) | Action::AdoptEpochs if !is_adoptable() => (Conflict::UnknownEpoch, ACTIVE),
        Action::Adopt(region) => return Some(Finding::Moved(region)),
        Action::AdoptEpochs => return Some(Finding::Confirmed),
        Action::Stay => return is_reported.then_some(Finding::Resolved),
        _ => work.conflict?,
    };
    let is_silenced = inputs.notifier.maintenance.is_silenced(&assessment.direction(ACTIVE).scenario.name)
        && !breaks_silence(&assessment.member, conflict);
    let is_clear = !matches!(serving(inputs, now, assessment), Serving::Probably(ACTIVE));
    let first_offer = if is_clear { first_offer(inputs, now, assessment) } else { None };
    let offers_discard = offers_discard(inputs, now, assessment);
    let member = &assessment.member;
    let has_traffic = match conflict.0 {
        Conflict::TwoWritable | Conflict::ActiveIsStandby | Conflict::ActiveIsFenced => {
            member[conflict.1].traffic == Traffic::Here
        }
        Conflict::OtherDaemon => member.others().any(|id| member[id].database.takes_writes()),
        Conflict::UnknownEpoch => {
            member.others().any(|id| member[id].database.takes_writes() && member[id].traffic != Traffic::Elsewhere)
        }
        _ => false,
    };
    let cannot_serve = |id: RegionId| {
        let mut databases = Observed::new(inputs, now, assessment.direction(id)).targets();
        member[id].application == Application::Down
            || (id != ACTIVE && databases.any(|own| own.has(Symptom::StorageFull)))
    };
    let fails_clients = match conflict.0 {
        Conflict::TrafficAtStandby => member[conflict.1].database == Database::Down,
        Conflict::UnknownEpoch => has_traffic && member.others().any(cannot_serve),
        _ => has_traffic && cannot_serve(conflict.1),
    };
    let conflict = ReportedConflict { conflict, first_offer, is_silenced, offers_discard, has_traffic, fails_clients };
    let reported = inputs.decider.state(assessment.direction(ACTIVE).index).reported_conflict;
    (!is_reported || reported != Some(conflict)).then_some(Finding::Conflict(conflict))
}

/// Returns the region that serves, for a service that was added or renamed while its first region does not answer.
fn found_elsewhere(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>) -> Option<RegionId> {
    let (member, first) = (&assessment.member, assessment.direction(ACTIVE));
    let is_new = member.control == Control::Ours
        && matches!((member.run, assessment.decision.relocation), (None, Relocation::Remain | Relocation::Adopt(_)))
        && inputs.ledger.roles.get(first.service()).is_none_or(|roles| roles.moved_at.is_none());
    let serves_alone = |id: &RegionId| {
        member.clients(*id) == Clients::AtOther && member.serves(*id) && !member[*id].is_partly_promoted
    };
    member
        .others()
        .find(serves_alone)
        .filter(|_| is_new && Observed::new(inputs, now, first).has_source_never_answered())
}

/// True if Sentinel has made this region's server the master.
fn is_announced(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, region: RegionId) -> bool {
    let names = Observed::new(inputs, now, assessment.direction(ACTIVE)).names();
    names.announced_region() == Some(assessment.name(region))
}

/// Adopts or reports what differs from the journal, once it has lasted.
pub(crate) fn record_findings(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) {
    let first = assessment.direction(ACTIVE);
    let Some(finding) = find(cx.inputs(), now, assessment, work) else {
        cx.decider.scenarios[first.index].differs_since = None;
        return;
    };
    let duration = match finding {
        Finding::Resolved => Duration::ZERO,
        // Any wait would page that it is down.
        Finding::Moved(_) if found_elsewhere(cx.inputs(), now, assessment).is_some() => Duration::ZERO,
        // Sentinel erases the old master seconds after its return. Only a region that was left is fenced and saved.
        Finding::Moved(region) if is_announced(cx.inputs(), now, assessment, region) => Duration::ZERO,
        Finding::Moved(_) if first.scenario.replication.is_empty() => MIN_DURATION,
        // The service is not watched where it runs until this is adopted.
        Finding::Moved(_) | Finding::Confirmed => first.scenario.confirm_for.get().min(MIN_DURATION),
        // The decision has waited already.
        Finding::Conflict(ReportedConflict { conflict: (Conflict::MoveIsStuck, _), .. }) => Duration::ZERO,
        Finding::Conflict(_) => MIN_DURATION,
    };
    if cx.decider.scenarios[first.index].differs_since.is_none() && !duration.is_zero() {
        // Traffic is probed less often than databases, so its last result may be from before the change.
        let observed = assessment.directions.iter().map(|direction| Observed::new(cx.inputs(), now, *direction));
        let requests: Vec<EngineEffect> =
            observed.flat_map(Observed::traffic_probe_names).map(EngineEffect::ProbeNow).collect();
        cx.effects.extend(requests);
    }
    let due = *cx.decider.scenarios[first.index].differs_since.get_or_insert(now.mono) + duration;
    let due = match finding {
        // A primary that has only just returned has yet to show whether it serves.
        Finding::Conflict(ReportedConflict { conflict: (Conflict::TwoWritable, region), .. }) => {
            let failed_at = Observed::new(cx.inputs(), now, assessment.direction(region)).target_failed_at();
            failed_at.map_or(due, |at| due.max(at.min(due) + duration))
        }
        _ => due,
    };
    if now.mono < due {
        return wake_at(cx, first, due);
    }
    // Just after a run, the other regions are unknown, and the page would offer only to stay.
    if matches!(finding, Finding::Conflict(_)) && awaits_any_result(cx.inputs(), now, assessment.service()) {
        return;
    }
    cx.decider.scenarios[first.index].differs_since = None;
    record(cx, now, assessment, finding);
    if matches!((finding, assessment.decision.relocation), (Finding::Moved(_), Relocation::Adopt(_))) {
        adopt_for_others(cx, now, assessment);
    }
}

/// Changes the active region of the other members in the same evaluation.
fn adopt_for_others(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    for service in assessment.unit.ids.keys().filter(|other| *other != assessment.service()) {
        let directions = active_directions(cx.settings, cx.inputs(), service);
        if let Some(other) = Assessment::new(Arc::clone(&assessment.unit), directions)
            && other.name(ACTIVE) == assessment.name(ACTIVE)
            && let Relocation::Adopt(region) = other.decision.relocation
        {
            cx.decider.scenarios[other.direction(ACTIVE).index].differs_since = None;
            record(cx, now, &other, Finding::Moved(region));
        }
    }
}

fn record(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>, finding: Finding) {
    let (first, service, from) = (assessment.direction(ACTIVE), assessment.service(), assessment.name(ACTIVE));
    let was_old = unknown_epoch(cx.journal.ledger(), service).is_some();
    if matches!(finding, Finding::Moved(_) | Finding::Confirmed) && !take_control(cx, now, first) {
        return;
    }
    let before = first.roles(cx.journal.ledger());
    let has_paged = before.conflict.is_some();
    let key = AlertKey::new(AlertCause::Conflict, service);
    let earlier = cx.decider.scenarios[first.index].reported_conflict.take();
    let (importance, alert, subject, roles) = match finding {
        Finding::Moved(region) => {
            let (roles, old_side) = adopt(cx, now, assessment, region);
            let to = assessment.name(region);
            let is_by_sentinel = !was_old && is_announced(cx.inputs(), now, assessment, region);
            let fact = match is_by_sentinel {
                true => ServiceFact::MovedBySentinel { from, to },
                false => ServiceFact::MovedByOthers { from, to, is_state_old: was_old, old_side },
            };
            // That is Sentinel's job. What it costs pages when the old master returns.
            (if is_by_sentinel { Importance::Info } else { Importance::Page }, None, fact.of(service.as_str()), roles)
        }
        Finding::Confirmed => (
            Importance::Info,
            has_paged.then(|| Alert::resolved(key)),
            ServiceFact::Confirmed { region: from }.of(service.as_str()),
            ServiceRoles { conflict: None, ..before },
        ),
        Finding::Conflict(reported) => {
            cx.decider.scenarios[first.index].reported_conflict = Some(reported);
            let text = conflict_report(cx.inputs(), now, assessment, reported.conflict).to_string();
            let was_silenced = earlier.is_some_and(|earlier| earlier.is_silenced);
            let has_worsened = reported.fails_clients && earlier.is_some_and(|earlier| !earlier.fails_clients);
            if before.conflict.as_ref() == Some(&text) && !was_silenced && !has_worsened {
                return;
            }
            // It pages again only if whoever read the first page must now do something else.
            let is_news = !has_paged
                || was_silenced
                || has_worsened
                // The page of an earlier process may have said to stay.
                || (earlier.is_none() && reported.first_offer.is_some_and(|region| region != ACTIVE))
                || earlier.is_some_and(|earlier| {
                    earlier.first_offer != reported.first_offer
                        || (has_two_primaries(reported) && !has_two_primaries(earlier))
                        || own_command(earlier) != own_command(reported)
                        || (reported.offers_discard && !earlier.offers_discard)
                        || (reported.has_traffic && !earlier.has_traffic)
                })
                || !assessment.member.all().any(|region| assessment.member.serves(region));
            let importance = if is_news { Importance::Page } else { Importance::Info };
            (
                importance,
                Some(Alert::firing(key)),
                ServiceFact::Conflict { text: &text }.of(service.as_str()),
                ServiceRoles { conflict: Some(text), ..before },
            )
        }
        Finding::Resolved => (
            Importance::Info,
            Some(Alert::resolved(key)),
            ServiceFact::ConflictOver { region: from }.of(service.as_str()),
            ServiceRoles { conflict: None, ..before },
        ),
    };
    if store_roles(cx, now, service, roles) {
        let is_silenced = match finding {
            Finding::Conflict(reported) => reported.is_silenced,
            _ => cx.notifier.maintenance.is_silenced(&first.scenario.name),
        };
        let importance = if is_silenced { Importance::Info } else { importance };
        let kind = match finding {
            Finding::Conflict(reported) if has_two_primaries(reported) => NoticeKind::TwoPrimaries,
            _ => NoticeKind::Protection,
        };
        let notice = cx.notice(now, kind, importance, None, subject);
        let notice = notice.about_scenario(&first.scenario.name, &first.scenario.severity);
        cx.effects.notify(Notice { alert: alert.map(Box::new), ..notice });
    }
}

fn has_two_primaries(reported: ReportedConflict) -> bool {
    reported.conflict.0 == Conflict::TwoWritable
}

/// Returns the conflict if its page's command is not the plain one for its first offer.
fn own_command(reported: ReportedConflict) -> Option<Conflict> {
    let (conflict, _) = reported.conflict;
    matches!(
        conflict,
        Conflict::OtherDaemon | Conflict::ActiveLostData | Conflict::ProcessStopped | Conflict::OtherPrimaryIsLost
    )
    .then_some(conflict)
}

/// Returns the roles after a move by hand, and the end of its page. The old side keeps what may be more than the RPO.
fn adopt(
    cx: &mut DecideContext<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    region: RegionId,
) -> (ServiceRoles, OldSide) {
    let (direction, from) = (assessment.direction(region), assessment.name(ACTIVE));
    // The old region may be healthy and still have clients, as in a switchover.
    compare_after_move(cx, now, direction, direction.pair.switchover.as_ref().or(direction.scenario.plan.as_ref()));
    let mut roles = roles_after_move(cx.inputs(), now, direction, None, &[]);
    // Sentinel overwrites the old side whatever an operator says.
    let can_be_kept = !is_announced(cx.inputs(), now, assessment, region) || direction.scenario.replication.len() > 1;
    match roles.pending.get_mut(from) {
        Some(pending) if can_be_kept && assessment.member[region].lacks > Writes::WithinRpo => {
            pending.consent = Consent::Refused;
            (
                roles,
                if assessment.member[ACTIVE].database.answers() {
                    OldSide::KeepsWrites
                } else {
                    OldSide::AwayWithWrites
                },
            )
        }
        _ => (roles, OldSide::Rejoins),
    }
}
