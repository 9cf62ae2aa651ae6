//! The configuration is edited under a daemon that runs.

use anyhow::Result;

use super::shop::{SOON, Shop, Sketch};

#[tokio::test]
async fn an_edit_is_taken_and_named_and_a_file_that_was_cut_off_in_an_outage_is_refused_and_paged() -> Result<()> {
    let sketch = Sketch { mode: "approve", daemon: "reload_on_change = true", ..Sketch::default() };
    let shop = Shop::open(sketch).await?;
    let mut daemon = shop.start().await?;
    shop.configure(Sketch { more: "[probes.more]\nhttp.url = \"HOOKS/\"", scenario: "approvals = 2", ..sketch })?;
    daemon.wait_log(SOON, ": probes.more added, scenarios.outage changed").await?;
    shop.break_api();
    shop.asks().await?;
    let text = std::fs::read_to_string(shop.config())?;
    let beginning = text.split("[plans.failover.steps.verify]").next().unwrap_or_default();
    std::fs::write(shop.config(), beginning)?;
    daemon.wait_log(SOON, "looks cut off").await?;
    shop.told("refused its new configuration").await?;
    std::fs::write(shop.config(), format!("{beginning}# meant\n"))?;
    daemon.wait_log(SOON, ": probes.more removed, plans.failover changed").await
}
