//! An action, a probe and a receiver that no released type holds: the models in `registry/added/examples.rs`.

use anyhow::Result;
use kernel::model::RunResult;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::wait_until;

const CONFIG: &str = r#"
[probes.marker]
file.path = "DIR/marker"
[scenarios.lost-marker]
severity = "P0"
when = "marker is down"
confirm_for = "100ms"
rto = "2m"
plan = "repair"
[plans.repair]
parameters.path.default = "DIR/marker"
steps = [{ file.create.path.param = "path" }]
[notify.log]
file.path = "DIR/pages"
from = "info"
"#;

async fn open(config: &str) -> Result<Shop> {
    let mut shop = Shop::open(ShopOptions::default()).await?;
    shop.set_env("FAILOVERD_EXAMPLE_KINDS", "1");
    let extra_config = &config.replace("DIR", &shop.dir().display().to_string());
    shop.configure(ShopOptions { extra_config, ..ShopOptions::default() })?;
    Ok(shop)
}

#[tokio::test]
async fn added_kinds_detect_act_and_notify() -> Result<()> {
    let shop = open(CONFIG).await?;
    let [marker, pages] = ["marker", "pages"].map(|name| shop.dir().join(name));
    assert_contains(&shop.run(&["notify", "test", "log", "--dry-run"]).await?.stdout, &["the file is missing"]);
    std::fs::write(&marker, "")?;
    std::fs::write(&pages, "")?;
    let mut daemon = shop.start().await?;

    std::fs::remove_file(&marker)?;
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert!(marker.exists());
    let is_notified = async || std::fs::read_to_string(&pages).is_ok_and(|text| text.contains("lost-marker"));
    wait_until(SOON, "a notice in the file", is_notified).await?;
    stop(&mut daemon).await
}

#[tokio::test]
async fn mistakes_in_added_kinds_are_reported() -> Result<()> {
    for (right, wrong, message) in [
        ("file.path = \"DIR/marker\"", "file.path = \"marker\"", "this path is relative"),
        ("file.path = \"DIR/pages\"", "file.path = \"pages\"", "this path is relative"),
        ("create.path.param = \"path\"", "create.path = \"marker\"", "this path is relative"),
        ("create.path.param = \"path\"", "create.path = 7", "a text in quotes"),
        ("file.path = \"DIR/marker\"", "filr.path = \"DIR/marker\"", "`file`"),
        ("[probes.marker]", "[probes.marker]\ntcp.address = \"127.0.0.1:9\"", "tcp and file"),
        ("{ file.create", "{ wait = \"1s\", file.create", "file and wait"),
    ] {
        let output = open(&CONFIG.replace(right, wrong)).await?.run(&["check"]).await?;
        assert_eq!(output.status.code(), Some(2), "{wrong}: {output:?}");
        assert_contains(&output.stdout, &[message, "failoverd.toml:"]);
    }
    Ok(())
}
