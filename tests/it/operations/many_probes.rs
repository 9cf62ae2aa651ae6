//! A thousand probes in one process, one of which never responds.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::report::view::StatusView;

use super::shop::{SOON, Shop, ShopOptions};
use crate::fleet::eventually;
use crate::fleet::servers::http_app::LocalApp;

const PROBES: usize = 1000;
const INTERVAL: Duration = Duration::from_secs(2);

/// Returns the CPU time that a process has used, in seconds.
fn cpu_seconds(pid: i32) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields: Vec<&str> = stat.rsplit_once(") ").context("a stat")?.1.split(' ').collect();
    let ticks: u64 = fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
    // USER_HZ is 100 wherever Linux runs.
    Ok(ticks as f64 / 100.0)
}

/// Returns the maximum age of the probes' latest observations, excluding the hanging probe.
fn max_observation_age(status: &StatusView) -> Option<Duration> {
    let hanging = |name: &str| name == "hanging";
    let mut ages = Vec::new();
    for probe in status.probes.iter().filter(|probe| !hanging(probe.name.as_str())) {
        ages.push(status.at.since(probe.last_seen?));
    }
    ages.into_iter().max()
}

async fn start_apps() -> Result<(Vec<LocalApp>, String)> {
    let mut apps = Vec::new();
    for number in 0..4 {
        apps.push(LocalApp::start(&format!("app-{number}")).await?);
    }
    let mut extra_config = String::new();
    for number in 0..PROBES - 3 {
        let url = apps[number % apps.len()].url_for("/health");
        writeln!(extra_config, "[probes.p{number}]\nhttp = {{ url = \"{url}\" }}\ninterval = \"2s\"")?;
    }
    apps[0].hold("/hanging");
    let hanging = apps[0].url_for("/hanging");
    writeln!(extra_config, "[probes.hanging]\nhttp = {{ url = \"{hanging}\" }}\ninterval = \"2s\"\ntimeout = \"10s\"")?;
    Ok((apps, extra_config))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousand_probes_start_on_time() -> Result<()> {
    let (_apps, extra_config) = start_apps().await?;
    let shop = Shop::open(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() }).await?;
    let mut daemon = shop.command(&["run"]).start()?;
    let client = shop.client()?;
    daemon
        .wait_ready(SOON, "each probe to be seen", async || {
            max_observation_age(&client.status().await?).context("not all were seen")
        })
        .await?;
    let (started, before, rss) = (std::time::Instant::now(), cpu_seconds(daemon.pid())?, daemon.rss()?);
    let mut worst = Duration::ZERO;
    let mut rounds = 0;
    eventually(SOON, "three intervals", async || {
        let status = client.status().await?;
        worst = worst.max(max_observation_age(&status).context("a probe was forgotten")?);
        rounds += 1;
        ensure!(started.elapsed() > INTERVAL * 3, "{:?}", started.elapsed());
        Ok(())
    })
    .await?;
    let used = (cpu_seconds(daemon.pid())? - before) / started.elapsed().as_secs_f64() * 100.0;
    println!("{PROBES} probes every {INTERVAL:?}: {used:.0} % of a processor, {} MiB", rss / (1 << 20));
    println!("the oldest look was {worst:?} old in {rounds} looks at the status");
    // An observation is at most one interval old, plus the attempt's duration on a busy machine.
    assert!(worst < INTERVAL * 2, "a start was delayed: {worst:?}");
    let status = client.status().await?;
    assert_eq!(status.probes.len(), PROBES);
    assert!(status.tilt_until.is_none() && status.in_doubt.is_none());
    Ok(())
}
