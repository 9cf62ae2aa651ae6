//! A thousand probes in one process, one of which never responds.

use std::fmt::Write;

use anyhow::{Result, ensure};
use kernel::model::WallTime;
use kernel::report::view::StatusView;

use super::shop::{SOON, Shop, ShopOptions};
use fleet::servers::http_app::LocalApp;

const PROBES: usize = 1000;

/// Returns the time of the oldest of the probes' latest observations, excluding the hanging probe.
fn oldest_observation(status: &StatusView) -> Option<WallTime> {
    status.probes.iter().filter(|probe| probe.name.as_str() != "hanging").map(|probe| probe.last_seen).min()?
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

/// Whether they start on time is measured by `make bench-detect`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousand_probes_go_on_beside_a_hung_one() -> Result<()> {
    let (_apps, extra_config) = start_apps().await?;
    let shop = Shop::open(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() }).await?;
    let mut daemon = shop.command(&["run"]).start()?;
    let client = shop.client()?;
    let mut since = None;
    for _ in 0..3 {
        let is_renewed = async || {
            let status = client.status().await?;
            ensure!(oldest_observation(&status) > since, "{:?}", oldest_observation(&status));
            Ok(status)
        };
        let status = daemon.wait_ready(SOON, "each probe to be seen again", is_renewed).await?;
        assert_eq!(status.probes.len(), PROBES);
        assert!(status.in_doubt.is_none());
        since = Some(status.at);
    }
    Ok(())
}
