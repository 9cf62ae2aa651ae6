//! One service at one moment: what is true, and what a daemon could know and do about it.

use std::time::Duration;

use super::limits::{Limits, MARGIN};
use super::memory::{Memory, PlanStep, SecondDaemon, ServiceMemory};
use crate::simulation::rules::{Breach, Finding};
use crate::simulation::script::{DAEMON, ManagedStatus, RouterState, StepStatement};
use crate::simulation::world::World;
use crate::simulation::world::server::{Server, ServerId};
use crate::simulation::world::services::Service;
use crate::simulation::world::writes::Writes;
use kernel::Engine;
use kernel::journal::state::run::{RunLedger, StepState};
use kernel::model::{Mode, Purpose, RegionName, RunResult, ServiceName};
use kernel::report::view::StatusView;

#[derive(Clone, Copy)]
pub(super) struct Scene<'s> {
    pub(super) world: &'s World<'s>,
    /// It tells what people have ordered and which runs there are, and never what is true.
    pub(super) engine: &'s Engine,
    pub(super) memory: &'s Memory,
    pub(super) index: usize,
    pub(super) service: &'s Service,
    pub(super) own: &'s ServiceMemory,
    pub(super) limits: &'s Limits,
}

/// True for a run that is meant to make some region serve.
pub(super) fn is_move(run: &RunLedger) -> bool {
    !matches!(
        run.purpose,
        Purpose::Reprotect { .. }
            | Purpose::Resize
            | Purpose::TwoPrimaries { .. }
            | Purpose::Drill { .. }
            | Purpose::Scheduled
    )
}

pub(super) fn is_stopped(run: &RunLedger) -> bool {
    run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. }))
}

/// Returns the region in which a status shows a service as protected.
pub(super) fn protected_region<'v>(status: &'v StatusView, service: &ServiceName) -> Option<&'v RegionName> {
    let is_protected = status.protection.iter().any(|shown| shown.service == *service && shown.unprotected.is_none());
    if is_protected { Some(&status.placement(service)?.active) } else { None }
}

pub(super) fn has_window(status: &StatusView, service: &ServiceName) -> bool {
    let mut open = status.maintenance.iter().filter(|window| window.start <= status.at && status.at < window.end);
    open.any(|window| window.scope.is_everything() || window.scope.services.contains(service))
}

impl<'s> Scene<'s> {
    pub(super) fn new(world: &'s World<'s>, engine: &'s Engine, memory: &'s Memory, index: usize) -> Self {
        let own = &memory.services[index];
        Self { world, engine, memory, index, service: &world.services[index], own, limits: &own.limits }
    }

    /// Returns the scene of each declared service.
    pub(super) fn all(world: &'s World<'s>, engine: &'s Engine, memory: &'s Memory) -> impl Iterator<Item = Self> {
        (0..world.services.len())
            .map(move |index| Self::new(world, engine, memory, index))
            .filter(|scene| scene.service.is_declared)
    }

    pub(super) fn finding(self, breach: Breach, text: String) -> Finding {
        Finding { breach, at: self.world.now, service: Some(self.service.name.clone()), text }
    }

    fn others(self, services: &'s [usize]) -> impl Iterator<Item = Self> {
        services.iter().map(move |index| Self::new(self.world, self.engine, self.memory, *index))
    }

    pub(super) fn unit(self) -> impl Iterator<Item = Self> {
        self.others(&self.own.unit)
    }

    pub(super) fn needed(self) -> impl Iterator<Item = Self> {
        self.others(&self.own.needs)
    }

    pub(super) fn related(self) -> impl Iterator<Item = Self> {
        self.unit().chain(self.needed())
    }

    /// True if `test` holds for every member of the unit in this region.
    pub(super) fn for_unit(self, region: usize, test: impl Fn(Self, usize) -> bool) -> bool {
        self.unit().all(|member| member.service.region(self.name(region)).is_some_and(|own| test(member, own)))
    }

    pub(super) fn name(self, region: usize) -> &'s RegionName {
        self.service.region_name(region)
    }

    pub(super) fn is_served(self) -> bool {
        self.world.is_served(self.service)
    }

    pub(super) fn primary(self) -> Option<usize> {
        self.world.primary(self.service)
    }

    pub(super) fn servers(self, region: usize) -> impl Iterator<Item = &'s Server> {
        self.world.servers(self.service, region)
    }

    pub(super) fn server_ids(self, region: usize) -> impl Iterator<Item = ServerId> {
        self.service.databases.iter().map(move |database| database.servers[region])
    }

    /// True unless a partition hides the region from the daemon.
    pub(super) fn is_visible(self, region: usize) -> bool {
        self.world.network.are_linked(DAEMON, self.name(region).as_str())
    }

    pub(super) fn has_databases(self, region: usize) -> bool {
        let works = |server: &Server| {
            server.answers()
                && !server.is_disk_full
                && server.probe.as_ref().is_none_or(|probe| self.world.is_left_alone(probe))
        };
        !self.world.network.is_lost(self.name(region).as_str()) && self.servers(region).all(works)
    }

    /// True if the daemon can see that nothing is wrong with a region.
    pub(super) fn is_sound(self, region: usize) -> bool {
        self.is_visible(region) && self.has_databases(region) && self.world.is_fit(self.service, region)
    }

    /// True if customers are served, and the daemon can see that.
    pub(super) fn is_seen_to_serve(self) -> bool {
        let regions = [self.world.entry(self.service), self.primary()];
        self.is_served() && regions.into_iter().all(|region| region.is_some_and(|region| self.is_sound(region)))
    }

    pub(super) fn router_works(self) -> bool {
        self.world.network.router == RouterState::Works || self.service.records.is_empty()
    }

    pub(super) fn has_all_records(self, region: usize) -> bool {
        let records =
            self.service.traffic.iter().copied().chain(self.service.databases.iter().filter_map(|own| own.record));
        records.into_iter().all(|record| self.world.records[record].target == *self.name(region))
    }

    /// True if the daemon can see that the service would work in a region, and can bring it up there.
    fn could_work(self, region: usize) -> bool {
        self.is_sound(region) && !self.has_failing_step_in(region)
    }

    /// True if the service is down, and would be so in every region. A move of its unit takes nothing from it.
    pub(super) fn is_hopeless(self) -> bool {
        let is_hidden = |region| !self.is_visible(region) && !self.world.network.is_lost(self.name(region).as_str());
        !self.is_served() && !self.service.regions().any(|region| self.could_work(region) || is_hidden(region))
    }

    /// True if `test` holds in this region for the service, and for each other member of its unit that is not hopeless.
    pub(super) fn for_members_with_hope(self, region: usize, test: impl Fn(Self, usize) -> bool) -> bool {
        self.for_unit(region, |member, own| test(member, own) || (member.index != self.index && member.is_hopeless()))
    }

    /// True if the daemon can see that the service would work in a region, can bring the clients there, and would take
    /// nothing from another member by that.
    pub(super) fn could_serve(self, region: usize) -> bool {
        self.for_members_with_hope(region, |member, own| {
            member.could_work(own) && (member.router_works() || member.has_all_records(own))
        })
    }

    /// Returns the customers' writes that a server lacks, and that nobody has given up.
    pub(super) fn missing(self, server: ServerId) -> Writes {
        let databases = &self.world.databases;
        let missing = databases.cluster(server).acknowledged.without(&databases[server].log);
        match self.memory.given_up.get(&databases[server].cluster) {
            Some(given_up) => missing.without(given_up),
            None => missing,
        }
    }

    /// Returns the most that one of a region's databases lacks.
    pub(super) fn lacks(self, region: usize) -> Duration {
        self.server_ids(region).map(|server| self.missing(server).duration()).max().unwrap_or_default()
    }

    /// True if the unit could serve from a region with a loss that probes can show to be within the RPO.
    pub(super) fn is_safe_choice(self, region: usize) -> bool {
        let is_within_rpo = |member: Self, own| {
            let reported = member.servers(own).filter_map(|server| server.provider).map(|provider| provider.lag).max();
            member.lacks(own) + reported.unwrap_or_default() <= member.limits.rpo.saturating_sub(MARGIN)
        };
        // An emptied server is no standby, even if the others have copied its loss.
        let is_emptied =
            self.primary() != Some(region) && self.servers(region).any(|server| server.log.duration() < MARGIN);
        self.could_serve(region) && !is_emptied && self.for_unit(region, is_within_rpo)
    }

    pub(super) fn safe_choice(self) -> Option<usize> {
        self.service.regions().filter(|region| self.is_safe_choice(*region)).min_by_key(|region| self.lacks(*region))
    }

    pub(super) fn mode(self) -> Mode {
        let scenarios = self.memory.shown.iter().flat_map(|status| &status.scenarios);
        let mut own =
            scenarios.filter(|view| view.service.as_ref() == Some(&self.service.name) && view.fails_over_to.is_some());
        let settings = self.engine.settings();
        let configured = settings.scenarios.iter().filter(|scenario| scenario.service == self.service.name);
        own.next().map_or_else(|| configured.fold(settings.mode, |mode, own| mode.max(own.mode)), |view| view.mode)
    }

    pub(super) fn is_in_window(self) -> bool {
        let shown = self.memory.shown.as_ref();
        shown.is_some_and(|status| self.related().any(|other| has_window(status, &other.service.name)))
    }

    /// Returns the runs of all services, the newest first. `values` keeps what it decompresses, and `newest` would do
    /// that again in each second.
    pub(super) fn runs(self) -> impl Iterator<Item = &'s RunLedger> {
        self.engine.ledger().runs.values().rev()
    }

    pub(super) fn active_run(self) -> Option<&'s RunLedger> {
        self.engine.ledger().active_run_of(&self.service.name)
    }

    /// Returns the service's steps that the script keeps from working, each with the region to which that is limited.
    fn failing_steps(self) -> impl Iterator<Item = (&'s PlanStep, Option<&'s RegionName>)> {
        self.world.steps.failing().flat_map(move |StepStatement { step: failing, side, .. }| {
            let steps = self.own.steps.iter().filter(|own| failing.step == own.name && failing.is_in(&own.plan));
            steps.map(|own| (own, side.as_ref()))
        })
    }

    /// True if a step keeps the service from coming up in this one region.
    pub(super) fn has_failing_step_in(self, region: usize) -> bool {
        self.failing_steps().any(|(step, side)| step.brings_up && side == Some(self.name(region)))
    }

    /// True if a step fails that the unit, or a service that it waits for, may need wherever it is to serve.
    fn has_failing_step_everywhere(self) -> bool {
        self.related().flat_map(Self::failing_steps).any(|(step, side)| !step.brings_up || side.is_none())
    }

    /// True if the last fence of a former primary is under way, or has failed.
    pub(super) fn has_failed_to_fence(self) -> bool {
        let is_own_fence = |run: &RunLedger| {
            let scenario = self.engine.settings().scenario(&run.scenario);
            matches!(run.purpose, Purpose::TwoPrimaries { .. })
                && scenario.is_some_and(|scenario| self.unit().any(|member| member.service.name == scenario.service))
        };
        self.own.had_one_primary_at < self.world.now
            && self
                .runs()
                .find(|run| is_own_fence(run))
                .is_some_and(|run| !matches!(run.ended, Some((RunResult::Done, _))))
    }

    /// True if the clients write to a server that another has replaced.
    pub(super) fn is_on_replaced_primary(self) -> bool {
        let mut servers = self.primary().into_iter().flat_map(|here| self.server_ids(here));
        servers.any(|server| self.world.databases.serving(server) != server)
    }

    /// True if a move that the daemon has finished left this server, and a person has since set a record back to it.
    pub(super) fn is_left_by_move(self, server: ServerId) -> bool {
        let place = self.world.databases[server].place();
        self.own.set_back_to.is_some_and(|region| self.name(region).as_str() == place)
            && !self.is_shown_as_active(server)
            && !self.memory.servers[server].is_promoted_by_hand
            && self.has_been_moved()
    }

    /// True if the status calls the server's region the active one.
    pub(super) fn is_shown_as_active(self, server: ServerId) -> bool {
        let placement = self.memory.shown.as_ref().and_then(|status| status.placement(&self.service.name));
        placement.is_none_or(|placement| placement.active.as_str() == self.world.databases[server].place())
    }

    /// True if the region that could serve fails a check that writes, only because it has the clients and no primary,
    /// while the application or its page fails in another. No probe shows which of them would recover.
    pub(super) fn is_check_failing_for_clients(self) -> bool {
        let fails = |region: usize| {
            self.service.applications[region].is_page_broken || !self.world.could_run(self.service, region)
        };
        let is_up = |region: &usize| !self.world.network.is_lost(self.name(*region).as_str());
        self.service.checks_by_writing
            && self.safe_choice() == self.world.entry(self.service)
            && self.service.regions().filter(is_up).any(fails)
    }

    /// True if the daemon has finished a move of the service.
    pub(super) fn has_been_moved(self) -> bool {
        self.runs().any(|run| {
            run.service == self.service.name && is_move(run) && matches!(run.ended, Some((RunResult::Done, _)))
        })
    }

    /// True if a database in the region replicates from the server.
    pub(super) fn is_source_of(self, server: ServerId, region: usize) -> bool {
        self.servers(region).any(|standby| standby.source == Some(server))
    }

    /// True for an RTO after a person has denied the failover of a region that the daemon does not reach. No probe can
    /// show that the answer has become wrong, so only the reminder ends it.
    pub(super) fn is_denied_blindly(self) -> bool {
        let now = self.memory.shown.as_ref().map(|status| status.at);
        let incidents = self.engine.ledger().open_incidents().filter(|incident| {
            self.engine.settings().scenario(&incident.scenario).is_some_and(|own| own.service == self.service.name)
        });
        let mut denials = incidents.filter_map(|incident| incident.answered.as_ref()).filter(|answer| !answer.approved);
        self.own.hidden_since.is_some() && denials.any(|denial| now < Some(denial.at + self.limits.rto))
    }

    /// True if the daemon could carry out an operator's order.
    pub(super) fn can_act(self) -> bool {
        self.engine.ledger().paused.is_none()
            && self.related().filter_map(Self::active_run).all(|run| run.paused.is_none())
            && self.memory.second_daemon == SecondDaemon::Absent
            && self.world.now >= self.memory.daemon_ready_at
            && !self.has_failing_step_everywhere()
            && self.mode() != Mode::AlertOnly
    }

    /// True if something is wrong that only a change or a start would show, or a check of readiness.
    pub(super) fn has_hidden_fault(self) -> bool {
        let is_hidden = |scene: Self, region: usize| {
            let application = &scene.service.applications[region];
            // With neither a size nor a name of the database to explain it, the owner has said that the check fails there.
            let is_down_by_design = !application.is_warm
                && application.processes.is_empty()
                && scene.service.databases.iter().all(|database| database.record.is_none())
                && scene.primary() != Some(region);
            let is_unwatched = !application.is_started() || application.health.is_none() || is_down_by_design;
            let is_unfit =
                !scene.world.is_fit(scene.service, region) && !scene.world.network.is_lost(scene.name(region).as_str());
            (is_unwatched && is_unfit)
                || application.crashes
                || scene.servers(region).any(|server| server.is_disk_full || server.status == ManagedStatus::Unnoticed)
        };
        !self.router_works()
            || self.related().flat_map(Self::failing_steps).next().is_some()
            || self.related().any(|other| other.service.regions().any(|region| is_hidden(other, region)))
    }

    /// True if a second primary takes writes, and its provider does not show whether anybody has written there.
    pub(super) fn has_unmeasured_rival(self) -> bool {
        let others = self.service.regions().filter(|region| Some(*region) != self.primary());
        others.flat_map(|region| self.servers(region)).any(|server| server.provider.is_some() && server.takes_writes())
    }

    /// True if the application in a region holds connections to a server that the daemon does not reach.
    pub(super) fn has_pool_out_of_reach(self, region: usize) -> bool {
        let mut used = self.world.used_servers(self.service, region);
        self.service.keeps_connections
            && used.any(|server| !self.world.network.are_linked(DAEMON, self.world.databases[server].place()))
    }

    /// Returns the unit's moves that have not ended.
    pub(super) fn moves(self) -> impl Iterator<Item = &'s RunLedger> {
        self.unit().filter_map(Self::active_run).filter(|run| is_move(run))
    }

    /// True if the daemon has had the time to observe the last event.
    pub(super) fn has_noticed(self) -> bool {
        self.world.now >= self.memory.last_event + self.limits.noticed
    }
}
