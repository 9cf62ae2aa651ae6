//! The etcd cluster's disks are slow, so its responses are late.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::daemons::MEMBER_NAMES;
use super::{epochs, leaders, start_cluster, wait_for_outage, wait_for_single_failover};
use fleet::inject::slow_disk::SlowDisk;

/// A disk delay that is longer than the timeouts involved.
const DISK_DELAY: Duration = Duration::from_secs(5);

/// Tests a slow disk on etcd's leader if `on_etcd_leader` is true, or else on one of its followers.
async fn fail_over_with_slow_disk(on_etcd_leader: bool) -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let etcd_leader = cluster.etcd.leader().await?;
    let slow = if on_etcd_leader { etcd_leader } else { (etcd_leader + 1) % 3 };
    let slow = SlowDisk::attach(cluster.etcd.pid(slow)?, DISK_DELAY).await?;
    cluster.lose_region().await?;
    // If the slow node was etcd's leader, the daemon's lease may have expired meanwhile.
    let leader = if on_etcd_leader { cluster.wait_for_leader().await? } else { leader };
    wait_for_single_failover(&mut cluster, leader).await?;
    slow.wait_for_delayed_sync().await?;
    drop(slow);
    let journal = cluster.check_journals_agree().await?;
    ensure!(on_etcd_leader || leaders(&journal) == [MEMBER_NAMES[leader]], "{:?}", leaders(&journal));
    epochs(&journal).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn slow_disk_on_etcd_follower_has_no_effect() -> Result<()> {
    fail_over_with_slow_disk(false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disk_on_etcd_leader_is_safe() -> Result<()> {
    fail_over_with_slow_disk(true).await
}

/// Every write takes at least as long as the lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn stuck_etcd_disks_delay_failover_until_they_recover() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    cluster.wait_for_leader().await?;
    let mut slow = Vec::new();
    for node in 0..3 {
        slow.push(SlowDisk::attach(cluster.etcd.pid(node)?, DISK_DELAY).await?);
    }
    cluster.lose_region().await?;
    wait_for_outage(&mut cluster, &[0, 1, 2]).await?;
    for disk in &slow {
        disk.wait_for_delayed_sync().await?;
    }
    // No change starts before it is journaled.
    ensure!(cluster.regions.database.role_changes(cluster.regions.active).await? == 0, "it was promoted");
    drop(slow);
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    epochs(&cluster.check_journals_agree().await?).map(drop)
}
