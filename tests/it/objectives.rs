//! Snapshot tests for the report, matrix and replay that a failover or drill of the examples produces. Times, ports,
//! checksums and dated ids are normalized.

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::fixture::DaemonFixture;
use fleet::daemon::{WAIT_TIMEOUT, is_finished_or_stopped};
use fleet::process::ProcessOutput;

/// Patterns that differ between runs, with their placeholders.
const VOLATILE_PATTERNS: &[(&str, &str)] = &[
    (r"(INC|RUN)-\d{8}-\d{3}", "$1-DAY-NNN"),
    (r"\d{4}-\d{2}-\d{2}[T ]\d{2}:\d{2}:\d{2}(\.\d+)?( UTC|Z)?", "TIME"),
    (r"\d{4}-\d{2}-\d{2}", "DAY"),
    (r"\d{2}:\d{2}:\d{2}(\.\d+)?", "TIME"),
    (r"\b[0-9a-f]{8,64}\b", "HASH"),
    (r"\b\d+(\.\d+)? ?(ns|µs|us|ms|s|min|m|h|d)\b( \d+(\.\d+)? ?(ms|s|min|m)\b)*", "LONG"),
    (r"\b0s\b", "LONG"),
    (r"[0-9A-F]+/[0-9A-F]+", "LSN"),
    (r"127\.0\.0\.1:\d+", "HERE"),
    (r"/tmp/[^\s|`)]+", "PATH"),
    (r"\(\d+ [a-zA-Z]*B(, \d+ transactions?)?\)", "(WRITES)"),
    (r"-{2,}", "--"),
    (r" {2,}", " "),
];

/// Replaces the volatile parts of `text`, then sorts and deduplicates its lines so that timing does not affect the
/// result.
pub fn normalize(text: &str) -> Result<String> {
    let mut text = text.to_owned();
    for (pattern, placeholder) in VOLATILE_PATTERNS {
        text = Regex::new(pattern)?.replace_all(&text, *placeholder).into_owned();
    }
    let mut lines: Vec<&str> = text.lines().map(str::trim_end).filter(|line| !line.is_empty()).collect();
    lines.sort_unstable();
    lines.dedup();
    Ok(lines.join("\n"))
}

/// Returns a section of a Markdown report, from its heading to the next heading of the same level.
fn section<'a>(report: &'a str, heading: &str) -> Result<&'a str> {
    let start = report.find(&format!("\n## {heading}")).with_context(|| format!("no {heading} in {report}"))? + 1;
    let rest = &report[start..];
    Ok(&rest[..rest[3..].find("\n## ").map_or(rest.len(), |end| end + 3)])
}

fn successful_stdout(output: ProcessOutput) -> Result<String> {
    ensure!(output.status.success(), "{}\n{}{}", output.status, output.stdout, output.stderr);
    Ok(output.stdout)
}

#[tokio::test]
async fn regional_failover_produces_report_matrix_and_replay() -> Result<()> {
    let mut fixture = DaemonFixture::start(&[]).await?;
    let mut daemon = fixture.start_outage().await?;
    let run = daemon.wait_for_run("the failover", is_finished_or_stopped).await?;
    ensure!(run.ended.is_some(), "{run:?}");
    let incident = run.incident.context("its incident")?;
    daemon.shut_down().await?;

    let state = format!("--state={}", fixture.state_path().display());
    let report = successful_stdout(fixture.command(&["report", incident.as_str(), &state]).run(WAIT_TIMEOUT).await?)?;
    let sections = [section(&report, "Objectives")?, section(&report, "Action items")?].join("\n");
    insta::assert_snapshot!("regional_failover_report", normalize(&sections)?);
    let headings: Vec<&str> = report.lines().filter(|line| line.starts_with('#')).collect();
    insta::assert_snapshot!("regional_failover_report_headings", normalize(&headings.join("\n"))?);
    for step in &run.steps {
        ensure!(report.contains(&format!("| {} |", step.name)), "step {} is not in it: {report}", step.name);
    }

    let matrix = successful_stdout(fixture.command(&["matrix", "--markdown", &state]).run(WAIT_TIMEOUT).await?)?;
    insta::assert_snapshot!("regional_failover_matrix", normalize(&matrix)?);

    let state = fixture.state_path().display().to_string();
    let replay =
        successful_stdout(fixture.command(&["replay", incident.as_str(), "--state", &state]).run(WAIT_TIMEOUT).await?)?;
    ensure!(replay.contains("byte for byte"), "{replay}");
    Ok(())
}
