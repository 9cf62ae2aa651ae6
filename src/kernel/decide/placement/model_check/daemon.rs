//! A double of what surrounds the real `decide`: the journal, the probes, and runs that take one step at a time.

use super::world::{Api, Role, World};
use crate::decide::placement::action::Action;
use crate::decide::placement::conflict::breaks_silence;
use crate::decide::placement::decision::{ServiceDecision, decide, failover_objection};
use crate::decide::placement::offers::{Circumstances, Serving, offered_choices};
use crate::decide::placement::service_state::{
    Answer, Control, Database, FenceOwner, Fitness, Move, MoveKind, MoveProgress, MoveStage, Outage, OutageStage,
    Region, RegionId, Replication, Router, Run, ServiceState, Succession, Traffic, UnitRegionId, Writes,
};
use crate::decide::placement::situation::{Phase, ServiceId, Situation, UnitMove};
use crate::decide::placement::work::{StandbyWork, is_rejoin_way_out, required_work};

/// A rule of the design that the daemon is made to go without, by hiding from it what the rule depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Omitted {
    /// The router is proved first.
    Rule2,
    /// Nothing beyond the RPO is given up without a person.
    Rule4,
    /// Unknown is not "none".
    Rule5,
    /// An answer belongs to the situation in which it was given.
    Rule6,
    /// The same for the acceptance of a loss.
    OutdatedAcceptance,
    /// An application that the daemon has stopped has not failed.
    OwnStop,
    /// Restoring service goes first: a rejoin gives way.
    Rule12,
    /// A fence that a recovery has not waited for stays owed.
    OwedFence,
}

/// What the journal says about a region other than the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Entry {
    None,
    /// It is a standby that has yet to follow the active region.
    Orphaned,
    LeftBehind(Succession),
    /// The same, and it is not rejoined without a command.
    Kept,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Attempt {
    to: usize,
    kind: MoveKind,
    stage: MoveStage,
    is_router_proved: bool,
    /// True once a step has tried the router in vain.
    has_met_failure: bool,
    is_loss_accepted: bool,
    /// True if the active region was down when it began.
    was_source_lost: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Daemon {
    active: usize,
    entries: Vec<Entry>,
    attempt: Option<Attempt>,
    /// The region that a run is making a standby. That may take any time, and no other run starts beside it.
    rejoining: Option<usize>,
    /// The regions that were down when it last started, and that it has not seen since.
    unseen: Vec<bool>,
    /// The regions to which a move was given up during this outage.
    tried: Vec<bool>,
    /// The regions other than the active one that were seen to take the clients' writes.
    has_served: Vec<bool>,
    /// True while a run that sends the clients back to the active region is stopped by the router.
    is_return_refused: bool,
    pub(super) is_auto: bool,
    /// True if the application runs in one region at a time, so that a move stops it beside the fence.
    stops_application: bool,
    /// The answer to the open request, in mode `approve`.
    pub(super) answer: Option<bool>,
    /// True if a part of the active region has failed since a denial.
    has_worsened: bool,
    pub(super) is_in_window: bool,
}

/// Returns the decision for a unit of one.
fn for_service(member: &ServiceState) -> ServiceDecision {
    let (id, mut by_loss) = (ServiceId(0), member.unit_regions.clone());
    by_loss.sort_by_key(|unit_region| member.regions[unit_region.0].rank);
    let ongoing =
        member.current_move().map(|current| UnitMove { phase: Phase::Open(id), to: UnitRegionId(current.to.0) });
    let situation = Situation { members: vec![member.clone()], by_loss, ongoing, elsewhere: None };
    decide(&situation).for_service(&situation, id)
}

impl Daemon {
    pub(super) fn new(regions: usize, is_auto: bool, stops_application: bool) -> Self {
        let (entries, none) = (vec![Entry::None; regions], vec![false; regions]);
        Self {
            active: 0,
            entries,
            attempt: None,
            rejoining: None,
            unseen: none.clone(),
            tried: none.clone(),
            has_served: none,
            is_return_refused: false,
            is_auto,
            stops_application,
            answer: None,
            has_worsened: false,
            is_in_window: false,
        }
    }

    pub(super) fn restart(&mut self, world: &World) {
        self.unseen = world.sites.iter().map(|site| !site.is_up).collect();
    }

    /// Lets the probes see a new fault. Returns true if it follows a denial, and is in the region that it was about.
    pub(super) fn notice_fault(&mut self, region: usize) -> bool {
        let is_news = region == self.active && self.answer == Some(false);
        self.has_worsened |= is_news;
        is_news
    }

    /// True if the decision pages even in a maintenance window.
    pub(super) fn pages_in_window(&self, world: &World, omitted: Option<Omitted>) -> bool {
        let member = self.member(world, omitted);
        required_work(&member, &for_service(&member)).conflict.is_some_and(|conflict| breaks_silence(&member, conflict))
    }

    /// An accepted loss does not cover the writes that clients make afterwards.
    pub(super) fn outdate_acceptance(&mut self) {
        self.attempt.iter_mut().for_each(|attempt| attempt.is_loss_accepted = false);
    }

    pub(super) fn has_tried(&self, region: usize) -> bool {
        self.tried[region]
    }

    pub(super) fn is_moving(&self) -> bool {
        self.attempt.is_some()
    }

    pub(super) fn is_rejoining(&self, region: usize) -> bool {
        self.rejoining == Some(region)
    }

    pub(super) fn knows_every_region(&self) -> bool {
        !self.unseen.contains(&true)
    }

    /// False for a standby of a region other than the active one: writes are measured only against the active region.
    pub(super) fn measures(&self, world: &World, region: usize) -> bool {
        !matches!(world.sites[region].role, Role::StandbyOf(source) if source != self.active)
    }

    /// Returns the regions in the order of the situation.
    fn order(&self) -> Vec<usize> {
        std::iter::once(self.active).chain((0..self.entries.len()).filter(|region| *region != self.active)).collect()
    }

    fn id_of(&self, region: usize) -> RegionId {
        RegionId(self.order().iter().position(|other| *other == region).expect("a region"))
    }

    fn member(&self, world: &World, omitted: Option<Omitted>) -> ServiceState {
        let mut regions: Vec<Region> = self.order().into_iter().map(|region| self.observe(world, region)).collect();
        let active = world.sites[self.active];
        let mut by_loss: Vec<(u32, usize)> =
            self.order().iter().enumerate().map(|(id, region)| (self.visible_loss(world, *region), id)).collect();
        by_loss.sort_unstable();
        by_loss.into_iter().enumerate().for_each(|(rank, (_, id))| regions[id].rank = rank);
        for region in &mut regions {
            for writes in [&mut region.lacks, &mut region.extra] {
                match (omitted, *writes) {
                    (Some(Omitted::Rule4), Writes::BeyondRpo) => *writes = Writes::WithinRpo,
                    (Some(Omitted::Rule5), Writes::Unknown) => *writes = Writes::None,
                    _ => {}
                }
            }
        }
        let has_failed = world.api == Api::Silent
            || self.is_return_refused
            || self.attempt.is_some_and(|attempt| attempt.has_met_failure);
        let is_own_fence = self.attempt.is_some_and(|attempt| attempt.kind == MoveKind::Planned);
        let is_down = !world.works(self.active)
            || active.is_stopped
            || (active.role != Role::Primary && world.traffic == self.active);
        let outage = Outage {
            stage: OutageStage::Confirmed,
            spares_databases: world.is_writable(self.active),
            is_late: false,
            answer: self.answer.map_or(Answer::None, |yes| if yes { Answer::Approved } else { Answer::Refused }),
            has_worsened: self.has_worsened && omitted != Some(Omitted::Rule6),
            repair: None,
        };
        let rejoin = self.rejoining.map(|_| match omitted {
            Some(Omitted::Rule12) => Run::Other,
            _ => Run::Rejoin { outlasts_rto: false, is_stopped: false },
        });
        ServiceState {
            control: Control::Ours,
            regions,
            fence: FenceOwner::Daemon,
            router: if has_failed && omitted != Some(Omitted::Rule2) { Router::Fails } else { Router::Works },
            outage: (is_down && !(is_own_fence && active.role == Role::Fenced)).then_some(outage),
            run: self.attempt.map(|attempt| Run::Move(self.observe_move(world, attempt, omitted))).or(rejoin),
            is_in_window: self.is_in_window,
            is_active_out_of_sight: false,
            unit_regions: (0..self.entries.len()).map(UnitRegionId).collect(),
            databases: Vec::new(),
        }
    }

    /// Returns the most batches that the choice of a region gives up of another's, as far as they still count.
    fn visible_loss(&self, world: &World, region: usize) -> u32 {
        let counts = |holder: &usize| !self.is_left_behind(*holder) || self.has_served[*holder];
        let holders = (0..world.sites.len()).filter(counts);
        holders.map(|holder| world.sites[holder].log.without(world.sites[region].log).count()).max().unwrap_or(0)
    }

    fn is_left_behind(&self, region: usize) -> bool {
        matches!(self.entries[region], Entry::LeftBehind(_) | Entry::Kept)
    }

    fn observe(&self, world: &World, region: usize) -> Region {
        let (site, active) = (world.sites[region], world.sites[self.active]);
        let database = match site.role {
            _ if !site.is_up => Database::Down,
            Role::Primary => Database::Writable,
            Role::Fenced => Database::Fenced,
            Role::StandbyOf(_) => Database::Standby,
        };
        let traffic = match world.api {
            Api::Silent => Traffic::Unknown,
            _ if world.traffic == region => Traffic::Here,
            _ => Traffic::Elsewhere,
        };
        let plain = Region::new(database, traffic);
        if region == self.active {
            return plain;
        }
        let class =
            |count: u32| [Writes::None, Writes::WithinRpo].get(count as usize).copied().unwrap_or(Writes::BeyondRpo);
        let (lacks, extra) = (active.log.without(site.log).count(), site.log.without(active.log).count());
        let is_in_use = world.is_served() && world.traffic == region;
        let own = self.attempt.filter(|attempt| attempt.to == region);
        let is_accepted = own.is_some_and(|attempt| attempt.is_loss_accepted);
        let is_target = own.is_some_and(|attempt| attempt.stage == MoveStage::Promoted);
        Region {
            replication: match world.source_of(region) {
                Some(source) if source == self.active => Replication::FromActive,
                _ if world.source_of(self.active) == Some(region) => Replication::ToActive,
                _ => Replication::None,
            },
            fitness: match (site.is_up, site.is_application_up) {
                (false, _) => Fitness::Unfit,
                (true, false) => Fitness::ApplicationFails,
                (true, true) => Fitness::Ready,
            },
            is_in_use,
            lacks: match class(lacks) {
                _ if is_accepted => Writes::WithinRpo,
                _ if self.unseen[self.active] => Writes::Unknown,
                Writes::None | Writes::WithinRpo if self.is_left_behind(region) => Writes::BeyondRpo,
                lacks => lacks,
            },
            extra: match site.role {
                _ if (self.is_left_behind(region) || is_target) && !self.has_served[region] => Writes::None,
                _ if self.unseen[region] && traffic != Traffic::Elsewhere => Writes::Unknown,
                Role::StandbyOf(_) => Writes::None,
                _ if !site.is_up && traffic == Traffic::Here => Writes::Unknown,
                _ => class(extra),
            },
            succession: match self.entries[region] {
                Entry::LeftBehind(standing) => standing,
                Entry::Kept => Succession::Outdated,
                Entry::None | Entry::Orphaned => Succession::Current,
            },
            awaits_rejoin: self.entries[region] != Entry::None,
            is_half_rejoined: self.is_rejoining(region) && world.is_writable(self.active),
            was_tried: self.tried[region],
            ..plain
        }
    }

    fn observe_move(&self, world: &World, attempt: Attempt, omitted: Option<Omitted>) -> Move {
        let is_promoted = attempt.stage == MoveStage::Promoted;
        let progress = match () {
            () if !world.sites[attempt.to].is_up => MoveProgress::TargetLost,
            () if is_promoted && self.is_overtaken(world, attempt, omitted) => MoveProgress::Overtaken,
            () if !world.works(attempt.to) => MoveProgress::Overdue,
            () if attempt.has_met_failure && omitted != Some(Omitted::Rule2) => MoveProgress::Stuck,
            () => MoveProgress::Advancing,
        };
        Move {
            to: self.id_of(attempt.to),
            kind: attempt.kind,
            stage: attempt.stage,
            progress,
            is_ending: false,
            is_source_lost: !world.sites[self.active].is_up,
            is_acceptance_outdated: attempt.is_loss_accepted
                && attempt.was_source_lost
                && world.sites[self.active].is_up
                && world.sites[self.active].log.without(world.sites[attempt.to].log).count() > 1
                && omitted != Some(Omitted::OutdatedAcceptance),
            awaits_router_check: !attempt.is_router_proved,
            // The fences of this world take no time.
            has_unfinished_fence: false,
            has_target_restarted: false,
            has_stopped_workloads: world.sites[self.active].is_stopped && omitted != Some(Omitted::OwnStop),
        }
    }

    /// The guard of a run: true if its target lacks more than may be lost.
    fn is_overtaken(&self, world: &World, attempt: Attempt, omitted: Option<Omitted>) -> bool {
        let lacks = world.sites[self.active].log.without(world.sites[attempt.to].log).count();
        lacks > 1 && !attempt.is_loss_accepted && omitted != Some(Omitted::Rule4)
    }

    /// Does the next thing that the decision calls for.
    pub(super) fn step(&mut self, world: &mut World, omitted: Option<Omitted>) {
        self.track(world);
        let member = self.member(world, omitted);
        let decision = for_service(&member);
        let (work, order) = (required_work(&member, &decision), self.order());
        if member.outage.is_none() && self.attempt.is_none() {
            self.answer = None;
            self.tried.fill(false);
        }
        self.has_worsened &= self.answer == Some(false);
        if self.attempt.is_none() && world.sites[self.active].is_stopped {
            // The resize that a move leaves behind when it is given up.
            return world.sites[self.active].is_stopped = false;
        }
        if self.is_in_window && self.attempt.is_none() {
            // No run is admitted.
            return;
        }
        for (id, standby_work) in work.standby_work {
            let region = order[id.0];
            match standby_work {
                StandbyWork::Fence => return world.sites[region].role = Role::Fenced,
                StandbyWork::Rejoin if self.may_rejoin(world, &member, region) => return self.rejoining = Some(region),
                StandbyWork::Rejoin => {}
            }
        }
        match work.action {
            Action::FailOver(_) | Action::LiftFence | Action::RestoreTraffic if self.rejoining.is_some() => {}
            Action::FailOver(to) if self.is_auto || self.answer == Some(true) => {
                let is_open =
                    decision.choice(to).is_affordable() && failover_objection(&member, decision.choice(to)).is_none();
                let is_lossless = world.is_writable(self.active) && world.source_of(order[to.0]) == Some(self.active);
                if is_open {
                    self.start(world, order[to.0], if is_lossless { MoveKind::Lossless } else { MoveKind::Failover });
                }
            }
            Action::AskAgain => (self.answer, self.has_worsened) = (None, false),
            Action::LiftFence => self.reinstate(world, omitted),
            Action::RestoreTraffic if self.is_auto => self.restore_traffic(world),
            Action::Adopt(id) => {
                let (old, is_kept) = (self.active, member[id].lacks > Writes::WithinRpo);
                self.activate(world, order[id.0], Succession::Outdated);
                if is_kept {
                    self.entries[old] = Entry::Kept;
                }
            }
            Action::EndRun(_) => self.give_up(world),
            Action::SkipRouterCheck => self.attempt.iter_mut().for_each(|attempt| attempt.is_router_proved = true),
            Action::FenceOldSide if world.api == Api::Works || omitted == Some(Omitted::Rule2) => {
                world.sites[self.active].role = Role::Fenced;
            }
            _ => self.drive(world, omitted),
        }
    }

    fn track(&mut self, world: &World) {
        self.is_return_refused &= world.api != Api::Works;
        self.attempt.iter_mut().for_each(|attempt| attempt.has_met_failure &= world.api != Api::Works);
        for (region, site) in world.sites.iter().enumerate().filter(|(_, site)| site.is_up) {
            self.unseen[region] = false;
            self.has_served[region] |= region != self.active && world.traffic == region && site.role == Role::Primary;
            match (self.entries[region], site.role) {
                (Entry::Orphaned, Role::Primary) if self.attempt.is_none() && world.is_writable(self.active) => {
                    self.entries[region] = Entry::LeftBehind(Succession::Outdated);
                }
                _ if world.source_of(region) == Some(self.active) => self.entries[region] = Entry::None,
                _ => {}
            }
        }
    }

    fn may_rejoin(&self, world: &World, member: &ServiceState, region: usize) -> bool {
        let is_idle = self.attempt.is_none() && self.rejoining.is_none();
        let is_wanted = member.outage.is_none() || is_rejoin_way_out(member, &for_service(member));
        self.is_auto && world.sites[region].is_up && self.entries[region] != Entry::Kept && is_idle && is_wanted
    }

    /// Ends the rejoin. Its gate lets it overwrite the region only if the decision still calls for that.
    pub(super) fn finish_rejoin(&mut self, world: &mut World, omitted: Option<Omitted>) {
        let Some(region) = self.rejoining else { return };
        self.track(world);
        let member = self.member(world, omitted);
        let work = required_work(&member, &for_service(&member)).standby_work;
        self.rejoining = None;
        if world.sites[region].is_up && work.contains(&(self.id_of(region), StandbyWork::Rejoin)) {
            (world.sites[region].role, world.sites[region].log) =
                (Role::StandbyOf(self.active), world.sites[self.active].log);
            (self.entries[region], self.has_served[region]) = (Entry::None, false);
        }
    }

    fn start(&mut self, world: &World, to: usize, kind: MoveKind) {
        let has_no_clients = world.api != Api::Silent && world.traffic != self.active;
        self.answer = None;
        self.attempt = Some(Attempt {
            to,
            kind,
            stage: MoveStage::Preparing,
            is_router_proved: !world.is_writable(self.active) || has_no_clients,
            has_met_failure: false,
            is_loss_accepted: false,
            was_source_lost: kind == MoveKind::Ordered && !world.sites[self.active].is_up,
        });
    }

    /// Takes the next step of the move, if it can be taken.
    fn drive(&mut self, world: &mut World, omitted: Option<Omitted>) {
        let Some(mut attempt) = self.attempt else { return };
        let is_switchover = matches!(attempt.kind, MoveKind::Planned | MoveKind::Lossless);
        match attempt.stage {
            _ if !world.sites[attempt.to].is_up => {}
            MoveStage::Preparing if !attempt.is_router_proved => {
                attempt.is_router_proved = world.api == Api::Works || omitted == Some(Omitted::Rule2);
                attempt.has_met_failure = !attempt.is_router_proved;
            }
            MoveStage::Preparing => {
                if world.is_writable(self.active) {
                    world.sites[self.active].role = Role::Fenced;
                }
                // Where only the database is lost, the stop arrives and the fence does not.
                world.sites[self.active].is_stopped = self.stops_application;
                attempt.stage = MoveStage::Fenced;
            }
            MoveStage::Fenced => {
                world.replicate();
                let is_complete = world.sites[self.active].log.without(world.sites[attempt.to].log).count() == 0;
                if (is_switchover && !is_complete) || self.is_overtaken(world, attempt, omitted) {
                    // Its guard stops it, and nothing is promoted.
                    return self.give_up(world);
                }
                (world.sites[attempt.to].role, attempt.stage) = (Role::Primary, MoveStage::Promoted);
            }
            _ if !world.works(attempt.to) || self.is_overtaken(world, attempt, omitted) => {}
            _ if world.api != Api::Works => attempt.has_met_failure = true,
            _ => {
                world.traffic = attempt.to;
                return self.activate(world, attempt.to, Succession::Replaced);
            }
        }
        self.attempt = Some(attempt);
    }

    fn activate(&mut self, world: &mut World, to: usize, old_side: Succession) {
        // A standby that is stopped counts as one that works, because whoever moves there starts it.
        world.sites[self.active].is_stopped = false;
        for region in 0..self.entries.len() {
            self.entries[region] = match self.entries[region] {
                _ if region == to => Entry::None,
                _ if region == self.active => Entry::LeftBehind(old_side),
                Entry::None if world.sites[region].role == Role::Primary => Entry::LeftBehind(Succession::Outdated),
                Entry::None => Entry::Orphaned,
                earlier => earlier,
            };
        }
        (self.active, self.attempt, self.rejoining, self.answer) = (to, None, None, None);
        self.has_served.fill(false);
        self.tried.fill(false);
    }

    fn give_up(&mut self, world: &World) {
        self.rejoining = None;
        let Some(attempt) = self.attempt.take() else { return };
        self.tried[attempt.to] = true;
        if attempt.stage == MoveStage::Promoted && world.sites[attempt.to].role == Role::Primary {
            self.entries[attempt.to] = Entry::LeftBehind(Succession::Replaced);
        }
    }

    /// Takes the service back. It does not wait for the fence of a region that is down.
    fn reinstate(&mut self, world: &mut World, omitted: Option<Omitted>) {
        for region in 0..self.entries.len() {
            if self.entries[region] != Entry::LeftBehind(Succession::Replaced) {
                continue;
            }
            if world.is_writable(region) {
                world.sites[region].role = Role::Fenced;
            } else if omitted == Some(Omitted::OwedFence) {
                self.entries[region] = Entry::None;
            }
        }
        world.sites[self.active].role = Role::Primary;
    }

    /// Starts a switchover, if the service serves and the region is its standby.
    pub(super) fn switch_over(&mut self, world: &World, to: usize) -> bool {
        let is_ready = (self.attempt.is_none() && self.rejoining.is_none())
            && (world.is_served() && world.traffic == self.active && world.api != Api::Silent)
            && (world.source_of(to) == Some(self.active) && world.works(to));
        if is_ready {
            self.start(world, to, MoveKind::Planned);
        }
        is_ready
    }

    /// Returns the region of the first command that a page offers while the clients are not served.
    pub(super) fn first_offer(&self, world: &World, omitted: Option<Omitted>) -> Option<usize> {
        let member = self.member(world, omitted);
        // This world has no disks, and its reprotects need no command.
        let circumstances = Circumstances {
            is_active_shared_with_served: false,
            serving: Serving::Nowhere,
            has_region_to_rejoin: false,
            is_copy_being_overwritten: false,
            is_active_full: false,
            is_active_likely_to_fail: false,
            is_active_silent: false,
            has_active_kept_most: false,
            is_process_displaced: false,
            has_return_run_out_of_time: false,
            is_best_choice_costly: false,
        };
        let offered = offered_choices(&member, &for_service(&member), circumstances);
        Some(self.order()[offered.first()?.region.0])
    }

    /// Carries out `failover SERVICE@REGION` with the loss accepted.
    pub(super) fn obey(&mut self, world: &mut World, region: usize) {
        self.give_up(world);
        if region != self.active {
            self.start(world, region, MoveKind::Ordered);
            return self.attempt.iter_mut().for_each(|attempt| attempt.is_loss_accepted = true);
        }
        if world.api == Api::Refuses && world.traffic != region && world.is_writable(world.traffic) {
            // The proof of the router fails.
            return self.restore_traffic(world);
        }
        for other in
            (0..self.entries.len()).filter(|other| *other != region && world.sites[*other].role == Role::Primary)
        {
            self.entries[other] = Entry::LeftBehind(Succession::Replaced);
        }
        self.has_served.fill(false);
        if world.api == Api::Silent {
            world.sites[region].role = Role::Primary;
        } else {
            self.reinstate(world, None);
        }
        self.restore_traffic(world);
    }

    fn restore_traffic(&mut self, world: &mut World) {
        if world.api == Api::Works {
            world.traffic = self.active;
        }
        self.is_return_refused = world.traffic != self.active;
    }
}
