//! Provisioning, replacing and misconfiguring cluster members.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::daemons::MEMBER_NAMES;
use super::{WAIT_TIMEOUT, prepare_cluster, start_cluster, wait_for_notice};
use fleet::process::Failoverd;
use fleet::servers::etcd::Etcd;
use fleet::{eventually, port};

/// Runs the output of `cluster init` on three loopback addresses, changing only its directories.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_init_provisions_members_and_check_reports_problems() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let program = || Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).dir(dir.path());
    let [high, low] = port()?.to_be_bytes();
    let members = format!("a=127.{high}.{low}.1,b=127.{high}.{low}.2@west,c=127.{high}.{low}.3");
    for (members_arg, code) in
        [("a=x,b=y", 2), ("a=x,a=y,c=z", 2), ("..=x,b=y,c=z", 2), ("a=x:1,b=y,c=z", 2), (&members, 0), (&members, 1)]
    {
        let output = program().args(["cluster", "init", "--members", members_arg]).run(WAIT_TIMEOUT).await?;
        ensure!(output.status.code() == Some(code), "{members_arg}: {output:?}");
    }
    let on_member = |name: &str| program().args(["--config", &format!("cluster/{name}/failoverd.toml")]);
    let mut running = Vec::new();
    for name in MEMBER_NAMES {
        let unit = read_relocated(&install_in_place(dir.path(), name)?, "failoverd-etcd.service")?.replace("\\\n", "");
        let start =
            unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/env etcd")).context("its command")?;
        running.push(Failoverd::new("etcd").args(start.split_whitespace()).start()?);
        running.push(on_member(name).arg("run").start()?);
    }
    let wait_for_check = async |code, expected: &str| {
        eventually(WAIT_TIMEOUT, expected, async || {
            let check = on_member("a").args(["cluster", "check"]).run(WAIT_TIMEOUT).await?;
            ensure!(check.status.code() == Some(code) && check.stdout.contains(expected), "{check:?}");
            Ok(())
        })
        .await
    };
    wait_for_check(0, "MiB used").await?;
    running.pop().context("the last member")?.kill9();
    wait_for_check(5, "check that failoverd runs there").await?;
    running.push(on_member("c").args(["run"]).env("FAILOVERD__QUORUM__VANTAGES", "1").start()?);
    wait_for_check(5, "differs from that of b (policy)").await?;
    let file = dir.path().join("cluster/a/conf.d/cluster.toml");
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.lines().filter(|line| !line.contains("/etcd/tls.")).collect::<Vec<_>>().join("\n"))?;
    wait_for_check(5, "set `etcd.tls.certificate_file`").await?;
    fs::write(
        &file,
        text.split("\n\n").filter(|table| !table.starts_with("[etcd.tls]")).collect::<Vec<_>>().join("\n\n"),
    )?;
    wait_for_check(5, "if etcd uses TLS, set `etcd.tls`").await
}

/// Plays the commands of the manual, with this test's addresses and folders.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_of_a_member_is_replaced_as_the_manual_says() -> Result<()> {
    let (dir, binary) = (tempfile::tempdir()?, env!("CARGO_BIN_EXE_failoverd"));
    let program = || Failoverd::new(binary).dir(dir.path());
    let [high, low] = port()?.to_be_bytes();
    let page = include_str!("../../../docs/high-availability.md");
    let page =
        (1..=3).fold(page.to_owned(), |page, n| page.replace(&format!("10.0.{n}.5"), &format!("127.{high}.{low}.{n}")));
    let section = page.split("\n## ").find(|own| own.starts_with("Replace a member")).context("the section")?;
    let blocks: Vec<&str> = section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    let members = section.split_whitespace().skip_while(|word| *word != "--members").nth(1).context("the members")?;
    let play = async |script: &str| {
        let script = script.replace("/etc/failoverd", "cluster/fo-b").replace("failoverd c", &format!("{binary} c"));
        let output = Failoverd::new("bash").dir(dir.path()).args(["-ec", &script]).run(WAIT_TIMEOUT).await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    };
    let on_member = |name: &str| program().args(["--config", &format!("cluster/{name}/failoverd.toml")]);
    let start = |name: &str| {
        let unit = read_relocated(&install_in_place(dir.path(), name)?, "failoverd-etcd.service")?.replace("\\\n", "");
        let start =
            unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/env etcd")).context("its command")?;
        anyhow::Ok((
            Failoverd::new("etcd").args(start.split_whitespace()).start()?,
            on_member(name).arg("run").start()?,
        ))
    };
    let wait_for_check = async |code| {
        eventually(WAIT_TIMEOUT, "the check", async || {
            let check = on_member("fo-b").args(["cluster", "check"]).run(WAIT_TIMEOUT).await?;
            ensure!(check.status.code() == Some(code), "{check:?}");
            Ok(check.stdout)
        })
        .await
    };
    play(&format!("failoverd cluster init --members {members}")).await?;
    let (_others, (mut etcd, mut daemon)) = ([start("fo-b")?, start("fo-c")?], start("fo-a")?);
    let healthy = wait_for_check(0).await?;
    ensure!(healthy.lines().any(|line| line.contains(":2379") && line.contains("certificate")), "{healthy}");

    etcd.kill9();
    daemon.kill9();
    let broken = wait_for_check(5).await?;
    ensure!(broken.contains("check that etcd runs there") && !broken.contains("check the files of"), "{broken}");
    fs::remove_dir_all(dir.path().join("cluster/fo-a"))?;
    eventually(WAIT_TIMEOUT, "etcd to change its members", async || play(blocks[0]).await).await?;
    play(blocks[1]).await?;
    fs::rename(dir.path().join("new/fo-a"), dir.path().join("cluster/fo-a"))?;
    let _new = start("fo-a")?;
    wait_for_check(0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_init_can_use_existing_etcd() -> Result<()> {
    let (dir, etcd) = (tempfile::tempdir()?, Etcd::start(3).await?);
    etcd.ctl(&["put", "/registry/pods/shop", "theirs"]).await?;
    let program = || Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).dir(dir.path());
    let [high, low] = port()?.to_be_bytes();
    let members = format!("a=127.{high}.{low}.1,b=127.{high}.{low}.2");
    let endpoints = [0, 1, 2].map(|node| format!("127.0.0.1:{}", etcd.port(node))).join(",");
    let output =
        program().args(["cluster", "init", "--members", &members, "--etcd", &endpoints]).run(WAIT_TIMEOUT).await?;
    ensure!(output.status.success(), "{output:?}");
    let on_member = |name: &str| program().args(["--config", &format!("cluster/{name}/failoverd.toml")]);
    let mut running = Vec::new();
    for name in ["a", "b"] {
        let member_dir = install_in_place(dir.path(), name)?;
        ensure!(!fs::exists(format!("{member_dir}/failoverd-etcd.service"))?);
        running.push(on_member(name).arg("run").start()?);
    }
    eventually(WAIT_TIMEOUT, "the check to pass", async || {
        let check = on_member("b").args(["cluster", "check"]).run(WAIT_TIMEOUT).await?;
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

/// Staging has a member with a name of its own, and one that is named like one of production's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_cluster_stays_out_and_a_new_member_gets_in() -> Result<()> {
    let (production, staging, etcd) = (tempfile::tempdir()?, tempfile::tempdir()?, Etcd::start(1).await?);
    let (production, staging) = (production.path(), staging.path());
    let [high, low] = port()?.to_be_bytes();
    let endpoint = format!("127.0.0.1:{}", etcd.port(0));
    let program = |dir: &Path| Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).dir(dir);
    let on = |dir: &Path, name: &str| program(dir).args(["--config", &format!("cluster/{name}/failoverd.toml")]);
    for (dir, members) in [(production, "a=NET.1,b=NET.2,c=NET.3"), (staging, "a=NET.4,x=NET.5")] {
        let members = members.replace("NET", &format!("127.{high}.{low}"));
        let init = program(dir).args(["cluster", "init", "--members", &members, "--etcd", &endpoint]);
        ensure!(init.run(WAIT_TIMEOUT).await?.status.success());
        members.split(',').try_for_each(|member| install_in_place(dir, &member[..1]).map(drop))?;
    }
    let wait_for = async |dir: &Path, name: &str, command: &str, expected: &str| {
        eventually(WAIT_TIMEOUT, expected, async || {
            let output = on(dir, name).arg(command).run(WAIT_TIMEOUT).await?;
            ensure!(output.stdout.contains(expected) || output.stderr.contains(expected), "{output:?}");
            Ok(())
        })
        .await
    };
    // Production begins without c, which is the last table of each file.
    let file = |name: &str| production.join(format!("cluster/{name}/conf.d/cluster.toml"));
    let whole = fs::read_to_string(file("a"))?;
    let mut running = Vec::new();
    for name in ["a", "b"] {
        let text = fs::read_to_string(file(name))?.replace("vantages = 2", "vantages = 1");
        fs::write(file(name), text.split_once("[members.\"c\"]").context("its table")?.0)?;
        running.push(on(production, name).arg("run").start()?);
    }
    wait_for(production, "a", "members", " leads ").await?;

    for (dir, name) in [(staging, "a"), (staging, "x"), (production, "c")] {
        running.push(on(dir, name).arg("run").start()?);
        wait_for(dir, name, "pause", "/failoverd-a").await?;
        wait_for(dir, name, "members", "There is no leader").await?;
    }
    let status = on(production, "a").args(["status", "--json"]).run(WAIT_TIMEOUT).await?;
    let status: serde_json::Value = serde_json::from_str(&status.stdout)?;
    ensure!(status["paused_by"].is_null(), "{status}");
    let keys = etcd.ctl(&["get", "--prefix", "--keys-only", "/failoverd/members/"]).await?;
    ensure!(keys.split_whitespace().eq(["/failoverd/members/a", "/failoverd/members/b"]), "{keys}");

    ensure!(running[0].terminate(WAIT_TIMEOUT).await?.success());
    fs::write(file("a"), whole)?;
    running[0] = on(production, "a").arg("run").start()?;
    eventually(WAIT_TIMEOUT, "the new member to forward a command", async || {
        let output = on(production, "c").arg("pause").run(WAIT_TIMEOUT).await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    })
    .await
}

/// Adapts the files that `cluster init` wrote for a member to run in place, and returns their directory.
fn install_in_place(dir: &Path, name: &str) -> Result<String> {
    let member_dir = dir.join("cluster").join(name).display().to_string();
    fs::write(format!("{member_dir}/conf.d/cluster.toml"), read_relocated(&member_dir, "conf.d/cluster.toml")?)?;
    let common = format!(
        "[daemon]\nstate = \"sqlite:{member_dir}/state.db\"\nsocket = \"{member_dir}/sock\"\n[metrics]\nlisten = \"\"\n[etcd]\nlocal = \"{member_dir}/member.db\"\n"
    );
    fs::write(format!("{member_dir}/failoverd.toml"), common)?;
    Ok(member_dir)
}

fn read_relocated(member_dir: &str, file: &str) -> Result<String> {
    Ok(fs::read_to_string(format!("{member_dir}/{file}"))?
        .replace("/etc/failoverd", member_dir)
        .replace("/var/lib", member_dir))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_new_disk_gets_records_trimmed_from_etcd() -> Result<()> {
    let mut cluster = prepare_cluster(&[]).await?;
    cluster.set_env("FAILOVERD__ETCD__KEEP_RECORDS", "5");
    let leader = cluster.start().await?;
    for _ in 0..250 {
        cluster.member(leader).client.command(&kernel::Command::Resume).await?;
    }
    let new = (leader + 1) % 3;
    for is_replaced in [false, true] {
        if is_replaced {
            cluster.kill9(new);
            for suffix in ["", "-wal", "-shm"] {
                drop(fs::remove_file(format!("{}{suffix}", cluster.local_db(new).display())));
            }
            cluster.start_member(new, None)?;
        }
        eventually(WAIT_TIMEOUT, "whole copies, and five records in etcd", async || {
            ensure!(cluster.records(new)? == cluster.records(leader)?, "the copy is not whole");
            let keys = cluster.etcd.ctl(&["get", "--prefix", "--keys-only", "/shop/journal/"]).await?;
            ensure!(keys.split_whitespace().count() == 5, "{keys}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_or_duplicate_member_never_becomes_leader() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let dead = (leader + 1) % 3;
    cluster.kill9(dead);
    let refused = cluster.command(leader, &["hand-over", MEMBER_NAMES[dead]]).run(WAIT_TIMEOUT).await?;
    ensure!(refused.status.code() == Some(3) && refused.stderr.contains("does not answer"), "{refused:?}");

    let listen = format!("FAILOVERD__MEMBERS__{}__LISTEN", MEMBER_NAMES[leader].to_uppercase());
    let duplicate = cluster.command(leader, &["run"]).env(listen, format!("127.0.0.1:{}", port()?));
    let _twin = duplicate
        .env("FAILOVERD__DAEMON__SOCKET", cluster.dir().join("twin.sock"))
        .env("FAILOVERD__ETCD__LOCAL", cluster.dir().join("twin.db"))
        .start()?;
    wait_for_notice(&cluster, "give each machine its own `daemon.name`").await?;
    ensure!(cluster.wait_for_leader().await? == leader);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_leader_is_not_named_while_none_leads() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    (0..3).for_each(|member| cluster.kill9(member));
    cluster.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    for member in 0..2 {
        cluster.start_member(member, None)?;
    }
    for member in 0..2 {
        let has_trouble = |status: &kernel::report::view::StatusView| {
            ensure!(status.members.as_ref().is_some_and(|members| members.trouble.is_some()));
            Ok(())
        };
        cluster.wait_for_status(member, "the empty store to be reported", has_trouble).await?;
        let view = cluster.membership(member).await?;
        ensure!(view.leader.is_none() && view.members.iter().all(|member| !member.leads), "{view:?}");
    }
    cluster.start_member(2, None)?;
    cluster.wait_for_leader().await.map(drop)
}

#[tokio::test]
async fn cluster_init_keeps_a_ca_that_agents_trust() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let init = "cluster init --members a=x,b=y,c=z --ca trusted";
    for (line, code) in [(init, 2), ("certs init --folder trusted", 0), (init, 0)] {
        let program = Failoverd::new(env!("CARGO_BIN_EXE_failoverd")).dir(dir.path());
        let output = program.args(line.split(' ')).run(WAIT_TIMEOUT).await?;
        ensure!(output.status.code() == Some(code), "{line}: {output:?}");
    }
    let read = |file| fs::read_to_string(dir.path().join(file));
    assert_eq!(read("cluster/a/tls/ca.pem")?, read("trusted/ca.pem")?);
    assert_ne!(read("cluster/a/etcd/ca.crt")?, read("trusted/ca.pem")?, "an agent must not write to the journal");
    Ok(())
}
