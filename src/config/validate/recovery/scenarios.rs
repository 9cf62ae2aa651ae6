//! Validates `[scenarios]`: triggers, guards, objectives and plans.

use super::plans::find_plan;
use crate::config::raw::{File, Probe, Replication, Scenario};
use crate::config::validate::detection::conditions::Resolver;
use crate::config::validate::{Names, escalation, hazards};
use kernel::model::{
    Arguments, Condition, EffectKind, Health, HumanDuration, LocalFailover, Mode, Plan, ReplicationPair, Role,
    ScenarioSettings, ServiceName, Severity, SeveritySettings,
};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{
    report_unknown_name, validate_name_value, validate_nonzero, validate_not_empty,
};

/// Validates the scenarios and returns the valid ones, most severe first.
pub fn validate(
    file: &File,
    names: &Names,
    resolver: &mut Resolver<'_>,
    plans: &[Plan],
    severities: &[SeveritySettings],
    report: &mut Report<'_>,
) -> Vec<ScenarioSettings> {
    let base = Path::from_keys(&["scenarios"]);
    let mut scenarios: Vec<ScenarioSettings> = file
        .scenarios
        .iter()
        .filter_map(|(name, table)| {
            validate_scenario(file, names, resolver, plans, report, &base.key(name), name, table)
        })
        .collect();
    // The map is already sorted by name, and this sort is stable. Declared severities sort in declaration order;
    // undeclared ones sort by rank.
    let declared = |severity: &Severity| severities.iter().position(|settings| settings.name == *severity);
    scenarios.sort_by_key(|scenario| match declared(&scenario.severity) {
        Some(index) => (0, (index as u64, String::new())),
        None => (1, severity_rank(&scenario.severity)),
    });
    scenarios
}

#[allow(clippy::too_many_arguments, reason = "each is one part of the file, and none is kept")]
fn validate_scenario(
    file: &File,
    names: &Names,
    resolver: &mut Resolver<'_>,
    plans: &[Plan],
    report: &mut Report<'_>,
    at: &Path,
    name: &str,
    table: &Scenario,
) -> Option<ScenarioSettings> {
    if let Some(service) = &table.service {
        validate_name_value(report, &at.key("service"), service);
    }
    validate_nonzero(report, &at.key("rto"), table.rto);
    let objectives = escalation::resolve_objectives(file, report, at, table);
    validate_local_failover(report, at, table);
    validate_nonzero(report, &at.key("failback_after"), table.failback_after);
    if table.failback_after.is_some() && table.failback.is_none() && !report.is_broken(&at.key("failback")) {
        report.error("missing_key", &at.key("failback_after"), "there is no plan to start", "add `failback = …`");
    }
    // Store only the scenario's own mode. The daemon's mode can change at run time and is applied then.
    let mode = table.mode.unwrap_or(Mode::Auto);
    validate_mode(report, at, table, file.daemon.mode);
    let when = resolver.resolve(report, &at.key("when"), &table.when, Health::Down);
    let unless = resolver.resolve_all(report, &at.key("unless"), &table.unless, Health::Down);
    let requires = resolver.resolve_all(report, &at.key("requires"), &table.requires, Health::Up);
    let plan = resolve_plan(names, plans, report, at, table);
    // The engine guards only the loss of a promotion. That of a restore is bounded by the `max_age` of its backup.
    let is_restore = table.replication.is_empty() && plan.is_some_and(hazards::only_restores);
    if !is_restore {
        validate_replication(file, names, report, at, table, objectives.rpo);
    }
    if let (Some(plan), Some(when)) = (plan, &when) {
        validate_precheck_target(report, &at.key("when"), when, plan);
    }
    if let Some(Err(reason)) = plan.map(|plan| plan.bind(&Arguments::new())) {
        let fix = "give each parameter a `default`, or run the plan only manually (`failoverd execute`)";
        report.error(
            "missing_parameter",
            &at.key("plan"),
            format!("this plan cannot start automatically: {reason}"),
            fix,
        );
    }
    if let Some(plan) = plan {
        validate_safeguards(report, at, table, objectives.rpo, plan, mode.max(file.daemon.mode));
    }
    validate_follow_up_plan(names, plans, report, at, table, "failback", table.failback.as_ref());
    validate_follow_up_plan(names, plans, report, at, table, "fence_returned", table.fence_returned.as_ref());
    for (key, name) in [("switchover", &table.switchover), ("fence", &table.fence), ("reprotect", &table.reprotect)] {
        validate_follow_up_plan(names, plans, report, at, table, key, name.as_ref());
    }
    let regions = super::regions::validate_pair(file, resolver, plans, report, at, table);
    // All members of a cluster must agree on the default service name.
    let default_service = file.members.keys().next().unwrap_or(&file.daemon.name);
    let service = table.service.as_ref().unwrap_or(default_service);
    Some(ScenarioSettings {
        name: name.into(),
        severity: table.severity.clone(),
        service: ServiceName::new(service.as_str()),
        mode,
        on_no_answer: table.on_no_answer.unwrap_or_default(),
        approvals: table.approvals.unwrap_or(1),
        when: when?,
        unless,
        requires,
        confirm_for: table.confirm_for,
        local_failover_first: table.local_failover_first.as_ref().map(|local_failover| LocalFailover {
            grace: local_failover.grace,
            layer: local_failover.layer.trim().to_owned(),
        }),
        rto: objectives.rto?,
        rpo: if is_restore { None } else { objectives.rpo },
        replication: table
            .replication
            .iter()
            .map(|pair| ReplicationPair {
                standby: pair.standby.as_str().into(),
                primary: pair.primary.as_deref().map(Into::into),
            })
            .collect(),
        replica_veto: table.replica_veto.unwrap_or(true),
        plan: table.plan.as_deref().map(Into::into),
        failback_after: table.failback_after,
        failback: table.failback.as_deref().map(Into::into),
        fence_returned: table.fence_returned.as_deref().map(Into::into),
        watches_after: None,
        regions,
    })
}

fn validate_mode(report: &mut Report<'_>, at: &Path, table: &Scenario, daemon: Mode) {
    if let Some(mode) = table.mode
        && mode < daemon
    {
        report.warn(
            "mode_has_no_effect",
            &at.key("mode"),
            format!("the daemon's mode `{daemon}` is stricter than `{mode}`, and applies until `failoverd mode` sets another"),
            format!("leave it out, or write daemon.mode = \"{mode}\""),
        );
    }
}

fn validate_local_failover(report: &mut Report<'_>, at: &Path, table: &Scenario) {
    let Some(local_failover) = &table.local_failover_first else { return };
    let at = at.key("local_failover_first");
    validate_nonzero(report, &at.key("grace"), Some(local_failover.grace));
    validate_not_empty(report, &at.key("layer"), &local_failover.layer);
    if table.plan.is_none() {
        report.warn(
            "grace_has_no_effect",
            &at,
            "without `plan` the scenario alerts only, and nothing waits for the grace",
            "leave it out, or add `plan = …`",
        );
    }
}

/// Returns the scenario's plan, if it names one that exists.
fn resolve_plan<'p>(
    names: &Names,
    plans: &'p [Plan],
    report: &mut Report<'_>,
    at: &Path,
    table: &Scenario,
) -> Option<&'p Plan> {
    let name = table.plan.as_ref()?;
    if !names.plans.contains(name) {
        report_unknown_name(report, &at.key("plan"), "plan", name, &names.plans);
    }
    find_plan(plans, name)
}

/// Validates a plan that runs after the failover. It is also started without parameters.
fn validate_follow_up_plan(
    names: &Names,
    plans: &[Plan],
    report: &mut Report<'_>,
    at: &Path,
    table: &Scenario,
    key: &str,
    name: Option<&String>,
) {
    let Some(name) = name else { return };
    let at = at.key(key);
    if !names.plans.contains(name) {
        report_unknown_name(report, &at, "plan", name, &names.plans);
    }
    // A switchover can use the failover plan, whose `only_in` steps tell the two apart.
    if table.plan.as_ref() == Some(name) && key != "switchover" {
        let message = match key {
            "failback" => format!("`{name}` is also the failover plan, so it cannot bring the service back"),
            _ => format!("`{name}` is also the failover plan, so it cannot fence the old primary when it returns"),
        };
        report.error("same_plan", &at, message, "name a plan of its own");
    }
    let plan = find_plan(plans, name);
    if let Some(Err(reason)) = plan.map(|plan| plan.bind(&Arguments::new())) {
        let fix = "give each parameter a `default`, or run the plan with `failoverd execute`";
        report.error("missing_parameter", &at, format!("this plan cannot be started by `{key}`: {reason}"), fix);
    }
}

/// Requires `when` to contain a probe that must be down. The precheck probes it again before the first change; without
/// one, the plan would run unconfirmed.
fn validate_precheck_target(report: &mut Report<'_>, at: &Path, when: &Condition, plan: &Plan) {
    let changes = plan.steps.iter().filter_map(|step| step.work.action());
    let changes = changes.filter(|spec| !matches!(spec.effect, EffectKind::Notify | EffectKind::Verify)).count() > 0;
    if changes && when.down_probes().is_empty() {
        report.error(
            "nothing_is_down",
            at,
            format!("`{}` would run although nothing has to be down", plan.name),
            "name a probe that is down (`NAME`, `NAME is down` or `NAME is not up`), or leave `plan` out to alert only",
        );
    }
}

/// Warns about missing safeguards in a scenario that moves data or traffic.
fn validate_safeguards(
    report: &mut Report<'_>,
    at: &Path,
    table: &Scenario,
    rpo: Option<HumanDuration>,
    plan: &Plan,
    mode: Mode,
) {
    let has_effect =
        |effect| plan.steps.iter().any(|step| step.work.action().is_some_and(|spec| spec.effect == effect));
    let (promotes, routes) = (has_effect(EffectKind::Promote), has_effect(EffectKind::Route));
    if (promotes || routes) && table.requires.is_empty() && !report.overlaps_broken(&at.key("requires")) {
        report.warn(
            "nothing_required",
            at,
            format!("`{}` would move to a backup that may be down too", plan.name),
            "add `requires = [ … ]` with the probes of the backup",
        );
    }
    if promotes && rpo.is_none() && !report.overlaps_broken(&at.key("rpo")) {
        report.warn(
            "loss_not_bounded",
            at,
            format!("`{}` promotes a replica, however far it lags", plan.name),
            "add `rpo = …` and `replication = [{ standby = \"…\" }]`",
        );
    }
    if mode == Mode::Auto && table.confirm_for.get().is_zero() {
        report.warn(
            "not_confirmed",
            &at.key("confirm_for"),
            "it would act on the first verdict; in October 2018 a network partition of 43 seconds cost 24 hours that way",
            "write `30s` or more, as far as the RTO allows",
        );
    }
}

fn validate_replication(
    file: &File,
    names: &Names,
    report: &mut Report<'_>,
    at: &Path,
    table: &Scenario,
    rpo: Option<HumanDuration>,
) {
    let list = at.key("replication");
    if table.rpo.is_some() && table.replication.is_empty() && !report.overlaps_broken(&list) {
        report.error(
            "rpo_not_measured",
            &at.key("rpo"),
            "nothing measures how much data would be lost, so it would never act",
            "add `replication = [{ standby = \"the probe of the standby\", primary = \"the probe of its primary\" }]`",
        );
    }
    if rpo.is_none() && !table.replication.is_empty() && !report.is_broken(&at.key("rpo")) {
        report.warn("rpo_not_set", &list, "without `rpo` it has no effect", "add `rpo = …`, or leave it out");
    }
    for (index, pair) in table.replication.iter().enumerate() {
        validate_replication_pair(file, names, report, &list.index(index), pair);
    }
}

fn validate_replication_pair(file: &File, names: &Names, report: &mut Report<'_>, at: &Path, pair: &Replication) {
    let mut validate_probe = |key: &str, name: &str, rejected_role: Role, expected: &str| {
        let at = at.key(key);
        if !names.probes.contains(name) {
            return report_unknown_name(report, &at, "probe", name, &names.probes);
        }
        let Some(probe) = file.probes.get(name) else { return };
        if !measures_lag(probe) && !report.overlaps_broken(&Path::from_keys(&["probes", name])) {
            report.error(
                "lag_not_measured",
                &at,
                format!("the probe `{name}` does not measure replication"),
                "name a `postgres`, `mysql`, `redis` or `rds` probe, or a `cloudwatch` probe of `ReplicaLag` or `AuroraGlobalDBRPOLag`",
            );
        } else if expected_role(probe) == Some(rejected_role) {
            report.error(
                "wrong_side",
                &at,
                format!("the probe `{name}` expects the opposite role"),
                format!("name the probe of the {expected} here"),
            );
        }
    };
    validate_probe("standby", &pair.standby, Role::Primary, "standby");
    if let Some(primary) = &pair.primary {
        validate_probe("primary", primary, Role::Replica, "primary");
    }
}

fn measures_lag(probe: &Probe) -> bool {
    probe.postgres.is_some()
        || probe.mysql.is_some()
        || probe.redis.is_some()
        || probe.patroni.is_some()
        || probe.sentinel.is_some()
        || probe.cloudnativepg.is_some()
        || super::rds_standby::measures_lag(probe)
}

fn expected_role(probe: &Probe) -> Option<Role> {
    let postgres = probe.postgres.as_ref().and_then(|postgres| postgres.expect);
    let mysql = probe.mysql.as_ref().and_then(|mysql| mysql.expect);
    postgres.or(mysql).or_else(|| probe.redis.as_ref().and_then(|redis| redis.expect))
}

/// Returns the sort key of a severity, most severe first: numbered ones by number (`P0`, `SEV-1`), common words in
/// their usual order, then all others by name.
fn severity_rank(severity: &Severity) -> (u64, String) {
    let text = severity.0.trim().to_lowercase();
    let digits = text.trim_start_matches(|c: char| !c.is_ascii_digit());
    let letters = text[..text.len() - digits.len()].trim_end_matches(['-', '_', ' ']);
    let rank = match letters {
        "p" | "s" | "sev" | "severity" | "priority" if !digits.is_empty() => digits.parse().unwrap_or(u64::MAX),
        "critical" | "emergency" | "disaster" => 0,
        "high" | "major" | "error" => 1,
        "medium" | "moderate" | "warning" => 2,
        "low" | "minor" => 3,
        "info" | "informational" => 4,
        _ => u64::MAX,
    };
    (rank, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_most_severe_first_in_every_naming_style() {
        for order in [["P0", "P1", "P10"], ["SEV-1", "sev 2", "SEV3"], ["critical", "high", "low"], ["P1", "a", "b"]] {
            let mut sorted: Vec<Severity> = order.iter().rev().map(|text| Severity((*text).into())).collect();
            sorted.sort_by_key(severity_rank);
            let sorted: Vec<&str> = sorted.iter().map(|severity| severity.0.as_str()).collect();
            assert_eq!(sorted, order);
        }
    }
}
