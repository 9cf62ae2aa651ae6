//! Operator commands in a cluster. Any member accepts them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::store::etcd::JOURNAL_SCHEMA;
use kernel::Command;
use kernel::model::{JournalEntry, JournalRecord};
use rustix::process::Signal;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{
    FAILOVER, WAIT_TIMEOUT, incident, leaders, other_members, start_cluster, wait_for_outage, wait_for_single_failover,
};
use fleet::eventually;
use fleet::process::Failoverd;

async fn run_cli(cluster: &DaemonCluster, member: usize, args: &[&str]) -> Result<(bool, String)> {
    let output = cluster.command(member, args).run(Duration::from_secs(30)).await?;
    Ok((output.status.success(), format!("{}{}", output.stdout, output.stderr)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_to_follower_is_forwarded_and_audited() -> Result<()> {
    let mut cluster = start_cluster(&[("mode = \"auto\"", "mode = \"approve\"")]).await?;
    let leader = cluster.wait_for_leader().await?;
    let (follower, other_follower) = ((leader + 1) % 3, (leader + 2) % 3);
    let (succeeded, text) = run_cli(&cluster, follower, &["pause"]).await?;
    ensure!(succeeded && text.contains("paused"), "{text}");
    let (succeeded, text) = run_cli(&cluster, other_follower, &["resume"]).await?;
    ensure!(succeeded && text.contains("resumed"), "{text}");
    cluster.lose_region().await?;
    let status = cluster
        .wait_for_status(leader, "the question", |status| {
            let decisions: Vec<_> = status.scenarios.iter().flat_map(|scenario| &scenario.decision).collect();
            ensure!(format!("{decisions:?}").contains("AskApproval"), "{decisions:?}");
            Ok(())
        })
        .await?;
    let asked = incident(&status)?;
    cluster
        .wait_for_status(follower, "the incident in the copy", |status| {
            ensure!(incident(status)? == asked);
            Ok(())
        })
        .await?;
    let (succeeded, text) = run_cli(&cluster, follower, &["approve", asked.as_str(), "--yes"]).await?;
    // On a loaded machine a vote on the standby may be stale. The run then starts after the next vote.
    ensure!(succeeded || text.contains("approved, valid for"), "{text}");
    wait_for_single_failover(&mut cluster, leader).await?;
    let journal = cluster.check_journals_agree().await?;
    let commands = journal.iter().filter(|record| matches!(record.entry, JournalEntry::Command { .. })).count();
    ensure!(commands == 3, "{commands} commands are in the journal");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_serves_console_and_enforces_token_role() -> Result<()> {
    let mut cluster = start_cluster(&[("mode = \"auto\"", "mode = \"approve\"")]).await?;
    let leader = cluster.wait_for_leader().await?;
    let (follower, listen) = ((leader + 1) % 3, format!("127.0.0.1:{}", fleet::port()?));
    let (url, http) = (format!("http://{listen}"), fleet::http_client());
    for (key, value) in [("URL", url.as_str()), ("LISTEN", &listen), ("KEY__ENV", "CONSOLE_KEY")] {
        cluster.set_member_env(follower, &format!("FAILOVERD__CONSOLE__{key}"), value);
    }
    cluster.set_member_env(follower, "CONSOLE_KEY", "0123456789abcdef0123456789abcdef");
    cluster.kill9(follower);
    cluster.start_member(follower, None)?;
    let (_, output) = run_cli(&cluster, leader, &["token", "create", "ci", "--role", "operator"]).await?;
    let token = output.lines().next().context("a token")?;
    let wait_for_page = async |text: &str| {
        eventually(WAIT_TIMEOUT, text, async || {
            let page = http.get(&url).bearer_auth(token).send().await?.text().await?;
            ensure!(page.contains(text), "{page}");
            Ok(())
        })
        .await
    };
    wait_for_page(&format!("{} leads", MEMBER_NAMES[leader])).await?;
    let post_command = |command| http.post(format!("{url}/v1/command")).bearer_auth(token).json(&command).send();
    let relax_mode = post_command(Command::Mode { mode: Some(kernel::model::Mode::Auto) }).await?;
    ensure!(relax_mode.status() == 403, "its owner may, and the token may not: {}", relax_mode.text().await?);
    ensure!(post_command(Command::Pause).await?.status() == 200);
    wait_for_page("Paused by root (token ci").await?;
    run_cli(&cluster, leader, &["token", "revoke", "ci"]).await?;
    wait_for_page("Sign in").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn unauthorized_command_at_follower_is_journaled() -> Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let mut cluster = start_cluster(&[]).await?;
    let follower = (cluster.wait_for_leader().await? + 1) % 3;
    // Let any user reach the socket.
    std::fs::set_permissions(cluster.dir(), std::fs::Permissions::from_mode(0o755))?;
    let user = ["--reuid=65534", "--regid=65534", "--clear-groups", env!("CARGO_BIN_EXE_failoverd")];
    let socket = cluster.dir().join(format!("{}.sock", MEMBER_NAMES[follower]));
    let output = Failoverd::new("setpriv").args(user).args(["pause", "--socket"]).arg(socket).run(WAIT_TIMEOUT).await?;
    ensure!(output.status.code() == Some(3), "{output:?}");
    let by = format!("nobody (uid 65534) at {}", MEMBER_NAMES[follower]);
    eventually(WAIT_TIMEOUT, "the audit", async || {
        let journal = cluster.check_journals_agree().await?;
        let is_refusal = |record: &JournalRecord| {
            matches!(&record.entry, JournalEntry::Command { by: who, result, .. } if *who == by && result.starts_with("refused"))
        };
        ensure!(journal.iter().any(is_refusal), "nothing of {by}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn hand_over_goes_to_named_member() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    let new = (old + 2) % 3;
    // Send the command to a follower.
    let (succeeded, text) = run_cli(&cluster, (old + 1) % 3, &["hand-over", MEMBER_NAMES[new]]).await?;
    ensure!(succeeded && text.contains(MEMBER_NAMES[new]), "{text}");
    ensure!(cluster.wait_for_leader().await? == new);
    let (succeeded, text) = run_cli(&cluster, old, &["members"]).await?;
    ensure!(succeeded && text.matches("follows").count() == 2 && text.matches("leads").count() == 1, "{text}");
    let (succeeded, text) = run_cli(&cluster, old, &["hand-over", "nobody"]).await?;
    ensure!(!succeeded && text.contains("there is no member nobody"), "{text}");
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, new).await?;
    ensure!(leaders(&cluster.check_journals_agree().await?) == [MEMBER_NAMES[old], MEMBER_NAMES[new]]);
    Ok(())
}

/// Restarts the members one at a time, as in an upgrade. Each hands over leadership, exits and comes back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn a_rolling_restart_in_an_outage_loses_nothing() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.lose_region().await?;
    // Once the incident is open, the replication state is in the journal. If all three members restarted before any saw
    // the outage, they would not know that state and would hold.
    cluster.wait_for_status(leader, "the incident", |status| incident(status).map(drop)).await?;
    for member in 0..3 {
        let status = cluster.member(member).process.terminate(Duration::from_secs(40)).await?;
        ensure!(status.success(), "{status}");
        cluster.start_member(member, None)?;
        cluster.wait_for_leader().await?;
    }
    let leader = cluster.wait_for_leader().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.check_journals_agree().await.map(drop)
}

/// Stops a member gracefully and restarts it as a version that reads the journal up to `schema`.
async fn restart_with_schema(cluster: &mut DaemonCluster, member: usize, schema: u32) -> Result<()> {
    let status = cluster.member(member).process.terminate(Duration::from_secs(40)).await?;
    ensure!(status.success(), "{status}");
    cluster.set_member_env(member, failoverd::store::crash::SCHEMA, &schema.to_string());
    cluster.start_member(member, None)
}

/// The current binary simulates a later version by claiming to read a newer schema.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn rolling_upgrade_raises_schema_once_all_members_support_it() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    let [first, second] = [other_members(old)[0], other_members(old)[1]];
    for member in [first, second] {
        restart_with_schema(&mut cluster, member, JOURNAL_SCHEMA + 1).await?;
        cluster.wait_until_settled().await?;
    }
    let output = cluster.command(old, &["hand-over", MEMBER_NAMES[first]]).run(WAIT_TIMEOUT).await?;
    ensure!(output.status.success(), "{output:?}");
    ensure!(cluster.wait_for_leader().await? == first, "one of the later version leads");
    ensure!(
        cluster.etcd.value("/shop/schema").await? == JOURNAL_SCHEMA.to_string(),
        "one that is there cannot read more"
    );
    cluster.lose_region().await?;
    cluster.wait_for_status(first, "the incident", |status| incident(status).map(drop)).await?;
    restart_with_schema(&mut cluster, old, JOURNAL_SCHEMA + 1).await?;
    wait_for_single_failover(&mut cluster, first).await?;
    let output = cluster.command(first, &["hand-over", MEMBER_NAMES[second]]).run(WAIT_TIMEOUT).await?;
    ensure!(output.status.success(), "{output:?}");
    ensure!(cluster.wait_for_leader().await? == second);
    ensure!(cluster.etcd.value("/shop/schema").await? == (JOURNAL_SCHEMA + 1).to_string(), "all can read it now");
    // Downgrade the member. It cannot read what the others write from now on.
    restart_with_schema(&mut cluster, old, JOURNAL_SCHEMA).await?;
    cluster
        .wait_for_status(old, "the reason", |status| {
            let error = status.members.clone().and_then(|members| members.trouble).unwrap_or_default();
            let newer = format!("schema {}", JOURNAL_SCHEMA + 1);
            ensure!(error.contains(&newer) && error.contains("upgrade this member"), "{error}");
            Ok(())
        })
        .await?;
    wait_for_single_failover(&mut cluster, second).await
}

/// One member claims to read only the previous format.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_writes_the_new_format_once_every_member_reads_it() -> Result<()> {
    use kernel::model::JournalFormat;

    let is_typed = |record: &JournalRecord| record.format() == JournalFormat::Typed;
    let mut cluster = super::prepare_cluster(&[]).await?;
    cluster.set_member_env(2, failoverd::store::crash::SCHEMA, "3");
    cluster.start().await?;
    // A member that is away may return with its old version.
    cluster.kill9(2);
    let leader = cluster.wait_for_leader_among(&[0, 1]).await?;
    ensure!(run_cli(&cluster, leader, &["pause"]).await?.0);
    let earlier = cluster.check_journals_agree().await?;
    ensure!(!earlier.iter().any(is_typed), "{earlier:?}");

    cluster.set_member_env(2, failoverd::store::crash::SCHEMA, &JOURNAL_SCHEMA.to_string());
    cluster.start_member(2, None)?;
    cluster.wait_until_settled().await?;
    eventually(WAIT_TIMEOUT, "a record of the new format", async || {
        run_cli(&cluster, leader, &["resume"]).await?;
        ensure!(cluster.records(2)?.iter().any(is_typed));
        Ok(())
    })
    .await?;
    ensure!(cluster.etcd.value("/shop/schema").await? == JOURNAL_SCHEMA.to_string());
    ensure!(cluster.check_journals_agree().await?.starts_with(&earlier));
    for member in 0..3 {
        let (is_whole, text) = run_cli(&cluster, member, &["audit", "verify"]).await?;
        ensure!(is_whole, "{text}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn two_operators_at_two_members_start_one_run() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let failover = Command::Failover { scenario: FAILOVER.into(), allow_data_loss: None };
    cluster.lose_region().await?;
    wait_for_outage(&mut cluster, &[leader]).await?;
    let (follower, other_follower) = ((leader + 1) % 3, (leader + 2) % 3);
    let clients =
        [follower, other_follower].map(|member| cluster.members[member].as_ref().map(|member| member.client.clone()));
    let [Some(first), Some(second)] = clients else { anyhow::bail!("both run") };
    let (first, second) = tokio::join!(first.command(&failover), second.command(&failover));
    // The later one is told of the run that is under way.
    ensure!(first.is_ok() || second.is_ok(), "{first:?} {second:?}");
    wait_for_single_failover(&mut cluster, leader).await?;
    let journal = cluster.check_journals_agree().await?;
    let started = journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count();
    ensure!(started == 1, "{started} runs");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn signal_to_follower_is_forwarded() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let follower = (leader + 1) % 3;
    cluster.member(follower).process.signal(Signal::USR2)?;
    for member in 0..3 {
        cluster
            .wait_for_status(member, "the pause", |status| {
                ensure!(status.paused_by.as_deref() == Some("signal SIGUSR2"), "{:?}", status.paused_by);
                Ok(())
            })
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn every_member_follows_the_roles_of_a_target() -> Result<()> {
    let mut cluster = super::prepare_cluster(&[]).await?;
    let listeners =
        [tokio::net::TcpListener::bind("127.0.0.1:0").await?, tokio::net::TcpListener::bind("127.0.0.1:0").await?];
    let (first, second) = (listeners[0].local_addr()?, listeners[1].local_addr()?);
    let text = format!(
        "targets.ledger.servers = {{ primary = \"{first}\", spare = \"{second}\" }}\n\
         probes.ledger.tcp.target = \"ledger\"\n\
         plans.swap.steps = [{{ switch = {{ target = \"ledger\", to = \"spare\" }} }}]\n"
    );
    std::fs::create_dir_all(cluster.dir().join("conf.d"))?;
    std::fs::write(cluster.dir().join("conf.d/ledger.toml"), text)?;
    let leader = cluster.start().await?;
    let (succeeded, text) = run_cli(&cluster, leader, &["execute", "swap", "--yes"]).await?;
    ensure!(succeeded, "{text}");
    for member in 0..3 {
        cluster.member(member).process.wait_log(WAIT_TIMEOUT, "follow the new roles").await?;
    }
    // Only the new primary listens now, and the next leader swaps back from there.
    let [former, _current] = listeners;
    drop(former);
    cluster.kill9(leader);
    let leader = cluster.wait_for_leader().await?;
    let is_up = |status: &kernel::report::view::StatusView| {
        let probe = status.probes.iter().find(|probe| probe.name.as_str() == "ledger").context("the probe")?;
        ensure!(probe.health == kernel::model::Health::Up && status.targets.len() == 2, "{status:#?}");
        Ok(())
    };
    cluster.wait_for_status(leader, "the new primary", is_up).await?;
    let (succeeded, text) = run_cli(&cluster, leader, &["execute", "swap", "--yes"]).await?;
    ensure!(succeeded, "{text}");
    let is_back = |status: &kernel::report::view::StatusView| {
        ensure!(status.targets.is_empty(), "{:?}", status.targets);
        Ok(())
    };
    cluster.wait_for_status(leader, "the configured roles", is_back).await.map(drop)
}
