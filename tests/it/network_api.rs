//! Tests identities, limits, proxies and the generated client on a real daemon. The tests themselves are in `tests/api`.

use std::time::Duration;

use anyhow::Result;

use fleet::{child, port, scratch_dir, venv_bin};

/// Runs a test, and gives it `port_count` free ports.
async fn run_python_test(test: &str, port_count: usize) -> Result<()> {
    run_python_test_with(test, port_count, &[]).await
}

async fn run_python_test_with(test: &str, port_count: usize, environment: &[(&str, &str)]) -> Result<()> {
    let dir = scratch_dir("api")?;
    let mut python = std::process::Command::new(venv_bin("python3")?);
    python.arg("-B").arg(format!("{}/tests/api/{test}.py", env!("CARGO_MANIFEST_DIR")));
    for _ in 0..port_count {
        python.arg(port()?.to_string());
    }
    python.env("FAILOVERD", env!("CARGO_BIN_EXE_failoverd")).env("TMPDIR", dir.path());
    python.envs(environment.iter().copied());
    child::run(python, Duration::from_secs(300)).await.map(drop)
}

#[tokio::test]
async fn two_approvers_are_two_people() -> Result<()> {
    run_python_test("two_people", 2).await
}

#[tokio::test]
async fn revocation_and_sign_out_reach_all_members() -> Result<()> {
    run_python_test("members", 11).await
}

#[tokio::test]
async fn identity_provider_recipes_work_with_documented_claims() -> Result<()> {
    run_python_test("providers", 2).await
}

#[tokio::test]
async fn viewers_and_broken_scripts_lock_no_approver_out() -> Result<()> {
    run_python_test("lockout", 2).await
}

#[tokio::test]
async fn nginx_recipe_serves_the_console_under_a_prefix() -> Result<()> {
    run_python_test("nginx", 3).await
}

#[tokio::test]
async fn generated_client_reads_every_route_and_sends_commands() -> Result<()> {
    run_python_test("generated_client", 2).await
}

#[tokio::test]
async fn pages_views_and_panels_speak_of_services_through_a_regions_cycle() -> Result<()> {
    run_python_test_with("cycle", 10, &[("MODE", "approve")]).await
}

#[tokio::test]
async fn automatic_cycle_of_a_region_has_three_pages() -> Result<()> {
    run_python_test_with("cycle", 10, &[("MODE", "auto")]).await
}

#[tokio::test]
async fn dashboard_and_alerts_follow_a_failover() -> Result<()> {
    run_python_test("monitoring", 2).await
}
