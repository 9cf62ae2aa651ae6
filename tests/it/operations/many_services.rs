//! Declared services in one account lose their region and get it back, against the benchmark's double of AWS.

use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

/// Returns the figures of a cycle in which all services were protected, failed over and rejoined.
fn cycle(arguments: &str) -> Result<Value> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/declared/run.py");
    let mut command = Command::new("python3");
    command.args(["-B", script, env!("CARGO_BIN_EXE_failoverd"), "--quick", "--idle=20", "--timeout=180"]);
    let output = command.args(arguments.split(' ')).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stderr, output.stdout].concat()));
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[test]
fn twenty_services_share_their_reads_and_their_pages() -> Result<()> {
    let figures = cycle("20")?;
    // With a call for each probe, these would be 4 and 2.
    for api in ["route53", "billed metrics"] {
        ensure!(figures["idle_calls_per_second"][api].as_f64().unwrap_or_default() <= 1.0, "{api}: {figures}");
    }
    let pages = figures["pages"].to_string();
    ensure!(pages.matches("has returned").count() == 1, "{pages}");
    ensure!(!pages.contains("is unprotected") && !pages.contains("services are unprotected"), "{pages}");
    Ok(())
}

#[test]
fn policy_that_names_each_instance_still_works() -> Result<()> {
    cycle("10 --no-lists").map(drop)
}
