//! Predicts what a configuration asks of APIs with a rate limit: in quiet times, and when a region is lost.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use serde::Serialize;

use super::loaded::Loaded;
use kernel::model::{HumanDuration, ScenarioSettings};
use kernel::plan::{RecoveryBudget, RegionOutlook, predict_regions};
use providers::registry::api_calls::{ApiRead, calls_of_step, reads_of_probe};
use providers::registry::record_ttl;
use providers::sdk::clients::{LimitedApi, PROBE_SHARE, ROUTINE_INTERVAL};

const HOUR: Duration = Duration::from_secs(3600);
const HOURS_PER_MONTH: f64 = 730.0;
/// CloudWatch has a new value this often.
const METRIC_PERIOD: Duration = Duration::from_secs(60);
/// <https://aws.amazon.com/cloudwatch/pricing/>
const USD_PER_METRIC: f64 = 0.01 / 1000.0;

/// The calls of the probes of databases and traffic, from all members together.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ApiLoad {
    /// By the name of the API.
    pub(crate) calls_per_hour: BTreeMap<String, u64>,
    /// The list price of the metrics among them.
    pub(crate) usd_per_month: f64,
    /// The time between two reads of a resource, for the APIs whose limit makes that longer than the probes' interval.
    pub(crate) slowed: BTreeMap<String, HumanDuration>,
}

fn initial_scenarios(loaded: &Loaded) -> impl Iterator<Item = &ScenarioSettings> {
    loaded.settings.scenarios.iter().filter(|scenario| scenario.regions.as_ref().is_none_or(|pair| pair.is_initial))
}

impl ApiLoad {
    pub(crate) fn predict(loaded: &Loaded) -> Self {
        let standbys: HashSet<_> =
            initial_scenarios(loaded).flat_map(|own| &own.replication).map(|pair| &pair.standby).collect();
        let mut lists: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for probe in &loaded.probes {
            for ApiRead { api, list, key, keys_per_call, .. } in
                reads_of_probe(&probe.kind, standbys.contains(&probe.name))
            {
                let budget = (probe.role.as_ref().map(|role| role.account()), api, probe.settings.interval.get());
                lists.entry((budget, list, keys_per_call)).or_default().insert(key);
            }
        }
        let (mut load, members) = (Self::default(), loaded.file.members.len().max(1));
        let mut rounds: BTreeMap<_, usize> = BTreeMap::new();
        for (((account, api, mut interval), _, keys_per_call), keys) in lists {
            if api.service() == "cloudwatch" {
                if interval >= ROUTINE_INTERVAL {
                    interval = interval.max(METRIC_PERIOD);
                }
                let metrics_per_hour = (members * keys.len()) as f64 * HOUR.div_duration_f64(interval);
                load.usd_per_month += metrics_per_hour * HOURS_PER_MONTH * USD_PER_METRIC;
            }
            *rounds.entry((account, api, interval)).or_default() += members * keys.len().div_ceil(keys_per_call);
        }
        for ((_, api, mut interval), calls) in rounds {
            let seconds = (calls as u64 * u64::from(PROBE_SHARE)).div_ceil(api.rate(&loaded.file.limits).into());
            if (ROUTINE_INTERVAL..Duration::from_secs(seconds)).contains(&interval) {
                interval = Duration::from_secs(seconds);
                let slowest = load.slowed.entry(api.service().to_owned()).or_insert(HumanDuration::ZERO);
                *slowest = (*slowest).max(interval.into());
            }
            let per_hour = calls as f64 * HOUR.div_duration_f64(interval);
            *load.calls_per_hour.entry(api.service().to_owned()).or_default() += per_hour.round() as u64;
        }
        load
    }
}

/// Returns the outlook of each region, with the time that the steps of each wave wait for the busiest API.
pub(crate) fn region_outlooks(loaded: &Loaded, budgets: &[Option<RecoveryBudget>]) -> Vec<RegionOutlook> {
    let settings = &loaded.settings;
    let plans: HashMap<_, _> =
        initial_scenarios(loaded).filter_map(|own| Some((&own.service, settings.plan(own.plan.as_ref()?)?))).collect();
    let mut outlooks = predict_regions(settings, budgets, record_ttl);
    for outlook in &mut outlooks {
        let tightest = settings.scenario(&outlook.tightest.scenario).map(|scenario| &scenario.service);
        let mut delay = Duration::ZERO;
        for wave in &mut outlook.waves {
            let mut calls: BTreeMap<(Option<&str>, LimitedApi), u32> = BTreeMap::new();
            let steps = wave.services.iter().filter_map(|service| plans.get(service)).flat_map(|plan| &plan.steps);
            for spec in steps.filter(|step| !step.terms.post_recovery).filter_map(|step| step.work.action()) {
                if let Some((api, count)) = calls_of_step(spec) {
                    *calls.entry((spec.role.as_ref().map(|role| role.account()), api)).or_default() += count;
                }
            }
            let waits = calls.iter().map(|((_, api), count)| api.time_for(*count, &loaded.file.limits).as_secs());
            delay += Duration::from_secs(waits.max().unwrap_or_default());
            wave.back = wave.back.get().saturating_add(delay).into();
            outlook.back = outlook.back.max(wave.back);
            if tightest.is_some_and(|service| wave.services.contains(service)) {
                outlook.tightest.back = outlook.tightest.back.get().saturating_add(delay).into();
            }
        }
    }
    outlooks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{LoadOptions, load};
    use kernel::plan::recovery_budgets;

    fn fleet(limits: &str) -> Loaded {
        let names: Vec<String> = (0..20).map(|number| format!("s{number}")).collect();
        let text = format!(
            r#"limits = {{ {limits} }}
            [each.name]
            of = {names:?}
            [each.name.services.NAME]
            regions = ["us-east-1", "us-west-2"]
            rto = "30m"
            rpo = "15m"
            health = "https://NAME.{{region}}.example"
            database.rds.instance = "NAME"
            traffic.route53 = {{ zone = "Z123", name = "NAME.example", load_balancer = "NAME" }}"#
        );
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("failoverd.toml"), text).unwrap();
        load(&LoadOptions::file_only(dir.path().join("failoverd.toml"))).unwrap()
    }

    #[test]
    fn probes_are_counted_by_list_and_priced_by_replica() {
        let load = ApiLoad::predict(&fleet(""));
        assert_eq!(["cloudwatch", "rds", "route53"].map(|api| load.calls_per_hour[api]), [60, 1080, 360]);
        assert_eq!((format!("{:.2}", load.usd_per_month).as_str(), load.slowed.len()), ("8.76", 0));
        assert_eq!(ApiLoad::predict(&fleet("rds = 1")).slowed["rds"], HumanDuration::secs(12));
    }

    #[test]
    fn time_for_a_region_includes_the_wait_for_the_limit() {
        let back = |loaded: Loaded| region_outlooks(&loaded, &recovery_budgets(&loaded.settings))[0].back.get();
        assert_eq!(back(fleet("rds = 1")) - back(fleet("rds = 100")), Duration::from_secs(49));
    }
}
