//! The campaign on Redis and Valkey under Sentinel.

use anyhow::Result;

use super::BINARY;
use fleet::two_way::campaign::{self, faults};
use fleet::two_way::database::Fault;
use fleet::two_way::sentinel::{Product, SentinelGroup};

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
