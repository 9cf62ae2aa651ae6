//! Answers the calls of steps. A step succeeds after its estimate, unless the script says otherwise or its target is
//! lost.

use std::rc::Rc;
use std::time::Duration;

use super::impact::parameters;
use super::work::{Accepted, Awaited, Change, Progress, StepImpact};
use super::{Seat, World};
use crate::backtest::driver::CallReply;
use crate::simulation::script::{RouterState, StepBehavior, StepStatement};
use kernel::journal::state::run::RunLedger;
use kernel::model::execution::drill::is_or_comes_from;
use kernel::model::{Applied, Blocker, CallOutcome, MonoTime, Observed, Outputs, Phase, Settings, StepCall, Verified};

/// The duration of a call that does not wait.
const CALL_TIME: Duration = Duration::from_millis(10);
/// The interval at which a verification reads its target again.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a part's call gives up on a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const NO_RESPONSE: &str = "its target does not respond";
const REFUSED: &str = "the test makes it fail";

/// A call that is being answered.
struct Call<'c> {
    call: &'c StepCall,
    run: &'c RunLedger,
    behavior: StepBehavior,
    progress: Progress,
}

fn refused(reason: impl Into<String>, again: bool) -> CallReply {
    CallReply::ends(CallOutcome::Applied(Applied::Refused { reason: reason.into(), again }), CALL_TIME)
}

impl World<'_> {
    /// Answers a call that has `waited` so long. Also returns the changes that it asks a target for.
    pub(in crate::simulation) fn answer(
        &mut self,
        seat: &Seat,
        call: &StepCall,
        waited: Duration,
        run: &RunLedger,
        settings: &Settings,
    ) -> (CallReply, Vec<Change>) {
        let Some(waited) = waited.checked_sub(self.steps.latency) else {
            return (CallReply { outcome: None, blocker: None, after: self.steps.latency - waited }, Vec::new());
        };
        let key = (call.run.clone(), run.started, call.step.clone());
        let progress = self.steps.progress.remove(&key);
        let progress = progress
            .unwrap_or_else(|| Progress { impact: Rc::new(self.impact(call, run, settings)), ..Progress::default() });
        let impact = Rc::clone(&progress.impact);
        let mut own = Call { call, run, behavior: self.behavior(seat, call, run, &impact), progress };
        let limit = providers::registry::silence_limit(call);
        let patience = if impact.is_of_part { limit.min(CONNECT_TIMEOUT).saturating_sub(waited) } else { limit };
        let (reason, hangs) = (NO_RESPONSE.to_owned(), own.behavior == StepBehavior::Hangs);
        let reply = match call.phase {
            Phase::Verify => self.verify(&mut own, waited),
            // The connection may still come about.
            _ if hangs && impact.is_of_part && !patience.is_zero() => {
                CallReply { outcome: None, blocker: None, after: patience.min(POLL_INTERVAL) }
            }
            Phase::Observe if hangs => CallReply::ends(CallOutcome::Observed(Observed::Unknown { reason }), patience),
            _ if hangs => CallReply::ends(CallOutcome::Applied(Applied::Unknown { reason }), patience),
            Phase::Observe => CallReply::ends(CallOutcome::Observed(self.observe_step(&own.progress)), CALL_TIME),
            Phase::Apply | Phase::Compensate => self.refusal(&mut own).unwrap_or_else(|| self.accept(&mut own)),
        };
        self.steps.progress.insert(key, own.progress);
        (reply, if call.phase == Phase::Apply && !hangs { impact.changes.clone() } else { Vec::new() })
    }

    fn behavior(&self, seat: &Seat, call: &StepCall, run: &RunLedger, impact: &StepImpact) -> StepBehavior {
        let places = || {
            let of_servers = impact.servers.iter().map(|server| self.databases[*server].place());
            of_servers.chain(impact.regions.iter().map(|region| region.as_str()))
        };
        let statement = self.steps.behaviors.iter().rfind(|StepStatement { step, side, .. }| {
            step.is_in(&run.plan.name)
                && is_or_comes_from(&call.step, step.step.as_str())
                && side.as_ref().is_none_or(|side| places().any(|place| place == side.as_str()))
        });
        let is_reachable = !self.is_isolated(seat)
            && self.has_targets(impact)
            && places().all(|place| self.network.are_linked(seat.place(), place))
            && !(impact.calls_router && self.network.router == RouterState::Silent);
        match statement.map_or(StepBehavior::Usual, |statement| statement.behavior) {
            StepBehavior::Works => StepBehavior::Works,
            behavior if !is_reachable && (impact.is_of_part || behavior == StepBehavior::Usual) => StepBehavior::Hangs,
            behavior => behavior,
        }
    }

    fn has_targets(&self, impact: &StepImpact) -> bool {
        impact.servers.iter().all(|server| self.databases[*server].answers())
            && impact.regions.iter().all(|region| !self.network.is_lost(region.as_str()))
    }

    /// Returns whether the step's change shows, or `None` if the world cannot tell.
    fn shows(&self, impact: &StepImpact) -> Option<bool> {
        if impact.is_of_part { self.is_made(impact.changes.first()?) } else { None }
    }

    /// A provider shows a fence that it has accepted, as `rds.promote_read_replica` finds by the instance's status.
    fn promotes_during_fence(&self, impact: &StepImpact) -> bool {
        let Some(&Change::Promote(server)) = impact.changes.first() else { return false };
        let mut accepted = self.pending.values().flatten().flat_map(|work| &work.changes);
        let own = &self.databases[server];
        (own.provider.is_some() || own.probe.as_ref().is_some_and(|probe| self.model.layout.api_probes.contains(probe)))
            && accepted.any(|change| matches!(change, Change::Fence(own) if *own == server))
    }

    /// A router's API shows a change that it has accepted, before resolvers do.
    fn routes_against_accepted_change(&self, impact: &StepImpact) -> bool {
        let Some(Change::Route { record, to }) = impact.changes.first() else { return false };
        let mut accepted = self.pending.values().flatten().flat_map(|work| &work.changes);
        accepted
            .any(|change| matches!(change, Change::Route { record: same, to: other } if same == record && other != to))
    }

    fn end_of_same_rejoin(&self, impact: &StepImpact) -> Option<MonoTime> {
        let [Change::Follow { server, source }] = impact.changes[..] else { return None };
        let is_same = |work: &Accepted| matches!(work.changes[..], [Change::Follow { server: same, source: other }] if (same, other) == (server, source));
        self.pending.iter().find(|(_, accepted)| accepted.iter().any(is_same)).map(|(at, _)| *at)
    }

    fn observe_step(&mut self, progress: &Progress) -> Observed {
        let evidence = String::new();
        match self.shows(&progress.impact) {
            Some(true) if self.promotes_during_fence(&progress.impact) => {
                Observed::Unknown { reason: "its fence must finish first".to_owned() }
            }
            Some(true) if self.routes_against_accepted_change(&progress.impact) => {
                Observed::NotDone { evidence, before: true.into() }
            }
            Some(true) => {
                // Clients without a record follow the daemon's choice between two primaries.
                if let Some(&Change::Promote(server)) = progress.impact.changes.first()
                    && self.databases.serving(server) != server
                {
                    self.databases.promote(server);
                    self.react();
                }
                Observed::Done { evidence }
            }
            Some(false) if progress.done_at > Some(self.now) => Observed::InProgress { evidence },
            None if progress.is_applied => Observed::InProgress { evidence },
            _ => Observed::NotDone { evidence, before: true.into() },
        }
    }

    fn refusal(&mut self, own: &mut Call<'_>) -> Option<CallReply> {
        let (call, impact) = (own.call, &own.progress.impact);
        if impact.calls_router && self.network.router == RouterState::Refuses {
            return Some(refused("the router refuses changes", false));
        }
        let change = impact.changes.first().filter(|_| impact.is_of_part);
        if let Some(&mut held) = change.and_then(|change| self.epoch_mut(change))
            && held > call.epoch
        {
            let reason =
                format!("fenced by epoch {held}: it was written under it, and this run has epoch {}", call.epoch);
            return Some(CallReply { blocker: Some(Blocker::NewerEpoch(held)), ..refused(reason, false) });
        }
        match (own.behavior, change) {
            _ if call.phase == Phase::Compensate => None,
            (StepBehavior::Fails, _) => Some(refused(REFUSED, false)),
            (StepBehavior::FailsTimes(times), _) if own.progress.refusals < times => {
                own.progress.refusals += 1;
                Some(refused(REFUSED, true))
            }
            (_, Some(&Change::Follow { server, source })) => {
                let (server, source) = (&self.databases[server], &self.databases[source]);
                if source.source.is_some()
                    || server.is_disk_full
                    || !self.network.are_linked(server.place(), source.place())
                {
                    return Some(refused("the server cannot copy its source", true));
                }
                let would_destroy = server.cannot_be_saved && !server.log.without(&source.log).is_empty();
                let reason = format!("its writes cannot be saved: `failoverd reprotect {} --discard`", own.run.service);
                (would_destroy && parameters(&call.spec)["discard"] != true).then(|| refused(reason, false))
            }
            _ => None,
        }
    }

    fn accept(&mut self, own: &mut Call<'_>) -> CallReply {
        let done_at = own.progress.done_at.take();
        own.progress.is_applied = own.call.phase == Phase::Apply;
        if own.progress.is_applied {
            self.begin_work(own);
        } else {
            let undo = Accepted { changes: own.progress.undo.clone(), epoch: own.call.epoch, needs: None };
            self.pending.entry(done_at.unwrap_or(self.now).max(self.now)).or_default().push(undo);
        }
        CallReply::ends(CallOutcome::Applied(Applied::Accepted { evidence: String::new() }), CALL_TIME)
    }

    fn begin_work(&mut self, own: &mut Call<'_>) {
        let (call, impact) = (own.call, &own.progress.impact);
        let timeout = own.run.plan.step(&call.step).map_or(call.timeout, |step| step.timeout.get());
        let time = match own.behavior {
            StepBehavior::HasNoEffect | StepBehavior::Stalls | StepBehavior::Hangs => return,
            StepBehavior::Takes(time) => time,
            // An estimate may equal the timeout, and then still means that the step succeeds.
            _ => self.steps.usual_time.unwrap_or(call.estimate.min(timeout.saturating_sub(CALL_TIME * 12))),
        };
        // A server rejoins once. A later run finds that under way, as it does with an agent, and waits for its end.
        if let Some(done_at) = self.end_of_same_rejoin(impact) {
            own.progress.done_at = Some(done_at);
            return;
        }
        let done_at = self.now + CALL_TIME + time;
        own.progress.done_at = Some(done_at);
        own.progress.undo = impact.changes.iter().filter_map(|change| self.inverse(change)).collect();
        let needs = (impact.is_of_part && own.behavior != StepBehavior::Works).then(|| Rc::clone(impact));
        if !impact.changes.is_empty() {
            self.pending.entry(done_at).or_default().push(Accepted {
                changes: impact.changes.clone(),
                epoch: call.epoch,
                needs,
            });
        }
    }

    pub(super) fn finish_work(&mut self, work: &Accepted) {
        if work.needs.as_ref().is_some_and(|impact| !self.has_targets(impact)) {
            return;
        }
        for change in &work.changes {
            // Each rejoin reads the roles again before it stops or overwrites a server.
            if let Change::Follow { server, .. } = *change
                && self.databases[server].source.is_none()
                && self.databases[server].epoch > work.epoch
            {
                continue;
            }
            self.make(change);
            if let Some(held) = self.epoch_mut(change) {
                *held = work.epoch.max(*held);
            }
        }
    }

    fn verify(&mut self, own: &mut Call<'_>, waited: Duration) -> CallReply {
        let impact = Rc::clone(&own.progress.impact);
        let shows = self.shows(&impact);
        if own.progress.done_at.is_none() && shows != Some(true) && (own.progress.is_applied || shows.is_none()) {
            self.begin_work(own);
        }
        let remaining = own.progress.done_at.map_or(Duration::ZERO, |at| at.since(self.now));
        let ends = |verified| {
            CallReply::ends(CallOutcome::Verified(verified), if waited.is_zero() { CALL_TIME } else { Duration::ZERO })
        };
        let evidence = match own.behavior {
            StepBehavior::Hangs => NO_RESPONSE,
            StepBehavior::Stalls => "stalled: no capacity",
            StepBehavior::HasNoEffect | StepBehavior::Unconfirmed => "its target does not confirm it",
            _ if !remaining.is_zero() => "the test makes it slow",
            StepBehavior::Works => {
                return ends(Verified::Yes { evidence: String::new(), outputs: self.outputs(&impact) });
            }
            _ if impact.changes.iter().any(|change| self.starts_in_vain(change)) => "the process does not run",
            _ if shows == Some(false) => {
                return ends(Verified::Lost { reason: "its target has dropped the change".to_owned() });
            }
            _ if impact.awaits.is_some_and(|awaited| !self.has_come(awaited)) => "the database is not ready",
            _ => return ends(Verified::Yes { evidence: String::new(), outputs: self.outputs(&impact) }),
        };
        let (evidence, time_left) = (evidence.to_owned(), own.call.timeout.saturating_sub(waited));
        if time_left.is_zero() {
            return ends(Verified::NotYet { evidence });
        }
        let after = if remaining.is_zero() { POLL_INTERVAL } else { remaining }.min(time_left);
        match own.behavior {
            StepBehavior::Stalls => {
                CallReply { outcome: Some(CallOutcome::Progress { evidence }), blocker: Some(Blocker::Stalled), after }
            }
            _ => CallReply { outcome: None, blocker: None, after },
        }
    }

    fn has_come(&self, awaited: Awaited) -> bool {
        let databases = &self.databases;
        match awaited {
            Awaited::CaughtUp { server, source } if databases[source].takes_writes() => databases.is_streaming(server),
            Awaited::CaughtUp { server, source } => databases[source].log.without(&databases[server].log).is_empty(),
            Awaited::Writable(server) => databases[server].takes_writes(),
            Awaited::Unused(server) => self.services.iter().all(|service| {
                let busy = service.regions().filter(|region| self.has_customers(service, *region));
                busy.flat_map(|region| self.used_servers(service, region)).all(|used| used != server)
            }),
        }
    }

    fn outputs(&self, impact: &StepImpact) -> Outputs {
        let mut outputs = impact.outputs.clone();
        if let Some(&Change::Follow { server, .. }) = impact.changes.first()
            && let stranded @ 1.. = self.databases[server].stranded
            && impact.is_of_part
        {
            outputs.values_mut().for_each(String::clear);
            outputs.insert("stranded".to_owned(), format!("{stranded} writes"));
            outputs.insert("saved_to".to_owned(), "the archive".to_owned());
        }
        outputs
    }
}
