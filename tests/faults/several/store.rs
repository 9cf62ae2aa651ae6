//! The etcd cluster on its worst days.

use std::time::Duration;

use anyhow::{Result, ensure};
use failoverd::state::etcd::JOURNAL_SCHEMA;
use kernel::model::Entry;
use kernel::report::view::StatusView;
use rustix::process::Signal;

use super::{PATIENCE, epochs, is_done_once, is_told, leaders, nobody, others, see_the_outage, team, told};
use crate::fleet::eventually;
use crate::fleet::proxy::Mode;
use crate::fleet::team::{NAMES, Team};

/// Nobody leads, and everybody knows it.
pub(super) async fn nobody_leads(team: &mut Team) -> Result<()> {
    for place in 0..3 {
        team.status(place, "nobody to lead", |status: &StatusView| {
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
async fn the_loss_of_one_member_of_the_cluster_is_nobodys_business() -> Result<()> {
    for frozen in [false, true] {
        let mut team = team(&[]).await?;
        let leader = team.leader().await?;
        if frozen {
            team.etcd.signal(0, Signal::STOP)?;
        } else {
            team.etcd.kill9(0);
        }
        team.world.kill_primary();
        // Where the lost one led the cluster itself, the lease may have run out meanwhile.
        let leader = if leaders(&team.records(leader)?).len() > 1 { team.leader().await? } else { leader };
        is_done_once(&mut team, leader).await?;
        if frozen {
            team.etcd.signal(0, Signal::CONT)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_of_the_cluster_nothing_is_started_and_somebody_is_paged() -> Result<()> {
    let mut team = team(&[]).await?;
    let leader = team.leader().await?;
    team.etcd.kill9(0);
    team.etcd.kill9(1);
    nobody_leads(&mut team).await?;
    is_told(&team, &format!("{} leads no more", NAMES[leader])).await?;
    for name in NAMES {
        is_told(&team, &format!("{name} cannot use the state store")).await?;
    }
    team.world.kill_primary();
    // They go on looking.
    see_the_outage(&mut team, &[0, 1, 2]).await?;
    for place in 0..3 {
        ensure!(team.member(place).client.runs().await?.is_empty());
    }
    team.etcd.restart(0).await?;
    team.etcd.restart(1).await?;
    let leader = team.leader().await?;
    is_done_once(&mut team, leader).await?;
    team.one_journal().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn a_compaction_and_a_restart_of_the_whole_cluster_lose_nothing() -> Result<()> {
    let mut team = team(&[]).await?;
    team.leader().await?;
    let revision = team.etcd.ctl(&["get", "/shop/tail", "-w", "fields"]).await?;
    let revision = revision.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).unwrap_or("1").to_owned();
    team.etcd.ctl(&["compact", "--physical", &revision]).await?;
    for place in 0..3 {
        team.etcd.kill9(place);
    }
    // Each answers only once there are two.
    for place in 0..3 {
        team.etcd.launch_again(place)?;
    }
    for place in 0..3 {
        team.etcd.healthy(place).await?;
    }
    let leader = team.leader().await?;
    team.world.kill_primary();
    is_done_once(&mut team, leader).await?;
    team.one_journal().await.map(drop)
}

/// One that has no copy yet could not tell an empty cluster from one that was emptied; that somebody leads does not say
/// that the others have read what it wrote.
async fn each_has_a_copy(team: &Team) -> Result<()> {
    eventually(PATIENCE, "each member to have a copy", async || {
        let copies = (0..3).map(|place| team.records(place)).collect::<Result<Vec<_>>>()?;
        ensure!(copies.iter().all(|copy| !copy.is_empty()), "one is empty");
        Ok(())
    })
    .await
}

/// Somebody wiped it after a failover: what is in the copies is put back, and nothing is carried out a second time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_was_set_back_gets_back_what_it_lost() -> Result<()> {
    let mut team = team(&[]).await?;
    let leader = team.leader().await?;
    team.world.kill_primary();
    is_done_once(&mut team, leader).await?;
    each_has_a_copy(&team).await?;
    team.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    is_told(&team, "had been set back to an older copy").await?;
    let leader = team.leader().await?;
    is_done_once(&mut team, leader).await?;
    let journal = team.one_journal().await?;
    let epochs = epochs(&journal)?;
    ensure!(epochs.windows(2).all(|pair| pair[0] < pair[1]), "{epochs:?}");
    Ok(())
}

/// The snapshot has lower revisions than the journal's last term, and the card of a member that is away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_was_restored_is_led_on_again_once_all_copies_are_there() -> Result<()> {
    let mut team = team(&[]).await?;
    let first = team.leader().await?;
    let snapshot = snapshot(&team).await?;
    team.world.kill_primary();
    is_done_once(&mut team, first).await?;
    for _ in 0..40 {
        team.etcd.ctl(&["put", "other", "key"]).await?;
    }
    team.kill9(first);
    team.leader_among(&[(first + 1) % 3, (first + 2) % 3]).await?;
    team.etcd.restore(&snapshot).await?;
    says_why(&mut team, (first + 1) % 3, "once all of [members] run").await?;
    team.life(first, None)?;
    is_told(&team, "had been set back to an older copy").await?;
    let leader = team.leader().await?;
    is_done_once(&mut team, leader).await?;
    ensure!(team.member(leader).client.status().await?.in_doubt.is_none());
    team.one_journal().await.map(drop)
}

/// The copies of the others cannot show this restore: they end where the snapshot does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_only_a_dead_leader_knows_of_is_not_repeated_after_a_restore() -> Result<()> {
    let mut team = team(&[]).await?;
    let first = team.leader().await?;
    let rest = others(first);
    each_has_a_copy(&team).await?;
    for place in &rest {
        team.cut(*place, Mode::Refuse).await?;
    }
    for place in &rest {
        is_told(&team, &format!("{} cannot use the state store", NAMES[*place])).await?;
    }
    let snapshot = snapshot(&team).await?;
    team.world.kill_primary();
    is_done_once(&mut team, first).await?;
    team.kill9(first);
    team.etcd.restore(&snapshot).await?;
    for place in &rest {
        team.cut(*place, Mode::Pass).await?;
    }
    for place in &rest {
        says_why(&mut team, *place, &format!("may lack what {} did", NAMES[first])).await?;
        ensure!(team.member(*place).client.runs().await?.is_empty());
    }
    // They had paged already, when they were cut off.
    is_told(&team, &format!("start {}.", NAMES[first])).await?;
    team.life(first, None)?;
    is_done_once(&mut team, rest[0]).await?;
    team.leader().await?;
    let journal = team.one_journal().await?;
    ensure!(journal.iter().filter(|record| matches!(record.entry, Entry::RunStarted { .. })).count() == 1);
    epochs(&journal).map(drop)
}

/// A move to other machines, say. The next leader must not wait for the one that dies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_lost_nothing_is_led_on_and_forgotten() -> Result<()> {
    let mut team = team(&[]).await?;
    let first = team.leader().await?;
    each_has_a_copy(&team).await?;
    let (mark, snapshot) = (team.etcd.value("/shop/mark").await?, snapshot(&team).await?);
    let written = async |team: &Team| team.etcd.ctl(&["get", "/shop/mark", "--write-out", "fields"]).await;
    ensure!(!mark.is_empty() && written(&team).await?.contains("\"Version\" : 1\n"), "it is written once");
    team.etcd.restore(&snapshot).await?;
    eventually(PATIENCE, "the mark to be of the new log", async || {
        let now = written(&team).await?;
        ensure!(!now.contains("\"Version\" : 1\n") && !now.contains(&u64::MAX.to_string()), "{now}");
        Ok(())
    })
    .await?;
    team.leader().await?;
    team.kill9(first);
    let next = team.leader_among(&others(first)).await?;
    team.world.kill_primary();
    is_done_once(&mut team, next).await
}

async fn snapshot(team: &Team) -> Result<String> {
    let snapshot = team.dir().join("snapshot").display().to_string();
    let mut save = crate::fleet::child::command("etcdctl");
    save.args(["--endpoints", &format!("127.0.0.1:{}", team.etcd.port(0)), "snapshot", "save", &snapshot]);
    crate::fleet::child::run(save, PATIENCE).await?;
    Ok(snapshot)
}

/// Where one of them is away, it may have more: nothing is led on, and somebody is told what to do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn a_cluster_that_was_set_back_is_not_led_on_while_a_copy_is_missing() -> Result<()> {
    let mut team = team(&[]).await?;
    team.leader().await?;
    each_has_a_copy(&team).await?;
    team.kill9(2);
    team.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    is_told(&team, "once all of [members] run").await?;
    team.world.kill_primary();
    tokio::time::sleep(Duration::from_secs(3)).await;
    for place in 0..2 {
        ensure!(team.member(place).client.runs().await?.is_empty());
    }
    team.life(2, None)?;
    let leader = team.leader().await?;
    is_done_once(&mut team, leader).await
}

/// Waits until a member says why nobody leads on the journal in the cluster.
async fn says_why(team: &mut Team, place: usize, why: &str) -> Result<()> {
    let told = team.status(place, "the reason", |status| {
        let members = status.members.clone().unwrap();
        ensure!(members.term.is_none(), "{members:?}");
        let trouble = members.trouble.unwrap_or_default();
        ensure!(trouble.contains(why), "{trouble}");
        Ok(())
    });
    told.await.map(drop)
}

/// An empty cluster may be one that was wiped, and who has an empty copy cannot tell.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn nobody_begins_a_journal_before_each_member_has_said_that_it_has_none() -> Result<()> {
    let mut team = nobody(&[]).await?;
    team.life(1, None)?;
    team.life(2, None)?;
    says_why(&mut team, 1, "not yet heard: a.").await?;
    is_told(&team, "new, or wiped?").await?;
    team.life(0, None)?;
    let leader = team.settled().await?;
    team.world.kill_primary();
    is_done_once(&mut team, leader).await
}

/// Its own copy is gone as well: what it hears from the others keeps it from granting their epochs again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn a_member_without_a_copy_does_not_lead_on_a_wiped_cluster() -> Result<()> {
    let mut team = team(&[]).await?;
    each_has_a_copy(&team).await?;
    (0..3).for_each(|place| team.kill9(place));
    team.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    for ending in ["", "-wal", "-shm"] {
        let mut path = team.local(2).into_os_string();
        path.push(ending);
        let _not_each_is_there = std::fs::remove_file(path);
    }
    team.life(2, None)?;
    says_why(&mut team, 2, "not yet heard: a, b.").await?;
    team.life(0, None)?;
    says_why(&mut team, 2, "a has a copy of").await?;
    says_why(&mut team, 0, "not the one that this member has a copy of").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn a_member_that_cannot_read_the_journal_does_not_lead() -> Result<()> {
    let mut team = team(&[]).await?;
    let leader = team.leader().await?;
    let newer = JOURNAL_SCHEMA + 1;
    ensure!(team.etcd.value("/shop/schema").await? == JOURNAL_SCHEMA.to_string());
    team.etcd.ctl(&["put", "/shop/schema", &newer.to_string()]).await?;
    team.kill9(leader);
    let others: Vec<usize> = (0..3).filter(|place| *place != leader).collect();
    for place in others {
        team.status(place, "the reason", |status| {
            let trouble = status.members.clone().unwrap().trouble.unwrap_or_default();
            ensure!(
                trouble.contains(&format!("schema {newer}")) && trouble.contains("upgrade this member"),
                "{trouble}"
            );
            Ok(())
        })
        .await?;
    }
    is_told(&team, &format!("schema {newer}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn members_that_come_before_the_cluster_wait_for_it() -> Result<()> {
    let mut team = nobody(&[]).await?;
    for place in 0..3 {
        team.etcd.kill9(place);
    }
    (0..3).try_for_each(|place| team.life(place, None))?;
    is_told(&team, "cannot use the state store").await?;
    ensure!(!told(&team).iter().any(|subject| subject.contains("leads now")));
    for place in 0..3 {
        team.etcd.launch_again(place)?;
    }
    let leader = team.settled().await?;
    team.world.kill_primary();
    is_done_once(&mut team, leader).await
}

/// What it refuses was not written: the failover is carried out once, when there is room again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_cluster_is_told_with_its_remedy_and_led_again_when_there_is_room() -> Result<()> {
    let mut team = team(&[]).await?;
    let leader = team.leader().await?;
    team.etcd.fill().await?;
    team.world.kill_primary();
    is_told(&team, &format!("{} leads no more", NAMES[leader])).await?;
    for other in others(leader) {
        is_told(&team, &format!("{} cannot use the state store: it is full", NAMES[other])).await?;
    }
    ensure!(told(&team).iter().any(|subject| subject.contains("etcdctl alarm disarm")), "{:?}", told(&team));
    nobody_leads(&mut team).await?;
    for place in 0..3 {
        ensure!(team.member(place).client.runs().await?.is_empty());
    }
    team.etcd.ctl(&["alarm", "disarm"]).await?;
    let leader = team.leader().await?;
    is_done_once(&mut team, leader).await?;
    team.one_journal().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_back_but_full_is_paged_again_with_the_remedy() -> Result<()> {
    let mut team = team(&[]).await?;
    let place = (team.leader().await? + 1) % 3;
    team.cut(place, Mode::Refuse).await?;
    is_told(&team, &format!("{} cannot use the state store", NAMES[place])).await?;
    team.etcd.fill().await?;
    team.cut(place, Mode::Pass).await?;
    is_told(&team, &format!("{} still cannot use the state store: it is full", NAMES[place])).await
}
