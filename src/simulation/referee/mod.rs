//! Judges a history while its faults last, by what is true in the world.
//!
//! `lasting` has the rules on states, `deeds` those on single changes, and `at_rest` those for the time after a repair.
//! `advice` and `protection` play copies of the history, and `costs` compares what a page says with the truth. They read a `scene`, which also says where to abstain.

mod advice;
mod at_rest;
mod costs;
mod deeds;
mod lasting;
mod limits;
mod losses;
mod memory;
mod prediction;
mod protection;
mod remember;
mod responsibility;
mod scene;
mod status_page;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub(super) use self::limits::TICK;
use self::memory::{Help, Memory};
use self::scene::{Scene, is_move, is_stopped};
use self::status_page::StatusPage;
use super::on_call::OnCall;
use super::pages::{CommandReader, Page, Pager};
use super::player::Player;
use super::rules::{Breach, Finding};
use super::script::Action;
use super::session::Watcher;
use super::world::work::Change;
use super::world::{Seat, World};
use kernel::journal::state::run::RunLedger;
use kernel::model::{JournalEntry, JournalRecord, MonoTime, Notice, Purpose, Requester, RunResult, ScenarioName};
use kernel::{Answer, Engine, OperatorCommand, Refusal};

/// The time without a run or a broken rule after which a history is steady.
const STEADY_FOR: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct Referee {
    pub(super) findings: Vec<Finding>,
    pub(super) pager: Pager,
    pub(super) on_call: Option<OnCall>,
    pub(super) read_command: CommandReader,
    memory: Memory,
    status_page: StatusPage,
    /// The time for which each service has broken a rule since the last event.
    broken_for: BTreeMap<(usize, Breach), Duration>,
    /// The last time at which a run made progress, or a rule was on its way to being broken.
    busy_at: MonoTime,
    /// The pages whose advice is still to be tried.
    new_pages: Vec<Rc<Page>>,
    /// The advice that was tried since the last event.
    tried: BTreeSet<String>,
    is_protection_due: bool,
    /// The time by which everything must be in order after a repair.
    order_due: Option<MonoTime>,
}

impl Referee {
    pub(super) fn new(player: &Player<'_>, read_command: CommandReader) -> Self {
        let mut memory = Memory::new(&player.world, player.engine().settings());
        memory.shown = Some(Rc::new(player.status()));
        remember::second(&mut memory, &player.world, player.engine());
        Self {
            findings: Vec::new(),
            pager: Pager::default(),
            on_call: None,
            read_command,
            memory,
            status_page: StatusPage::default(),
            broken_for: BTreeMap::new(),
            busy_at: MonoTime::ZERO,
            new_pages: Vec::new(),
            tried: BTreeSet::new(),
            is_protection_due: false,
            order_due: None,
        }
    }

    /// Judges by other objectives and times from now on.
    #[cfg(test)]
    pub(super) fn reconfigure(&mut self, world: &World<'_>, settings: &kernel::model::Settings) {
        for (own, new) in self.memory.services.iter_mut().zip(Memory::new(world, settings).services) {
            (own.limits, own.needs, own.promise) = (new.limits, new.needs, None);
        }
        self.memory.last_event = world.now;
    }

    fn report(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            if self.findings.iter().all(|known| known.breach != finding.breach) {
                self.findings.push(finding);
            }
        }
    }

    pub(super) fn expects_no_help(&self) -> bool {
        self.memory.expects_no_help()
    }

    /// True if the daemon has reacted to the last event, and nothing is under way that the rules could still object to.
    pub(super) fn is_steady(&self, player: &Player<'_>) -> bool {
        let (now, since) = (player.world.now, self.memory.last_event.max(self.memory.daemon_ready_at));
        let has_reacted = self.memory.services.iter().all(|service| now >= since + service.limits.reaction);
        (has_reacted && now >= self.busy_at + STEADY_FOR)
            || now > since + at_rest::time_allowed(&self.memory) + STEADY_FOR
    }

    /// Judges the present second.
    pub(super) fn judge(&mut self, player: &Player<'_>) {
        let (world, engine) = (&player.world, player.engine());
        self.memory.add_servers(world);
        if player.shown.is_some() {
            self.memory.shown.clone_from(&player.shown);
        }
        for run in engine.ledger().active_runs() {
            if let Some(index) = declared_service(world, engine, &run.scenario) {
                remember::accepted_loss(&mut self.memory, world, engine, index, run);
            }
        }
        remember::second(&mut self.memory, world, engine);
        self.pager.resolve_ended(player);
        if engine.ledger().active_runs().any(|run| !is_stopped(run))
            || self.expects_no_help()
            || self.order_due.is_some()
            || world.is_changing()
        {
            self.busy_at = world.now;
        }
        self.judge_states(world, engine);
        self.judge_promises(world, engine);
        self.judge_order(world, engine);
        self.judge_advice(player);
        if std::mem::take(&mut self.is_protection_due) {
            self.report(protection::check(player, &self.memory));
        }
    }

    fn judge_states(&mut self, world: &World<'_>, engine: &Engine) {
        let mut findings = Vec::new();
        for scene in Scene::all(world, engine, &self.memory) {
            for rule in &lasting::RULES {
                let Some(text) = (rule.check)(scene) else { continue };
                let time = self.broken_for.entry((scene.index, rule.breach)).or_default();
                (*time, self.busy_at) = (*time + TICK, world.now);
                if *time > (rule.tolerance)(scene.limits) {
                    findings.push(scene.finding(rule.breach, text));
                }
            }
        }
        self.report(findings);
    }

    fn judge_promises(&mut self, world: &World<'_>, engine: &Engine) {
        for index in 0..world.services.len() {
            let Some(promise) = self.memory.services[index].promise.take_if(|promise| promise.due <= world.now) else {
                continue;
            };
            let text = match promise.breach {
                Breach::RecordNotCorrected => "a record leads to a lost region, and the daemon does not set it right",
                Breach::LaterThanPredicted => "after a single fault, it is not back in the time that was predicted",
                _ => "it was shown as protected when its region was lost, and is not back by itself within its RTO",
            };
            self.report([Scene::new(world, engine, &self.memory, index).finding(promise.breach, text.to_owned())]);
        }
    }

    fn judge_order(&mut self, world: &World<'_>, engine: &Engine) {
        let Some(due) = self.order_due else { return };
        let scenes = || Scene::all(world, engine, &self.memory);
        if world.now < self.memory.daemon_ready_at || !scenes().all(Scene::has_noticed) {
            return;
        }
        let finding = scenes()
            .filter(|scene| responsibility::is_responsible(*scene))
            .find_map(|scene| at_rest::check(scene, &self.pager));
        if finding.is_none() || world.now >= due {
            self.order_due = None;
            self.report(finding);
        }
    }

    /// Advice is tried once the daemon could know of the last event, unless it has withdrawn or replaced the page.
    fn judge_advice(&mut self, player: &Player<'_>) {
        if self.new_pages.is_empty() {
            return;
        }
        for page in std::mem::take(&mut self.new_pages) {
            let is_current = self.pager.unresolved.iter().any(|open| Rc::ptr_eq(open, &page));
            let Some(line) = page.first_command(&player.world).filter(|_| is_current) else { continue };
            if !Scene::all(&player.world, player.engine(), &self.memory).all(Scene::has_noticed) {
                self.new_pages.push(page);
            } else if self.tried.insert(format!("{} {line}", page.notice.subject)) {
                self.report(advice::check(player, &self.memory, &page, self.read_command));
            }
        }
    }
}

fn declared_service(world: &World<'_>, engine: &Engine, scenario: &ScenarioName) -> Option<usize> {
    let scenario = engine.settings().scenario(scenario)?;
    world.service_index(&scenario.service).filter(|index| world.services[*index].is_declared)
}

impl Watcher for Referee {
    fn before_event(&mut self, world: &World<'_>, engine: &Engine, action: &Action) {
        match action {
            Action::TryProtection => self.is_protection_due = true,
            Action::OnCall(temper) => self.on_call = Some(OnCall::new(*temper)),
            _ if action.is_property() => {}
            _ => {
                remember::event(&mut self.memory, world, engine, action);
                self.broken_for.clear();
                self.new_pages.clear();
                self.tried.clear();
                self.on_call.iter_mut().for_each(|person| person.note_event(world.now, action));
                self.order_due =
                    matches!(action, Action::Repair).then(|| world.now + at_rest::time_allowed(&self.memory));
            }
        }
        self.memory.help = self.on_call.as_ref().map_or(Help::Script, Help::by);
    }

    fn on_command(
        &mut self,
        world: &World<'_>,
        engine: &Engine,
        command: &OperatorCommand,
        reply: &Result<Answer, Refusal>,
    ) {
        remember::command(&mut self.memory, world, command, reply);
        if reply.is_ok() {
            self.new_pages.clear();
        }
        // The daemon may first state a cost, ask for another approver, or wait for a call.
        let is_final = match reply {
            Ok(answer) => answer.run.is_some(),
            Err(refusal) => {
                !self.memory.had_faults_before
                    && !refusal.message.contains("--allow-data-loss")
                    && refusal.code != Refusal::CALL_IN_FLIGHT
            }
        };
        if let OperatorCommand::Failover { scenario, .. } = command
            && let Some((service, region)) = scenario.as_str().split_once('@')
            && let Some(index) = world.service_index(&service.into())
            && is_final
        {
            remember::choice(&mut self.memory, world, engine, index, &region.into());
        }
    }

    fn on_change(&mut self, world: &World<'_>, engine: &Engine, seat: &Seat, run: &RunLedger, change: &Change) {
        let Some(index) = declared_service(world, engine, &run.scenario) else { return };
        self.memory.add_servers(world);
        self.report(deeds::check_change(Scene::new(world, engine, &self.memory, index), seat, run, change));
        remember::change(&mut self.memory, world, index, change);
    }

    fn on_record(&mut self, world: &World<'_>, engine: &Engine, record: &JournalRecord) {
        let scene =
            |scenario| Some(Scene::new(world, engine, &self.memory, declared_service(world, engine, scenario)?));
        match &record.entry {
            JournalEntry::RunStarted { run, scenario, .. } => {
                let run = &engine.ledger().runs[run];
                self.report(
                    deeds::check_mode(world, engine, run).or_else(|| deeds::check_start(scene(scenario)?, run)),
                );
                let moved = declared_service(world, engine, scenario).filter(|_| is_move(run));
                for member in moved.into_iter().flat_map(|index| world.unit(index)) {
                    let own = &mut self.memory.services[member];
                    own.move_started_at.take_if(|started| *started < own.served_at);
                    own.move_started_at.get_or_insert(world.now);
                }
            }
            JournalEntry::IncidentOpened { scenario, .. } => {
                self.report(scene(scenario).and_then(|scene| deeds::check_incident(scene, record.at)));
            }
            JournalEntry::RunEnded { run, result: RunResult::Done } => {
                let run = &engine.ledger().runs[run];
                if let Purpose::Switchover { by } = &run.purpose
                    && !matches!(by, Requester::SharedDatabase { .. })
                    && let Some(index) = declared_service(world, engine, &run.scenario)
                    && self.memory.services[index].chosen.is_none()
                    && let Some(pair) = engine.settings().scenario(&run.scenario).and_then(|own| own.regions.as_ref())
                {
                    remember::choice(&mut self.memory, world, engine, index, &pair.to);
                }
            }
            _ => {}
        }
    }

    fn on_notice(&mut self, world: &World<'_>, notice: &Notice) {
        if notice.subject.starts_with("state in doubt") {
            self.report([Finding {
                breach: Breach::StateInDoubt,
                at: world.now,
                service: None,
                text: notice.subject.clone(),
            }]);
        }
        // A daemon with an old journal does not know what it has published.
        if !self.memory.has_old_journal {
            let finding = self.status_page.receive(world.now, notice);
            self.report(finding);
        }
        if let Some(page) = self.pager.receive(world, notice) {
            remember::page(&mut self.memory, &page);
            self.report(costs::check(world, &self.memory, &page));
            self.new_pages.push(page);
        }
    }
}
