//! Readiness checks that need only the daemon's status: probes, quorum, replication and guards.

use std::collections::BTreeMap;

use super::applicable::{guard_findings, is_dormant, is_in_outage};
use super::inputs::ReadinessConfig;
use kernel::model::{Aspect, Finding, Health, Plan, ProbeName, ReplicationPair, StepCheck};
use kernel::report::readiness::{LagHistory, check_quorum};
use kernel::report::view::StatusView;

/// Checks a probe that a step waits for. It need not be up yet, but its health must be known.
pub(super) fn check_probe(probe: &ProbeName, status: Option<&StatusView>) -> StepCheck {
    let Some(status) = status else {
        return StepCheck::Later { why: format!("checked by the daemon's probe {probe}") };
    };
    let subject = format!("probe {probe}");
    let finding = match status.probe(probe) {
        None => Finding::not_ready(subject, Aspect::Exists, "there is no such probe"),
        Some(view) if view.health == Health::Unknown => {
            let reason = if view.why.is_empty() { "it has no result yet" } else { view.why.as_str() };
            Finding::unknown(subject, Aspect::Exists, reason)
        }
        Some(view) => Finding::ready(subject, Aspect::Exists).with_measurement("health", view.health),
    };
    StepCheck::Found(vec![finding])
}

/// Returns the findings from the engine's state: quorum and standby lag.
pub(super) fn status_findings(
    config: &ReadinessConfig,
    plan: &Plan,
    status: &StatusView,
    lags: &BTreeMap<ProbeName, LagHistory>,
) -> Vec<Finding> {
    let scenarios = config.scenarios_naming(&plan.name).filter(|scenario| scenario.plan.as_ref() == Some(&plan.name));
    let scenarios = scenarios.filter(|scenario| !is_dormant(Some(status), scenario));
    // After a stall all votes are dropped, so a missing quorum means nothing.
    let quorum = status.tilt_until.is_none().then(|| check_quorum(config.quorum, &status.vantages)).flatten();
    let mut findings: Vec<Finding> = quorum.into_iter().collect();
    for scenario in scenarios {
        findings.extend(scenario.replication.iter().filter_map(|pair| check_same_cluster(pair, status)));
        findings.extend(scenario.replication.iter().filter_map(|pair| check_standby_limits(pair, status)));
        findings.extend(guard_findings(status, scenario));
        // A standby lags behind a primary that is down. The approval request reports that loss.
        let Some(rpo) = scenario.rpo else { continue };
        if is_in_outage(status, scenario) {
            continue;
        }
        for pair in &scenario.replication {
            let unsampled = LagHistory::default();
            let lag = lags.get(&pair.standby).unwrap_or(&unsampled);
            let finding = lag.evaluate(pair.standby.as_str(), rpo);
            if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
    }
    findings
}

/// Detects a standby that is not a replica of its primary, because an address points to another cluster.
fn check_same_cluster(pair: &ReplicationPair, status: &StatusView) -> Option<Finding> {
    let cluster = |probe: &ProbeName| {
        let view = status.probe(probe)?;
        view.facts.as_ref()?.identity().map(str::to_owned)
    };
    let primary = pair.primary.as_ref()?;
    let (standby_value, primary_value) = (cluster(&pair.standby)?, cluster(primary)?);
    let reason = format!(
        "it belongs to another cluster ({standby_value}) than {primary} ({primary_value}), and has none of its data: correct the address of one"
    );
    (standby_value != primary_value)
        .then(|| Finding::not_ready(format!("probe {}", pair.standby), Aspect::Matches, reason))
}

/// Detects a standby with a lower limit than its primary. It would pause replay and shut down on promotion.
/// <https://www.postgresql.org/docs/current/hot-standby.html#HOT-STANDBY-ADMIN>
fn check_standby_limits(pair: &ReplicationPair, status: &StatusView) -> Option<Finding> {
    let limits = |probe: &ProbeName| Some(&status.probe(probe)?.facts.as_ref()?.limits);
    let primary = pair.primary.as_ref()?;
    let (standby_value, primary_value) = (limits(&pair.standby)?, limits(primary)?);
    let smaller = primary_value
        .iter()
        .filter_map(|(name, needed)| Some((name, needed, standby_value.get(name).filter(|actual| *actual < needed)?)));
    let smaller: Vec<String> =
        smaller.map(|(name, needed, actual)| format!("{name} is {actual}, and {needed} there")).collect();
    let reason =
        format!("it would stop when it is promoted: its limits are below those of {primary}: {}", smaller.join("; "));
    (!smaller.is_empty()).then(|| Finding::not_ready(format!("probe {}", pair.standby), Aspect::Capacity, reason))
}
