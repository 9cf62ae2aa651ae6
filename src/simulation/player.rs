//! Plays the events of a script against an engine and a simulated world.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use super::commands::commands_for;
use super::daemons::{Daemons, Setup};
use super::model::Model;
use super::script::{Action, DAEMON, Order, Refused, Replication, ScriptEvent, When};
use super::session::Watcher;
use super::trace::{Kind, Trace};
use super::world::World;
use crate::backtest::driver::{CLOCK_START, NEVER};
use kernel::model::access::Role;
use kernel::model::{AlertKey, MonoTime, Now, ProbeName, Readiness, Settings, WallTime};
use kernel::report::protection::Announcer;
use kernel::report::view::{PlanReadinessView, StatusView};
use kernel::{Answer, Engine, EngineEvent, OperatorCommand, Refusal};

/// The wall time at which a test starts by default: Wednesday, 2026-01-07 at 12:00 UTC.
pub(super) const DEFAULT_START: WallTime = WallTime(1_767_787_200_000);
/// The warm-up is a multiple of this.
const WARM_UP_UNIT: Duration = Duration::from_secs(10);
/// Maximum warm-up, whatever the lags and windows are.
const MAX_WARM_UP: Duration = Duration::from_secs(24 * 3600);
const BALLOT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a change of protection is looked for.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);

/// An event that did not go as its sentence says.
#[derive(Debug)]
pub(super) struct Mishap {
    pub(super) at: Duration,
    pub(super) event: ScriptEvent,
    pub(super) actual: String,
}

/// A simulation in progress.
pub(super) struct Player<'a> {
    pub(super) model: &'a Model,
    pub(super) daemons: Daemons,
    pub(super) world: World<'a>,
    /// The start of the script, after the warm-up.
    pub(super) origin: MonoTime,
    /// The events that are still to come, in order.
    timed: VecDeque<(MonoTime, ScriptEvent)>,
    next_ballot: MonoTime,
    next_announcement: MonoTime,
    announcer: Announcer,
    /// The status at the last announcement.
    pub(super) shown: Option<Rc<StatusView>>,
    pub(super) mishaps: Vec<Mishap>,
}

/// Returns the time for which the daemon observes a healthy world before the script starts. It fills the windows, and
/// the history of log positions in which a lag is looked up.
pub(super) fn warm_up(settings: &Settings, events: &[ScriptEvent]) -> Duration {
    let lags = events.iter().filter_map(|event| match &event.action {
        Action::Replication { state: Replication::Lag(lag), .. } => Some(*lag),
        _ => None,
    });
    let windows = settings.probes.iter().filter_map(|probe| probe.window.as_ref()).map(|window| window.retention());
    let pairs = settings.scenarios.iter().flat_map(|scenario| &scenario.replication);
    let intervals = pairs.filter_map(|pair| settings.probe(&pair.standby)).map(|probe| probe.interval.get());
    let needed = lags.chain(windows).max().unwrap_or_default().saturating_add(intervals.max().unwrap_or_default());
    let units = needed.min(MAX_WARM_UP).as_secs() / WARM_UP_UNIT.as_secs() + 1;
    // The script starts just after a round of attempts, which is the worst case for detection.
    Duration::from_secs(units * WARM_UP_UNIT.as_secs()) + Duration::from_millis(1)
}

impl<'a> Player<'a> {
    /// Starts a daemon with these settings in a healthy world. The script starts at the wall time `start`.
    pub(super) fn new(
        model: &'a Model,
        settings: Settings,
        events: &[ScriptEvent],
        start: WallTime,
        setup: Setup,
    ) -> Self {
        let warm_up = warm_up(&settings, events);
        let (origin, boot) = (CLOCK_START + warm_up, Now { mono: CLOCK_START, wall: start.minus(warm_up) });
        let mut world = World::new(model, &settings, boot, start);
        let next_ballot = if settings.witnesses.is_empty() { NEVER } else { CLOCK_START + Duration::from_millis(1) };
        let daemons = Daemons::start(settings, setup, boot, &mut world);
        let mut player = Self {
            model,
            daemons,
            world,
            origin,
            timed: VecDeque::new(),
            next_ballot,
            next_announcement: NEVER,
            announcer: Announcer::default(),
            shown: None,
            mishaps: Vec::new(),
        };
        for event in events {
            if event.when == When::At(Duration::ZERO) && event.action.is_property() {
                player.world.apply(&event.action, CLOCK_START);
            }
            player.schedule(event.clone());
        }
        player
    }

    /// Adds an event to the script.
    pub(super) fn schedule(&mut self, event: ScriptEvent) {
        let When::At(at) = event.when else { return self.world.waiting.push(event) };
        let at = self.origin + at;
        self.timed.insert(self.timed.partition_point(|(other, _)| *other <= at), (at, event));
    }

    /// Returns a copy of the world and its daemons, without the rest of the script. That takes the journal.
    pub(super) fn fork(&self) -> Option<Self> {
        let mut world = self.world.clone();
        world.waiting.clear();
        Some(Self {
            daemons: self.daemons.fork()?,
            world,
            timed: VecDeque::new(),
            next_announcement: NEVER,
            announcer: Announcer::default(),
            shown: None,
            mishaps: Vec::new(),
            ..*self
        })
    }

    /// Returns a copy that goes on as this one would. There is none of a cluster, or while the daemon does not run.
    #[cfg(test)]
    pub(super) fn branch(&self) -> Option<Self> {
        Some(Self {
            world: self.world.clone(),
            timed: self.timed.clone(),
            next_announcement: self.next_announcement,
            announcer: self.announcer.clone(),
            shown: self.shown.clone(),
            ..self.fork().filter(|_| matches!(self.daemons.setup, Setup::Alone))?
        })
    }

    /// True if an alert about unprotected services still has its cause.
    pub(super) fn is_announced(&self, key: &AlertKey) -> bool {
        self.shown.as_ref().is_some_and(|status| self.announcer.is_alert_open(key, &status.protection))
    }

    /// Also sends the notices about services that are unprotected, which cost a status every few seconds.
    pub(super) fn announce_protection(&mut self) {
        self.next_announcement = self.origin;
    }

    pub(super) fn engine(&self) -> &Engine {
        self.daemons.engine()
    }

    pub(super) fn now(&self) -> Now {
        self.daemons.now()
    }

    /// Returns the time since the start of the script.
    pub(super) fn elapsed(&self) -> Duration {
        self.now().mono.since(self.origin)
    }

    /// Returns the daemon's status, with what its readiness checks would find in this world.
    pub(super) fn status(&self) -> StatusView {
        let status = self.engine().status_in(&self.model.layout, self.now());
        let unready = self.engine().settings().scenarios.iter().filter_map(|scenario| {
            let network = &self.world.network;
            let is_silent = |region: &str| network.is_lost(region) || !network.are_linked(DAEMON, region);
            let lost_target = scenario.regions.as_ref().filter(|pair| is_silent(pair.to.as_str()));
            let reason = match lost_target {
                Some(pair) => format!("{} does not answer", pair.to),
                None => self.model.misrouted.get(&scenario.name)?.clone(),
            };
            let (plan, verdict) = (scenario.plan.clone()?, Readiness::NotReady { reason });
            Some(PlanReadinessView {
                plan,
                at: status.at,
                verdict,
                findings: [0, 1, 0],
                later: 0,
                drift: 0,
                unchecked: 0,
            })
        });
        let unready = unready.collect();
        status.with_readiness(unready)
    }

    /// Returns the time since the start, and the loss, of each promotion of the probe's server.
    pub(super) fn losses(&self, probe: &ProbeName) -> Vec<(Duration, Duration)> {
        let losses =
            self.world.databases.behind(probe).into_iter().flat_map(|server| &self.world.databases[server].losses);
        losses.map(|(at, lost)| (at.since(self.origin), *lost)).collect()
    }

    pub(super) fn trace(&self) -> &Trace {
        &self.world.trace
    }

    /// Returns the events that wait for a step.
    pub(super) fn waiting(&self) -> &[ScriptEvent] {
        &self.world.waiting
    }

    /// True if every event has happened.
    pub(super) fn is_script_over(&self) -> bool {
        self.timed.is_empty() && self.world.waiting.is_empty()
    }

    /// True if the simulation was ended because too much happened.
    pub(super) fn is_cut_short(&self) -> bool {
        self.world.is_trace_full()
    }

    /// Runs the warm-up, and stops before the first event.
    pub(super) fn run_warm_up(&mut self) {
        self.run(self.origin.minus(Duration::from_nanos(1)), &mut ());
    }

    /// Runs until this time after the start of the script.
    pub(super) fn run_until(&mut self, at: Duration) {
        self.run(self.origin + at, &mut ());
    }

    pub(super) fn run(&mut self, end: MonoTime, watcher: &mut dyn Watcher) {
        while !self.is_cut_short() {
            let next_event = self.timed.front().map_or(NEVER, |(at, _)| *at);
            let next = next_event.min(self.next_ballot).min(self.next_announcement);
            self.daemons.run_until(next.min(end), &mut self.world, watcher);
            let now = self.now();
            self.world.advance(now.mono);
            if self.world.is_interrupted() {
                if let Some(reload) = self.world.follow_roles(self.daemons.engine(), now) {
                    self.daemons.send_to_members(&reload, &mut self.world, watcher);
                }
                std::mem::take(&mut self.world.triggered).into_iter().for_each(|event| self.perform(event, watcher));
            } else if next > end {
                return;
            } else if next == self.next_ballot {
                self.next_ballot = next + BALLOT_INTERVAL;
                self.world.ballots(now).into_iter().for_each(|ballot| self.daemons.receive_ballot(ballot));
            } else if next == self.next_announcement {
                self.next_announcement = next + ANNOUNCE_INTERVAL;
                self.announce(watcher);
            } else if let Some((_, event)) = self.timed.pop_front() {
                self.perform(event, watcher);
            }
        }
    }

    fn announce(&mut self, watcher: &mut dyn Watcher) {
        if self.daemons.is_absent() {
            return;
        }
        let status = self.status();
        for notice in
            self.announcer.update(self.now(), &status.protection_to_announce(), self.model.protection_importance)
        {
            watcher.on_notice(&self.world, &notice);
            self.world.notify(notice, self.daemons.engine());
        }
        self.shown = Some(Rc::new(status));
    }

    /// Lets an event happen now, whatever its time.
    pub(super) fn perform(&mut self, event: ScriptEvent, watcher: &mut dyn Watcher) {
        let now = self.now();
        self.world.trace.push(now.wall, Kind::Given, event.text.clone());
        watcher.before_event(&self.world, self.daemons.engine(), &event.action);
        let mishap = match &event.action {
            Action::Command { by, order, is_refused } => {
                let refusal = self.issue(by, order, watcher);
                if let Some(refusal) = &refusal {
                    self.world.trace.push(now.wall, Kind::Reply, format!("refused: {refusal}"));
                }
                match (refusal, is_refused) {
                    (Some(reason), Refused::No) => Some(format!("it is refused: {reason}")),
                    (None, Refused::Yes) => Some("it is accepted".to_owned()),
                    _ => None,
                }
            }
            Action::Daemon(change) => {
                let result = self.daemons.apply(change, &mut self.world, watcher);
                result.err().map(|error| format!("the journal cannot be read: {error}"))
            }
            action => {
                self.world.apply(action, now.mono);
                None
            }
        };
        if let Some(actual) = mishap {
            self.mishaps.push(Mishap { at: self.elapsed(), event, actual });
        }
    }

    /// Issues the commands of an order as an approver. Returns a reason if none of them was accepted.
    pub(super) fn issue(&mut self, by: &str, order: &Order, watcher: &mut dyn Watcher) -> Option<String> {
        let mut refusal = Some("no open incident waits for that".to_owned());
        for command in commands_for(order, self.engine()) {
            refusal = match self.command(by, &command, watcher) {
                Err(reason) => refusal.map(|_| reason.message),
                Ok(_) => None,
            };
        }
        refusal
    }

    /// Issues a command as an approver.
    pub(super) fn command(
        &mut self,
        by: &str,
        command: &OperatorCommand,
        watcher: &mut dyn Watcher,
    ) -> Result<Answer, Refusal> {
        let event = EngineEvent::OperatorCommand { by: by.to_owned(), role: Role::Approver, command: command.clone() };
        let Some(reply) = self.daemons.send_to_leader(event, &mut self.world, watcher) else {
            return Err(Refusal { code: "unreachable".to_owned(), message: "the daemon does not run".to_owned() });
        };
        watcher.on_command(&self.world, self.daemons.engine(), command, &reply);
        reply
    }
}
