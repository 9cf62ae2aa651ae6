//! Reads and changes the stored roles of a service.

use crate::decide::context::{DecideContext, Inputs};
use crate::event::EngineEffect;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::service_roles::{Consent, PendingReason, PendingRegion};
use crate::model::{
    EffectKind, Importance, JournalEntry, MonoTime, NoticeKind, Now, Placement, Purpose, RegionName, RegionPair,
    ScenarioName, ScenarioSettings, ServiceName, ServiceRoles, Settings,
};
use crate::notify::context::Emitter;
use crate::wording::{Headline, ServiceFact};

/// A scenario that moves its service from one region to another.
#[derive(Clone, Copy)]
pub(crate) struct Direction<'a> {
    pub(crate) index: ScenarioIndex,
    pub(crate) scenario: &'a ScenarioSettings,
    pub(crate) pair: &'a RegionPair,
}

impl<'a> Direction<'a> {
    /// Returns `None` for a scenario without `from` and `to`.
    pub(crate) fn at(settings: &'a Settings, index: ScenarioIndex) -> Option<Self> {
        let scenario = &settings.scenarios[index];
        Some(Self { index, scenario, pair: scenario.regions.as_deref()? })
    }

    pub(crate) fn named(settings: &'a Settings, inputs: Inputs<'_>, scenario: &ScenarioName) -> Option<Self> {
        Self::at(settings, inputs.decider.scenario_index(scenario)?)
    }

    pub(crate) fn service(self) -> &'a ServiceName {
        &self.scenario.service
    }

    /// True if the service runs in `from`.
    pub(crate) fn is_active(self, ledger: &Ledger) -> bool {
        is_active(ledger, self.service(), self.pair)
    }

    /// Returns a copy of the service's roles. The direction must be active.
    pub(crate) fn roles(self, ledger: &Ledger) -> ServiceRoles {
        ledger.roles.get(self.service()).cloned().unwrap_or_else(|| ServiceRoles::new(self.pair.from.clone()))
    }

    /// Returns the work that `to` needs to become a standby.
    pub(crate) fn pending(self, ledger: &Ledger) -> Option<&PendingRegion> {
        ledger.roles.get(self.service())?.pending.get(&self.pair.to)
    }

    /// True if `to` is rejoined in an outage even when that misses the RTO: a switchover has asked for it, or it is a
    /// standby of the former active region, and has no writes of its own.
    pub(crate) fn is_rejoin_due_in_any_case(self, ledger: &Ledger) -> bool {
        self.pending(ledger)
            .is_some_and(|pending| pending.is_rejoin_ordered() || (pending.is_orphan(self.pair) && !pending.is_stale))
    }

    /// True if `to` is recorded as a copy under test.
    pub(crate) fn is_test_copy(self, ledger: &Ledger) -> bool {
        ledger.roles.get(self.service()).is_some_and(|roles| roles.test_copies.contains(&self.pair.to))
    }

    /// Returns the service's active run if it belongs to this direction.
    pub(crate) fn active_run(self, ledger: &Ledger) -> Option<&RunLedger> {
        ledger.active_run_of(self.service()).filter(|run| run.scenario == self.scenario.name)
    }

    /// Returns the run that moves the service along this direction, until `to` is the active region.
    pub(crate) fn active_move(self, ledger: &Ledger) -> Option<&RunLedger> {
        self.active_run(ledger).filter(|run| !run.is_reprotect() && !run.is_reinstatement() && !run.has_moved_roles)
    }

    /// Returns the run that moves the service's unit along this direction, if the service has yet to start its own.
    pub(crate) fn awaited_move<'i>(self, inputs: Inputs<'i>) -> Option<&'i RunLedger> {
        let ledger = inputs.ledger;
        let shared = ledger.roles.get(self.service())?.shared_move.as_ref().filter(|shared| shared.run.is_none())?;
        let lead = ledger.runs.get(&shared.lead).filter(|lead| lead.abort.is_none())?;
        let to = &inputs.decider.scenario(&lead.scenario)?.regions.as_ref()?.to;
        let is_last_move =
            ledger.roles.get(&lead.service).is_some_and(|roles| roles.moved_by.as_ref() == Some(&lead.id));
        (*to == self.pair.to && (lead.ended.is_none() || is_last_move)).then_some(lead)
    }

    /// Returns the run with which an operator takes the service's unit back from `to`, if the service has yet to start
    /// its own.
    pub(crate) fn awaited_return<'i>(self, inputs: Inputs<'i>) -> Option<&'i RunLedger> {
        let ledger = inputs.ledger;
        let shared = ledger.roles.get(self.service())?.shared_move.as_ref().filter(|shared| shared.run.is_none())?;
        let lead = ledger.runs.get(&shared.lead).filter(|lead| lead.is_reinstatement() && lead.abort.is_none())?;
        let back = inputs.decider.scenario(&lead.scenario)?.regions.as_ref()?;
        ((&back.from, &back.to) == (&self.pair.to, &self.pair.from)).then_some(lead)
    }

    /// True if a move to `to` was given up in the present outage. `directions` are the service's active directions.
    pub(crate) fn was_tried(self, inputs: Inputs<'_>, directions: &[Direction<'_>]) -> bool {
        open_incident(inputs, directions).is_some_and(|(_, incident)| {
            inputs.ledger.runs_of(&incident.id).any(|run| run.is_superseded() && run.scenario == self.scenario.name)
        })
    }

    /// Orders the regions that an operator has rejoin. One that only has to follow is a standby sooner than a former
    /// primary.
    pub(crate) fn rejoin_order(self, inputs: Inputs<'_>, directions: &[Direction<'_>]) -> (bool, bool) {
        let only_follows = self.pending(inputs.ledger).is_some_and(|pending| !pending.is_stale);
        (self.was_tried(inputs, directions), !only_follows)
    }

    /// True if it is for this service to fence and rejoin the database in `to`, and not for one before it in its unit.
    pub(crate) fn is_keeper(self, inputs: Inputs<'_>) -> bool {
        let units = inputs.decider.units();
        let mut earlier = units.group_of(self.service()).iter().take_while(|other| *other != self.service());
        !earlier.any(|other| {
            let roles = inputs.ledger.roles.get(other).filter(|roles| roles.active == self.pair.from);
            roles.is_some_and(|roles| roles.pending.contains_key(&self.pair.to)) && units.covers(other, self.service())
        })
    }

    /// Returns the directions between the same regions of the other services of the unit.
    pub(crate) fn sharing(self, settings: &'a Settings, inputs: Inputs<'_>) -> impl Iterator<Item = Self> {
        let group = inputs.decider.units().group_of(self.service());
        let indexes = group
            .iter()
            .filter(move |other| *other != self.service())
            .flat_map(move |other| inputs.decider.directions_of(other));
        let directions = indexes.filter_map(move |index| Self::at(settings, *index));
        directions.filter(move |other| (&other.pair.from, &other.pair.to) == (&self.pair.from, &self.pair.to))
    }

    /// Returns those of them that are active, and so would move too.
    pub(crate) fn moving_along(self, settings: &'a Settings, inputs: Inputs<'_>) -> Vec<Self> {
        self.sharing(settings, inputs).filter(|other| other.is_active(inputs.ledger)).collect()
    }

    /// Returns those of them that have a database which this service does not use.
    pub(crate) fn members_with_other_databases(self, inputs: Inputs<'a>) -> impl Iterator<Item = Self> {
        let units = inputs.decider.units();
        self.sharing(inputs.settings, inputs).filter(move |other| {
            units.has_own_database(other.service())
                && !units.covers(self.service(), other.service())
                && other.is_active(inputs.ledger)
        })
    }

    /// Records a change of the service's roles that only later evaluations read. The direction must be active.
    pub(crate) fn update_roles(self, cx: &mut DecideContext<'_>, now: Now, change: impl FnOnce(&mut ServiceRoles)) {
        let mut roles = self.roles(cx.journal.ledger());
        change(&mut roles);
        nothing_depends_on(store_roles(cx, now, self.service(), roles));
    }

    /// Returns the opposite direction.
    pub(crate) fn reversed(self, settings: &'a Settings, inputs: Inputs<'_>) -> Option<Self> {
        let mut directions =
            inputs.decider.directions_of(self.service()).iter().filter_map(|index| Self::at(settings, *index));
        directions.find(|back| (&back.pair.from, &back.pair.to) == (&self.pair.to, &self.pair.from))
    }

    /// Returns the service name under which `to` is fenced. A service has one run at a time, and a fence must not wait.
    pub(crate) fn fence_lane(self) -> ServiceName {
        ServiceName::new(format!("{}@fence-{}", self.service(), self.pair.to))
    }

    /// Queues a notice about the service.
    pub(crate) fn notify(self, cx: &mut impl Emitter, now: Now, importance: Importance, subject: Headline) {
        let about = Some((self.scenario.name.clone(), self.scenario.severity.clone()));
        cx.notify_of_scenario(now, NoticeKind::Protection, importance, about, subject);
    }
}

/// True if the service runs in the pair's `from`.
pub(crate) fn is_active(ledger: &Ledger, service: &ServiceName, pair: &RegionPair) -> bool {
    ledger.roles.get(service).map_or(pair.is_initial, |roles| roles.active == pair.from)
}

pub(crate) fn placement<'a>(settings: &'a Settings, service: &ServiceName) -> Option<&'a Placement> {
    settings.service(service)?.placement.as_deref()
}

/// Returns the directions that leave the service's active region, in the order of evaluation. They borrow only
/// `settings`.
pub(crate) fn active_directions<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    service: &ServiceName,
) -> Vec<Direction<'a>> {
    let directions = inputs.decider.directions_of(service).iter().filter_map(|index| Direction::at(settings, *index));
    directions.filter(|direction| direction.is_active(inputs.ledger)).collect()
}

/// Returns the open incident of one of these directions, and its direction.
pub(crate) fn open_incident<'a, 'i>(
    inputs: Inputs<'i>,
    directions: &[Direction<'a>],
) -> Option<(Direction<'a>, &'i Incident)> {
    directions.iter().find_map(|direction| Some((*direction, inputs.ledger.open_incident(&direction.scenario.name)?)))
}

/// True for a run that fences, reprotects or resizes a region. It is never undone, because that would lift the fence.
pub(crate) fn is_standby_run(inputs: Inputs<'_>, run: &RunLedger) -> bool {
    let has_regions = || inputs.decider.scenario(&run.scenario).is_some_and(|scenario| scenario.regions.is_some());
    run.purpose.is_upkeep() || (matches!(run.purpose, Purpose::TwoPrimaries { .. }) && has_regions())
}

/// Returns the end of the newest run of a service or lane. Earlier observations may not show its changes.
pub(crate) fn last_run_end(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Option<MonoTime> {
    inputs.times.since_run(service, now.mono).map(|ago| now.mono.minus(ago))
}

/// Asks for another evaluation of the direction no later than `at`.
pub(crate) fn wake_at(cx: &mut DecideContext<'_>, direction: Direction<'_>, at: MonoTime) {
    let wake = &mut cx.decider.scenarios[direction.index].wake;
    *wake = Some(wake.map_or(at, |wake| wake.min(at)));
}

/// Records the roles of a service. If this returns `false`, whatever depends on them must not happen.
#[must_use]
pub(crate) fn store_roles(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, roles: ServiceRoles) -> bool {
    let previous = cx.journal.ledger().roles.get(service);
    let affects_others = match previous {
        Some(previous) => {
            previous.active != roles.active
                || previous.request != roles.request
                || previous.shared_move != roles.shared_move
        }
        None => roles.first_failure.is_none(),
    };
    let has_moved = previous.and_then(|previous| previous.moved_at) != roles.moved_at;
    if !cx.commit(now, JournalEntry::RolesChanged { service: service.clone(), roles: Box::new(roles) }) {
        return false;
    }
    cx.decider.have_roles_changed |= affects_others;
    if has_moved {
        cx.effects.extend(cx.decider.parts().probes_of(service).cloned().map(EngineEffect::ProbeNow));
    }
    // The data-loss guard may be evaluated before the monitor's roles are synchronized again.
    for direction in active_directions(cx.settings, cx.inputs(), service) {
        let pending = direction.pending(cx.journal.ledger());
        for pair in &direction.scenario.replication {
            cx.monitor.set_stale(&pair.standby, pending.is_some_and(|pending| pending.is_stale));
            cx.monitor.set_orphaned(&pair.standby, pending.is_some_and(|pending| pending.is_orphan(direction.pair)));
        }
    }
    true
}

/// Records the work that the direction's `to` needs; `None` if it is a standby.
#[must_use]
pub(crate) fn store_pending(
    cx: &mut DecideContext<'_>,
    now: Now,
    direction: Direction<'_>,
    pending: Option<PendingRegion>,
) -> bool {
    if direction.pending(cx.journal.ledger()) == pending.as_ref() {
        return true;
    }
    let mut roles = direction.roles(cx.journal.ledger());
    roles.pending.remove(&direction.pair.to);
    roles.pending.extend(pending.map(|pending| (direction.pair.to.clone(), pending)));
    store_roles(cx, now, direction.service(), roles)
}

/// Records that the direction's `to` was promoted in vain. It is fenced, saved and rejoined, and never adopted.
#[must_use]
pub(crate) fn store_abandoned(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    let earlier = direction.pending(cx.journal.ledger()).cloned().unwrap_or_default();
    let pending = PendingRegion {
        reason: PendingReason::Abandoned,
        is_stale: true,
        needs_run: true,
        served_since: None,
        ..earlier
    };
    store_pending(cx, now, direction, Some(pending))
}

/// Returns the roles after the service has moved along `direction`, by a run or else by hand. The writes of
/// `former_primaries` are given up.
pub(crate) fn roles_after_move(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    run: Option<&RunLedger>,
    former_primaries: &[&RegionName],
) -> ServiceRoles {
    let before = direction.roles(inputs.ledger);
    let consent = if run.is_some_and(RunLedger::is_switchover) { Consent::Given } else { Consent::ByMode };
    let failover = run.filter(|run| !run.is_switchover());
    let was_fenced = run.is_some_and(|run| run.steps_with(EffectKind::Fence).any(|step| run.is_done(step)));
    let pending = |region: &RegionName| match before.pending.get(region) {
        _ if *region == direction.pair.from => PendingRegion {
            reason: PendingReason::WasActive,
            failover: failover.map(|run| run.id.clone()),
            is_stale: !direction.scenario.replication.is_empty(),
            needs_run: true,
            consent,
            fences: u32::from(was_fenced),
            ..PendingRegion::default()
        },
        Some(earlier) => PendingRegion {
            // When it returns, it follows the old primary, and may get writes from it that the new one lacks.
            reason: if earlier.reason == PendingReason::Lost { PendingReason::Orphaned } else { earlier.reason },
            needs_run: true,
            consent: match earlier.consent {
                Consent::Refused | Consent::Withdrawn => Consent::Refused,
                _ if earlier.is_stale => Consent::ByMode,
                _ => consent,
            },
            is_away: false,
            fences: 0,
            attempts: 0,
            served_since: None,
            ..earlier.clone()
        },
        None => PendingRegion { reason: PendingReason::Orphaned, needs_run: true, consent, ..Default::default() },
    };
    let regions = placement(inputs.settings, direction.service()).into_iter().flat_map(|placement| &placement.regions);
    // A copy under test is left to those who test it.
    let mut test_copies = before.test_copies.clone();
    test_copies.remove(&direction.pair.to);
    let others = regions.filter(|region| **region != direction.pair.to && !test_copies.contains(*region));
    let pending = |region: &RegionName| {
        let pending = pending(region);
        PendingRegion { is_stale: pending.is_stale || former_primaries.contains(&region), ..pending }
    };
    ServiceRoles {
        moved_at: Some(now.wall),
        moved_by: run.map(|run| run.id.clone()),
        pending: others.map(|region| (region.clone(), pending(region))).collect(),
        scheduled_until: before.scheduled_until,
        unknown_epoch: before.unknown_epoch,
        adopted_epoch: before.adopted_epoch,
        other_daemons: before.other_daemons.clone(),
        test_copies,
        saved_copies: before.saved_copies.clone(),
        ..ServiceRoles::new(direction.pair.to.clone())
    }
}

/// Resets the roles of services whose active region is no longer configured, because no scenario would watch them.
pub(crate) fn reset_removed_regions(cx: &mut DecideContext<'_>, now: Now) {
    let removed = cx.journal.ledger().roles.iter().filter_map(|(service, roles)| {
        let regions = &placement(cx.settings, service)?.regions;
        if regions.contains(&roles.active) {
            return None;
        }
        let first = regions.first()?;
        Some((service.clone(), roles.active.clone(), first.clone()))
    });
    for (service, removed, first) in removed.collect::<Vec<_>>() {
        let subject = ServiceFact::RegionRemoved { removed: &removed, first: &first }.of(service.as_str());
        if store_roles(cx, now, &service, ServiceRoles::new(first)) {
            cx.notify(now, NoticeKind::Protection, Importance::Page, None, subject);
        }
    }
}

/// Returns the region that a failover has left, if the service has no other that could be its standby.
pub(crate) fn only_lost_standby<'a>(
    settings: &'a Settings,
    ledger: &Ledger,
    service: &ServiceName,
) -> Option<&'a RegionName> {
    let roles = ledger.roles.get(service)?;
    let is_left = |region: &RegionName| roles.pending.get(region).is_some_and(|pending| pending.failover.is_some());
    let mut others = placement(settings, service)?.regions.iter().filter(|region| **region != roles.active);
    others.next().filter(|first| is_left(first) && others.all(is_left))
}

/// Returns the run that has moved the direction's service to its active region.
pub(crate) fn last_move<'a>(inputs: Inputs<'a>, direction: Direction<'_>) -> Option<&'a RunLedger> {
    inputs.ledger.runs.get(inputs.ledger.roles.get(direction.service())?.moved_by.as_ref()?)
}
