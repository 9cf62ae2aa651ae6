//! Predicts the recovery from a region loss, from the settings alone: the waves in which services recover, and their
//! times.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{HumanDuration, RegionName, ScenarioName, ServiceName, Settings};
use crate::plan::{
    RecordTtl, RecoveryBudget, ScheduledRecovery, cache_time_of, home_region, schedule_recoveries, shared_regions,
};

/// The predicted recovery from the loss of a region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RegionOutlook {
    /// The lost region.
    pub region: RegionName,
    /// The region's services that have a plan, grouped into recovery waves.
    pub waves: Vec<Wave>,
    /// Maximum time until all of them have recovered.
    pub back: HumanDuration,
    /// The service with the smallest RTO margin.
    pub tightest: TightestService,
}

/// Services that recover in parallel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Wave {
    /// The services in the wave.
    pub services: Vec<ServiceName>,
    /// Maximum time until the last of them has recovered.
    pub back: HumanDuration,
}

/// The service that would miss its RTO first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Tightest")]
pub struct TightestService {
    /// The scenario that fails the service over.
    pub scenario: ScenarioName,
    /// Maximum time until the service has recovered.
    pub back: HumanDuration,
    /// The service's recovery-time objective.
    pub rto: HumanDuration,
    /// The service that it waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<ServiceName>,
}

/// Returns the outlook of each region with several monitored services.
#[doc(hidden)]
pub fn predict_regions(
    settings: &Settings,
    budgets: &[Option<RecoveryBudget>],
    record_ttl: RecordTtl,
) -> Vec<RegionOutlook> {
    let shared = shared_regions(settings);
    if shared.is_empty() {
        return Vec::new();
    }
    let recoveries: Vec<(Option<RegionName>, ScheduledRecovery<'_>)> = schedule_recoveries(settings, budgets)
        .into_iter()
        .map(|mut recovery| {
            recovery.back = recovery.back.saturating_add(cache_time_of(settings, recovery.scenario, record_ttl));
            (home_region(settings, recovery.scenario), recovery)
        })
        .collect();
    let outlook = |region: RegionName| {
        let in_region: Vec<&ScheduledRecovery<'_>> = recoveries
            .iter()
            .filter(|(home, _)| home.as_ref() == Some(&region))
            .map(|(_, recovery)| recovery)
            .collect();
        let tightest =
            in_region.iter().min_by_key(|recovery| recovery.scenario.rto.get().saturating_sub(recovery.back))?;
        let waves = (1..=in_region.iter().map(|recovery| recovery.wave).max()?).map(|wave| {
            let in_wave: Vec<&&ScheduledRecovery<'_>> =
                in_region.iter().filter(|recovery| recovery.wave == wave).collect();
            Wave {
                services: in_wave.iter().map(|recovery| recovery.scenario.service.clone()).collect(),
                back: in_wave.iter().map(|recovery| recovery.back).max().unwrap_or_default().into(),
            }
        });
        Some(RegionOutlook {
            waves: waves.filter(|wave| !wave.services.is_empty()).collect(),
            back: in_region.iter().map(|recovery| recovery.back).max()?.into(),
            tightest: TightestService {
                scenario: tightest.scenario.name.clone(),
                back: tightest.back.into(),
                rto: tightest.scenario.rto,
                after: tightest.after.cloned(),
            },
            region,
        })
    };
    shared.into_iter().filter_map(outlook).collect()
}
