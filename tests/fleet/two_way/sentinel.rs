//! Redis or Valkey under Sentinel, with two of the three sentinels in the first region.
//!
//! Every process announces the proxy in front of it. So a partition blocks the connections into a region, but not those
//! that its sentinels open.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use rustix::process::Signal;
use tempfile::TempDir;

use super::database::{Database, Fault, Location};
use super::writers::{self, Connect};
use super::{by_region, example_lines};
use crate::child::{Proc, command, last_lines, read_lossy};
use crate::inject::proxy::Proxy;
use crate::servers::redis::call;
use crate::{START_TIMEOUT, cache_dir, eventually, port, scratch_dir};

const EXAMPLE: &str = include_str!("../../../config/examples/sentinel.toml");
/// The name under which the master is monitored.
pub const MASTER: &str = "shop";
/// The password of the servers. The sentinels have none.
const PASSWORD: &str = "canary-sentinel-7Kd";

/// The program that the servers and sentinels run.
#[derive(Clone, Copy, Debug)]
pub enum Product {
    Redis,
    Valkey,
}

/// A server or a sentinel.
pub struct Node {
    program: PathBuf,
    is_sentinel: bool,
    port: u16,
    pub entry: Proxy,
    process: Option<Proc>,
    dir: TempDir,
}

impl Node {
    /// Starts a node. `settings` returns its own lines of configuration from the port that it announces.
    async fn launch(program: &Path, is_sentinel: bool, settings: impl FnOnce(u16) -> String) -> Result<Self> {
        let (port, dir) = (port()?, scratch_dir("sentinel")?);
        let entry = Proxy::to_port(port).await?;
        let config = format!("port {port}\nbind 127.0.0.1\ndir {}\n{}", dir.path().display(), settings(entry.port()));
        std::fs::write(dir.path().join("node.conf"), config)?;
        let mut this = Self { program: program.to_owned(), is_sentinel, port, entry, process: None, dir };
        this.start().await?;
        Ok(this)
    }

    pub async fn start(&mut self) -> Result<()> {
        let mut program = command(&self.program);
        program.arg(self.dir.path().join("node.conf")).args(self.is_sentinel.then_some("--sentinel"));
        let url = self.url(Location::Inside);
        let process = self.process.insert(Proc::start("redis", program, &self.dir.path().join("log"))?);
        process.wait_ready(START_TIMEOUT, "a response", async || call::<()>(&url, &["PING"]).await).await
    }

    pub fn kill9(&mut self) {
        self.process = None;
    }

    /// Returns its URL, with the password.
    pub fn url(&self, client: Location) -> String {
        let login = if self.is_sentinel { String::new() } else { format!(":{PASSWORD}@") };
        format!("redis://{login}127.0.0.1:{}", if client == Location::Inside { self.port } else { self.entry.port() })
    }

    pub async fn call<T: redis::FromRedisValue>(&self, args: &[&str]) -> Result<T> {
        call(&self.url(Location::Inside), args).await
    }

    /// True if `INFO` has this line.
    pub async fn reports(&self, line: &str) -> Result<bool> {
        Ok(self.call::<String>(&["INFO"]).await?.lines().any(|other| other.trim() == line))
    }
}

/// The servers and sentinels of both regions.
pub struct SentinelGroup {
    pub servers: [Vec<Node>; 2],
    pub sentinels: [Vec<Node>; 2],
}

impl SentinelGroup {
    /// Starts `count` servers in each region, and waits until the sentinels know them and each other.
    pub async fn start(product: Product, count: usize, down_after_ms: u32) -> Result<Self> {
        let program = match product {
            Product::Redis => PathBuf::from("redis-server"),
            Product::Valkey => cache_dir()?.join("valkey/bin/valkey-server"),
        };
        let mut this = Self { servers: Default::default(), sentinels: Default::default() };
        for region in (0..2 * count).map(|index| index / count) {
            let master = this.servers[0].first().map(|master| master.entry.port());
            let settings = |announced| {
                format!(
                    "save 3600 1\nrepl-diskless-sync-delay 0\nrepl-ping-replica-period 1\nreplica-announce-port {announced}\n\
                     requirepass {PASSWORD}\nmasterauth {PASSWORD}\n{}",
                    master.map(|port| format!("replicaof 127.0.0.1 {port}\n")).unwrap_or_default()
                )
            };
            this.servers[region].push(Node::launch(&program, false, settings).await?);
        }
        let master = &this.servers[0][0];
        eventually(START_TIMEOUT, "the replicas", async || {
            ensure!(master.call::<String>(&["INFO"]).await?.matches("state=online").count() == 2 * count - 1);
            Ok(())
        })
        .await?;
        let master = master.entry.port();
        for region in [0, 0, 1] {
            let settings = |announced| {
                format!(
                    "sentinel announce-port {announced}\nsentinel monitor {MASTER} 127.0.0.1 {master} 2\n\
                     sentinel auth-pass {MASTER} {PASSWORD}\nsentinel down-after-milliseconds {MASTER} {down_after_ms}\n\
                     sentinel failover-timeout {MASTER} 15000\n"
                )
            };
            this.sentinels[region].push(Node::launch(&program, true, settings).await?);
        }
        let complete = format!("slaves={},sentinels=3", 2 * count - 1);
        for sentinel in this.sentinels.iter().flatten() {
            eventually(START_TIMEOUT, "the sentinels to meet", async || {
                ensure!(sentinel.call::<String>(&["INFO"]).await?.contains(&complete));
                Ok(())
            })
            .await?;
        }
        Ok(this)
    }

    fn nodes_mut(&mut self, region: usize) -> impl Iterator<Item = &mut Node> {
        self.servers[region].iter_mut().chain(&mut self.sentinels[region])
    }

    /// True if every sentinel sends clients to a server of this region.
    pub async fn all_announce(&self, region: usize) -> Result<bool> {
        for sentinel in self.sentinels.iter().flatten() {
            let (_, port): (String, u16) = sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER]).await?;
            if self.servers[region].iter().all(|server| server.entry.port() != port) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[async_trait(?Send)]
impl Database for SentinelGroup {
    fn declaration(&self, _dir: &Path) -> Result<String> {
        let urls = |nodes: &[Vec<Node>; 2]| {
            by_region(|region| {
                let list: Vec<String> =
                    nodes[region].iter().map(|node| format!("redis://{}", node.entry.addr())).collect();
                format!("{list:?}")
            })
        };
        Ok(example_lines(EXAMPLE, &[("servers", urls(&self.servers)), ("sentinels", urls(&self.sentinels))]))
    }

    fn env(&self) -> Vec<(String, String)> {
        vec![("REDISCLI_AUTH".into(), PASSWORD.into())]
    }

    fn connect(&self) -> Connect {
        writers::redis
    }

    fn urls(&self, region: usize, client: Location) -> Vec<String> {
        self.servers[region].iter().map(|server| server.url(client)).collect()
    }

    fn proxies(&self, region: usize) -> Vec<&Proxy> {
        self.servers[region].iter().chain(&self.sentinels[region]).map(|node| &node.entry).collect()
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.nodes_mut(region).for_each(Node::kill9);
        Ok(())
    }

    async fn restart(&mut self, region: usize) -> Result<()> {
        for node in self.nodes_mut(region) {
            node.start().await?;
        }
        Ok(())
    }

    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        self.nodes_mut(region).try_for_each(|node| node.process.as_mut().context("it is not running")?.signal(signal))
    }

    /// The region's sentinels still reach the other one. They read roles every 10 s, and one that has missed the last
    /// rejoin would take the next promotion for the old master, and undo it.
    async fn check_ready_for_partition(&self, region: usize) -> Result<()> {
        for sentinel in &self.sentinels[region] {
            let replicas: Vec<BTreeMap<String, String>> = sentinel.call(&["SENTINEL", "REPLICAS", MASTER]).await?;
            ensure!(replicas.iter().all(|replica| replica["role-reported"] == "slave"), "{replicas:?}");
        }
        Ok(())
    }

    /// The sentinels must agree too.
    async fn is_standby(&self, region: usize) -> Result<bool> {
        for server in &self.servers[region] {
            ensure!(server.reports("master_link_status:up").await?, "a server is not a linked replica");
        }
        self.all_announce(1 - region).await
    }

    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>> {
        let mut ids = BTreeSet::new();
        for server in &self.servers[region] {
            ids.extend(server.call::<Vec<i64>>(&["SMEMBERS", "writes"]).await?);
        }
        Ok(ids)
    }

    /// Without an append-only file, a killed server has lost its last writes.
    fn counts_stranded_writes(&self, fault: Fault) -> bool {
        !fault.kills()
    }

    fn log(&self) -> String {
        let log = |node: &Node| last_lines(&read_lossy(&node.dir.path().join("log")), 15);
        self.sentinels.iter().flatten().map(log).collect::<Vec<_>>().join("\n")
    }
}
