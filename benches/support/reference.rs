//! A reference health checker for the same targets: HAProxy, or a plain loop if HAProxy is not installed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinHandle;

use crate::support::stats::now_micros;
use fleet::child::{Proc, command};
use fleet::{START_TIMEOUT, eventually, scratch_dir};

/// The path of HAProxy on Debian.
pub const HAPROXY: &str = "/usr/sbin/haproxy";

/// The targets that each checker reports as down, with the time of the first report in microseconds.
#[derive(Clone, Default)]
pub struct DownReports(Arc<Mutex<BTreeMap<String, i64>>>);

impl DownReports {
    /// Records a checker's report on a target. Repeated Down reports keep the first time.
    pub fn record(&self, checker: &str, target: &str, down: bool) {
        let mut reports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = format!("{checker}/{target}");
        if down {
            reports.entry(key).or_insert_with(now_micros);
        } else {
            reports.remove(&key);
        }
    }

    /// Waits until exactly `count` Down reports are recorded.
    pub async fn wait_for_count(&self, count: usize) -> Result<BTreeMap<String, i64>> {
        eventually(START_TIMEOUT, "every checker's word", async || {
            let reports = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
            ensure!(reports.len() == count, "down are {:?}", reports.keys());
            Ok(reports)
        })
        .await
    }
}

/// A checked server's name and port.
pub type Server = (&'static str, u16);

/// The timing of the checks. Three consecutive failures mark a server down.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The time between the starts of two checks.
    pub interval: Duration,
    /// The interval after a failure.
    pub fast_interval: Duration,
    /// The timeout for the connection, and again for the response.
    pub timeout: Duration,
    /// The name of this HAProxy configuration in the tables.
    pub label: &'static str,
}

/// A running reference checker.
pub enum Reference {
    /// HAProxy's health checks.
    Haproxy { _proxy: Proc, log: JoinHandle<()>, _dir: TempDir },
    /// One loop for each server, which connects on an interval and counts failures.
    Loops(Vec<JoinHandle<()>>),
}

impl Reference {
    /// Starts checking `servers`.
    pub async fn start(servers: &[Server], timing: Timing, reports: &DownReports) -> Result<Self> {
        if Path::new(HAPROXY).exists() {
            return Self::start_haproxy(servers, timing, reports).await;
        }
        let check = |(name, port): &Server| tokio::spawn(plain_loop(name, *port, timing, reports.clone()));
        Ok(Self::Loops(servers.iter().map(check).collect()))
    }

    /// Starts HAProxy and reads state changes from its log. The log is sent immediately, whereas the stats socket would
    /// need polling.
    async fn start_haproxy(servers: &[Server], timing: Timing, reports: &DownReports) -> Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        let dir = scratch_dir("haproxy")?;
        let file = dir.path().join("haproxy.cfg");
        std::fs::write(&file, configuration(servers, timing, socket.local_addr()?.port(), dir.path())?)?;
        let mut proxy = command(HAPROXY);
        proxy.arg("-db").arg("-f").arg(&file);
        let proxy = Proc::start("haproxy", proxy, &dir.path().join("log"))?;
        let (names, reports): (Vec<&str>, _) = (servers.iter().map(|server| server.0).collect(), reports.clone());
        let log = tokio::spawn(async move {
            let mut buffer = [0; 2048];
            while let Ok(length) = socket.recv(&mut buffer).await {
                let line = String::from_utf8_lossy(&buffer[..length]).into_owned();
                for name in &names {
                    let has_state = |state: &str| line.contains(&format!("Server {name}/{name} is {state}"));
                    if has_state("DOWN") || has_state("UP") {
                        reports.record(timing.label, name, has_state("DOWN"));
                    }
                }
            }
        });
        Ok(Self::Haproxy { _proxy: proxy, log, _dir: dir })
    }
}

impl Drop for Reference {
    fn drop(&mut self) {
        match self {
            Self::Haproxy { log, .. } => log.abort(),
            Self::Loops(loops) => loops.iter().for_each(JoinHandle::abort),
        }
    }
}

fn configuration(servers: &[Server], timing: Timing, log: u16, dir: &Path) -> Result<String> {
    let [inter, fast, timeout] = [timing.interval, timing.fast_interval, timing.timeout].map(|time| time.as_millis());
    let mut text = format!(
        "global\n  log 127.0.0.1:{log} local0\n\
         defaults\n  log global\n  mode tcp\n  timeout connect {timeout}ms\n  timeout check {timeout}ms\n  timeout client 1s\n  \
         timeout server 1s\n  default-server inter {inter}ms fastinter {fast}ms fall 3 rise 1\n\
         frontend idle\n  bind unix@{}/idle\n",
        dir.display()
    );
    for (name, port) in servers {
        writeln!(text, "backend {name}")?;
        writeln!(text, "  mode http\n  option httpchk GET /health")?;
        writeln!(text, "  server {name} 127.0.0.1:{port} check")?;
    }
    Ok(text)
}

async fn plain_loop(name: &'static str, port: u16, timing: Timing, reports: DownReports) {
    let mut ticks = tokio::time::interval(timing.interval);
    let mut failures = 0;
    loop {
        ticks.tick().await;
        let connected = tokio::time::timeout(timing.timeout, TcpStream::connect(("127.0.0.1", port))).await;
        failures = if matches!(connected, Ok(Ok(_))) { 0 } else { failures + 1 };
        if failures == 0 || failures == 3 {
            reports.record("plain loop", name, failures > 0);
        }
    }
}
