//! Gray failure detection and the recorded probe history, with the daemon as a process and a server that slows down or
//! dies.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use kernel::model::Health;
use kernel::report::view::{ProbeView, StatusView};
use serde_json::{Value, json};
use tempfile::TempDir;

use fleet::process::{Failoverd, ProcessOutput, RunningProcess};
use fleet::servers::http_app::HttpApp;
use fleet::{eventually, http_client, port, scratch_dir};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");

struct Fixture {
    dir: TempDir,
    app: HttpApp,
    metrics_port: u16,
}

impl Fixture {
    /// `when` is the condition of the scenario.
    async fn start(when: &str) -> Result<Self> {
        let (scratch, app, metrics) = (scratch_dir("gray")?, HttpApp::start("us-east-1").await?, port()?);
        let config = format!(
            r#"
[daemon]
name = "shop"
mode = "auto"
state = "sqlite:{dir}/state.db"
socket = "{dir}/failoverd.sock"
[policy]
startup_grace = "0s"
tilt_for = "100ms"
[metrics]
listen = "127.0.0.1:{metrics}"
[probes.api]
interval = "50ms"
timeout = "1s"
fall = 3
rise = 2
http = {{ url = "{url}" }}
[probes.whole]
interval = "100ms"
fall = 2
rise = 2
window = {{ of = ["api"], over = "3s", p90 = "200ms", at_least = 20 }}
[scenarios.outage]
severity = "P0"
when = "{when}"
confirm_for = "300ms"
rto = "1h"
plan = "p"
[plans.p.steps.rest]
wait = "10ms"
"#,
            dir = scratch.path().display(),
            url = app.url(),
        );
        std::fs::write(scratch.path().join("failoverd.toml"), config)?;
        Ok(Self { dir: scratch, app, metrics_port: metrics })
    }

    fn command(&self, args: &[&str]) -> Failoverd {
        let config = self.dir.path().join("failoverd.toml").display().to_string();
        Failoverd::new(BINARY).args(args).args(["--config", &config])
    }

    fn state_path(&self, suffix: &str) -> std::path::PathBuf {
        self.dir.path().join(format!("state.db{suffix}"))
    }

    fn client(&self) -> Result<Client> {
        Ok(Client::new(&self.dir.path().join("failoverd.sock"))?)
    }

    async fn wait_for_probe(
        &self,
        daemon: &mut RunningProcess,
        probe: &str,
        description: &str,
        predicate: impl Fn(&ProbeView) -> bool,
    ) -> Result<StatusView> {
        let client = self.client()?;
        daemon
            .wait_ready(WAIT_TIMEOUT, description, async || {
                let status = client.status().await?;
                let probe_view = status.probes.iter().find(|view| view.name.as_str() == probe).context("no probe")?;
                ensure!(predicate(probe_view), "{probe_view:?}");
                Ok(status)
            })
            .await
    }

    async fn wait_for_failover(&self, daemon: &mut RunningProcess) -> Result<()> {
        let client = self.client()?;
        daemon
            .wait_ready(WAIT_TIMEOUT, "the failover", async || {
                let runs = client.runs().await?;
                ensure!(runs.first().is_some_and(|run| run.ended.is_some()), "{runs:?}");
                Ok(())
            })
            .await
    }

    async fn backtest(&self, extra_args: &[&str]) -> Result<(ProcessOutput, Value)> {
        let args = [&["backtest", "--json"], extra_args].concat();
        let output = self.command(&args).run(WAIT_TIMEOUT).await?;
        let report = serde_json::from_str(&output.stdout).unwrap_or(Value::Null);
        Ok((output, report))
    }
}

fn unix_now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// Every response is correct, so no single probe attempt fails.
#[tokio::test]
async fn slow_server_is_degraded_and_fails_over() -> Result<()> {
    let fixture = Fixture::start("whole is degraded").await?;
    let mut daemon = fixture.command(&["run"]).start()?;
    fixture
        .wait_for_probe(&mut daemon, "whole", "a full window", |window| window.health == Health::Up && !window.degraded)
        .await?;
    fixture.app.set(json!({ "delay": 0.4 })).await?;
    let status = fixture.wait_for_probe(&mut daemon, "whole", "it to be degraded", |window| window.degraded).await?;
    let window = status.probes.iter().find(|view| view.name.as_str() == "whole").context("a view")?;
    ensure!(window.why.starts_with("slow_window: p90 of ") && window.why.contains("more than 200 ms"), "{window:?}");
    ensure!(window.latency_ms.is_some_and(|latency| latency > 350.0), "{window:?}");
    let api = status.probes.iter().find(|view| view.name.as_str() == "api").context("a view")?;
    ensure!(api.health == Health::Up && !api.degraded, "{api:?}");
    fixture.wait_for_failover(&mut daemon).await?;
    let text =
        http_client().get(format!("http://127.0.0.1:{}/metrics", fixture.metrics_port)).send().await?.text().await?;
    ensure!(text.contains("failoverd_probe_degraded{probe=\"whole\",region=\"\"} 1"), "{text}");
    // A window probe is derived from other probes, so it has no attempts of its own.
    ensure!(!text.contains("failoverd_probe_attempts_total{probe=\"whole\""), "{text}");
    fixture.app.heal().await?;
    fixture.wait_for_probe(&mut daemon, "whole", "it to be well again", |window| !window.degraded).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.stderr());

    // A backtest of the recorded history reaches the same result.
    let (output, report) = fixture.backtest(&["--history"]).await?;
    let score = &report["tried"][0]["score"];
    ensure!(score["trips"] == json!(1), "{}\n{report:#}", output.stderr);
    Ok(())
}

#[tokio::test]
async fn backtest_finds_outage_in_recorded_history() -> Result<()> {
    let mut fixture = Fixture::start("api").await?;
    let (output, _) = fixture.backtest(&["--history"]).await?;
    ensure!(output.status.code() == Some(1) && output.stderr.contains("there is no such file"), "{}", output.stderr);

    let mut daemon = fixture.command(&["run"]).start()?;
    fixture.wait_for_probe(&mut daemon, "api", "it up", |api| api.health == Health::Up).await?;
    // Wait long enough that the replay also sees the probe up.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let from = unix_now();
    fixture.app.kill9();
    fixture.wait_for_failover(&mut daemon).await?;
    // The replay samples at different times. Wait long enough that its last sample also falls within the outage.
    tokio::time::sleep(Duration::from_secs(1)).await;
    // Taken after the restart, this could be later than the daemon's last attempt, and so outside the history.
    let to = unix_now();
    fixture.app.restart().await?;
    fixture.wait_for_probe(&mut daemon, "api", "it up again", |api| api.health == Health::Up).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.stderr());

    let labels = fixture.dir.path().join("outages.csv");
    std::fs::write(&labels, format!("from,to,scenario\n{from:.3},{to:.3},outage\n"))?;
    let labels = labels.display().to_string();
    let (output, report) = fixture.backtest(&["--history", "--outages", &labels]).await?;
    let score = &report["tried"][0]["score"];
    let counted = (&score["trips"], &score["genuine"], &score["missed"]);
    ensure!(counted == (&json!(1), &json!(1), &json!(0)), "{}\n{report:#}", output.stderr);
    ensure!(output.status.success(), "{}", output.stderr);
    let samples = report["probes"][0]["looks"].as_u64().context("looks")?;
    ensure!(samples > 40, "each look counts, not each stretch: {report:#}");

    // Backtest a part of the history, then a copy of it.
    let range_end = format!("{from:.3}");
    let (_, report) = fixture.backtest(&["--history", "--to", &range_end]).await?;
    ensure!(report["tried"][0]["score"]["trips"] == json!(0), "{report:#}");
    let copy = fixture.dir.path().join("copy");
    std::fs::copy(fixture.state_path(".history"), &copy)?;
    let (_, report) = fixture.backtest(&[&format!("--history={}", copy.display())]).await?;
    ensure!(report["tried"][0]["score"]["trips"] == json!(1), "{report:#}");
    Ok(())
}

fn create_non_empty_dir(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path)?;
    Ok(std::fs::write(path.join("file"), "in the way")?)
}

/// A failure to record the history must not affect the daemon.
#[tokio::test]
async fn daemon_keeps_running_when_history_is_unwritable() -> Result<()> {
    let fixture = Fixture::start("api").await?;
    create_non_empty_dir(&fixture.state_path(".history"))?;
    create_non_empty_dir(&fixture.state_path(".history.damaged"))?;
    let mut daemon = fixture.command(&["run"]).start()?;
    fixture.wait_for_probe(&mut daemon, "api", "it up", |api| api.health == Health::Up).await?;
    daemon.wait_log(WAIT_TIMEOUT, "is not recorded until the next start").await?;
    let url = format!("http://127.0.0.1:{}/metrics", fixture.metrics_port);
    eventually(WAIT_TIMEOUT, "the metric", async || {
        let text = http_client().get(&url).send().await?.text().await?;
        ensure!(text.contains("failoverd_history_recording 0"), "{text}");
        Ok(())
    })
    .await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.stderr());
    ensure!(daemon.stderr().matches("is not recorded until").count() == 1, "{}", daemon.stderr());
    Ok(())
}
