//! What the loss of a region comes to, by the settings alone: in how many waves its services come back, and when.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{HumanDuration, RegionName, ScenarioName, ServiceName, Settings};
use crate::plan::{Back, RecoveryBudget, back_together, home_region, recovery_budget, shared_regions};

/// The loss of a region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RegionOutlook {
    /// Which.
    pub region: RegionName,
    /// Its services with a plan, in the waves in which they come back.
    pub waves: Vec<Wave>,
    /// Until all of them are back, at most.
    pub back: HumanDuration,
    /// The one with the least to spare.
    pub tightest: Tightest,
}

/// Services that come back side by side.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Wave {
    /// Which.
    pub services: Vec<ServiceName>,
    /// Until the last of them is back, at most.
    pub back: HumanDuration,
}

/// The service that misses its objective first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Tightest {
    /// What fails it over.
    pub scenario: ScenarioName,
    /// Until it is back, at most.
    pub back: HumanDuration,
    /// Its objective.
    pub rto: HumanDuration,
    /// The service that it waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<ServiceName>,
}

/// Of each region in which several services are watched.
pub fn region_outlooks(settings: &Settings, budgets: &[Option<RecoveryBudget>]) -> Vec<RegionOutlook> {
    let shared = shared_regions(settings);
    if shared.is_empty() {
        return Vec::new();
    }
    let all: Vec<(Option<RegionName>, Back<'_>)> =
        back_together(settings, budgets).into_iter().map(|back| (home_region(settings, back.scenario), back)).collect();
    let outlook = |region: RegionName| {
        let here: Vec<&Back<'_>> =
            all.iter().filter(|(home, _)| home.as_ref() == Some(&region)).map(|(_, back)| back).collect();
        let tightest = here.iter().min_by_key(|one| one.scenario.rto.get().saturating_sub(one.back))?;
        let waves = (1..=here.iter().map(|one| one.wave).max()?).map(|wave| {
            let of_wave: Vec<&&Back<'_>> = here.iter().filter(|one| one.wave == wave).collect();
            Wave {
                services: of_wave.iter().map(|one| one.scenario.service.clone()).collect(),
                back: of_wave.iter().map(|one| one.back).max().unwrap_or_default().into(),
            }
        });
        Some(RegionOutlook {
            waves: waves.filter(|wave| !wave.services.is_empty()).collect(),
            back: here.iter().map(|one| one.back).max()?.into(),
            tightest: Tightest {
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

/// What the recovery of each scenario takes at most, in their order.
pub fn recovery_budgets(settings: &Settings) -> Vec<Option<RecoveryBudget>> {
    settings.scenarios.iter().map(|scenario| recovery_budget(settings, scenario)).collect()
}

/// The same, for those who have no use for the budgets themselves.
pub fn outlooks(settings: &Settings) -> Vec<RegionOutlook> {
    if shared_regions(settings).is_empty() {
        return Vec::new();
    }
    region_outlooks(settings, &recovery_budgets(settings))
}
