//! What `failoverd check` says about the times of services whose databases AWS manages.

use std::collections::HashMap;
use std::time::Duration;

use crate::cli::render::time::format_span;
use crate::config::Loaded;
use kernel::model::{Condition, Mode, ProbeName, ScenarioSettings, Settings};
use kernel::plan::{RecoveryBudget, time_to_promotion};
use providers::ProbeKind;

/// The age that CloudWatch's newest datapoint can have: its own minute, the next one, and the delay of publication.
const DATAPOINT_AGE: Duration = Duration::from_secs(180);
/// The longest time that AWS calls typical for a Multi-AZ failover.
const MULTI_AZ_FAILOVER: Duration = Duration::from_secs(120);
/// The time that a failover waits for a Multi-AZ instance.
const MULTI_AZ_WAIT: Duration = providers::aws::LOCAL_FAILOVER_GRACE;
/// The lag that an idle RDS for PostgreSQL reports at most.
const IDLE_LAG: Duration = Duration::from_secs(300);

/// Returns a sentence on the region's own failover, one on a silent region, and one on too small an RPO.
/// Each names the tightest service.
pub(crate) fn aws_timing_notes(loaded: &Loaded, budgets: &[Option<RecoveryBudget>]) -> Vec<String> {
    let settings = &loaded.settings;
    let kinds: HashMap<&ProbeName, &ProbeKind> = loaded.probes.iter().map(|probe| (&probe.name, &probe.kind)).collect();
    let is_api = |probe: &ProbeName| kinds.get(probe).is_some_and(|kind| matches!(kind.name(), "rds" | "elasticache"));
    let planned =
        || settings.scenarios.iter().zip(budgets).filter_map(|(scenario, budget)| Some((scenario, budget.as_ref()?)));
    let reads_api =
        |scenario: &ScenarioSettings| scenario.replication.iter().any(|pair| pair.primary.as_ref().is_some_and(is_api));
    let has_reports = |scenario: &ScenarioSettings| {
        let Some(pair) = scenario.regions.as_ref() else { return false };
        if scenario.local_failover_first.is_some() {
            return false;
        }
        let mut returned = pair.reprotect_when.iter().flat_map(Condition::subjects);
        reads_api(scenario) || returned.any(|subject| is_api(&subject.probe))
    };
    let waits = planned().filter(|(scenario, _)| has_reports(scenario));
    let wait = waits.map(|(scenario, budget)| (longest_wait(settings, scenario, budget), &scenario.service)).min();
    let windows = planned().filter(|(scenario, _)| reads_api(scenario));
    let window = windows
        .filter_map(|(scenario, budget)| Some((approval_window(settings, scenario, budget)?, &scenario.service)))
        .min();

    let mut notes = Vec::new();
    if let Some((wait, service)) = wait {
        let advice =
            if wait < MULTI_AZ_FAILOVER { " A Multi-AZ failover can take longer: allow a longer `rto`." } else { "" };
        notes.push(format!(
            "While AWS responds, its own failover or patch goes first, for up to {} of the outage ({service}).{advice}",
            format_span(wait)
        ));
    }
    notes.extend(window.map(|(window, service)| match window {
        Duration::ZERO => format!(
            "If AWS does not answer in the lost region, the predicted loss grows with the clock, and can pass the RPO before \
             a failover starts ({service}). Allow a longer `rpo`, or add a database login."
        ),
        window => format!(
            "If AWS does not answer in the lost region, the predicted loss grows with the clock. That leaves {} for an \
             approval, less the replica's lag ({service}); a later one needs --allow-data-loss.",
            format_span(window)
        ),
    }));
    let is_rds = |probe: &ProbeName| kinds.get(probe).is_some_and(|kind| kind.name() == "rds");
    let on_rds = planned()
        .filter(|(scenario, _)| has_reports(scenario) && scenario.replication.iter().any(|pair| is_rds(&pair.standby)));
    let needs =
        on_rds.filter_map(|(scenario, budget)| Some((missing_rpo(settings, scenario, budget)?, &scenario.service)));
    notes.extend(needs.max().map(|(rpo, service)| {
        format!(
            "With an `rpo` below {}, the failover of an idle Multi-AZ instance of PostgreSQL may need a person ({service}).",
            format_span(rpo)
        )
    }));
    notes
}

/// Returns the time from the first failure to the end of the wait for AWS. Approvers keep half of it.
fn longest_wait(settings: &Settings, scenario: &ScenarioSettings, budget: &RecoveryBudget) -> Duration {
    let decide_by = scenario.rto.get().saturating_sub(budget.plan_with_safety);
    if scenario.mode.max(settings.mode) == Mode::Approve { decide_by / 2 } else { decide_by }
}

/// Returns the time from the approval request until the loss would be above the RPO at the promotion.
fn approval_window(settings: &Settings, scenario: &ScenarioSettings, budget: &RecoveryBudget) -> Option<Duration> {
    let decision = budget.total.saturating_sub(budget.plan_with_safety);
    Some(scenario.rpo?.get().saturating_sub(added_loss(settings, scenario, budget)?).saturating_sub(decision))
}

/// Returns what the predicted loss has at the promotion beyond the lag and the time until the decision.
fn added_loss(settings: &Settings, scenario: &ScenarioSettings, budget: &RecoveryBudget) -> Option<Duration> {
    let probes = scenario.replication.iter().filter_map(|pair| settings.probe(pair.primary.as_ref()?));
    let interval = probes.map(|probe| probe.interval.get()).max().unwrap_or_default();
    Some(DATAPOINT_AGE.saturating_add(interval).saturating_add(time_to_promotion(settings.plan(&budget.plan_name)?)))
}

/// Returns the smallest RPO, in whole minutes, with which an idle Multi-AZ PostgreSQL still fails over after the wait
/// for AWS, if the scenario has less.
fn missing_rpo(settings: &Settings, scenario: &ScenarioSettings, budget: &RecoveryBudget) -> Option<Duration> {
    let decision = budget.total.saturating_sub(budget.plan_with_safety).max(MULTI_AZ_WAIT + budget.look);
    let needed = IDLE_LAG.saturating_add(decision).saturating_add(added_loss(settings, scenario, budget)?);
    (scenario.rpo?.get() < needed).then(|| Duration::from_secs(needed.as_secs().div_ceil(60).saturating_mul(60)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LoadOptions;
    use crate::config::load::load_texts;
    use kernel::plan::recovery_budgets;

    fn notes(mode: &str, objectives: &str, database: &str) -> String {
        let text = format!(
            "daemon.mode = '{mode}'\nnotify.pager.webhook.url = 'https://pager.example'\n[services.shop]\n\
             regions = ['us-east-1', 'us-west-2']\nhealth = 'https://{{region}}.example/health'\n{objectives}\n{database}"
        );
        let loaded =
            load_texts(&LoadOptions::file_only("failoverd.toml"), &vec![("failoverd.toml".into(), text)]).unwrap();
        aws_timing_notes(&loaded, &recovery_budgets(&loaded.settings)).join("\n")
    }

    #[test]
    fn notes_give_the_wait_for_aws_and_the_time_for_an_approval() {
        let (rds, usual) = ("database.rds.instance = 'shop'", "rto = '15m'\nrpo = '10m'");
        // The plan takes 345 s, and 414 s with its safety. The decision takes 42 s, the fence 40 s, a probe 10 s.
        for (mode, objectives, expected) in [
            ("auto", usual, "goes first, for up to 8 min 6 s of the outage (shop).\n"),
            ("approve", usual, "goes first, for up to 4 min 3 s of the outage"),
            ("approve", usual, "That leaves 5 min 28 s for an approval"),
            ("auto", usual, "With an `rpo` below 12 min, the failover of an idle"),
            ("auto", "rto = '8m'\nrpo = '10m'", "A Multi-AZ failover can take longer"),
            ("auto", "rto = '15m'\nrpo = '4m'", "can pass the RPO before a failover starts"),
        ] {
            let notes = notes(mode, objectives, rds);
            assert!(notes.contains(expected), "{notes}");
        }
        assert!(!notes("auto", "rto = '15m'\nrpo = '12m'", rds).contains("idle"));
        let with_login =
            notes("auto", usual, "database.rds = { instance = 'shop', url = 'postgresql://db.{region}/shop' }");
        assert!(with_login.contains("goes first") && !with_login.contains("silent"), "{with_login}");
        assert_eq!(notes("auto", usual, "database.redis.url = 'redis://db.{region}'"), "");
    }
}
