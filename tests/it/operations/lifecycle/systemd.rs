//! Notifications to the service manager, over a real notify socket.

use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use crate::operations::shop::{SOON, Shop, ShopOptions, stop};
use fleet::eventually;
use fleet::process::NotifySocket;

fn count(socket: &mut NotifySocket, line: &str) -> usize {
    socket.received().iter().filter(|message| *message == line).count()
}

async fn wait_for_more_than(socket: &mut NotifySocket, line: &str, than: usize) -> Result<()> {
    eventually(SOON, &format!("more than {than} times {line}"), async || {
        ensure!(count(socket, line) > than, "{:?}", socket.received());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn notifies_systemd_of_each_state_change() -> Result<()> {
    // A short run may fall between two publications of the status.
    let extra_config = "[plans.failover.steps.linger]\nafter = ['verify']\nwait = '4s'";
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let mut socket = NotifySocket::open()?;
    let daemon = shop.command(&["run"]).envs(socket.env()).env("WATCHDOG_USEC", "400000").start()?;
    let mut daemon = shop.wait_until_up(daemon).await?;
    socket.wait_for(SOON, "READY=1").await?;
    let status = socket.wait_for(SOON, "STATUS=watching 2 probes, mode auto, 0 open incidents, no run").await?;
    assert!(!status.is_empty());
    wait_for_more_than(&mut socket, "WATCHDOG=1", 2).await?;

    shop.break_api();
    socket.wait_for(SOON, "STATUS=watching 2 probes, mode auto, 1 open incident, run RUN-").await?;
    let ready = count(&mut socket, "READY=1");
    daemon.signal(Signal::HUP)?;
    socket.wait_for(SOON, "RELOADING=1").await?;
    let at: u64 = socket.wait_for(SOON, "MONOTONIC_USEC=").await?.trim_start_matches("MONOTONIC_USEC=").parse()?;
    assert!(at > 0);
    wait_for_more_than(&mut socket, "READY=1", ready).await?;
    // A rejected reload must also report readiness, because systemd waits for it.
    std::fs::write(shop.config(), "[daemon]\nnmae = \"shop\"\n")?;
    let ready = count(&mut socket, "READY=1");
    daemon.signal(Signal::HUP)?;
    wait_for_more_than(&mut socket, "READY=1", ready).await?;
    daemon.wait_log(SOON, "was not reloaded").await?;
    stop(&mut daemon).await?;
    socket.wait_for(SOON, "STOPPING=1").await?;
    Ok(())
}

/// The event loop sends the watchdog pings, so a stalled daemon sends none.
#[tokio::test]
async fn stalled_daemon_sends_no_watchdog_pings() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut socket = NotifySocket::open()?;
    let daemon = shop.command(&["run"]).envs(socket.env()).env("WATCHDOG_USEC", "400000").start()?;
    let mut daemon = shop.wait_until_up(daemon).await?;
    wait_for_more_than(&mut socket, "WATCHDOG=1", 0).await?;
    daemon.signal(Signal::STOP)?;
    let stat = format!("/proc/{}/stat", daemon.pid());
    eventually(SOON, "the daemon to stand still", async || {
        ensure!(std::fs::read_to_string(&stat)?.contains(") T "), "it runs");
        Ok(())
    })
    .await?;
    let pings = count(&mut socket, "WATCHDOG=1");
    // The absence of pings cannot be polled for, so wait for ten ping intervals.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(count(&mut socket, "WATCHDOG=1"), pings);
    daemon.signal(Signal::CONT)?;
    wait_for_more_than(&mut socket, "WATCHDOG=1", pings).await?;
    // The daemon detected the stall and dropped its votes.
    daemon.wait_log(SOON, "the event loop stood still").await?;
    stop(&mut daemon).await
}

/// A configuration that works in the sandbox of `systemd/failoverd.service`.
const UNIT_CONFIG: &str = r#"
[daemon]
name = "shop"
[defaults.probe]
interval = "200ms"
[probes.metrics]
http = { url = "http://127.0.0.1:9464/healthz" }
[scenarios.outage]
severity = "P0"
when = "metrics is down"
confirm_for = "30s"
rto = "5m"
"#;

/// The script that runs inside the container and prints one result per line.
const CHECK_SCRIPT: &str = r#"
echo booted
failoverd() { /usr/bin/failoverd-under-test "$@"; }
show() { systemctl show failoverd --property="$1" --value; }
until_is() { for _ in $(seq 200); do [ "$(show "$1")" = "$2" ] && return; sleep 0.05; done; }
echo "first: $(show ActiveState), $(show StatusText)"
for _ in $(seq 50); do failoverd status 2>&1 | grep -q 'metrics .* up ' && break; sleep 0.05; done
echo "status: $(failoverd status | grep -o 'metrics.*up')"
echo "owner: $(stat -c '%U %a' /var/lib/failoverd/state.db) $(stat -c '%U %a' /run/failoverd/failoverd.sock)"
systemctl reload failoverd
until_is ActiveState active
echo "reloaded: $(show ActiveState) restarts=$(show NRestarts)"
kill -STOP "$(show MainPID)"
until_is NRestarts 1
until_is ActiveState active
echo "watchdog: $(show ActiveState) restarts=$(show NRestarts)"
systemctl stop failoverd
echo "stopped: $(show ActiveState) $(show Result)"
echo '[demon]' >> /etc/failoverd/failoverd.toml
systemctl start failoverd || true
echo "wrong: $(show ActiveState) exit=$(show ExecMainStatus)"
journalctl --sync || true
journalctl --unit=failoverd --output=cat --no-pager | grep -e 'did not exit cleanly' -e 'demon' -e 'configuration reloaded' | sed 's/^/log: /'
"#;

/// Runs the real daemon under the real unit and a real systemd, in separate namespaces.
#[test]
fn daemon_runs_under_its_unit() -> Result<()> {
    let work = tempfile::tempdir()?;
    std::fs::write(work.path().join("check.sh"), CHECK_SCRIPT)?;
    std::fs::write(work.path().join("failoverd.toml"), UNIT_CONFIG)?;
    let manifest_dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let booted = std::process::Command::new("timeout")
        .args(["--signal=KILL", "90", "sh"])
        .arg(manifest_dir.join("tests/it/systemd_boot.sh"))
        .arg(work.path())
        .arg(manifest_dir.join("systemd"))
        .args([crate::operations::shop::BINARY, "run --config /etc/failoverd/failoverd.toml"])
        .output()?;
    let results = std::fs::read_to_string(work.path().join("said")).unwrap_or_default();
    ensure!(results.starts_with("booted"), "no systemd: {}", String::from_utf8_lossy(&booted.stderr));
    crate::operations::shop::assert_contains(
        &results,
        &[
            "first: active, watching 1 probes, mode approve",
            "status: metrics",
            "owner: failoverd 600 failoverd 666",
            "reloaded: active restarts=0",
            "watchdog: active restarts=1",
            "stopped: inactive success",
            // Only an operator can fix an invalid configuration, so systemd does not restart the daemon.
            "wrong: failed exit=2",
            "configuration reloaded",
            "the last daemon on this state did not exit cleanly",
            "unknown key `demon`",
        ],
    );
    Ok(())
}
