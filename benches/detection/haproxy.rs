//! HAProxy with thousands of health checks on the counting server.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::cores::{Core, pinned};
use super::counting_server::CountingServer;
use super::prober::ProbeSet;
use crate::support::reference::HAPROXY;
use fleet::child::Proc;
use fleet::{START_TIMEOUT, scratch_dir};

/// A running HAProxy.
pub struct Haproxy {
    proxy: Proc,
    stats: PathBuf,
    _dir: TempDir,
}

impl Haproxy {
    /// Starts HAProxy and waits for a few rounds of checks. Returns `None` if it is not installed.
    pub async fn start(probe_set: ProbeSet, targets: &mut CountingServer, core: Core) -> Result<Option<Self>> {
        let Some(this) = Self::spawn(probe_set, targets, core).await? else { return Ok(None) };
        targets.wait_for_requests(3 * probe_set.probes as u64).await?;
        Ok(Some(this))
    }

    /// Starts HAProxy without waiting for its checks.
    pub async fn spawn(probe_set: ProbeSet, targets: &CountingServer, core: Core) -> Result<Option<Self>> {
        Self::with_backends(&http_backends(probe_set, targets), core).await
    }

    /// Starts HAProxy with these `backend` sections. The names of their servers must start with `s`.
    pub async fn with_backends(backends: &str, core: Core) -> Result<Option<Self>> {
        if !Path::new(HAPROXY).exists() {
            return Ok(None);
        }
        let dir = scratch_dir("haproxy")?;
        let (file, stats) = (dir.path().join("haproxy.cfg"), dir.path().join("stats"));
        std::fs::write(&file, common_sections(&stats, dir.path()) + backends)?;
        let mut program = pinned(core, HAPROXY);
        program.arg("-db").arg("-f").arg(&file);
        let mut proxy = Proc::start("haproxy", program, &dir.path().join("log"))?;
        let socket = stats.clone();
        proxy.wait_ready(START_TIMEOUT, "HAProxy to answer", async || Ok(UnixStream::connect(&socket)?)).await?;
        Ok(Some(Self { proxy, stats, _dir: dir }))
    }

    /// Returns the process ID.
    pub fn pid(&self) -> i32 {
        self.proxy.pid()
    }

    /// Returns the number of times that any server has been marked down.
    pub fn down_count(&self) -> Result<usize> {
        let mut stream = UnixStream::connect(&self.stats)?;
        stream.set_read_timeout(Some(START_TIMEOUT))?;
        stream.write_all(b"show stat\n")?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        let mut lines = text.lines();
        let columns = lines.next().context("HAProxy tells no columns")?.trim_start_matches("# ");
        let column_index = |name| columns.split(',').position(|column| column == name).context("a column is missing");
        let (server, downs) = (column_index("svname")?, column_index("chkdown")?);
        let rows = lines.map(|line| line.split(',').collect::<Vec<_>>());
        let servers: Vec<_> = rows.filter(|row| row.get(server).is_some_and(|name| name.starts_with('s'))).collect();
        ensure!(!servers.is_empty(), "HAProxy tells of no server");
        Ok(servers.iter().filter_map(|row| row.get(downs)?.parse::<usize>().ok()).sum())
    }
}

fn common_sections(stats: &Path, dir: &Path) -> String {
    format!(
        "global\n  stats socket {}\n  maxconn 100\n\
         defaults\n  mode http\n  timeout connect 1s\n  timeout check 1s\n  timeout client 1s\n  timeout server 1s\n  \
         default-server fall 3 rise 1\n\
         frontend idle\n  bind unix@{}/idle\n",
        stats.display(),
        dir.display()
    )
}

fn http_backends(probe_set: ProbeSet, targets: &CountingServer) -> String {
    let (ProbeSet { probes, interval, .. }, mut text) = (probe_set, String::new());
    let ports = targets.ports();
    for (index, port) in ports.iter().enumerate() {
        let server_count = (probes + ports.len() - 1 - index) / ports.len();
        text.push_str(&format!(
            "backend b{index}\n  option httpchk GET /health\n  server-template s 1-{server_count} 127.0.0.1:{port} check inter {interval}s\n"
        ));
    }
    text
}
