//! A Patroni cluster with its own etcd. Others reach its members and its etcd through proxies.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::etcd::Etcd;
use super::postgres::{PASSWORD, bin_dir, chown_to_postgres, query};
use crate::child::{Proc, command, descendants, last_lines, unprivileged_ids};
use crate::inject::proxy::{Endpoint, Proxy};
use crate::{eventually, http_client, port, scratch_dir};

/// Timeout for a change of roles, long enough for a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// The login of the REST API.
const LOGIN: (&str, &str) = ("operator", "canary-patroni-api");
/// The directory into which `install.sh` puts Patroni 4. The user `postgres` can read it.
const PATRONI_4: &str = "/var/cache/failoverd/patroni-4.1.5";

/// A major version of Patroni.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Debian's 3.0.
    Three,
    /// 4.1 from PyPI.
    Four,
}

/// One Patroni process and its server.
pub struct Member {
    port: u16,
    api_port: u16,
    pub entry: Proxy,
    pub api_entry: Proxy,
    // Declared before `dir`: the process must be killed before its files are removed.
    process: Option<Proc>,
    dir: TempDir,
}

fn url(address: SocketAddr) -> String {
    format!("postgresql://postgres:{PASSWORD}@{address}/postgres")
}

impl Member {
    /// Returns the URL of the server from inside the region.
    pub fn url(&self) -> String {
        url(([127, 0, 0, 1], self.port).into())
    }

    /// Returns the URL of the server through its proxy.
    pub fn public_url(&self) -> String {
        url(self.entry.addr())
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn launch(&mut self, version: Version) -> Result<()> {
        let mut patroni = command("/usr/bin/python3");
        patroni.args(["-m", "patroni", "patroni.yml"]).current_dir(self.dir.path()).env("HOME", self.dir.path());
        if version == Version::Four {
            ensure!(Path::new(PATRONI_4).exists(), "there is no {PATRONI_4}: run tests/fleet/install.sh");
            patroni.env("PYTHONPATH", PATRONI_4);
        }
        if let Some((uid, gid)) = unprivileged_ids("postgres")? {
            patroni.uid(uid).gid(gid);
        }
        self.process = Some(Proc::start("patroni", patroni, &self.dir.path().join("log"))?);
        Ok(())
    }

    /// Signals the server, which Patroni starts outside its own process tree.
    fn signal_server(&self, signal: Signal) {
        let text = std::fs::read_to_string(self.dir.path().join("data/postmaster.pid")).unwrap_or_default();
        let pid = text.lines().next().and_then(|line| line.parse::<i32>().ok()).filter(|pid| *pid > 0);
        // The file outlives a killed server, whose PID may belong to another process by now.
        let directory = self.dir.path().display().to_string();
        let is_ours = |pid: &i32| {
            std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(&directory))
        };
        let Some(postmaster) = pid.filter(is_ours).and_then(Pid::from_raw) else { return };
        let _ = kill_process(postmaster, Signal::STOP);
        for pid in descendants(postmaster.as_raw_nonzero().get()).into_iter().chain([postmaster]) {
            let _ = kill_process(pid, signal);
        }
    }

    fn kill9(&mut self) {
        self.process = None;
        self.signal_server(Signal::KILL);
    }

    /// True if the health check at `path` of the REST API passes.
    async fn is(&self, path: &str) -> bool {
        let response = http_client().get(format!("http://127.0.0.1:{}{path}", self.api_port)).send().await;
        response.is_ok_and(|response| response.status().is_success())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill9();
    }
}

/// A cluster with the scope `shop`.
pub struct Cluster {
    pub members: Vec<Member>,
    pub etcd: Etcd,
    pub etcd_entry: Proxy,
    version: Version,
}

impl Cluster {
    /// Starts two members, as a standby cluster of `source` if there is one, and waits until both run.
    pub async fn start(name: &str, version: Version, source: Option<&Self>) -> Result<Self> {
        let etcd = Etcd::start(1).await?;
        let mut this = Self { members: Vec::new(), etcd_entry: Proxy::to_port(etcd.port(0)).await?, etcd, version };
        let mut dynamic = json!({
            "ttl": 20, "loop_wait": 2, "retry_timeout": 6,
            "postgresql": { "use_pg_rewind": true, "parameters": {
                "shared_buffers": "16MB", "fsync": "off", "wal_retrieve_retry_interval": "500ms",
            } },
        });
        if let Some(source) = source {
            source.patch(&json!({ "slots": { name: { "type": "physical" } } })).await?;
            let address = source.leader().await?.entry.addr();
            dynamic["standby_cluster"] =
                json!({ "host": "127.0.0.2,127.0.0.3", "port": address.port(), "primary_slot_name": name });
        }
        // The members of a cluster share a port, as they would on machines of their own.
        let public_port = port()?;
        for index in 0..2_u8 {
            let (port, api_port, dir) = (port()?, port()?, scratch_dir("patroni")?);
            chown_to_postgres(dir.path())?;
            let public = Endpoint { namespace: None, addr: ([127, 0, 0, 2 + index], public_port).into() };
            let entry = Proxy::between(public, Endpoint::local(None, port)).await?;
            let mut member =
                Member { port, api_port, entry, api_entry: Proxy::to_port(api_port).await?, process: None, dir };
            let config = this.member_config(&format!("{name}{index}"), &member, &dynamic);
            std::fs::write(member.dir.path().join("patroni.yml"), config.to_string())?;
            member.launch(version)?;
            this.members.push(member);
            this.wait_for("a leader", async || this.leader().await.map(drop)).await?;
        }
        this.wait_for("both members", async || this.check_replicas().await).await?;
        Ok(this)
    }

    fn member_config(&self, name: &str, member: &Member, dynamic: &Value) -> Value {
        let (dir, login) = (member.dir.path(), json!({ "username": "postgres", "password": PASSWORD }));
        json!({
            "scope": "shop",
            "name": name,
            "restapi": {
                "listen": format!("127.0.0.1:{}", member.api_port),
                "connect_address": member.api_entry.addr().to_string(),
                "authentication": { "username": LOGIN.0, "password": LOGIN.1 },
            },
            "etcd3": { "hosts": format!("127.0.0.1:{}", self.etcd.port(0)) },
            "watchdog": { "mode": "off" },
            "bootstrap": { "initdb": ["data-checksums", "no-sync"], "dcs": dynamic },
            "postgresql": {
                "listen": format!("127.0.0.1:{}", member.port),
                "connect_address": member.entry.addr().to_string(),
                "data_dir": dir.join("data"),
                "bin_dir": bin_dir(),
                "pgpass": dir.join("pgpass"),
                "basebackup": { "checkpoint": "fast" },
                "parameters": { "unix_socket_directories": dir },
                "pg_hba": ["host all all 127.0.0.0/8 scram-sha-256", "host replication all 127.0.0.0/8 scram-sha-256"],
                "authentication": { "superuser": login, "replication": login },
            },
        })
    }

    /// Writes a configuration file of `patronictl` with the logins, and returns its path.
    pub fn write_ctl_file(dir: &Path) -> Result<PathBuf> {
        let (path, (user, password)) = (dir.join("patronictl.yaml"), LOGIN);
        let text = format!(
            "ctl:\n  authentication: {{username: {user}, password: {password}}}\n\
             postgresql:\n  authentication:\n    superuser: {{username: postgres, password: {PASSWORD}}}\n"
        );
        std::fs::write(&path, text)?;
        Ok(path)
    }

    /// Polls `check`, and adds the members' logs to its last error.
    pub async fn wait_for(&self, description: &str, check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
        eventually(TIMEOUT, description, check).await.with_context(|| self.log())
    }

    /// Returns the leader or the standby leader.
    pub async fn leader(&self) -> Result<&Member> {
        for member in &self.members {
            if member.is("/primary").await || member.is("/standby-leader").await {
                return Ok(member);
            }
        }
        anyhow::bail!("there is no leader")
    }

    /// Fails unless every member is the primary or streams.
    pub async fn check_replicas(&self) -> Result<()> {
        let sql = "SELECT 1 WHERE NOT pg_is_in_recovery() OR (SELECT status FROM pg_stat_wal_receiver) = 'streaming'";
        for member in &self.members {
            ensure!(!query(&member.url(), sql).await?.is_empty(), "a member does not stream");
        }
        Ok(())
    }

    /// Calls the REST API of the leader.
    pub async fn call(&self, method: reqwest::Method, path: &str, body: &Value) -> Result<()> {
        let url = format!("http://127.0.0.1:{}{path}", self.leader().await?.api_port);
        let request = http_client().request(method, url).basic_auth(LOGIN.0, Some(LOGIN.1)).timeout(TIMEOUT);
        let response = request.json(body).send().await?;
        ensure!(response.status().is_success(), "{}", response.text().await?);
        Ok(())
    }

    pub async fn patch(&self, patch: &Value) -> Result<()> {
        self.call(reqwest::Method::PATCH, "/config", patch).await
    }

    /// Returns the dynamic configuration.
    pub async fn config(&self) -> Result<Value> {
        Ok(serde_json::from_slice(&self.read_key("config").await?)?)
    }

    async fn read_key(&self, name: &str) -> Result<Vec<u8>> {
        let request = http_client().post(format!("http://127.0.0.1:{}/v3/kv/range", self.etcd.port(0)));
        let response = request.json(&json!({ "key": STANDARD.encode(format!("/service/shop/{name}")) })).send().await?;
        let range: Value = response.json().await?;
        Ok(STANDARD.decode(range["kvs"][0]["value"].as_str().unwrap_or_default())?)
    }

    /// Returns the name in the leader key, which is empty while nobody holds that.
    pub async fn leader_name(&self) -> Result<Vec<u8>> {
        self.read_key("leader").await
    }

    /// Kills or stops the leader with its server, and returns the URL of the other member's server.
    pub async fn lose_leader(&mut self, signal: Signal) -> Result<String> {
        let port = self.leader().await?.port;
        let leader = self.members.iter_mut().find(|member| member.port == port).context("there is no leader")?;
        leader.process.as_mut().context("it is not running")?.signal_tree(signal)?;
        leader.signal_server(signal);
        Ok(self.members.iter().find(|member| member.port != port).context("there is no other member")?.url())
    }

    /// Kills the members and etcd.
    pub fn kill9(&mut self) {
        self.members.iter_mut().for_each(Member::kill9);
        self.etcd.kill9(0);
    }

    /// Starts the killed members again. etcd must run.
    pub fn restart_members(&mut self) -> Result<()> {
        let version = self.version;
        self.members.iter_mut().try_for_each(|member| member.launch(version))
    }

    /// Signals the members and etcd.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        for member in &mut self.members {
            member.process.as_mut().context("it is not running")?.signal_tree(signal)?;
            member.signal_server(signal);
        }
        self.etcd.signal(0, signal)
    }

    /// Returns the ends of the members' logs.
    pub fn log(&self) -> String {
        let tail = |member: &Member| {
            let log = member.log();
            let is_telling = |line: &&str| {
                !line.contains("no action") && !line.contains("waiting for WAL") && !line.starts_with("  ")
            };
            last_lines(&log.lines().filter(is_telling).collect::<Vec<_>>().join("\n"), 25)
        };
        self.members.iter().map(|member| format!("\n--- member at {}\n{}", member.entry.addr(), tail(member))).collect()
    }
}
