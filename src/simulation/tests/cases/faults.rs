//! Short forms of the events that most cases have.

use super::*;
use crate::simulation::world::server::Server;

impl Case {
    pub(super) fn lose(&mut self, region: usize) {
        self.given(&format!("region {} is down", REGIONS[region]));
    }

    pub(super) fn bring_back(&mut self, region: usize) {
        self.given(&format!("region {} is up", REGIONS[region]));
    }

    /// Brings a region back after a restart that lifts its fences.
    pub(super) fn restart(&mut self, region: usize) {
        self.restart_with(region, Access::Writable);
    }

    /// The same, but its primaries refuse writes until their role is confirmed.
    pub(super) fn restart_held(&mut self, region: usize) {
        self.restart_with(region, Access::Held);
    }

    fn restart_with(&mut self, region: usize, access: Access) {
        let servers = self.history.player.world.databases.servers.iter_mut();
        servers
            .filter(|server| server.place() == REGIONS[region] && server.source.is_none())
            .for_each(|server| server.access = access);
        self.bring_back(region);
    }

    pub(super) fn restore_disk(&mut self, service: usize, region: usize) {
        self.database(service, region, "is restored from an older disk");
        self.restart(region);
    }

    pub(super) fn database(&mut self, service: usize, region: usize, predicate: &str) {
        self.given(&format!("{}-{}-{} {predicate}", SERVICES[service], self.setup.database, REGIONS[region]));
    }

    pub(super) fn report_lag(&mut self, seconds: u64) {
        self.database(SHOP, B, &format!("reports a lag of {seconds}s"));
    }

    /// Returns a server for a change that no sentence has.
    pub(super) fn server_mut(&mut self, service: usize, region: usize) -> &mut Server {
        let server = self.server_id(service, region);
        &mut self.history.player.world.databases[server]
    }

    /// Makes the health checks of a region fail, while its databases still get writes.
    pub(super) fn break_health(&mut self, region: usize) {
        self.set_health(region, "down");
    }

    pub(super) fn repair_health(&mut self, region: usize) {
        self.set_health(region, "up");
    }

    fn set_health(&mut self, region: usize, state: &str) {
        for service in &SERVICES[..self.setup.services] {
            self.given(&format!("health page of {service} is {state} in {}", REGIONS[region]));
        }
    }

    pub(super) fn step(&mut self, verb: &str, predicate: &str) {
        let part = if ["grow", "shrink"].contains(&verb) { "autoscaling" } else { self.setup.database };
        self.given(&format!("step {verb}-{part} {predicate}"));
    }

    /// Makes all steps and the router work again.
    pub(super) fn repair_calls(&mut self) {
        self.history.player.world.steps.behaviors.clear();
        self.given("router works");
    }

    pub(super) fn reconnect(&mut self) {
        self.history.player.world.network.cut_off.clear();
        self.given("daemon is connected");
    }

    /// Kills the leader. It starts again at once, and in a cluster the other member takes over.
    pub(super) fn crash(&mut self) {
        self.given("daemon is stopped for 0s");
        self.run_for(0);
    }

    /// Restarts with the journal as it was at this time.
    pub(super) fn restore_state(&mut self, backup: Duration) {
        self.given(&format!("daemon restores its state of {}ms ago", (self.elapsed() - backup).as_millis() + 1));
    }
}
