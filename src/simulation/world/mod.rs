//! The simulated world around the engine: the targets of probes, databases, the targets of steps, and other vantages.

mod changes;
mod databases;
mod roles;
mod steps;
mod targets;
mod vantages;

use std::collections::BTreeSet;
use std::time::Duration;

use self::changes::{Change, StepImpact, traffic_move};
use self::databases::Databases;
use self::roles::Roles;
use self::steps::Steps;
use self::targets::Targets;
use self::vantages::Vantage;
use super::model::Model;
use super::script::{Action, DAEMON, ScriptEvent, TargetState, When};
use super::trace::{Kind, Trace};
use crate::backtest::driver::Environment;
use kernel::model::{
    CallOutcome, EffectKind, JournalEntry, JournalRecord, MonoTime, Notice, Now, ProbeName, ProbeObservation,
    RegionName, RunResult, Settings, StepCall, VantageId, WallTime,
};
use kernel::plan::checked_route;
use kernel::plan::layout::is_in;
use kernel::{Engine, EngineEvent};

/// Maximum number of entries in a trace. A simulation ends there, so that its memory is bounded.
pub(super) const MAX_TRACE_ENTRIES: usize = 1_000_000;

/// Everything outside the engine.
pub(super) struct World<'a> {
    model: &'a Model,
    /// The name of the daemon's own vantage.
    name: VantageId,
    targets: Targets,
    databases: Databases,
    steps: Steps,
    roles: Roles,
    /// True after a record that may have changed the roles of targets.
    are_roles_due: bool,
    vantages: Vec<Vantage>,
    /// The regions and zones that are lost.
    pub(super) lost: BTreeSet<String>,
    is_isolated: bool,
    pub(super) trace: Trace,
    /// The events that wait for a step.
    pub(super) waiting: Vec<ScriptEvent>,
    /// The events whose step is done.
    pub(super) triggered: Vec<ScriptEvent>,
}

impl<'a> World<'a> {
    /// Creates a healthy world. `origin` is the time from which the trace counts.
    pub(super) fn new(model: &'a Model, settings: &Settings, now: Now, origin: WallTime) -> Self {
        Self {
            model,
            name: settings.name.clone(),
            targets: Targets::new(settings),
            databases: Databases::new(model, settings),
            steps: Steps::default(),
            roles: Roles::default(),
            are_roles_due: false,
            vantages: Vantage::all(settings, now),
            lost: BTreeSet::new(),
            is_isolated: false,
            trace: Trace::new(origin),
            waiting: Vec::new(),
            triggered: Vec::new(),
        }
    }

    /// Applies an action of the script, unless it is a command.
    pub(super) fn apply(&mut self, action: &Action, now: MonoTime) {
        self.complete_changes(now);
        self.databases.advance(now);
        match action {
            Action::Probes { probes, state, seen_from: None } => self.set_targets(probes, *state),
            Action::Probes { probes, state, seen_from: Some(vantage) } => {
                let vantage = if vantage.as_str() == DAEMON { &self.name } else { vantage };
                probes.iter().for_each(|probe| self.targets.set(probe, *state, Some(vantage)));
            }
            Action::Place { name, probes, is_up } => {
                let probes = self.roles.probes_in(name, probes);
                self.set_targets(&probes, if *is_up { TargetState::Up } else { TargetState::Down });
                let vantages = self.vantages.iter_mut().filter(|vantage| is_in(&vantage.identity.domain, name));
                vantages.for_each(|vantage| vantage.is_up = *is_up);
                self.lost.remove(name);
                if !*is_up {
                    self.lost.insert(name.clone());
                }
            }
            Action::Vantage { name, is_up } => {
                let vantages = self.vantages.iter_mut().filter(|vantage| vantage.identity.name == *name);
                vantages.for_each(|vantage| vantage.is_up = *is_up);
            }
            Action::Isolation { is_isolated } => self.is_isolated = *is_isolated,
            Action::Replication { probes, state } => {
                for probe in probes {
                    if let Some(server) = self.databases.behind(probe) {
                        self.databases.set_replication(server, *state);
                    }
                }
            }
            Action::Step(step, behavior) => self.steps.set_behavior(step.clone(), *behavior),
            Action::Command { .. } => {}
        }
    }

    fn set_targets(&mut self, probes: &[ProbeName], state: TargetState) {
        for probe in probes {
            self.targets.set(probe, state, None);
            self.databases.set_down(probe, state == TargetState::Down);
        }
    }

    /// Follows the roles of targets. Returns the event that gives the engine the new servers.
    pub(super) fn follow_roles(&mut self, engine: &Engine, now: Now) -> Option<EngineEvent> {
        let model = self.model;
        let source = model.role_source.as_deref()?;
        if !std::mem::take(&mut self.are_roles_due) {
            return None;
        }
        self.complete_changes(now.mono);
        self.databases.advance(now.mono);
        let stored = source.roles.stored_in(engine.ledger());
        let settings = self.roles.follow(source, stored, engine.settings(), &mut self.targets, &mut self.databases)?;
        Some(EngineEvent::Reload(Box::new(settings)))
    }

    /// Returns the ballots that reach the daemon.
    pub(super) fn ballots(&mut self, now: Now) -> Vec<EngineEvent> {
        let is_connected = !self.is_isolated;
        let voters = self.vantages.iter_mut().filter(|vantage| vantage.is_up && is_connected);
        voters.map(|vantage| vantage.ballot(now)).collect()
    }

    /// Returns the time and the loss of each promotion of the probe's server.
    pub(super) fn losses(&self, probe: &ProbeName) -> &[(MonoTime, Duration)] {
        self.databases.behind(probe).map_or(&[], |server| self.databases.losses(server))
    }

    fn is_receiver_lost(&self, name: &str) -> bool {
        let site = self.model.layout.receivers.iter().find(|site| site.name == name);
        site.is_some_and(|site| self.lost.iter().any(|place| site.is_in(place)))
    }

    pub(super) fn is_trace_full(&self) -> bool {
        self.trace.entries.len() >= MAX_TRACE_ENTRIES
    }

    /// Makes the changes of the steps that have taken effect by `now`.
    fn complete_changes(&mut self, now: MonoTime) {
        while let Some((at, changes)) = self.steps.take_due(now) {
            for (change, is_undone) in changes {
                self.databases.advance(at);
                match change {
                    Change::Fence(server) => self.databases.set_fenced(server, !is_undone),
                    Change::Route { service, from, to } => {
                        self.targets.route(service, if is_undone { from } else { to })
                    }
                    Change::Promote(_) | Change::SwapRoles(_) | Change::Follow(_) if is_undone => {}
                    Change::Promote(server) => {
                        self.databases.promote(server);
                    }
                    Change::SwapRoles(server) => {
                        if let Some(former) = self.databases.promote(server) {
                            self.databases.follow(former);
                        }
                    }
                    Change::Follow(server) => self.databases.follow(server),
                    Change::StoreEpoch(server, epoch) => self.databases.store_epoch(server, epoch),
                }
            }
        }
    }
}

impl Environment for World<'_> {
    fn attempt(&mut self, probe: usize, now: Now) -> (ProbeObservation, Duration) {
        self.complete_changes(now.mono);
        let name = self.targets.begin_attempt(probe);
        for vantage in self.vantages.iter_mut().filter(|vantage| vantage.is_up) {
            let (observation, _) =
                self.targets.observe(probe, &vantage.identity.name, self.model, &self.databases, now.mono);
            vantage.observe(name.clone(), observation, now);
        }
        if self.is_isolated {
            return self.targets.time_out(probe);
        }
        self.targets.observe(probe, &self.name, self.model, &self.databases, now.mono)
    }

    fn call(&mut self, call: &StepCall, engine: &Engine, now: Now) -> (CallOutcome, Duration) {
        self.complete_changes(now.mono);
        let (model, databases, run) = (self.model, &self.databases, &engine.ledger().runs[&call.run]);
        let scenario = engine.settings().scenario(&run.scenario);
        let impact = self.steps.impact(call, || StepImpact::new(&call.spec, &call.step, run, scenario, databases));
        let is_lost = |region: Option<&RegionName>| region.is_some_and(|region| self.lost.contains(region.as_str()));
        let is_server_lost = impact.servers.iter().any(|server| match impact.is_direct {
            true => databases.is_down(*server),
            false => is_lost(databases.probe_of(*server).and_then(|probe| model.region_of(probe))),
        });
        // The services that route traffic are built to outlive a region.
        let calls_router = call.spec.effect == EffectKind::Route || checked_route(&call.spec).is_some();
        let is_api_lost = !calls_router && is_lost(call.spec.region.as_ref());
        let is_reachable = !self.is_isolated && !is_server_lost && !is_api_lost;
        self.steps.answer(call, &run.plan.name, is_reachable, now.mono)
    }

    fn record(&mut self, record: JournalRecord, engine: &Engine) {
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
            if let Some(change) = scenario.and_then(|scenario| traffic_move(run, scenario)) {
                self.steps.schedule(MonoTime::ZERO, change);
            }
        }
        let Some(entry) = self.trace.record(&record, engine).filter(|entry| entry.kind == Kind::StepDone) else {
            return;
        };
        let Some((plan, step)) = entry.plan.as_ref().zip(entry.step.as_ref()) else { return };
        let is_triggered = |event: &mut ScriptEvent| matches!(&event.when, When::After(awaited) if awaited.step == *step && awaited.is_in(plan));
        self.triggered.extend(self.waiting.extract_if(.., is_triggered));
    }

    fn notify(&mut self, notice: Notice, engine: &Engine) {
        let mut receivers = self.model.receivers.receivers_of(&notice);
        // Receivers stand in for each other, so a notice is lost only with the last of them.
        if receivers.iter().all(|name| self.is_receiver_lost(name)) {
            let fallbacks = receivers.iter().filter_map(|name| self.model.fallbacks.get(name));
            receivers = fallbacks.filter(|name| !self.is_receiver_lost(name)).cloned().collect();
        }
        self.trace.notice(notice, receivers, engine);
    }

    fn is_interrupted(&self) -> bool {
        self.are_roles_due || !self.triggered.is_empty() || self.is_trace_full()
    }
}
