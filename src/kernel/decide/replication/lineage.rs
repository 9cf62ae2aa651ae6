//! Checks that two servers share a log, and computes what a server lacks once it no longer replicates from the other
//! (S17).
//!
//! Positions are comparable only on one timeline. Equal timeline numbers do not prove that: two servers that were
//! promoted separately both have a timeline 2.

use std::time::Duration;

use crate::decide::replication::predicted_loss::{LastWrites, UnknownLoss, same_cluster};
use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{MonoTime, ReplicationPair, Role, ScenarioSettings};

/// Refuses a standby whose log is not a prefix of the primary's.
pub(crate) fn check_lineage(primary: &Detector, standby: &Detector) -> Result<(), UnknownLoss> {
    let (name, primary_name) = (&standby.settings.name, &primary.settings.name);
    if !same_cluster(primary, standby) {
        return Err(UnknownLoss::OtherCluster { standby: name.clone(), primary: primary_name.clone() });
    }
    let Some(received) = standby.received.as_ref().filter(|_| !is_broken(Sabotage::LineageIgnored)) else {
        return Ok(());
    };
    let diverged = |reason: String| Err(UnknownLoss::OtherHistory { standby: name.clone(), why: reason });
    if let (Some(standby_value), Some(primary_value)) = (received.history.as_deref(), primary.log_history.history())
        && standby_value != primary_value
    {
        return diverged(format!("its log is of history {standby_value}, that of {primary_name} of {primary_value}"));
    }
    let fork = |server: &Detector| server.facts.as_ref()?.fork.clone();
    if let (Some(standby_value), Some(primary_value)) = (fork(standby), fork(primary))
        && standby_value.history == primary_value.history
        && standby_value.offset != primary_value.offset
    {
        let timeline = standby_value.history;
        return diverged(format!(
            "it and {primary_name} each have a timeline {timeline} of their own; rebuild it from {primary_name}"
        ));
    }
    // A replica cannot have replayed a position that its primary had not yet written at a later observation.
    let is_ahead = received.replayed.is_some_and(|(since, replayed)| {
        let newest = primary.positions.newest().filter(|(_, position)| position.offset < replayed);
        let newest = newest.filter(|_| primary.role() == Some(Role::Primary)).map(|(at, _)| at);
        let timed_out = since + standby.settings.timeout.get();
        let replayed_by = received.replayed_by.map_or(timed_out, |answered| answered.min(timed_out));
        newest.max(primary.log_history.last_below(replayed)) > Some(replayed_by)
    });
    if is_ahead {
        return diverged(format!(
            "it has replayed more than {primary_name} had written, so it has diverged; rebuild it from {primary_name}"
        ));
    }
    Ok(())
}

impl Detector {
    /// True for a promoted server that did not replay all it had received.
    pub(crate) fn has_shortfall(&self) -> bool {
        !is_broken(Sabotage::ShortfallIgnored)
            && self.facts.as_ref().is_some_and(|facts| facts.replay_ended_at.is_some())
    }

    /// True if this server was promoted from `other`, which therefore lacks all later writes.
    pub(crate) fn has_replaced(&self, other: &Self) -> bool {
        self.role() == Some(Role::Primary)
            && other.role() == Some(Role::Primary)
            && self.replica_at > other.replica_at
            && same_cluster(self, other)
    }

    /// True if it has had no transaction since its promotion but the one that verified it.
    fn is_unused(&self) -> bool {
        let taken_over = self.positions.promoted().and_then(|(_, transaction)| transaction);
        let next = self.positions.newest().and_then(|(_, position)| position.transaction);
        next.zip(taken_over).is_some_and(|(next, taken_over)| next.saturating_sub(taken_over) <= 1)
    }

    /// Returns the position at which a promoted server left its primary's log, or the last known position before that.
    pub(crate) fn forked_at(&self) -> Option<u64> {
        let promoted = self.positions.promoted().map(|(offset, _)| offset);
        promoted.or_else(|| {
            self.received.as_ref().map(crate::detect::replication::replica_position::ReplicaPosition::proven)
        })
    }
}

impl Monitor {
    /// Returns the writes of the pair's primary that its standby lacks, if the standby is now a primary itself. `None`
    /// if it is not, or if there are no positions to compare.
    pub(crate) fn detached_loss(
        &self,
        scenario: &ScenarioSettings,
        pair: &ReplicationPair,
        writes: LastWrites,
        now: MonoTime,
    ) -> Option<Result<Duration, UnknownLoss>> {
        let index = *self.index.get(&pair.standby)?;
        let target = &self.detectors[index];
        if target.role() != Some(Role::Primary) {
            return None;
        }
        let source = self.primary_of(scenario, pair);
        let is_silent = source.is_none_or(|source| source.facts_at.is_none());
        if source.is_some_and(|source| source.role() == Some(Role::Replica) && same_cluster(source, target))
            || (is_silent && self.roles.promoted.contains(&index))
        {
            return Some(Ok(Duration::ZERO));
        }
        let unknown = || UnknownLoss::OtherHistory {
            standby: pair.standby.clone(),
            why: "it is not a replica, and it is not known since when; make it follow the other server".to_owned(),
        };
        let Some(source) = source.filter(|source| !source.log_history.is_empty()) else {
            return target.replica_at.is_none().then(|| Err(unknown()));
        };
        let diverged_at = if source.has_replaced(target) {
            if source.has_current_facts(now) && source.is_unused() {
                return Some(Ok(Duration::ZERO));
            }
            source.replica_at
        } else if let Err(error) = check_lineage(source, target) {
            return Some(Err(error));
        } else if !target.has_shortfall() && self.is_synchronous(scenario, pair, writes, now) {
            return Some(Ok(Duration::ZERO));
        } else {
            target.forked_at().and_then(|fork| source.log_history.complete_until(fork))
        };
        let is_observed = source.has_current_facts(now) || source.is_fenced();
        let last_write = source.log_history.last_write().filter(|_| is_observed).or(writes.ended_at).unwrap_or(now);
        Some(diverged_at.map(|since| last_write.since(since)).ok_or_else(unknown))
    }

    /// True if the standby has every write that the primary had acknowledged at `since`.
    pub(crate) fn has_caught_up(&self, primary: &Detector, standby: &Detector, since: MonoTime) -> bool {
        let complete_until =
            standby.received.as_ref().and_then(|received| primary.log_history.complete_until(received.proven()));
        complete_until >= Some(since) && check_lineage(primary, standby).is_ok()
    }
}
