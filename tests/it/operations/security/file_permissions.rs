//! Files that other users can write are rejected at startup and on reload, with the command that fixes them.

use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};

fn set_mode(path: &Path, mode: u32) -> Result<()> {
    Ok(std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?)
}

async fn setup() -> Result<Shop> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let secret = shop.dir().join("secrets/token");
    std::fs::create_dir(shop.dir().join("secrets"))?;
    std::fs::write(&secret, "hook-token\n")?;
    set_mode(&secret, 0o600)?;
    let extra_config = format!(
        "[notify.second]\nwebhook = {{ url = \"HOOKS/second\", headers = {{ authorization = {{ file = \"{}\" }} }} }}\n",
        secret.display()
    );
    shop.configure(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() })?;
    Ok(shop)
}

#[tokio::test]
async fn world_writable_files_block_start_and_reload() -> Result<()> {
    let shop = setup().await?;
    let secret = shop.dir().join("secrets/token");
    let state = shop.dir().join("state");
    for (path, good, bad) in [
        (shop.config(), 0o644, 0o646),
        (secret.clone(), 0o600, 0o622),
        (state, 0o700, 0o777),
        (shop.dir().join("secrets"), 0o755, 0o777),
    ] {
        set_mode(&path, bad)?;
        let display_path = path.display().to_string();
        for subcommand in ["check", "run"] {
            let output = shop.run(&[subcommand]).await?;
            ensure!(output.status.code() == Some(2), "{subcommand} {display_path}: {output:?}");
            // Undo the line wrapping of the diagnostic.
            let message = [output.stdout, output.stderr].concat();
            let words = message.split_whitespace().filter(|word| *word != "│");
            let message = words.collect::<Vec<_>>().join(" ");
            assert_contains(&message, &["writable_by_all", &format!("(mode {bad:04o}, uid 0)"), "chmod "]);
        }
        set_mode(&path, good)?;
    }
    let mut daemon = shop.start().await?;
    set_mode(&secret, 0o666)?;
    daemon.reload(SOON, "was not reloaded").await?;
    assert_contains(&daemon.stderr(), &["everybody may write it", &format!("chmod 0600 {}", secret.display())]);
    set_mode(&secret, 0o600)?;
    daemon.reload(SOON, "configuration reloaded").await?;
    // A full disk can leave an empty file, which is valid but would monitor nothing.
    std::fs::write(shop.config(), "")?;
    daemon.reload(SOON, "has become empty").await?;
    stop(&mut daemon).await
}

/// A `ConfigMap` in a pod is mounted like this: its directory has mode 2777 but is read-only.
#[tokio::test]
async fn read_only_mount_is_accepted_despite_mode() -> Result<()> {
    let shop = setup().await?;
    let secrets = shop.dir().join("secrets");
    set_mode(&secrets, 0o2777)?;
    let check = |mount: String| {
        let script = format!("set -e; {mount}exec \"$0\" check --config \"$1\"");
        let mut command = Command::new("unshare");
        command.args(["-m", "sh", "-c", &script]).arg(env!("CARGO_BIN_EXE_failoverd")).arg(shop.config()).output()
    };
    let mount_point = secrets.display();
    let refused = check(String::new())?;
    ensure!(refused.status.code() == Some(2), "{refused:?}");
    let accepted =
        check(format!("mount --bind {mount_point} {mount_point}; mount -o remount,bind,ro {mount_point}; "))?;
    ensure!(accepted.status.success(), "{accepted:?}");
    Ok(())
}

/// A file's owner can write it. `check` only warns, because it may run as another user than the daemon.
#[tokio::test]
async fn foreign_owner_fails_run_and_warns_in_check() -> Result<()> {
    let shop = setup().await?;
    chown(shop.config(), Some(4242), None)?;
    let output = shop.run(&["run"]).await?;
    ensure!(output.status.code() == Some(2), "{output:?}");
    assert_contains(&output.stderr, &["foreign_owner", "belongs to uid 4242", "chown -h root"]);
    let diagnostics = shop.run_json(&["check"]).await?["faults"].clone();
    ensure!(diagnostics[0]["code"] == "foreign_owner" && diagnostics[0]["level"] == "warning", "{diagnostics:#}");
    Ok(())
}
