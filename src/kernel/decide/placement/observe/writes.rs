//! Measures the clients' writes that the active region and another one lack of each other.
//!
//! Log positions are the evidence. Without them, the time for which a server could have taken writes is the bound.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::observe::progress::{progress, unit_left_at};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::source_data::may_have_less;
use crate::decide::placement::observe::standing::is_move_disputed;
use crate::decide::placement::service_state::{Data, Database, Region, Replication, Succession, Traffic, Writes};
use crate::decide::regions::parts::scenario_of_run;
use crate::decide::regions::stored::{Direction, last_move};
use crate::decide::replication::loss::{Comparison, compare_primaries};
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::{
    check_lineage, has_lost_log_of, may_have_returned_with_less, rewritten_since, was_emptied_beside,
};
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::PendingReason;
use crate::model::{EffectKind, Health, MonoTime, Now, Role, Symptom};

/// The number of observations with new writes that this daemon's own cannot explain: an epoch, and a test of the
/// promotion.
pub(super) const STEADY_WRITES: usize = 3;
/// A restart that takes less than this is over before people could have moved the service.
const BRIEF_RESTART: Duration = Duration::from_secs(30);

/// The amounts behind the fields of [`Region`] that have the same names.
pub(super) struct Measurement {
    pub(super) lacks: Amount,
    pub(super) extra: Amount,
    /// The classes of `lacks` and of `extra`.
    pub(super) classes: (Writes, Writes),
    pub(super) is_in_use: bool,
}

pub(super) fn measure(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, region: &Region) -> Measurement {
    let meter = Meter { inputs, now, direction, region, observed: Observed::new(inputs, now, direction) };
    let rpo = direction.scenario.rpo.map_or(Amount::None, |rpo| Amount::UpTo(rpo.get()));
    let run = direction.active_move(inputs.ledger);
    let accepted = match run {
        Some(run) => accepted_loss(run),
        // The guard on a standby's lag does not apply without an RPO.
        None if rpo == Amount::None && !region.database.takes_writes() && region.succession == Succession::Current => {
            Amount::Unknown
        }
        None => Amount::None,
    };
    let (lacks, extra) = (meter.lacks(run), meter.extra(run));
    // The RPO is for standbys. It takes a person to go back to a region that was left behind.
    let limit = if region.succession == Succession::Current { rpo.max(accepted) } else { accepted };
    Measurement { lacks, extra, classes: (lacks.class(limit), extra.class(rpo)), is_in_use: meter.is_in_use(run) }
}

fn accepted_loss(run: &RunLedger) -> Amount {
    let overruled = run.accepted.iter().filter(|stop| stop.reason.is_loss());
    let overruled = overruled.map(|stop| stop.loss.map_or(Amount::Unknown, |loss| Amount::of(loss.get())));
    let allowed = match (run.purpose.allowed_loss(), run.predicted_loss) {
        (None, _) => Amount::None,
        (Some(_), None) => Amount::Unknown,
        (Some(allowed), Some(_)) => Amount::of(allowed),
    };
    overruled.fold(allowed, Amount::max)
}

struct Meter<'a> {
    inputs: Inputs<'a>,
    now: Now,
    direction: Direction<'a>,
    observed: Observed<'a>,
    region: &'a Region,
}

impl Meter<'_> {
    /// Returns the writes of the active region that the other one lacks.
    fn lacks(&self, run: Option<&RunLedger>) -> Amount {
        let (monitor, scenario) = (self.inputs.monitor, self.direction.scenario);
        // Only an old journal calls a server active that was never seen as a primary. What it has more is not stranded.
        let is_fuller_standby =
            |(source, target): (&Detector, &Detector)| source.log_history.is_empty() && has_lost_log_of(target, source);
        if self.observed.pairs().any(is_fuller_standby) {
            return Amount::Unknown;
        }
        if self.region.replication == Replication::ToActive {
            return Amount::None;
        }
        if self.region.succession != Succession::Current {
            return self.written_since_move();
        }
        // The prediction starts from what a standby has received, and one that has returned empty has none of that.
        if run.is_none() && self.observed.targets().any(has_lost_what_it_received) {
            return Amount::Unknown;
        }
        let scenario = scenario_of_run(self.inputs.settings, scenario, run);
        let predicted = match monitor.predicted_loss(&scenario, self.now.mono) {
            Ok(loss) => loss.map_or(Amount::None, |(loss, _)| Amount::of(loss.get())),
            Err(_) => Amount::Unknown,
        };
        if self.region.database != Database::Writable || !self.observed.source().answers() {
            return predicted;
        }
        // The prediction counts all the time in which the old side was not seen, but its log shows what it took.
        let measured = match run {
            Some(_) => scenario
                .replication
                .iter()
                .map(|pair| match compare_primaries(monitor, self.now, pair) {
                    Comparison::Diverged(divergence) if divergence.is_none() => Amount::None,
                    Comparison::Diverged(divergence) => {
                        divergence.time.map_or(Amount::Unknown, |time| Amount::of(time.get()))
                    }
                    Comparison::Follows | Comparison::Unknown(_) => Amount::Unknown,
                })
                .max(),
            None => self.observed.pairs().map(|(source, target)| written_beyond_fork(source, target)).max(),
        };
        predicted.min(measured.unwrap_or(Amount::Unknown))
    }

    /// Returns what a region has missed since the move that left it.
    fn written_since_move(&self) -> Amount {
        let Some(roles) = self.inputs.ledger.roles.get(self.direction.service()) else { return Amount::Unknown };
        // Of two former primaries, the journal does not say which one left last.
        let mut former = roles.pending.iter().filter(|(_, pending)| pending.reason == PendingReason::WasActive);
        let is_only =
            former.next().is_some_and(|(region, _)| *region == self.direction.pair.to) && former.next().is_none();
        let Some(moved_at) = roles.moved_at.filter(|_| is_only) else { return Amount::Unknown };
        // Further moves may have followed the one that left it, if the regions that they left are standbys again.
        let failover = self.direction.pending(self.inputs.ledger).and_then(|pending| pending.failover.as_ref());
        let left_by = match failover {
            Some(id) => self.inputs.ledger.runs.get(id),
            None => last_move(self.inputs, self.direction),
        };
        let has_left_it = |run: &RunLedger| {
            Direction::named(self.inputs.settings, self.inputs, &run.scenario)
                .is_some_and(|own| own.pair.from == self.direction.pair.to)
        };
        // If the loss of that failover was unknown, so is what its target had more, as after a restore from an older disk.
        let was_measured = |run: &RunLedger| failover.is_none() || run.predicted_loss.is_some();
        if left_by.map_or(failover.is_some(), |run| !has_left_it(run) || !was_measured(run)) {
            return Amount::Unknown;
        }
        // A server that has gone backwards lacks older writes too.
        if self.observed.targets().any(|target| target.setback.is_some()) {
            return Amount::Unknown;
        }
        let last_write = |source: &Detector| match source.log_history.last_write() {
            Some(at) if source.has_current_facts(self.now.mono) => at,
            _ => self.now.mono,
        };
        let last_write = self.observed.sources().map(last_write).max().unwrap_or(self.now.mono);
        // It may also lack what was written between the promotion and the end of the move.
        // The unit's run knows that time also for a former primary, and for a member that has joined its unit late.
        let promoted_at = self.observed.sources().filter_map(|source| source.replica_at).min();
        let promotions =
            left_by.into_iter().flat_map(|run| run.promotions().filter_map(|step| run.steps[step].changed));
        let moved_at = self.now.mono_of(promotions.fold(moved_at, Ord::min));
        Amount::UpTo(last_write.since(promoted_at.into_iter().fold(moved_at, Ord::min)))
    }

    /// Returns the writes of the other region that the active one lacks, and that nobody has given up.
    fn extra(&self, run: Option<&RunLedger>) -> Amount {
        let region = self.region;
        match region.data {
            Data::AheadOfActive => return Amount::Unknown,
            Data::Empty => return Amount::None,
            Data::Foreign => return self.written_to_replacement(),
            Data::Service | Data::Tested => {}
        }
        let per_database = self.observed.pairs().map(|(source, target)| match run {
            Some(run) if run.may_have_promoted() => {
                self.written_before_move(run, source, target).max(self.written_to_target(run, source, target))
            }
            _ if region.succession != Succession::Current => self.written_to_former_primary(target),
            _ => match target.role() {
                Some(Role::Primary) => self.written_after_promotion_by_hand(source, target),
                Some(Role::Replica)
                    if may_lack_log_of(source, target) || self.may_be_promoted_unseen(source, target) =>
                {
                    Amount::Unknown
                }
                Some(Role::Replica) => Amount::None,
                // The journal or the traffic can vouch for a server that has never reported its role.
                None if region.database == Database::Unspecified || region.awaits_rejoin => Amount::None,
                None if self.may_have_clients(source) => Amount::Unknown,
                None => Amount::None,
            },
        });
        per_database.fold(self.written_by_arrived_members(), Ord::max)
    }

    /// Returns what clients have written to a server that has none of the service's earlier data, as after it was created
    /// anew. Its writes are theirs only while a name leads there.
    fn written_to_replacement(&self) -> Amount {
        if self.region.traffic != Traffic::Here {
            return Amount::None;
        }
        let sent_there = self.observed.names().led_elsewhere_at();
        let written = |target: &Detector| {
            let since = target.log_history.first_observed().max(sent_there)?;
            let (observations, span) = target.log_history.writes_since(since);
            // The clients may have come while the daemon saw neither the name nor the server.
            let earliest = sent_there.max(target.replica_at);
            (observations >= STEADY_WRITES)
                .then(|| earliest.map_or(Amount::Unknown, |at| Amount::UpTo(span + since.since(at))))
        };
        self.observed.targets().filter_map(written).max().unwrap_or(Amount::None)
    }

    /// Returns what the other members have written to a shared database since they moved there without this service.
    ///
    /// This service's journal may call that server a former primary whose writes were given up. To stay would then seem
    /// to lose nothing, and would take the database from the others (right.toml: "a member that is left behind").
    fn written_by_arrived_members(&self) -> Amount {
        let Some(since) = unit_left_at(self.inputs, self.now, self.direction) else { return Amount::None };
        let written = |target: &Detector| match target.log_history.writes_since(self.now.mono_of(since)) {
            (STEADY_WRITES.., span) => Amount::UpTo(span),
            _ => Amount::None,
        };
        self.observed.targets().map(written).max().unwrap_or(Amount::None)
    }

    /// Returns what clients had written to the target of a move that found it a primary already. If the move is given up,
    /// those writes are lost as well.
    fn written_before_move(&self, run: &RunLedger, source: &Detector, target: &Detector) -> Amount {
        let started = self.now.mono_of(run.started);
        if self.region.succession != Succession::Current {
            let served_since = self.direction.pending(self.inputs.ledger).and_then(|pending| pending.served_since);
            let had_clients = served_since.is_some_and(|since| since < run.started);
            return if had_clients { self.written_to_former_primary(target) } else { Amount::None };
        }
        let Some(promoted_by) = target.log_history.first_observed().max(target.replica_at) else { return Amount::None };
        let had_writers = |server: &Detector| server.log_history.writes_between(promoted_by, started) >= STEADY_WRITES;
        // While the old primary went on too, the writers of this one may have been a test. But a name that led here shows
        // that they were clients: those of the old primary had only cached it.
        let had_name = self.region.traffic == Traffic::Here && self.observed.names().led_elsewhere_at() < Some(started);
        if had_writers(target) && (had_name || !had_writers(source)) {
            self.written_after_promotion_by_hand(source, target)
        } else {
            Amount::None
        }
    }

    /// True if clients may be in the other region. Those who find the primary themselves stay where they can write.
    fn may_have_clients(&self, source: &Detector) -> bool {
        match self.region.traffic {
            Traffic::Here | Traffic::Unknown => true,
            Traffic::Elsewhere => false,
            Traffic::Unobserved => source.role() != Some(Role::Primary) || source.is_fenced(),
        }
    }

    /// True if a standby is silent, and people may have had a reason and the clients to promote it. Each database is
    /// judged by itself: a cache that is down says nothing about the standby of a database that has just restarted.
    fn may_be_promoted_unseen(&self, source: &Detector, target: &Detector) -> bool {
        let is_seen = target.health() == Some(Health::Up) && target.has_current_facts(self.now.mono);
        // The fence of a shared database is recorded only for the member whose run has sent it.
        let is_fenced_by_move = |member: Direction<'_>| {
            self.inputs.ledger.roles.get(member.service()).is_some_and(|roles| roles.fenced_by.is_some())
                && (member.index == self.direction.index
                    || self.inputs.decider.units().shares_database(member.service(), self.direction.service()))
        };
        // A primary that took the clients' writes until it restarted a moment ago has given nobody a reason or the time to
        // move. To end its hold only restores what was there before (right.toml: "a hold ends behind a silent router").
        let has_only_restarted = || {
            source.has(Symptom::Held)
                && self.region.traffic == Traffic::Unknown
                && self.observed.names().is_router_silent()
                && source.log_history.writes_since(self.now.mono.minus(BRIEF_RESTART)).0 >= STEADY_WRITES
        };
        !self.region.database.answers()
            && !is_seen
            && !has_only_restarted()
            && source.is_fenced()
            && matches!(self.region.traffic, Traffic::Here | Traffic::Unknown)
            && self.observed.source() == Database::Fenced
            && !self.direction.sharing(self.inputs.settings, self.inputs).chain([self.direction]).any(is_fenced_by_move)
            && self
                .inputs
                .ledger
                .active_run_of(self.direction.service())
                .is_none_or(|run| !run.has_begun_move() || run.is_reinstatement())
    }

    /// Returns what the target of this daemon's own move has taken since its promotion.
    fn written_to_target(&self, run: &RunLedger, source: &Detector, target: &Detector) -> Amount {
        if target.is_promoted_for_good() || may_have_less(run, source, target) {
            return Amount::Unknown;
        }
        // Each attempt of the promotion has been refused, or has had no effect yet.
        let is_still_standby = target.role() == Some(Role::Replica)
            && target.health() == Some(Health::Up)
            && target.has_current_facts(self.now.mono)
            && target.facts_at > Some(own_writes_end(self.now, run));
        if is_still_standby && target.log_history.is_empty() {
            return Amount::None;
        }
        let (since, is_exposed) = (own_writes_end(self.now, run), self.is_exposed());
        let (observations, span) = target.log_history.writes_since(since);
        // After a restart of the daemon, it takes a few observations to see that somebody writes there.
        let is_recent = |first: MonoTime| self.now.mono.since(first) < target.settings.max_age.get().saturating_mul(2);
        let watched_from =
            target.log_history.first_observed().map(|first| first.max(self.inputs.monitor.started().mono));
        let is_newly_watched = target.replica_at.is_none()
            && (target.attempted_at().is_none() || watched_from.is_some_and(|first| first > since && is_recent(first)));
        match observations {
            _ if is_exposed && (!target.has_current_facts(self.now.mono) || target.log_history.is_empty()) => {
                Amount::Unknown
            }
            STEADY_WRITES.. => Amount::UpTo(span),
            1.. if self.may_be_written_unwatched(target, since) => Amount::UpTo(span),
            1.. if is_exposed && run.promotions().all(|step| run.is_done(step)) => Amount::UpTo(span),
            _ if is_newly_watched => Amount::Unknown,
            _ => Amount::None,
        }
    }

    /// True if the target may have taken writes after `since` while no daemon ran. However many they were, they show as one
    /// observation.
    fn may_be_written_unwatched(&self, target: &Detector, since: MonoTime) -> bool {
        let started = self.inputs.monitor.started().mono;
        started > since
            && match target.log_history.growth_across(started) {
                Some(growth) => growth >= STEADY_WRITES as u64,
                None => started.since(since) > BRIEF_RESTART,
            }
    }

    /// True if clients or workers may have been sent to the target of the move.
    fn is_exposed(&self) -> bool {
        let Self { inputs, now, direction, .. } = *self;
        let is_exposed = |direction: Direction<'_>| {
            // Without a traffic probe, clients may find the new primary themselves.
            let traffic = Observed::new(inputs, now, direction).traffic(&direction.pair.to);
            matches!(traffic, Traffic::Here | Traffic::Unobserved)
                || direction.active_move(inputs.ledger).is_some_and(RunLedger::may_have_sent_writers)
        };
        let mut members = direction.sharing(inputs.settings, inputs).chain([direction]);
        *progress(inputs, now, direction).is_exposed.get_or_init(|| members.any(is_exposed))
    }

    /// What it took before was given up with it. It counts again once clients are sent back to it.
    fn written_to_former_primary(&self, target: &Detector) -> Amount {
        if self.region.database.takes_writes() && is_move_disputed(self.inputs, self.observed, self.direction) {
            return Amount::Unknown;
        }
        let Some(seen) = self.direction.pending(self.inputs.ledger).and_then(|pending| pending.served_since) else {
            return Amount::None;
        };
        // The active server has gone backwards, and may also lack what this one had passed on to it.
        if self.observed.has_source_gone_back() {
            return Amount::Unknown;
        }
        let unnoticed = self.observed.names().probes().map(|probe| probe.settings.interval.get()).max();
        let since = self.now.mono_of(seen).minus(unnoticed.unwrap_or_default());
        // The clients may have been sent back while the server was out of reach, long before it was seen to take writes.
        let sent_back = self.kept_clients_since().or(self.observed.names().led_elsewhere_at()).unwrap_or(since);
        match target.log_history.writes_since(since) {
            _ if target.log_history.is_empty() => Amount::Unknown,
            (0, _) => Amount::None,
            (_, span) => Amount::UpTo(span + since.since(sent_back)),
        }
    }

    /// Returns the time of the promotion that has replaced the other region, if a name has led there all along.
    ///
    /// A member whose application did not come up has joined its unit without moving its name. If the old region was only cut
    /// off, its clients have written there ever since, also to the databases that it shares.
    fn kept_clients_since(&self) -> Option<MonoTime> {
        let Self { inputs, now, direction, .. } = *self;
        let shares_database =
            |other: &Direction<'_>| inputs.decider.units().shares_database(direction.service(), other.service());
        let mut users = direction.sharing(inputs.settings, inputs).filter(shares_database).chain([direction]);
        let has_never_left = |user: Direction<'_>| {
            user.is_active(inputs.ledger) && Observed::new(inputs, now, user).names().has_never_left()
        };
        let promoted_at = self.observed.sources().filter_map(|source| source.replica_at).min();
        promoted_at.filter(|_| users.any(has_never_left))
    }

    fn written_after_promotion_by_hand(&self, source: &Detector, target: &Detector) -> Amount {
        let is_hidden = !self.region.database.answers() && self.may_have_clients(source);
        if is_hidden || may_have_returned_with_less(source, target) {
            return Amount::Unknown;
        }
        let (end, fork) = (target.log_history.newest().map(|(_, offset)| offset), target.forked_at());
        let source_end = source.facts.as_ref().and_then(|facts| facts.offset);
        // The offset of a Redis master stands still while it has had no replica since its start.
        let log = &target.log_history;
        let has_writers = log.first_observed().is_some_and(|first| log.writes_since(first).0 >= STEADY_WRITES);
        if end.is_some() && end <= fork && !has_writers && (target.replica_at.is_some() || fork <= source_end) {
            return Amount::None;
        }
        match (target.replica_at, target.log_history.last_write()) {
            (Some(since), Some(last_write)) => Amount::UpTo(last_write.since(since)),
            (Some(since), None) => Amount::UpTo(self.now.mono.since(since)),
            (None, _) => Amount::Unknown,
        }
    }

    fn is_in_use(&self, run: Option<&RunLedger>) -> bool {
        let is_written_to = |target: &Detector| {
            let recently = self.now.mono.minus(target.settings.max_age.get().saturating_mul(2));
            let since = run.map_or(recently, |run| recently.max(own_writes_end(self.now, run)));
            target.log_history.writes_since(since).0 >= STEADY_WRITES
        };
        self.region.database == Database::Writable && self.observed.targets().any(is_written_to)
    }
}

/// Returns the time after which the run has written nothing to its target.
pub(super) fn own_writes_end(now: Now, run: &RunLedger) -> MonoTime {
    let own = run.promotions().chain(run.steps_with(EffectKind::Verify));
    now.mono_of(own.filter_map(|step| run.steps[step].changed).fold(run.started, Ord::max))
}

/// True for a former standby that has become a primary with less of the log than it had received, or has lost its data
/// since.
fn has_lost_what_it_received(server: &Detector) -> bool {
    let promoted_at = server.facts.as_ref().and_then(|facts| facts.promoted_at);
    let has_less = promoted_at
        .zip(server.received.as_ref())
        .is_some_and(|(promoted_at, received)| promoted_at < received.proven());
    (server.role() == Some(Role::Primary) && has_less) || server.has_lost_replayed_data()
}

/// Returns what a primary has written since another server left its log.
fn written_beyond_fork(source: &Detector, target: &Detector) -> Amount {
    // Positions are comparable only if the other server is known to have followed this log.
    let has_followed = target.received.is_some() || target.cluster.is_some();
    let is_comparable = |fork: &u64| {
        has_followed && check_lineage(source, target).is_ok() && rewritten_since(source, target, *fork).is_none()
    };
    let fork = target.forked_at().filter(is_comparable);
    fork.and_then(|fork| source.log_history.time_beyond(fork, &target.log_history)).map_or(Amount::Unknown, Amount::of)
}

/// True if the active server is not known to have all that its standby has. It may be another server, have restarted
/// from an older disk, or have become a standby itself.
fn may_lack_log_of(active: &Detector, standby: &Detector) -> bool {
    let reached = standby.received.as_ref().map(|received| received.proven());
    if active.has(Symptom::Held) && active.facts.as_ref().and_then(|facts| facts.offset) < reached {
        return true;
    }
    let is_rejoined = active.facts.as_ref().is_some_and(|facts| facts.streaming == Some(true));
    match (active.role(), &active.received, &standby.received) {
        // It has only what the active server wrote as a primary, which people have chosen to replace.
        (Some(Role::Replica), Some(own), Some(other))
            if is_rejoined
                && own.history != other.history
                && other.history.is_some()
                && other.history.as_deref() == active.log_history.history() =>
        {
            false
        }
        (Some(Role::Replica), Some(own), Some(other)) => {
            let has_other_history = own.history.is_some() && other.history.is_some() && own.history != other.history;
            has_other_history || own.proven() < other.proven()
        }
        _ => was_emptied_beside(active, standby),
    }
}
