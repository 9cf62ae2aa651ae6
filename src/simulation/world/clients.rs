//! The way of a customer's write: through a name to an application, and from there to each database.
//!
//! Some customers follow a changed record at once, and the others after its TTL. An application takes the whole TTL.

use super::World;
use super::server::{Access, Server, ServerId};
use super::services::{Connection, Database, RecordId, Service};
use kernel::model::ServiceName;

impl World<'_> {
    pub(in crate::simulation) fn service_index(&self, name: &ServiceName) -> Option<usize> {
        self.services.binary_search_by(|service| service.name.cmp(name)).ok()
    }

    /// Returns the services that must move with this one, which comes first.
    pub(in crate::simulation) fn unit(&self, service: usize) -> Vec<usize> {
        let (mut unit, mut visited) = (vec![service], 0);
        while let Some(&member) = unit.get(visited) {
            for (index, other) in self.services.iter().enumerate() {
                if self.services[member].is_tied_to(other) && !unit.contains(&index) {
                    unit.push(index);
                }
            }
            visited += 1;
        }
        unit
    }

    /// Returns a region's server of each database that the service needs.
    pub(in crate::simulation) fn servers<'w>(
        &'w self,
        service: &'w Service,
        region: usize,
    ) -> impl Iterator<Item = &'w Server> {
        service.databases.iter().map(move |database| &self.databases[database.servers[region]])
    }

    /// Returns the region to which a new customer is sent. Without any record, clients find the primary by themselves.
    pub(in crate::simulation) fn entry(&self, service: &Service) -> Option<usize> {
        let record = service.traffic.first().copied().or_else(|| service.databases.iter().find_map(|own| own.record));
        if let Some(record) = record {
            return service.region(&self.records[record].target);
        }
        let servers = &service.databases.first()?.servers;
        let meant = servers.iter().position(|server| *server == self.databases.serving(*server))?;
        // As libpq does with `target_session_attrs`, they pass over a server that is read-only.
        let is_fenced = self.databases[servers[meant]].access == Access::ReadOnly;
        let is_open = |server: &ServerId| {
            is_fenced && self.databases[*server].is_open_primary() && !self.databases[*server].has_testers
        };
        servers.iter().position(is_open).or(Some(meant))
    }

    /// Returns the servers that the application in a region uses, one for each database that it needs.
    pub(in crate::simulation) fn used_servers(
        &self,
        service: &Service,
        region: usize,
    ) -> impl Iterator<Item = ServerId> {
        service.applications[region].connections.iter().map(|connection| connection.server)
    }

    /// Returns the region of the first database that a new customer's write goes to.
    pub(in crate::simulation) fn primary(&self, service: &Service) -> Option<usize> {
        let entry = self.entry(service)?;
        match self.used_servers(service, entry).next() {
            Some(used) => service.databases[0].servers.iter().position(|server| *server == used),
            None => Some(entry),
        }
    }

    /// True if the application would work if it were started.
    pub(in crate::simulation) fn could_run(&self, service: &Service, region: usize) -> bool {
        let application = &service.applications[region];
        !application.is_broken
            && !application.is_out
            && application.booting_until <= self.now
            && !self.network.is_lost(application.region.as_str())
    }

    /// The same, and its health page would say so.
    pub(in crate::simulation) fn is_fit(&self, service: &Service, region: usize) -> bool {
        let application = &service.applications[region];
        self.could_run(service, region)
            && !application.is_page_broken
            && application.health.as_ref().is_none_or(|probe| self.targets.is_up(probe))
    }

    fn runs(&self, service: &Service, region: usize) -> bool {
        self.could_run(service, region) && service.applications[region].is_started()
    }

    fn reaches(&self, service: &Service, region: usize, server: ServerId) -> bool {
        let server = &self.databases[server];
        server.answers() && self.network.are_linked(service.region_name(region).as_str(), server.place())
    }

    /// True if the application in a region would acknowledge a write.
    pub(in crate::simulation) fn takes_orders(&self, service: &Service, region: usize) -> bool {
        let is_usable = |server| self.reaches(service, region, server) && self.databases[server].takes_writes();
        self.runs(service, region) && self.used_servers(service, region).all(is_usable)
    }

    /// True if new customers are served under every name.
    pub(in crate::simulation) fn is_served(&self, service: &Service) -> bool {
        let others = service.traffic.iter().skip(1).map(|record| service.region(&self.records[*record].target));
        others.chain([self.entry(service)]).all(|entry| entry.is_some_and(|region| self.takes_orders(service, region)))
    }

    /// True if those behind the slowest resolver are served too.
    pub(in crate::simulation) fn are_all_served(&self, service: &Service) -> bool {
        let is_served = |record: &RecordId| {
            service
                .region(self.records[*record].cached(self.now))
                .is_some_and(|region| self.takes_orders(service, region))
        };
        self.is_served(service) && service.traffic.iter().all(is_served)
    }

    pub(super) fn has_customers(&self, service: &Service, region: usize) -> bool {
        let name = service.region_name(region);
        let mut records = service.traffic.iter().map(|record| &self.records[*record]);
        self.entry(service) == Some(region)
            || records.any(|record| record.target == *name || record.cached(self.now) == name)
    }

    /// A health check needs a database that the application finds by name. One in its own region has a probe for that.
    pub(super) fn is_healthy(&self, service: &Service, region: usize) -> bool {
        let application = &service.applications[region];
        if application.is_page_broken || self.now < application.deploying_until || !self.runs(service, region) {
            return false;
        }
        if service.checks_by_writing && self.entry(service) == Some(region) {
            return self.takes_orders(service, region);
        }
        let mut used = service.databases.iter().zip(self.used_servers(service, region));
        application.is_warm
            || used.all(|(database, server)| database.record.is_none() || self.reaches(service, region, server))
    }

    /// True if the health check hangs, because a primary database does not answer.
    pub(in crate::simulation) fn waits_for_primary(&self, service: &Service, region: usize) -> bool {
        let is_lost = |database: &Database| {
            let own = database.servers[region];
            !self.databases[self.databases[own].source.unwrap_or(own)].answers()
        };
        service.hangs_without_primary && self.runs(service, region) && service.databases.iter().any(is_lost)
    }

    fn look_up(&self, service: &Service, region: usize, database: &Database) -> Connection {
        let named = database.record.and_then(|record| service.region(self.records[record].cached(self.now)));
        let server = database.servers[named.unwrap_or(region)];
        Connection { server, disconnects: self.databases[server].disconnects }
    }

    fn connections(&self, service: &Service, region: usize) -> Vec<Connection> {
        let lasts = |connection: &Connection| {
            service.keeps_connections
                && self.runs(service, region)
                && self.reaches(service, region, connection.server)
                && self.databases[connection.server].disconnects == connection.disconnects
        };
        let connect = |(index, database)| {
            let existing = service.applications[region].connections.get(index).copied();
            existing.filter(lasts).unwrap_or_else(|| self.look_up(service, region, database))
        };
        service.databases.iter().enumerate().map(connect).collect()
    }

    /// Connects the applications, and notes which servers get the customers' writes.
    pub(super) fn connect_clients(&mut self) {
        let mut written = Vec::new();
        for index in 0..self.services.len() {
            for region in self.services[index].regions() {
                self.services[index].applications[region].connections = self.connections(&self.services[index], region);
                let service = &self.services[index];
                if !service.is_idle && self.has_customers(service, region) && self.takes_orders(service, region) {
                    written.extend(self.used_servers(service, region));
                    written
                        .extend(service.optional_databases.iter().map(|own| self.look_up(service, region, own).server));
                }
            }
        }
        self.databases.servers.iter_mut().for_each(|server| server.has_clients = false);
        written.into_iter().for_each(|server| self.databases[server].has_clients = true);
    }
}
