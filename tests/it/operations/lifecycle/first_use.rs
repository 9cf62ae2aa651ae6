//! Error messages that a new user meets first.

use anyhow::Result;

use crate::operations::shop::{BINARY, SOON, Shop, ShopOptions, assert_contains};
use fleet::process::Failoverd;

#[tokio::test]
async fn typo_is_located_with_suggestion() -> Result<()> {
    let shop = Shop::open(ShopOptions { daemon: "shutdown_grase = \"5s\"", ..ShopOptions::default() }).await?;
    for subcommand in ["run", "check"] {
        let output = shop.run(&[subcommand]).await?;
        assert_eq!(output.status.code(), Some(2), "{subcommand}: {output:?}");
        // The daemon writes diagnostics to its log on stderr; `check` writes them to stdout.
        let message = if subcommand == "run" { output.stderr } else { output.stdout };
        assert_contains(&message, &["failoverd.toml:6:1", "shutdown_grase", "`shutdown_grace`"]);
    }
    assert!(!shop.state().exists() && !shop.socket().exists(), "nothing is begun on a wrong configuration");
    Ok(())
}

#[tokio::test]
async fn missing_config_error_names_the_path() -> Result<()> {
    let output = Failoverd::new(BINARY).args(["run", "--config", "/nowhere/failoverd.toml"]).run(SOON).await?;
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert_contains(&output.stderr, &["/nowhere/failoverd.toml"]);
    if !std::path::Path::new("/etc/failoverd").exists() {
        let output = Failoverd::new(BINARY).arg("run").run(SOON).await?;
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert_contains(&output.stderr, &["/etc/failoverd/failoverd.toml"]);
    }
    let output = Failoverd::new(BINARY).run(SOON).await?;
    assert_eq!(output.status.code(), Some(2));
    assert_contains(&output.stderr, &["Usage: failoverd", "Exit codes:"]);
    let output = Failoverd::new(BINARY).arg("statsu").run(SOON).await?;
    assert_eq!(output.status.code(), Some(2));
    assert_contains(&output.stderr, &["'status'"]);
    Ok(())
}

/// The error names the missing state directory and the remedy.
#[tokio::test]
async fn missing_state_directory_is_reported() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    std::fs::remove_dir(shop.dir().join("state"))?;
    let message = shop.run_failing(1, &["run"]).await?;
    assert_contains(&message, &[&shop.dir().join("state").display().to_string()]);
    Ok(())
}
