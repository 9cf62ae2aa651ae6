//! Tests the console and the API over the network, with a real browser, a certified identity provider, and the OpenAPI
//! and CloudEvents validators. These are Node programs, so the tests themselves are in `tests/console`.

use std::time::Duration;

use anyhow::Result;

use fleet::{child, port, scratch_dir};

async fn run_node_test(test: &str, arguments: &[&str]) -> Result<()> {
    let dir = scratch_dir("console")?;
    let mut node = std::process::Command::new("node");
    node.arg(format!("{}/tests/console/{test}.mjs", env!("CARGO_MANIFEST_DIR"))).args(arguments);
    node.env("FAILOVERD", env!("CARGO_BIN_EXE_failoverd")).env("TMPDIR", dir.path()).env("PORT", port()?.to_string());
    child::run(node, Duration::from_secs(600)).await.map(drop)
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
async fn region_of_12_on_phone_by_link_in_a_browser() -> Result<()> {
    run_node_test("region", &["12", "phone", "link"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_12_on_phone_signed_in_in_a_browser() -> Result<()> {
    run_node_test("region", &["12", "phone", "provider"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_12_on_desktop_by_link_in_a_browser() -> Result<()> {
    run_node_test("region", &["12", "desktop", "link"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_12_on_desktop_signed_in_in_a_browser() -> Result<()> {
    run_node_test("region", &["12", "desktop", "provider"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_300_on_phone_by_link_in_a_browser() -> Result<()> {
    run_node_test("region", &["300", "phone", "link"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_300_on_phone_signed_in_in_a_browser() -> Result<()> {
    run_node_test("region", &["300", "phone", "provider"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_300_on_desktop_by_link_in_a_browser() -> Result<()> {
    run_node_test("region", &["300", "desktop", "link"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn region_of_300_on_desktop_signed_in_in_a_browser() -> Result<()> {
    run_node_test("region", &["300", "desktop", "provider"]).await
}

#[tokio::test]
async fn switchover_and_reprotect_by_buttons_in_a_browser() -> Result<()> {
    run_node_test("moves", &[&port()?.to_string(), &port()?.to_string()]).await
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

/// Runs a test on the twelve services of `declared.mjs`, which needs seven ports.
async fn run_with_declared_services(name: &str, arguments: &[&str]) -> Result<()> {
    let ports = (0..7).map(|_| Ok(port()?.to_string())).collect::<Result<Vec<_>>>()?;
    let arguments: Vec<&str> = arguments.iter().copied().chain(ports.iter().map(String::as_str)).collect();
    run_node_test(name, &arguments).await
}

#[tokio::test]
async fn two_outages_and_the_way_back_on_phone_in_a_browser() -> Result<()> {
    run_with_declared_services("cycle", &["phone"]).await
}

#[tokio::test]
#[ignore = "make faults"]
async fn two_outages_and_the_way_back_on_desktop_in_a_browser() -> Result<()> {
    run_with_declared_services("cycle", &["desktop"]).await
}

#[tokio::test]
async fn cycle_with_a_worker_and_two_approvers_in_a_browser() -> Result<()> {
    run_with_declared_services("approvers", &[]).await
}

#[tokio::test]
async fn outage_of_twelve_services_needs_few_pages_and_only_their_names() -> Result<()> {
    run_with_declared_services("pages", &[]).await
}
