//! The interface between the campaign and a database system in two regions.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use rustix::process::Signal;

use super::writers::Connect;
use crate::inject::proxy::Proxy;

/// The regions. The service starts in the first. A `region` parameter is an index into this array.
pub const REGIONS: [&str; 2] = ["us-east-1", "us-west-2"];

/// A way to lose a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Its processes are killed, and started again after the failover.
    Kill,
    /// Its processes stand still, and continue after the failover.
    Freeze,
    /// No packet enters or leaves it, while clients inside keep writing.
    Partition,
    /// Replication passes nothing for a few seconds, and neither server notices. Then its processes are killed.
    SilentLink,
    /// Its processes are killed, and started again after the promotion, before traffic has moved.
    EarlyReturn,
}

impl Fault {
    /// All faults. Their number is odd, so that each region meets each of them in two passes.
    pub const ALL: [Self; 5] = [Self::Partition, Self::Kill, Self::Freeze, Self::SilentLink, Self::EarlyReturn];

    /// True if the region's processes are killed.
    pub fn kills(self) -> bool {
        !matches!(self, Self::Freeze | Self::Partition)
    }
}

/// The location of a client, relative to the region that it connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// In the region: it connects to the servers directly, and a partition does not affect it.
    Inside,
    /// Elsewhere: it connects through the region's proxies.
    Outside,
}

/// A running database system whose second region replicates from the first. It has an empty table or set `writes`.
#[async_trait(?Send)]
pub trait Database {
    /// Returns the lines of `[services.shop]` that declare it. Secrets can be written to `dir`.
    fn declaration(&self, dir: &Path) -> Result<String>;

    /// Returns other tables that the daemon's configuration needs.
    fn tables(&self) -> String {
        String::new()
    }

    /// Returns environment variables for the daemon and the CLI.
    fn env(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns the function with which a client connects to one of [`Self::urls`].
    fn connect(&self) -> Connect;

    /// Returns the URL of each server in a region that can take writes.
    fn urls(&self, region: usize, client: Location) -> Vec<String>;

    /// Returns every proxy that carries a connection into or out of a region. Replication must pass through one of
    /// them, without TLS.
    fn proxies(&self, region: usize) -> Vec<&Proxy>;

    /// Kills every process of a region, like a power loss.
    async fn kill(&mut self, region: usize) -> Result<()>;

    /// Starts the processes of a killed region, like a reboot.
    async fn restart(&mut self, region: usize) -> Result<()>;

    /// Stops and starts the agent of a region, as an upgrade does.
    async fn restart_agent(&mut self, _region: usize) -> Result<()> {
        anyhow::bail!("this database has no agents")
    }

    /// Sends `STOP` or `CONT` to every process of a region.
    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()>;

    /// Fails until a region can be cut off. A proxy stops only the connections to what it stands before.
    async fn check_ready_for_partition(&self, _region: usize) -> Result<()> {
        Ok(())
    }

    /// True if the region replicates from the other one.
    async fn is_standby(&self, region: usize) -> Result<bool>;

    /// Returns the IDs of all writes that the region has.
    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>>;

    /// Returns the IDs of all writes in a copy that a rejoin has saved.
    async fn saved_ids(&self, _copy: &Path) -> Result<BTreeSet<i64>> {
        anyhow::bail!("the copies of this database cannot be read")
    }

    /// Returns a count that starts at 0, and that each promotion of the region raises by one.
    async fn role_changes(&self, _region: usize) -> Result<u32> {
        anyhow::bail!("this database does not count its promotions")
    }

    /// True if, after this fault, the step `rejoin…` must report at least the lost writes as
    /// "N stranded write… saved to …".
    fn counts_stranded_writes(&self, _fault: Fault) -> bool {
        true
    }

    /// Returns the time after which a primary that is cut off stops taking writes, if it does.
    fn self_fence_after(&self) -> Option<Duration> {
        None
    }

    /// Returns the ends of the servers' logs, for the error of a failed test.
    fn log(&self) -> String {
        String::new()
    }
}
