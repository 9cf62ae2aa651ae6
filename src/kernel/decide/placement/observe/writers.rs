//! Tells from the logs of two primaries which of them the clients write to, and which is a copy under test.

use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::writes::STEADY_WRITES;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::detector::Detector;
use crate::model::response::service_roles::PendingReason;
use crate::model::{Health, MonoTime, Now, Role, Truth};

/// The time without a write after which the active region no longer shows that it has the clients.
const IDLE_AFTER: Duration = Duration::from_secs(60);
/// The time after a promotion by hand in which a change of the names counts as part of it.
const TIME_TO_SEND_NAMES: Duration = Duration::from_secs(30);

/// True if a database in the direction's `from` has taken writes of late, and since `to` was last a standby.
pub(crate) fn is_source_in_use(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction).pairs().any(|(source, target)| {
        let since =
            [promoted_by(target), source.last_bad].into_iter().flatten().fold(now.mono.minus(IDLE_AFTER), Ord::max);
        source.log_history.writes_since(since).0 >= STEADY_WRITES
    })
}

/// Like [`is_source_in_use`], however long ago that was.
pub(super) fn has_source_taken_writes_since_promotion(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction).pairs().any(|(source, target)| {
        source.log_history.writes_since(promoted_by(target).unwrap_or_default()).0 >= STEADY_WRITES
    })
}

/// Returns the time of the attempt that has found a standby promoted.
fn promoted_by(server: &Detector) -> Option<MonoTime> {
    server.replica_at.map(|at| at + server.settings.interval.get()).filter(|_| is_primary(server))
}

/// True if the names that lead to the direction's `to` came long after its promotion, and `from` took writes until then. A move
/// by hand sends them at once, so this is a test's copy with a record that has strayed.
pub(super) fn have_names_come_late(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let members = direction.sharing(inputs.settings, inputs).chain([direction]);
    let arrivals = members.filter_map(|member| Observed::new(inputs, now, member).names().led_elsewhere_at());
    let Some(arrival) = arrivals.min() else { return false };
    Observed::new(inputs, now, direction).pairs().any(|(source, target)| {
        promoted_by(target)
            .is_some_and(|at| source.log_history.writes_between(at + TIME_TO_SEND_NAMES, arrival) >= STEADY_WRITES)
    })
}

/// True if the databases in the direction's `to` have gone on taking writes after those in `from` took their last.
pub(crate) fn has_source_fallen_idle(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction).pairs().all(|(source, target)| {
        source.log_history.last_write().is_some_and(|at| target.log_history.writes_since(at).0 >= STEADY_WRITES)
    })
}

/// True if clients that find the primary themselves have kept writing to the direction's `to` since `from` was lost, or
/// since `to` has restarted as a primary. No move of ours has replaced such a standby, and people may have promoted it so.
pub(super) fn is_target_used_instead(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let observed = Observed::new(inputs, now, direction);
    let was_standby = direction.pending(inputs.ledger).is_some_and(|pending| pending.reason == PendingReason::Lost);
    let is_used = |(source, target): (&Detector, &Detector)| {
        let source_lost_at = (source.health() == Some(Health::Down)).then(|| source.since());
        let restarted_at = target.log_history.first_observed().max(target.replica_at).filter(|_| was_standby);
        restarted_at.or(source_lost_at).is_some_and(|at| target.log_history.writes_since(at).0 >= STEADY_WRITES)
    };
    observed.traffic(&direction.pair.to) == Traffic::Unobserved && observed.pairs().any(is_used)
}

fn is_primary(server: &Detector) -> bool {
    server.role() == Some(Role::Primary)
}

/// True if a database in the direction's `from` has failed since `to` was last a standby, so that people had a reason
/// to promote that.
pub(crate) fn has_source_failed_since_promotion(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    Observed::new(inputs, now, direction)
        .pairs()
        .any(|(source, target)| is_primary(target) && source.last_bad > target.replica_at)
}

/// Records that the direction's `to` is a copy under test: no name leads there, and the active database has gone on
/// taking writes, whatever its health page says. Nothing shows that any more once the active region is lost.
pub(crate) fn track_test_copy(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, region) = (cx.inputs(), &direction.pair.to);
    let observed = Observed::new(inputs, now, direction);
    let is_stale = direction.pending(inputs.ledger).is_some_and(|pending| pending.is_stale);
    // The clients of another service write to a database that both use.
    let serves_member = || {
        let has_traffic = |other| Observed::new(inputs, now, other).traffic(region) == Traffic::Here;
        direction.sharing(inputs.settings, inputs).any(has_traffic)
    };
    if direction.is_test_copy(inputs.ledger) {
        // People may have pointed the application to it since.
        let has_writers_alone = observed.pairs().all(|(source, target)| {
            source.log_history.last_write().is_some_and(|at| target.log_history.last_write() > Some(at + IDLE_AFTER))
        });
        let is_healthy = observed.source() == Database::Writable
            && inputs.monitor.outage(&direction.scenario.when, now.mono).truth == Truth::False;
        // Without a name, a demotion is how people send the clients there.
        let has_stepped_down = observed.traffic(region) == Traffic::Unobserved
            && matches!(observed.source(), Database::Standby | Database::Fenced)
            && inputs.ledger.active_run_of(direction.service()).is_none();
        let has_further_primary =
            active_directions(inputs.settings, inputs, direction.service()).into_iter().any(|other| {
                !other.is_test_copy(inputs.ledger) && Observed::new(inputs, now, other).target() == Database::Writable
            });
        let has_clients = (has_stepped_down || (has_writers_alone && is_healthy)) && !has_further_primary;
        let is_over =
            observed.target() == Database::Standby || is_stale || direction.active_move(inputs.ledger).is_some();
        if is_over || observed.traffic(region) == Traffic::Here || has_clients || serves_member() {
            direction.update_roles(cx, now, |roles| roles.test_copies.retain(|other| other != region));
        }
    } else if observed.target() == Database::Writable
        && !is_stale
        && observed.source() == Database::Writable
        && direction.active_run(inputs.ledger).is_none()
        && has_no_known_traffic(observed, direction)
        && !observed.targets().any(Detector::is_promoted_for_good)
        && !has_source_failed_since_promotion(inputs, now, direction)
        && is_source_in_use(inputs, now, direction)
        && !serves_member()
    {
        direction.update_roles(cx, now, |roles| roles.test_copies.extend([region.clone()]));
    }
}

/// True if the names lead to the direction's `from` alone, or if nothing will say where they lead.
fn has_no_known_traffic(observed: Observed<'_>, direction: Direction<'_>) -> bool {
    match (observed.traffic(&direction.pair.from), observed.traffic(&direction.pair.to)) {
        (Traffic::Here, Traffic::Elsewhere) | (Traffic::Unobserved, Traffic::Unobserved) => true,
        (Traffic::Unknown, Traffic::Unknown) => observed.names().is_router_silent(),
        _ => false,
    }
}
