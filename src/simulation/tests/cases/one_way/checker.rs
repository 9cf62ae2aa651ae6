//! Checks the promises about data against the world's actual state.

use std::time::Duration;

use super::setup::{COOL_DOWN_SECS, FAILOVER_LIMIT, RPO_SECS, Setup};
use crate::simulation::tests::cases::setup::{A, B, REGIONS, SHOP};
use crate::simulation::world::World;
use crate::simulation::world::server::Server;
use crate::simulation::world::work::Change;
use crate::simulation::world::writes::Writes;
use kernel::model::*;
use kernel::report::protection::Reason;
use kernel::report::view::{StatusView, StepStateView};

/// The period of writes since the last probe, which the engine cannot know about.
const UNOBSERVABLE: Duration = Duration::from_millis(1_500);
/// Maximum time that a service may be down without a page.
const MAX_SILENT_OUTAGE: Duration = Duration::from_secs(36);
/// Maximum time that a backup may be down before the status shows it.
const MAX_STATUS_DELAY: Duration = Duration::from_secs(8);
/// Maximum time that a backup may be down before it is announced.
const MAX_ANNOUNCE_DELAY: Duration = Duration::from_secs(24);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) promise: &'static str,
    pub(super) message: String,
}

pub(super) struct DataChecker {
    /// The first promise that was broken.
    pub(super) violation: Option<Violation>,
    setup: Setup,
    /// The last start of the daemon.
    started: MonoTime,
    /// The last time at which the service accepted writes or operators knew of its outage.
    last_served: MonoTime,
    has_paged: bool,
    /// The last time at which the backup region was healthy, or an active run made that irrelevant.
    backup_was_up: MonoTime,
    is_announced_unprotected: bool,
    /// True if the traffic has returned to the home region since the backup was last promoted.
    has_failed_back: bool,
    /// The acknowledged writes that earlier moves have left behind.
    given_up: Writes,
}

pub(super) fn server<'w>(world: &'w World<'_>, region: usize) -> &'w Server {
    &world.databases[world.services[SHOP].databases[0].servers[region]]
}

/// Returns the region to which the record leads.
pub(super) fn traffic(world: &World<'_>) -> usize {
    world.entry(&world.services[SHOP]).expect("a region")
}

pub(super) fn is_api_up(world: &World<'_>, region: usize) -> bool {
    world.could_run(&world.services[SHOP], region)
}

pub(super) fn is_serving(world: &World<'_>, region: usize) -> bool {
    world.takes_orders(&world.services[SHOP], region)
}

/// The data loss that operators authorized for a run.
struct Authorization {
    started: WallTime,
    is_failback: bool,
    allowed_loss: Duration,
    /// True if a guard was overridden or a loss of unknown size was accepted.
    accepts_all: bool,
}

fn find_authorization(run: &RunId, records: &[JournalRecord]) -> Authorization {
    let mut authorization =
        Authorization { started: WallTime(0), is_failback: false, allowed_loss: Duration::ZERO, accepts_all: false };
    for record in records {
        match &record.entry {
            JournalEntry::RunStarted { run: id, purpose, predicted_loss, .. } if id == run => {
                let allowed = match purpose {
                    Purpose::Failback { allow_data_loss, .. } | Purpose::Manual { allow_data_loss, .. } => {
                        *allow_data_loss
                    }
                    _ => None,
                };
                authorization = Authorization {
                    started: record.at,
                    is_failback: matches!(purpose, Purpose::Failback { .. }),
                    allowed_loss: allowed.unwrap_or_default(),
                    accepts_all: allowed.is_some() && predicted_loss.is_none(),
                };
            }
            JournalEntry::StepUnparked { run: id, accepted: true, .. } if id == run => authorization.accepts_all = true,
            _ => {}
        }
    }
    authorization
}

impl DataChecker {
    pub(super) fn new(setup: Setup) -> Self {
        Self {
            violation: None,
            setup,
            started: MonoTime::ZERO,
            last_served: MonoTime::ZERO,
            has_paged: false,
            backup_was_up: MonoTime::ZERO,
            is_announced_unprotected: false,
            has_failed_back: false,
            given_up: Writes::default(),
        }
    }

    fn ensure(&mut self, holds: bool, promise: &'static str, message: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(Violation { promise, message: message() });
        }
    }

    pub(super) fn on_start(&mut self, now: MonoTime) {
        self.started = now;
    }

    pub(super) fn on_notice(&mut self, notice: &Notice) {
        self.has_paged |= notice.importance == Importance::Page
            && notice.is_for(Audience::Internal)
            && notice.kind != NoticeKind::RunEnded;
        if notice.kind == NoticeKind::Protection {
            self.is_announced_unprotected = notice.subject.contains("unprotected");
        }
    }

    /// Returns the acknowledged writes that a region lacks, apart from those that a move or a rejoin has given up.
    pub(super) fn missing_in(&self, world: &World<'_>, region: usize) -> Writes {
        let server = server(world, region);
        let cluster = world.databases.cluster(server.cluster);
        cluster.acknowledged.without(&server.log).without(&cluster.saved).without(&self.given_up)
    }

    /// Checks a change that is about to be made.
    pub(super) fn check_change(
        &mut self,
        world: &World<'_>,
        now: Now,
        run: &RunId,
        change: &Change,
        records: &[JournalRecord],
    ) {
        let region = |name: &str| REGIONS.iter().position(|region| *region == name).expect("a region");
        let authorization = find_authorization(run, records);
        match change {
            Change::Fence(server) => {
                self.check_fence(world, now, run, region(world.databases[*server].place()), &authorization);
            }
            Change::Promote(server) if region(world.databases[*server].place()) == B => self.has_failed_back = false,
            Change::Route { to, .. } => self.check_route(world, run, region(to.as_str()), &authorization),
            _ => {}
        }
    }

    /// With broken replication, the promotion after a failback's fence would wait, and leave no writable server.
    fn check_fence(&mut self, world: &World<'_>, now: Now, run: &RunId, region: usize, authorization: &Authorization) {
        let accepts_loss = authorization.accepts_all || !authorization.allowed_loss.is_zero();
        if !authorization.is_failback || accepts_loss || !is_serving(world, region) {
            return;
        }
        let mut missing = self.missing_in(world, 1 - region).shared_with(&server(world, region).log);
        missing.truncate(now.mono_of(authorization.started).0 / 1_000_000);
        let is_replica = server(world, 1 - region).source.is_some();
        self.ensure(!is_replica || missing.is_empty(), "L2", || format!("{run} fences although replication is broken"));
    }

    fn check_route(&mut self, world: &World<'_>, run: &RunId, region: usize, authorization: &Authorization) {
        let lost = self.missing_in(world, region);
        self.given_up.add(&lost);
        let is_detached = region == B && self.has_failed_back && server(world, B).source.is_none() && !lost.is_empty();
        self.has_failed_back |= region == A;
        if authorization.accepts_all {
            return;
        }
        if !self.setup.is_measured {
            let message = || format!("{run} routes to a copy that was detached before the outage");
            return self.ensure(!is_detached, "S17", message);
        }
        let (lost, max_loss) =
            (lost.duration(), authorization.allowed_loss.max(Duration::from_secs(RPO_SECS)) + UNOBSERVABLE);
        self.ensure(lost <= max_loss, "S17", || {
            format!("{run} loses {lost:?} of acknowledged writes, and {max_loss:?} were accepted")
        });
    }

    /// Checks that the service is never down or unprotected without that being reported.
    pub(super) fn check_state(&mut self, world: &World<'_>, status: &StatusView) {
        let (now, traffic) = (world.now, traffic(world));
        // The scenario covers the loss of a whole region. A partial failure is left to other alerts.
        let is_region_lost = !is_api_up(world, traffic) && (server(world, traffic).is_down || traffic == B);
        let has_incident = status.scenarios.iter().any(|view| {
            view.incident.is_some() && view.region.as_ref().map(RegionName::as_str) == Some(REGIONS[traffic])
        });
        let is_stopped = status.runs.iter().flat_map(|run| &run.steps).any(|step| step.state == StepStateView::Parked);
        let is_reported = self.has_paged && (has_incident || is_stopped);
        // When traffic moves from one lost region to another, the second loss gets its own time to be detected.
        if !is_region_lost || is_reported {
            self.last_served = now;
        }
        let down_for = now.since(self.last_served.max(self.started));
        self.ensure(down_for <= MAX_SILENT_OUTAGE, "L4", || format!("down for {down_for:?} in silence"));

        let reason = status.protection[0].reason();
        if (is_api_up(world, B) && !server(world, B).is_down) || reason == Some(Reason::RunActive) {
            self.backup_was_up = now;
        }
        let exposed_for = now.since(self.backup_was_up.max(self.started));
        self.ensure(exposed_for <= MAX_STATUS_DELAY || reason.is_some(), "L4", || "protected without a backup".into());
        let is_announced = exposed_for <= MAX_ANNOUNCE_DELAY || self.is_announced_unprotected;
        self.ensure(is_announced, "L4", || "unprotected in silence".into());
    }

    /// Checks that only failovers count against the limit and start the cool-down.
    pub(super) fn check_limits(&mut self, records: &[JournalRecord]) {
        let mut failovers: Vec<(&RunId, Option<WallTime>)> = Vec::new();
        for record in records {
            match &record.entry {
                JournalEntry::RunStarted { run, purpose: Purpose::Automatic, .. } => failovers.push((run, None)),
                JournalEntry::RunEnded { run, .. } => {
                    failovers.iter_mut().filter(|(id, _)| *id == run).for_each(|(_, end)| *end = Some(record.at));
                }
                JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::FailoverLimit { .. }), .. } => {
                    self.ensure(failovers.len() >= FAILOVER_LIMIT, "S10", || {
                        format!("the limit holds after {} failovers", failovers.len())
                    });
                }
                JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::CoolDown { .. }), .. } => {
                    let ended = failovers.iter().filter_map(|(_, end)| *end).max();
                    let is_recent = ended.is_some_and(|end| record.at.since(end).as_secs() <= COOL_DOWN_SECS);
                    self.ensure(is_recent, "S10", || "a cool-down holds without a failover".to_owned());
                }
                _ => {}
            }
        }
    }
}
