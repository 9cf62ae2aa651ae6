//! The Prometheus metrics and the health endpoints.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use kernel::report::view::StepStateView;

use super::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;
use fleet::servers::http_app::MockResponse;
use fleet::servers::prometheus::Prometheus;

/// Asserts that `promtool check metrics` reports nothing.
fn lint(metrics: &str) -> Result<()> {
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("promtool: tests/fleet/install.sh installs it")?;
    promtool.stdin.take().context("its input")?.write_all(metrics.as_bytes())?;
    let output = promtool.wait_with_output()?;
    let findings = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && findings.trim().is_empty(), "promtool: {findings}");
    Ok(())
}

const IDLE_METRICS: [&str; 4] = [
    "failoverd_run_active 0",
    "failoverd_incident_open{scenario=\"outage\"} 0",
    "failoverd_probe_health{health=\"up\",probe=\"api\",region=\"\"} 1",
    "failoverd_mode{mode=\"auto\"} 1",
];

/// Waits until the metrics contain all expected lines. Values that no decision depends on lag by a second.
async fn wait_for_metrics(shop: &Shop, expected: &[&str]) -> Result<String> {
    eventually(SOON, "the metrics", async || {
        let (_, metrics) = shop.get("/metrics").await?;
        let missing: Vec<&&str> = expected.iter().filter(|line| !metrics.contains(**line)).collect();
        ensure!(missing.is_empty(), "{missing:#?} are not in:\n{metrics}");
        Ok(metrics)
    })
    .await
}

#[tokio::test]
async fn stopped_run_metrics_are_correct_and_pass_lint() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.start().await?;
    let idle = wait_for_metrics(&shop, &IDLE_METRICS).await?;
    lint(&idle)?;
    shop.hooks.set_path("/switch", Some(MockResponse::status(400)));
    shop.break_api();
    shop.wait_for_step("switch", StepStateView::Parked).await?;
    shop.run_ok(&["pause"]).await?;
    shop.wait_for_notice("is stopped at step switch").await?;
    let expected = [
        "failoverd_probe_health{health=\"down\",probe=\"api\",region=\"\"} 1",
        "failoverd_probe_health{health=\"up\",probe=\"api\",region=\"\"} 0",
        "failoverd_probe_failures_total{cause=\"http_status\",probe=\"api\"}",
        "failoverd_scenario_condition{scenario=\"outage\",truth=\"true\"} 1",
        "failoverd_incident_open{scenario=\"outage\"} 1",
        "failoverd_decision{decision=\"hold\",reason=\"run_active\",scenario=\"outage\"} 1",
        "failoverd_run_active 1",
        "failoverd_run_parked 1",
        "failoverd_paused 1",
        "failoverd_epoch 1",
        "failoverd_rto_seconds{scenario=\"outage\"} 120",
        "failoverd_deadline_timestamp_seconds{scenario=\"outage\"} ",
        "failoverd_step_duration_seconds_count{kind=\"http.request\",result=\"done\"} 1",
        "failoverd_notifications_total{result=\"delivered\",route=\"chat\"}",
        "failoverd_commands_total{command=\"pause\",result=\"done\"} 1",
        "failoverd_journal_append_seconds_count ",
        "process_resident_memory_bytes ",
    ];
    let stopped = wait_for_metrics(&shop, &expected).await?;
    lint(&stopped)?;

    let prometheus = Prometheus::start(&shop.metrics(), None).await?;
    let down = "failoverd_probe_health{probe=\"api\",health=\"down\"}";
    prometheus.wait_for(SOON, down, |value| value == 1.0).await?;
    shop.heal_api();
    prometheus.wait_for(SOON, down, |value| value == 0.0).await?;
    prometheus.wait_for(SOON, "up", |value| value == 1.0).await?;
    Ok(())
}

/// The daemon is ready once every probe has been observed. It is live before that.
#[tokio::test]
async fn ready_after_every_probe_is_observed() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    shop.api.hold("/health");
    let mut daemon = shop.command(&["run"]).start()?;
    let report = daemon
        .wait_ready(SOON, "the backup to be seen", async || {
            let (status, body) = shop.get("/readyz").await?;
            ensure!(!body.contains("backup") && !body.contains("journal"), "{status} {body}");
            Ok((status, body))
        })
        .await?;
    assert_eq!(report.0, 503, "{}", report.1);
    assert_contains(&report.1, &["not observed yet: api"]);
    assert_eq!(shop.get("/healthz").await?.0, 200);
    shop.api.release("/health");
    eventually(SOON, "readiness", async || {
        let (status, body) = shop.get("/readyz").await?;
        ensure!(status == 200, "{status} {body}");
        Ok(())
    })
    .await?;
    assert_eq!(shop.get("/nothing").await?.0, 404);
    Ok(())
}

/// `increase()` misses the event at which a counter first appears.
#[tokio::test]
async fn counters_of_the_rules_exist_from_the_start_and_leave_with_their_subject() -> Result<()> {
    let extra_config = "[probes.extra]\nhttp.url = 'HOOKS/health'\n[notify.extra]\nwebhook.url = 'HOOKS/extra'\n";
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    let scrape = wait_for_metrics(&shop, &["failoverd_probe_attempts_total{probe=\"extra\""]).await?;
    let counter = regex::Regex::new(r"(failoverd_\w+_total)(?:\{([^}]*)\})?")?;
    for file in ["alerts.yml", "recording.yml", "dashboard.json", "alerts.test.yml"] {
        let text = std::fs::read_to_string(format!("{}/deploy/prometheus/{file}", env!("CARGO_MANIFEST_DIR")))?;
        for read in counter.captures_iter(&text) {
            let labels = read.get(2).map_or("", |labels| labels.as_str()).split(',').map(str::trim);
            let fixed: Vec<&str> = labels.filter(|label| label.starts_with("result=\"")).collect();
            let is_series = |line: &str| line.starts_with(&read[1]) && fixed.iter().all(|label| line.contains(label));
            ensure!(scrape.lines().any(is_series), "{file} reads {}, which a fresh daemon lacks", &read[0]);
        }
    }
    assert_contains(&scrape, &["failoverd_notifications_total{result=\"given_up\",route=\"extra\"} 0"]);

    shop.configure(ShopOptions::default())?;
    daemon.reload(SOON, "configuration reloaded").await?;
    eventually(SOON, "the series to go", async || {
        let scrape = shop.get("/metrics").await?.1;
        ensure!(!scrape.contains("\"extra\""), "{scrape}");
        Ok(())
    })
    .await
}
