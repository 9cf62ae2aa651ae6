//! Rules against a promotion beside a primary that still accepts writes.

use super::review::{Review, actions, acts_while, family, has_effect, is_promotion, parameter, scenario_path};
use crate::config::raw::Risk;
use kernel::model::{ActionSpec, EffectKind, HumanDuration, OnError, Plan, ProbeName, ScenarioSettings, Step};

/// The least time that a fence needs to replace the security groups of an instance and to request its reboot.
const MIN_RDS_FENCE_TIME: HumanDuration = HumanDuration::secs(40);

/// Warns about fences that fail even while the old primary is healthy.
pub(super) fn check_feasible(review: &mut Review<'_, '_>) {
    let plan = review.plan;
    for (step, spec) in actions(plan).filter(|(_, spec)| spec.effect == EffectKind::Fence) {
        let Some((reason, fix)) = obstacle(plan, step, spec) else { continue };
        let consequence = match step.on_error {
            OnError::Continue => "the old primary stays writable",
            _ => "the run stops here",
        };
        let at = review.step_path(step);
        review.warn(Risk::FenceCannotWork, &at, format!("this fence cannot work: {reason}, so {consequence}"), fix);
    }
}

/// Returns the reason that a fence cannot work, and the fix.
fn obstacle(plan: &Plan, step: &Step, fence: &ActionSpec) -> Option<(&'static str, &'static str)> {
    let is_on = |provider, domain| is_managed(plan, fence, provider, domain);
    match fence.kind.as_str() {
        // https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/UsingWithRDS.MasterAccounts.html
        "postgres.fence" | "mysql.fence" if is_on("rds", ".rds.amazonaws.com") => {
            Some(("Amazon RDS does not let a login change the settings of the server", "use `rds.fence`"))
        }
        // https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/SupportedCommands.html
        "redis.fence" if is_on("elasticache", ".cache.amazonaws.com") => {
            Some(("Amazon ElastiCache refuses the command CONFIG", "stop its clients, and leave this step out"))
        }
        "rds.stop" if promotes_replica_of(plan, fence) => {
            Some(("Amazon RDS does not stop an instance that has a read replica", "use `rds.fence`"))
        }
        "rds.fence" if step.timeout < MIN_RDS_FENCE_TIME && step.on_error == OnError::Continue => {
            Some(("it times out before the reboot of the instance has begun", "write `timeout = \"40s\"` or more"))
        }
        _ => None,
    }
}

/// True if the fenced server is run by `provider`: its URL shows that, or only that provider replaces a server.
fn is_managed(plan: &Plan, fence: &ActionSpec, provider: &str, domain: &str) -> bool {
    if !parameter(fence, "agent").is_null() {
        return false;
    }
    let replaces = |spec: &&ActionSpec| is_promotion(spec) || spec.kind.as_str().contains(".restore");
    let families: Vec<&str> = actions(plan).map(|(_, spec)| spec).filter(replaces).map(family).collect();
    // A program or a request may promote a server of any kind.
    let may_be_own = families.iter().any(|other| [family(fence), "exec", "http"].contains(other));
    parameter(fence, "url").as_str().is_some_and(|url| url.contains(domain))
        || (families.contains(&provider) && !may_be_own)
}

/// True if the plan promotes a read replica of the instance that `stop` names, or of an instance that it does not name.
fn promotes_replica_of(plan: &Plan, stop: &ActionSpec) -> bool {
    let instance = parameter(stop, "instance");
    actions(plan).filter(|(_, spec)| spec.kind.as_str() == "rds.promote_read_replica").any(|(_, spec)| {
        let source = parameter(spec, "replica_of");
        let name = source.as_str().and_then(|source| source.rsplit(':').next());
        source.is_null() || source == instance || name.is_some_and(|name| instance.as_str() == Some(name))
    })
}

/// Warns about a promotion without any fence in a scenario that does not need the primary to be down.
pub(super) fn check_present(review: &mut Review<'_, '_>, scenario: &ScenarioSettings) {
    let plan = review.plan;
    // These promotions leave the old primary alone. The others demote it themselves, or are the user's own programs.
    let leaves_primary = |spec: &ActionSpec| {
        let kinds = ["postgres.promote", "mysql.promote", "redis.promote", "rds.promote_read_replica"];
        is_promotion(spec) && kinds.contains(&spec.kind.as_str())
    };
    if has_effect(plan, EffectKind::Fence) || !actions(plan).any(|(_, spec)| leaves_primary(spec)) {
        return;
    }
    let watched = scenario.when.down_probes();
    let is_spared = |primary: &&ProbeName| acts_while(scenario, &|probe| probe != *primary && watched.contains(probe));
    let Some(primary) = scenario.replication.iter().filter_map(|pair| pair.primary.as_ref()).find(is_spared) else {
        return;
    };
    review.warn(
        Risk::PrimaryNotFenced,
        &scenario_path(scenario).key("when"),
        format!("this can be met while `{primary}` is up, and `{}` promotes its replica without a fence", plan.name),
        &format!("add a fence before the promotion, or require that `{primary}` is down"),
    );
}
