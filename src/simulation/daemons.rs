//! The daemons of a simulation: the one that leads, another member of its cluster, and one with a journal of its own.
//!
//! Their store never fails. The kernel's own simulator has disks, leases and etcd.

use std::time::Duration;

use super::model::Model;
use super::script::DaemonEvent;
use super::session::{Session, Watcher};
use super::world::{Seat, World};
use crate::backtest::driver::{Driver, Evaluation, NEVER};
use kernel::journal::state::ledger::{IllegalRecord, Ledger};
use kernel::model::{JournalFormat, JournalRecord, MonoTime, Now, ServiceName, Settings, StepDownReason, Term};
use kernel::{ActionFacts, Answer, Engine, EngineEvent, Refusal};

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Setup {
    /// One daemon that never restarts, so its records need not be kept.
    #[default]
    Immortal,
    Alone,
    /// Two members, which can both read this format.
    Cluster(JournalFormat),
}

impl Setup {
    /// Returns the setup in which anything can happen to the daemons.
    pub(super) fn complete(model: &Model) -> Self {
        if model.layout.members.is_empty() { Self::Alone } else { Self::Cluster(JournalFormat::Typed) }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum JournalError {
    #[error(transparent)]
    Encoding(#[from] serde_json::Error),
    #[error(transparent)]
    Illegal(#[from] IllegalRecord),
}

/// The reason that the leader does not run.
#[derive(Clone)]
enum Absence {
    Frozen(Duration),
    /// It will start from this state.
    Stopped(Box<Ledger>),
}

struct Daemon {
    seat: Seat,
    driver: Driver,
    /// `None` for a follower, which has the leader's.
    journal: Option<Vec<JournalRecord>>,
}

fn action_facts() -> ActionFacts {
    ActionFacts::new(|_| Vec::new(), providers::registry::touches).with_record_ttl(providers::registry::record_ttl)
}

impl Daemon {
    fn new(seat: Seat, mut engine: Engine, journal: Option<Vec<JournalRecord>>, now: Now) -> Self {
        engine.set_action_facts(action_facts());
        let mut driver = Driver::with_engine(engine, now, Evaluation::Batched);
        // All probes start together, so that each round is evaluated once.
        for probe in 0..driver.engine().settings().probes.len() {
            if driver.engine().settings().probes[probe].window.is_none() {
                driver.schedule(probe, Duration::ZERO);
            }
        }
        Self { seat, driver, journal }
    }

    fn drive<T>(
        &mut self,
        world: &mut World<'_>,
        watcher: &mut dyn Watcher,
        work: impl FnOnce(&mut Driver, &mut Session<'_, '_>) -> T,
    ) -> T {
        work(&mut self.driver, &mut Session { seat: &self.seat, journal: self.journal.as_mut(), world, watcher })
    }

    fn send(
        &mut self,
        event: EngineEvent,
        world: &mut World<'_>,
        watcher: &mut dyn Watcher,
    ) -> Option<Result<Answer, Refusal>> {
        self.drive(world, watcher, |driver, session| driver.handle(event, session))
    }

    fn started(mut self, world: &mut World<'_>, watcher: &mut dyn Watcher) -> Self {
        self.drive(world, watcher, |driver, session| driver.begin(session));
        self
    }

    fn fork(&self) -> Option<Self> {
        let checkpoint = self.driver.engine().checkpoint(self.driver.now(), "");
        let mut engine = Engine::from_checkpoint(checkpoint, self.journal.as_ref()?).ok()?;
        engine.set_action_facts(action_facts());
        Some(Self { seat: self.seat.clone(), driver: self.driver.copy_with(engine), journal: self.journal.clone() })
    }
}

pub(super) struct Daemons {
    pub(super) setup: Setup,
    leader: Daemon,
    /// With the time at which it ends.
    absence: Option<(MonoTime, Absence)>,
    follower: Option<Daemon>,
    /// The number of records that the follower has.
    replicated: usize,
    term: u64,
    second: Option<Daemon>,
}

impl Daemons {
    /// Starts the daemons with an empty journal.
    pub(super) fn start(settings: Settings, setup: Setup, now: Now, world: &mut World<'_>) -> Self {
        let journal = if matches!(setup, Setup::Immortal) { None } else { Some(Vec::new()) };
        let mut start = |seat, settings, journal| {
            Daemon::new(seat, joined(Engine::from_ledger(settings, Ledger::default(), None, now), setup), journal, now)
                .started(world, &mut ())
        };
        let follower = matches!(setup, Setup::Cluster(_)).then(|| start(Seat::Follower, settings.clone(), None));
        let leader = start(Seat::Leader, settings, journal);
        let mut daemons = Self { setup, leader, absence: None, follower, replicated: 0, term: 0, second: None };
        daemons.elect_follower(world, &mut ());
        daemons
    }

    /// Returns a copy to which nothing will happen, and which so needs no follower.
    pub(super) fn fork(&self) -> Option<Self> {
        if self.is_absent() {
            return None;
        }
        let second = self.second.as_ref().and_then(Daemon::fork);
        Some(Self { leader: self.leader.fork()?, absence: None, follower: None, second, ..*self })
    }

    /// Lets both members read another format.
    #[cfg(test)]
    pub(super) fn upgrade(&mut self, format: JournalFormat) {
        self.setup = Setup::Cluster(format);
        self.leader.driver.engine_mut().set_readable_format(format);
    }

    pub(super) fn engine(&self) -> &Engine {
        self.leader.driver.engine()
    }

    pub(super) fn now(&self) -> Now {
        self.leader.driver.now()
    }

    pub(super) fn records(&self) -> &[JournalRecord] {
        self.leader.journal.as_deref().unwrap_or_default()
    }

    pub(super) fn is_absent(&self) -> bool {
        self.absence.is_some()
    }

    /// Returns the next time at which a daemon does something.
    pub(super) fn next_due(&self) -> MonoTime {
        let leader = self.absence.as_ref().map_or_else(|| self.leader.driver.next_due(), |(end, _)| *end);
        leader.min(self.next_due_of_others())
    }

    fn next_due_of_others(&self) -> MonoTime {
        self.follower.iter().chain(&self.second).map(|other| other.driver.next_due()).min().unwrap_or(NEVER)
    }

    /// Advances the clock to `end`, or until the world interrupts.
    pub(super) fn run_until(&mut self, end: MonoTime, world: &mut World<'_>, watcher: &mut dyn Watcher) {
        loop {
            let next = self.next_due_of_others().min(end);
            match &self.absence {
                Some((back, _)) => self.leader.driver.skip_to(next.min(*back)),
                None => self.leader.drive(world, watcher, |driver, session| driver.run_until(next, session)),
            }
            let now = self.now().mono;
            for other in self.follower.iter_mut().chain(&mut self.second) {
                other.drive(world, watcher, |driver, session| driver.run_until(now, session));
            }
            self.replicate(world);
            match self.absence.take_if(|(back, _)| *back <= now) {
                Some((_, Absence::Frozen(by))) => drop(self.leader.send(EngineEvent::Stalled { by }, world, watcher)),
                Some((_, Absence::Stopped(ledger))) => self.restart(*ledger, world, watcher),
                None if now >= end || world.is_interrupted() => return,
                None => {}
            }
        }
    }

    fn replicate(&mut self, world: &mut World<'_>) {
        if let (Some(follower), Some(journal)) = (&mut self.follower, &self.leader.journal)
            && journal.len() > self.replicated
        {
            let records = journal[self.replicated..].to_vec();
            self.replicated = journal.len();
            follower.send(EngineEvent::Replicated { records, within: None }, world, &mut ());
        }
    }

    /// Returns the reply to a command, if the leader runs.
    pub(super) fn send_to_leader(
        &mut self,
        event: EngineEvent,
        world: &mut World<'_>,
        watcher: &mut dyn Watcher,
    ) -> Option<Result<Answer, Refusal>> {
        if self.is_absent() { None } else { self.leader.send(event, world, watcher) }
    }

    pub(super) fn send_to_members(&mut self, event: &EngineEvent, world: &mut World<'_>, watcher: &mut dyn Watcher) {
        self.send_to_leader(event.clone(), world, watcher);
        if let Some(follower) = &mut self.follower {
            follower.send(event.clone(), world, watcher);
        }
    }

    pub(super) fn receive_ballot(&mut self, ballot: EngineEvent) {
        let now = self.now();
        if let Some(follower) = &mut self.follower {
            follower.driver.engine_mut().defer(now, ballot.clone());
        }
        if !self.is_absent() {
            self.leader.driver.engine_mut().defer(now, ballot);
        }
    }

    pub(super) fn apply(
        &mut self,
        event: &DaemonEvent,
        world: &mut World<'_>,
        watcher: &mut dyn Watcher,
    ) -> Result<(), JournalError> {
        let now = self.now();
        self.replicate(world);
        match event {
            DaemonEvent::Frozen(_) | DaemonEvent::HandsOver if self.is_absent() => {}
            DaemonEvent::Frozen(time) => self.absence = Some((now.mono + *time, Absence::Frozen(*time))),
            DaemonEvent::Restarts(time) => {
                // The journal is read as it is stored.
                let records: Vec<JournalRecord> = serde_json::from_str(&serde_json::to_string(self.records())?)?;
                self.absence = Some((now.mono + *time, Absence::Stopped(Box::new(Ledger::from_records(&records)?))));
            }
            DaemonEvent::Reloads => {
                self.send_to_members(&EngineEvent::Reload(Box::new(self.engine().settings().clone())), world, watcher)
            }
            DaemonEvent::HandsOver if self.follower.is_none() => {}
            DaemonEvent::HandsOver => {
                let ledger = Ledger::from_records(self.records())?;
                drop(self.leader.driver.engine_mut().resign(now, ledger, &StepDownReason::ByHand));
                self.leader.driver.drop_calls();
                self.elect_follower(world, watcher);
            }
            DaemonEvent::RestoresState(age) => {
                let kept = self.records().iter().take_while(|record| now.wall.since(record.at) >= *age);
                self.replace_journal(kept.cloned().collect(), world, watcher)?;
            }
            DaemonEvent::Renames(service) => {
                self.replace_journal(with_former_name(self.records(), service, now)?, world, watcher)?
            }
            DaemonEvent::SecondStarts(region) => {
                let settings = Settings { name: "second".into(), ..self.restarted_settings(world.model) };
                let engine = Engine::from_ledger(settings, Ledger::default(), None, now);
                self.second = Some(
                    Daemon::new(Seat::Second(region.clone()), engine, Some(Vec::new()), now).started(world, watcher),
                );
            }
            DaemonEvent::SecondStops => self.second = None,
        }
        Ok(())
    }

    fn restarted_settings(&self, model: &Model) -> Settings {
        Settings { startup_grace: model.startup_grace, ..self.engine().settings().clone() }
    }

    fn restarted_engine(&self, ledger: Ledger, model: &Model) -> Engine {
        let last = self.records().last().map(|record| record.at);
        joined(Engine::from_ledger(self.restarted_settings(model), ledger, last, self.now()), self.setup)
    }

    fn restart(&mut self, ledger: Ledger, world: &mut World<'_>, watcher: &mut dyn Watcher) {
        let engine = self.restarted_engine(ledger, world.model);
        self.leader = Daemon::new(Seat::Leader, engine, self.leader.journal.take(), self.now()).started(world, watcher);
        self.elect_follower(world, watcher);
    }

    fn replace_journal(
        &mut self,
        records: Vec<JournalRecord>,
        world: &mut World<'_>,
        watcher: &mut dyn Watcher,
    ) -> Result<(), JournalError> {
        let ledger = Ledger::from_records(&records)?;
        (self.replicated, self.absence) = (records.len(), None);
        self.leader.journal = Some(records);
        world.trace.runs.values_mut().for_each(|runs| runs.retain(|run| ledger.runs.get(run).is_some()));
        if self.follower.is_some() {
            let engine = self.restarted_engine(ledger.clone(), world.model);
            self.follower = Some(Daemon::new(Seat::Follower, engine, None, self.now()).started(world, watcher));
        }
        self.restart(ledger, world, watcher);
        Ok(())
    }

    fn elect_follower(&mut self, world: &mut World<'_>, watcher: &mut dyn Watcher) {
        let (Some(follower), Setup::Cluster(format)) = (&mut self.follower, self.setup) else { return };
        std::mem::swap(&mut self.leader.driver, &mut follower.driver);
        self.term += 1;
        self.leader.send(EngineEvent::JournalReadable { format: format as u32 }, world, watcher);
        self.leader.send(EngineEvent::Leads { term: Term(self.term) }, world, watcher);
    }
}

fn joined(mut engine: Engine, setup: Setup) -> Engine {
    if let Setup::Cluster(format) = setup {
        engine.set_readable_format(format);
        engine.join();
    }
    engine
}

/// Renames a service in the past instead of the present, so that a test can go on using one name for it.
fn with_former_name(
    records: &[JournalRecord],
    service: &ServiceName,
    now: Now,
) -> Result<Vec<JournalRecord>, JournalError> {
    let mut text = serde_json::to_string(records)?;
    for next in ['"', '-', '@'] {
        text = text.replace(&format!("\"{service}{next}"), &format!("\"former{}-{service}{next}", now.wall.0));
    }
    let mut records: Vec<JournalRecord> = serde_json::from_str(&text)?;
    for record in &mut records {
        if let kernel::model::JournalEntry::RunStarted { plan, plan_hash, .. } = &mut record.entry {
            *plan_hash = plan.hash();
            // A record that was read keeps its stored text.
            *record = JournalRecord::new(record.seq, record.at, record.entry.clone());
        }
    }
    Ok(records)
}
