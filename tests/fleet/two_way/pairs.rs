//! The databases without a manager: one PostgreSQL server with its agent, or one Redis server, in each region.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use rustix::process::Signal;
use tempfile::TempDir;

use super::agent::{Machine, SELF_FENCE_AFTER, secret_reference};
use super::database::{Database, Fault, Location, REGIONS};
use super::writers::{self, Connect};
use crate::certificates::Certificates;
use crate::inject::proxy::Proxy;
use crate::scratch_dir;
use crate::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use crate::servers::redis::{Redis, RedisOptions};

/// Two PostgreSQL servers with their agents.
pub struct PostgresPair {
    machines: [Machine; 2],
    /// The proxies in front of each server.
    entries: [Proxy; 2],
    /// The proxies in front of each agent.
    agent_entries: [Proxy; 2],
    /// The connections between the machines, in both directions.
    links: [Proxy; 2],
    certificates: Certificates,
    _dir: TempDir,
}

impl PostgresPair {
    /// Starts both servers, and `binary` as their agents.
    pub async fn start(binary: &Path) -> Result<Self> {
        Self::start_shared(binary, &[]).await
    }

    /// Like [`Self::start`], with more services that use the servers.
    pub async fn start_shared(binary: &Path, others: &[String]) -> Result<Self> {
        let dir = scratch_dir("postgres-pair")?;
        let certificates = Certificates::create(dir.path())?;
        let primary = Postgres::primary(PgOptions::default()).await?;
        primary.sql("CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
        let to_first = Proxy::to_port(primary.port()).await?;
        let standby = primary.standby(StandbyOptions { through: Some(to_first.port()), ..Default::default() }).await?;
        let to_second = Proxy::to_port(standby.port()).await?;
        let peer_urls = [standby.url_through(to_second.port()), primary.url_through(to_first.port())];
        let entries = [Proxy::to_port(primary.port()).await?, Proxy::to_port(standby.port()).await?];
        let self_fence = format!("self_fence_after = '{}s'", SELF_FENCE_AFTER.as_secs());
        let mut machines = [Machine::new(primary, binary)?, Machine::new(standby, binary)?];
        for (index, machine) in machines.iter_mut().enumerate() {
            let peers = [(REGIONS[1 - index], peer_urls[index].clone())];
            machine.services.extend_from_slice(others);
            machine.configure(REGIONS[index], &certificates, &peers, &self_fence)?;
            machine.start_agent().await?;
        }
        let agent_entries =
            [Proxy::to_port(machines[0].agent_port).await?, Proxy::to_port(machines[1].agent_port).await?];
        Ok(Self { machines, entries, agent_entries, links: [to_first, to_second], certificates, _dir: dir })
    }

    fn public_url(&self, region: usize) -> String {
        self.machines[region].server.url_through(self.entries[region].port())
    }
}

#[async_trait(?Send)]
impl Database for PostgresPair {
    fn declaration(&self, dir: &Path) -> Result<String> {
        let mut lines = Vec::new();
        for (index, region) in REGIONS.into_iter().enumerate() {
            let url = secret_reference(&dir.join(format!("{region}.url")), &self.public_url(index))?;
            lines.push(format!("database.postgres.url.{region} = {url}"));
            lines.push(format!("database.postgres.agent.{region} = \"https://{}\"", self.agent_entries[index].addr()));
        }
        Ok(lines.join("\n"))
    }

    fn tables(&self) -> String {
        self.certificates.table("dr")
    }

    fn connect(&self) -> Connect {
        writers::postgres
    }

    fn urls(&self, region: usize, client: Location) -> Vec<String> {
        match client {
            Location::Inside => vec![self.machines[region].server.url()],
            Location::Outside => vec![self.public_url(region)],
        }
    }

    fn proxies(&self, region: usize) -> Vec<&Proxy> {
        self.links.iter().chain([&self.entries[region], &self.agent_entries[region]]).collect()
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.machines[region].kill9();
        Ok(())
    }

    async fn restart(&mut self, region: usize) -> Result<()> {
        // As after a reboot, the server may start before its agent.
        let machine = &mut self.machines[region];
        machine.server.restart().await?;
        let write = machine.server.sql("INSERT INTO writes VALUES (-1)").await;
        ensure!(write.is_err(), "the former primary has started writable");
        machine.start_agent().await
    }

    async fn restart_agent(&mut self, region: usize) -> Result<()> {
        self.machines[region].stop_agent().await?;
        self.machines[region].start_agent().await
    }

    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        self.machines[region].signal(signal)
    }

    async fn is_standby(&self, region: usize) -> Result<bool> {
        Ok(self.machines[region].server.value("SELECT status FROM pg_stat_wal_receiver").await? == "streaming")
    }

    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>> {
        let rows = self.machines[region].server.sql("SELECT id FROM writes").await?;
        rows.into_iter().flatten().flatten().map(|id| id.parse().context("an ID is a number")).collect()
    }

    /// Each promotion starts a timeline. A standby has that of its primary.
    async fn role_changes(&self, region: usize) -> Result<u32> {
        let query = "SELECT CASE WHEN pg_is_in_recovery() THEN (SELECT to_hex(received_tli) FROM pg_stat_wal_receiver) \
                     ELSE left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) END";
        Ok(u32::from_str_radix(&self.machines[region].server.value(query).await?, 16)? - 1)
    }

    fn self_fence_after(&self) -> Option<Duration> {
        Some(SELF_FENCE_AFTER)
    }

    fn log(&self) -> String {
        self.machines.iter().map(Machine::log).collect()
    }
}

/// Two Redis servers.
pub struct RedisPair {
    servers: [Redis; 2],
    /// The proxies in front of each server, for clients and for replication.
    entries: [Proxy; 2],
}

impl RedisPair {
    /// Starts both servers, without persistence.
    pub async fn start() -> Result<Self> {
        Self::start_with(RedisOptions::default()).await
    }

    /// Starts both servers, which keep their writes when they are killed.
    pub async fn start_durable() -> Result<Self> {
        Self::start_with(RedisOptions { durable: true, ..RedisOptions::default() }).await
    }

    async fn start_with(options: RedisOptions) -> Result<Self> {
        let servers = [Redis::primary(options.clone()).await?, Redis::primary(options).await?];
        let entries = [Proxy::to_port(servers[0].port()).await?, Proxy::to_port(servers[1].port()).await?];
        // It is made a replica by a command, so that it too restarts as a master.
        servers[1].call::<()>(&["REPLICAOF", "127.0.0.1", &entries[0].port().to_string()]).await?;
        servers[1].wait_online().await?;
        servers[1].call::<()>(&["CONFIG", "RESETSTAT"]).await?;
        Ok(Self { servers, entries })
    }
}

#[async_trait(?Send)]
impl Database for RedisPair {
    fn declaration(&self, _dir: &Path) -> Result<String> {
        let line = |index: usize| {
            format!("database.redis.url.{} = \"redis://{}\"", REGIONS[index], self.entries[index].addr())
        };
        Ok([line(0), line(1)].join("\n"))
    }

    fn connect(&self) -> Connect {
        writers::redis
    }

    fn urls(&self, region: usize, client: Location) -> Vec<String> {
        match client {
            Location::Inside => vec![self.servers[region].url()],
            Location::Outside => vec![format!("redis://{}", self.entries[region].addr())],
        }
    }

    fn proxies(&self, region: usize) -> Vec<&Proxy> {
        vec![&self.entries[region]]
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.servers[region].kill9();
        Ok(())
    }

    async fn restart(&mut self, region: usize) -> Result<()> {
        self.servers[region].restart().await
    }

    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        if signal == Signal::STOP { self.servers[region].sigstop() } else { self.servers[region].sigcont() }
    }

    async fn is_standby(&self, region: usize) -> Result<bool> {
        Ok(self.servers[region].info("master_link_status").await? == "up")
    }

    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>> {
        self.servers[region].call(&["SMEMBERS", "writes"]).await
    }

    async fn saved_ids(&self, copy: &Path) -> Result<BTreeSet<i64>> {
        let mut reader = Redis::primary(RedisOptions::default()).await?;
        let directory = reader.call::<Vec<String>>(&["CONFIG", "GET", "dir"]).await?.remove(1);
        std::fs::copy(copy, Path::new(&directory).join("dump.rdb"))?;
        reader.restart().await?;
        reader.call(&["SMEMBERS", "writes"]).await
    }

    /// The number of `REPLICAOF` commands since the server started.
    async fn role_changes(&self, region: usize) -> Result<u32> {
        let stats: String = self.servers[region].call(&["INFO", "commandstats"]).await?;
        let calls = stats.lines().find_map(|line| line.strip_prefix("cmdstat_replicaof:calls=")?.split(',').next());
        Ok(calls.unwrap_or("0").parse()?)
    }

    /// Without persistence, a killed server has lost its last writes.
    fn counts_stranded_writes(&self, fault: Fault) -> bool {
        !fault.kills()
    }
}
