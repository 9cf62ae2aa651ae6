//! blackbox_exporter, which probes when it is scraped, and a scraper for it.

use std::net::TcpStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use tempfile::TempDir;

use super::cores::{Core, pinned};
use super::counting_server::CountingServer;
use crate::fleet::child::Proc;
use crate::fleet::{START_TIMEOUT, port, scratch_dir};

/// The argument that runs this program as the scraper, in place of Prometheus.
pub const FLAG: &str = "--scrape";
/// Number of scrapes per second.
pub const SCRAPES_PER_SECOND: u64 = 500;

const BLACKBOX: &str = "/usr/bin/prometheus-blackbox-exporter";
/// Maximum number of concurrent scrapes.
const LANES: u32 = 25;

/// A running exporter and its scraper.
pub struct Blackbox {
    server: Proc,
    _scraper: Proc,
    _dir: TempDir,
}

impl Blackbox {
    /// Starts the exporter and the scraper. Returns `None` if the exporter is not installed.
    pub async fn start(crowd: &mut CountingServer) -> Result<Option<Self>> {
        if !Path::new(BLACKBOX).exists() {
            return Ok(None);
        }
        let (dir, listen_port) = (scratch_dir("blackbox")?, port()?);
        let config = dir.path().join("blackbox.yml");
        std::fs::write(
            &config,
            "modules:\n  up:\n    prober: http\n    timeout: 1s\n    http:\n      preferred_ip_protocol: ip4\n",
        )?;
        let mut program = pinned(Core::Prober, BLACKBOX);
        program.arg(format!("--config.file={}", config.display()));
        program.arg(format!("--web.listen-address=127.0.0.1:{listen_port}"));
        let mut server = Proc::start("blackbox_exporter", program, &dir.path().join("log"))?;
        server
            .wait_ready(START_TIMEOUT, "it to listen", async || Ok(TcpStream::connect(("127.0.0.1", listen_port))?))
            .await?;
        let mut program = pinned(Core::Target, std::env::current_exe()?);
        program.args([FLAG, &listen_port.to_string(), &crowd.port(0).to_string()]);
        let scraper = Proc::start("the scraper", program, &dir.path().join("scraper"))?;
        crowd.wait_for_requests(2 * SCRAPES_PER_SECOND).await?;
        Ok(Some(Self { server, _scraper: scraper, _dir: dir }))
    }

    /// Returns the exporter's process ID.
    pub fn pid(&self) -> i32 {
        self.server.pid()
    }
}

/// Scrapes the exporter for one target, until it is killed.
pub fn scrape(arguments: &[String]) -> ExitCode {
    let [exporter, target] = arguments else { return ExitCode::FAILURE };
    let url = format!("http://127.0.0.1:{exporter}/probe?module=up&target=http://127.0.0.1:{target}/health");
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return ExitCode::FAILURE;
    };
    runtime.block_on(async {
        // Building this client installs the TLS provider, which every other client needs.
        drop(crate::fleet::http_client());
        let Ok(client) = reqwest::Client::builder().no_proxy().build() else { return };
        let lanes = (0..LANES).map(|lane| scrape_loop(client.clone(), url.clone(), lane));
        futures::future::join_all(lanes).await;
    });
    ExitCode::SUCCESS
}

/// Scrapes in a loop, offset in time from the other lanes.
async fn scrape_loop(client: reqwest::Client, url: String, lane: u32) {
    let period = Duration::from_secs(u64::from(LANES)) / SCRAPES_PER_SECOND as u32;
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + period * lane / LANES, period);
    loop {
        ticks.tick().await;
        // The target counts the resulting probes.
        if let Ok(response) = client.get(&url).send().await {
            drop(response.bytes().await);
        }
    }
}
