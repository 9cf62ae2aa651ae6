//! Carries out the moves that change only the journal: it adopts what the servers say, or reports a conflict.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::conflict::describe_conflict;
use crate::decide::placement::control::{can_adopt, take_control, unknown_epoch};
use crate::decide::placement::next_move::{Conflict, Move};
use crate::decide::regions::observed::Observed;
use crate::decide::regions::stored::{Direction, roles_after_move, store_roles, wake_at};
use crate::decide::sizes::pending::resize_after_move;
use crate::event::EngineEffect;
use crate::model::{Alert, AlertCause, AlertKey, Importance, Notice, NoticeKind, Now, ServiceRoles};
use crate::notify::context::Emitter;

/// The time that a difference must last before it counts, so that all probes have seen the change. An operator may
/// also be in the middle of a move.
const MIN_DURATION: Duration = Duration::from_secs(10);

/// The change of the journal that the moves of a service call for.
enum Finding<'a> {
    /// The reported conflict is over.
    Resolved,
    Conflict(String),
    /// The service has been moved along this direction.
    Moved(Direction<'a>),
    /// It runs where an old journal says.
    Confirmed,
}

fn find<'a>(
    inputs: Inputs<'_>,
    now: Now,
    moves: &[(Direction<'a>, Move)],
    reported: Option<&String>,
) -> Option<Finding<'a>> {
    let mut conflicts = Vec::new();
    for &(direction, next) in moves {
        let is_adoptable =
            || unknown_epoch(inputs.ledger, direction.service()).is_none_or(|epoch| can_adopt(inputs, epoch));
        match next {
            Move::Adopt | Move::AdoptEpochs if !is_adoptable() => conflicts.push((Conflict::UnknownEpoch, direction)),
            Move::Adopt => return Some(Finding::Moved(direction)),
            Move::AdoptEpochs => return Some(Finding::Confirmed),
            // A run waits for the same probes, and its command would be refused meanwhile.
            Move::Page(Conflict::TrafficUnknown) if inputs.ledger.active_run_of(direction.service()).is_some() => {}
            Move::Page(conflict) => conflicts.push((conflict, direction)),
            // If this lasts, the run is not admitted or has failed.
            Move::LiftFence => conflicts.push((Conflict::ActiveIsFenced, direction)),
            _ => {}
        }
    }
    if let Some((conflict, direction)) = conflicts.into_iter().min_by_key(|(conflict, _)| *conflict) {
        let text = describe_conflict(inputs, now, direction, conflict);
        return (reported != Some(&text)).then_some(Finding::Conflict(text));
    }
    let is_in_order = moves.iter().all(|(_, next)| matches!(next, Move::Stay | Move::Rejoin));
    (is_in_order && reported.is_some()).then_some(Finding::Resolved)
}

/// Adopts or reports what differs from the journal, once it has lasted. `moves` has the active directions of one
/// service.
pub(crate) fn record_findings(cx: &mut DecideContext<'_>, now: Now, moves: &[(Direction<'_>, Move)]) {
    let Some(&(first, _)) = moves.first() else { return };
    let reported = cx.journal.ledger().roles.get(first.service()).and_then(|roles| roles.conflict.as_ref());
    let Some(finding) = find(cx.inputs(), now, moves, reported) else {
        cx.decider.scenarios[first.index].differs_since = None;
        return;
    };
    let duration = match finding {
        Finding::Resolved => Duration::ZERO,
        Finding::Moved(direction) if direction.scenario.replication.is_empty() => MIN_DURATION,
        // The service is not watched where it runs until this is adopted.
        Finding::Moved(_) | Finding::Confirmed => first.scenario.confirm_for.get().min(MIN_DURATION),
        Finding::Conflict(_) => MIN_DURATION,
    };
    if cx.decider.scenarios[first.index].differs_since.is_none() && !duration.is_zero() {
        // Traffic is probed less often than databases, so its last result may be from before the change.
        let probes =
            moves.iter().flat_map(|(direction, _)| Observed::new(cx.inputs(), now, *direction).traffic_probes());
        let requests: Vec<EngineEffect> =
            probes.map(|probe| EngineEffect::ProbeNow(probe.settings.name.clone())).collect();
        cx.effects.extend(requests);
    }
    let due = *cx.decider.scenarios[first.index].differs_since.get_or_insert(now.mono) + duration;
    if now.mono < due {
        return wake_at(cx, first, due);
    }
    cx.decider.scenarios[first.index].differs_since = None;
    record(cx, now, first, finding);
}

fn record(cx: &mut DecideContext<'_>, now: Now, first: Direction<'_>, finding: Finding<'_>) {
    let (service, from) = (first.service(), &first.pair.from);
    let was_old = unknown_epoch(cx.journal.ledger(), service).is_some();
    if matches!(finding, Finding::Moved(_) | Finding::Confirmed) && !take_control(cx, now, first) {
        return;
    }
    let before = first.roles(cx.journal.ledger());
    let has_paged = before.conflict.is_some();
    let key = AlertKey::new(AlertCause::Conflict, service);
    let (importance, alert, subject) = match &finding {
        Finding::Moved(direction) => {
            let (to, how) = (&direction.pair.to, if was_old { "after this state was saved" } else { "by hand" });
            (
                Importance::Page,
                None,
                format!("{service} was moved from {from} to {to} {how}; {to} is now its active region"),
            )
        }
        Finding::Confirmed => (
            Importance::Info,
            has_paged.then(|| Alert::resolved(key)),
            format!("{service}: the state was older than the servers, which confirm that it runs in {from}"),
        ),
        // A conflict that changes its form has already paged.
        Finding::Conflict(conflict) => (
            if has_paged { Importance::Info } else { Importance::Page },
            Some(Alert::firing(key)),
            format!("{service}: {conflict}"),
        ),
        Finding::Resolved => {
            (Importance::Info, Some(Alert::resolved(key)), format!("{service} runs only in {from} again"))
        }
    };
    let roles = match finding {
        Finding::Moved(direction) => {
            // The old region may be healthy and still have clients, as in a switchover.
            resize_after_move(
                cx,
                now,
                direction,
                direction.pair.switchover.as_ref().or(direction.scenario.plan.as_ref()),
            );
            roles_after_move(cx.inputs(), now, direction, None)
        }
        Finding::Conflict(conflict) => ServiceRoles { conflict: Some(conflict), ..before },
        Finding::Confirmed | Finding::Resolved => ServiceRoles { conflict: None, ..before },
    };
    if store_roles(cx, now, service, roles) {
        let is_silenced = cx.notifier.maintenance.is_silenced(&first.scenario.name);
        let importance = if is_silenced { Importance::Info } else { importance };
        let notice = cx.notice(now, NoticeKind::Protection, importance, None, subject);
        let notice = notice.about_scenario(&first.scenario.name, &first.scenario.severity);
        cx.effects.notify(Notice { alert: alert.map(Box::new), ..notice });
    }
}
