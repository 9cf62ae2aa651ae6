//! Startup failures and their error messages.

use std::os::unix::net::UnixListener;

use anyhow::Result;
use kernel::model::RunResult;

use crate::operations::shop::{BINARY, SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::process::Failoverd;

/// Returns the message of the last error in the log.
fn last_error(stderr: &str) -> String {
    let lines = stderr.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let mut errors = lines.filter(|line| line["level"] == "ERROR");
    errors.next_back().and_then(|line| line["message"].as_str().map(str::to_owned)).unwrap_or_default()
}

#[tokio::test]
async fn second_daemon_reports_pid_of_first() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut first = shop.start().await?;
    let other = shop.dir().join("other.sock");
    let second = shop.command(&["run", "--socket", &other.display().to_string()]).run(SOON).await?;
    assert_eq!(second.status.code(), Some(1), "{second:?}");
    assert_contains(&last_error(&second.stderr), &["state.db", &format!("pid {}", first.pid())]);
    assert!(first.is_running() && shop.socket().exists() && !other.exists());
    // A killed daemon leaves nothing that needs manual cleanup.
    first.kill9();
    let restarted = shop.start().await?;
    assert_contains(&restarted.stderr(), &["the last daemon on this state did not exit cleanly"]);
    Ok(())
}

#[tokio::test]
async fn unwritable_state_reports_required_permission() -> Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let shop = Shop::open(ShopOptions::default()).await?;
    let set_mode =
        |path: std::path::PathBuf, mode| std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode));
    set_mode(shop.dir().to_owned(), 0o755)?;
    set_mode(shop.dir().join("state"), 0o555)?;
    // Nothing is read-only for root.
    let mut command = match rustix::process::geteuid().is_root() {
        true => Failoverd::as_nobody(BINARY),
        false => Failoverd::new(BINARY),
    };
    command = command.args(["run", "--config"]).arg(shop.config());
    let output = command.run(SOON).await?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_contains(&last_error(&output.stderr), &["state", "must be writable for the user that runs failoverd"]);
    Ok(())
}

/// S12: corruption in the middle of the journal stops the daemon, which names the record.
#[tokio::test]
async fn tampered_state_prevents_start() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    stop(&mut daemon).await?;
    let bytes = std::fs::read(shop.state())?;
    let records = shop.journal()?;
    let intent = records
        .iter()
        .find(|record| serde_json::to_string(&record.entry).is_ok_and(|text| text.contains("step_intent")));
    let seq = intent.map_or(0, |record| record.seq);
    // Corrupt every copy, including older pages that SQLite left behind.
    let needle = b"{\"kind\":\"step_intent\"";
    let mut broken = bytes.clone();
    let offsets: Vec<usize> = (0..bytes.len() - needle.len()).filter(|at| bytes[*at..].starts_with(needle)).collect();
    assert!(!offsets.is_empty(), "the intent is not in the file");
    for at in offsets {
        broken[at + needle.len() - 3] ^= 1;
    }
    std::fs::write(shop.state(), broken)?;
    let output = shop.command(&["run"]).run(SOON).await?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_contains(&last_error(&output.stderr), &["state.db", &format!("record {seq}")]);
    // Restoring the original bytes makes the state valid again.
    std::fs::write(shop.state(), bytes)?;
    shop.heal_api();
    shop.start().await.map(drop)
}

#[tokio::test]
async fn occupied_socket_path_is_not_removed() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let listener = UnixListener::bind(shop.socket())?;
    let output = shop.command(&["run"]).run(SOON).await?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_contains(
        &last_error(&output.stderr),
        &["failoverd.sock is in use by", &format!("process {}", std::process::id())],
    );
    // A stale socket without a listener is replaced.
    drop(listener);
    assert!(shop.socket().exists());
    stop(&mut shop.start().await?).await?;
    std::fs::write(shop.socket(), "a letter")?;
    let output = shop.command(&["run"]).run(SOON).await?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_contains(&last_error(&output.stderr), &["is a file, not a socket, and is left alone"]);
    assert_eq!(std::fs::read_to_string(shop.socket())?, "a letter");
    Ok(())
}

#[tokio::test]
async fn metrics_port_in_use_is_reported() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let _taken = std::net::TcpListener::bind(shop.metrics())?;
    let output = shop.command(&["run"]).run(SOON).await?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_contains(&last_error(&output.stderr), &[&shop.metrics(), "metrics.listen"]);
    assert!(!shop.socket().exists(), "the socket of a daemon that did not start is left behind");
    Ok(())
}
