//! The simulated daemon around an engine: delivers events, executes effects, writes the journal, crashes and restarts.

use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::{Engine, EngineEffect, EngineEvent, StepDownReason};

use crate::check::GroundTruth;
use crate::member::Shell;
use crate::mutation::Mutation;
use crate::setup::{FAULTS_END_MS, NARROW, PRIMARY_PROBES};
use crate::sim::{Sim, SimEvent};
use crate::trace::{Violation, ensure};

impl Sim {
    /// Delivers an event to the engine and executes its effects.
    pub fn deliver_event(&mut self, event: EngineEvent) -> Result<(), Violation> {
        let now = self.local_time();
        let node = &self.nodes[self.current];
        if node.engine.is_none() {
            return Ok(());
        }
        if node.frozen_until.is_some() {
            let incarnation = node.incarnation;
            self.schedule_after(0, SimEvent::Deliver(incarnation, Box::new(event)));
            return Ok(());
        }
        let description = if self.trace.verbose { self.describe_event(&event) } else { String::new() };
        self.trace.record(self.now, event_kind(&event), || description);
        let node = &mut self.nodes[self.current];
        node.checker.on_event(now, &event);
        let in_precheck = matches!(&event, EngineEvent::Probed { probe, .. } if PRIMARY_PROBES.contains(&probe.as_str()))
            && node.checker.durable_ledger.active_runs().next().is_some();
        let is_command = matches!(event, EngineEvent::Command { .. });
        let Some(event) = self.mutation.mutate_event(event, in_precheck) else { return Ok(()) };
        let Some(engine) = &mut self.nodes[self.current].engine else { return Ok(()) };
        let effects = engine.process(now, event);
        if is_command {
            self.check_command_journaled(&effects)?;
        }
        if self.checkpoint_interval.is_some_and(|interval| self.trace.events.is_multiple_of(interval)) {
            self.restore_from_checkpoint(&effects);
        }
        self.dispatch(effects)
    }

    /// Checks S13: a deciding daemon journals every command before it replies.
    fn check_command_journaled(&mut self, effects: &[EngineEffect]) -> Result<(), Violation> {
        let reply = effects.iter().position(|effect| matches!(effect, EngineEffect::Reply(_)));
        let is_command_record = |effect: &EngineEffect| {
            matches!(effect, EngineEffect::Journal(records)
                if records.iter().any(|record| matches!(record.entry, JournalEntry::Command { .. })))
        };
        let before = &effects[..reply.unwrap_or(effects.len())];
        let refused = matches!(reply.map(|index| &effects[index]), Some(EngineEffect::Reply(Err(reason))) if reason.code == "not_leading");
        if refused {
            self.trace.count("command: not leading");
        }
        let decides = self.nodes[self.current].is_deciding();
        ensure(refused != decides, "S13", || format!("it decides: {decides}, and answers {reply:?}"))?;
        ensure(refused || before.iter().any(is_command_record), "S13", || "a command that is not in the journal".into())
    }

    /// Replaces the engine with one restored from its checkpoint, as a replay does.
    fn restore_from_checkpoint(&mut self, effects: &[EngineEffect]) {
        if self.nodes[self.current].shell.is_some() {
            return;
        }
        let (now, Some(engine)) = (self.local_time(), self.nodes[self.current].engine.take()) else { return };
        let json = serde_json::to_vec(&engine.checkpoint(now, "sim")).expect("it has JSON");
        let mut records = self.durable.clone();
        for effect in effects {
            if let EngineEffect::Journal(new) = effect {
                records.extend(new.iter().cloned());
            }
        }
        let checkpoint = serde_json::from_slice(&json).expect("it is read again");
        self.nodes[self.current].engine =
            Some(Engine::from_checkpoint(checkpoint, &records).expect("the journal follows"));
    }

    fn dispatch(&mut self, mut effects: Vec<EngineEffect>) -> Result<(), Violation> {
        self.mutation.mutate_effects(&mut effects);
        let (now, truth) = (self.local_time(), self.ground_truth());
        for effect in &effects {
            let check = &mut self.nodes[self.current].checker;
            match effect {
                EngineEffect::Journal(records) => {
                    records.iter().try_for_each(|record| check.check_record(now, record, truth))?;
                }
                EngineEffect::Call(call) => check.check_call_decision(now, call)?,
                _ => {}
            }
        }
        if self.nodes[self.current].shell.is_some() {
            return self.enqueue_effects(effects);
        }
        let mut written = false;
        for effect in effects {
            let is_external = matches!(effect, EngineEffect::Journal(_) | EngineEffect::Call(_));
            if is_external && self.now < FAULTS_END_MS && self.rng.chance(self.faults.crash / 4) {
                self.crash("crash between effects");
                return Ok(());
            }
            match effect {
                EngineEffect::Journal(records) if !self.write_to_disk(&records)? => return Ok(()),
                EngineEffect::Journal(_) => written = true,
                effect => self.dispatch_one(effect)?,
            }
        }
        match &self.nodes[self.current].engine {
            Some(engine) if written => self.nodes[self.current].checker.check_ledger_matches(engine.ledger()),
            _ => Ok(()),
        }
    }

    /// Writes records to a single daemon's disk. If the write fails, the daemon exits and false is returned.
    fn write_to_disk(&mut self, records: &[JournalRecord]) -> Result<bool, Violation> {
        let fails = self.now < FAULTS_END_MS && self.rng.chance(self.faults.disk);
        let is_persisted = !fails || self.rng.chance(400);
        if is_persisted {
            for record in records {
                self.commit_record(record.clone())?;
                self.nodes[0].checker.on_durable(record)?;
            }
        }
        if !fails {
            return Ok(true);
        }
        self.crash(if is_persisted { "a write that failed took place" } else { "a write failed" });
        if !is_persisted && self.rng.chance(500) {
            self.nodes[0].full_until = self.now + self.rng.between(5_000, 30_000);
        }
        Ok(false)
    }

    /// Adds a record to the durable journal. The daemon may not know yet that it is durable.
    pub fn commit_record(&mut self, record: JournalRecord) -> Result<(), Violation> {
        self.trace.record(self.now, "journal", || format!("{:?}", record.entry));
        if let Some(transcript) = &mut self.transcript {
            transcript.add_record(self.now, &record);
        }
        self.count_record(&record);
        self.ledger.apply_record(&record).map_err(|illegal| Violation::new("S12", illegal.to_string()))?;
        self.durable.push(record);
        let active: Vec<&ServiceName> = self.ledger.active_runs().map(|run| &run.service).collect();
        if active.len() > 1 {
            self.trace.count("runs side by side");
        }
        let max_active = if self.case.journal_format == 1 { 1 } else { usize::MAX };
        ensure(active.len() <= max_active, "S12", || {
            format!("runs side by side, which a member cannot read: {active:?}")
        })?;
        let services: std::collections::BTreeSet<&ServiceName> = active.iter().copied().collect();
        ensure(services.len() == active.len(), "S1", || format!("several runs of one service are active: {active:?}"))
    }

    pub fn dispatch_one(&mut self, effect: EngineEffect) -> Result<(), Violation> {
        match effect {
            EngineEffect::Call(call) => {
                let name = self.nodes[self.current].name;
                self.trace.record(self.now, "call", || {
                    format!("{name}: {:?} {} attempt {} epoch {}", call.phase, call.step, call.attempt, call.epoch)
                });
                let changes = matches!(call.phase, Phase::Apply | Phase::Compensate);
                if changes && self.lease_status().is_some_and(|lease| lease.is_err()) {
                    // The intent was journaled, but the acknowledgement arrived too late.
                    return self.send_change(call);
                }
                self.nodes[self.current].checker.check_call(&call)?;
                self.start_call(call);
            }
            EngineEffect::Notify(notice) => {
                self.trace.record(self.now, "notice", || notice.subject.clone());
                if let Some(transcript) = &mut self.transcript {
                    transcript.add_notice(self.now, &notice);
                }
                self.nodes[self.current].checker.on_notice(&notice);
                if notice.importance == Importance::Page {
                    self.follow_advice(&notice.subject);
                }
            }
            EngineEffect::ProbeNow(probe) => self.run_probe(&probe),
            EngineEffect::Cancel(call) => self.trace.record(self.now, "cancel", || format!("{call:?}")),
            EngineEffect::HandOver { why: reason, .. } => {
                self.trace.count(if reason == StepDownReason::Blind { "handed over blind" } else { "handed over" });
                self.resign();
                return self.step_down("handed over");
            }
            EngineEffect::Journal(_) | EngineEffect::Pace { .. } | EngineEffect::Reply(_) => {}
            other => unreachable!("the simulator cannot execute {other:?}"),
        }
        Ok(())
    }

    fn ground_truth(&self) -> GroundTruth {
        let down_since = self.case.outages.down_since(self.now);
        let loss = Duration::from_millis(down_since.map_or(0, |at| self.true_loss(at)));
        GroundTruth { down_since: down_since.map(|at| self.nodes[self.current].clock.mono(at)), loss }
    }

    pub fn crash(&mut self, cause: &'static str) {
        let node = &mut self.nodes[self.current];
        if node.engine.take().is_none() {
            return;
        }
        let (dead_incarnation, name) = (node.incarnation, node.name);
        self.trace.count(cause);
        self.trace.record(self.now, cause, || format!("{name}, at record {}", self.durable.len()));
        if let Some(transcript) = &mut self.transcript {
            transcript.add_crash(self.now, name, cause);
        }
        self.incarnations += 1;
        let node = &mut self.nodes[self.current];
        (node.incarnation, node.shell, node.frozen_until) = (self.incarnations, None, None);
        node.checker.on_crash();
        let in_flight: Vec<(u64, CallId)> =
            self.in_flight.keys().filter(|(incarnation, _)| *incarnation == dead_incarnation).copied().collect();
        for key in in_flight {
            self.in_flight.remove(&key);
            // The request may have left before the daemon died, or not.
            if self.rng.chance(500) {
                self.cancelled.insert(key);
            }
        }
        if self.mutation == Mutation::ShortJournal {
            self.durable.truncate(self.durable.len().saturating_sub(3));
        }
        let wait = self.rng.between(100, 15_000);
        self.schedule_after(wait, SimEvent::Restart(self.current));
    }

    /// Freezes the daemon for a random time and returns that time in milliseconds.
    pub fn freeze(&mut self, cause: &'static str) -> u64 {
        let node = &mut self.nodes[self.current];
        if node.engine.is_none() || node.frozen_until.is_some() {
            return 0;
        }
        let frozen_ms = self.rng.between(1_000, 40_000);
        let name = node.name;
        node.frozen_until = Some(self.now + frozen_ms);
        self.trace.count(cause);
        self.trace.record(self.now, cause, || format!("{name}, for {frozen_ms} ms"));
        self.schedule_after(frozen_ms, SimEvent::Thaw(self.current, self.now));
        frozen_ms
    }

    pub fn thaw(&mut self, node: usize, since: u64) -> Result<(), Violation> {
        self.current = node;
        // The daemon may have been killed while frozen.
        if self.nodes[node].frozen_until != Some(self.now) {
            return Ok(());
        }
        self.nodes[node].frozen_until = None;
        if let Some(reason) = self.lease_status().and_then(Result::err).filter(|_| self.nodes[node].is_deciding()) {
            self.trace.count("woke up after its lease");
            self.trace.record(self.now, "wakes", || reason);
        }
        let rate = self.nodes[node].clock.rate;
        self.deliver_event(EngineEvent::Stalled { by: Duration::from_millis((self.now - since) * rate / 1_000) })?;
        self.end_pause()
    }

    /// Starts a graceful shutdown: the daemon waits for its in-flight calls, then exits.
    pub fn shut_down(&mut self) -> Result<(), Violation> {
        if self.nodes[self.current].engine.is_none() {
            return Ok(());
        }
        self.trace.count("ending");
        let incarnation = self.nodes[self.current].incarnation;
        self.deliver_event(EngineEvent::Ending)?;
        if incarnation == self.nodes[self.current].incarnation {
            let wait = self.rng.between(500, 10_000);
            self.schedule_after(wait, SimEvent::Exit(incarnation));
        }
        Ok(())
    }

    pub fn restart(&mut self) -> Result<(), Violation> {
        let now = self.local_time();
        let node = &mut self.nodes[self.current];
        if self.now < node.full_until {
            let wait = node.full_until - self.now;
            self.trace.count("disk full");
            self.schedule_after(wait, SimEvent::Restart(self.current));
            return Ok(());
        }
        if self.case.members > 1 {
            self.incarnations += 1;
            (node.incarnation, node.shell) = (self.incarnations, Some(Shell::new(now.mono)));
            self.schedule_after(0, SimEvent::Heartbeat(self.incarnations));
            return Ok(());
        }
        let settings = self.mutation.mutate_settings(node.settings.clone());
        let engine = Engine::from_records(settings, &self.durable, now);
        let mut engine = engine.map_err(|illegal| Violation::new("S12", illegal.to_string()))?;
        if !self.case.is_upgraded {
            engine.set_readable_format(JournalFormat::SkippedEpochs);
        }
        let incarnation = node.incarnation;
        self.trace.record(self.now, "begin", || format!("life {incarnation} from record {}", self.durable.len()));
        node.checker.on_start(now);
        if self.case.synchronous_until.is_some() {
            self.trace.count("commits wait");
        }
        let effects = engine.start(now, "sim");
        node.engine = Some(engine);
        self.dispatch(effects)?;
        self.end_pause()
    }

    /// Formats an event as one line. Returns an empty string if the event does not change a probe's health.
    fn describe_event(&mut self, event: &EngineEvent) -> String {
        let node = &mut self.nodes[self.current];
        let (source, health, started_at) = match event {
            EngineEvent::Probed { probe, started, observation } => (probe.to_string(), observation.health(), started),
            EngineEvent::PeerVote { vantage, probe, health, seen, .. } => {
                (format!("{vantage}: {probe}"), *health, seen)
            }
            EngineEvent::Follows { .. } => return String::new(),
            EngineEvent::Replicated { records, .. } => return format!("{}: {} records", node.name, records.len()),
            other => return format!("{}: {other:?}", node.name),
        };
        if node.traced_health.insert(source.clone(), health) == Some(health) {
            return String::new();
        }
        format!("{}: {source} is {health}, began {:.3}", node.name, started_at.0 as f64 / 1e9)
    }

    fn count_record(&mut self, record: &JournalRecord) {
        let label = match &record.entry {
            JournalEntry::RunStarted { purpose: Purpose::Automatic, scenario, .. } if scenario.as_str() == NARROW => {
                "run: narrow"
            }
            JournalEntry::RunStarted { purpose: Purpose::Automatic, .. } => "run: automatic",
            JournalEntry::RunStarted { purpose: Purpose::Approved { without_quorum: Some(_), .. }, .. } => {
                "run: approved without a quorum"
            }
            JournalEntry::RunStarted { purpose: Purpose::Approved { .. }, .. } => "run: approved",
            JournalEntry::RunStarted { purpose: Purpose::NoAnswer, .. } => "run: no answer",
            JournalEntry::RunStarted { purpose: Purpose::Manual { .. }, .. } => "run: manual",
            JournalEntry::LeaderChanged { epoch: Some(_), more: 1.., .. } => "several runs taken over",
            JournalEntry::LeaderChanged { epoch: Some(_), .. } => "run taken over by another leader",
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::Flapping { .. }), .. } => "held for flapping",
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::NoQuorum { .. }), .. } => {
                "held for want of a quorum"
            }
            JournalEntry::RunEnded { result: RunResult::Done, .. } => "run done",
            JournalEntry::RunEnded { result: RunResult::Aborted, .. } => "run aborted",
            JournalEntry::RunAborting { compensate: false, .. } => "last look in vain",
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::ExplainedBy { .. }), .. } => "held: explained",
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::Correlating { .. }), .. } => {
                "held: correlating"
            }
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::LowerLayersFirst { .. }), .. } => {
                "held: lower layers"
            }
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::AfterService { .. }), .. } => {
                "held: after a service"
            }
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::ServiceStuck { .. }), .. } => {
                "held: a service is stuck"
            }
            JournalEntry::Decided { decision: PolicyDecision::Hold(Hold::TooManyAtOnce { .. }), .. } => {
                "held: too many at once"
            }
            JournalEntry::ExtentSeen { .. } => "extent grew",
            JournalEntry::StepParked { .. } => "step parked",
            JournalEntry::ReplicationSeen { .. } => "replication seen anew",
            JournalEntry::CompensationEnded { .. } => "step undone",
            JournalEntry::StepIntent { step, .. } => {
                if !step.as_str().ends_with("tell") {
                    self.first_intent.get_or_insert(self.now);
                }
                return;
            }
            _ => return,
        };
        self.trace.count(label);
    }
}

fn event_kind(event: &EngineEvent) -> &'static str {
    match event {
        EngineEvent::Probed { .. } => "observed",
        EngineEvent::PeerVote { .. } => "vote",
        EngineEvent::Ballot { .. } => "ballot",
        EngineEvent::Tick => "tick",
        EngineEvent::Outcome { .. } => "outcome",
        EngineEvent::Command { .. } | EngineEvent::QueuedCommand { .. } => "command",
        EngineEvent::Stalled { .. } => "stalled",
        EngineEvent::Reload(_) => "reload",
        EngineEvent::StateInDoubt { .. } => "doubt",
        EngineEvent::Refused { .. } => "refused",
        EngineEvent::Ending => "ending",
        EngineEvent::Leads { .. } | EngineEvent::LeadsApart { .. } => "leads",
        EngineEvent::Follows { .. } => "follows",
        EngineEvent::Replicated { .. } => "replicated",
        EngineEvent::StoreReached { .. } => "store reached",
        EngineEvent::JournalReadable { .. } => "journal readable",
        other => unreachable!("the simulator sends no {other:?}"),
    }
}
