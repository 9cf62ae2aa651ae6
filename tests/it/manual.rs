//! Carries out the files on the how-to pages. Pages that consist of commands are run by `tests/install/manual.py`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::RunResult;

use crate::operations::shop::{BINARY, Shop, ShopOptions};
use fleet::aws::api::record_xml;
use fleet::aws::moto::Moto;
use fleet::eventually;
use fleet::servers::dns::Dns;
use fleet::two_way::agent::secret_reference;
use fleet::two_way::database::Database;
use fleet::two_way::pairs::PostgresPair;

const TIMEOUT: Duration = Duration::from_secs(90);
/// The record that the pages move.
pub const RECORD: &str = "api.shop.example";
/// The load balancers on the pages about AWS. A switchover would resolve their names, so the tests use [`ADDRESSES`].
const BALANCERS: &str =
    r#"target = { us-east-1 = "lb-1.us-east-1.elb.amazonaws.com", us-west-2 = "lb-2.us-west-2.elb.amazonaws.com" }"#;
/// The same in the RDS guide, which names them.
const NAMED_BALANCERS: &str = r#"load_balancer = "shop""#;
/// The address of each region.
pub const ADDRESSES: [&str; 2] = ["127.0.1.1", "127.0.2.1"];

/// Opens a shop whose configuration is the TOML block of a page, with `values` filled in as a reader would. A file in
/// `conf.d` makes it fast, automatic and local, and ends with `extra`, which continues `[services.shop]`.
pub async fn open_page(page: &str, values: &[(&str, &str)], extra: &str) -> Result<Shop> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page))?;
    let block = text.split_once("```toml\n").and_then(|(_, rest)| rest.split_once("```"));
    let mut config = block.context("the page has no TOML block")?.0.to_owned();
    let health = format!("{{ us-east-1 = {:?}, us-west-2 = {:?} }}", shop.api.url(), shop.backup.url());
    let health = [("\"https://api.{region}.shop.example/health\"", health.as_str())];
    for &(example, value) in values.iter().chain(health.iter()) {
        ensure!(config.contains(example), "{page} does not contain {example}");
        config = config.replace(example, value);
    }
    std::fs::write(shop.config(), config)?;
    let overrides = format!(
        r#"daemon = {{ mode = "auto", state = "sqlite:{state}", socket = "{socket}" }}
metrics.listen = ""
anchors.tcp = ["127.0.0.1:{anchor}"]
defaults.probe = {{ interval = "200ms", timeout = "3s", fall = 2, rise = 1 }}
notify.test = {{ from = "info", webhook.url = "{chat}" }}
[policy]
startup_grace = "1ms"
cool_down = "1ms"
failover_limit = 100
tilt_for = "50ms"
flap_damping.enabled = false
[services.shop]
confirm_for = "100ms"
{extra}
"#,
        state = shop.state().display(),
        socket = shop.socket().display(),
        anchor = shop.hooks.port(),
        chat = shop.chat.url_for("/notice"),
    );
    std::fs::create_dir(shop.dir().join("conf.d"))?;
    std::fs::write(shop.dir().join("conf.d/test.toml"), overrides)?;
    Ok(shop)
}

/// Like [`open_page`], on the AWS double. Also returns the hosted zone, whose record points to the first region.
pub async fn open_aws_page(moto: &Moto, page: &str, values: &[(&str, &str)], extra: &str) -> Result<(Shop, String)> {
    let zone = moto.create_zone("shop.example").await?;
    moto.change_records(&zone, &[("CREATE", &record_xml(RECORD, "A", 60, ADDRESSES[0]))]).await?;
    // A region shrinks only after the TTL.
    let [east, west] = ADDRESSES;
    let addresses = format!("values = {{ us-east-1 = [{east:?}], us-west-2 = [{west:?}] }}\nttl = \"1s\"");
    let mut values: Vec<(&str, &str)> = values.to_vec();
    let balancers = if page == "rds.md" { NAMED_BALANCERS } else { BALANCERS };
    values.extend([("Z123", zone.as_str()), (balancers, addresses.as_str())]);
    let mut shop = open_page(page, &values, extra).await?;
    for (name, value) in moto.env() {
        shop.set_env(&name, value);
    }
    shop.run_ok(&["iam", "--document"]).await?;
    Ok((shop, zone))
}

/// Waits until a run has completed a plan whose name starts with `plan`.
pub async fn wait_for_plan(shop: &Shop, plan: &str) -> Result<()> {
    let client = shop.client()?;
    eventually(TIMEOUT, plan, async || {
        let runs = client.runs().await?;
        let is_done = runs.iter().any(|run| run.plan.as_str().starts_with(plan) && run.result == Some(RunResult::Done));
        ensure!(is_done, "{:#?}\n{:#?}", runs.first(), shop.notices());
        Ok(())
    })
    .await
}

/// Moves the service back to the first region. The daemon refuses that until it has seen the standby replicate.
pub async fn switch_back(shop: &Shop) -> Result<()> {
    let command = ["switchover", "shop", "--to", "us-east-1", "--yes"];
    eventually(TIMEOUT, "the switchover to be accepted", async || shop.run_ok(&command).await).await?;
    wait_for_plan(shop, "shop-switchover").await?;
    wait_for_plan(shop, "shop-reprotect-us-west-2").await
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_page_fails_over_and_back() -> Result<()> {
    let mut pair = PostgresPair::start(BINARY.as_ref()).await?;
    let dns = Dns::start("shop.example", &["api 60 IN A 192.0.2.1"]).await?;
    let secrets = fleet::scratch_dir("secrets")?;
    let declared: toml::Table = toml::from_str(&pair.declaration(secrets.path())?)?;
    secret_reference(&secrets.path().join("dns.key"), &dns.key().secret)?;
    let (agents, server) = (declared["database"]["postgres"]["agent"].to_string(), dns.addr().to_string());
    let folder = secrets.path().display().to_string();
    let values = [
        ("\"https://db.{region}.shop.example:7947\"", agents.as_str()),
        ("ns1.shop.example", server.as_str()),
        ("/etc/failoverd/secrets", folder.as_str()),
    ];
    let mut shop =
        open_page("reference/postgresql-by-hand.md", &values, &format!("rpo = \"2m\"\n{}", pair.tables())).await?;
    for file in ["pager.url", "chat.url"] {
        secret_reference(&secrets.path().join(file), &shop.hooks.url_for("/page"))?;
    }
    shop.set_env("FAILOVERD__DEFAULTS__PROBE__TIMEOUT", "1s");
    let _daemon = shop.start().await?;
    let protected = async || {
        let services = shop.run_ok(&["services"]).await?;
        ensure!(services.contains("(ready)") && !services.contains("unprotected"), "{services}");
        Ok(())
    };
    eventually(TIMEOUT, "the service to be protected", protected).await?;

    pair.kill(0).await?;
    shop.break_api();
    wait_for_plan(&shop, "shop-failover").await?;
    assert_eq!(dns.dig(RECORD, "A").await?, ["192.0.2.2"]);

    pair.restart(0).await?;
    shop.heal_api();
    wait_for_plan(&shop, "shop-reprotect").await?;
    switch_back(&shop).await?;
    assert_eq!(dns.dig(RECORD, "A").await?, ["192.0.2.1"]);
    ensure!(pair.is_standby(1).await?);
    Ok(())
}
