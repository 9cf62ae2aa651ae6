//! What people read for the steps and the probes of a declared service: "stop shop/worker in east".
//!
//! Their IDs are a verb and the label of a part. Commands take the IDs, and a name that a user wrote stays as it is.

use crate::model::{Plan, PlanName, ScenarioName};
use crate::report::view::{ProbeView, RunView, StepStateView, StepView};
use crate::wording::names::{Generated, Procedure};
use crate::wording::steps::UNREACHABLE;

/// The kinds of parts, as their labels begin.
const KINDS: [(&str, &str); 20] = [
    ("postgres", "PostgreSQL"),
    ("patroni", "Patroni"),
    ("cloudnativepg", "CloudNativePG"),
    ("mysql", "MySQL"),
    ("redis", "Redis"),
    ("sentinel", "Redis"),
    ("rds", "RDS"),
    ("aurora", "Aurora"),
    ("elasticache", "ElastiCache"),
    ("kubernetes", "Kubernetes"),
    ("autoscaling", "Auto Scaling"),
    ("ecs", "ECS"),
    ("process", "the process"),
    ("route53", "Route 53"),
    ("health_switch", "the health switch"),
    ("arc", "ARC"),
    ("cloudflare", "Cloudflare"),
    ("dns", "DNS"),
    ("globalaccelerator", "Global Accelerator"),
    ("health", "the health check"),
];

/// What precedes the name of a workload in the target of its step.
const WORKLOADS: [&str; 4] = ["Deployment ", "StatefulSet ", "ECS service ", "Auto Scaling group "];

/// The region in which a step acts.
#[derive(Clone, Copy)]
enum Side {
    /// That which the service leaves, or which becomes a standby.
    Old,
    New,
}

/// The verbs of steps, each with its words around the part.
const VERBS: [(&str, &str, &str, Side); 15] = [
    ("fence", "fence", "in", Side::Old),
    ("demote", "demote", "in", Side::Old),
    ("stop", "stop", "in", Side::Old),
    ("shrink", "shrink", "in", Side::Old),
    ("disconnect", "disconnect", "in", Side::Old),
    ("no-writers", "check for writers of", "in", Side::Old),
    ("last-write", "read the last write of", "in", Side::Old),
    ("last-commit", "read the last commit of", "in", Side::Old),
    ("rejoin", "rejoin", "in", Side::Old),
    ("catch-up", "catch up", "in", Side::New),
    ("promote", "promote", "in", Side::New),
    ("start", "start", "in", Side::New),
    ("grow", "grow", "in", Side::New),
    ("check-route", "test", "for", Side::New),
    ("route", "point", "at", Side::New),
];

/// Returns `Redis` for the label `redis`, and `Redis 2` for `redis-2`.
fn part_title(label: &str) -> Option<String> {
    if let Some(database) = label.strip_suffix(crate::plan::parts::RECORD_SUFFIX) {
        return Some(format!("the DNS record of {}", part_title(database)?));
    }
    let (kind, number) = label.split_once('-').map_or((label, None), |(kind, number)| (kind, Some(number)));
    let (_, title) = KINDS.iter().find(|(name, _)| *name == kind)?;
    match number {
        Some(number) => {
            number.parse::<u8>().ok().map(|number| format!("{} {number}", title.trim_start_matches("the ")))
        }
        None => Some((*title).to_owned()),
    }
}

/// Returns the name of a provider, such as `Auto Scaling` for `autoscaling`.
pub fn system_title(system: &str) -> String {
    // The steps of a process run commands.
    part_title(if system == "exec" { "process" } else { system }).unwrap_or_else(|| format!("`{system}`"))
}

/// Returns what a step does, and where.
pub fn step_title(run: &RunView, step: &StepView) -> String {
    title_of(&run.scenario, &run.plan, step.name.as_str(), &step.target)
}

/// Like [`step_title`], for a step that is known by its ID and its target.
pub fn title_of(scenario: &ScenarioName, plan: &PlanName, step: &str, target: &str) -> String {
    let procedure = match resize_of(scenario, plan) {
        // All steps of a resize act in one region.
        Some((_, region)) => Some(Procedure::Failover { from: region, to: region }),
        None => Generated::of_run(scenario, plan).map(|generated| generated.procedure),
    };
    procedure.and_then(|procedure| describe(procedure, step, target)).unwrap_or_else(|| step.to_owned())
}

/// Words a line of a timeline about a declared service's run. Returns `None` if the lines around it say the same.
pub(crate) fn line_for_page(scenario: &ScenarioName, plan: &Plan, line: String) -> Option<String> {
    let Some(generated) = Generated::of_run(scenario, &plan.name) else { return Some(line) };
    if line == "decision: act" || line.starts_with("decision: running: ") || line.ends_with(": applying, attempt 1") {
        return None;
    }
    if let Some((id, rest)) = line.strip_prefix("run ").and_then(|rest| rest.split_once(" started, "))
        && let Some((reason, _)) = rest.rsplit_once(", epoch ")
    {
        return Some(format!("run {id} has started ({reason})"));
    }
    let Some((id, news)) = line.strip_prefix("step ").and_then(|rest| rest.split_once(": ")) else { return Some(line) };
    let action = plan.steps.iter().find(|step| step.name.as_str() == id).and_then(|step| step.work.action());
    let title = title_of(scenario, &plan.name, id, action.map_or("", |spec| spec.target.as_str()));
    if title == id {
        return Some(line);
    }
    let failure = news.strip_prefix("failed: ").zip(region_to_clean_up(generated.procedure, id));
    Some(match failure {
        Some((reason, region)) if reason.starts_with(UNREACHABLE) => format!("{title}: waiting for {region}"),
        // The region may answer, and refuse the step.
        Some((reason, region)) => format!("{title}: waiting for {region} ({reason})"),
        None => format!("{title}: {news}"),
    })
}

/// Returns the region that a failover leaves, for a step that fences or stops something there.
fn region_to_clean_up<'a>(procedure: Procedure<'a>, step: &str) -> Option<&'a str> {
    match (procedure, step.split_once('-')) {
        (Procedure::Failover { from, .. }, Some(("fence" | "stop", _))) => Some(from),
        _ => None,
    }
}

/// Returns the change and the region of a resize, which runs as `shop@stop-east`.
fn resize_of<'a>(scenario: &ScenarioName, plan: &'a PlanName) -> Option<(&'a str, &'a str)> {
    let (service, change) = plan.as_str().split_once('@')?;
    Procedure::of_scenario(scenario.as_str(), service)?;
    change.split_once('-')
}

/// True for a run that fences a database or stops a worker in the region that a service has left.
pub fn is_for_former_region(run: &RunView) -> bool {
    let procedure = Generated::of_run(&run.scenario, &run.plan).map(|generated| generated.procedure);
    matches!(procedure, Some(Procedure::Fence { .. }))
        || matches!(resize_of(&run.scenario, &run.plan), Some(("stop", _)))
}

fn describe(procedure: Procedure<'_>, step: &str, target: &str) -> Option<String> {
    let (old, new) = match procedure {
        Procedure::Failover { from, to } | Procedure::Switchover { from, to } => (from, Some(to)),
        Procedure::Fence { region, .. } | Procedure::Reprotect { region, .. } => (region, None),
        Procedure::Drain { .. } | Procedure::Restore { .. } => return None,
    };
    if step == "healthy" {
        return Some(format!("check the health in {}", new?));
    }
    if let Some(region) = step.strip_prefix("close-").and_then(|rest| rest.strip_suffix("-health_switch")) {
        return Some(format!("close the health switch of {region}"));
    }
    VERBS.iter().find_map(|(verb, before, after, side)| {
        let part = part_title(step.strip_prefix(verb)?.strip_prefix('-')?)?;
        let workload = WORKLOADS.iter().find_map(|kind| target.strip_prefix(kind)?.split(' ').next());
        let region = match side {
            Side::Old => old,
            Side::New => new?,
        };
        Some(format!("{before} {} {after} {region}", workload.unwrap_or(part.as_str())))
    })
}

/// Returns the lost region, for a step of a failover that could not fence or stop something there. The clean-up does
/// that when the region returns.
pub fn awaited_region<'a>(run: &'a RunView, step: &StepView) -> Option<&'a str> {
    if step.state != StepStateView::Failed || run.aborting_by.is_some() {
        return None;
    }
    region_to_clean_up(Generated::of_run(&run.scenario, &run.plan)?.procedure, step.name.as_str())
}

/// Returns the part that a probe of this service watches, for a place that names the region.
pub fn probe_title(probe: &ProbeView, service: &str) -> Option<String> {
    probe_title_in(probe, service, probe.region.as_ref()?.as_str())
}

/// Like [`probe_title`], for a probe that does not count towards the health of its region, such as that of a process.
pub fn probe_title_in(probe: &ProbeView, service: &str, region: &str) -> Option<String> {
    let label = probe.name.as_str().strip_prefix(service)?.strip_suffix(region)?;
    part_title(label.strip_prefix('-')?.strip_suffix('-')?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_steps_say_what_they_do_and_where() {
        let title = |step, target| describe(Procedure::Failover { from: "east", to: "west" }, step, target);
        let stop = title("stop-kubernetes-2", "Deployment shop/worker to 0 replicas");
        assert_eq!(stop.as_deref(), Some("stop shop/worker in east"));
        assert_eq!(title("promote-redis-2", "").as_deref(), Some("promote Redis 2 in west"));
        assert_eq!(title("route-postgres-record", "").as_deref(), Some("point the DNS record of PostgreSQL at west"));
        let resize = title_of(&"shop-east-to-west".into(), &"shop@stop-us-east-1".into(), "stop-ecs-2", "");
        assert_eq!(resize, "stop ECS 2 in us-east-1");
        // A user's own step, and one for a third region.
        assert_eq!([title("stop-billing", ""), title("rejoin-redis-north", "")], [None, None]);
    }
}
