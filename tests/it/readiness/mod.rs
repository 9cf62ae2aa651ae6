//! Readiness checks of plans against real servers. They must find whatever is missing, mismatched, forbidden, stale or
//! in the wrong region, without changing anything.

mod aws;
mod controllers;
mod databases;
mod kubernetes;
mod replica_owners;
mod targets;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use failoverd::config::{LoadOptions, load};
use failoverd::readiness::{Evaluator, PeerCertificates, ReadinessConfig};
use kernel::model::{Aspect, Finding, PlanReadiness, WallTime};
use providers::sdk::clients::Clients;

use crate::actions::assert_no_secret;

/// The minimal configuration that precedes a plan's steps.
const BASE_CONFIG: &str = r#"
[daemon]
name = "shop"
mode = "alert-only"
failure_domain = "us-west-2"
[probes.api]
http = { url = "http://127.0.0.1:9" }
[scenarios.outage]
severity = "P0"
when = "api is down"
confirm_for = "30s"
rto = "4h"
plan = "failover"
[notify.chat]
webhook = { url = "http://127.0.0.1:9" }
[plans.failover.steps]
"#;

/// Evaluates the readiness of a plan with these steps. `extra_config` holds additional tables.
async fn evaluate_readiness(steps: &str, extra_config: &str, clients: &Arc<Clients>) -> Result<PlanReadiness> {
    evaluate_with_baseline(steps, extra_config, clients, None).await
}

/// Like `evaluate_readiness`, with an earlier ready result as the baseline for drift.
async fn evaluate_with_baseline(
    steps: &str,
    extra_config: &str,
    clients: &Arc<Clients>,
    baseline: Option<&PlanReadiness>,
) -> Result<PlanReadiness> {
    let file = tempfile::Builder::new().suffix(".toml").tempfile()?;
    std::fs::write(file.path(), format!("{BASE_CONFIG}{steps}\n{extra_config}"))?;
    let loaded = load(&LoadOptions::file_only(file.path())).map_err(|diagnostics| anyhow::anyhow!("{diagnostics}"))?;
    let subject = ReadinessConfig::from_config(&loaded);
    let plan = subject.plans.first().context("a plan")?;
    let evaluator = Evaluator::new(Arc::clone(clients), PeerCertificates::default());
    let readiness = evaluator.evaluate(&subject, plan, WallTime(0), None, &BTreeMap::new(), baseline).await;
    assert_no_secret(&format!("{readiness:?}"));
    Ok(readiness)
}

/// Evaluates the plan of the first scenario of a configuration.
async fn evaluate_failover(text: &str, clients: &Arc<Clients>) -> Result<PlanReadiness> {
    let loaded = load_text(text)?;
    let config = ReadinessConfig::from_config(&loaded);
    let name = loaded.settings.scenarios.first().and_then(|scenario| scenario.plan.as_ref());
    let plan = config.plans.iter().find(|plan| Some(&plan.name) == name).context("a failover plan")?;
    let evaluator = Evaluator::new(Arc::clone(clients), PeerCertificates::default());
    Ok(evaluator.evaluate(&config, plan, WallTime(0), None, &BTreeMap::new(), None).await)
}

fn load_text(text: &str) -> Result<failoverd::config::Loaded> {
    let file = tempfile::Builder::new().suffix(".toml").tempfile()?;
    std::fs::write(file.path(), text)?;
    load(&LoadOptions::file_only(file.path())).map_err(|diagnostics| anyhow::anyhow!("{diagnostics}"))
}

/// Returns what would keep a planned run of the steps from starting.
async fn precheck(steps: &str, clients: &Arc<Clients>) -> Result<Vec<String>> {
    let loaded = load_text(&format!("{BASE_CONFIG}{steps}"))?;
    let config = ReadinessConfig::from_config(&loaded);
    let plan = &config.plans.first().context("a plan")?.name;
    let evaluator = Evaluator::new(Arc::clone(clients), PeerCertificates::default());
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    Ok(evaluator.precheck(&config, (plan, &Default::default()), kernel::model::RunKind::Graceful, deadline).await)
}

/// Returns the finding of an aspect whose subject contains `needle`.
fn get_finding<'p>(plan: &'p PlanReadiness, aspect: Aspect, needle: &str) -> Result<&'p Finding> {
    let mut findings = plan.findings().map(|(_, finding)| finding);
    let matching = findings.find(|finding| finding.aspect == aspect && finding.subject.contains(needle));
    matching.with_context(|| format!("nothing was found of {needle} ({aspect}): {plan:#?}"))
}

/// Checks that the finding has this verdict, and that its reason contains `expected_reason`.
fn check_finding(
    plan: &PlanReadiness,
    aspect: Aspect,
    needle: &str,
    verdict: &str,
    expected_reason: &str,
) -> Result<()> {
    let matching = get_finding(plan, aspect, needle)?;
    ensure!(matching.verdict.name() == verdict && matching.verdict.reason().contains(expected_reason), "{matching:?}");
    Ok(())
}

#[tokio::test]
async fn only_a_plan_that_repairs_in_place_may_depend_on_the_primary_region() -> Result<()> {
    let clients = Arc::new(Clients::new(&Default::default()));
    let regions = "[regions]\neast.role = 'primary'\nwest.role = 'backup'\n[readiness.places]\n'127.0.0.1' = 'east'";
    for (step, lost) in [
        ("step.postgres.sql = { url = 'postgresql://shop@127.0.0.1:9/shop', statement = 'SELECT 1' }", 0),
        ("step.http.request = { url = 'http://127.0.0.1:9/fail-over', idempotent = true }", 1),
    ] {
        let plan = evaluate_readiness(step, regions, &clients).await?;
        ensure!(plan.lost.len() == lost, "{plan:#?}");
    }
    Ok(())
}
