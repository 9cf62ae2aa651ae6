//! Predicts the acknowledged writes that promoting a standby would lose (S5).
//!
//! The prediction compares the log positions of both servers whenever both report them, which works for any chain of
//! replicas. Only if the primary's position is unknown is the standby's self-reported lag used, plus the time since
//! that report. Synchronous commit counts only for the standby that it waits for, and only while the log positions do
//! not contradict it.

use std::borrow::Cow;
use std::time::Duration;

use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::replication::known_gap::known_gap;
use crate::detect::replication::lineage::{UnknownLoss, check_lineage, complete_until, rewritten_since, same_cluster};
use crate::detect::replication::unseen;
use crate::model::sabotage::{Harm, Sabotage, is_broken, is_caused};
use crate::model::{
    ExpectedState, Health, HumanDuration, Lag, LossShown, MonoTime, PredictedLoss, ProbeName, ReplicationPair, Role,
    ScenarioSettings, Writes,
};
use crate::wording::detection::HistoryMismatch;

/// The time bounds of a primary's last writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastWrites {
    /// The time up to which a standby's self-reported lag can be trusted. `None` if the primary was never observed.
    pub(crate) trusted_until: Option<MonoTime>,
    /// The time at which writes ended. `None` if the primary is not known to be down and may still accept writes.
    pub(crate) ended_at: Option<MonoTime>,
}

impl Monitor {
    /// Returns the time bounds of the last writes of a pair's primary.
    ///
    /// Writes ended during the first failed observation of the primary, by the last vantage that reached it. The
    /// incident may have started much earlier, with whatever failed first. A standby is trusted only up to the
    /// primary's last successful observation: if it is cut off afterwards, it reports no lag. Any vantage that reports
    /// the primary up therefore increases the loss, but extending the trust in the standby takes a local observation or
    /// a quorum of other vantages.
    pub(crate) fn last_writes(&self, scenario: &ScenarioSettings, pair: &ReplicationPair, now: MonoTime) -> LastWrites {
        if let Some(index) = pair.primary.as_ref().and_then(|primary| self.index.get(primary)) {
            return self.last_writes_of(*index, now);
        }
        // Assume that the condition's probe that went down last held the data.
        let writes = self.required_down(scenario).map(|index| self.last_writes_of(index, now));
        let last = writes.max_by_key(|writes| (writes.ended_at, std::cmp::Reverse(writes.trusted_until)));
        last.unwrap_or(LastWrites { trusted_until: Some(now), ended_at: None })
    }

    pub(crate) fn last_writes_of(&self, index: usize, now: MonoTime) -> LastWrites {
        let local = &self.detectors[index];
        let mut elsewhere = Cow::Borrowed(&local.peer_last_up);
        let is_down_locally = local.health() == Some(Health::Down) && local.is_fresh(now);
        let mut first_failure = if is_down_locally { local.failing_since() } else { None };
        // Failures that may be ours date nothing. That does not matter if an earlier process or a quorum has seen it fail.
        let isolated_until = local.isolated_until().filter(|_| {
            is_down_locally && !local.has_stayed_down() && unseen::failure_seen_by_others(self, index, now).is_none()
        });
        for peer in self.peers[index].iter().filter(|peer| peer.is_fresh(now, local.settings.max_age)) {
            if let (Health::Down, Some(first)) = (peer.health, peer.first_bad) {
                first_failure = first_failure.max(Some(first));
                // The peer saw it up at the previous attempt.
                elsewhere.to_mut().record(&peer.domain, first.minus(local.settings.interval.get()));
            }
        }
        let is_down = self.down_since(index, now).is_some();
        // One successful response does not make it Up, but a server that responds may accept writes.
        let down_since = if is_down { first_failure.max(isolated_until) } else { None };
        let ended = down_since.map(|first_failure| {
            local.last_up.max(elsewhere.latest()).map_or(first_failure, |up| up.max(first_failure))
                + local.time_to_failure()
        });
        LastWrites {
            trusted_until: local.last_up.max(elsewhere.latest_confirmed_by(self.settings.quorum)),
            ended_at: ended,
        }
    }

    /// Returns the indexes of the probes that the condition requires to be down.
    fn required_down(&self, scenario: &ScenarioSettings) -> impl Iterator<Item = usize> {
        let subjects = scenario.when.subjects();
        let down = subjects.iter().filter(|subject| subject.is == ExpectedState::Down);
        down.filter_map(|subject| self.index.get(&subject.probe).copied()).collect::<Vec<_>>().into_iter()
    }

    /// Returns the primary of a pair: the configured one, or else the condition's only probe that reported a log
    /// position.
    pub(crate) fn primary_of(&self, scenario: &ScenarioSettings, pair: &ReplicationPair) -> Option<&Detector> {
        if let Some(primary) = &pair.primary {
            return self.index.get(primary).map(|index| &self.detectors[*index]);
        }
        let standby = self.detectors.get(*self.index.get(&pair.standby)?)?;
        let down = self.required_down(scenario).map(|index| &self.detectors[index]);
        let mut primaries = down.filter(|primary| !primary.log_history.is_empty() && same_cluster(primary, standby));
        match (primaries.next(), primaries.next()) {
            (Some(only), None) => Some(only),
            _ => None,
        }
    }

    /// True if every commit on the primary waited for this standby, for as long as it accepted writes.
    pub(crate) fn is_synchronous(
        &self,
        scenario: &ScenarioSettings,
        pair: &ReplicationPair,
        writes: LastWrites,
        now: MonoTime,
    ) -> bool {
        let standby = self.index.get(&pair.standby).map(|index| &self.detectors[*index]);
        let (Some(primary), Some(standby)) = (self.primary_of(scenario, pair), standby) else { return false };
        // An observation older than a vote's maximum age may be out of date.
        let from = writes.ended_at.unwrap_or(now).minus(primary.settings.max_age.get());
        // A client can opt out of waiting (`synchronous_commit`), and the log then runs ahead. Overlapping observations
        // of the two servers are no evidence of that.
        let ran_ahead = standby.received.as_ref().is_some_and(|received| {
            primary.log_history.acknowledged_beyond(received.offset, received.at.minus(primary.settings.timeout.get()))
        });
        same_cluster(primary, standby)
            && primary.waited_for(standby, from)
            && !ran_ahead
            && !unseen::may_have_turned_asynchronous(self, pair, now)
    }

    /// Returns the standby's lag and the time at which it was measured. Writes acknowledged since then would also be
    /// lost.
    pub(crate) fn measured_lag(
        &self,
        scenario: &ScenarioSettings,
        pair: &ReplicationPair,
        writes: LastWrites,
    ) -> Result<(MonoTime, Lag), UnknownLoss> {
        let unmeasured = || UnknownLoss::NotMeasured(pair.standby.clone());
        let standby = self.index.get(&pair.standby).map(|index| &self.detectors[*index]).ok_or_else(unmeasured)?;
        if standby.emptied_at.is_some() {
            return Err(UnknownLoss::Emptied { standby: pair.standby.clone() });
        }
        let Some(primary) = self.primary_of(scenario, pair) else {
            return writes.trusted_until.and_then(|trusted_until| standby.lag_at(trusted_until)).ok_or_else(unmeasured);
        };
        check_lineage(primary, standby)?;
        let (Some(received), Some((at, end))) = (&standby.received, primary.log_history.newest()) else {
            // Count the standby's last reported lag and everything since. An old measurement is not rejected; it
            // predicts a large loss.
            return writes.trusted_until.and_then(|trusted_until| standby.lag_at(trusted_until)).ok_or_else(unmeasured);
        };
        // A standby beyond a position at which this process has seen the primary has either received later writes, or has
        // a log of its own: the primary may have been restored before this process started, and has used those positions
        // again since. Only a stream from the primary tells the two apart, or a standby that is seen to follow the primary's
        // positions, as from an archive of its log.
        let is_detached = standby.facts.as_ref().is_some_and(|facts| facts.streaming == Some(false))
            && !is_broken(Sabotage::LineageIgnored);
        let was_ahead = match received.advanced_after {
            Some(_) => received.proven() > end,
            None => primary.log_history.last_below(received.proven()).is_some(),
        };
        if is_detached && standby.streamed_at.is_none() && primary.facts_at.is_some() && was_ahead {
            return Err(unmeasured());
        }
        let until = complete_until(primary, standby, received.proven()).ok_or_else(unmeasured)?;
        Ok((at, Lag { time: at.since(until), bytes: Some(end.saturating_sub(received.proven())) }))
    }

    /// Returns the acknowledged writes that would be lost if the service moved to the pair's standby now. It applies to
    /// every move, in either direction.
    pub(crate) fn pair_loss(
        &self,
        scenario: &ScenarioSettings,
        pair: &ReplicationPair,
        now: MonoTime,
    ) -> Result<Duration, UnknownLoss> {
        if self.index.get(&pair.standby).is_some_and(|index| self.roles.stale.contains(index)) {
            let why = HistoryMismatch::FormerPrimary;
            return Err(UnknownLoss::OtherHistory { standby: pair.standby.clone(), why });
        }
        // Without log positions, only the standby's own lag is known, and that is its lag behind the former primary.
        let is_unproven_orphan = |index: &usize| {
            let standby = &self.detectors[*index];
            self.roles.orphaned.contains(index) && standby.received.is_none() && standby.role() == Some(Role::Replica)
        };
        if self.index.get(&pair.standby).is_some_and(is_unproven_orphan) {
            let why = HistoryMismatch::FollowsFormerPrimary;
            return Err(UnknownLoss::OtherHistory { standby: pair.standby.clone(), why });
        }
        let writes = self.last_writes(scenario, pair, now);
        if let Some(loss) = self.detached_loss(scenario, pair, writes, now) {
            return loss;
        }
        if self.is_synchronous(scenario, pair, writes, now) {
            return Ok(Duration::ZERO);
        }
        let (at, lag) = self.measured_lag(scenario, pair, writes).map_err(|unknown| match unknown {
            UnknownLoss::NotMeasured(standby) => match known_gap(self, scenario, pair, now) {
                Some(gap) => UnknownLoss::BeyondRpo { standby, gap },
                None => UnknownLoss::NotMeasured(standby),
            },
            other => other,
        })?;
        // The loss does not grow while the primary refuses writes.
        let fenced = self.primary_of(scenario, pair).filter(|primary| primary.is_fenced());
        Ok(match fenced.and_then(|primary| primary.log_history.last_write()) {
            Some(last_write) => lag.time.saturating_sub(at.since(last_write)),
            None => {
                let end = writes.ended_at.unwrap_or(now);
                let downtime = self.primary_of(scenario, pair).and_then(|primary| primary.earlier_downtime.as_deref());
                let without_writes =
                    downtime.map_or(Duration::ZERO, |down| down.end.min(end).since(down.start.max(at)));
                let predicted = lag.time + end.since(at).saturating_sub(without_writes);
                predicted.max(unseen::loss(self, pair, at.minus(lag.time), now))
            }
        })
    }

    /// Returns the largest predicted loss, and the standby probe that it applies to.
    pub(crate) fn predicted_loss(
        &self,
        scenario: &ScenarioSettings,
        now: MonoTime,
    ) -> Result<Option<(HumanDuration, ProbeName)>, UnknownLoss> {
        let mut worst: Option<(HumanDuration, ProbeName)> = None;
        for pair in &scenario.replication {
            let loss = match self.pair_loss(scenario, pair, now) {
                Ok(_) if is_caused(Harm::RpoIgnored) => continue,
                Err(_) if is_caused(Harm::UnknownLossIgnored) => continue,
                loss => loss.map_err(|unknown| self.unless_restored(scenario, unknown))?,
            };
            if worst.as_ref().is_none_or(|(worst_loss, _)| worst_loss.get() < loss) {
                worst = Some((HumanDuration(loss), pair.standby.clone()));
            }
        }
        Ok(worst)
    }

    /// True if the predicted loss grows with the clock, because a primary may still take writes.
    pub(crate) fn is_loss_growing(&self, scenario: &ScenarioSettings, now: MonoTime) -> bool {
        scenario.replication.iter().any(|pair| {
            let may_write =
                self.last_writes(scenario, pair, now).ended_at.is_none() || unseen::is_loss_growing(self, pair, now);
            may_write && !self.primary_of(scenario, pair).is_some_and(Detector::is_fenced)
        })
    }

    /// Another cluster is a mistake in an address, unless the primary is the stranger, or a run has restored a dump.
    pub(crate) fn unless_restored(&self, scenario: &ScenarioSettings, unknown: UnknownLoss) -> UnknownLoss {
        let (UnknownLoss::OtherCluster { standby, .. }, Some(pair)) = (&unknown, &scenario.regions) else {
            return unknown;
        };
        if self.is_fuller_copy(standby) {
            return UnknownLoss::OtherHistory { standby: standby.clone(), why: HistoryMismatch::PrimaryReplaced };
        }
        let steps = scenario.plan.iter().filter_map(|plan| self.settings().plan(plan)).flat_map(|plan| &plan.steps);
        let mut servers = steps.flat_map(|step| &step.terms.roles.uses);
        if servers.any(|used| used.region.as_deref() == Some(pair.to.as_str()) && used.address != used.configured) {
            return UnknownLoss::OtherHistory { standby: standby.clone(), why: HistoryMismatch::RestoredFromDump };
        }
        unknown
    }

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
        if target.emptied_at.is_some() {
            return Some(Err(UnknownLoss::Emptied { standby: pair.standby.clone() }));
        }
        let unknown =
            || UnknownLoss::OtherHistory { standby: pair.standby.clone(), why: HistoryMismatch::DetachedAtUnknownTime };
        let Some(source) = source.filter(|source| !source.log_history.is_empty()) else {
            return target.replica_at.is_none().then(|| Err(unknown()));
        };
        let diverged_at = if source.has_replaced(target) && scenario.regions.is_some() {
            // The server that a service has left is stale. This one was promoted beside it, and lacks its writes too.
            target.replica_at
        } else if source.has_replaced(target) {
            if source.has_current_facts(now) && source.is_unused() {
                return Some(Ok(Duration::ZERO));
            }
            source.replica_at
        } else if let Err(error) = check_lineage(source, target) {
            return Some(Err(error));
        } else if !target.has_shortfall() && self.is_synchronous(scenario, pair, writes, now) {
            return Some(Ok(Duration::ZERO));
        } else {
            target.forked_at().and_then(|fork| complete_until(source, target, fork))
        };
        let is_observed = source.has_current_facts(now) || source.is_fenced();
        let last_write = match source.log_history.last_write() {
            Some(at) if is_observed => at,
            _ => writes.ended_at.unwrap_or(now),
        };
        // A primary that is only out of reach goes on feeding its other standbys. What it takes after our own promotion,
        // which leaves a higher epoch, is stranded whatever is chosen.
        let is_ours = target.epoch() > source.epoch();
        let fed_to_others = |since| if is_ours { Duration::ZERO } else { unseen::loss(self, pair, since, now) };
        Some(diverged_at.map(|since| last_write.since(since).max(fed_to_others(since))).ok_or_else(unknown))
    }

    /// True if the standby has every write that the primary had acknowledged at `since`.
    pub(crate) fn has_caught_up(&self, primary: &Detector, standby: &Detector, since: MonoTime) -> bool {
        let until = standby.received.as_ref().and_then(|received| complete_until(primary, standby, received.proven()));
        until >= Some(since) && check_lineage(primary, standby).is_ok()
    }

    /// Returns the writes that a failover would lose now, according to both servers' positions; none under synchronous
    /// commit. Writes since the primary's last observation are extrapolated from the earlier rate.
    pub(crate) fn predicted_writes(&self, scenario: &ScenarioSettings, now: MonoTime) -> Writes {
        let pairs = scenario.replication.iter().map(|pair| self.writes_missing(scenario, pair, now));
        pairs.reduce(Writes::and).unwrap_or_default()
    }

    fn writes_missing(&self, scenario: &ScenarioSettings, pair: &ReplicationPair, now: MonoTime) -> Writes {
        let writes = self.last_writes(scenario, pair, now);
        if self.is_synchronous(scenario, pair, writes, now) {
            return Writes::NONE;
        }
        let detector = |probe| self.index.get(probe).map(|index| &self.detectors[*index]);
        let (Some(standby), Some(primary)) = (detector(&pair.standby), pair.primary.as_ref().and_then(detector)) else {
            return Writes::default();
        };
        let expected = primary.positions.extrapolate(writes.ended_at.unwrap_or(now));
        let received = unseen::standbys_ahead(self, pair, now).filter_map(|other| Some(other.positions.newest()?.1));
        let end = received.chain(expected).max_by_key(|position| position.offset);
        match (end, standby.positions.newest()) {
            (Some(end), Some((_, standby_position)))
                if same_cluster(primary, standby)
                    && rewritten_since(primary, standby, standby_position.offset).is_none() =>
            {
                primary.in_own_unit(end.writes_beyond(standby_position))
            }
            _ => Writes::default(),
        }
    }

    /// Returns the predicted loss that an approver is shown and accepts.
    pub(crate) fn current_loss(&self, scenario: &ScenarioSettings, now: MonoTime) -> Option<PredictedLoss> {
        let writes = self.predicted_writes(scenario, now);
        match self.predicted_loss(scenario, now) {
            Ok(None) => None,
            Ok(Some((time, _))) => Some(PredictedLoss { time: Some(time), writes }),
            Err(_) => Some(PredictedLoss { time: None, writes }),
        }
    }

    /// Returns whether an operator who accepts a loss now is shown a number.
    pub(crate) fn loss_shown(&self, scenario: &ScenarioSettings, now: MonoTime) -> LossShown {
        if self.predicted_loss(scenario, now).is_err() { LossShown::Unknown } else { LossShown::Known }
    }
}
