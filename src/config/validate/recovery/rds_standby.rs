//! Validates that the RDS replica whose lag is measured is the one that is promoted. The lag of any other replica does
//! not predict the data loss (S5).

use crate::config::raw::{File, Probe, Scenario};
use providers::aws::rds::RdsAction;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;

/// Returns true if the probe can report the lag of an RDS replica or an Aurora secondary.
pub(crate) fn measures_lag(probe: &Probe) -> bool {
    probe.rds.is_some() || probe.cloudwatch.as_ref().is_some_and(|metric| metric.lag_metric().is_some())
}

/// Rejects a `standby` that measures a replica that the plan does not promote.
pub(crate) fn validate(file: &File, report: &mut Report<'_>, list: &Path, scenario: &Scenario) {
    let Some(plan) = scenario.plan.as_ref().and_then(|name| file.plans.get(name)) else { return };
    let promoted: Vec<(&str, &str)> =
        plan.steps.values().filter_map(|step| promoted_replica(step.rds.as_deref()?)).collect();
    // Values that are only known at run time are samples here and cannot be compared.
    if promoted.iter().any(|(region, name)| region.starts_with("sample-") || name.starts_with("sample-")) {
        return;
    }
    for (index, pair) in scenario.replication.iter().enumerate() {
        let Some((region, name)) = file.probes.get(&pair.standby).and_then(measured_replica) else { continue };
        let is_promoted = promoted.iter().any(|(promoted_region, promoted_name)| {
            *promoted_region == region && promoted_name.eq_ignore_ascii_case(name)
        });
        if let Some((other_region, other)) = promoted.first().filter(|_| !is_promoted) {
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
