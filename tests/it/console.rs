//! The console and the API over the network, with a real browser, a certified identity provider, and the validators of
//! OpenAPI and CloudEvents. They are Node programs, and so are the tests: `tests/console`.

use std::time::Duration;

use anyhow::Result;

use crate::fleet::{child, port, scratch_dir};

async fn node(test: &str, arguments: &[&str]) -> Result<()> {
    let dir = scratch_dir("console")?;
    let mut node = std::process::Command::new("node");
    node.arg(format!("{}/tests/console/{test}.mjs", env!("CARGO_MANIFEST_DIR"))).args(arguments);
    node.env("FAILOVERD", env!("CARGO_BIN_EXE_failoverd")).env("TMPDIR", dir.path()).env("PORT", port()?.to_string());
    child::run(node, Duration::from_secs(300)).await.map(drop)
}

#[tokio::test]
async fn in_a_browser_on_a_desktop_signed_in_at_the_provider() -> Result<()> {
    node("outage", &["desktop", "provider"]).await
}

#[tokio::test]
async fn in_a_browser_on_a_phone_by_a_link_while_the_provider_is_down() -> Result<()> {
    node("outage", &["phone", "link"]).await
}

#[tokio::test]
async fn in_a_browser_only_who_may_and_only_what_was_shown() -> Result<()> {
    node("guards", &[]).await
}

#[tokio::test]
async fn programs_use_the_api_over_tls() -> Result<()> {
    node("api", &[]).await
}

#[tokio::test]
async fn in_a_browser_a_loss_above_the_rpo_is_accepted_by_typing_it() -> Result<()> {
    node("loss", &[&port()?.to_string(), &port()?.to_string()]).await
}
