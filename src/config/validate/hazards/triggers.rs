//! The rules for conditions that start too large a response, or miss the failure that they are meant for.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::review::{
    Review, actions, acts_while, family, has_effect, is_promotion, parameter, scenario_path, truth_while,
};
use crate::config::raw::{File, Probe, Risk};
use kernel::model::{ActionSpec, EffectKind, ProbeName, ScenarioSettings, Settings, Truth};

/// The kubeconfig and the context of a Kubernetes cluster.
type ClusterKey<'a> = (&'a Option<PathBuf>, &'a Option<String>);

/// Returns the first probe of the condition that `is_suspect` selects, if those probes alone make the scenario act.
fn sole_cause(file: &File, scenario: &ScenarioSettings, is_suspect: &dyn Fn(&Probe) -> bool) -> Option<ProbeName> {
    let mut suspects = scenario.when.down_probes();
    suspects.retain(|name| file.probes.get(name.as_str()).is_some_and(is_suspect));
    let first = suspects.first()?;
    acts_while(scenario, &|probe| suspects.contains(probe)).then(|| first.clone())
}

fn is_cache(probe: &Probe) -> bool {
    probe.redis.is_some() || probe.sentinel.is_some() || probe.elasticache.is_some()
}

/// Warns if a cache decides whether a database of another kind and the traffic move.
pub(super) fn check_caches(review: &mut Review<'_, '_>, scenario: &ScenarioSettings) {
    let (file, plan) = (review.file, review.plan);
    let promotes_database = |spec: &ActionSpec| {
        is_promotion(spec) && ["postgres", "patroni", "cloudnativepg", "mysql", "rds"].contains(&family(spec))
    };
    let moves_region = has_effect(plan, EffectKind::Route) && actions(plan).any(|(_, spec)| promotes_database(spec));
    // A service with `regions` declares its Redis as a database, whose writes count like any others.
    if !moves_region || scenario.regions.is_some() {
        return;
    }
    let at = scenario_path(scenario);
    if let Some(cache) = sole_cause(file, scenario, &is_cache) {
        review.warn(
            Risk::CacheMovesRegion,
            &at.key("when"),
            format!("losing only the cache (`{cache}`) starts `{}`, which moves the database and traffic", plan.name),
            "give the cache a scenario of its own",
        );
    }
    let is_cache_probe = |name: &ProbeName| file.probes.get(name.as_str()).is_some_and(is_cache);
    let unmet = scenario.requires.iter().filter(|condition| truth_while(condition, &is_cache_probe) == Truth::False);
    let required = unmet.flat_map(|condition| condition.subjects()).map(|subject| ("requires", &subject.probe));
    let measured = scenario.replication.iter().map(|pair| ("replication", &pair.standby));
    if let Some((key, cache)) = required.chain(measured).find(|(_, probe)| is_cache_probe(probe)) {
        review.warn(
            Risk::CacheBlocksFailover,
            &at.key(key),
            format!("while the standby cache (`{cache}`) is down, the database and traffic cannot fail over"),
            &format!("leave it out of `requires` and `replication`, and promote it with `when = \"{cache} is up\"`"),
        );
    }
}

/// Returns the clusters in which a probe notices that nodes fail: one of the nodes, or of a Deployment.
pub(super) fn clusters_with_node_probes(file: &File) -> BTreeSet<ClusterKey<'_>> {
    let probes = file.probes.values().filter_map(|probe| probe.kubernetes.as_deref());
    probes.filter(|probe| !probe.readyz).map(|probe| (&probe.kubeconfig, &probe.context)).collect()
}

/// Warns about a scenario for a failed cluster that sees only the control plane.
pub(super) fn check_nodes(review: &mut Review<'_, '_>, scenario: &ScenarioSettings, probed: &BTreeSet<ClusterKey<'_>>) {
    let is_blind = |probe: &Probe| {
        let cluster = probe.kubernetes.as_deref();
        cluster.is_some_and(|cluster| cluster.readyz && !probed.contains(&(&cluster.kubeconfig, &cluster.context)))
    };
    // With another way to be met, such as a health check, the scenario sees the failure of the nodes by its effect.
    let file = review.file;
    let is_other = |name: &ProbeName| !file.probes.get(name.as_str()).is_some_and(is_blind);
    let Some(probe) = sole_cause(file, scenario, &is_blind) else { return };
    let watched = scenario.when.down_probes();
    if !acts_while(scenario, &|name| watched.contains(name) && is_other(name)) {
        review.warn(
            Risk::NodesNotProbed,
            &scenario_path(scenario).key("when"),
            format!("`{probe}` probes the API server, which stays ready when all nodes of the cluster are NotReady"),
            "add a `kubernetes` probe with `nodes_ready = { share = 0.5 }`, and name it in a scenario",
        );
    }
}

/// Warns if slow responses alone cause the response to an outage. A plan that moves the service is left alone, because
/// that is the remedy for a gray failure.
pub(super) fn check_latency(review: &mut Review<'_, '_>, scenario: &ScenarioSettings, settings: &Settings) {
    let plan = review.plan;
    let limits_latency = |probe: &Probe| {
        probe.http.as_ref().is_some_and(|http| http.max_latency.is_some())
            || probe.http_sequence.as_ref().is_some_and(|sequence| sequence.max_latency.is_some())
    };
    if has_effect(plan, EffectKind::Route) || has_effect(plan, EffectKind::Promote) {
        return;
    }
    let Some(probe) = sole_cause(review.file, scenario, &limits_latency) else { return };
    let restarts_all = actions(plan).any(|(_, spec)| {
        spec.kind.as_str() == "kubernetes.rollout_restart"
            && !parameter(spec, "namespace").is_null()
            && parameter(spec, "selector").is_null()
    });
    let highest =
        settings.severities.first().filter(|first| settings.severities.len() > 1 && first.name == scenario.severity);
    let is_public = highest.is_some_and(|severity| {
        settings.public_routes.iter().any(|route| severity.routes.as_ref().is_none_or(|routes| routes.contains(route)))
    });
    let announcement = format!("are announced to customers as {}", scenario.severity.0);
    let consequence = match (is_public, restarts_all) {
        (true, true) => format!("{announcement}, and restart a whole namespace"),
        (true, false) => announcement,
        (false, true) => "restart a whole namespace, which adds load".to_owned(),
        (false, false) => return,
    };
    review.warn(
        Risk::SlowIsOutage,
        &scenario_path(scenario).key("when"),
        format!("responses that are correct but slow (`max_latency` of `{probe}`) {consequence}"),
        "use a probe without `max_latency` here, and give slow responses a scenario with a lower severity",
    );
}
