//! Members are set up, replaced and mixed up.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{PATIENCE, is_told, nobody, team};
use crate::fleet::etcd::Etcd;
use crate::fleet::process::Failoverd;
use crate::fleet::team::NAMES;
use crate::fleet::{eventually, port};

/// What `cluster init` writes is run as it is, but for its folders, on three loopback addresses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_come_of_one_command_and_the_check_says_what_is_wrong() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let program = || Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).dir(dir.path());
    let [high, low] = port()?.to_be_bytes();
    let members = format!("a=127.{high}.{low}.1,b=127.{high}.{low}.2@west,c=127.{high}.{low}.3");
    for (given, code) in
        [("a=x,b=y", 2), ("a=x,a=y,c=z", 2), ("..=x,b=y,c=z", 2), ("a=x:1,b=y,c=z", 2), (&members, 0), (&members, 1)]
    {
        let done = program().args(["cluster", "init", "--members", given]).run(PATIENCE).await?;
        ensure!(done.status.code() == Some(code), "{given}: {done:?}");
    }
    let on = |name: &str| program().args(["--config", &format!("cluster/{name}/failoverd.toml")]);
    let mut running = Vec::new();
    for name in NAMES {
        let unit = moved(&installed(dir.path(), name)?, "failoverd-etcd.service")?.replace("\\\n", "");
        let start =
            unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/env etcd")).context("its command")?;
        running.push(Failoverd::new("etcd").args(start.split_whitespace()).start()?);
        running.push(on(name).arg("run").start()?);
    }
    let says = async |code, words: &str| {
        eventually(PATIENCE, words, async || {
            let check = on("a").args(["cluster", "check"]).run(PATIENCE).await?;
            ensure!(check.status.code() == Some(code) && check.stdout.contains(words), "{check:?}");
            Ok(())
        })
        .await
    };
    says(0, "MiB used").await?;
    running.pop().context("the last member")?.kill9();
    says(5, "check that failoverd runs there").await?;
    running.push(on("c").args(["run"]).env("FAILOVERD__QUORUM__VANTAGES", "1").start()?);
    says(5, "differs from that of b (policy)").await?;
    let file = dir.path().join("cluster/a/conf.d/cluster.toml");
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.lines().filter(|line| !line.contains("/etcd/tls.")).collect::<Vec<_>>().join("\n"))?;
    says(5, "set `etcd.tls.certificate_file`").await?;
    fs::write(
        &file,
        text.split("\n\n").filter(|table| !table.starts_with("[etcd.tls]")).collect::<Vec<_>>().join("\n\n"),
    )?;
    says(5, "if etcd uses TLS, set `etcd.tls`").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_etcd_that_runs_already_is_used_as_it_is() -> Result<()> {
    let (dir, etcd) = (tempfile::tempdir()?, Etcd::start(3).await?);
    etcd.ctl(&["put", "/registry/pods/shop", "theirs"]).await?;
    let program = || Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).dir(dir.path());
    let [high, low] = port()?.to_be_bytes();
    let members = format!("a=127.{high}.{low}.1,b=127.{high}.{low}.2");
    let endpoints = [0, 1, 2].map(|node| format!("127.0.0.1:{}", etcd.port(node))).join(",");
    let done = program().args(["cluster", "init", "--members", &members, "--etcd", &endpoints]).run(PATIENCE).await?;
    ensure!(done.status.success(), "{done:?}");
    let on = |name: &str| program().args(["--config", &format!("cluster/{name}/failoverd.toml")]);
    let mut running = Vec::new();
    for name in ["a", "b"] {
        let own = installed(dir.path(), name)?;
        ensure!(!fs::exists(format!("{own}/failoverd-etcd.service"))?);
        running.push(on(name).arg("run").start()?);
    }
    eventually(PATIENCE, "the check to pass", async || {
        let check = on("b").args(["cluster", "check"]).run(PATIENCE).await?;
        ensure!(check.status.success(), "{check:?}");
        Ok(())
    })
    .await?;
    let keys = etcd.ctl(&["get", "--prefix", "--keys-only", ""]).await?;
    ensure!(
        keys.split_whitespace().filter(|key| !key.starts_with("/failoverd/")).eq(["/registry/pods/shop"]),
        "{keys}"
    );
    Ok(())
}

/// What `cluster init` wrote for a member runs from the folder that it is in; gives that folder.
fn installed(dir: &Path, name: &str) -> Result<String> {
    let own = dir.join("cluster").join(name).display().to_string();
    fs::write(format!("{own}/conf.d/cluster.toml"), moved(&own, "conf.d/cluster.toml")?)?;
    let common = format!(
        "[daemon]\nstate = \"sqlite:{own}/state.db\"\nsocket = \"{own}/sock\"\n[metrics]\nlisten = \"\"\n[etcd]\nlocal = \"{own}/member.db\"\n"
    );
    fs::write(format!("{own}/failoverd.toml"), common)?;
    Ok(own)
}

fn moved(own: &str, file: &str) -> Result<String> {
    Ok(fs::read_to_string(format!("{own}/{file}"))?.replace("/etc/failoverd", own).replace("/var/lib", own))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_keeps_the_newest_records_and_a_member_with_a_new_disk_gets_all() -> Result<()> {
    let mut team = nobody(&[]).await?;
    team.set_env("FAILOVERD__ETCD__KEEP_RECORDS", "5");
    (0..3).try_for_each(|place| team.life(place, None))?;
    let leader = team.settled().await?;
    for _ in 0..250 {
        team.member(leader).client.command(&kernel::Command::Resume).await?;
    }
    let new = (leader + 1) % 3;
    for is_replaced in [false, true] {
        if is_replaced {
            team.kill9(new);
            for ending in ["", "-wal", "-shm"] {
                drop(fs::remove_file(format!("{}{ending}", team.local(new).display())));
            }
            team.life(new, None)?;
        }
        eventually(PATIENCE, "whole copies, and five records in etcd", async || {
            ensure!(team.records(new)? == team.records(leader)?, "the copy is not whole");
            let keys = team.etcd.ctl(&["get", "--prefix", "--keys-only", "/shop/journal/"]).await?;
            ensure!(keys.split_whitespace().count() == 5, "{keys}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_dead_member_nor_the_second_of_one_name_is_given_the_lead() -> Result<()> {
    let mut team = team(&[]).await?;
    let leader = team.leader().await?;
    let dead = (leader + 1) % 3;
    team.kill9(dead);
    let refused = team.verb(leader, &["hand-over", NAMES[dead]]).run(PATIENCE).await?;
    ensure!(refused.status.code() == Some(3) && refused.stderr.contains("does not answer"), "{refused:?}");

    let listen = format!("FAILOVERD__MEMBERS__{}__LISTEN", NAMES[leader].to_uppercase());
    let twin = team.verb(leader, &["run"]).env(listen, format!("127.0.0.1:{}", port()?));
    let _twin = twin
        .env("FAILOVERD__DAEMON__SOCKET", team.dir().join("twin.sock"))
        .env("FAILOVERD__ETCD__LOCAL", team.dir().join("twin.db"))
        .start()?;
    is_told(&team, "give each machine its own `daemon.name`").await?;
    ensure!(team.leader().await? == leader);
    Ok(())
}
