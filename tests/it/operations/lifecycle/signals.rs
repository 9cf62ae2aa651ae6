//! Signal handling.

use anyhow::Result;
use kernel::model::{Applied, JournalEntry, RunResult};
use kernel::report::view::StepStateView;
use rustix::process::Signal;

use crate::operations::shop::{PLAN, SOON, Shop, ShopOptions, assert_contains, step_state, stop};

#[tokio::test]
async fn hup_applies_valid_config_and_rejects_invalid() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    let before = shop.client()?.status().await?;
    let extra_config = "[probes.extra]\nhttp = { url = \"HOOKS/health\" }\n";
    shop.configure(ShopOptions { extra_config, ..ShopOptions::default() })?;
    daemon.signal(Signal::HUP)?;
    let after = shop
        .wait_for_status("the new probe up", |status| {
            status.probes.len() == 3 && status.probes.iter().all(|probe| probe.health == kernel::model::Health::Up)
        })
        .await?;
    let since = |status: &kernel::report::view::StatusView| status.probes[0].since.map(|at| at.0 / 10);
    assert_eq!(after.probes[0].name.as_str(), "api");
    // The probe kept its vote. Allow for the engine's millisecond clock resolution.
    assert!(since(&after).zip(since(&before)).is_some_and(|(a, b)| (a - b).abs() <= 1), "{after:?}\n{before:?}");

    shop.configure(ShopOptions {
        extra_config: "[probes.extra]\nhttp = { ulr = \"HOOKS/health\" }\n",
        ..ShopOptions::default()
    })?;
    let line = std::fs::read_to_string(shop.config())?.lines().position(|line| line.contains("ulr")).unwrap_or(0) + 1;
    daemon.reload(SOON, "was not reloaded, the old one stays in use").await?;
    assert_contains(&daemon.stderr(), &[&format!("failoverd.toml:{line}:"), "ulr"]);
    assert_eq!(shop.client()?.status().await?.probes.len(), 3);
    let (_, metrics) = shop.get("/metrics").await?;
    assert_contains(
        &metrics,
        &["config_reloads_total{result=\"refused\"} 1", "config_reloads_total{result=\"taken\"} 1"],
    );
    shop.configure(ShopOptions::default())?;
    daemon.signal(Signal::HUP)?;
    shop.wait_for_status("the probe gone", |status| status.probes.len() == 2).await?;
    stop(&mut daemon).await
}

/// S9: a run's plan is pinned, and edits apply to the next run.
#[tokio::test]
async fn reload_does_not_affect_active_run() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    shop.hooks.hold("/prepare");
    shop.break_api();
    shop.wait_for_step("prepare", StepStateView::Applying).await?;
    shop.configure(ShopOptions { plan: &PLAN.replace("/switch", "/other"), ..ShopOptions::default() })?;
    daemon.reload(SOON, "configuration reloaded").await?;
    shop.hooks.release("/prepare");
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert_eq!((shop.hooks.request_count_for("/switch"), shop.hooks.request_count_for("/other")), (1, 0));
    Ok(())
}

#[tokio::test]
async fn usr1_runs_only_the_manual_scenario() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    daemon.signal(Signal::USR1)?;
    daemon.wait_log(SOON, "SIGUSR1: daemon.manual_scenario is not set").await?;
    let options = ShopOptions { daemon: "manual_scenario = \"outage\"", ..ShopOptions::default() };
    shop.configure(options)?;
    daemon.reload(SOON, "configuration reloaded").await?;
    assert_eq!(shop.client()?.runs().await?.len(), 0);
    daemon.signal(Signal::USR1)?;
    let run = shop.wait_for_run_end().await?;
    assert_eq!((run.trigger.as_str(), run.result), ("by hand: signal SIGUSR1", Some(RunResult::Done)));
    shop.run_ok(&["pause"]).await?;
    daemon.signal(Signal::USR1)?;
    daemon.wait_log(SOON, "SIGUSR1: refused: paused by root").await?;
    let commands = shop.commands()?;
    let by_signal: Vec<&str> =
        commands.iter().filter(|(by, ..)| by == "signal SIGUSR1").map(|(.., result)| result.as_str()).collect();
    assert_eq!(by_signal.len(), 3, "{commands:?}");
    assert!(by_signal[0].starts_with("refused") && by_signal[2].starts_with("refused: paused"), "{by_signal:?}");
    Ok(())
}

#[tokio::test]
async fn usr2_pauses_and_resumes() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    daemon.signal(Signal::USR2)?;
    shop.wait_for_status("the pause", |status| status.paused_by.as_deref() == Some("signal SIGUSR2")).await?;
    shop.break_api();
    shop.wait_for_notice("is blocked: paused by signal SIGUSR2").await?;
    assert_eq!(shop.hooks.request_count(), 0);
    daemon.signal(Signal::USR2)?;
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    // Ctrl-C stops the daemon like TERM.
    daemon.signal(Signal::INT)?;
    assert!(daemon.wait_exit(SOON).await?.success());
    assert!(!shop.socket().exists(), "the socket is left behind");
    Ok(())
}

/// On TERM during a step, the daemon waits for the call in flight and journals it. The next start resumes the run.
#[tokio::test]
async fn term_during_step_resumes_after_restart() -> Result<()> {
    // The grace period far exceeds the test's timeout, so the exit is caused by the journaled outcome.
    let shop = Shop::open(ShopOptions { daemon: "shutdown_grace = \"10m\"", ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.hooks.hold("/prepare");
    shop.break_api();
    let run = shop.wait_for_step("prepare", StepStateView::Applying).await?;
    daemon.signal(Signal::TERM)?;
    daemon.wait_log(SOON, "an active run continues after the next start").await?;
    assert!(daemon.is_running(), "it waits for the call that is out");
    shop.hooks.release("/prepare");
    assert!(daemon.wait_exit(SOON).await?.success());
    let applied = shop.journal()?.into_iter().any(|record| {
        matches!(record.entry, JournalEntry::StepApplied { step, outcome, .. }
            if step.as_str() == "prepare" && matches!(outcome, Applied::Accepted { .. }))
    });
    assert!(applied, "the outcome was not written down");
    assert_eq!(shop.hooks.request_count_for("/switch"), 0, "a step was begun while it ended");

    let _daemon = shop.start_unchecked().await?;
    let after = shop.wait_for_run_end().await?;
    assert_eq!((after.id, after.result), (run.id, Some(RunResult::Done)));
    assert_eq!((shop.hooks.request_count_for("/prepare"), shop.hooks.request_count_for("/switch")), (1, 1));
    shop.wait_for_notice("continues after a restart").await
}

/// If the grace period ends before the call does, the daemon exits anyway and the call's outcome is unknown.
#[tokio::test]
async fn term_does_not_wait_longer_than_its_grace() -> Result<()> {
    let non_idempotent = PLAN.replace("\"HOOKS/prepare\", idempotent = true", "\"HOOKS/prepare\", idempotent = false");
    let options = ShopOptions { daemon: "shutdown_grace = \"300ms\"", plan: &non_idempotent, ..ShopOptions::default() };
    let shop = Shop::open(options).await?;
    let mut daemon = shop.start().await?;
    shop.hooks.hold("/prepare");
    shop.break_api();
    shop.wait_for_step("prepare", StepStateView::Applying).await?;
    stop(&mut daemon).await?;
    shop.hooks.release("/prepare");
    let _daemon = shop.start_unchecked().await?;
    let run = shop.wait_for_step("prepare", StepStateView::Parked).await?;
    assert_contains(&run.steps[0].detail, &["not known whether it was done", "must not be done twice"]);
    assert_eq!(step_state(&run, "switch"), Some(StepStateView::Pending));
    assert_eq!(shop.hooks.request_count_for("/prepare"), 1);
    Ok(())
}

/// A second TERM skips the grace period.
#[tokio::test]
async fn a_second_term_does_not_wait() -> Result<()> {
    let shop = Shop::open(ShopOptions { daemon: "shutdown_grace = \"10m\"", ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.hooks.hold("/prepare");
    shop.break_api();
    shop.wait_for_step("prepare", StepStateView::Applying).await?;
    daemon.signal(Signal::TERM)?;
    daemon.wait_log(SOON, "an active run continues after the next start").await?;
    assert_contains(&shop.run_failing(3, &["failover", "outage", "--yes"]).await?, &["is active"]);
    daemon.signal(Signal::TERM)?;
    assert!(daemon.wait_exit(SOON).await?.success());
    assert_contains(&daemon.stderr(), &["second termination signal"]);
    Ok(())
}

#[tokio::test]
async fn signals_during_the_start_wait_or_are_refused() -> Result<()> {
    let shop = Shop::open(ShopOptions { daemon: "manual_scenario = \"outage\"", ..ShopOptions::default() }).await?;
    let mut daemon = shop.command(&["run"]).start()?;
    // The handlers come first, and the runtime's threads only after the configuration is loaded.
    fleet::eventually(SOON, "the handlers", async || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", daemon.pid()))?;
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap_or_default();
        anyhow::ensure!(u64::from_str_radix(caught.trim(), 16)? & 1 << (Signal::USR2.as_raw() - 1) != 0);
        Ok(())
    })
    .await?;
    daemon.signal(Signal::STOP)?;
    let is_starting = !shop.socket().exists();
    daemon.signal(Signal::HUP)?;
    if is_starting {
        daemon.signal(Signal::USR1)?;
    }
    daemon.signal(Signal::CONT)?;
    daemon.wait_log(SOON, "configuration reloaded").await?;
    assert_eq!(daemon.stderr().contains("SIGUSR1: it came while the daemon was starting"), is_starting);
    assert!(shop.client()?.runs().await?.is_empty());
    stop(&mut daemon).await
}

#[tokio::test]
async fn as_process_one_it_reaps_orphans_and_passes_signals_on() -> Result<()> {
    let extra_config =
        "[probes.slow]\nexec.command = ['/bin/sh', '-c', 'sleep 30 | cat']\ninterval = '300ms'\ntimeout = '100ms'\n";
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let unshare = fleet::process::Failoverd::new("unshare").args(["-pf", "--mount-proc", "--kill-child"]);
    let mut outer = unshare.args([env!("CARGO_BIN_EXE_failoverd"), "run", "--config"]).arg(shop.config()).start()?;
    fleet::eventually(SOON, "ten timeouts", async || {
        let metrics = shop.get("/metrics").await?.1;
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("failoverd_probe_duration_seconds_count{probe=\"slow\"} "));
        anyhow::ensure!(count.unwrap_or("0").parse::<u32>()? >= 10);
        Ok(())
    })
    .await?;
    let children = |pid: i32| -> Result<Vec<i32>> {
        let list = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
        Ok(list.split_whitespace().flat_map(str::parse).collect())
    };
    let first = children(outer.pid())?[0];
    assert!(children(first)?.len() < 6, "{:?}", children(first)?);
    let send =
        |pid, signal| rustix::process::kill_process(rustix::process::Pid::from_raw(pid).expect("a process"), signal);
    // The daemon is the oldest child. It has handled its signal before process 1 gets the same one.
    let daemon = children(first)?[0];
    send(daemon, Signal::USR2)?;
    shop.wait_for_status("the pause", |status| status.paused_by.is_some()).await?;
    send(first, Signal::USR2)?;
    // Process 1 passes signals on in order, so the refusal comes after the copy.
    send(first, Signal::USR1)?;
    outer.wait_log(SOON, "SIGUSR1: daemon.manual_scenario is not set").await?;
    assert!(shop.client()?.status().await?.paused_by.is_some(), "one signal to each process counts once");
    send(first, Signal::USR2)?;
    shop.wait_for_status("the end of the pause", |status| status.paused_by.is_none()).await?;
    send(first, Signal::TERM)?;
    assert!(outer.wait_exit(SOON).await?.success());
    assert!(!shop.socket().exists(), "it has shut down in order");
    Ok(())
}

#[tokio::test]
async fn removed_socket_is_bound_again_unless_another_process_has_it() -> Result<()> {
    use std::os::unix::fs::PermissionsExt;

    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    let theirs = shop.dir().join("theirs.sock");
    let listener = std::os::unix::net::UnixListener::bind(&theirs)?;
    std::fs::rename(&theirs, shop.socket())?;
    daemon.wait_log(SOON, "this daemon has lost its socket").await?;
    drop(listener);
    daemon.wait_log(SOON, "is bound again").await?;
    assert_eq!(shop.socket().metadata()?.permissions().mode() & 0o777, 0o666);
    shop.run_ok(&["status"]).await?;
    stop(&mut daemon).await?;
    assert!(!shop.socket().exists());
    Ok(())
}

#[tokio::test]
async fn alert_only_flag_is_named_and_no_mode_is_stored() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _daemon = shop.wait_until_up(shop.command(&["run", "--alert-only"]).start()?).await?;
    for command in [&["mode", "approve"][..], &["failover", "outage", "--yes"], &["status"]] {
        let output = shop.run(command).await?;
        assert_contains(&(output.stdout + &output.stderr), &["--alert-only"]);
    }
    assert!(shop.journal()?.iter().all(|record| !matches!(record.entry, JournalEntry::ModeSet { .. })));
    Ok(())
}
