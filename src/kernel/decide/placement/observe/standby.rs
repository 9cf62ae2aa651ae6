//! Tracks a region from its loss until it is a standby again.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::identity::is_fuller_copy;
use crate::decide::placement::observe::progress::{arrived_member, progress};
use crate::decide::placement::observe::servers::{Observed, is_empty, streams_from};
use crate::decide::placement::observe::writers::is_target_used_instead;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, store_pending, wake_at};
use crate::decide::replication::loss::record_loss_of;
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::check_lineage;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::response::service_roles::{Consent, PendingReason, PendingRegion};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Condition, Health, Importance, Mode, Now, Role, RunResult, Symptom, Truth};
use crate::plan::is_pilot_light;
use crate::report::view::StandbyState;
use crate::wording::ServiceFact;
use crate::wording::placement::StandbyFact;

/// Maximum number of reprotect runs that start by themselves after one return.
pub(crate) const MAX_ATTEMPTS: u32 = 5;
/// Number of reprotect runs that start although the database is down, because a fence or a rebuild may take it down.
const ATTEMPTS_WHILE_DOWN: u32 = 2;
/// The time that a standby gets to restart or to resume replication by itself.
pub(crate) const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of standbys of a service that are rebuilt without a command within [`REBUILD_WINDOW`].
const MAX_REBUILDS: usize = 3;
const REBUILD_WINDOW: Duration = Duration::from_hours(24);

/// Updates the stored state of the direction's `to` from its observations.
pub(crate) fn track_standby(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let run = direction.active_run(cx.journal.ledger());
    if run.is_some_and(|run| !run.is_reprotect() && !run.is_recovered())
        || arrived_member(cx.inputs(), now, direction).is_some()
    {
        // This region is about to become the active one.
        return;
    }
    measure_stranded_writes(cx, now, direction);
    track_broken_replication(cx, now, direction);
    let pending = next_state(cx.inputs(), now, direction);
    let is_unread = |before: &PendingRegion| {
        before.fences + before.attempts == 0 && may_be_erased(cx.inputs(), now, direction, before)
    };
    // Sentinel has made it a replica before any run of ours saw it.
    if pending.is_none() && direction.pending(cx.journal.ledger()).is_some_and(is_unread) {
        let fact = ServiceFact::WritesErased { region: &direction.pair.to };
        direction.notify(cx, now, Importance::Page, fact.of(direction.service().as_str()));
    }
    nothing_depends_on(store_pending(cx, now, direction, pending));
}

/// True if Sentinel manages a former primary that was left without the proof of its last write.
pub(crate) fn may_be_erased(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, pending: &PendingRegion) -> bool {
    let last_move = direction.roles(inputs.ledger).moved_by.and_then(|run| inputs.ledger.runs.get(&run));
    pending.reason == PendingReason::WasActive
        && !last_move.is_some_and(|run| run.is_switchover())
        && Observed::new(inputs, now, direction).sources().any(Detector::is_promoted_for_good)
}

/// Asks for the rebuild of a standby that has failed to replicate for a while. The wait doubles with each recent
/// rebuild, because a copy loads the primary.
fn track_broken_replication(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let observed = Observed::new(cx.inputs(), now, direction);
    if direction.pending(cx.journal.ledger()).is_some() || !may_rebuild(observed) {
        return;
    }
    let mut rebuilds = direction.roles(cx.journal.ledger()).rebuilds;
    rebuilds.retain(|at| now.wall.since(*at) < REBUILD_WINDOW);
    let broken = observed.pairs().filter(|(_, target)| target.has(Symptom::ReplicationBroken));
    let since = broken.map(|(source, target)| target.streamed_at.unwrap_or(target.since()).max(source.since())).min();
    let due = since.unwrap_or(now.mono) + RESUME_TIMEOUT * (1 << rebuilds.len().min(MAX_REBUILDS));
    if now.mono < due {
        return wake_at(cx, direction, due);
    }
    let mut pending = PendingRegion::default();
    if rebuilds.len() < MAX_REBUILDS {
        rebuilds.push(now.wall);
    } else {
        pending.consent = Consent::Refused;
    }
    direction.update_roles(cx, now, |roles| {
        roles.rebuilds = rebuilds;
        roles.pending.insert(direction.pair.to.clone(), pending);
    });
}

/// True if a standby fails to replicate although nobody has stopped it, and its primary has all that it has.
fn may_rebuild(observed: Observed<'_>) -> bool {
    let offset = |server: &Detector| server.facts.as_ref()?.offset;
    let is_dispensable = |(source, target): (&Detector, &Detector)| {
        // A restored primary soon passes its standby, so positions count only if both were watched since it streamed.
        // It may also have passed it before the first probe after its restart, unless an agent has held it meanwhile.
        let is_prefix = target.streamed_at.is_some()
            && (target.streamed_at > source.restarted_at || observed.has_agents())
            && offset(target).is_some()
            && offset(target) <= offset(source)
            && check_lineage(source, target).is_ok();
        let has_nothing_more = is_prefix || is_empty(target) || is_caused(Harm::SetbackIgnored);
        streams_from(source, target) || (target.has(Symptom::ReplicationBroken) && has_nothing_more)
    };
    observed.targets().any(|target| target.has(Symptom::ReplicationBroken))
        && (observed.source(), observed.target()) == (Database::Writable, Database::Standby)
        && !observed.target_follows()
        && observed.pairs().all(is_dispensable)
}

fn next_state(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<PendingRegion> {
    let observed = Observed::new(inputs, now, direction);
    let mut pending =
        direction.pending(inputs.ledger).cloned().or_else(|| is_lost(observed).then(PendingRegion::default))?;
    let is_busy =
        direction.active_run(inputs.ledger).is_some() || inputs.ledger.active_run_of(&direction.fence_lane()).is_some();
    if pending.reason == PendingReason::Lost && !pending.is_stale && !is_busy && may_be_promoted_by_hand(observed) {
        return None;
    }
    if !is_busy && is_promoted_after_rejoin(observed, &pending) {
        return None;
    }
    let is_plain_standby = pending.reason == PendingReason::Lost
        && !pending.is_stale
        && !pending.needs_run
        && (observed.source(), observed.target()) == (Database::Writable, Database::Standby);
    if is_plain_standby && !is_busy && !may_rebuild(observed) {
        // It follows again, or only an operator may overwrite it.
        return None;
    }
    match observed.target() {
        // An orphan that is promoted by hand has all the writes, unless the active region goes on.
        Database::Writable | Database::Fenced if pending.reason == PendingReason::Orphaned => {
            pending.is_stale |= !may_be_promoted_by_hand(observed);
        }
        Database::Writable | Database::Fenced => pending.is_stale = true,
        _ if observed.target_follows() && observed.source().can_serve() => {
            (pending.is_stale, pending.served_since) = (false, None);
            // An operator who made the old primary a standby by hand is not asked to repeat that.
            let is_done_by_hand = pending.reason == PendingReason::WasActive
                && !direction.scenario.replication.is_empty()
                && !may_reprotect(inputs, direction, &pending);
            let is_back = !direction.scenario.replication.is_empty() || has_returned(inputs, now, direction);
            if !is_busy && is_back && (!pending.needs_run || direction.pair.reprotect.is_none() || is_done_by_hand) {
                return None;
            }
        }
        _ => {}
    }
    if pending.is_stale && observed.target().takes_writes() && has_clients_again(inputs, now, direction) {
        pending.served_since.get_or_insert(now.wall);
    }
    if !is_busy && pending.fences + pending.attempts > 0 {
        if pending.is_away && has_returned(inputs, now, direction) {
            pending = PendingRegion { is_away: false, fences: 0, attempts: 0, ..pending };
        } else if is_away(inputs, now, direction) {
            pending.is_away = true;
        }
    }
    Some(pending)
}

/// True if a former primary has been a standby since its reprotect, and has turned into a primary while it was up.
///
/// The journal drops a region only once both sides have been probed after that run. A promotion in between is as much
/// on purpose as a later one, so it must not be fenced as the return of the former primary.
fn is_promoted_after_rejoin(observed: Observed<'_>, pending: &PendingRegion) -> bool {
    let has_stayed_up = |target: &Detector| target.last_bad.max(target.restarted_at) <= target.replica_at;
    matches!(pending.reason, PendingReason::WasActive | PendingReason::Abandoned)
        && !pending.is_stale
        && !pending.needs_run
        && observed.target() == Database::Writable
        && observed.targets().all(|target| target.replica_at.is_some() && has_stayed_up(target))
}

/// True if a service that uses the databases in the direction's `to` has its clients there.
fn has_clients_again(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    // An operator who makes the active region the primary has given those writes up.
    let is_returning = |own: Direction<'_>| {
        inputs.ledger.active_run_of(own.service()).is_some_and(RunLedger::is_reinstatement)
            || own.awaited_return(inputs).is_some()
    };
    let has_clients = |own| Observed::new(inputs, now, own).traffic(&direction.pair.to) == Traffic::Here;
    let is_noted =
        |member: &Direction<'_>| member.pending(inputs.ledger).is_some_and(|pending| pending.served_since.is_some());
    let (progress, members) =
        (progress(inputs, now, direction), direction.sharing(inputs.settings, inputs).chain([direction]));
    let sent_back = progress.sent_back.get_or_init(|| {
        members.filter(is_noted).filter(|member| has_clients(*member)).map(|member| member.service().clone()).collect()
    });
    !is_returning(direction)
        && (has_clients(direction)
            || is_target_used_instead(inputs, now, direction)
            || sent_back.iter().any(|other| inputs.decider.units().shares_database(direction.service(), other)))
}

/// True if a standby has gone down or restarted as a primary. One that turns into a primary while it is up was promoted
/// on purpose.
fn is_lost(observed: Observed<'_>) -> bool {
    let has_restarted = |(source, target): (&Detector, &Detector)| {
        let max_age = target.settings.max_age.get();
        let has_failed =
            target.replica_at.zip(target.last_bad).is_some_and(|(up, bad)| up < bad && bad <= up + max_age);
        // A restart during an outage of the active region may have been a promotion.
        (has_failed && source.last_bad < target.last_bad) || (is_empty(target) && !is_empty(source))
    };
    match observed.target() {
        Database::Down => observed.targets().all(|detector| detector.role() == Some(Role::Replica)),
        Database::Writable => observed.source() == Database::Writable && observed.pairs().any(has_restarted),
        _ => false,
    }
}

/// True if a standby has come back as a primary, and the active region was not seen to serve all the while. Operators
/// may have failed over in the meantime.
fn may_be_promoted_by_hand(observed: Observed<'_>) -> bool {
    let has_served_throughout = |source: &Detector, target: &Detector| {
        source.health() == Some(Health::Up) && source.last_bad.max(Some(source.since())) <= target.replica_at
    };
    let is_possible = |(source, target): (&Detector, &Detector)| {
        let is_contradicted = observed.source() == Database::Writable && has_served_throughout(source, target);
        !is_contradicted && (!is_empty(target) || is_empty(source))
    };
    // A restart since then has left it read-only, with all that it has taken.
    matches!(observed.target(), Database::Writable | Database::Fenced) && observed.pairs().all(is_possible)
}

/// Compares a returned primary with its successor, before a reprotect overwrites it.
fn measure_stranded_writes(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (settings, ledger) = (cx.settings, cx.journal.ledger());
    let untouched = direction.pending(ledger).filter(|pending| pending.attempts == 0);
    let Some(run) = untouched.and_then(|pending| ledger.runs.get(pending.failover.as_ref()?)) else { return };
    let is_last_move =
        ledger.roles.get(direction.service()).is_some_and(|roles| roles.moved_by.as_ref() == Some(&run.id));
    if is_last_move
        && matches!(run.ended, Some((RunResult::Done, _)))
        && let Some(index) = cx.decider.scenario_index(&run.scenario)
    {
        let id = run.id.clone();
        record_loss_of(cx, now, &settings.scenarios[index], &id);
    }
}

/// Returns the truth of the condition under which `to` has returned.
fn return_truth(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Truth {
    let observed = Observed::new(inputs, now, direction);
    let truth = |condition: &Condition| inputs.monitor.truth(condition, now.mono);
    match (&direction.pair.reprotect_when, observed.target()) {
        (Some(condition), _) => truth(condition),
        _ if direction.scenario.replication.is_empty() => {
            // The former active region still has its full size, so it is back once its own outage is over.
            let was_active = direction
                .pending(inputs.ledger)
                .is_some_and(|pending| pending.reason == PendingReason::WasActive && pending.attempts == 0);
            let back = if was_active { direction.reversed(inputs.settings, inputs) } else { None };
            let is_over = back.map(|back| Condition::Not(Box::new(back.scenario.when.clone())));
            truth(&Condition::All(direction.scenario.requires.iter().cloned().chain(is_over).collect()))
        }
        (None, Database::Down) => Truth::False,
        (None, Database::Unknown) => Truth::Unknown,
        (None, _) if observed.targets().all(|detector| detector.health() == Some(Health::Up)) => Truth::True,
        (None, _) => Truth::Unknown,
    }
}

pub(crate) fn has_returned(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    return_truth(inputs, now, direction) == Truth::True
}

pub(crate) fn is_away(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    return_truth(inputs, now, direction) == Truth::False
}

/// True if `to` may fail its health check only because it has returned with no replicas.
fn may_be_idle(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    direction.scenario.requires.iter().all(|required| inputs.monitor.truth(required, now.mono) == Truth::True)
        && is_pilot_light(inputs.settings, direction.scenario)
}

/// True if a reprotect can reach the region: it has returned, or this daemon may have taken its database down.
pub(crate) fn is_reachable(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, pending: &PendingRegion) -> bool {
    let was_taken_down = pending.fences + pending.attempts > 0 && pending.attempts < ATTEMPTS_WHILE_DOWN;
    match return_truth(inputs, now, direction) {
        Truth::True => true,
        Truth::False => was_taken_down && direction.pair.reprotect_when.is_none(),
        Truth::Unknown => false,
    }
}

/// True if the reprotect starts without a further command.
pub(crate) fn may_reprotect(inputs: Inputs<'_>, direction: Direction<'_>, pending: &PendingRegion) -> bool {
    let mode = effective_mode(inputs.settings, inputs.ledger, direction.scenario);
    let is_allowed =
        matches!((mode, pending.consent), (Mode::Auto, Consent::ByMode) | (Mode::Auto | Mode::Approve, Consent::Given));
    is_allowed && direction.pair.reprotect.is_some() && pending.attempts < MAX_ATTEMPTS
}

/// Returns the state of the direction's `to` as a standby.
pub(crate) fn standby_state(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> StandbyState {
    let observed = Observed::new(inputs, now, direction);
    // Without log positions, a standby of the former active region cannot be told from one of the current.
    let has_database = !direction.scenario.replication.is_empty();
    let is_unproven = |pending: &PendingRegion| pending.is_stale || (pending.is_orphan(direction.pair) && has_database);
    match direction.pending(inputs.ledger) {
        _ if direction.active_run(inputs.ledger).is_some_and(RunLedger::is_reprotect) => StandbyState::Reprotecting,
        _ if !has_database && is_away(inputs, now, direction) && !may_be_idle(inputs, now, direction) => {
            StandbyState::Down
        }
        pending if observed.target_follows() && !pending.is_some_and(is_unproven) => StandbyState::Ready,
        _ if is_fuller_copy(inputs, direction) => StandbyState::NotReplicating,
        Some(pending) if !is_reachable(inputs, now, direction, pending) => StandbyState::Down,
        Some(_) if observed.source() == Database::Down => StandbyState::NotReplicating,
        Some(pending) if may_reprotect(inputs, direction, pending) && !observed.is_source_emptied() => {
            StandbyState::Reprotecting
        }
        Some(_) => StandbyState::NeedsReprotect,
        None => match observed.target() {
            Database::Down => StandbyState::Down,
            Database::Unknown => StandbyState::Unknown,
            Database::Writable | Database::WritableStandby | Database::Fenced => StandbyState::NeedsReprotect,
            Database::Standby | Database::Unspecified | Database::Absent => StandbyState::NotReplicating,
        },
    }
}

/// Returns the state of the direction's standby with the names that its description needs.
pub(crate) fn standby_fact(direction: Direction<'_>, state: StandbyState) -> StandbyFact<'_> {
    let (active, standby) = (&direction.pair.from, &direction.pair.to);
    match state {
        StandbyState::Ready => StandbyFact::Ready { standby, active },
        StandbyState::Down => StandbyFact::Down { standby },
        StandbyState::Unknown => StandbyFact::Unknown { standby },
        StandbyState::Reprotecting => StandbyFact::Reprotecting { standby, active },
        StandbyState::NotReplicating => StandbyFact::NotReplicating { standby, active },
        StandbyState::NeedsReprotect if direction.pair.reprotect.is_none() => {
            StandbyFact::NoReprotectPlan { standby, active, scenario: &direction.scenario.name }
        }
        StandbyState::NeedsReprotect => StandbyFact::NeedsReprotect { standby, active, service: direction.service() },
    }
}
