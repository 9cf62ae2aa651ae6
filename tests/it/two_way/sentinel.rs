//! The campaign on Redis and Valkey under Sentinel.

use std::collections::HashMap;

use anyhow::Result;

use super::BINARY;
use fleet::servers::redis::call;
use fleet::two_way::campaign::{self, faults};
use fleet::two_way::database::{Fault, Location};
use fleet::two_way::sentinel::{MASTER, Product, SentinelGroup};
use fleet::two_way::testbed::Testbed;

/// A `down-after-milliseconds` with which the daemon usually acts before Sentinel does.
const SLOW: u32 = 5000;

async fn run(group: SentinelGroup, faults: &[Fault], switchovers: usize) -> Result<()> {
    campaign::run(BINARY, Box::new(group), faults, switchovers).await
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_loses_most_sentinels_and_is_switched_back() -> Result<()> {
    run(SentinelGroup::start(Product::Redis, 1, SLOW).await?, &[Fault::Kill], 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn valkey_under_sentinel_is_switched_over_and_back() -> Result<()> {
    run(SentinelGroup::start(Product::Valkey, 1, SLOW).await?, &[], 2).await
}

/// The sentinels' user lacks a right that Valkey 9 has added. In the first switchover, only the old master refuses it,
/// which cannot be asked beforehand. In the second, the new one does.
#[tokio::test(flavor = "multi_thread")]
async fn valkey_that_may_not_hand_over_gets_a_plain_failover() -> Result<()> {
    // Longer than any wait of the test.
    const TIMEOUT_MS: &str = "900000";
    let group = SentinelGroup::start(Product::Valkey, 1, SLOW).await?;
    group.servers[0][0].call::<()>(&["ACL", "SETUSER", "default", "-failover"]).await?;
    let (mut sentinels, old_master) = (Vec::new(), group.servers[0][0].url(Location::Inside));
    for sentinel in group.sentinels.iter().flatten() {
        sentinel.call::<()>(&["SENTINEL", "SET", MASTER, "failover-timeout", TIMEOUT_MS]).await?;
        sentinels.push(sentinel.url(Location::Inside));
    }
    let new_master = group.servers[1][0].url(Location::Inside);
    let mut testbed = Testbed::start(BINARY, Box::new(group)).await?;
    testbed.switch_over().await?;
    assert!(call::<String>(&old_master, &["INFO", "commandstats"]).await?.contains("cmdstat_failover"));
    for sentinel in &sentinels {
        let master: HashMap<String, String> = call(sentinel, &["SENTINEL", "MASTER", MASTER]).await?;
        assert_eq!(master["failover-timeout"], TIMEOUT_MS);
    }
    testbed.switch_over().await?;
    assert!(!call::<String>(&new_master, &["INFO", "commandstats"]).await?.contains("cmdstat_failover"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn redis_under_sentinel_meets_every_fault_in_both_regions() -> Result<()> {
    run(SentinelGroup::start(Product::Redis, 1, SLOW).await?, &faults(10), 2).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn valkey_under_sentinel_meets_every_fault_in_both_regions() -> Result<()> {
    run(SentinelGroup::start(Product::Valkey, 1, SLOW).await?, &faults(10), 2).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn sentinel_with_local_replicas_is_lost_and_switched_over() -> Result<()> {
    run(SentinelGroup::start(Product::Redis, 2, SLOW).await?, &[Fault::Kill, Fault::Kill], 2).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn sentinels_that_keep_their_quorum_fail_over_first() -> Result<()> {
    run(SentinelGroup::start(Product::Redis, 1, 500).await?, &[Fault::Kill, Fault::Kill], 0).await
}
