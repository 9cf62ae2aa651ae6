//! Applies the events of a script to the world.

use std::time::Duration;

use super::World;
use super::network::{Network, set_member};
use super::server::{Access, Provider, ServerId, Stream};
use super::services::Size;
use super::work::Change;
use crate::simulation::script::{
    Action, ApplicationEvent, DAEMON, DatabaseEvent, ManagedStatus, ServiceEvent, TargetState,
};
use kernel::model::{MonoTime, ProbeName, RegionName};
use kernel::plan::layout::is_in;

/// The time that an application needs after its database, when their machines start.
const BOOT_TIME: Duration = Duration::from_secs(10);
/// The time for which a deploy fails the health check.
const DEPLOY_TIME: Duration = Duration::from_secs(5);
/// The usual age of a provider's measurement of the lag.
const PROVIDER_LAG: Duration = Duration::from_secs(90);

impl World<'_> {
    /// Applies an action of the script, unless it is for a daemon or the referee.
    pub(in crate::simulation) fn apply(&mut self, action: &Action, now: MonoTime) {
        self.advance(now);
        match action {
            Action::Probes { probes, state, seen_from: None } => self.set_targets(probes, *state),
            Action::Probes { probes, state, seen_from: Some(vantage) } => {
                let vantage = if vantage.as_str() == DAEMON { &self.name } else { vantage };
                probes.iter().for_each(|probe| self.targets.set(probe, *state, Some(vantage)));
            }
            Action::Place { name, probes, is_up } => self.set_place(name, probes, *is_up),
            Action::Reboot { region, probes } => self.reboot(region, probes),
            Action::Vantage { name, is_up } => {
                let vantages = self.vantages.iter_mut().filter(|vantage| vantage.identity.name == *name);
                vantages.for_each(|vantage| vantage.is_up = *is_up);
            }
            Action::Isolation { is_isolated } => set_member(&mut self.network.cut_off, DAEMON.to_owned(), *is_isolated),
            Action::Partition { region, is_cut_off } => {
                set_member(&mut self.network.cut_off, region.to_string(), *is_cut_off)
            }
            Action::Link { ends, is_up } => set_member(&mut self.network.cuts, ends.clone(), !is_up),
            Action::Router(state) => self.network.router = *state,
            Action::Replication { probes, state } => {
                for probe in probes {
                    if let Some(server) = self.databases.behind(probe) {
                        self.databases.set_replication(server, *state);
                    }
                }
            }
            Action::Database(probe, event) => {
                if let Some(server) = self.databases.behind(probe) {
                    self.change_database(server, event);
                }
            }
            Action::Service(_, ServiceEvent::Outage { probes, is_up }) => self.set_outage(probes, *is_up),
            Action::Service(name, event) => {
                if let Some(service) = self.service_index(name) {
                    self.change_service(service, event);
                }
            }
            Action::StepTime(time) => self.steps.usual_time = Some(*time),
            Action::CallTime(time) => self.steps.latency = *time,
            Action::Repair => self.repair(),
            Action::Step(statement) => self.steps.set_behavior(statement.clone()),
            Action::Command { .. } | Action::Daemon(_) | Action::OnCall(_) | Action::TryProtection => {}
        }
        self.react();
    }

    fn set_targets(&mut self, probes: &[ProbeName], state: TargetState) {
        for probe in probes {
            self.targets.set(probe, state, None);
            self.databases.set_down(probe, state == TargetState::Down);
        }
        for application in self.services.iter_mut().flat_map(|service| &mut service.applications) {
            if application.is_out && state != TargetState::Down {
                application.is_out = !application.health.as_ref().is_some_and(|health| probes.contains(health));
            }
        }
    }

    fn set_outage(&mut self, probes: &[ProbeName], is_up: bool) {
        self.set_targets(probes, if is_up { TargetState::Up } else { TargetState::Down });
        for application in self.services.iter_mut().flat_map(|service| &mut service.applications) {
            if application.health.as_ref().is_some_and(|health| probes.contains(health)) {
                application.is_out = !is_up;
            }
        }
    }

    fn set_place(&mut self, name: &str, probes: &[ProbeName], is_up: bool) {
        let probes = self.roles.probes_in(name, probes);
        self.set_targets(&probes, if is_up { TargetState::Up } else { TargetState::Down });
        let vantages = self.vantages.iter_mut().filter(|vantage| is_in(&vantage.identity.domain, name));
        vantages.for_each(|vantage| vantage.is_up = is_up);
        set_member(&mut self.network.lost, name.to_owned(), !is_up);
    }

    fn reboot(&mut self, region: &RegionName, probes: &[ProbeName]) {
        self.set_place(region.as_str(), probes, true);
        let servers = self.databases.servers.iter_mut().filter(|server| server.region.as_ref() == Some(region));
        servers.for_each(|server| server.restart());
        let applications = self.services.iter_mut().flat_map(|service| &mut service.applications);
        for application in applications.filter(|application| application.region == *region) {
            application.booting_until = self.now + BOOT_TIME;
            let stopped = application.processes.iter_mut().filter(|process| !process.starts_at_boot);
            stopped.for_each(|process| process.size = Size::Stopped);
        }
        self.react_at(self.now + BOOT_TIME);
    }

    fn change_database(&mut self, server: ServerId, event: &DatabaseEvent) {
        let own = &mut self.databases[server];
        let was_down = own.is_down;
        match event {
            DatabaseEvent::Restarts => own.restart(),
            DatabaseEvent::RecreatedEmpty => self.databases.recreate_empty(server),
            DatabaseEvent::RestoredFromOlderDisk => self.databases.restore_older_disk(server),
            DatabaseEvent::Promoted | DatabaseEvent::Follows(_) if was_down => {}
            DatabaseEvent::Promoted => self.databases.detach(server),
            DatabaseEvent::Follows(source) => {
                if let Some(source) =
                    self.databases.behind(source).filter(|own| self.databases.peers(server).contains(own))
                {
                    self.databases.follow_without_saving(server, source);
                }
            }
            DatabaseEvent::TakesTestWrites => own.has_testers = true,
            DatabaseEvent::ReadOnly(true) => own.access = Access::ReadOnly,
            DatabaseEvent::ReadOnly(false) => own.access = Access::Writable,
            DatabaseEvent::FullDisk(is_full) => own.is_disk_full = *is_full,
            DatabaseEvent::CannotBeSaved => own.cannot_be_saved = true,
            DatabaseEvent::Status(status) => own.status = *status,
            DatabaseEvent::ReportsLag(lag) => own.provider.iter_mut().for_each(|provider| provider.lag = *lag),
            &DatabaseEvent::Managed { is_multi_az } => {
                for member in self.databases.peers(server).into_iter().chain([server]) {
                    self.databases[member].provider = Some(Provider { is_multi_az, lag: PROVIDER_LAG });
                }
            }
        }
        // A server that has restarted answers again, as soon as its region does.
        let own = &mut self.databases[server];
        if was_down && self.network.is_lost(own.place()) {
            own.is_down = true;
        } else if let Some(probe) = own.probe.as_ref().filter(|_| was_down && !own.is_down) {
            self.targets.set(probe, TargetState::Up, None);
        }
    }

    fn change_service(&mut self, index: usize, event: &ServiceEvent) {
        let service = &mut self.services[index];
        match event {
            ServiceEvent::KeepsConnections => service.keeps_connections = true,
            ServiceEvent::ChecksByWriting => service.checks_by_writing = true,
            ServiceEvent::HangsWithoutPrimary => service.hangs_without_primary = true,
            ServiceEvent::Idle(is_idle) => service.is_idle = *is_idle,
            ServiceEvent::Application(region, event) => self.change_application(index, region, *event),
            ServiceEvent::RecordSet { label, to } => {
                let records = match label {
                    Some(label) => Vec::from_iter(service.records.get(label).copied()),
                    None => service.traffic.clone(),
                };
                records.into_iter().for_each(|record| self.make(&Change::Route { record, to: to.clone() }));
            }
            ServiceEvent::MovedByHand(region) => {
                self.unit(index).into_iter().for_each(|member| self.move_by_hand(member, region))
            }
            ServiceEvent::Tested(region) => {
                let Some(region) = service.region(region) else { return };
                for server in service.databases.iter().map(|database| database.servers[region]) {
                    if self.databases[server].answers() && self.databases[server].source.is_some() {
                        self.databases.detach(server);
                        self.databases[server].has_testers = true;
                    }
                }
            }
            ServiceEvent::Outage { .. } => {}
        }
    }

    fn change_application(&mut self, service: usize, region: &RegionName, event: ApplicationEvent) {
        let Some(region) = self.services[service].region(region) else { return };
        let application = &mut self.services[service].applications[region];
        match event {
            ApplicationEvent::Broken(is_broken) => (application.is_broken, application.crashes) = (is_broken, false),
            ApplicationEvent::Crashes => (application.is_broken, application.crashes) = (true, true),
            ApplicationEvent::PageBroken(is_broken) => application.is_page_broken = is_broken,
            ApplicationEvent::Deployed => {
                application.deploying_until = self.now + DEPLOY_TIME;
                application.connections.clear();
            }
            ApplicationEvent::Stops => {
                application.processes.iter_mut().for_each(|process| process.size = Size::Stopped)
            }
            ApplicationEvent::Starts => application.processes.iter_mut().for_each(|process| process.size = Size::Full),
        }
    }

    /// People leave no epoch, and do not fence the old primary. They restart the application once it finds the new one.
    fn move_by_hand(&mut self, index: usize, to: &RegionName) {
        let service = self.services[index].clone();
        let Some(region) = service.region(to).filter(|_| !self.network.is_lost(to.as_str())) else { return };
        for &record in service.records.values().chain(&service.implied_traffic) {
            self.make(&Change::Route { record, to: to.clone() });
        }
        for database in service.all_databases() {
            self.databases.promote(database.servers[region]);
            if let Some(record) = database.record {
                self.records[record].cached_until = self.now;
            }
        }
        self.change_application(index, to, ApplicationEvent::Starts);
        self.services[index].applications.iter_mut().for_each(|application| application.connections.clear());
    }

    fn repair(&mut self) {
        self.network = Network::default();
        self.targets.repair();
        self.services.iter_mut().for_each(|service| service.is_idle = false);
        self.steps.behaviors.clear();
        self.vantages.iter_mut().for_each(|vantage| vantage.is_up = true);
        for server in &mut self.databases.servers {
            server.is_down = false;
            server.is_disk_full = false;
            server.cannot_be_saved = false;
            server.has_testers = false;
            server.status = ManagedStatus::Available;
            server.lag = Duration::ZERO;
            if server.stream == Stream::Stopped {
                server.stream = Stream::Running;
            }
        }
        for application in self.services.iter_mut().flat_map(|service| &mut service.applications) {
            (application.is_broken, application.is_out, application.is_page_broken) = (false, false, false);
            application.crashes = false;
        }
    }
}
