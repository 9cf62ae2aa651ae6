//! The world of a declared service, as seen by a daemon whose configuration for it is written by hand.
//!
//! The world has customers, a record and steps that can be observed only for a declared service. So it is built from the
//! declaration of `shop`, and each probe and call of the daemon is passed to its counterpart there.
//!
//! This adds what PostgreSQL reports and no sentence has: counts of transactions, a link that carries no data while the
//! standby says that it streams, and a log that is received but cannot be replayed.

use std::time::Duration;

use super::checker::{DataChecker, server};
use super::setup::Setup;
use crate::backtest::driver::{CallReply, Environment};
use crate::simulation::model::Model;
use crate::simulation::parse::events;
use crate::simulation::parse::names::Names;
use crate::simulation::tests::cases::setup::{self as declared, A, B, REGIONS, SHOP};
use crate::simulation::trace::Kind;
use crate::simulation::world::server::Server;
use crate::simulation::world::work::Change;
use crate::simulation::world::writes::Writes;
use crate::simulation::world::{Seat, World};
use kernel::Engine;
use kernel::model::{
    Cause, CauseKind, JournalRecord, Lag, Notice, Now, Phase, ProbeFacts, ProbeObservation, Role, StepCall,
};

/// Each probe of the daemon, with the world's probe of the same target and its region.
const PROBES: [(&str, &str, usize); 4] = [
    ("api", "shop-health-a", A),
    ("backup-api", "shop-health-b", B),
    ("db", "shop-postgres-a", A),
    ("standby", "shop-postgres-b", B),
];

/// A lag that no history outlasts.
const ENDLESS_LAG: Duration = Duration::from_secs(3_600);

/// What a server knows about the replay of its log.
enum Replay {
    Intact,
    /// A standby goes on receiving, and can replay only these writes.
    Damaged(Writes),
    /// It was promoted with a damaged log, whose replay ended at this position.
    EndedAt(u64),
    /// A primary has been down, and no longer knows where it was promoted.
    Forgotten,
}

pub(super) struct Surroundings {
    pub(super) world: World<'static>,
    /// The daemon's configuration.
    pub(super) model: Model,
    pub(super) checker: DataChecker,
    pub(super) notices: Vec<Notice>,
    pub(super) records: Vec<JournalRecord>,
    /// The name of a step, and the region that is lost once the step has been applied.
    pub(super) lose_after: Option<(&'static str, usize)>,
    /// The region whose step has been applied.
    due_loss: Option<usize>,
    pub(super) has_undone_step: bool,
    pub(super) is_link_silent: bool,
    replays: [Replay; 2],
    start: Now,
}

fn position(log: &Writes) -> u64 {
    u64::try_from(log.duration().as_millis()).unwrap()
}

impl Surroundings {
    pub(super) fn new(setup: Setup, now: Now) -> Self {
        let declaration = declared::Setup::default().model();
        let mut world = World::new(declaration, &declaration.settings, now, now.wall);
        world.records.iter_mut().for_each(|record| record.ttl = Duration::ZERO);
        let mut surroundings = Self {
            world,
            model: setup.model(),
            checker: DataChecker::new(setup),
            start: now,
            notices: Vec::new(),
            records: Vec::new(),
            lose_after: None,
            due_loss: None,
            has_undone_step: false,
            is_link_silent: false,
            replays: [Replay::Intact, Replay::Intact],
        };
        surroundings.given("every step takes 0s");
        surroundings.given("every call takes 90ms");
        surroundings
    }

    /// Lets the event of a sentence happen now.
    #[track_caller]
    pub(super) fn given(&mut self, sentence: &str) {
        let event = events::parse(sentence, Names(self.world.model)).unwrap_or_else(|error| panic!("{error}"));
        self.note(event.text);
        self.world.apply(&event.action, self.world.now);
    }

    /// Adds a line to the timeline.
    pub(super) fn note(&mut self, text: String) {
        let at = self.start.wall + self.world.now.since(self.start.mono);
        self.world.trace.push(at, Kind::Given, text);
    }

    pub(super) fn lose(&mut self, region: usize) {
        self.given(&format!("region {} is down", REGIONS[region]));
    }

    pub(super) fn bring_back(&mut self, region: usize) {
        self.given(&format!("region {} is up", REGIONS[region]));
        self.given(&format!("application of shop is up in {}", REGIONS[region]));
    }

    pub(super) fn set_link_silent(&mut self, is_silent: bool) {
        self.note(format!("the link is silent: {is_silent}"));
        self.is_link_silent = is_silent;
        self.update_servers();
    }

    /// Makes a standby unable to replay what it receives from now on.
    pub(super) fn damage_log(&mut self, region: usize) {
        self.note(format!("the log in {} is damaged", REGIONS[region]));
        if matches!(self.replays[region], Replay::Intact) {
            self.replays[region] = Replay::Damaged(self.server(region).log.clone());
        }
    }

    /// Diverges the standby: it was promoted to a timeline of the same number, wrote for this long, and was not rewound.
    pub(super) fn diverge_standby(&mut self, time: Duration) {
        for sentence in ["service shop is idle", "service shop is tested in b"] {
            self.given(sentence);
        }
        self.world.advance(self.world.now + time);
        let (primary, history) = (self.world.services[SHOP].databases[0].servers[A], self.server(A).history);
        let standby = self.server_mut(B);
        (standby.source, standby.history, standby.has_testers) = (Some(primary), history, false);
        for sentence in ["shop-postgres-b is made read-only", "service shop is busy"] {
            self.given(sentence);
        }
    }

    pub(super) fn server(&self, region: usize) -> &Server {
        server(&self.world, region)
    }

    fn server_mut(&mut self, region: usize) -> &mut Server {
        let server = self.world.services[SHOP].databases[0].servers[region];
        &mut self.world.databases[server]
    }

    /// Lets the time pass until `now`, and loses the region that was waiting for a step.
    pub(super) fn end_tick(&mut self, now: Now) {
        self.advance(now);
        if let Some(region) = self.due_loss.take() {
            self.lose(region);
        }
    }

    fn advance(&mut self, now: Now) {
        self.world.advance(now.mono);
        self.update_servers();
    }

    fn update_servers(&mut self) {
        for region in [A, B] {
            self.server_mut(region).lag = if self.is_link_silent { ENDLESS_LAG } else { Duration::ZERO };
            let (is_primary, is_down) = (self.server(region).source.is_none(), self.server(region).is_down);
            self.replays[region] = match std::mem::replace(&mut self.replays[region], Replay::Intact) {
                Replay::Damaged(replayed) if is_primary => {
                    let end = position(&replayed);
                    self.server_mut(region).log = replayed;
                    Replay::EndedAt(end)
                }
                Replay::EndedAt(_) | Replay::Forgotten if !is_primary => Replay::Intact,
                _ if is_primary && is_down => Replay::Forgotten,
                unchanged => unchanged,
            };
        }
    }

    /// Adds to the world's answer about a database. Each write is a transaction.
    fn add_facts(&self, region: usize, facts: &mut ProbeFacts) {
        let written = position(&self.server(region).log);
        facts.transaction = Some(written);
        if facts.role == Some(Role::Primary) {
            facts.completed = Some(written);
        } else if self.is_link_silent {
            (facts.lag, facts.last_message) = (facts.lag.map(|_| Lag::default()), None);
        }
        match &self.replays[region] {
            Replay::Intact => {}
            Replay::Damaged(replayed) => {
                let waiting = written.saturating_sub(position(replayed));
                facts.transaction = Some(written - waiting);
                facts.to_replay = (waiting > 0).then_some(Lag { time: Duration::ZERO, bytes: Some(waiting) });
            }
            Replay::EndedAt(end) => facts.replay_ended_at = Some(*end).filter(|end| Some(*end) < facts.promoted_at),
            Replay::Forgotten => facts.promoted_at = None,
        }
    }
}

impl Environment for Surroundings {
    fn attempt(&mut self, probe: usize, now: Now) -> (ProbeObservation, Duration) {
        self.advance(now);
        let name = &self.model.settings.probes[probe].name;
        let (_, counterpart, region) = PROBES.into_iter().find(|(own, ..)| *own == name.as_str()).unwrap();
        let index = self.world.model.settings.probes.iter().position(|probe| probe.name.as_str() == counterpart);
        let (mut observation, elapsed) = self.world.attempt(&Seat::Leader, index.unwrap(), now);
        if let ProbeObservation::Up { facts: Some(facts), .. } = &mut observation {
            self.add_facts(region, facts);
            if self.model.traits[name].expect.is_some_and(|role| facts.role != Some(role)) {
                let cause = Cause::new(CauseKind::WrongRole, "the other role");
                return (ProbeObservation::Down { cause, facts: Some(facts.clone()) }, elapsed);
            }
        }
        (observation, elapsed)
    }

    fn call(&mut self, call: &StepCall, waited: Duration, engine: &Engine, now: Now) -> CallReply {
        self.advance(now);
        let mut run = engine.ledger().runs[&call.run].clone();
        // The world looks for the action in the plans of this scenario's service.
        run.scenario = "shop-a-to-b".into();
        let declaration = &self.world.model.settings;
        let (reply, changes) = self.world.answer(&Seat::Leader, call, waited, &run, declaration);
        for change in &changes {
            self.checker.check_change(&self.world, now, &call.run, change, &self.records);
            // A rejoin replaces the log, and its damage with it.
            if let Change::Follow { server, .. } = change {
                self.replays[usize::from(self.world.databases[*server].place() == REGIONS[B])] = Replay::Intact;
            }
        }
        self.has_undone_step |= call.phase == Phase::Compensate;
        let is_applied = call.phase == Phase::Apply && reply.outcome.is_some();
        if let Some((_, region)) = self.lose_after.take_if(|(step, _)| is_applied && call.step.as_str() == *step) {
            self.due_loss = Some(region);
        }
        reply
    }

    fn record(&mut self, record: JournalRecord, engine: &Engine) {
        self.world.trace.record(&record, engine);
        self.records.push(record);
    }

    fn notify(&mut self, notice: Notice, engine: &Engine) {
        self.checker.on_notice(&notice);
        self.world.notify(notice.clone(), engine);
        self.notices.push(notice);
    }

    fn is_interrupted(&self) -> bool {
        false
    }
}
