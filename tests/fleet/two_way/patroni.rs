//! Two Patroni clusters of two members, each with its own etcd, declared as in the manual.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use rustix::process::Signal;
use tempfile::TempDir;

use super::database::{Database, Location, REGIONS};
use super::writers::{self, Connect};
use crate::inject::proxy::{Mode, Proxy};
use crate::scratch_dir;
use crate::servers::patroni::{Cluster, Member, Version};
use crate::servers::postgres::query;

/// The page whose example is carried out.
const MANUAL: &str = include_str!("../../../docs/patroni.md");
/// The end of the line that PostgreSQL logs when it becomes a primary.
const BECAME_PRIMARY: &str = "is ready to accept connections";

/// The order in which a killed region comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boot {
    /// The members start once the daemon has reached etcd. None of them may become a primary.
    EtcdFirst,
    /// The network returns once a member is a primary again, on a timeline with the number of the other region's.
    NetworkLast,
}

/// A primary cluster and its standby cluster.
pub struct PatroniPair {
    pub clusters: [Cluster; 2],
    pub ctl_file: PathBuf,
    boot: Boot,
    _dir: TempDir,
}

impl PatroniPair {
    pub async fn start(version: Version, boot: Boot) -> Result<Self> {
        let first = Cluster::start("east", version, None).await?;
        query(&first.leader().await?.url(), "CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
        let second = Cluster::start("west", version, Some(&first)).await?;
        let dir = scratch_dir("patroni-pair")?;
        Ok(Self { clusters: [first, second], ctl_file: Cluster::write_ctl_file(dir.path())?, boot, _dir: dir })
    }
}

#[async_trait(?Send)]
impl Database for PatroniPair {
    fn declaration(&self, _dir: &Path) -> Result<String> {
        // Waiting for a local failover in each round would only make the campaign longer.
        let mut lines = vec!["local_failover_first = { layer = 'Patroni', grace = '1s' }".to_owned()];
        for (cluster, region) in self.clusters.iter().zip(REGIONS) {
            let entries = [("db1", &cluster.members[0].api_entry), ("db2", &cluster.members[1].api_entry)];
            for line in MANUAL.lines().filter_map(|line| line.strip_prefix("database.patroni.")) {
                let mut line = line.replace(
                    "https://etcd.{region}.shop.example:2379",
                    &format!("http://{}", cluster.etcd_entry.addr()),
                );
                for (host, entry) in entries {
                    line = line.replace(
                        &format!("https://{host}.{{region}}.shop.example:8008"),
                        &format!("http://{}", entry.addr()),
                    );
                }
                ensure!(!line.contains("example"), "the manual has an address that this test lacks: {line}");
                lines.push(format!("database.patroni.{region}.{line}"));
            }
        }
        Ok(lines.join("\n"))
    }

    fn tables(&self) -> String {
        // Four Patroni processes share the machine with the daemon, and may be slow to answer.
        let table = |region: &str| format!("[probes.shop-patroni-{region}]\ninterval = '500ms'\ntimeout = '4s'\n");
        REGIONS.map(table).concat()
    }

    fn env(&self) -> Vec<(String, String)> {
        vec![("PATRONICTL_CONFIG_FILE".to_owned(), self.ctl_file.display().to_string())]
    }

    fn connect(&self) -> Connect {
        writers::postgres
    }

    fn urls(&self, region: usize, client: Location) -> Vec<String> {
        let url = if client == Location::Inside { Member::url } else { Member::public_url };
        self.clusters[region].members.iter().map(url).collect()
    }

    fn proxies(&self, region: usize) -> Vec<&Proxy> {
        let cluster = &self.clusters[region];
        let entries = cluster.members.iter().flat_map(|member| [&member.entry, &member.api_entry]);
        entries.chain([&cluster.etcd_entry]).collect()
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.clusters[region].kill9();
        Ok(())
    }

    async fn restart(&mut self, region: usize) -> Result<()> {
        if self.boot == Boot::NetworkLast {
            for proxy in self.proxies(region) {
                proxy.set(Mode::Refuse).await?;
            }
        }
        let cluster = &mut self.clusters[region];
        cluster.etcd.restart(0).await?;
        let promotions = |cluster: &Cluster| -> usize {
            cluster.members.iter().map(|member| member.log().matches(BECAME_PRIMARY).count()).sum()
        };
        let before = promotions(cluster);
        if self.boot == Boot::EtcdFirst {
            let is_fenced = async || cluster.config().await?.get("standby_cluster").map(drop).context("not yet");
            cluster.wait_for("the fence in etcd", is_fenced).await?;
        }
        cluster.restart_members()?;
        // Patroni reports a member that holds the leader key as the primary before its server has started.
        let in_recovery = if self.boot == Boot::EtcdFirst { "true" } else { "false" };
        let has_leader = async || {
            let sql = format!("SELECT 1 WHERE pg_is_in_recovery() = {in_recovery}");
            query(&cluster.leader().await?.url(), &sql).await?.pop().map(drop).context("it has the other role")
        };
        cluster.wait_for("a leader", has_leader).await?;
        ensure!(self.boot != Boot::EtcdFirst || promotions(cluster) == before, "it was a primary: {}", cluster.log());
        Ok(())
    }

    async fn signal(&mut self, region: usize, signal: Signal) -> Result<()> {
        self.clusters[region].signal(signal)
    }

    async fn is_standby(&self, region: usize) -> Result<bool> {
        let cluster = &self.clusters[region];
        cluster.check_replicas().await?;
        let config = cluster.config().await?;
        ensure!(config["slots"].as_object().is_none_or(serde_json::Map::is_empty), "it holds back WAL: {config}");
        Ok(config["standby_cluster"]["host"].is_string())
    }

    async fn stored_ids(&self, region: usize) -> Result<BTreeSet<i64>> {
        let rows = query(&self.clusters[region].leader().await?.url(), "SELECT id FROM writes").await?;
        rows.into_iter().flatten().flatten().map(|id| id.parse().context("an ID is a number")).collect()
    }

    fn log(&self) -> String {
        self.clusters.iter().map(Cluster::log).collect()
    }
}
