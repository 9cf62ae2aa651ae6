//! Validates that the RDS replica whose lag is measured is the one that is promoted. The lag of any other replica does
//! not predict the data loss (S5).

use crate::config::expand::references::References;
use crate::config::raw::{File, Probe, Scenario};
use kernel::model::{HumanDuration, ScenarioSettings};
use providers::aws::rds::RdsAction;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

/// The smallest RPO that a lag from CloudWatch can prove: it is published once a minute, and with a delay.
const MIN_CLOUDWATCH_RPO: HumanDuration = HumanDuration::secs(180);

/// Returns true if the probe reads the lag of an AWS database from CloudWatch.
pub(crate) fn measures_lag(probe: &Probe) -> bool {
    probe.rds.is_some()
        || probe.elasticache.as_ref().is_some_and(|cache| cache.global_replication_group.is_some())
        || probe.cloudwatch.as_ref().is_some_and(|metric| metric.lag_metric().is_some())
}

/// Validates the scenarios whose `standby` is measured through CloudWatch.
pub(crate) fn validate(file: &File, references: &References, scenarios: &[ScenarioSettings], report: &mut Report<'_>) {
    for settings in scenarios {
        let Some(scenario) = file.scenarios.get(settings.name.as_str()) else { continue };
        let at = Path::from_keys(&["scenarios", settings.name.as_str()]);
        validate_promoted(file, references, report, &at.key("replication"), scenario);
        let uses_cloudwatch =
            scenario.replication.iter().any(|pair| file.probes.get(&pair.standby).is_some_and(measures_lag));
        if let Some(rpo) = settings.rpo.filter(|rpo| uses_cloudwatch && *rpo < MIN_CLOUDWATCH_RPO) {
            report.warn(
                "rpo_not_provable",
                &at.key("rpo"),
                format!("CloudWatch cannot prove a loss below {rpo}, so each failover will wait until an approver accepts the loss"),
                format!("write `rpo = \"{}\"` or more, or measure by a database login (`url`)", MIN_CLOUDWATCH_RPO.literal()),
            );
        }
    }
}

/// Rejects a `standby` that measures a replica that the plan does not promote.
fn validate_promoted(file: &File, references: &References, report: &mut Report<'_>, list: &Path, scenario: &Scenario) {
    let Some((plan_name, plan)) = scenario.plan.as_ref().and_then(|name| file.plans.get_key_value(name)) else {
        return;
    };
    let mut promoted = Vec::new();
    for (step_name, step) in &plan.steps {
        let Some(replica) = step.rds.as_deref().and_then(promoted_replica) else { continue };
        // A name that is only known at run time cannot be compared.
        let mut extracted = references.get(&(plan_name.clone(), step_name.clone())).into_iter().flatten();
        if extracted.any(|entry| ["/region", "/instance", "/cluster"].iter().any(|key| entry.pointer.ends_with(key))) {
            return;
        }
        promoted.push(replica);
    }
    for (index, pair) in scenario.replication.iter().enumerate() {
        let Some((region, name)) = file.probes.get(&pair.standby).and_then(measured_replica) else { continue };
        let is_promoted = promoted.iter().any(|(promoted_region, promoted_name)| {
            *promoted_region == region && promoted_name.eq_ignore_ascii_case(name)
        });
        if let Some((other_region, other)) = promoted.first()
            && !is_promoted
        {
            report.error(
                "other_standby",
                &list.index(index).key("standby"),
                format!(
                    "the probe `{}` measures {name} in {region}, and the plan promotes {other} in {other_region}",
                    pair.standby
                ),
                "name a probe of the replica that is promoted",
            );
        }
    }
}

/// Returns the region and identifier of the replica that a probe measures, if they are literals.
fn measured_replica(probe: &Probe) -> Option<(&str, &str)> {
    if let Some(rds) = &probe.rds {
        let instance = rds.instance.as_ref().and_then(|name| name.as_literal());
        return Some((&rds.region, instance.or(rds.cluster.as_deref())?));
    }
    let metric = probe.cloudwatch.as_ref()?;
    Some((&metric.region, metric.replica()?))
}

/// Returns the region and identifier of the replica that an action promotes.
fn promoted_replica(action: &RdsAction) -> Option<(&str, &str)> {
    let (region, name) = match action {
        RdsAction::PromoteReadReplica(params) => (&params.region, &params.instance),
        RdsAction::SwitchoverReadReplica(params) => (&params.region, &params.instance),
        RdsAction::PromoteCluster(params) => (&params.region, &params.cluster),
        RdsAction::FailoverGlobalCluster(params) => (&params.region, &params.cluster),
        RdsAction::SwitchoverGlobalCluster(params) => (&params.region, &params.cluster),
        _ => return None,
    };
    Some((region, name.rsplit(':').next()?))
}
