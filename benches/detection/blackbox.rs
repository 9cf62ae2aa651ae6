//! blackbox_exporter, which probes when it is scraped, and a scraper for it.

use std::cell::Cell;
use std::net::TcpStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use tempfile::TempDir;

use super::cores::{Core, pinned};
use super::counting_server::CountingServer;
use fleet::child::Proc;
use fleet::{START_TIMEOUT, port, scratch_dir};

/// The argument that runs this program as the scraper, in place of Prometheus.
pub const FLAG: &str = "--scrape";
/// Number of HTTP scrapes per second.
const SCRAPES_PER_SECOND: u64 = 500;

const BLACKBOX: &str = "/usr/bin/prometheus-blackbox-exporter";
/// Maximum number of concurrent scrapes.
const LANES: u32 = 25;

/// A running exporter and its scraper.
pub struct Blackbox {
    server: Proc,
    scraper: Proc,
    _dir: TempDir,
}

impl Blackbox {
    /// Starts HTTP probes of the counting server. Returns `None` if the exporter is not installed.
    pub async fn start_http(crowd: &mut CountingServer) -> Result<Option<Self>> {
        let target = format!("http://127.0.0.1:{}/health", crowd.port(0));
        let this =
            Self::start("prober: http, http: { preferred_ip_protocol: ip4 }", &target, SCRAPES_PER_SECOND).await?;
        if this.is_some() {
            crowd.wait_for_requests(2 * SCRAPES_PER_SECOND).await?;
        }
        Ok(this)
    }

    /// Starts the exporter with one module, given as the keys of a YAML flow mapping, and the scraper.
    pub async fn start(module: &str, target: &str, per_second: u64) -> Result<Option<Self>> {
        if !Path::new(BLACKBOX).exists() {
            return Ok(None);
        }
        let (dir, listen_port) = (scratch_dir("blackbox")?, port()?);
        let config = dir.path().join("blackbox.yml");
        std::fs::write(&config, format!("modules:\n  up: {{ timeout: 1s, {module} }}\n"))?;
        let mut program = pinned(Core::Prober, BLACKBOX);
        program.arg(format!("--config.file={}", config.display()));
        program.arg(format!("--web.listen-address=127.0.0.1:{listen_port}"));
        let mut server = Proc::start("blackbox_exporter", program, &dir.path().join("log"))?;
        server
            .wait_ready(START_TIMEOUT, "it to listen", async || Ok(TcpStream::connect(("127.0.0.1", listen_port))?))
            .await?;
        let mut program = pinned(Core::Target, std::env::current_exe()?);
        program.args([FLAG, &listen_port.to_string(), target, &per_second.to_string()]);
        let scraper = Proc::start("the scraper", program, &dir.path().join("scraper"))?;
        Ok(Some(Self { server, scraper, _dir: dir }))
    }

    /// Returns the number of probes that have succeeded.
    pub fn successes(&self) -> u64 {
        self.scraper.log().lines().rev().find_map(|line| line.parse().ok()).unwrap_or(0)
    }

    /// Returns the exporter's process ID.
    pub fn pid(&self) -> i32 {
        self.server.pid()
    }
}

/// Scrapes the exporter for one target, until it is killed.
pub fn scrape(arguments: &[String]) -> ExitCode {
    let [exporter, target, per_second] = arguments else { return ExitCode::FAILURE };
    let Ok(per_second) = per_second.parse::<u32>() else { return ExitCode::FAILURE };
    let url = format!("http://127.0.0.1:{exporter}/probe?module=up&target={target}");
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return ExitCode::FAILURE;
    };
    runtime.block_on(async {
        // Building this client installs the TLS provider, which every other client needs.
        drop(fleet::http_client());
        let Ok(client) = reqwest::Client::builder().no_proxy().build() else { return };
        let (period, successes) = (Duration::from_secs(LANES.into()) / per_second, Cell::new(0));
        let lanes = (0..LANES).map(|lane| scrape_loop(&client, &url, period, lane, &successes));
        futures::future::join_all(lanes).await;
    });
    ExitCode::SUCCESS
}

/// Scrapes in a loop, offset in time from the other lanes. Prints the number of successes at every tenth.
async fn scrape_loop(client: &reqwest::Client, url: &str, period: Duration, lane: u32, successes: &Cell<u64>) {
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + period * lane / LANES, period);
    loop {
        ticks.tick().await;
        let Ok(response) = client.get(url).send().await else { continue };
        if response.text().await.is_ok_and(|text| text.contains("\nprobe_success 1")) {
            successes.set(successes.get() + 1);
            if successes.get().is_multiple_of(10) {
                println!("{}", successes.get());
            }
        }
    }
}
