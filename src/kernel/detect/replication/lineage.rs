//! Checks that two servers share a log (S17).
//!
//! Positions are comparable only on one timeline. Equal timeline numbers do not prove that: two servers that were
//! promoted separately both have a timeline 2.

use crate::detect::detector::Detector;
use crate::detect::replication::earlier_lag::KnownGap;
use crate::detect::replication::setback::{SetbackKind, continues};
use crate::model::sabotage::{Sabotage, is_broken};
use crate::model::{Hold, MonoTime, OffsetUnit, ProbeName, Role, Symptom, Writes};
use crate::wording::detection::{HistoryMismatch, MissingWrites};

/// The reason that the data loss cannot be predicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UnknownLoss {
    /// The standby's lag was never measured, or not since the daemon started.
    NotMeasured(ProbeName),
    /// The same, but the standby is known to lack more than the RPO.
    BeyondRpo { standby: ProbeName, gap: KnownGap },
    /// The logs have diverged, so positions are not comparable.
    OtherHistory { standby: ProbeName, why: HistoryMismatch },
    /// The standby has lost all its data.
    Emptied { standby: ProbeName },
    /// The servers belong to different clusters.
    OtherCluster { standby: ProbeName, primary: ProbeName },
}

impl From<UnknownLoss> for Hold {
    fn from(unknown: UnknownLoss) -> Self {
        match unknown {
            UnknownLoss::NotMeasured(probe) => Self::LagUnknown { probe, why: String::new() },
            UnknownLoss::BeyondRpo { standby, gap: KnownGap { at_least, up_to } } => {
                Self::LagUnknown { probe: standby, why: MissingWrites { at_least, up_to }.to_string() }
            }
            UnknownLoss::OtherHistory { standby, why } => Self::LagUnknown { probe: standby, why: why.to_string() },
            UnknownLoss::Emptied { standby } => {
                Self::LagUnknown { probe: standby, why: HistoryMismatch::Emptied.to_string() }
            }
            UnknownLoss::OtherCluster { standby, primary } => Self::OtherCluster { standby, primary },
        }
    }
}

/// True unless both servers report a cluster identity and the two differ.
pub(crate) fn same_cluster(first: &Detector, second: &Detector) -> bool {
    let cluster = |detector: &Detector| detector.cluster.clone();
    match (cluster(first), cluster(second)) {
        (Some(first), Some(second)) => first == second,
        _ => true,
    }
}

/// Refuses a standby whose log is not a prefix of the primary's.
pub(crate) fn check_lineage(primary: &Detector, standby: &Detector) -> Result<(), UnknownLoss> {
    let (name, primary_name) = (&standby.settings.name, &primary.settings.name);
    if !same_cluster(primary, standby) {
        return Err(UnknownLoss::OtherCluster { standby: name.clone(), primary: primary_name.clone() });
    }
    if is_broken(Sabotage::LineageIgnored) {
        return Ok(());
    }
    let Some(received) = &standby.received else {
        return Ok(());
    };
    let diverged = |why| Err(UnknownLoss::OtherHistory { standby: name.clone(), why });
    if standby.has(Symptom::Diverged) {
        return diverged(HistoryMismatch::PrimaryLostWrites { primary: primary_name.clone() });
    }
    if let (Some(standby_value), Some(primary_value)) = (received.history.as_deref(), primary.log_history.history())
        && standby_value != primary_value
    {
        return diverged(HistoryMismatch::OtherReplicationId {
            primary: primary_name.clone(),
            of_standby: standby_value.to_owned(),
            of_primary: primary_value.to_owned(),
        });
    }
    let fork = |server: &Detector| server.facts.as_ref()?.fork.clone();
    if let (Some(standby_value), Some(primary_value)) = (fork(standby), fork(primary))
        && standby_value.history == primary_value.history
        && standby_value.offset != primary_value.offset
    {
        return diverged(HistoryMismatch::SeparateTimelines {
            primary: primary_name.clone(),
            timeline: standby_value.history,
        });
    }
    if is_ahead(primary, standby) {
        return diverged(HistoryMismatch::AheadOfPrimary { primary: primary_name.clone() });
    }
    Ok(())
}

/// True if the standby has replayed a position that the primary had not yet written at a later observation.
fn is_ahead(primary: &Detector, standby: &Detector) -> bool {
    let Some(received) = &standby.received else { return false };
    received.replayed.is_some_and(|(since, replayed)| {
        let newest = primary.positions.newest().filter(|(_, position)| position.offset < replayed);
        let newest = if primary.role() == Some(Role::Primary) { newest.map(|(at, _)| at) } else { None };
        let timed_out = since + standby.settings.timeout.get();
        let replayed_by = received.replayed_by.map_or(timed_out, |answered| answered.min(timed_out));
        newest.max(primary.log_history.last_below(replayed)) > Some(replayed_by)
    })
}

/// Returns how the primary has gone backwards since the other server last streamed.
pub(crate) fn setback_since_stream(primary: &Detector, other: &Detector) -> Option<SetbackKind> {
    primary.setback.as_ref().filter(|setback| Some(setback.at) > other.streamed_at).map(|setback| setback.kind)
}

/// Returns the time at which the primary's log went back below a copy's `position`. It has used those positions again
/// since, for writes that the copy never had, so to compare them would hide that loss.
pub(crate) fn rewritten_since(primary: &Detector, copy: &Detector, position: u64) -> Option<MonoTime> {
    let is_below = match setback_since_stream(primary, copy)? {
        SetbackKind::Older { offset } => offset < position,
        SetbackKind::Replaced => true,
    };
    primary.setback.as_ref().filter(|_| is_below).map(|setback| setback.at)
}

/// Returns the time until which a copy that has the log up to `position` has all of the primary's acknowledged writes.
pub(crate) fn complete_until(primary: &Detector, copy: &Detector, position: u64) -> Option<MonoTime> {
    let until = primary.log_history.complete_until(position)?;
    Some(rewritten_since(primary, copy, position).map_or(until, |since| until.min(since)))
}

/// True if the primary is no longer the server that the other one was a copy of. `is_original` says whether the other
/// is the service's cluster, should the two differ.
pub(crate) fn was_replaced_beside(primary: &Detector, other: &Detector, is_original: bool) -> bool {
    let is_upgraded = primary.facts.as_ref().zip(other.facts.as_ref()).is_some_and(|(new, old)| continues(old, new));
    was_emptied_beside(primary, other) || (!same_cluster(primary, other) && is_original && !is_upgraded)
}

/// True if the primary was seen to come back as another server, or without most of its data.
pub(crate) fn was_emptied_beside(primary: &Detector, other: &Detector) -> bool {
    setback_since_stream(primary, other) == Some(SetbackKind::Replaced)
}

/// True if a former primary may have returned without data that its promoted standby has.
pub(crate) fn may_have_returned_with_less(old: &Detector, promoted: &Detector) -> bool {
    match setback_since_stream(old, promoted) {
        Some(SetbackKind::Replaced) => true,
        Some(SetbackKind::Older { offset }) => Some(offset) < promoted.forked_at(),
        // A Redis server with a new history has loaded a snapshot of unknown age.
        None => {
            let followed = promoted.received.as_ref().and_then(|received| received.history.as_deref());
            old.has_keys() && followed.is_some_and(|followed| Some(followed) != old.log_history.history())
        }
    }
}

/// True if a standby has a part of the log that its primary has lost.
pub(crate) fn has_lost_log_of(primary: &Detector, standby: &Detector) -> bool {
    let (Some(Role::Replica), Some(received)) = (standby.role(), &standby.received) else {
        return false;
    };
    if standby.has(Symptom::Diverged) {
        return true;
    }
    if let Some(SetbackKind::Older { offset }) = setback_since_stream(primary, standby) {
        return offset < received.proven();
    }
    // A Redis server with a new history may count from zero.
    let is_comparable = !primary.has_keys() || received.history.as_deref() == primary.log_history.history();
    // One that is ahead and streams has writes of its own, unless the primary was seen to go backwards: a MariaDB
    // replica streams from an empty server.
    let is_detached = standby.facts.as_ref().is_some_and(|facts| facts.streaming == Some(false));
    let is_primarys_loss = is_detached || primary.setback.is_some();
    primary.role() == Some(Role::Primary) && is_comparable && is_primarys_loss && is_ahead(primary, standby)
}

impl Detector {
    /// True for a store of keys, such as Redis.
    pub(crate) fn has_keys(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.keys.is_some())
    }

    /// True for a server whose log has positions, but which reports neither an identity nor a number of keys, such as MySQL.
    pub(crate) fn has_only_positions(&self) -> bool {
        self.cluster.is_none() && !self.has_keys() && self.facts.as_ref().is_some_and(|facts| facts.offset.is_some())
    }

    /// Restates a difference of this server's offsets, given as bytes, in the unit that the server reports.
    pub(crate) fn in_own_unit(&self, writes: Writes) -> Writes {
        match self.facts.as_ref().map(|facts| facts.offset_unit) {
            Some(OffsetUnit::Transactions) => Writes { bytes: None, transactions: writes.bytes },
            _ => writes,
        }
    }

    /// True for a primary whose manager will overwrite the one that it has replaced.
    pub(crate) fn is_promoted_for_good(&self) -> bool {
        self.role() == Some(Role::Primary) && self.has(Symptom::PromotionIsFinal)
    }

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
    pub(super) fn is_unused(&self) -> bool {
        let taken_over = self.positions.promoted().and_then(|(_, transaction)| transaction);
        let next = self.positions.newest().and_then(|(_, position)| position.transaction);
        next.zip(taken_over).is_some_and(|(next, taken_over)| next.saturating_sub(taken_over) <= 1)
    }

    /// Returns the position at which a promoted server left its primary's log, or the last known position before that.
    pub(crate) fn forked_at(&self) -> Option<u64> {
        let promoted = self.positions.promoted().map(|(offset, _)| offset);
        promoted.or_else(|| self.received.as_ref().filter(|_| !self.has_begun_new_log()).map(|own| own.proven()))
    }

    fn replayed(&self) -> Option<u64> {
        self.received.as_ref()?.replayed.map(|(_, offset)| offset)
    }

    /// True for a former standby that has restarted as a primary, with a log that ends below what it had replayed. Its
    /// positions then say nothing about what it has kept, or written since.
    fn has_begun_new_log(&self) -> bool {
        // A primary of MySQL counts its own transactions, and a replica those of its source.
        let has_one_scale = self.facts.as_ref().is_some_and(|facts| facts.offset_unit != OffsetUnit::Transactions);
        has_one_scale && self.replayed().is_some_and(|own| self.log_history.last_below(own) > self.replica_at)
    }

    /// True for a former standby that has become a primary without data that it had applied. No promotion loses that.
    pub(crate) fn has_lost_replayed_data(&self) -> bool {
        let is_promoted_below = self.positions.promoted().is_some_and(|(offset, _)| Some(offset) < self.replayed());
        let was_replaced = self
            .setback
            .as_ref()
            .is_some_and(|setback| setback.kind == SetbackKind::Replaced && Some(setback.at) > self.replica_at);
        self.role() == Some(Role::Primary) && (is_promoted_below || was_replaced)
    }
}
