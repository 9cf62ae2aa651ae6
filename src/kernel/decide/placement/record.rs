//! Carries out the decisions that change only the journal: it adopts what the servers say.

use std::sync::Arc;
use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::action::Action;
use crate::decide::placement::alert_state::MIN_DURATION;
use crate::decide::placement::decision::Relocation;
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::alert_state::is_adoptable;
use crate::decide::placement::observe::control::{take_control, unknown_epoch};
use crate::decide::placement::observe::evidence::traffic_probes;
use crate::decide::placement::observe::identity::standbys_ahead_of;
use crate::decide::placement::observe::moved::{found_elsewhere, is_announced};
use crate::decide::placement::service_state::{ACTIVE, RegionId, Writes};
use crate::decide::placement::work::RequiredWork;
use crate::decide::regions::stored::{active_directions, roles_after_move, store_roles, wake_at};
use crate::decide::sizes::differences::compare_after_move;
use crate::event::EngineEffect;
use crate::model::response::service_roles::Consent;
use crate::model::{Alert, AlertCause, AlertKey, Importance, Notice, NoticeKind, Now, ServiceRoles};
use crate::notify::context::Emitter;
use crate::wording::{OldSide, ServiceFact};

/// The change of the journal that a decision calls for.
#[derive(Clone, Copy)]
enum Finding {
    /// The service has been moved to this region.
    Moved(RegionId),
    /// It runs where an old journal says.
    Confirmed,
}

fn find(inputs: Inputs<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) -> Option<Finding> {
    if let Some(region) = found_elsewhere(inputs, now, assessment) {
        return Some(Finding::Moved(region));
    }
    let finding = match work.action {
        Action::Adopt(region) => Finding::Moved(region),
        Action::AdoptEpochs => Finding::Confirmed,
        _ => return None,
    };
    is_adoptable(inputs, assessment).then_some(finding)
}

/// Adopts what differs from the journal, once it has lasted.
pub(crate) fn record_findings(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) {
    if assessment.is_being_set_right(cx.inputs()) {
        return;
    }
    let first = assessment.direction(ACTIVE);
    let Some(finding) = find(cx.inputs(), now, assessment, work) else {
        cx.decider.scenarios[first.index].differs_since = None;
        return;
    };
    let duration = match finding {
        // Any wait would page that it is down.
        Finding::Moved(_) if found_elsewhere(cx.inputs(), now, assessment).is_some() => Duration::ZERO,
        // Sentinel erases the old master seconds after its return. Only a region that was left is fenced and saved.
        Finding::Moved(region) if is_announced(cx.inputs(), now, assessment, region) => Duration::ZERO,
        Finding::Moved(_) if first.scenario.replication.is_empty() => MIN_DURATION,
        // The service is not watched where it runs until this is adopted.
        Finding::Moved(_) | Finding::Confirmed => first.scenario.confirm_for.get().min(MIN_DURATION),
    };
    if cx.decider.scenarios[first.index].differs_since.is_none() && !duration.is_zero() {
        probe_traffic(cx, now, assessment);
    }
    let due = *cx.decider.scenarios[first.index].differs_since.get_or_insert(now.mono) + duration;
    if now.mono < due {
        return wake_at(cx, first, due);
    }
    cx.decider.scenarios[first.index].differs_since = None;
    record(cx, now, assessment, finding);
    if matches!((finding, assessment.decision.relocation), (Finding::Moved(_), Relocation::Adopt(_))) {
        adopt_for_others(cx, now, assessment);
    }
}

/// Traffic is probed less often than databases, so its last result may be from before a change.
pub(crate) fn probe_traffic(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let probes = assessment.directions.iter().flat_map(|direction| traffic_probes(cx.inputs(), now, *direction));
    let requests: Vec<_> = probes.map(EngineEffect::ProbeNow).collect();
    cx.effects.extend(requests);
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
    if !take_control(cx, now, first) {
        return;
    }
    let before = first.roles(cx.journal.ledger());
    let has_paged = before.conflict.is_some();
    let key = AlertKey::new(AlertCause::Conflict, service);
    let (importance, alert, subject, roles) = match finding {
        Finding::Moved(region) => {
            let (mut roles, old_side) = adopt(cx, now, assessment, region);
            // After a move, a third region is expected to have a few writes more, and is rejoined all the same. An old
            // journal has not seen the move. The primary may have lost its data since, and that standby be the last copy.
            if was_old {
                let promoted = assessment.direction(region);
                roles.fuller_copies = standbys_ahead_of(cx.inputs(), now, &assessment.directions, promoted);
            }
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
    };
    if store_roles(cx, now, service, roles) {
        let is_silenced = cx.notifier.maintenance.is_silenced(&first.scenario.name);
        let importance = if is_silenced { Importance::Info } else { importance };
        let notice = cx.notice(now, NoticeKind::Protection, importance, None, subject);
        let notice = notice.about_scenario(&first.scenario.name, &first.scenario.severity);
        cx.effects.notify(Notice { alert: alert.map(Box::new), ..notice });
    }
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
