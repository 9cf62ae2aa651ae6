//! The test double of a cluster member's daemon shell: it campaigns, renews, appends and steps down. It uses the real
//! `Lease` to decide if it may act.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use failoverd_kernel::journal::cluster::adopt::next_term;
use failoverd_kernel::journal::cluster::campaign::may_campaign;
use failoverd_kernel::journal::cluster::lease::Lease;
use failoverd_kernel::model::*;
use failoverd_kernel::{Engine, EngineEffect, EngineEvent, StepDownReason};

use crate::sim::{Sim, SimEvent};
use crate::store::{LEASE_TTL_MS, Operation, Request, Response, Snapshot};
use crate::trace::{Violation, ensure};

/// Time after which an unanswered request is resent or abandoned.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Interval, in milliseconds of the member's own clock, at which it services its lease and requests.
const HEARTBEAT_MS: u64 = 250;
/// Time without any response after which the store counts as unreachable.
const STORE_UNREACHABLE_AFTER: Duration = Duration::from_secs(5);

/// A member's state outside its engine.
pub struct Shell {
    pub lease: Lease,
    grant: Option<(Term, u64)>,
    /// True once the engine has been notified that it is the leader.
    pub is_leader: bool,
    /// The engine's effects, in order, that are waiting for a journal write.
    pending_effects: VecDeque<EngineEffect>,
    append: Option<(Operation, MonoTime)>,
    pending_requests: BTreeMap<u64, (RequestKind, MonoTime)>,
    /// The time at which the lease was known to be acquired. A read sent after it returns the whole journal.
    acquired_at: MonoTime,
    last_response: MonoTime,
    started_at: MonoTime,
    /// The time since which the member has known that the lease is free.
    free_since: Option<MonoTime>,
    /// The store error last reported to the engine.
    store_error: Option<String>,
    /// The reason that the last read could not prove the journal complete.
    unproven: Option<String>,
    /// The time at which a write last found the store full.
    full_at: Option<MonoTime>,
    /// True if the last read proved the journal complete, which allows a campaign.
    is_complete: bool,
    /// The send time of the read up to which the member has all records.
    caught_up_at: Option<MonoTime>,
    /// The member's term in the journal. It can differ from the store's, because a restored store reuses revisions.
    term: Term,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    Campaign,
    Renew,
    Append { after: u64 },
    Read,
    Other,
}

impl Shell {
    pub fn new(now: MonoTime) -> Self {
        Self {
            lease: Lease::new(Duration::from_millis(LEASE_TTL_MS)),
            grant: None,
            is_leader: false,
            pending_effects: VecDeque::new(),
            append: None,
            pending_requests: BTreeMap::new(),
            acquired_at: now,
            last_response: now,
            started_at: now,
            free_since: None,
            store_error: None,
            unproven: None,
            full_at: None,
            is_complete: false,
            caught_up_at: None,
            term: Term::default(),
        }
    }

    pub fn can_lead(&self) -> bool {
        self.store_error.is_none() && self.unproven.is_none()
    }

    /// Drops all pending requests after a broken connection.
    pub fn forget_requests(&mut self) {
        self.pending_requests.clear();
        (self.free_since, self.is_complete) = (None, false);
    }

    /// Returns true if no journal write is pending.
    fn has_no_pending_write(&self) -> bool {
        self.append.is_none() && !self.pending_effects.iter().any(|effect| matches!(effect, EngineEffect::Journal(_)))
    }

    fn is_awaiting(&self, kind: RequestKind, now: MonoTime) -> bool {
        self.pending_requests
            .values()
            .any(|(pending_kind, sent)| *pending_kind == kind && now.since(*sent) < REQUEST_TIMEOUT)
    }

    fn last_sent(&self, kind: RequestKind) -> Option<MonoTime> {
        self.pending_requests.values().filter(|(pending_kind, _)| *pending_kind == kind).map(|(_, sent)| *sent).max()
    }
}

impl Sim {
    fn shell(&mut self) -> Option<&mut Shell> {
        self.nodes[self.current].shell.as_mut()
    }

    /// Sends a request to the store. It may be lost, delayed or duplicated.
    pub fn send_request(&mut self, operation: Operation) {
        self.requests += 1;
        let (number, now, node) = (self.requests, self.local_time().mono, self.current);
        let kind = match &operation {
            Operation::Campaign => RequestKind::Campaign,
            Operation::Renew { .. } => RequestKind::Renew,
            Operation::Append { after, .. } => RequestKind::Append { after: *after },
            Operation::Read { .. } => RequestKind::Read,
            Operation::Resign { .. } | Operation::RestoreRecords { .. } | Operation::WriteMarker => RequestKind::Other,
        };
        let incarnation = self.nodes[node].incarnation;
        if let Some(shell) = self.shell() {
            shell.pending_requests.retain(|_, (_, sent)| now.since(*sent) < Duration::from_secs(30));
            shell.pending_requests.insert(number, (kind, now));
        }
        let has_grant = self.shell().is_some_and(|shell| shell.grant.is_some());
        let publishes_info =
            self.case.store_faults.is_some() && kind == if has_grant { RequestKind::Renew } else { RequestKind::Read };
        let request = Request {
            number,
            incarnation,
            node,
            sent_at: self.now,
            record_count: publishes_info.then(|| self.local_record_count(node)),
            operation,
        };
        if self.case.link_cuts[node].iter().any(|link| link.to_store && link.is_cut(self.now)) {
            return self.trace.count("link to the store cut");
        }
        let wait = self.store_latency();
        if self.rng.chance(self.faults.store) {
            match self.rng.below(3) {
                0 => return self.trace.count("request lost"),
                1 => {
                    self.trace.count("request twice");
                    let duplicate_wait = wait + self.rng.between(10, 12_000);
                    self.schedule_after(duplicate_wait, SimEvent::Request(Box::new(request.clone())));
                }
                _ => {
                    self.trace.count("request late");
                    let delay = self.rng.between(500, 12_000);
                    return self.schedule_after(delay, SimEvent::Request(Box::new(request)));
                }
            }
        }
        self.schedule_after(wait, SimEvent::Request(Box::new(request)));
    }

    fn store_latency(&mut self) -> u64 {
        if self.rng.chance(self.faults.store) { self.rng.between(50, 900) } else { self.rng.between(2, 15) }
    }

    /// Handles a request at the store. The request is applied atomically, but its response may be lost.
    pub fn handle_request(&mut self, request: &Request) -> Result<(), Violation> {
        if self.case.quorum_lost.iter().any(|(from, to)| (*from..*to).contains(&self.now)) {
            self.trace.count("store without a quorum");
            return Ok(());
        }
        if request.sent_at < self.restored_at {
            return Ok(());
        }
        if self.case.store_faults.is_some() && matches!(request.operation, Operation::Append { .. }) {
            self.snapshots.push(self.store.clone());
        }
        let node = request.node;
        let name = self.nodes[node].name;
        let (response, new_records) = self.store.execute(self.now, name, request, &self.durable);
        if matches!(response, Response::Acquired { .. }) {
            self.trace.count("lease taken");
        }
        let is_routine = match &response {
            Response::Held { .. } | Response::Renewed => true,
            Response::Records { records, .. } => records.is_empty(),
            _ => false,
        };
        self.trace.record(self.now, "store", || match is_routine {
            true => String::new(),
            false => format!("{name} {:.160} => {:.60}", format!("{:?}", request.operation), format!("{response:?}")),
        });
        self.commit_appended(new_records)?;
        if self.case.link_cuts[node].iter().any(|link| !link.to_store && link.is_cut(self.now)) {
            self.trace.count("link from the store cut");
            return Ok(());
        }
        let wait = self.store_latency();
        if self.rng.chance(self.faults.store) {
            self.trace.count("answer of the store lost");
            if matches!(response, Response::Appended) {
                self.trace.count("append of unknown outcome");
            }
            return Ok(());
        }
        self.schedule_after(wait, SimEvent::Response(request.incarnation, request.number, Box::new(response)));
        Ok(())
    }

    /// Services the member's lease and pending requests.
    pub fn heartbeat(&mut self, incarnation: u64) -> Result<(), Violation> {
        let wait = HEARTBEAT_MS * 1_000 / self.nodes[self.current].clock.rate;
        self.schedule_after(wait, SimEvent::Heartbeat(incarnation));
        let now = self.local_time().mono;
        let has_engine = self.nodes[self.current].engine.is_some();
        let seq = self.nodes[self.current].checker.durable_ledger.seq;
        let has_store_faults = self.case.store_faults.is_some();
        if has_store_faults && !has_engine && self.shell().is_some() {
            let copy = self.durable[..seq as usize].to_vec();
            return self.boot_member(&copy);
        }
        let Some(shell) = self.shell() else { return Ok(()) };
        if !has_engine {
            if !shell.is_awaiting(RequestKind::Read, now) {
                self.send_request(Operation::Read { after: 0 });
            }
            return Ok(());
        }
        let is_full = shell.full_at.is_some_and(|at| now.since(at) < STORE_UNREACHABLE_AFTER);
        let store_error = match now.since(shell.last_response) > STORE_UNREACHABLE_AFTER {
            true => Some("no answer".to_owned()),
            false if is_full => Some(format!("it is full: {}", crate::store_faults::REMEDY)),
            false => shell.unproven.clone(),
        };
        if store_error != shell.store_error {
            // The engine pages for the first error, and the shell pages for later ones.
            if let (Some(_), Some(reason)) =
                (std::mem::replace(&mut shell.store_error, store_error.clone()), &store_error)
            {
                self.follow_advice(reason);
            }
            self.trace.count("store out of reach");
            self.deliver_event(EngineEvent::StoreReached { trouble: store_error })?;
        }
        let Some(shell) = self.shell() else { return Ok(()) };
        let Some((_, lease)) = shell.grant else {
            let due = |newest: Option<MonoTime>, interval| newest.is_none_or(|sent| now.since(sent) >= interval);
            let free_for = shell.free_since.map_or(Duration::ZERO, |since| now.since(since));
            let ttl = Duration::from_millis(LEASE_TTL_MS);
            let is_eligible =
                may_campaign(ttl, now.since(shell.started_at), free_for) && (shell.is_complete || !has_store_faults);
            let campaign = is_eligible && due(shell.last_sent(RequestKind::Campaign), REQUEST_TIMEOUT);
            let read = due(shell.last_sent(RequestKind::Read), Duration::from_millis(400));
            if campaign && !self.should_yield() {
                self.send_request(Operation::Campaign);
            }
            if read {
                self.send_request(Operation::Read { after: seq });
            }
            return Ok(());
        };
        if let Err(reason) = shell.lease.may_act(now) {
            return self.step_down(&reason.to_string());
        }
        let resend = shell
            .append
            .as_ref()
            .filter(|(_, sent)| now.since(*sent) >= REQUEST_TIMEOUT)
            .map(|(operation, _)| operation.clone());
        let renew =
            shell.last_sent(RequestKind::Renew).is_none_or(|sent| now.since(sent) >= shell.lease.renewal_interval());
        let needs_read =
            (!shell.is_leader || (has_store_faults && renew)) && !shell.is_awaiting(RequestKind::Read, now);
        if renew {
            self.send_request(Operation::Renew { lease });
        }
        if needs_read {
            self.send_request(Operation::Read { after: seq });
        }
        if let Some(operation) = resend {
            self.trace.count("append sent again");
            if let Some((_, sent)) = self.shell().and_then(|shell| shell.append.as_mut()) {
                *sent = now;
            }
            self.send_request(operation);
        }
        Ok(())
    }

    /// Handles a response from the store.
    pub fn handle_response(&mut self, number: u64, response: Response) -> Result<(), Violation> {
        let now = self.local_time().mono;
        let Some(shell) = self.nodes[self.current].shell.as_mut() else { return Ok(()) };
        let Some((kind, sent)) = shell.pending_requests.remove(&number) else { return Ok(()) };
        shell.last_response = now;
        match &response {
            Response::Held { .. } | Response::Records { snapshot: Snapshot { leader: Some(_), .. }, .. } => {
                shell.free_since = None
            }
            Response::Records { .. } => drop(shell.free_since.get_or_insert(now)),
            _ => {}
        }
        match response {
            Response::Acquired { term, lease } if shell.grant.is_none() => {
                shell.lease.on_acquired(term, sent);
                shell.grant = Some((term, lease));
                shell.acquired_at = now;
                let seq = self.nodes[self.current].checker.durable_ledger.seq;
                self.send_request(Operation::Read { after: seq });
            }
            // A superseded second campaign won a lease. That lease is never renewed.
            Response::Acquired { .. } | Response::Done => {}
            Response::Full => {
                shell.full_at = Some(now);
                self.trace.count("store full");
                self.resign();
                return self.step_down(&format!("it is full: {}", crate::store_faults::REMEDY));
            }
            Response::Held { by } => return self.deliver_event(EngineEvent::Follows { leader: Some(by.into()) }),
            Response::Renewed => {
                if let Some((term, _)) = shell.grant {
                    shell.lease.on_renewed(term, sent);
                }
            }
            Response::NoSuchLease if shell.grant.is_some() && kind == RequestKind::Renew => {
                return self.step_down("no such lease");
            }
            Response::NoSuchLease => {}
            Response::Appended => {
                // The response to a duplicated append may arrive after the next append was sent.
                let is_pending = matches!(&shell.append, Some((Operation::Append { after, .. }, _)) if kind == RequestKind::Append { after: *after });
                return if is_pending { self.on_appended() } else { Ok(()) };
            }
            Response::CompareFailed if shell.append.is_some() => {
                return self.step_down("the journal was written by another");
            }
            Response::CompareFailed => {}
            Response::Records { records, snapshot } => return self.on_journal_read(records, &snapshot, sent),
        }
        Ok(())
    }

    fn on_appended(&mut self) -> Result<(), Violation> {
        let Some(shell) = self.shell() else { return Ok(()) };
        let Some((Operation::Append { records, .. }, _)) = shell.append.take() else { return Ok(()) };
        for record in &records {
            self.nodes[self.current].checker.on_durable(record)?;
        }
        if self.now < crate::setup::FAULTS_END_MS && self.rng.chance(self.faults.crash / 4) {
            self.crash("crash after an append");
            return Ok(());
        }
        self.drain_effects()?;
        if self.faults_stopped { self.end_pause() } else { Ok(()) }
    }

    /// Handles the result of a journal read, which holds the whole journal or its new records.
    fn on_journal_read(
        &mut self,
        records: Vec<JournalRecord>,
        snapshot: &Snapshot,
        sent: MonoTime,
    ) -> Result<(), Violation> {
        let (now, has_store_faults) = (self.local_time(), self.case.store_faults.is_some());
        if self.nodes[self.current].engine.is_none() {
            return self.boot_member(&records);
        }
        let is_restored = self.detects_restore(snapshot);
        let node = &mut self.nodes[self.current];
        let known_seq = node.checker.durable_ledger.seq;
        let Some(shell) = node.shell.as_mut() else { return Ok(()) };
        if shell.grant.is_some() && (snapshot.end < snapshot.after || (is_restored && !shell.is_leader)) {
            self.resign();
            return self.step_down("the store was set back");
        }
        if shell.is_leader {
            if is_restored && snapshot.leader == Some(node.name) && shell.lease.may_act(now.mono).is_ok() {
                self.send_request(Operation::WriteMarker);
            }
            return Ok(());
        }
        let leaderless = shell.free_since.map_or(Duration::ZERO, |since| now.mono.since(since));
        let max_age = shell.caught_up_at.replace(sent).filter(|_| has_store_faults).map(|at| now.mono.since(at));
        let records: Vec<JournalRecord> = records.into_iter().filter(|record| record.seq > known_seq).collect();
        // This read has the whole journal, since no other member can have appended after the lease was acquired.
        let term = shell.grant.map(|(term, _)| term).filter(|_| shell.lease.may_act(now.mono).is_ok());
        let takes_over = term.filter(|_| sent >= shell.acquired_at);
        if !records.is_empty() {
            self.nodes[self.current].checker.on_replicated(now, &records, max_age)?;
            self.deliver_event(EngineEvent::Replicated { records, within: max_age })?;
            self.check_ledger_if_idle()?;
        }
        let Some(term) = takes_over else {
            let completeness = if has_store_faults && snapshot.leader.is_none() {
                self.check_journal_complete(snapshot, leaderless)
            } else {
                Ok(false)
            };
            if let Some(shell) = self.shell() {
                (shell.is_complete, shell.unproven) = (completeness == Ok(true), completeness.err());
            }
            return self.deliver_event(EngineEvent::Follows { leader: snapshot.leader.map(Into::into) });
        };
        let term = term.max(next_term(&self.nodes[self.current].checker.durable_ledger));
        if let Some(shell) = self.shell() {
            (shell.is_leader, shell.term) = (true, term);
        }
        self.trace.count("took over");
        self.nodes[self.current].checker.on_elected(now);
        self.deliver_event(EngineEvent::Leads { term })?;
        self.end_pause()
    }

    /// Starts a new incarnation as a follower, from the whole journal.
    fn boot_member(&mut self, records: &[JournalRecord]) -> Result<(), Violation> {
        let now = self.local_time();
        let settings = self.mutation.mutate_settings(self.nodes[self.current].settings.clone());
        let engine = Engine::from_records(settings, records, now);
        let mut engine = engine.map_err(|illegal| Violation::new("S12", illegal.to_string()))?;
        engine.join();
        let (incarnation, name) = (self.nodes[self.current].incarnation, self.nodes[self.current].name);
        self.trace
            .record(self.now, "begin", || format!("{name}, life {incarnation}, follows from record {}", records.len()));
        let node = &mut self.nodes[self.current];
        node.checker.load_journal(records)?;
        node.checker.on_start(now);
        let effects = engine.start(now, "sim");
        node.engine = Some(engine);
        self.enqueue_effects(effects)?;
        let format = if self.case.is_upgraded { JournalFormat::Typed as u32 } else { self.case.journal_format };
        self.deliver_event(EngineEvent::JournalReadable { format })
    }

    /// Queues the engine's effects. Each is executed in order, once the records before it are durable (S2).
    pub fn enqueue_effects(&mut self, effects: Vec<EngineEffect>) -> Result<(), Violation> {
        if let Some(shell) = self.shell() {
            shell.pending_effects.extend(effects);
        }
        self.drain_effects()
    }

    fn drain_effects(&mut self) -> Result<(), Violation> {
        let incarnation = self.nodes[self.current].incarnation;
        while self.nodes[self.current].incarnation == incarnation {
            let (after, now) = (self.nodes[self.current].checker.durable_ledger.seq, self.local_time().mono);
            let Some(shell) = self.shell() else { return Ok(()) };
            if shell.append.is_some() {
                return Ok(());
            }
            let Some(effect) = shell.pending_effects.pop_front() else { break };
            let is_external = matches!(effect, EngineEffect::Journal(_) | EngineEffect::Call(_));
            if let EngineEffect::Journal(records) = effect {
                let Some((term, _)) = shell.grant else {
                    return Err(Violation::new("S3", "one that does not lead writes".to_owned()));
                };
                let operation = Operation::Append { term, after, records };
                shell.append = Some((operation.clone(), now));
                self.send_request(operation);
            } else {
                self.dispatch_one(effect)?;
            }
            if is_external && self.now < crate::setup::FAULTS_END_MS && self.rng.chance(self.faults.crash / 4) {
                self.crash("crash between effects");
            }
        }
        self.check_ledger_if_idle()
    }

    /// Checks that the engine's ledger equals the durable one if no write is pending.
    fn check_ledger_if_idle(&self) -> Result<(), Violation> {
        let node = &self.nodes[self.current];
        match (&node.engine, &node.shell) {
            (Some(engine), Some(shell)) if shell.has_no_pending_write() => {
                node.checker.check_ledger_matches(engine.ledger())
            }
            _ => Ok(()),
        }
    }

    /// Gives up leadership.
    pub fn step_down(&mut self, reason: &str) -> Result<(), Violation> {
        let now = self.local_time();
        let name = self.nodes[self.current].name;
        let node = &mut self.nodes[self.current];
        let (Some(shell), Some(engine)) = (node.shell.as_mut(), node.engine.as_mut()) else { return Ok(()) };
        shell.lease.on_lost();
        shell.grant = None;
        shell.pending_effects.clear();
        shell.append = None;
        if !std::mem::replace(&mut shell.is_leader, false) {
            return Ok(());
        }
        let effects =
            engine.resign(now, node.checker.durable_ledger.clone(), &StepDownReason::Lost { why: reason.to_owned() });
        node.checker.on_step_down(now);
        self.trace.record(self.now, "steps down", || format!("{name}: {reason}"));
        self.trace.count("stepped down");
        for effect in effects {
            ensure(!matches!(effect, EngineEffect::Journal(_) | EngineEffect::Call(_)), "S3", || {
                format!("{name} steps down, and wants {effect:?}")
            })?;
            self.dispatch_one(effect)?;
        }
        self.check_ledger_if_idle()
    }

    /// Checks that at most one member may act at any time (S3), and that this member holds the store's leader key.
    pub fn check_leaders(&mut self) -> Result<(), Violation> {
        let mut acting = None;
        for node in &self.nodes {
            let Some(shell) = &node.shell else { return Ok(()) };
            let Ok(term) = shell.lease.may_act(node.clock.mono(self.now)) else { continue };
            if let Some((other, _)) = acting.replace((node.name, term)) {
                return Err(Violation::new("S3", format!("{other} and {} may act at once", node.name)));
            }
        }
        // A leader learns of a restore with its next renewal.
        let is_restored = self.restored_at > 0 && self.now < self.restored_at + LEASE_TTL_MS;
        let Some((name, term)) = acting.filter(|_| !is_restored) else { return Ok(()) };
        let holder = self.store.holder(self.now);
        ensure(holder.is_some_and(|holder| holder.term == term), "S3", || {
            format!("{name} may act in term {term}, and the store says {holder:?}")
        })
    }

    /// Returns this member's term if its lease allows a call, or the reason that it does not. Returns `None` for a
    /// single daemon.
    pub fn lease_status(&mut self) -> Option<Result<Term, String>> {
        let now = self.local_time().mono;
        let shell = self.shell()?;
        Some(shell.lease.may_act(now).map(|_| shell.term).map_err(|reason| reason.to_string()))
    }

    /// Releases the lease, if this member holds it.
    pub fn resign(&mut self) {
        if let Some((term, _)) = self.shell().and_then(|shell| shell.grant) {
            self.trace.count("resigned");
            self.send_request(Operation::Resign { term });
        }
    }
}
