//! Checks the central promise: actual loss never exceeds the predicted loss, nor the RPO without an operator's
//! approval. Clients write continuously to a real primary and record the acknowledged writes. Replication is disturbed,
//! the primary's site dies, and the daemon's decision is compared with that record.

use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::report::view::{RunView, StatusView};

use crate::operations::shop::{SOON, Shop, ShopOptions};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::load::WriteLoad;
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions};

const RPO: Duration = Duration::from_secs(2);
/// Duration of the disturbance before the primary dies. Longer than the RPO.
const DISTURBANCE_DURATION: Duration = Duration::from_secs(4);
/// The probe interval plus the probe timeout, which bounds the precision of any prediction.
const OBSERVATION_SLACK: Duration = Duration::from_millis(700);

const CONFIG: &str = r#"
[probes.old]
postgres = { url = { file = "DIR/old" }, expect = "primary" }
interval = "200ms"
timeout = "500ms"
[probes.new]
postgres = { url = { file = "DIR/new" } }
interval = "200ms"
timeout = "500ms"
[scenarios.database]
severity = "P0"
when = "old is down"
requires = ["new is up"]
confirm_for = "500ms"
rto = "2m"
rpo = "2s"
replication = [{ standby = "new", primary = "old" }]
plan = "promote"
[plans.promote.steps.promote]
postgres.promote = { url = { file = "DIR/new" } }
timeout = "30s"
"#;

/// The replication topology between the primary and the standby that is promoted.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Layout {
    /// Direct and asynchronous.
    Plain,
    /// Every commit waits for the standby.
    Synchronous,
    /// Every commit waits for another standby, at the primary's own site.
    SynchronousElsewhere,
    /// Every commit waits for either of two standbys.
    Quorum,
    /// Through an intermediate standby.
    Cascaded,
    /// Direct, with replay delayed by ten minutes.
    Delayed,
}

/// The fault that is injected into replication.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Disturbance {
    Nothing,
    /// The link silently drops all traffic.
    Silence,
    /// The link is cut, and both sides notice.
    Cut,
    /// The link is intact, but the primary freezes instead of dying.
    Freeze,
    /// The link delays every chunk, so the standby falls behind.
    Slow,
}

/// The daemon's decision.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    FailsOver,
    Holds,
}

struct Site {
    old: Postgres,
    /// The other servers at the primary's site.
    others: Vec<Postgres>,
    new: Postgres,
    replication_link: Proxy,
}

impl Site {
    async fn build(layout: Layout) -> Result<Self> {
        let old = Postgres::primary(PgOptions::default()).await?;
        old.sql("CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
        let replication_link = Proxy::to_port(old.port()).await?;
        let proxied = StandbyOptions { through: Some(replication_link.port()), ..StandbyOptions::default() };
        let with_name = |name: &str| StandbyOptions { name: Some(name.into()), ..StandbyOptions::default() };
        let mut others = Vec::new();
        let new = match layout {
            Layout::Plain => old.standby(proxied).await?,
            Layout::Synchronous => old.standby(StandbyOptions { synchronous: true, ..proxied }).await?,
            Layout::Delayed => {
                let settings = vec![("recovery_min_apply_delay".to_owned(), "10min".to_owned())];
                old.standby(StandbyOptions { settings, ..proxied }).await?
            }
            Layout::SynchronousElsewhere => {
                others.push(old.standby(StandbyOptions { synchronous: true, ..with_name("local") }).await?);
                old.standby(proxied).await?
            }
            Layout::Quorum => {
                others.push(old.standby(with_name("local")).await?);
                let new = old.standby(proxied).await?;
                old.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (local, standby)'").await?;
                old.sql("SELECT pg_reload_conf()").await?;
                old.wait_streaming("standby", "quorum").await?;
                new
            }
            Layout::Cascaded => {
                let middle = old.standby(StandbyOptions { name: Some("middle".into()), ..proxied }).await?;
                let new = middle.standby(StandbyOptions::default()).await?;
                others.push(middle);
                new
            }
        };
        Ok(Self { old, others, new, replication_link })
    }
}

fn is_blocked_by_data_loss(status: &StatusView) -> bool {
    let database = status.scenarios.iter().find(|scenario| scenario.name.as_str() == "database");
    let is_blocked = |database: &kernel::report::view::ScenarioView| {
        let blocks = |name: &str| database.guards.iter().any(|guard| guard.name == name && !guard.passes);
        database.incident.is_some() && blocks("data_loss") && !blocks("confirming")
    };
    database.is_some_and(is_blocked)
}

async fn run_case(layout: Layout, disturbance: Disturbance, expected: Outcome) -> Result<()> {
    let mut site = Site::build(layout).await?;
    let shop = Shop::open(ShopOptions::default()).await?;
    for (name, server) in [("old", &site.old), ("new", &site.new)] {
        std::fs::write(shop.dir().join(name), server.url())?;
    }
    let extra_config = CONFIG.replace("DIR", &shop.dir().display().to_string());
    shop.configure(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() })?;
    let _daemon = shop.start().await?;
    let clients = WriteLoad::start(&site.old.url()).await?;
    clients.wait_for_writes(200, SOON).await?;
    // Wait for comparable positions: writes from before the first observation cannot be compared.
    let within_rpo =
        |status: &StatusView| status.scenarios.iter().all(|scenario| scenario.predicted_loss <= scenario.rpo);
    shop.wait_for_status("the standby to be near", within_rpo).await?;

    match disturbance {
        Disturbance::Nothing | Disturbance::Freeze => {}
        Disturbance::Silence => site.replication_link.set(Mode::Blackhole).await?,
        Disturbance::Cut => site.replication_link.set(Mode::Refuse).await?,
        Disturbance::Slow => site.replication_link.set(Mode::Latency(Duration::from_millis(300))).await?,
    }
    tokio::time::sleep(DISTURBANCE_DURATION).await;
    match disturbance {
        Disturbance::Freeze => site.old.sigstop()?,
        _ => site.old.kill9(),
    }
    site.others.iter_mut().for_each(Postgres::kill9);
    let acked = clients.stop().await;

    let fetch_runs = async || anyhow::Ok(shop.client()?.runs().await?);
    let run = eventually(SOON, "a decision", async || {
        let run: Option<RunView> = fetch_runs().await?.into_iter().find(|run| run.ended.is_some());
        ensure!(run.is_some() || is_blocked_by_data_loss(&shop.client()?.status().await?), "neither done nor held");
        Ok(run)
    })
    .await?;
    let actual = if run.is_some() { Outcome::FailsOver } else { Outcome::Holds };
    if run.is_none() {
        site.new.promote().await?;
    } else {
        eventually(SOON, "the promotion", async || {
            ensure!(!site.new.is_in_recovery().await?, "still a standby");
            Ok(())
        })
        .await?;
    }
    let lost = acked.lost_time_on(&site.new).await?;
    println!("{layout:?}, {disturbance:?}: {actual:?}; lost {lost:?} of writes");
    if let Some(run) = run {
        let predicted = run.predicted_loss.map(|loss| loss.get()).unwrap_or_default();
        ensure!(
            lost <= predicted + OBSERVATION_SLACK,
            "lost {lost:?} where {predicted:?} were predicted: {:?}",
            run.replication
        );
        ensure!(lost <= RPO + OBSERVATION_SLACK, "lost {lost:?} without a person's word");
        ensure!(
            run.replication.iter().all(|evidence| evidence.written.is_some() && evidence.received.is_some()),
            "{run:?}"
        );
    } else {
        ensure!(lost + OBSERVATION_SLACK > RPO, "held, and only {lost:?} would have been lost");
    }
    ensure!(actual == expected, "{actual:?}, and {expected:?} is right");
    Ok(())
}

macro_rules! matrix {
    ($($(#[$attribute:meta])* $name:ident: $layout:ident, $disturbance:ident, $outcome:ident;)+) => {$(
        #[tokio::test]
        $(#[$attribute])*
        async fn $name() -> Result<()> {
            run_case(Layout::$layout, Disturbance::$disturbance, Outcome::$outcome).await
        }
    )+};
}

matrix! {
    blackholed_standby_is_not_promoted: Plain, Silence, Holds;
    cascaded_standby_of_blackholed_upstream_is_not_promoted: Cascaded, Silence, Holds;
    delayed_standby_is_promoted: Delayed, Nothing, FailsOver;
    #[ignore = "make faults"]
    streaming_standby_is_promoted: Plain, Nothing, FailsOver;
    #[ignore = "make faults"]
    standby_of_frozen_primary_is_promoted: Plain, Freeze, FailsOver;
    #[ignore = "make faults"]
    disconnected_standby_is_not_promoted: Plain, Cut, Holds;
    #[ignore = "make faults"]
    standby_on_slow_link_is_not_promoted: Plain, Slow, Holds;
    #[ignore = "make faults"]
    blackholed_synchronous_standby_is_promoted: Synchronous, Silence, FailsOver;
    #[ignore = "make faults"]
    disconnected_synchronous_standby_is_promoted: Synchronous, Cut, FailsOver;
    #[ignore = "make faults"]
    synchronous_standby_at_primary_site_does_not_allow_promotion: SynchronousElsewhere, Silence, Holds;
    #[ignore = "make faults"]
    disconnected_quorum_standby_is_not_promoted: Quorum, Cut, Holds;
    #[ignore = "make faults"]
    streaming_cascaded_standby_is_promoted: Cascaded, Nothing, FailsOver;
    #[ignore = "make faults"]
    blackholed_delayed_standby_is_not_promoted: Delayed, Silence, Holds;
}
