//! Follows the standbys between the rounds of readiness checks: their lag, and whether a service has a new one.

use std::collections::{BTreeMap, HashSet};

use super::applicable::{is_dormant, is_in_outage};
use super::inputs::ReadinessConfig;
use kernel::model::{Facts, Lag, OffsetUnit, ProbeName, Readiness, ScenarioName, ScenarioSettings};
use kernel::report::readiness::LagHistory;
use kernel::report::view::StatusView;

/// The history of the standbys that a failover would promote now.
#[derive(Debug, Default)]
pub(crate) struct Standbys {
    lags: BTreeMap<ProbeName, LagHistory>,
    /// The directions whose target has caught up since it last became a standby.
    established: HashSet<ScenarioName>,
    /// The scenarios with a standby whose lag does not fit the RPO.
    lagging: HashSet<ScenarioName>,
}

impl Standbys {
    pub(crate) fn lags(&self) -> &BTreeMap<ProbeName, LagHistory> {
        &self.lags
    }

    /// Records the current lags. Returns the scenarios with a standby that is new or has caught up.
    pub(crate) fn sample(&mut self, config: &ReadinessConfig, status: &StatusView) -> Vec<ScenarioName> {
        let before = std::mem::take(&mut self.established);
        // Each standby, with the loss that is predicted for its scenario.
        let mut probes = BTreeMap::new();
        let mut in_outage = HashSet::new();
        for scenario in config.scenarios.iter().filter(|scenario| !is_dormant(Some(status), scenario)) {
            let standbys = || scenario.replication.iter().map(|pair| &pair.standby);
            let predicted = status.scenario(&scenario.name).and_then(|view| view.predicted_loss);
            probes.extend(standbys().map(|probe| (probe, predicted)));
            if is_in_outage(status, scenario) {
                in_outage.extend(standbys());
            }
            let is_symmetric = scenario.regions.is_some() || scenario.failback_after.is_some();
            let Some(view) = status.scenario(&scenario.name) else { continue };
            if !is_symmetric {
                continue;
            }
            let passes = |name: &str| view.guards.iter().all(|guard| guard.name != name || guard.passes);
            let was_established = before.contains(&scenario.name);
            if passes("standby") && (was_established || passes("data_loss")) {
                self.established.insert(scenario.name.clone());
            }
            // The lag of a new copy says nothing about the lag that it will have.
            if !was_established {
                for probe in standbys() {
                    self.lags.remove(probe);
                }
            }
        }
        self.lags.retain(|name, _| probes.contains_key(name));
        // Every standby lags behind a primary that is down. That must not count against it for the next hour.
        probes.retain(|name, _| !in_outage.contains(name));
        for (name, predicted) in probes {
            // MySQL reports no lag of its own, because it cannot be trusted.
            let by_position = |facts: &Facts| {
                let applies = facts.offset_unit == OffsetUnit::Transactions && facts.streaming == Some(true);
                if applies { predicted.map(|loss| Lag { time: loss.get(), bytes: None }) } else { None }
            };
            let facts = status.probe(name).and_then(|view| view.facts.as_ref());
            let lag = facts.and_then(|facts| facts.missing.or(facts.lag).or_else(|| by_position(facts)));
            self.lags.entry(name.clone()).or_default().sample(lag);
        }
        let lagging = config.scenarios.iter().filter(|scenario| self.exceeds_rpo(scenario));
        let lagging = lagging.map(|scenario| scenario.name.clone()).collect();
        let lagged = std::mem::replace(&mut self.lagging, lagging);
        self.established.difference(&before).chain(lagged.difference(&self.lagging)).cloned().collect()
    }

    fn exceeds_rpo(&self, scenario: &ScenarioSettings) -> bool {
        let Some(rpo) = scenario.rpo else { return false };
        let mut lags = scenario.replication.iter().filter_map(|pair| self.lags.get_key_value(&pair.standby));
        lags.any(|(name, lag)| matches!(lag.evaluate(name.as_str(), rpo).verdict, Readiness::NotReady { .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample;
    use crate::readiness::StatusSummary;
    use crate::readiness::applicable::PlanRole;
    use kernel::model::HumanDuration;

    fn config() -> ReadinessConfig {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("failoverd.toml");
        let text =
            "[services.shop]\nregions = ['a', 'b']\nrto = '1h'\nrpo = '1m'\ndatabase.redis.url = 'redis://{region}'";
        std::fs::write(&file, text).unwrap();
        ReadinessConfig::from_config(&crate::config::load(&crate::config::LoadOptions::file_only(file)).unwrap())
    }

    fn status(scenario: &str, has_standby: bool) -> StatusView {
        let mut status = sample::healthy();
        let (from, to) = if scenario == "shop-a-to-b" { ("a", "b") } else { ("b", "a") };
        let placement = serde_json::json!({
            "service": "shop", "active": from, "target": to, "scenario": scenario, "dormant": [], "standbys": [],
        });
        status.placements = vec![serde_json::from_value(placement).unwrap()];
        status.scenarios[0].name = scenario.into();
        status.scenarios[0].guards = vec![sample::guard("standby", has_standby, "", None)];
        status
    }

    #[test]
    fn each_new_standby_is_reported_once() {
        let (config, mut standbys) = (config(), Standbys::default());
        for (scenario, has_standby, is_new) in [
            ("shop-a-to-b", true, true),
            ("shop-a-to-b", true, false),
            ("shop-b-to-a", false, false),
            ("shop-b-to-a", true, true),
        ] {
            assert_eq!(
                standbys.sample(&config, &status(scenario, has_standby)).len(),
                usize::from(is_new),
                "{scenario} {has_standby}"
            );
        }
        assert_eq!(standbys.lags().keys().map(ProbeName::as_str).collect::<Vec<_>>(), ["shop-redis-a"]);
    }

    #[test]
    fn standby_without_a_lag_of_its_own_is_judged_by_the_predicted_loss() {
        let (mut status, mut standbys) = (status("shop-a-to-b", true), Standbys::default());
        let facts = Facts { offset_unit: OffsetUnit::Transactions, streaming: Some(true), ..Facts::default() };
        status.probes.truncate(1);
        (status.probes[0].name, status.probes[0].facts) = ("shop-redis-b".into(), Some(Box::new(facts)));
        status.scenarios[0].predicted_loss = Some(HumanDuration::secs(2));
        standbys.sample(&config(), &status);
        let lag = &standbys.lags()[&status.probes[0].name];
        let verdict = |rpo| lag.evaluate("standby", HumanDuration::secs(rpo)).verdict.name();
        assert_eq!((verdict(1), verdict(3)), ("not_ready", "ready"));
    }

    fn lagging_by(seconds: u64) -> StatusView {
        let mut status = status("shop-a-to-b", true);
        let lag = Some(Lag { time: HumanDuration::secs(seconds).get(), bytes: None });
        status.probes.truncate(1);
        status.probes[0].name = "shop-redis-b".into();
        status.probes[0].facts = Some(Box::new(Facts { lag, ..Facts::default() }));
        status
    }

    #[test]
    fn lag_during_an_outage_is_not_held_against_the_standby() {
        let (config, mut standbys, mut outage) = (config(), Standbys::default(), lagging_by(300));
        outage.scenarios[0].incident = Some("INC-20260105-001".into());
        for status in [lagging_by(1), outage, lagging_by(1)] {
            standbys.sample(&config, &status);
            assert!(standbys.lagging.is_empty());
        }
    }

    #[test]
    fn standby_that_has_caught_up_is_reported_once() {
        let (config, mut standbys) = (config(), Standbys::default());
        for _ in 0..30 {
            standbys.sample(&config, &lagging_by(1));
        }
        let reports = [300, 1, 1].map(|seconds| standbys.sample(&config, &lagging_by(seconds)).len());
        assert_eq!(reports, [0, 1, 0]);
    }

    #[test]
    fn past_lag_counts_once_it_has_lasted_three_minutes() {
        for (spikes, is_lagging) in [(1, false), (17, false), (18, true)] {
            let (config, mut standbys) = (config(), Standbys::default());
            for seconds in [vec![1], vec![300; spikes], vec![1]].concat() {
                standbys.sample(&config, &lagging_by(seconds));
            }
            assert_eq!(!standbys.lagging.is_empty(), is_lagging, "{spikes}");
        }
    }

    #[test]
    fn only_the_failover_from_the_active_region_is_checked_in_full() {
        let (config, status) = (config(), status("shop-b-to-a", true));
        for plan in &config.plans {
            let role = PlanRole::for_plan(&config, plan, Some(&status), &StatusSummary::default());
            let is_current = plan.name.as_str() == "shop-failover-b-to-a";
            assert_eq!(role, if is_current { PlanRole::Failover } else { PlanRole::OtherRoles }, "{}", plan.name);
        }
        let lost = |plan: &str| config.loss_for(&plan.into()).map(|loss| loss.region.as_str());
        assert_eq!((lost("shop-failover-b-to-a"), lost("shop-switchover-b-to-a")), (Some("b"), None));
    }
}
