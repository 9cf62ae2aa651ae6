//! Checks the promises about data against the world's actual state.

use failoverd_kernel::model::*;
use failoverd_kernel::report::protection::Reason;
use failoverd_kernel::report::view::StatusView;

use super::setup::{COOL_DOWN_SECS, FAILOVER_LIMIT, RPO_SECS, Setup};
use super::world::{EAST, WEST, WRITE_INTERVAL_MS, World, verb_and_side};
use crate::trace::{Violation, ensure};

/// The period of writes since the last probe, which the engine cannot know about, in milliseconds.
const UNOBSERVABLE_MS: u64 = 1_500;
/// Maximum time that a service may be down without a page.
const MAX_SILENT_OUTAGE_MS: u64 = 36_000;
/// Maximum time that a backup may be down before the status shows it.
const MAX_STATUS_DELAY_MS: u64 = 8_000;
/// Maximum time that a backup may be down before it is announced.
const MAX_ANNOUNCE_DELAY_MS: u64 = 24_000;

pub struct DataChecker {
    setup: Setup,
    started: u64,
    /// The last time at which the service accepted writes or operators knew of its outage.
    last_served: u64,
    paged_at: Option<u64>,
    /// The last time at which the backup region was healthy, or an active run made that irrelevant.
    backup_was_up: u64,
    is_announced_unprotected: bool,
    /// The last time at which traffic returned to east.
    failed_back_at: Option<u64>,
}

/// The data loss that operators authorized for a run.
struct Authorization {
    started: WallTime,
    is_failback: bool,
    allowed_loss_ms: u64,
    /// True if a guard was overridden or a loss of unknown size was accepted.
    accepts_all: bool,
}

fn find_authorization(run: &RunId, records: &[JournalRecord]) -> Authorization {
    let mut authorization =
        Authorization { started: WallTime(0), is_failback: false, allowed_loss_ms: 0, accepts_all: false };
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
                    allowed_loss_ms: allowed.map_or(0, |allowed| allowed.as_millis() as u64),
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
    pub fn new(setup: Setup) -> Self {
        Self {
            setup,
            started: 0,
            last_served: 0,
            paged_at: None,
            backup_was_up: 0,
            is_announced_unprotected: false,
            failed_back_at: None,
        }
    }

    pub fn on_restart(&mut self, now: u64) {
        self.started = now;
    }

    pub fn on_notice(&mut self, now: u64, notice: &Notice) {
        if notice.importance == Importance::Page
            && notice.is_for(Audience::Internal)
            && notice.kind != NoticeKind::RunEnded
        {
            self.paged_at = Some(now);
        }
        if notice.kind == NoticeKind::Protection {
            self.is_announced_unprotected = notice.subject.contains("unprotected");
        }
    }

    /// Checks a change that is about to be applied.
    pub fn check_change(
        &mut self,
        world: &mut World,
        call: &StepCall,
        records: &[JournalRecord],
    ) -> Result<(), Violation> {
        let authorization = find_authorization(&call.run, records);
        let (run, (verb, side)) = (&call.run, verb_and_side(call));
        if verb == "fence"
            && authorization.is_failback
            && world.is_serving(side)
            && !authorization.accepts_all
            && authorization.allowed_loss_ms == 0
        {
            // With broken replication the promotion would wait, leaving no writable server.
            let run_start = u64::try_from(authorization.started.0 - records[0].at.0).expect("a later record");
            let missing = world
                .missing_on(1 - side)
                .filter(|write| *write < run_start && *write > world.databases[side].promoted_at.unwrap_or(0));
            let is_replica = world.databases[1 - side].role == Role::Replica;
            ensure(!is_replica || missing.count() == 0, "L2", || {
                format!("{run} fences although replication is broken")
            })?;
        }
        if verb != "route" {
            return Ok(());
        }
        let lost: Vec<u64> = world.missing_on(side).collect();
        world.acknowledged.retain(|write| !lost.contains(write));
        let is_detached = side == WEST
            && self.failed_back_at > world.databases[WEST].promoted_at
            && world.databases[WEST].role == Role::Primary
            && !lost.is_empty();
        self.failed_back_at = if side == EAST { Some(world.now) } else { self.failed_back_at };
        if authorization.accepts_all {
            return Ok(());
        }
        if !self.setup.is_measured {
            return ensure(!is_detached, "S17", || {
                format!("{run} routes to a copy that was detached before the outage")
            });
        }
        let (lost, max_loss) = (
            lost.len() as u64 * WRITE_INTERVAL_MS,
            authorization.allowed_loss_ms.max(RPO_SECS * 1_000) + UNOBSERVABLE_MS,
        );
        ensure(lost <= max_loss, "S17", || {
            format!("{run} loses {lost} ms of acknowledged writes, and {max_loss} ms were accepted")
        })
    }

    /// Checks that the service is never down or unprotected without that being reported.
    pub fn check_state(&mut self, world: &World, status: &StatusView) -> Result<(), Violation> {
        let now = world.now;
        // The scenario covers the loss of a whole region. A partial failure is left to other alerts.
        let is_region_lost =
            !world.apis[world.traffic] && (!world.databases[world.traffic].is_up || world.traffic == WEST);
        let has_incident = status.scenarios.iter().any(|view| {
            view.incident.is_some()
                && view.region.as_ref().map(RegionName::as_str) == Some(["east", "west"][world.traffic])
        });
        let is_stopped = status
            .runs
            .iter()
            .flat_map(|run| &run.steps)
            .any(|step| step.state == failoverd_kernel::report::view::StepStateView::Parked);
        let is_reported = self.paged_at.is_some() && (has_incident || is_stopped);
        // When traffic moves from one lost region to another, the second loss gets its own time to be detected.
        if !is_region_lost || is_reported {
            self.last_served = now;
        }
        let down_for = now - self.last_served.max(self.started);
        ensure(down_for <= MAX_SILENT_OUTAGE_MS, "L4", || format!("down for {down_for} ms in silence"))?;

        let reason = status.protection[0].reason();
        if (world.apis[WEST] && world.databases[WEST].is_up) || reason == Some(Reason::RunActive) {
            self.backup_was_up = now;
        }
        let exposed_for = now - self.backup_was_up.max(self.started);
        ensure(exposed_for <= MAX_STATUS_DELAY_MS || reason.is_some(), "L4", || {
            "protected without a backup".to_owned()
        })?;
        let is_announced = exposed_for <= MAX_ANNOUNCE_DELAY_MS || self.is_announced_unprotected;
        ensure(is_announced, "L4", || "unprotected in silence".to_owned())
    }
}

/// Checks that only failovers count against the limit and start the cool-down.
pub fn check_limits(records: &[JournalRecord]) -> Result<(), Violation> {
    let mut failovers: Vec<(&RunId, Option<WallTime>)> = Vec::new();
    for record in records {
        match &record.entry {
            JournalEntry::RunStarted { run, purpose: Purpose::Automatic, .. } => failovers.push((run, None)),
            JournalEntry::RunEnded { run, .. } => {
                failovers.iter_mut().filter(|(id, _)| *id == run).for_each(|(_, end)| *end = Some(record.at));
            }
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::FailoverLimit { .. }), .. } => {
                ensure(failovers.len() >= FAILOVER_LIMIT, "S10", || {
                    format!("the limit holds after {} failovers", failovers.len())
                })?;
            }
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::CoolDown { .. }), .. } => {
                let ended = failovers.iter().filter_map(|(_, end)| *end).max();
                let is_recent = ended.is_some_and(|end| record.at.since(end).as_secs() <= COOL_DOWN_SECS);
                ensure(is_recent, "S10", || "a cool-down holds without a failover".to_owned())?;
            }
            _ => {}
        }
    }
    Ok(())
}
