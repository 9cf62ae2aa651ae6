//! The simulated world around the engine. It answers probes and calls, and never asks a daemon what is true.
//!
//! `databases`, `services`, `network`, `targets` and `vantages` hold its state, and `clients` derives who is served.
//! A script changes it through `events`. A daemon reads it through `probes`, and changes it through `steps`.

mod changes;
mod clients;
mod databases;
mod events;
mod impact;
mod network;
pub(super) mod probes;
mod roles;
pub(super) mod server;
pub(super) mod services;
mod steps;
mod targets;
mod vantages;
mod watched;
pub(super) mod work;
pub(super) mod writes;

use std::collections::BTreeMap;

use self::databases::Databases;
use self::network::Network;
use self::roles::Roles;
use self::services::{Record, Service};
use self::targets::Targets;
use self::vantages::Vantage;
use self::watched::{Subject, Watched};
use self::work::{Accepted, Steps};
use super::model::Model;
use super::script::{DAEMON, ScriptEvent, When};
use super::trace::{Kind, Trace};
use kernel::model::{
    EffectKind, JournalEntry, JournalRecord, MonoTime, Notice, Now, ProbeName, RegionName, RunResult, Settings,
    VantageId, WallTime,
};
use kernel::{Engine, EngineEvent};

/// Maximum number of entries in a trace. A simulation ends there, so that its memory is bounded.
pub(super) const MAX_TRACE_ENTRIES: usize = 1_000_000;

/// One of the daemons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Seat {
    Leader,
    /// Another member of the leader's cluster.
    Follower,
    /// A daemon in this region that has a journal of its own.
    Second(RegionName),
}

impl Seat {
    pub(super) fn place(&self) -> &str {
        match self {
            Self::Leader | Self::Follower => DAEMON,
            Self::Second(region) => region.as_str(),
        }
    }

    pub(super) fn is_second(&self) -> bool {
        matches!(self, Self::Second(_))
    }
}

/// Everything outside the daemons.
#[derive(Clone)]
pub(super) struct World<'a> {
    pub(super) model: &'a Model,
    /// The name of the daemon's own vantage.
    name: VantageId,
    pub(super) now: MonoTime,
    pub(super) network: Network,
    pub(super) databases: Databases,
    pub(super) services: Vec<Service>,
    pub(super) records: Vec<Record>,
    targets: Targets,
    watched: Vec<Watched<'a>>,
    pub(super) steps: Steps,
    /// The times at which something changes by itself, with the work that ends then.
    pending: BTreeMap<MonoTime, Vec<Accepted>>,
    roles: Roles,
    /// True after a record that may have changed the roles of targets.
    are_roles_due: bool,
    vantages: Vec<Vantage>,
    pub(super) trace: Trace,
    /// The events that wait for a step.
    pub(super) waiting: Vec<ScriptEvent>,
    /// The events whose step is done.
    pub(super) triggered: Vec<ScriptEvent>,
}

impl<'a> World<'a> {
    /// Creates a healthy world. `origin` is the time from which the trace counts.
    pub(super) fn new(model: &'a Model, settings: &Settings, now: Now, origin: WallTime) -> Self {
        let mut databases = Databases::new(model, settings);
        let (services, records) = services::create(model, settings, &mut databases);
        let mut world = Self {
            model,
            name: settings.name.clone(),
            now: MonoTime::ZERO,
            network: Network::default(),
            watched: watched::watched(model, settings, &services),
            databases,
            services,
            records,
            targets: Targets::new(settings),
            steps: Steps::default(),
            pending: BTreeMap::new(),
            roles: Roles::default(),
            are_roles_due: false,
            vantages: Vantage::all(settings, now),
            trace: Trace::new(origin),
            waiting: Vec::new(),
            triggered: Vec::new(),
        };
        world.react();
        world.advance(now.mono);
        world
    }

    /// Lets the time pass until `now`.
    pub(super) fn advance(&mut self, now: MonoTime) {
        while let Some(due) = self.pending.first_entry().filter(|entry| *entry.key() <= now) {
            let (at, finished) = due.remove_entry();
            self.now = self.now.max(at);
            self.databases.advance(at);
            finished.iter().for_each(|work| self.finish_work(work));
            self.react();
        }
        self.now = self.now.max(now);
        self.databases.advance(now);
    }

    /// Lets servers and clients react to a change.
    fn react(&mut self) {
        self.databases.react(&self.network);
        self.connect_clients();
    }

    /// True if something will change by itself, such as the answer of a resolver.
    pub(super) fn is_changing(&self) -> bool {
        !self.pending.is_empty()
    }

    fn react_at(&mut self, at: MonoTime) {
        self.pending.entry(at).or_default();
    }

    fn is_isolated(&self, seat: &Seat) -> bool {
        !seat.is_second() && self.network.is_daemon_isolated()
    }

    /// True if the script has left the probe's target healthy.
    pub(super) fn is_left_alone(&self, probe: &ProbeName) -> bool {
        self.targets.is_up(probe)
    }

    /// True if a probe shows whether the service's processes run.
    pub(super) fn are_processes_watched(&self, service: &Service) -> bool {
        self.watched.iter().any(|watched| {
            matches!(watched.subject, Subject::Process { service: own, .. } if self.services[own].name == service.name)
        })
    }

    /// Follows the roles of targets. Returns the event that gives the engine the new servers.
    pub(super) fn follow_roles(&mut self, engine: &Engine, now: Now) -> Option<EngineEvent> {
        let model = self.model;
        let source = model.role_source.as_deref()?;
        if !std::mem::take(&mut self.are_roles_due) {
            return None;
        }
        self.advance(now.mono);
        let stored = source.roles.stored_in(engine.ledger());
        let settings = self.roles.follow(source, stored, engine.settings(), &mut self.targets, &mut self.databases)?;
        self.services.iter_mut().for_each(|service| service.follow_probes(&mut self.databases));
        self.react();
        Some(EngineEvent::Reload(Box::new(settings)))
    }

    /// Returns the ballots that reach the daemon.
    pub(super) fn ballots(&mut self, now: Now) -> Vec<EngineEvent> {
        let is_connected = |vantage: &Vantage| self.network.are_linked(DAEMON, vantage.identity.domain.as_str());
        let voters = self.vantages.iter_mut().filter(|vantage| vantage.is_up && is_connected(vantage));
        voters.map(|vantage| vantage.ballot(now)).collect()
    }

    fn is_receiver_lost(&self, name: &str) -> bool {
        let site = self.model.layout.receivers.iter().find(|site| site.name == name);
        site.is_some_and(|site| self.network.lost.iter().any(|place| site.is_in(place)))
    }

    pub(super) fn is_trace_full(&self) -> bool {
        self.trace.entries.len() >= MAX_TRACE_ENTRIES
    }

    /// Receives a record of the leader's journal.
    pub(super) fn record(&mut self, record: &JournalRecord, engine: &Engine) {
        let may_move = matches!(
            record.entry,
            JournalEntry::StepEnded { .. } | JournalEntry::RunEnded { .. } | JournalEntry::Command { .. }
        ) || record.entry.is_state_change();
        self.are_roles_due |= may_move && self.model.role_source.is_some();
        if let JournalEntry::RunEnded { run, result: RunResult::Done } = &record.entry {
            // A plan without a routing step moves the traffic in some other way.
            let run = &engine.ledger().runs[run];
            let mut effects = run.plan.steps.iter().filter_map(|step| step.work.action()).map(|spec| spec.effect);
            let has_route = effects.any(|effect| effect == EffectKind::Route);
            let scenario = if has_route { None } else { engine.settings().scenario(&run.scenario) };
            if let Some(change) = scenario.and_then(|scenario| self.implied_move(run, scenario)) {
                self.make(&change);
            }
        }
        let Some(entry) = self.trace.record(record, engine).filter(|entry| entry.kind == Kind::StepDone) else {
            return;
        };
        let Some((plan, step)) = entry.plan.as_ref().zip(entry.step.as_ref()) else { return };
        let is_triggered = |event: &mut ScriptEvent| matches!(&event.when, When::After(awaited) if awaited.step == *step && awaited.is_in(plan));
        self.triggered.extend(self.waiting.extract_if(.., is_triggered));
    }

    pub(super) fn notify(&mut self, notice: Notice, engine: &Engine) {
        let mut receivers = self.model.receivers.receivers_of(&notice);
        // Receivers stand in for each other, so a notice is lost only with the last of them.
        if receivers.iter().all(|name| self.is_receiver_lost(name)) {
            let fallbacks = receivers.iter().filter_map(|name| self.model.receivers.fallback_for(name, &notice));
            receivers = fallbacks.filter(|name| !self.is_receiver_lost(name)).map(str::to_owned).collect();
        }
        self.trace.notice(notice, receivers, engine);
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.are_roles_due || !self.triggered.is_empty() || self.is_trace_full()
    }
}
