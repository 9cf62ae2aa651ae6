//! Judges what the daemons do by what is true in the world, which they cannot read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use failoverd_kernel::journal::state::run::RunLedger;
use failoverd_kernel::model::*;
use failoverd_kernel::{Answer, Command, Engine};

use super::setup::{REGIONS, RPO_SECS, SERVICES, Setup};
use super::world::{Daemon, MARK_TTL_MS, Partition, ROUTER_CHECK, TICK_MS, World, addressed};
use crate::trace::{Violation, ensure};

/// Maximum time for which two primaries may accept writes before a page, in milliseconds.
const MAX_SILENCE_MS: u64 = 5_000;
/// Maximum time for which a service that is out of order may be shown as protected.
const MAX_FALSE_PROTECTION_MS: u64 = 30_000;
/// The time from a daemon's last probe to the arrival of its call. It cannot know of a change within that time.
const RACE_MS: u64 = 2 * TICK_MS;
/// The time that a daemon gets to notice what its probes show.
const NOTICE_MS: u64 = 3_000;
/// The time after the promotion of a shared database by which its other services must be moving.
const ACCOMPANY_MS: u64 = 3_000;

/// The world and one daemon at one moment.
#[derive(Clone, Copy)]
pub struct Scene<'a> {
    pub world: &'a World,
    pub setup: Setup,
    pub daemon: Daemon,
    pub engine: &'a Engine,
    pub notices: &'a [Notice],
    pub has_two_daemons: bool,
    pub time: u64,
    pub now: Now,
}

/// A state of the world whose duration matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    TwoPrimaries {
        service: usize,
    },
    /// The same, but one of them may be down or unreachable.
    TwoUnfenced {
        service: usize,
    },
    /// The daemon reaches a standby and its primary, and the standby has the longer log.
    StandbyAhead {
        service: usize,
        region: usize,
    },
    OutOfOrder {
        service: usize,
    },
    /// The region takes the clients' writes, its application works, and the daemons reach it.
    Serves {
        service: usize,
        region: usize,
    },
    DaemonsSeeEachOther,
    FirstDaemonIsCutOff,
}

#[derive(Default)]
pub struct Referee {
    since: BTreeMap<Condition, u64>,
    /// The time of the last change that people made behind the daemon's back, or of the end of a partition.
    surprised_at: Option<u64>,
    /// The time of the last fault or command.
    disturbed_at: u64,
    /// The runs in which an operator skipped a step or overruled a guard.
    overruled: BTreeSet<RunId>,
    /// The standbys, by database and region, that probes have shown to be ahead of their primary.
    fuller_copies: BTreeSet<(usize, usize)>,
    have_daemons_met: bool,
    /// The time at which a switchover promoted a shared database, and the region that it left.
    shared_switchover: Option<(u64, usize)>,
}

pub fn check_no_doubt(notice: &Notice) -> Result<(), Violation> {
    ensure(!notice.subject.starts_with("state in doubt"), "S12", || notice.subject.clone())
}

fn is_move(run: &RunLedger) -> bool {
    run.plan.steps.iter().any(|step| step.name.as_str() == "route")
}

fn is_automatic(purpose: &Purpose) -> bool {
    matches!(
        purpose,
        Purpose::Automatic
            | Purpose::TwoPrimaries { .. }
            | Purpose::Reprotect { by: Requester::Daemon }
            | Purpose::LiftFence
            | Purpose::RestoreTraffic
    )
}

impl Scene<'_> {
    /// No run starts in mode alert-only, and none starts by itself during maintenance, except to end the hold of an
    /// agent.
    pub fn check_start(self, record: &JournalRecord) -> Result<(), Violation> {
        let JournalEntry::RunStarted { run, scenario, purpose, .. } = &record.entry else { return Ok(()) };
        let (ledger, settings) = (self.engine.ledger(), self.engine.settings());
        let mode = ledger.mode.as_ref().map_or(settings.mode, |(mode, _)| *mode);
        ensure(mode != Mode::AlertOnly, "admit", || format!("{run} starts in mode alert-only"))?;
        let Some(scenario) = settings.scenario(scenario).filter(|_| is_automatic(purpose)) else { return Ok(()) };
        // A service follows a move of its shared database that began before the window.
        let last_move = ledger.runs.newest(None).find(|other| other.id < *run && is_move(other));
        let is_led = self.setup.shares_database
            && last_move.is_some_and(|lead| lead.service != scenario.service)
            && self.world.services[0].traffic != self.world.services[1].traffic;
        let service = SERVICES.iter().position(|name| scenario.service.as_str().starts_with(name));
        let ends_hold = *purpose == Purpose::LiftFence && service.is_some_and(|own| self.world.is_held_by_agent(own));
        if ends_hold || (is_led && *purpose == Purpose::Automatic) {
            return Ok(());
        }
        ensure(!self.is_in_maintenance(&scenario.service), "admit", || format!("{run} starts during maintenance"))
    }

    fn is_in_maintenance(self, service: &ServiceName) -> bool {
        self.engine.status(self.now).maintenance.iter().any(|window| window.scope.services.contains(service))
    }

    fn has_incident(self, service: usize) -> bool {
        self.engine.ledger().open_incidents().any(|incident| incident.scenario.as_str().starts_with(SERVICES[service]))
    }

    /// True if `to` lacks no more of the writes in `from` than the RPO allows.
    fn is_within_rpo(self, service: usize, from: usize, to: usize) -> bool {
        let lost = self.world.only_in(service, from, to).len() / self.world.users(service).len();
        self.setup.is_managed || lost as u64 <= (RPO_SECS + 2) * 1_000 / TICK_MS
    }

    /// True if the service is not served from `region` alone, as far as its probes can show. If that region is lost,
    /// another must be able to take over.
    fn is_out_of_order(self, service: usize, region: usize) -> bool {
        let world = self.world;
        let is_standby =
            |other: usize| world.is_streaming(service, other) && !world.server(service, other).accepts_writes;
        let takes_writes = |other: usize| {
            world.is_writable(service, other) || (world.is_up[other] && world.server(service, other).accepts_writes)
        };
        let others = || (0..self.setup.regions).filter(|other| *other != region && world.reaches(self.daemon, *other));
        let is_database_in_order = if world.is_up[region] && world.reaches(self.daemon, region) {
            world.is_writable(service, region) && others().any(is_standby) && !others().any(takes_writes)
        } else {
            others().any(|other| world.is_up[other] && self.is_within_rpo(service, region, other))
        };
        (self.setup.has_traffic_probes && world.services[service].traffic != region)
            || (self.setup.has_database && !self.setup.is_managed && !is_database_in_order)
    }
}

impl Referee {
    /// Gives a daemon that has just started, or lost what it knew, the time to observe.
    pub fn restart_clocks(&mut self) {
        self.since.retain(|condition, _| *condition == Condition::FirstDaemonIsCutOff);
    }

    /// The same for the first service, which is new to the daemon under another name.
    pub fn record_rename(&mut self) {
        self.since.retain(|condition, _| {
            matches!(condition, Condition::TwoPrimaries { service: 1.. } | Condition::TwoUnfenced { service: 1.. })
        });
    }

    /// A daemon with an older journal no longer knows what it has seen.
    pub fn record_lost_state(&mut self) {
        self.fuller_copies.clear();
        self.overruled.clear();
        self.have_daemons_met = false;
    }

    pub fn record_fault(&mut self, time: u64) {
        (self.disturbed_at, self.shared_switchover) = (time, None);
    }

    pub fn record_surprise(&mut self, time: u64) {
        self.surprised_at = Some(time);
    }

    pub fn record_command(&mut self, time: u64, command: &Command, answer: &Answer) {
        self.record_fault(time);
        match command {
            Command::StepSkip { .. } | Command::StepApprove { .. } => self.overruled.extend(answer.run.clone()),
            Command::SkipSteps { steps } => self.overruled.extend(steps.iter().map(|step| step.run.clone())),
            // They are the operator's word that the other daemon is gone.
            Command::Failover { .. } | Command::Execute { .. } | Command::Reprotect { .. } => {
                self.have_daemons_met = false
            }
            _ => {}
        }
    }

    /// Returns the time for which a condition has held without a break.
    fn duration(&mut self, time: u64, condition: Condition, holds: bool) -> u64 {
        if holds {
            time - *self.since.entry(condition).or_insert(time)
        } else {
            self.since.remove(&condition);
            0
        }
    }

    /// Checks the promises that hold at every moment.
    pub fn check_state(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let can_meet = scene.has_two_daemons && scene.world.partition.is_none() && !scene.world.is_up.contains(&false);
        let have_met = self.duration(scene.time, Condition::DaemonsSeeEachOther, can_meet) >= NOTICE_MS;
        // A daemon that reaches nothing until its marks expire cannot be told from one that was stopped.
        let is_cut_off = scene.world.partition == Some(Partition::Daemon);
        let seems_stopped = self.duration(scene.time, Condition::FirstDaemonIsCutOff, is_cut_off) >= MARK_TTL_MS;
        self.have_daemons_met = scene.has_two_daemons && !seems_stopped && (self.have_daemons_met || have_met);
        for service in 0..scene.setup.services {
            self.track_fuller_copies(scene, service);
            for region in 0..scene.setup.regions {
                let world = scene.world;
                let is_reached = world.reaches(Daemon::First, region) && world.reaches(Daemon::Second, region);
                let serves = world.serves(service, region) && !world.is_broken[region] && is_reached;
                self.duration(scene.time, Condition::Serves { service, region }, serves);
            }
            self.check_primaries(scene, service)?;
        }
        if scene.time.is_multiple_of(5_000) {
            self.check_protection(scene)?;
        }
        self.check_shared_database(scene)
    }

    /// Once new writes have taken a restored primary past its standby, positions no longer show what it has lost.
    fn track_fuller_copies(&mut self, scene: Scene<'_>, service: usize) {
        let world = scene.world;
        let answers = |region: usize| world.is_up[region] && world.reaches(scene.daemon, region);
        for region in 0..scene.setup.regions {
            let standby = world.server(service, region);
            // Beside any other primary, it may be a former one whose last writes a person has given up.
            let is_active = |source: usize| world.services[service].traffic == source;
            let is_shorter = |source: usize| {
                answers(source) && world.server(service, source).log.len() < standby.log.len() && is_active(source)
            };
            let is_ahead = answers(region) && standby.source.is_some_and(is_shorter);
            if self.duration(scene.time, Condition::StandbyAhead { service, region }, is_ahead) >= NOTICE_MS {
                self.fuller_copies.insert((service, region));
            } else if world.is_streaming(service, region) {
                self.fuller_copies.remove(&(service, region));
            }
        }
    }

    /// Two primaries never accept writes in silence.
    fn check_primaries(&mut self, scene: Scene<'_>, service: usize) -> Result<(), Violation> {
        let is_primary =
            |region: &usize| scene.world.is_writable(service, *region) && scene.world.reaches(scene.daemon, *region);
        let is_split = scene.setup.has_database && (0..scene.setup.regions).filter(is_primary).count() > 1;
        let servers = (0..scene.setup.regions).map(|region| scene.world.server(service, region));
        let unfenced = servers.filter(|server| server.source.is_none() && !server.is_fenced).count();
        let age = self.duration(scene.time, Condition::TwoUnfenced { service }, unfenced > 1);
        if self.duration(scene.time, Condition::TwoPrimaries { service }, is_split) != MAX_SILENCE_MS {
            return Ok(());
        }
        // During maintenance the notice is sent, and its page follows at the end of the window.
        let is_silenced = scene.is_in_maintenance(&scene.setup.service_name(service));
        let is_page = |notice: &&Notice| {
            notice.subject.contains("two primaries") && (notice.importance == Importance::Page || is_silenced)
        };
        let is_within =
            |notice: &Notice, ms| scene.now.wall.since(notice.at) <= Duration::from_millis(ms + MAX_SILENCE_MS);
        let mut notices = scene
            .notices
            .iter()
            .filter(|notice| notice.kind == NoticeKind::TwoPrimaries && notice.subject.contains(SERVICES[service]));
        let is_recent = notices.clone().filter(is_page).any(|notice| is_within(notice, MAX_SILENCE_MS));
        let is_still_open = notices.next_back().filter(is_page).is_some_and(|notice| is_within(notice, age));
        // Two standbys may return while the active region is down, which has paged.
        ensure(is_recent || is_still_open || scene.has_incident(service), "L5", || {
            format!("two primaries of {} in silence", SERVICES[service])
        })
    }

    /// A service that is shown as protected runs where it is shown, and only there.
    fn check_protection(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let status = scene.engine.status(scene.now);
        for (service, placement) in status.placements.iter().enumerate() {
            let name = scene.setup.service_name(service);
            let Some(region) = REGIONS.iter().position(|region| *region == placement.active.as_str()) else { continue };
            let is_false = status.protection.iter().any(|shown| shown.service == name && shown.unprotected.is_none())
                && scene.is_out_of_order(service, region);
            let duration = self.duration(scene.time, Condition::OutOfOrder { service }, is_false);
            ensure(duration < MAX_FALSE_PROTECTION_MS, "L4", || {
                format!("{name} is wrongly shown as protected in {}", placement.active)
            })?;
        }
        Ok(())
    }

    /// An undisturbed switchover of a shared database leaves no service behind.
    fn check_shared_database(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let Some((_, left)) = self.shared_switchover.take_if(|(at, _)| scene.time >= *at + ACCOMPANY_MS) else {
            return Ok(());
        };
        let is_left_behind = scene.world.services.iter().any(|service| service.traffic == left);
        ensure(!is_left_behind || scene.engine.ledger().active_runs().any(is_move), "shared", || {
            format!("a service is left in {} without its database", REGIONS[left])
        })
    }

    /// Checks a change that is about to reach its target. It counts even if the target then refuses it.
    pub fn check_change(&mut self, scene: Scene<'_>, call: &StepCall) -> Result<(), Violation> {
        let run = &scene.engine.ledger().runs[&call.run];
        let verb = call.step.as_str();
        if ["grow", "shrink", ROUTER_CHECK].contains(&verb)
            || self.surprised_at.is_some_and(|at| scene.time <= at + RACE_MS)
        {
            return Ok(());
        }
        ensure(!self.have_daemons_met || !is_automatic(&run.purpose), "marks", || {
            format!("{} of the {:?} daemon sends {verb} although there is another daemon", run.id, scene.daemon)
        })?;
        match verb {
            "promote" => self.check_promotion(scene, call, run),
            "fence" | "follow" if !is_move(run) => self.check_demotion(scene, call, run),
            "fence" if run.purpose == Purpose::Automatic => self.check_interruption(scene, call, run),
            _ => Ok(()),
        }
    }

    /// A move that nobody has asked for stops the side that serves only for an outage, or to follow its unit.
    fn check_interruption(&self, scene: Scene<'_>, call: &StepCall, run: &RunLedger) -> Result<(), Violation> {
        let (world, [service, region, _]) = (scene.world, addressed(call));
        let unit = if world.shares_traffic { 0..scene.setup.services } else { world.users(service) };
        let has_worked = |service| {
            let since = self.since.get(&Condition::Serves { service, region });
            since.is_some_and(|since| scene.time > since + NOTICE_MS)
        };
        let is_led =
            scene.engine.ledger().active_runs().any(|lead| is_move(lead) && lead.id < run.id) && unit.len() > 1;
        ensure(!unit.clone().all(has_worked) || is_led || self.overruled.contains(&run.id), "S19", || {
            format!("{} fences {}, which serves and is healthy", run.id, REGIONS[region])
        })
    }

    /// A switchover loses nothing, and a failover no more than the RPO.
    fn check_promotion(&mut self, scene: Scene<'_>, call: &StepCall, run: &RunLedger) -> Result<(), Violation> {
        let (world, [service, region, source]) = (scene.world, addressed(call));
        let is_undisturbed = Duration::from_millis(scene.time - self.disturbed_at) >= scene.now.wall.since(run.started);
        if world.shares_database && is_undisturbed && matches!(run.purpose, Purpose::Switchover { .. }) {
            self.shared_switchover = Some((scene.time, source));
        }
        let describe = || format!("{} loses {} writes", run.id, world.only_in(service, source, region).len());
        if self.overruled.contains(&run.id) {
            Ok(())
        } else if run.purpose == Purpose::LiftFence {
            let is_fuller = |other: usize| {
                self.fuller_copies.contains(&(service, other)) && world.server(service, other).source == Some(region)
            };
            let is_rival = |other: usize| {
                other != region
                    && (is_fuller(other)
                        || (world.serves(service, other)
                            && (scene.setup.has_traffic_probes || world.reaches(scene.daemon, other))))
            };
            ensure(!(0..scene.setup.regions).any(is_rival), "L6", || format!("{} lifts a fence beside a rival", run.id))
        } else if run.kind == RunKind::Graceful {
            // A source that restarts lifts its fence, which no probe can see at once.
            let has_lost_fence = !world.server(service, source).is_fenced;
            ensure(world.only_in(service, source, region).is_empty() || has_lost_fence, "S17", describe)
        } else {
            // No probe shows what a region acknowledges behind a partition.
            let is_promised = run.purpose == Purpose::Automatic && world.reaches(scene.daemon, source);
            ensure(!is_promised || scene.is_within_rpo(service, source, region), "S5", describe)
        }
    }

    /// Outside a move, neither the side that serves nor the fuller copy is fenced or overwritten.
    fn check_demotion(&self, scene: Scene<'_>, call: &StepCall, run: &RunLedger) -> Result<(), Violation> {
        let (world, [service, region, source]) = (scene.world, addressed(call));
        if matches!(run.purpose, Purpose::Reprotect { .. }) && !is_automatic(&run.purpose) {
            // That command is how an operator chooses between two sides.
            return Ok(());
        }
        if call.step.as_str() == "follow"
            && scene.daemon == Daemon::First
            && self.fuller_copies.contains(&(service, region))
        {
            let log = &world.server(service, region).log;
            let is_fuller =
                world.server(service, source).forgotten.iter().any(|write| log.binary_search(write).is_ok());
            ensure(!is_fuller, "S17", || format!("{} overwrites the fuller copy in {}", run.id, REGIONS[region]))?;
        }
        let serves = |region: usize| world.users(service).any(|user| world.serves(user, region));
        let is_only_side = serves(region) && !serves(source);
        let may_finish = |moving: &RunLedger| {
            is_move(moving)
                && world.users(service).any(|user| moving.service == scene.setup.service_name(user))
                && (scene.is_within_rpo(service, region, source)
                    || world.has_manager
                    || self.overruled.contains(&moving.id)
                    || matches!(
                        moving.purpose,
                        Purpose::Manual { allow_data_loss: Some(_), .. }
                            | Purpose::Reinstate { allow_data_loss: Some(_), .. }
                    ))
        };
        let finishes_move = call.step.as_str() == "fence" && scene.engine.ledger().active_runs().any(may_finish);
        ensure(!is_only_side || finishes_move, "S19", || {
            format!("{} sends {} to {}, the only side that serves", run.id, call.step, REGIONS[region])
        })
    }
}
