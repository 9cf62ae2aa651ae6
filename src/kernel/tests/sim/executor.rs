//! The executor's test double: performs calls on the simulated world and delivers their outcomes.

use failoverd_kernel::EngineEvent;
use failoverd_kernel::model::*;

use crate::sim::{Sim, SimEvent};
use crate::trace::Violation;
use crate::world::{ApplyResult, Fate};

impl Sim {
    pub fn start_call(&mut self, call: Box<StepCall>) {
        match call.phase {
            Phase::Observe => self.observe_target(&call),
            Phase::Verify => {
                let deadline = self.now + call.timeout.as_millis() as u64;
                let incarnation = self.nodes[self.current].incarnation;
                self.schedule_after(100, SimEvent::Poll(incarnation, call, deadline));
            }
            Phase::Apply | Phase::Compensate => {
                let incarnation = self.nodes[self.current].incarnation;
                let delay_chance = (self.faults.call / 4).max(self.faults.executor);
                let is_delayed = self.rng.chance(delay_chance);
                // A rate limit or a slow connection delays the call, by at most its timeout.
                let wait =
                    if is_delayed { self.rng.below(call.timeout.as_millis() as u64) } else { self.rng.below(20) };
                self.schedule_after(wait, SimEvent::SendChange(incarnation, call));
            }
        }
    }

    fn schedule_outcome(&mut self, wait: u64, call: CallId, outcome: CallOutcome) {
        let event = EngineEvent::Outcome { call, outcome, blocker: None };
        let incarnation = self.nodes[self.current].incarnation;
        if self.rng.chance(self.faults.call / 4) {
            self.trace.count("outcome twice");
            let duplicate_wait = wait + if self.rng.chance(300) { 15_000 } else { 40 };
            self.schedule_after(duplicate_wait, SimEvent::Deliver(incarnation, Box::new(event.clone())));
        }
        self.schedule_after(wait, SimEvent::Deliver(incarnation, Box::new(event)));
    }

    fn observe_target(&mut self, call: &StepCall) {
        let mut observed = self.world.observe(&call.spec, &call.step);
        let mut wait = self.rng.between(10, 300);
        if self.rng.chance(self.faults.call / 3) {
            match self.rng.below(5) {
                0 => {
                    self.trace.count("look: lost");
                    return;
                }
                1 => {
                    self.trace.count("look: impossible");
                    observed = Observed::Impossible { reason: "no such thing".into() };
                }
                2 => {
                    if let Some(stale) = self.world.observe_stale(&call.spec, &call.step, self.now) {
                        self.trace.count("look: stale");
                        observed = stale;
                    }
                }
                3 => {
                    self.trace.count("look: too late");
                    wait += call.timeout.as_millis() as u64 + 6_000;
                }
                _ => {
                    self.trace.count("look: unknown");
                    observed = Observed::Unknown { reason: "503".into() };
                }
            }
        }
        self.schedule_outcome(wait, call.call, CallOutcome::Observed(observed));
    }

    /// Polls until the change is visible or the deadline passes.
    pub fn poll_verification(&mut self, incarnation: u64, call: Box<StepCall>, deadline: u64) {
        let verified = if self.rng.chance(self.faults.call / 6) {
            if self.rng.chance(500) {
                self.trace.count("verify: lost");
                return;
            }
            self.trace.count("verify: failed");
            Verified::Failed { reason: "rolled back".into() }
        } else if self.world.is_changed(&call.spec, &call.step) {
            Verified::yes("seen")
        } else if self.now >= deadline {
            self.trace.count("verify: not in time");
            Verified::NotYet { evidence: "not seen".into() }
        } else {
            return self.schedule_after(500, SimEvent::Poll(incarnation, call, deadline));
        };
        self.schedule_outcome(20, call.call, CallOutcome::Verified(verified));
    }

    /// Sends a change. The permit is checked now, not when the change was decided (S3).
    pub fn send_change(&mut self, call: Box<StepCall>) -> Result<(), Violation> {
        let lease = self.lease_status();
        let term = lease.as_ref().and_then(|lease| lease.as_ref().ok()).copied().unwrap_or_default();
        let refusal = match lease {
            Some(Err(reason)) => Some(reason),
            _ if !self.nodes[self.current].checker.grants.may_call(call.epoch) => {
                self.trace.count("permit refused: overtaken");
                Some(format!("epoch {} was overtaken", call.epoch))
            }
            _ => None,
        };
        if let Some(reason) = refusal {
            self.trace.record(self.now, "no permit", || format!("{} under {}: {reason}", call.step, call.epoch));
            self.trace.count("permit refused");
            self.schedule_outcome(5, call.call, CallOutcome::NotPermitted { reason });
            return Ok(());
        }
        self.nodes[self.current].checker.check_call_epoch(&call)?;
        self.check_leaders()?;
        self.schedule_change(call, term);
        self.maybe_lose_run();
        Ok(())
    }

    fn schedule_change(&mut self, call: Box<StepCall>, term: Term) {
        let fate = Fate::draw(&mut self.rng, self.faults.call);
        self.trace.count(match fate {
            Fate::Success => "change: fine",
            Fate::UnknownDone => "change: timeout after success",
            Fate::UnknownNotDone => "change: timeout before effect",
            Fate::UnknownLate => "change: late effect",
            Fate::Throttled => "change: throttled",
            Fate::Refused => "change: refused",
            Fate::NotPermitted => "change: not permitted",
            Fate::SilentDone => "change: no answer, done",
            Fate::SilentNotDone => "change: no answer, not done",
            Fate::TooLate => "change: answer too late",
        });
        if let Some(outcome) = fate.outcome() {
            let late = if fate == Fate::TooLate { call.timeout.as_millis() as u64 + 5_000 } else { 0 };
            let wait = late + self.rng.between(20, 1_500);
            self.schedule_outcome(wait, call.call, outcome);
        }
        if !fate.takes_effect() {
            return;
        }
        let wait = if fate == Fate::UnknownLate {
            self.rng.between(5_000, 40_000)
        } else {
            self.world.start_change(&call);
            self.rng.between(10, 1_500)
        };
        let incarnation = self.nodes[self.current].incarnation;
        // The daemon freezes between the permit check and the call, and resumes long after its lease has expired.
        let frozen_ms =
            if self.rng.chance(self.faults.freeze) { self.freeze("frozen between permit and call") } else { 0 };
        self.in_flight.insert((incarnation, call.call), call.step.clone());
        self.schedule_after(frozen_ms + wait, SimEvent::ApplyChange(incarnation, call, term));
    }

    /// Applies a change at its target, unless the request was never sent.
    pub fn apply_change(&mut self, incarnation: u64, call: &StepCall, term: Term) -> Result<(), Violation> {
        let key = (incarnation, call.call);
        self.in_flight.remove(&key);
        if self.cancelled.remove(&key) {
            self.world.cancel_change(&call.step);
            return Ok(());
        }
        let retried = self.nodes.iter().any(|node| node.checker.was_retried(&call.step));
        let result = self.world.apply(self.now, call, term, retried)?;
        self.trace.record(self.now, "happens", || {
            format!("{:?} of {} under {}: {result:?}", call.phase, call.step, call.epoch)
        });
        self.trace.count(match result {
            ApplyResult::Accepted => "change happened",
            ApplyResult::FencedOff => "change fenced off",
            ApplyResult::AcceptedStale => "overtaken change at a target that holds no epoch",
        });
        if !self.nodes.iter().any(|node| node.incarnation == incarnation) {
            self.trace.count("change after a crash");
        }
        Ok(())
    }
}
