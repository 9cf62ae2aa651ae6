//! A history that a test plays step by step, and what it can ask of the world and the daemon.

use std::rc::Rc;

use super::*;
use crate::cli::advice::read_command;
use crate::simulation::daemons;
use crate::simulation::history::History;
use crate::simulation::pages::command_lines;
use crate::simulation::parse::events;
use crate::simulation::parse::names::Names;
use crate::simulation::player::{DEFAULT_START, Player};
use crate::simulation::rules::Finding;
use crate::simulation::script::{Action, Order, Refused};
use crate::simulation::session::Watcher;
use crate::simulation::trace::Kind;
use crate::simulation::world::World;
use crate::simulation::world::server::{Server, ServerId};
use crate::simulation::world::writes::Writes;
use kernel::journal::state::ledger::Ledger;
use kernel::report::view::{StandbyState, StatusView};
use kernel::{Answer, Engine, EngineEvent, Refusal};

/// The step of virtual time.
const TICK: Duration = Duration::from_millis(200);

pub(super) struct Case {
    pub(super) setup: Setup,
    pub(super) history: History<'static>,
}

impl Case {
    /// Starts the daemons and lets them observe a healthy world, whose standbys are a moment behind, and whose clients cache no record.
    pub(super) fn new(setup: Setup) -> Self {
        let model = setup.model();
        let parse = |sentence: &str| events::parse(sentence, Names(model)).unwrap();
        let mut properties = vec![parse("every step takes 0s"), parse("every call takes 190ms")];
        let services =
            &SERVICES[..if setup.database.is_empty() || !setup.checks_by_writing { 0 } else { setup.services }];
        properties.extend(services.iter().map(|name| parse(&format!("service {name} checks its health by writing"))));
        if setup.database == "rds" {
            properties.push(parse("shop-rds-a is Single-AZ"));
        }
        let daemons = if setup.is_cluster { daemons::Setup::Cluster(setup.format) } else { daemons::Setup::Alone };
        let mut player = Player::new(model, setup.settings(), &properties, DEFAULT_START, daemons);
        player.world.databases.servers.iter_mut().for_each(|server| server.lag = TICK);
        player.world.records.iter_mut().for_each(|record| record.ttl = Duration::ZERO);
        let mut case = Self { setup, history: History::judged(player, read_command) };
        case.history.run_until(Duration::from_secs(1));
        case
    }

    /// Lets the event of a sentence happen now.
    #[track_caller]
    pub(super) fn given(&mut self, sentence: &str) {
        let History { player, referee, .. } = &mut self.history;
        let event = events::parse(sentence, Names(player.model)).unwrap_or_else(|error| panic!("{sentence}: {error}"));
        player.perform(event, referee.as_mut().unwrap());
        assert!(player.mishaps.is_empty(), "{:?}", player.mishaps);
    }

    pub(super) fn command_by(&mut self, by: &str, command: Command) -> Result<Answer, Refusal> {
        let (player, referee) = (&mut self.history.player, self.history.referee.as_mut().unwrap());
        let action = Action::Command {
            by: by.to_owned(),
            order: Order::Plain(Box::new(command.clone())),
            is_refused: Refused::Maybe,
        };
        referee.before_event(&player.world, player.engine(), &action);
        let reply = player.command(by, &command, referee);
        if let Ok(answer) = &reply {
            player.world.trace.push(player.now().wall, Kind::Given, format!("{}: {}", command.name(), answer.text));
        }
        reply
    }

    pub(super) fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.command_by("ann", command)
    }

    /// Loads the case's own settings, with a change.
    pub(super) fn reload(&mut self, change: impl FnOnce(&mut Settings)) {
        let (mut settings, History { player, referee, .. }) = (self.setup.settings(), &mut self.history);
        change(&mut settings);
        let referee = referee.as_mut().unwrap();
        referee.reconfigure(&player.world, &settings);
        player.daemons.send_to_members(&EngineEvent::Reload(Box::new(settings)), &mut player.world, referee);
    }

    /// Says, as readiness would, that clients would fail in these regions.
    pub(super) fn report_unlike(&mut self, regions: &[usize]) {
        let is_named = |own: &&ScenarioSettings| {
            let target = own.regions.as_ref().and_then(|pair| self.world().services[SHOP].region(&pair.to));
            target.is_some_and(|target| regions.contains(&target))
        };
        let unlike = self.engine().settings().scenarios.iter().filter(is_named).map(|own| own.name.clone()).collect();
        let event = EngineEvent::StandbysCompared { unlike };
        let History { player, referee, .. } = &mut self.history;
        player.daemons.send_to_members(&event, &mut player.world, referee.as_mut().unwrap());
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.history.player.elapsed()
    }

    pub(super) fn tick(&mut self) {
        self.history.run_until(self.elapsed() + TICK);
    }

    pub(super) fn run_for(&mut self, seconds: u64) {
        self.history.run_until(self.elapsed() + Duration::from_secs(seconds));
    }

    pub(super) fn run_until_time(&mut self, time: WallTime) {
        self.run_for(time.since(self.status().at).as_secs());
    }

    /// Runs until `is_met`, which is tested at each step. Returns false if that takes more than `seconds`.
    pub(super) fn run_until(&mut self, seconds: u64, is_met: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.elapsed() + Duration::from_secs(seconds);
        while !is_met(self) && self.elapsed() < deadline {
            self.tick();
        }
        is_met(self)
    }

    pub(super) fn world(&self) -> &World<'static> {
        &self.history.player.world
    }

    pub(super) fn server_id(&self, service: usize, region: usize) -> ServerId {
        self.world().services[service].databases[0].servers[region]
    }

    pub(super) fn server(&self, service: usize, region: usize) -> &Server {
        &self.world().databases[self.server_id(service, region)]
    }

    /// Returns the region to which the record leads, or a number that is no region's.
    pub(super) fn traffic(&self, service: usize) -> usize {
        self.world().entry(&self.world().services[service]).unwrap_or(usize::MAX)
    }

    pub(super) fn is_writable(&self, service: usize, region: usize) -> bool {
        let world = self.world();
        !world.network.is_lost(REGIONS[region])
            && world.servers(&world.services[service], region).all(Server::takes_writes)
    }

    pub(super) fn is_streaming(&self, service: usize, region: usize) -> bool {
        self.world().databases.is_streaming(self.server_id(service, region))
    }

    pub(super) fn serves(&self, service: usize, region: usize) -> bool {
        self.traffic(service) == region && self.is_writable(service, region)
    }

    /// True if the customers of `shop` can write, and its health check says so.
    pub(super) fn is_serving(&self) -> bool {
        let (world, shop) = (self.world(), &self.world().services[SHOP]);
        world.is_served(shop) && world.is_fit(shop, self.traffic(SHOP))
    }

    /// Returns the writes that `region` has and `other` lacks.
    pub(super) fn only_in(&self, service: usize, region: usize, other: usize) -> Writes {
        self.server(service, region).log.without(&self.server(service, other).log)
    }

    /// Counts the acknowledged writes that are neither in the region that serves nor saved.
    pub(super) fn missing_writes(&self, service: usize) -> u128 {
        let (cluster, log) = (
            self.world().databases.cluster(self.server_id(service, A)),
            &self.server(service, self.traffic(service)).log,
        );
        cluster.acknowledged.without(log).without(&cluster.saved).duration().as_millis()
    }

    pub(super) fn has_lost_nothing(&self) -> bool {
        self.world().databases.cluster(self.server_id(SHOP, A)).saved.is_empty() && self.missing_writes(SHOP) == 0
    }

    pub(super) fn engine(&self) -> &Engine {
        self.history.player.engine()
    }

    pub(super) fn ledger(&self) -> &Ledger {
        self.engine().ledger()
    }

    pub(super) fn records(&self) -> &[JournalRecord] {
        self.history.player.daemons.records()
    }

    pub(super) fn status(&self) -> StatusView {
        self.engine().status(self.history.player.now())
    }

    /// Returns the stored active region of a service.
    pub(super) fn active(&self, service: usize) -> usize {
        self.world().services[service].region(&self.status().placements[service].active).expect("a region")
    }

    pub(super) fn reason(&self) -> Option<Reason> {
        self.status().protection[SHOP].reason()
    }

    /// True if each service serves from one region that all others follow, and the daemon says so.
    pub(super) fn is_protected(&self) -> bool {
        let is_in_order = |service: usize| {
            let traffic = self.traffic(service);
            let follows = |region| {
                self.is_streaming(service, region)
                    && self.server(service, region).source == Some(self.server_id(service, traffic))
            };
            self.is_writable(service, traffic)
                && (0..self.setup.regions).all(|region| region == traffic || follows(region))
        };
        let is_idle = self.ledger().active_runs().next().is_none() && self.ledger().open_incidents().next().is_none();
        if !is_idle || !(0..self.setup.services).all(is_in_order) {
            return false;
        }
        let status = self.status();
        status.protection.iter().all(|protection| protection.unprotected.is_none())
            && status.placements.iter().enumerate().all(|(service, placement)| {
                placement.active.as_str() == REGIONS[self.traffic(service)]
                    && placement.switching_to.is_none()
                    && placement.standbys.iter().all(|standby| standby.state == StandbyState::Ready)
            })
    }

    pub(super) fn incident(&self) -> IncidentId {
        self.ledger().incidents.values().next_back().expect("an incident").id.clone()
    }

    /// Counts the runs whose plan has this in its name, apart from those that only change a size.
    pub(super) fn runs_of(&self, purpose: &str) -> usize {
        self.ledger()
            .runs
            .values()
            .filter(|run| run.purpose != Purpose::Resize && run.plan.name.as_str().contains(purpose))
            .count()
    }

    pub(super) fn notices(&self) -> &[Rc<Notice>] {
        &self.history.referee.as_ref().unwrap().pager.notices
    }

    pub(super) fn forget_notices(&mut self) {
        self.history.referee.as_mut().unwrap().pager.notices.clear();
    }

    pub(super) fn pages(&self, text: &str) -> usize {
        self.notices()
            .iter()
            .filter(|notice| notice.importance == Importance::Page && notice.subject.contains(text))
            .count()
    }

    pub(super) fn has_notice(&self, text: &str) -> bool {
        self.notices().iter().any(|notice| !is_announcement(notice) && notice.subject.contains(text))
    }

    /// Returns the deadline of the newest request.
    pub(super) fn deadline(&self) -> WallTime {
        self.notices().iter().rev().find_map(|notice| notice.approval.as_ref()).expect("a request").until
    }

    /// Returns the commands that a message names, apart from those that only show something.
    pub(super) fn commands_in(&self, message: &str) -> Vec<Command> {
        let is_change = |line: &&str| {
            ["abort", "approve", "failover", "reprotect", "step", "switchover"]
                .iter()
                .any(|verb| line.starts_with(verb))
        };
        let read =
            |line| read_command(line, self.engine().settings()).unwrap_or_else(|error| panic!("{line}: {error}"));
        command_lines(message).filter(is_change).flat_map(read).collect()
    }

    pub(super) fn findings(&self) -> &[Finding] {
        self.history.findings()
    }

    pub(super) fn violation(&self) -> Option<&Finding> {
        self.findings().first()
    }

    /// Returns the end of the timeline, for the report of a failure.
    pub(super) fn trace(&self) -> String {
        format!("{}{:?}\n{:?}", super::super::timeline(&self.history), self.status().protection, self.findings())
    }
}
