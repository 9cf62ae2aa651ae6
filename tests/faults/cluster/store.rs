//! Faults of the etcd cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use failoverd::store::etcd::JOURNAL_SCHEMA;
use kernel::model::JournalEntry;
use kernel::report::view::StatusView;
use rustix::process::Signal;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{
    WAIT_TIMEOUT, chat_subjects, epochs, leaders, other_members, prepare_cluster, start_cluster, wait_for_notice,
    wait_for_outage, wait_for_single_failover,
};
use fleet::eventually;
use fleet::inject::proxy::Mode;

/// Waits until every member reports that it is not the leader.
pub(super) async fn wait_for_no_leader(cluster: &mut DaemonCluster) -> Result<()> {
    for index in 0..3 {
        cluster
            .wait_for_status(index, "nobody to lead", |status: &StatusView| {
                let members = status.members.clone().unwrap();
                ensure!(members.term.is_none(), "{members:?}");
                Ok(())
            })
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn loss_of_one_etcd_node_has_no_effect() -> Result<()> {
    for frozen in [false, true] {
        let mut cluster = start_cluster(&[]).await?;
        let leader = cluster.wait_for_leader().await?;
        if frozen {
            cluster.etcd.signal(0, Signal::STOP)?;
        } else {
            cluster.etcd.kill9(0);
        }
        cluster.lose_region().await?;
        // If the lost node was etcd's leader, the daemon's lease may have expired meanwhile.
        let leader =
            if leaders(&cluster.records(leader)?).len() > 1 { cluster.wait_for_leader().await? } else { leader };
        wait_for_single_failover(&mut cluster, leader).await?;
        if frozen {
            cluster.etcd.signal(0, Signal::CONT)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_quorum_loss_blocks_runs_and_pages() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.etcd.kill9(0);
    cluster.etcd.kill9(1);
    wait_for_no_leader(&mut cluster).await?;
    wait_for_notice(&cluster, &format!("{} is no longer the leader", MEMBER_NAMES[leader])).await?;
    for name in MEMBER_NAMES {
        wait_for_notice(&cluster, &format!("{name} cannot use the state store")).await?;
    }
    cluster.lose_region().await?;
    // The members keep probing.
    wait_for_outage(&mut cluster, &[0, 1, 2]).await?;
    for index in 0..3 {
        ensure!(cluster.member(index).client.runs().await?.is_empty());
    }
    cluster.etcd.restart(0).await?;
    cluster.etcd.restart(1).await?;
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.check_journals_agree().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn etcd_compaction_and_full_restart_lose_nothing() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    cluster.wait_for_leader().await?;
    let revision = cluster.etcd.ctl(&["get", "/shop/tail", "-w", "fields"]).await?;
    let revision = revision.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).unwrap_or("1").to_owned();
    cluster.etcd.ctl(&["compact", "--physical", &revision]).await?;
    for index in 0..3 {
        cluster.etcd.kill9(index);
    }
    // A node responds only once a second one is running, so launch all before waiting.
    for index in 0..3 {
        cluster.etcd.relaunch(index)?;
    }
    for index in 0..3 {
        cluster.etcd.wait_healthy(index).await?;
    }
    let leader = cluster.wait_for_leader().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.check_journals_agree().await.map(drop)
}

/// Waits until every member has a copy of the journal. A member without one cannot distinguish a new cluster from a
/// wiped one, and an elected leader does not imply that the followers have read its records.
async fn wait_for_copies(cluster: &DaemonCluster) -> Result<()> {
    eventually(WAIT_TIMEOUT, "each member to have a copy", async || {
        let copies = (0..3).map(|index| cluster.records(index)).collect::<Result<Vec<_>>>()?;
        ensure!(copies.iter().all(|copy| !copy.is_empty()), "one is empty");
        Ok(())
    })
    .await
}

/// etcd is wiped after a failover. The records are restored from the members' copies, and nothing is executed twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_etcd_is_restored_from_member_copies() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    wait_for_copies(&cluster).await?;
    cluster.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    wait_for_notice(&cluster, "had been set back to an older copy").await?;
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    let journal = cluster.check_journals_agree().await?;
    let epochs = epochs(&journal)?;
    ensure!(epochs.windows(2).all(|pair| pair[0] < pair[1]), "{epochs:?}");
    Ok(())
}

/// The snapshot has lower revisions than the journal's last term, and still lists a member that is down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_etcd_gets_leader_once_all_members_run() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let first = cluster.wait_for_leader().await?;
    let snapshot = save_snapshot(&cluster).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, first).await?;
    for _ in 0..40 {
        cluster.etcd.ctl(&["put", "other", "key"]).await?;
    }
    cluster.kill9(first);
    cluster.wait_for_leader_among(&[(first + 1) % 3, (first + 2) % 3]).await?;
    cluster.etcd.restore(&snapshot).await?;
    wait_for_store_error(&mut cluster, (first + 1) % 3, "once all of [members] run").await?;
    cluster.start_member(first, None)?;
    wait_for_notice(&cluster, "had been set back to an older copy").await?;
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    ensure!(cluster.member(leader).client.status().await?.in_doubt.is_none());
    cluster.check_journals_agree().await.map(drop)
}

/// The followers' copies cannot reveal this restore, because they end where the snapshot does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_known_only_to_dead_leader_is_not_repeated_after_restore() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let first = cluster.wait_for_leader().await?;
    let followers = other_members(first);
    wait_for_copies(&cluster).await?;
    for index in &followers {
        cluster.set_etcd_links(*index, Mode::Refuse).await?;
    }
    for index in &followers {
        wait_for_notice(&cluster, &format!("{} cannot use the state store", MEMBER_NAMES[*index])).await?;
    }
    let snapshot = save_snapshot(&cluster).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, first).await?;
    cluster.kill9(first);
    cluster.etcd.restore(&snapshot).await?;
    for index in &followers {
        cluster.set_etcd_links(*index, Mode::Pass).await?;
    }
    for index in &followers {
        wait_for_store_error(&mut cluster, *index, &format!("may lack what {} did", MEMBER_NAMES[first])).await?;
        ensure!(cluster.member(*index).client.runs().await?.is_empty());
    }
    // The followers already paged when they were partitioned.
    wait_for_notice(&cluster, &format!("start {}.", MEMBER_NAMES[first])).await?;
    cluster.start_member(first, None)?;
    wait_for_single_failover(&mut cluster, followers[0]).await?;
    cluster.wait_for_leader().await?;
    let journal = cluster.check_journals_agree().await?;
    ensure!(journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count() == 1);
    epochs(&journal).map(drop)
}

/// For example, etcd moves to other machines. A later leader must not wait for a member that dies afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lossless_restore_does_not_block_later_elections() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let first = cluster.wait_for_leader().await?;
    wait_for_copies(&cluster).await?;
    let (marker, snapshot) = (cluster.etcd.value("/shop/mark").await?, save_snapshot(&cluster).await?);
    let read_marker =
        async |cluster: &DaemonCluster| cluster.etcd.ctl(&["get", "/shop/mark", "--write-out", "fields"]).await;
    ensure!(!marker.is_empty() && read_marker(&cluster).await?.contains("\"Version\" : 1\n"), "it is written once");
    cluster.etcd.restore(&snapshot).await?;
    eventually(WAIT_TIMEOUT, "the mark to be of the new log", async || {
        let current = read_marker(&cluster).await?;
        ensure!(!current.contains("\"Version\" : 1\n") && !current.contains(&u64::MAX.to_string()), "{current}");
        Ok(())
    })
    .await?;
    cluster.wait_for_leader().await?;
    cluster.kill9(first);
    let next = cluster.wait_for_leader_among(&other_members(first)).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, next).await
}

async fn save_snapshot(cluster: &DaemonCluster) -> Result<String> {
    let snapshot = cluster.dir().join("snapshot").display().to_string();
    let mut save = fleet::child::command("etcdctl");
    save.args(["--endpoints", &format!("127.0.0.1:{}", cluster.etcd.port(0)), "snapshot", "save", &snapshot]);
    fleet::child::run(save, WAIT_TIMEOUT).await?;
    Ok(snapshot)
}

/// A member that is down may have more records, so no leader is elected and operators are given the remedy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn wiped_etcd_has_no_leader_while_a_member_is_down() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    cluster.wait_for_leader().await?;
    wait_for_copies(&cluster).await?;
    cluster.kill9(2);
    cluster.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    wait_for_notice(&cluster, "once all of [members] run").await?;
    cluster.lose_region().await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    for index in 0..2 {
        ensure!(cluster.member(index).client.runs().await?.is_empty());
    }
    cluster.start_member(2, None)?;
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await
}

/// Waits until a member reports `reason` as the cause of having no leader.
async fn wait_for_store_error(cluster: &mut DaemonCluster, index: usize, reason: &str) -> Result<()> {
    let wait = cluster.wait_for_status(index, "the reason", |status| {
        let members = status.members.clone().unwrap();
        ensure!(members.term.is_none(), "{members:?}");
        let error = members.trouble.unwrap_or_default();
        ensure!(error.contains(reason), "{error}");
        Ok(())
    });
    wait.await.map(drop)
}

/// An empty etcd may have been wiped, and a member with an empty copy cannot rule that out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn new_journal_starts_only_after_all_members_report_empty() -> Result<()> {
    let mut cluster = prepare_cluster(&[]).await?;
    cluster.start_member(1, None)?;
    cluster.start_member(2, None)?;
    wait_for_store_error(&mut cluster, 1, "no response yet from: a.").await?;
    wait_for_notice(&cluster, "new, or wiped?").await?;
    cluster.start_member(0, None)?;
    let leader = cluster.wait_until_settled().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await
}

/// The member's own copy is lost too. Its peers' reports keep it from granting their epochs again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn member_without_copy_does_not_lead_wiped_etcd() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    wait_for_copies(&cluster).await?;
    (0..3).for_each(|index| cluster.kill9(index));
    cluster.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    for suffix in ["", "-wal", "-shm"] {
        let mut path = cluster.local_db(2).into_os_string();
        path.push(suffix);
        let _may_not_exist = std::fs::remove_file(path);
    }
    cluster.start_member(2, None)?;
    wait_for_store_error(&mut cluster, 2, "no response yet from: a, b.").await?;
    cluster.start_member(0, None)?;
    wait_for_store_error(&mut cluster, 2, "a has a copy of").await?;
    wait_for_store_error(&mut cluster, 0, "not the one that this member has a copy of").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn a_member_that_cannot_read_the_journal_does_not_lead() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let newer = JOURNAL_SCHEMA + 1;
    cluster.etcd.ctl(&["put", "/shop/schema", &newer.to_string()]).await?;
    cluster.kill9(leader);
    let followers: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    for index in followers {
        cluster
            .wait_for_status(index, "the reason", |status| {
                let error = status.members.clone().unwrap().trouble.unwrap_or_default();
                ensure!(error.contains(&format!("schema {newer}")) && error.contains("upgrade this member"), "{error}");
                Ok(())
            })
            .await?;
    }
    wait_for_notice(&cluster, &format!("schema {newer}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn members_started_before_etcd_wait_for_it() -> Result<()> {
    let mut cluster = prepare_cluster(&[]).await?;
    for index in 0..3 {
        cluster.etcd.kill9(index);
    }
    (0..3).try_for_each(|index| cluster.start_member(index, None))?;
    wait_for_notice(&cluster, "cannot use the state store").await?;
    ensure!(!chat_subjects(&cluster).iter().any(|subject| subject.contains("leads now")));
    for index in 0..3 {
        cluster.etcd.relaunch(index)?;
    }
    let leader = cluster.wait_until_settled().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await
}

/// A full etcd writes nothing that it rejects, so the failover is executed once, after space is freed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_etcd_pages_with_remedy_and_recovers() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.etcd.exhaust_quota().await?;
    cluster.lose_region().await?;
    wait_for_notice(&cluster, &format!("{} is no longer the leader", MEMBER_NAMES[leader])).await?;
    for other in other_members(leader) {
        wait_for_notice(&cluster, &format!("{} cannot use the state store: it is full", MEMBER_NAMES[other])).await?;
    }
    ensure!(
        chat_subjects(&cluster).iter().any(|subject| subject.contains("etcdctl alarm disarm")),
        "{:?}",
        chat_subjects(&cluster)
    );
    wait_for_no_leader(&mut cluster).await?;
    for index in 0..3 {
        ensure!(cluster.member(index).client.runs().await?.is_empty());
    }
    cluster.etcd.ctl(&["alarm", "disarm"]).await?;
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.check_journals_agree().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_returning_full_pages_again_with_remedy() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let index = (cluster.wait_for_leader().await? + 1) % 3;
    cluster.set_etcd_links(index, Mode::Refuse).await?;
    wait_for_notice(&cluster, &format!("{} cannot use the state store", MEMBER_NAMES[index])).await?;
    cluster.etcd.exhaust_quota().await?;
    cluster.set_etcd_links(index, Mode::Pass).await?;
    wait_for_notice(&cluster, &format!("{} still cannot use the state store: it is full", MEMBER_NAMES[index])).await
}
