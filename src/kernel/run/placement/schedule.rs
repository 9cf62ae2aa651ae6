//! Announces and requests scheduled switchovers. One that was missed is reported, and not made up for.

use std::time::Duration;

use crate::decide::regions::stored::{Direction, active_directions, store_roles};
use crate::journal::writer::nothing_depends_on;
use crate::model::{Importance, Now, Placement, Requester, ServiceName, ServiceRoles, SwitchoverSchedule, WallTime};
use crate::run::context::RunContext;
use crate::run::placement::switchover::request_switchovers;
use crate::run::runs::NextSwitchover;
use crate::wording::ServiceFact;

/// A switchover that would start later than this is missed.
const MAX_START_DELAY: Duration = Duration::from_secs(60);

/// Handles the announcements and starts that are due.
pub(crate) fn run_scheduled_switchovers(cx: &mut RunContext<'_>, now: Now) {
    let is_due = match cx.runs.next_switchover {
        NextSwitchover::Unknown => true,
        NextSwitchover::Never => false,
        NextSwitchover::At(at, _) => at <= now.wall,
    };
    if is_due && !cx.status.is_shutting_down() && !cx.status.is_standalone() {
        let settings = cx.settings;
        let (mut due, mut next) = (Vec::new(), Vec::new());
        for service in &settings.services {
            let Some(placement) = service.placement.as_deref() else { continue };
            let Some(schedule) = &placement.switchover else { continue };
            let Some(direction) = next_direction(cx, &service.name, placement) else { continue };
            if advance(cx, now, direction, schedule) {
                due.push(direction);
            }
            next.extend(next_event(schedule, now.wall).map(|(at, _)| at));
        }
        nothing_depends_on(request_switchovers(cx, now, &due, &Requester::Schedule));
        let next = next.into_iter().min();
        cx.runs.next_switchover = next.map_or(NextSwitchover::Never, |at| NextSwitchover::At(at, now.mono));
    }
    if let NextSwitchover::At(at, wake) = &mut cx.runs.next_switchover {
        *wake = now.mono_of(*at);
    }
}

/// Returns the direction to the region that follows the active one in `regions`.
fn next_direction<'a>(cx: &RunContext<'a>, service: &ServiceName, placement: &Placement) -> Option<Direction<'a>> {
    let directions = active_directions(cx.settings, cx.inputs(), service);
    let active = placement
        .regions
        .iter()
        .position(|region| directions.iter().any(|direction| direction.pair.from == *region))?;
    let next = &placement.regions[(active + 1) % placement.regions.len()];
    directions.into_iter().find(|direction| direction.pair.to == *next)
}

/// Returns the time of the first announcement or start after `after`, and the start that it belongs to.
fn next_event(schedule: &SwitchoverSchedule, after: WallTime) -> Option<(WallTime, WallTime)> {
    let start = schedule.schedule.next_after(after, &schedule.blocked)?;
    let announcement = start.minus(schedule.announce.get());
    Some((if announcement > after { announcement } else { start }, start))
}

/// Handles one service's schedule up to now. Returns true if a switchover is due.
fn advance(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, schedule: &SwitchoverSchedule) -> bool {
    let roles = direction.roles(cx.journal.ledger());
    let oldest = now.wall.minus(MAX_START_DELAY);
    let unhandled = roles.scheduled_until.and_then(|until| schedule.schedule.next_after(until, &schedule.blocked));
    let missed = unhandled.filter(|start| *start <= oldest);
    let from = roles.scheduled_until.map_or(oldest, |until| until.max(oldest));
    let event = next_event(schedule, from).filter(|(at, _)| *at <= now.wall);
    let roles = ServiceRoles { scheduled_until: Some(now.wall), ..roles };
    if (missed.is_none() && event.is_none()) || !store_roles(&mut cx.decide_context(), now, direction.service(), roles)
    {
        return false;
    }
    let (service, to) = (direction.service(), &direction.pair.to);
    if let Some(start) = missed {
        let subject = ServiceFact::SwitchoverMissed { due: start }.of(service.as_str());
        direction.notify(cx, now, Importance::Info, subject);
    }
    let Some((_, start)) = event else { return false };
    if now.wall < start {
        let subject = ServiceFact::SwitchoverPlanned { to, at: start }.of(service.as_str());
        direction.notify(cx, now, Importance::Info, subject);
    }
    start <= now.wall
}
