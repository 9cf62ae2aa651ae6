//! The campaign on PostgreSQL with agents and on Redis, without a manager.

use anyhow::Result;

use super::BINARY;
use fleet::eventually;
use fleet::servers::redis;
use fleet::two_way::campaign::{self, faults};
use fleet::two_way::database::{Database, Fault, Location, REGIONS};
use fleet::two_way::pairs::{PostgresPair, RedisPair};
use fleet::two_way::{Layout, TIMEOUT, Testbed};

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_lost_twice_and_switched_over() -> Result<()> {
    campaign::run(BINARY, Box::new(PostgresPair::start(BINARY.as_ref()).await?), &faults(2), 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_is_lost_twice_and_switched_over() -> Result<()> {
    campaign::run(BINARY, Box::new(RedisPair::start().await?), &faults(2), 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn services_of_one_database_share_its_probe_and_move_together() -> Result<()> {
    let database = RedisPair::start().await?;
    let standby = database.urls(1, Location::Inside).remove(0);
    let others =
        |layout: &Layout| (1..20).map(|n| format!("[services.store{n}]\n{}\n", layout.same_database)).collect();
    let mut testbed = Testbed::start_with(BINARY, Box::new(database), Vec::new(), others).await?;
    // Attempts that overlap open a few of their own.
    let clients: String = redis::call(&standby, &["CLIENT", "LIST", "TYPE", "normal"]).await?;
    assert!(clients.lines().count() < 10, "{clients}");
    testbed.lose_active_region(Fault::Kill, drop).await?;
    let placements = testbed.daemon.client.status().await?.placements;
    assert_eq!(placements.iter().filter(|placement| placement.active.as_str() == REGIONS[1]).count(), 20);
    let runs = testbed.daemon.client.runs().await?;
    // The service that is first in line when the database follows again may look at it once more.
    let reprotects = runs.iter().filter(|run| run.plan.as_str().contains("reprotect")).count();
    assert!((1..=2).contains(&reprotects), "{reprotects}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn real_ttl_counts_in_the_prediction_and_the_report() -> Result<()> {
    let mut testbed = Testbed::start(BINARY, Box::new(RedisPair::start().await?)).await?;
    testbed.regions.set_ttl(3600).await?;
    eventually(TIMEOUT, "the TTL to be read", async || {
        let status = testbed.daemon.client.status().await?;
        anyhow::ensure!(format!("{:?}", status.protection).contains("has a TTL of 1 h"), "{:?}", status.protection);
        anyhow::ensure!(status.budgets.iter().all(|budget| budget.total.get().as_secs() > 3600 && !budget.fits));
        Ok(())
    })
    .await?;
    testbed.lose_active_region(Fault::Kill, drop).await?;
    let incident = testbed.daemon.client.runs().await?.into_iter().find_map(|run| run.incident).expect("an incident");
    let report = testbed.command(&["report", incident.as_str(), "--json"]).run(TIMEOUT).await?;
    let rto = &serde_json::from_str::<serde_json::Value>(&report.stdout)?["objectives"][0];
    assert!(rto["met"] == false && rto["note"].to_string().contains("TTL"), "{rto}");
    Ok(())
}

/// Needs root. `PG_BIN` selects another version of PostgreSQL.
#[test]
#[ignore = "make faults"]
fn postgres_with_production_settings_goes_there_and_back() -> Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/install/postgresql.sh");
    let status = std::process::Command::new(script).arg(env!("CARGO_BIN_EXE_failoverd")).status()?;
    anyhow::ensure!(status.success(), "{script}: {status}");
    Ok(())
}
