//! Tests the console and the API over the network, with a real browser, a certified identity provider, and the OpenAPI
//! and CloudEvents validators. These are Node programs, so the tests themselves are in `tests/console`.

use std::time::Duration;

use anyhow::Result;

use crate::fleet::{child, port, scratch_dir};

async fn run_node_test(test: &str, arguments: &[&str]) -> Result<()> {
    let dir = scratch_dir("console")?;
    let mut node = std::process::Command::new("node");
    node.arg(format!("{}/tests/console/{test}.mjs", env!("CARGO_MANIFEST_DIR"))).args(arguments);
    node.env("FAILOVERD", env!("CARGO_BIN_EXE_failoverd")).env("TMPDIR", dir.path()).env("PORT", port()?.to_string());
    child::run(node, Duration::from_secs(300)).await.map(drop)
}

#[tokio::test]
async fn desktop_sign_in_with_identity_provider_in_a_browser() -> Result<()> {
    run_node_test("outage", &["desktop", "provider"]).await
}

#[tokio::test]
async fn phone_link_works_without_identity_provider_in_a_browser() -> Result<()> {
    run_node_test("outage", &["phone", "link"]).await
}

#[tokio::test]
async fn approval_guards_are_enforced_in_a_browser() -> Result<()> {
    run_node_test("guards", &[]).await
}

#[tokio::test]
async fn api_is_served_over_tls() -> Result<()> {
    run_node_test("api", &[]).await
}

#[tokio::test]
async fn loss_above_rpo_needs_typed_confirmation_in_a_browser() -> Result<()> {
    run_node_test("loss", &[&port()?.to_string(), &port()?.to_string()]).await
}
